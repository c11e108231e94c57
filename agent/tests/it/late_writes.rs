//! A write that has waited never replaces a later one, whether or not the agent can tell that its caller has gone.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::thread::{scope, sleep};
use std::time::Duration;

use axum::body::Bytes;
use rustix::process::Signal;
use shared_x509::verifier::Verifier;

use crate::support::{Agent, Answer, Cluster, Lan, eventually, http_request_with, run_command, scratch, simulate};

const SERVERS: [usize; 3] = [0, 1, 2];
const CLIENT: usize = 3;
const OTHER_CLIENT: usize = 4;
/// The only server of the datacenter `sin`.
const REMOTE: usize = 5;
/// Enough for an election, and for a retransmission or repetition after it.
const AFTERMATH: Duration = Duration::from_secs(8);
const PATIENCE: Duration = Duration::from_millis(400);

/// Three servers and two clients of `fra`, and a server of `sin`, each on a host of its own.
struct Site {
    lan: Lan,
    cluster: Cluster,
    /// The agents from [`CLIENT`] on.
    others: Vec<Agent>,
    _dirs: Vec<tempfile::TempDir>,
}

/// The ways in which a program sends a write and leaves.
#[derive(Clone, Copy, Debug)]
enum Caller {
    FastPath,
    Hyper,
    Http2Reset,
    /// The connection stays open, as that of a proxy does.
    Hidden,
}

impl Site {
    fn form() -> Self {
        let lan = Lan::new(REMOTE + 1);
        // No two wall clocks agree.
        for (host, minutes) in lan.hosts.iter().zip([0, 2, 4, 9, -9, 6]) {
            host.machine().set_clock_error(minutes * 60_000);
        }
        let cluster = Cluster::launch_on_with(&Lan { hosts: lan.hosts[..CLIENT].to_vec() }, &["-datacenter=fra"]);
        SERVERS.into_iter().for_each(|at| cluster.wait_for_voters(at, SERVERS.len()));
        let dirs: Vec<_> = (CLIENT..=REMOTE).map(|_| scratch()).collect();
        let launch = |at: usize| {
            let dir = dirs[at - CLIENT].path();
            let server = &cluster.servers[0].address;
            let mut arguments = vec![format!("-node=n{at}"), format!("-data-dir={}", dir.join("data").display())];
            if at == REMOTE {
                arguments.extend(["-server", "-bootstrap", "-datacenter=sin"].map(str::to_owned));
                arguments.push(format!("-retry-join-wan={server}"));
            } else {
                arguments.extend(["-datacenter=fra".to_owned(), format!("-retry-join={server}"), https(dir)]);
            }
            let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
            Agent::launch_at(lan.hosts[at].address.clone(), Some(&lan.hosts[at]), dir, &arguments)
        };
        let others: Vec<Agent> = (CLIENT..=REMOTE).map(launch).collect();
        others.iter().for_each(Agent::wait_for_http);
        let site = Self { lan, cluster, others, _dirs: dirs };
        (CLIENT..=REMOTE).for_each(|at| site.connect(at));
        site
    }

    fn agent(&self, at: usize) -> &Agent {
        self.cluster.servers.iter().chain(&self.others).nth(at).expect("an agent")
    }

    /// Waits until an agent can write in `fra`, which leaves it with open connections.
    fn connect(&self, at: usize) {
        eventually("a write", || self.agent(at).put("/v1/kv/connect?dc=fra", ""), |answer| answer.status == 200);
    }

    fn put_within(&self, at: usize, key: &str, value: &str, patience: Duration) -> Option<Answer> {
        let address = format!("{}:8500", self.lan.hosts[at].address);
        self.lan.hosts[at]
            .within(|| http_request_with(&address, &format!("PUT /v1/kv/{key}"), "", value, patience))
            .ok()
    }

    fn read(&self, key: &str) -> Answer {
        let read = || self.agent(OTHER_CLIENT).get(&format!("/v1/kv/{key}?raw&consistent"));
        eventually("a read", read, |answer| answer.status != 500)
    }

    fn send(&self, at: usize, path: &str, rest: &str) -> TcpStream {
        let mut stream = self.lan.hosts[at].within(|| TcpStream::connect(self.agent(at).http())).unwrap();
        stream.write_all(format!("PUT {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{rest}").as_bytes()).unwrap();
        stream
    }

    /// Sends a write for `fra`, without waiting for its response.
    fn begin_put(&self, at: usize, key: &str, value: &str) -> TcpStream {
        self.send(at, &format!("/v1/kv/{key}?dc=fra"), &format!("Content-Length: {}\r\n\r\n{value}", value.len()))
    }

    /// Writes `old`, and gives up. Returns the connection if it stays open.
    fn abandon(&self, at: usize, caller: Caller, key: &str) -> Option<TcpStream> {
        let host = &self.lan.hosts[at];
        let path = format!("/v1/kv/{key}?dc=fra");
        let stream = match caller {
            Caller::Http2Reset => return host.within(|| reset_stream(&host.address, &path)),
            Caller::Hyper => self.send(at, &path, "Transfer-Encoding: chunked\r\n\r\n3\r\nold\r\n0\r\n\r\n"),
            Caller::FastPath | Caller::Hidden => self.begin_put(at, key, "old"),
        };
        sleep(PATIENCE);
        matches!(caller, Caller::Hidden).then_some(stream)
    }

    /// In each way, gives a write up at an agent during a `fault`, and writes again at the leader. Then ends the fault.
    #[track_caller]
    fn check_later_write_stays(&self, at: usize, fault: impl Fn(bool)) {
        let over_https = (at == CLIENT).then_some(Caller::Http2Reset);
        for caller in [Caller::FastPath, Caller::Hyper, Caller::Hidden].into_iter().chain(over_https) {
            let key = format!("{at}/{caller:?}");
            self.connect(at);
            let leader = self.agent(self.cluster.leader(None));
            let overtaken = overtaken_writes(leader);
            fault(true);
            let hidden = self.abandon(at, caller, &key);
            assert_eq!(leader.put(&format!("/v1/kv/{key}"), "new").status, 200);
            fault(false);
            sleep(AFTERMATH);
            assert_eq!(self.read(&key).body, "new", "{key}");
            assert!(overtaken_writes(leader) > overtaken, "{key}: the write has not reached the leader");
            assert!(hidden.map(response).is_none_or(|text| is_true(&text)), "{key}");
        }
    }

    /// Cuts an agent off from these servers, or ends that.
    fn stall(&self, at: usize, servers: &[usize], is_on: bool) {
        if is_on { self.lan.part(&[at], servers) } else { self.lan.heal() }
    }

    /// Makes the servers reject the connections of the first client, or ends that.
    fn reject(&self, is_on: bool) {
        SERVERS.into_iter().for_each(|server| self.lan.change_link(CLIENT, server, |link| link.resets = is_on));
    }
}

fn overtaken_writes(server: &Agent) -> u64 {
    let metrics = server.get("/v1/agent/metrics?format=prometheus").body;
    let count = metrics.lines().find_map(|line| line.strip_prefix("quorate_raft_overtaken_writes "));
    count.map_or(0, |count| count.parse().unwrap())
}

fn is_true(response: &str) -> bool {
    response.starts_with("HTTP/1.1 200") && response.trim_end().ends_with("true")
}

/// Creates a certificate, and returns the argument that opens the HTTPS port with it.
fn https(dir: &std::path::Path) -> String {
    for line in ["tls ca create", "tls cert create -client"] {
        assert!(run_command(dir, line.split(' '), &[]).status.success(), "{line}");
    }
    let [cert, key] = ["", "-key"].map(|suffix| dir.join(format!("dc1-client-consul-0{suffix}.pem")));
    format!("-hcl=ports {{ https = 8501 }} tls {{ https {{ cert_file = {cert:?} key_file = {key:?} }} }}")
}

/// Sends a write by HTTP/2 and resets its stream. The connection stays open, on a thread of its own.
fn reset_stream(host: &str, path: &str) -> Option<TcpStream> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (requests, connection) = runtime.block_on(async {
        let mut config = Arc::new(Verifier::insecure()).into_config().with_no_client_auth();
        config.alpn_protocols = vec![b"h2".to_vec()];
        let socket = tokio::net::TcpStream::connect(format!("{host}:8501")).await.unwrap();
        let tls = tokio_rustls::TlsConnector::from(Arc::new(config)).connect("localhost".try_into().unwrap(), socket);
        let (mut requests, mut connection) = h2::client::handshake(tls.await.unwrap()).await.unwrap();
        let request = hyper::Request::put(format!("https://localhost{path}")).body(()).unwrap();
        let (_response, mut body) = requests.send_request(request, false).unwrap();
        body.send_data(Bytes::from_static(b"old"), true).unwrap();
        assert!(tokio::time::timeout(PATIENCE, &mut connection).await.is_err(), "the connection has ended");
        body.send_reset(h2::Reason::CANCEL);
        (requests, connection)
    });
    std::thread::spawn(move || {
        let _ = runtime.block_on(async { tokio::time::timeout(AFTERMATH, connection).await });
        drop(requests);
    });
    None
}

fn response(mut stream: TcpStream) -> String {
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text
}

#[test]
fn a_write_that_a_client_has_held_does_not_replace_a_later_one() {
    simulate!();
    let site = Site::form();
    site.check_later_write_stays(CLIENT, |is_on| site.reject(is_on));
}

#[test]
fn a_write_from_a_stalled_connection_does_not_replace_a_later_one() {
    simulate!();
    let site = Site::form();
    for at in [CLIENT, REMOTE] {
        site.check_later_write_stays(at, |is_on| site.stall(at, &SERVERS, is_on));
    }
    let leader = site.cluster.leader(None);
    let follower = (leader + 1) % SERVERS.len();
    site.check_later_write_stays(follower, |is_on| site.stall(follower, &[leader], is_on));
}

#[test]
fn a_write_from_a_paused_agent_does_not_replace_a_later_one() {
    simulate!();
    let site = Site::form();
    site.reject(true);
    let held = site.abandon(CLIENT, Caller::Hidden, "key").unwrap();
    site.agent(CLIENT).signal(Signal::STOP);
    site.reject(false);
    sleep(Duration::from_secs(1));
    assert_eq!(site.agent(OTHER_CLIENT).put("/v1/kv/key", "new").status, 200);
    site.agent(CLIENT).signal(Signal::CONT);
    assert!(is_true(&response(held)));
    assert_eq!(site.read("key").body, "new");
}

#[test]
fn a_new_leader_refuses_a_write_that_a_later_one_has_overtaken_and_takes_the_others() {
    simulate!();
    let site = Site::form();
    for round in 0..SERVERS.len() {
        let leader = site.cluster.leader(None);
        let [overtaken, earlier] = ["overtaken", "earlier"].map(|name| format!("{name}/{round}"));
        assert_eq!(site.agent(leader).put(&format!("/v1/kv/{earlier}"), "first").status, 200);
        site.reject(true);
        let held = [&overtaken, &earlier].map(|key| site.abandon(CLIENT, Caller::Hidden, key).unwrap());
        assert_eq!(site.agent(leader).put(&format!("/v1/kv/{overtaken}"), "new").status, 200);
        assert_eq!(site.agent(leader).post("/v1/operator/raft/transfer-leader").status, 200);
        site.cluster.leader(Some(leader));
        site.reject(false);
        let [refusal, success] = held.map(response);
        assert!(refusal.starts_with("HTTP/1.1 500") && refusal.contains("could replace a later one"), "{refusal}");
        assert!(is_true(&success), "{success}");
        assert_eq!([site.read(&overtaken).body, site.read(&earlier).body], ["new", "old"]);
        sleep(AFTERMATH);
    }
}

#[test]
fn patient_callers_of_one_key_all_succeed_after_an_election_and_the_last_one_wins() {
    simulate!();
    let site = Site::form();
    SERVERS.into_iter().for_each(|server| site.lan.part(&[server], &[(server + 1) % SERVERS.len()]));
    let put = |number: usize| {
        sleep(Duration::from_millis(150));
        site.begin_put(number % (REMOTE + 1), "key", &number.to_string())
    };
    let callers: Vec<_> = (0..20).map(put).collect();
    site.lan.heal();
    for answer in callers.into_iter().map(response) {
        assert!(is_true(&answer), "{answer}");
    }
    assert_eq!(site.read("key").body, "19");
}

#[test]
fn a_program_that_retries_with_rising_numbers_while_all_servers_restart_ends_with_its_last() {
    simulate!();
    let mut site = Site::form();
    for (round, signal) in [Signal::TERM, Signal::KILL].into_iter().cycle().take(6).enumerate() {
        let patience = Duration::from_millis(1_000 - 150 * round as u64);
        let mut servers = std::mem::take(&mut site.cluster.servers);
        servers.iter_mut().for_each(|server| drop(server.stop(signal)));
        let is_written = |number: &u32| {
            site.put_within(CLIENT, "key", &number.to_string(), patience).is_some_and(|answer| answer.status == 200)
        };
        let last = scope(|scope| {
            scope.spawn(|| {
                sleep(Duration::from_secs(3));
                servers.iter_mut().for_each(Agent::launch_again);
            });
            (1..1_000).find(is_written).expect("a write succeeds")
        });
        site.cluster.servers = servers;
        sleep(AFTERMATH);
        let value = site.read("key").body;
        assert!(last > 1 && value == last.to_string(), "round {round}: {value} in place of {last}");
    }
}

#[test]
fn a_write_that_the_kernel_delivers_for_a_killed_client_is_not_executed() {
    simulate!();
    let mut site = Site::form();
    site.lan.part(&[CLIENT], &SERVERS);
    let _caller = site.begin_put(CLIENT, "key", "old");
    sleep(PATIENCE);
    site.others[0].stop(Signal::KILL);
    site.lan.heal();
    sleep(AFTERMATH);
    assert_eq!(site.read("key").status, 404);
}

#[test]
fn a_half_closed_caller_gets_its_answer_also_if_the_write_is_large_or_has_to_wait() {
    simulate!();
    let site = Site::form();
    for (bytes, stall) in [(400_000, Duration::ZERO), (3, Duration::from_secs(2))] {
        for at in [0, CLIENT, REMOTE] {
            site.connect(at);
            let key = format!("{at}/{bytes}");
            let value = "x".repeat(bytes);
            site.stall(at, &SERVERS.into_iter().filter(|server| *server != at).collect::<Vec<_>>(), true);
            let caller = site.begin_put(at, &key, &value);
            caller.shutdown(Shutdown::Write).unwrap();
            sleep(stall);
            site.lan.heal();
            let answer = response(caller);
            assert!(is_true(&answer), "{key}: {answer}");
            assert!(site.read(&key).body == value, "{key}");
        }
    }
}
