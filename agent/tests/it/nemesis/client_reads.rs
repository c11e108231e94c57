//! Writes and reads that follow each other through the client agent of a production cluster, under faults and
//! restores.
//!
//! The client answers a repeated read from its own rendering if a server confirms the tag. Such a read must still have
//! the last acknowledged write, and exactly the rows that its token may read at that time.

use std::collections::BTreeMap;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::supervision::{LIMIT, alarm};
use crate::support::secured::command;
use crate::support::{Answer, Production, scratch, simulate, within};

const SERVERS: [usize; 3] = [0, 1, 2];
/// Each node has an instance of `web`, and the only instance of a service with the node's name.
const NODES: [&str; 3] = ["a", "b", "c"];
const HEALTH: &str = "/v1/health/service/web";
const SERVICES: &str = "/v1/catalog/services";
/// The query strings of default and consistent reads. A follower forwards a lone read, and answers a blocking query
/// itself after a read index; `near` keeps that query from a view.
const BOTH_MODES: &[&str] = &["", "?index=1&near=_agent", "?consistent", "?consistent&index=1"];
/// How often each read is made. The first read after a write gets new rows from a server, and the second only a
/// confirmation of their `ETag`.
const REPEATS: usize = 2;

#[test]
fn reads_through_a_client_have_the_last_write_and_the_rows_of_their_token() {
    simulate!();
    let (cluster, mut agents) = Production::start(SERVERS.len());
    let mut run = Run::new(&cluster);
    run.round("without a fault", BOTH_MODES);
    run.check_cache("without a fault");
    run.restore("without a fault");

    // Each server is killed in turn, so that the leader and the client's server are among them.
    for server in SERVERS {
        let ended = agents[server].stop(Signal::KILL);
        assert_eq!(ended.code, None, "server {server} had ended unasked: {}", ended.output);
        run.round(&format!("with server {server} killed"), BOTH_MODES);
        run.restore(&format!("with server {server} killed"));
        // The server returns with the state from before the restore.
        agents[server].launch_again();
        agreed_leader(&cluster, &SERVERS);
        run.check_readers(&format!("after the return of server {server}"), BOTH_MODES);
    }

    // The client still reaches the deposed leader, which may answer default reads until its lease ends.
    let deposed = agreed_leader(&cluster, &SERVERS);
    let majority: Vec<usize> = SERVERS.into_iter().filter(|server| *server != deposed).collect();
    cluster.lan.part(&[deposed], &majority);
    agreed_leader(&cluster, &majority);
    run.round("with a leader that is cut off", &BOTH_MODES[2..]);
    cluster.lan.heal();
    agreed_leader(&cluster, &SERVERS);
    run.round("after the partition", BOTH_MODES);
    run.check_cache("after the partition");

    for agent in &mut agents {
        assert_eq!((agent.exit_status(), alarm(&agent.log())), (None, None));
    }
}

/// A token whose policy lets it read some of [`NODES`] and their services.
struct Reader {
    secret: String,
    accessor: String,
    policy: String,
    nodes: Vec<&'static str>,
}

struct Run<'a> {
    cluster: &'a Production,
    readers: Vec<Reader>,
    /// The last version that was written. All instances have it as their tag.
    version: u64,
}

impl<'a> Run<'a> {
    fn new(cluster: &'a Production) -> Self {
        let mut run = Self { cluster, readers: Vec::new(), version: 0 };
        // Dead servers stay in the configuration, so that a restarted one is a voter at once.
        run.write("PUT /v1/operator/autopilot/configuration", &json!({ "CleanupDeadServers": false }));
        run.readers = vec![run.create_reader(vec!["a", "b"]), run.create_reader(vec!["b", "c"])];
        run
    }

    /// Changes the instances, then a policy, then deletes a token, and reads in each of `modes` after each change.
    fn round(&mut self, when: &str, modes: &[&str]) {
        // This token sees the same rows as the first reader, so the client agent still has a cached response for them
        // after the token is deleted, and must not serve it to that token.
        let doomed = self.create_token(self.readers[0].policy.clone(), self.readers[0].nodes.clone());
        self.register_next_version();
        self.check_readers(when, modes);
        self.check_rows(&doomed, when, modes);

        // A changed policy changes the token's rows, but not the index of the catalog.
        let nodes = if self.readers[1].nodes.len() == 1 { vec!["b", "c"] } else { vec!["c"] };
        let id = &self.readers[1].policy;
        self.write(&format!("PUT /v1/acl/policy/{id}"), &json!({ "Name": id, "Rules": rules(&nodes) }));
        self.readers[1].nodes = nodes;
        self.check_readers(when, modes);

        self.write(&format!("DELETE /v1/acl/token/{}", doomed.accessor), &Value::Null);
        self.check_refusal(&doomed, when, modes);
    }

    /// Saves a backup, makes a round and a token, and restores the backup: the rows and the policy are those of the
    /// backup again, and the token is unknown.
    fn restore(&mut self, when: &str) {
        let dir = scratch();
        let backup = dir.path().join("backup.snap");
        self.run_command(&format!("snapshot save {}", backup.display()));
        let saved_version = self.version;
        let saved_nodes = self.readers[1].nodes.clone();

        self.round(when, BOTH_MODES);
        let later = self.create_token(self.readers[0].policy.clone(), self.readers[0].nodes.clone());
        self.check_rows(&later, when, BOTH_MODES);
        self.check_cache(when);

        self.run_command(&format!("snapshot restore {}", backup.display()));
        self.version = saved_version;
        self.readers[1].nodes = saved_nodes;
        let when = &format!("after a restore {when}");
        self.check_readers(when, BOTH_MODES);
        self.check_refusal(&later, when, BOTH_MODES);
        self.check_cache(when);
    }

    fn check_readers(&self, when: &str, modes: &[&str]) {
        for reader in &self.readers {
            self.check_rows(reader, when, modes);
        }
    }

    fn check_refusal(&self, reader: &Reader, when: &str, modes: &[&str]) {
        for path in paths(modes) {
            let answer = self.read(reader, &path);
            assert_eq!(answer.status, 403, "{path} with a token that is gone, {when}: {}", answer.body);
        }
    }

    /// Waits until the agent cache has the servers' answer for each token, though the tokens share its rows.
    fn check_cache(&self, when: &str) {
        for (reader, path) in self.readers.iter().flat_map(|reader| [(reader, HEALTH), (reader, SERVICES)]) {
            let current = self.read(reader, path).body;
            within(LIMIT, when, || self.read(reader, &format!("{path}?cached")).body, |body| *body == current);
        }
    }

    fn check_rows(&self, reader: &Reader, when: &str, modes: &[&str]) {
        let tags = json!([self.version.to_string()]);
        for path in paths(modes) {
            let answer = self.read(reader, &path);
            assert_eq!(answer.status, 200, "{path}, {when}: {}", answer.body);
            let mut expected: BTreeMap<_, _> = reader.nodes.iter().map(|it| ((*it).to_owned(), tags.clone())).collect();
            let found = if path.starts_with(HEALTH) {
                tags_by_node(&answer.json())
            } else {
                expected.insert("web".to_owned(), tags.clone());
                answer.json()
            };
            assert_eq!(found, json!(expected), "{path}, {when}");
        }
    }

    /// Repeats a read until it succeeds or its token is refused, so that a run cannot pass by failed reads.
    fn read(&self, reader: &Reader, path: &str) -> Answer {
        let line = format!("GET {path}");
        let ask = || self.cluster.ask_as(&reader.secret, self.cluster.client(), &line, "", LIMIT);
        let answer = within(LIMIT, &line, ask, |answer| matches!(answer, Ok(Answer { status: 200 | 403, .. })));
        answer.expect("an answer")
    }

    fn write(&self, line: &str, body: &Value) -> Value {
        self.cluster.succeed(self.cluster.client(), line, &body.to_string())
    }

    fn run_command(&self, line: &str) {
        let host = &self.cluster.lan.hosts[self.cluster.client()];
        let run = || host.within(|| command(Production::HTTP, Production::MANAGEMENT_TOKEN, line));
        within(LIMIT, line, run, Result::is_ok).expect("a success");
    }

    fn register_next_version(&mut self) {
        self.version += 1;
        for node in NODES {
            for name in ["web", node] {
                let service = json!({ "Service": name, "Tags": [self.version.to_string()] });
                let registration = json!({ "Node": node, "Address": "192.0.2.1", "Service": service });
                self.write("PUT /v1/catalog/register", &registration);
            }
        }
    }

    fn create_reader(&self, nodes: Vec<&'static str>) -> Reader {
        let policy = self.write("PUT /v1/acl/policy", &json!({ "Name": nodes.concat(), "Rules": rules(&nodes) }));
        self.create_token(text(&policy["ID"]), nodes)
    }

    fn create_token(&self, policy: String, nodes: Vec<&'static str>) -> Reader {
        let token = self.write("PUT /v1/acl/token", &json!({ "Policies": [{ "ID": policy }] }));
        Reader { secret: text(&token["SecretID"]), accessor: text(&token["AccessorID"]), policy, nodes }
    }
}

fn paths(modes: &[&str]) -> Vec<String> {
    let paths = modes.iter().flat_map(|mode| [HEALTH, SERVICES].map(|path| format!("{path}{mode}")));
    paths.flat_map(|path| std::iter::repeat_n(path, REPEATS)).collect()
}

fn rules(nodes: &[&str]) -> String {
    let services = nodes.iter().chain(&["web"]).map(|name| format!(r#"service "{name}" {{ policy = "read" }}"#));
    let nodes = nodes.iter().map(|name| format!(r#"node "{name}" {{ policy = "read" }}"#));
    services.chain(nodes).collect::<Vec<_>>().join("\n")
}

fn text(value: &Value) -> String {
    value.as_str().expect("a string").to_owned()
}

fn tags_by_node(health: &Value) -> Value {
    let instances = health.as_array().expect("a list of instances");
    Value::Object(instances.iter().map(|it| (text(&it["Node"]["Node"]), it["Service"]["Tags"].clone())).collect())
}

/// Waits until all of `servers` name the same one among them as their leader, and returns that.
fn agreed_leader(cluster: &Production, servers: &[usize]) -> usize {
    let named_by = |server: &usize| {
        let address =
            cluster.ask(*server, "GET /v1/status/leader", "", LIMIT).ok().filter(|it| it.status == 200)?.json();
        servers.iter().copied().find(|leader| address == format!("{}:8300", cluster.lan.hosts[*leader].address))
    };
    let named = || servers.iter().map(named_by).collect::<Option<Vec<_>>>();
    let is_agreed = |named: &Option<Vec<usize>>| named.as_ref().is_some_and(|all| all.iter().all(|it| *it == all[0]));
    within(LIMIT, "the servers agree on a leader", named, is_agreed).expect("a leader")[0]
}
