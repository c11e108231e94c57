//! `?cas=` for ACL objects and prepared queries, on every way that a write takes to the servers.

use std::path::Path;

use serde_json::{Value, json};

use crate::federation::{ours, theirs, writer};
use crate::login::{ROOT, as_root, ask, set_up};
use crate::support::real_consul::{RealConsul, program};
use crate::support::{Agent, eventually, scratch, simulate};
use crate::tls::start_client;

const NONE: &Value = &Value::Null;
const RACERS: usize = 4;

/// The path that creates objects of a kind, the field with their ID, and the fields of one besides its text.
fn kinds(way: &Way) -> [(&'static str, &'static str, Value); 6] {
    let config = way.read("acl/auth-method/ci")["Config"].clone();
    [
        ("acl/policy", "ID", json!({"Name": "edited"})),
        ("acl/role", "ID", json!({"Name": "edited"})),
        ("acl/token", "AccessorID", json!({"Policies": [{"Name": "global-management"}]})),
        ("acl/binding-rule", "ID", json!({"AuthMethod": "ci", "BindType": "role", "BindName": "a"})),
        ("acl/auth-method", "Name", json!({"Name": "edited", "Type": "jwt", "Config": config})),
        ("query", "ID", json!({"Service": {"Service": "web"}})),
    ]
}

/// Returns the fields with a text that tells one version of an object from the next.
fn version(fields: &Value, text: &str) -> Value {
    let mut body = fields.clone();
    body[if fields["Service"].is_object() { "Name" } else { "Description" }] = text.into();
    body
}

fn text_of(object: &Value) -> &str {
    object[if object["Service"].is_object() { "Name" } else { "Description" }].as_str().unwrap_or_default()
}

/// An agent, and the datacenter that requests to it name, if any.
#[derive(Debug)]
struct Way {
    address: String,
    datacenter: &'static str,
}

impl Way {
    fn ask(&self, method: &str, path: &str, cas: Option<u64>, body: &Value) -> (u16, Value) {
        let cas = cas.map_or(String::new(), |index| format!("&cas={index}"));
        ask(&self.address, ROOT, &format!("{method} /v1/{path}?dc={}{cas}", self.datacenter), body)
    }

    /// Returns the object, or null if there is none.
    fn read(&self, path: &str) -> Value {
        match self.ask("GET", path, None, NONE) {
            (200, Value::Array(mut list)) => list.remove(0),
            (200, object) => object,
            _ => Value::Null,
        }
    }

    /// Waits until the object has this text, as its copy in a secondary does only after a while. Returns its index.
    #[track_caller]
    fn index_of(&self, path: &str, text: &str) -> u64 {
        eventually(path, || self.read(path), |object| text_of(object) == text)["ModifyIndex"].as_u64().unwrap()
    }

    /// Creates an object with the text `first`, and returns its path.
    fn create(&self, (kind, id, fields): &(&str, &str, Value)) -> String {
        let (status, created) =
            self.ask(if *kind == "query" { "POST" } else { "PUT" }, kind, None, &version(fields, "first"));
        assert_eq!(status, 200, "{self:?}, {kind}: {created}");
        format!("{kind}/{}", created[id].as_str().unwrap())
    }

    #[track_caller]
    fn expect(&self, method: &str, path: &str, index: u64, body: &Value, (status, text): (u16, &str)) {
        let (found, answer) = self.ask(method, path, Some(index), body);
        assert!(found == status && answer.to_string().contains(text), "{self:?}, {method} {path}: {found} {answer}");
    }
}

const DONE: (u16, &str) = (200, "");
const CONFLICT: (u16, &str) = (409, "check-and-set failed");

fn is_obeyed_for_every_kind(way: &Way) {
    for kind in kinds(way) {
        let path = way.create(&kind);
        let body = |text: &str| version(&kind.2, text);
        let first = way.index_of(&path, "first");
        for index in [0, first - 1, first + 1] {
            way.expect("PUT", &path, index, &body("lost"), CONFLICT);
            way.expect("DELETE", &path, index, NONE, CONFLICT);
        }

        let race = |racer: usize| way.ask("PUT", &path, Some(first), &body(&format!("racer-{racer}"))).0;
        let statuses = std::thread::scope(|scope| {
            let racers: [_; RACERS] = std::array::from_fn(|racer| scope.spawn(move || race(racer)));
            racers.map(|racer| racer.join().unwrap())
        });
        let count = |status: u16| statuses.iter().filter(|found| **found == status).count();
        assert_eq!((count(200), count(409)), (1, RACERS - 1), "{way:?}, {path}: {statuses:?}");
        way.expect("DELETE", &path, first, NONE, CONFLICT);

        let winner = statuses.iter().position(|status| *status == 200).unwrap();
        let second = way.index_of(&path, &format!("racer-{winner}"));
        way.expect("DELETE", &path, second, NONE, DONE);
        way.expect("PUT", &path, second, &body("revived"), CONFLICT);
        way.expect("DELETE", &path, second, NONE, CONFLICT);
        eventually("the deletion", || way.read(&path), Value::is_null);
    }
}

fn is_refused_for_every_kind(way: &Way, kinds: impl IntoIterator<Item = (&'static str, &'static str, Value)>) {
    for kind in kinds {
        let path = way.create(&kind);
        let index = way.index_of(&path, "first");
        let refusal = (501, "retry without ?cas=");
        way.expect("PUT", &path, index, &version(&kind.2, "lost"), refusal);
        way.expect("DELETE", &path, index, NONE, refusal);
        assert_eq!(way.index_of(&path, "first"), index);
        assert_eq!(way.ask("DELETE", &path, None, NONE).0, 200, "{way:?}, {path}");
        eventually("the deletion", || way.read(&path), Value::is_null);
    }
}

fn client_of_secondary(dir: &Path, secondary: &Agent) -> Agent {
    let settings = format!(
        r#"-hcl=datacenter = "dc2" primary_datacenter = "dc1" ca_file = {:?}
        verify_outgoing = true verify_server_hostname = true auto_encrypt {{ tls = true }}
        acl {{ enabled = true default_policy = "deny" tokens {{ agent = "{ROOT}" }} }}"#,
        dir.join("consul-agent-ca.pem")
    );
    let client = start_client(dir, "far", secondary, &settings);
    crate::login::wait_for_access_control(&client.http());
    client
}

#[test]
fn one_of_several_writers_wins_at_a_server_a_client_a_secondary_and_another_datacenter() {
    simulate!();
    let dir = scratch();
    let primary = ours(dir.path(), "dc1", None);
    let secondary = ours(dir.path(), "dc2", Some(&primary.address));
    writer(&secondary.http());
    let client = client_of_secondary(dir.path(), &secondary);
    set_up(&primary.http());
    set_up(&secondary.http());
    for (agent, datacenter) in
        [(&primary, ""), (&primary, "dc2"), (&secondary, ""), (&secondary, "dc1"), (&client, ""), (&client, "dc1")]
    {
        is_obeyed_for_every_kind(&Way { address: agent.http(), datacenter });
    }

    let way = Way { address: primary.http(), datacenter: "" };
    let [.., (_, _, method), _] = kinds(&way);
    way.expect("PUT", "acl/auth-method", 0, &method, DONE);
    way.expect("PUT", "acl/auth-method", 0, &method, (409, "the auth method exists already"));
    let token = as_root(&way.address, "GET /v1/acl/token/self", NONE);
    let clone = format!("acl/token/{}/clone", token["AccessorID"].as_str().unwrap());
    way.expect("PUT", &clone, 1, &json!({}), (400, "a clone changes no token"));
    for index in ["", "x", "-1"] {
        assert_eq!(ask(&way.address, ROOT, &format!("DELETE /v1/acl/auth-method/edited?cas={index}"), NONE).0, 400);
    }
    assert_eq!(ask(&way.address, "", "DELETE /v1/acl/auth-method/edited?cas=1", NONE).0, 403, "no hint at the index");
    assert!(!primary.log().contains("check-and-set failed"), "a conflict is no error of the agent");
}

#[test]
#[ignore = "needs a real Consul"]
fn a_genuine_primary_gets_no_write_without_its_condition() {
    let dir = scratch();
    let primary = theirs(dir.path(), "dc1", None);
    let secondary = ours(dir.path(), "dc2", Some(&primary.ip));
    writer(&secondary.http());
    set_up(&primary.address());
    let remote = Way { address: secondary.http(), datacenter: "dc1" };
    is_refused_for_every_kind(&remote, kinds(&remote));
    // The first three kinds are those that a secondary copies.
    is_refused_for_every_kind(&Way { address: secondary.http(), datacenter: "" }, kinds(&remote).into_iter().take(3));
}

#[test]
#[ignore = "needs a real Consul"]
fn genuine_servers_get_no_write_without_its_condition_from_our_client() {
    let dir = scratch();
    let acl = format!(r#"-hcl=primary_datacenter = "dc1" acl {{ enabled = true tokens {{ master = "{ROOT}" }} }}"#);
    let server = RealConsul::start_with(&program(), &[&acl]);
    set_up(&server.address());
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let client = Agent::start(dir.path(), &["-node=ours", &acl, &data, &format!("-retry-join={}", server.ip)]);
    crate::login::wait_for_access_control(&client.http());
    let way = Way { address: client.http(), datacenter: "" };
    is_refused_for_every_kind(&way, kinds(&way));
}
