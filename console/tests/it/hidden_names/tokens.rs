//! The limited tokens. They only read, so that no request of theirs changes the cluster.

use rand::RngExt;
use rand::rngs::SmallRng;
use serde_json::json;

use super::cluster::Cluster;

/// The kinds of objects. The name of each object begins with one of [`GROUPS`].
const KINDS: [&str; 6] = ["key", "node", "service", "session", "event", "query"];
const GROUPS: [&str; 3] = ["a", "b", "c"];
const SCOPES: [&str; 3] = ["acl", "keyring", "operator"];
/// Reads each key, and lists none.
const WITHOUT_LIST: &str = r#"key_prefix "" { policy = "read" }"#;

pub(super) struct Token {
    pub(super) secret: String,
    pub(super) rules: String,
    /// Whether the console's verbs run with this token too. They read only the endpoints, and take longer than those.
    pub(super) runs_verbs: bool,
}

/// Issues a token for each kind, which reads a part of it and the asked agents, and then the drawn tokens.
pub(super) fn issue(cluster: &Cluster, drawn: usize) -> Vec<Token> {
    let of_kinds = KINDS.map(|kind| ([reads(kind, "a"), reads(kind, "c"), reads("agent", "c")].join(" "), false));
    let only_keys = (reads("key", ""), false);
    let without_list = ([WITHOUT_LIST, &reads("session", ""), &reads("agent", "c")].join(" "), false);
    let mut rng: SmallRng = rand::make_rng();
    let drawn = (0..drawn).map(|_| (draw(&mut rng), true));
    let issue_one = |(number, (rules, runs_verbs)): (usize, (String, bool))| {
        let name = format!("limited-{number}");
        cluster.manage("PUT /v1/acl/policy", &json!({"Name": name, "Rules": rules}));
        let token = cluster.manage("PUT /v1/acl/token", &json!({"Policies": [{"Name": name}]}));
        Token { secret: token["SecretID"].as_str().expect("a secret").to_owned(), rules, runs_verbs }
    };
    of_kinds.into_iter().chain([only_keys, without_list]).chain(drawn).enumerate().map(issue_one).collect()
}

fn draw(rng: &mut SmallRng) -> String {
    let mut rules = Vec::new();
    for kind in KINDS.into_iter().chain(["agent"]) {
        // Reading all of a kind is a case of its own, since the agent then skips its filters.
        if rng.random_bool(0.3) {
            rules.push(reads(kind, ""));
        } else {
            rules.extend(GROUPS.iter().filter(|_| rng.random_bool(0.5)).map(|group| reads(kind, group)));
        }
    }
    rules.extend(SCOPES.iter().filter(|_| rng.random_bool(0.5)).map(|scope| format!(r#"{scope} = "read""#)));
    rules.join(" ")
}

fn reads(kind: &str, prefix: &str) -> String {
    let policy = if kind == "key" { "list" } else { "read" };
    format!(r#"{kind}_prefix "{prefix}" {{ policy = "{policy}" }}"#)
}
