//! Quorate servers take over the data directories of Consul servers and hand them back, with ACLs, TLS and a rotated
//! gossip key, while a client of each kind runs. Needs `QUORATE_REAL_CONSUL`.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};

use crate::bootstrap_snapshot::names;
use crate::support::real_consul::{RealConsul, program};
use crate::support::{Agent, Answer, eventually, http_request_with, own_address, reserve_core, scratch};
use crate::tls::{STRICT, make_certificates, run, settings, succeeds};

const TOKEN: &str = "11111111-2222-3333-4444-555555555555";
const FIRST_KEY: &str = "AAAAAAAAAAAAAAAAAAAAAA==";
const ROTATED_KEY: &str = "AQEBAQEBAQEBAQEBAQEBAQ==";
/// The numbers of the hosts: the Consul client, the Quorate client, and the first of the servers.
const THEIR_CLIENT: usize = 0;
const OUR_CLIENT: usize = 1;
const SERVER: usize = 2;

struct Datacenter {
    dir: tempfile::TempDir,
    addresses: Vec<String>,
}

impl Datacenter {
    fn new(servers: usize) -> Self {
        let dir = scratch();
        make_certificates(dir.path());
        Self { dir, addresses: (0..SERVER + servers).map(|_| own_address()).collect() }
    }

    fn servers(&self) -> std::ops::Range<usize> {
        SERVER..self.addresses.len()
    }

    fn path(&self, host: usize, name: &str) -> PathBuf {
        self.dir.path().join(format!("n{host}/{name}"))
    }

    fn config(&self, host: usize) -> String {
        let common = format!(
            r#"{STRICT}
            node_name = "n{host}"
            data_dir = "{}"
            encrypt = "{FIRST_KEY}"
            retry_join = ["{}"]
            retry_interval = "200ms"
            performance {{ raft_multiplier = 2 }}
            autopilot {{ server_stabilization_time = "1s" }}
            acl {{ enabled = true, default_policy = "deny", tokens {{ master = "{TOKEN}", agent = "{TOKEN}" }} }}"#,
            self.path(host, "data").display(),
            self.addresses[SERVER],
        );
        if host < SERVER {
            return format!("-hcl={}", settings(self.dir.path(), "client", &common));
        }
        format!("-hcl=server = true\nbootstrap_expect = 3\n{}", settings(self.dir.path(), "server", &common))
    }

    fn consul(&self, host: usize) -> RealConsul {
        RealConsul::launch_at(self.addresses[host].clone(), &program(), &[&self.config(host)])
    }

    fn ours(&self, host: usize) -> Agent {
        let config = self.config(host);
        let snapshot = format!("-bootstrap-snapshot={}/last.snap", self.dir.path().display());
        let flags: &[&str] = if host < SERVER { &[&config] } else { &[&config, &snapshot] };
        fs::create_dir_all(self.path(host, "")).unwrap();
        Agent::launch_at(self.addresses[host].clone(), None, &self.path(host, ""), flags)
    }

    fn ask(&self, host: usize, line: &str, body: &str) -> std::io::Result<Answer> {
        let address = format!("{}:8500", self.addresses[host]);
        http_request_with(&address, line, &format!("X-Consul-Token: {TOKEN}\r\n"), body, Duration::from_secs(20))
    }

    /// Repeats a request while it fails for lack of servers.
    #[track_caller]
    fn answer(&self, host: usize, line: &str, body: &str) -> Answer {
        let is_final = |answer: &Answer| ![403, 500].contains(&answer.status);
        eventually(line, || self.ask(host, line, body), |answer| answer.as_ref().is_ok_and(is_final)).unwrap()
    }

    #[track_caller]
    fn command(&self, host: usize, line: &str) {
        let address = format!("{}:8500", self.addresses[host]);
        let environment = [("CONSUL_HTTP_ADDR", &*address), ("CONSUL_HTTP_TOKEN", TOKEN)];
        eventually(line, || run(self.dir.path(), line, &environment), |output| output.status.success());
    }

    /// Rotates the key, and takes a lock on each host.
    fn fill(&self) {
        for host in 0..self.addresses.len() {
            let session = self.answer(host, "PUT /v1/session/create", "").json();
            let acquire = format!("PUT /v1/kv/locks/{host}?acquire={}", session["ID"].as_str().unwrap());
            assert_eq!(self.answer(host, &acquire, "").json(), true);
        }
        for step in [format!("-install={ROTATED_KEY}"), format!("-use={ROTATED_KEY}"), format!("-remove={FIRST_KEY}")] {
            self.command(SERVER, &format!("keyring {step}"));
        }
    }

    fn register(&self, name: &str) {
        let checks = json!([{"TTL": "1h"}, {"TCP": "127.0.0.1:1", "Interval": "1h", "FailuresBeforeCritical": 2}]);
        let service = json!({"Name": name, "Tags": ["a"], "Port": 80, "Checks": checks});
        assert_eq!(self.answer(SERVER, "PUT /v1/agent/service/register", &service.to_string()).status, 200);
        assert_eq!(self.answer(SERVER, &format!("PUT /v1/agent/check/pass/service:{name}:1"), "").status, 200);
    }

    /// Checks that the server has just the service `old`, and replaces it.
    #[track_caller]
    fn replace_service(&self, old: &str, new: &str) {
        let services = self.answer(SERVER, "GET /v1/agent/services", "").json();
        assert_eq!(services.as_object().unwrap().keys().collect::<Vec<_>>(), [old]);
        let checks = self.answer(SERVER, "GET /v1/agent/checks", "").json();
        assert_eq!(checks[format!("service:{old}:1")]["Status"], "passing", "{checks}");
        assert_eq!(checks[format!("service:{old}:2")]["Type"], "tcp", "{checks}");
        self.answer(SERVER, &format!("PUT /v1/agent/service/deregister/{old}"), "");
        self.register(new);
    }

    /// Checks through each agent that its first answer shows all locks as held, and that a write succeeds.
    #[track_caller]
    fn check_state(&self) {
        for host in 0..self.addresses.len() {
            let locks = self.answer(host, "GET /v1/kv/locks?recurse&stale", "").json();
            let held = locks.as_array().unwrap().iter().filter(|lock| lock["Session"].is_string());
            assert_eq!(held.count(), self.addresses.len(), "{locks}");
            assert_eq!(self.answer(host, "PUT /v1/kv/written", "1").json(), true);
        }
    }

    /// Kills the followers, saves `last.snap` at the former leader, and kills that too.
    fn fence<T>(&self, mut servers: Vec<T>) {
        let voters = |raft: &Value| raft["Servers"].as_array().unwrap().iter().filter(|it| it["Voter"] == true).count();
        let configuration = || self.answer(SERVER, "GET /v1/operator/raft/configuration", "").json();
        eventually("all voters", configuration, |raft| voters(raft) == servers.len());
        // Write a key first, because Consul saves no snapshot whose last entry is a configuration.
        self.answer(SERVER, "PUT /v1/kv/written", "1");
        let leader_at = |host| self.answer(host, "GET /v1/status/leader", "").json();
        let leads = |host: &usize| leader_at(*host) == format!("{}:8300", self.addresses[*host]);
        let leader = eventually("a leader", || self.servers().find(leads), Option::is_some).unwrap();
        let _last = servers.remove(leader - SERVER);
        drop(servers);
        eventually("no leader", || leader_at(leader), |leader| leader == "");
        self.command(leader, "snapshot save -stale last.snap");
    }

    fn start_all<T>(&self, start: fn(&Self, usize) -> T) -> Vec<T> {
        self.servers().map(|host| start(self, host)).collect()
    }

    fn unpack(&self, host: usize) -> String {
        succeeds(self.dir.path(), &format!("snapshot unpack -data-dir n{host}/data last.snap"), &[])
    }
}

fn move_there_and_back(servers: usize, rounds: usize) {
    reserve_core();
    let datacenter = Datacenter::new(servers);
    // Start only three at first, because Consul's bootstrap can split with more servers than it expects.
    let mut theirs: Vec<_> = datacenter.servers().take(3).map(|host| datacenter.consul(host)).collect();
    datacenter.answer(SERVER, "PUT /v1/kv/written", "1");
    theirs.extend(datacenter.servers().skip(3).map(|host| datacenter.consul(host)));
    let _clients = (datacenter.consul(THEIR_CLIENT), datacenter.ours(OUR_CLIENT));
    datacenter.fill();
    datacenter.register("first");
    for round in 0..rounds {
        datacenter.fence(theirs);
        let ours = datacenter.start_all(Datacenter::ours);
        datacenter.check_state();
        datacenter.replace_service("first", "second");
        let history = datacenter.answer(SERVER, "GET /v1/kv-history/written", "").json();
        assert_eq!(history["Prefixes"][0]["Prefix"] == "written", round > 0, "{history}");
        datacenter.command(SERVER, "kv history -enable written");
        datacenter.fence(ours);
        datacenter.start_all(Datacenter::unpack);
        theirs = datacenter.start_all(Datacenter::consul);
        datacenter.check_state();
        datacenter.replace_service("second", "first");
        assert!(datacenter.unpack(SERVER).contains("nothing changed"));
    }
    assert_eq!(names(&datacenter.path(SERVER, "data/raft/set-aside")).len(), 2 * rounds);
}

#[test]
#[ignore = "needs a real Consul"]
fn three_servers_move_there_and_back_repeatedly() {
    move_there_and_back(3, if std::env::var_os("SLOW_TESTS").is_some() { 20 } else { 2 });
}

#[test]
#[ignore = "needs a real Consul"]
fn five_servers_that_expect_three_move_there_and_back() {
    move_there_and_back(5, 1);
}

#[test]
#[ignore = "needs a real Consul"]
fn consul_keeps_its_data_until_the_cluster_forms() {
    reserve_core();
    let datacenter = Datacenter::new(3);
    let mut theirs = datacenter.start_all(Datacenter::consul);
    datacenter.answer(SERVER, "PUT /v1/kv/written", "1");
    datacenter.register("first");
    let last = SERVER + 2;
    assert!(datacenter.ours(last).ended().output.contains("in use by a running HashiCorp Consul server"));
    theirs.pop();
    datacenter.command(SERVER, "snapshot save last.snap");
    assert!(datacenter.ours(last).ended().output.contains("is a HashiCorp Consul server of datacenter"));
    theirs.push(datacenter.consul(last));

    datacenter.fence(theirs);
    let log = || fs::read(datacenter.path(SERVER, "data/raft/raft.db")).unwrap();
    let before = log();
    let two = [datacenter.ours(SERVER), datacenter.ours(last)];
    eventually("two servers", || two[0].log(), |log| log.contains("2 of 3 servers"));
    drop(two);
    assert!(log() == before, "Consul's log was changed");
    let theirs = datacenter.start_all(Datacenter::consul);
    datacenter.answer(SERVER, "PUT /v1/kv/after", "the undo");
    datacenter.replace_service("first", "second");

    let _clients = (datacenter.consul(THEIR_CLIENT), datacenter.ours(OUR_CLIENT));
    datacenter.fill();
    datacenter.fence(theirs);
    let _ours = datacenter.start_all(Datacenter::ours);
    datacenter.check_state();
    assert_eq!(datacenter.answer(THEIR_CLIENT, "GET /v1/kv/after?raw", "").body, "the undo");
    datacenter.replace_service("second", "first");
}

#[test]
#[ignore = "needs a real Consul"]
fn a_snapshot_after_which_consul_took_writes_is_refused() {
    reserve_core();
    let datacenter = Datacenter::new(3);
    let theirs = datacenter.start_all(Datacenter::consul);
    datacenter.answer(SERVER, "PUT /v1/kv/written", "1");
    datacenter.command(SERVER, "snapshot save -stale last.snap");
    for number in 1..=50 {
        datacenter.answer(SERVER, &format!("PUT /v1/kv/later/{number}"), "1");
    }
    let last_write = || datacenter.answer(SERVER + 1, "GET /v1/kv/later/50?stale", "").status;
    eventually("the last write", last_write, |status| *status == 200);
    drop(theirs);
    let output = datacenter.ours(SERVER + 1).ended().output;
    let lacking = output.split_once("last.snap lacks ").and_then(|(_, rest)| rest.split(' ').next()?.parse().ok());
    assert!(lacking >= Some(50), "{output}");
}
