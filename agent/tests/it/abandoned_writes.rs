//! Writes whose caller has gone: they apply at once or never.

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
/// Longer than a half-close takes.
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
    HalfClose,
}

impl Site {
    fn form() -> Self {
        let lan = Lan::new(REMOTE + 1);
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

    /// Sends a write for `fra`, and leaves. Returns the connection if it is only half-closed.
    fn abandon(&self, at: usize, caller: Caller, key: &str) -> Option<TcpStream> {
        let host = &self.lan.hosts[at];
        let path = format!("/v1/kv/{key}?dc=fra");
        let body = match caller {
            Caller::Http2Reset => return host.within(|| reset_stream(&host.address, &path)),
            Caller::Hyper => "Transfer-Encoding: chunked\r\n\r\n3\r\nold\r\n0\r\n\r\n",
            Caller::FastPath | Caller::HalfClose => "Content-Length: 3\r\n\r\nold",
        };
        let mut stream = host.within(|| TcpStream::connect(self.agent(at).http())).unwrap();
        stream.write_all(format!("PUT {path} HTTP/1.1\r\nHost: x\r\n{body}").as_bytes()).unwrap();
        if matches!(caller, Caller::HalfClose) {
            stream.shutdown(Shutdown::Write).unwrap();
            return Some(stream);
        }
        sleep(PATIENCE);
        None
    }

    /// Abandons a write at an agent in each way, during a `fault` that ends soon afterwards. None may apply.
    #[track_caller]
    fn check_nothing_lands(&self, at: usize, fault: impl Fn()) {
        let has_https = [CLIENT, OTHER_CLIENT].contains(&at);
        let over_https = has_https.then_some(Caller::Http2Reset);
        for caller in [Caller::FastPath, Caller::Hyper, Caller::HalfClose].into_iter().chain(over_https) {
            let key = format!("{at}/{caller:?}");
            self.connect(at);
            fault();
            let half_closed = self.abandon(at, caller, &key);
            // A half-closed caller's write has a second to get on its way.
            sleep(Duration::from_millis(if half_closed.is_some() { 1_200 } else { 50 }));
            self.lan.heal();
            sleep(AFTERMATH);
            assert_eq!(self.read(&key).status, 404, "{key}");
            assert!(half_closed.map(response).is_none_or(|text| text.starts_with("HTTP/1.1 500")), "{key}");
        }
    }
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
fn a_write_that_was_given_up_at_one_client_does_not_replace_a_later_one_at_another() {
    simulate!();
    let site = Site::form();
    SERVERS.into_iter().for_each(|server| site.lan.change_link(CLIENT, server, |link| link.resets = true));
    assert!(site.put_within(CLIENT, "key", "old", Duration::from_secs(5)).is_none());
    assert_eq!(site.agent(OTHER_CLIENT).put("/v1/kv/key", "new").status, 200);
    sleep(Duration::from_secs(15));
    site.lan.heal();
    sleep(AFTERMATH);
    assert_eq!(site.read("key").body, "new");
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
fn a_write_in_the_buffer_of_a_stalled_connection_is_taken_back() {
    simulate!();
    let site = Site::form();
    for at in [CLIENT, REMOTE] {
        site.check_nothing_lands(at, || site.lan.part(&[at], &SERVERS));
    }
    let follower = (site.cluster.leader(None) + 1) % SERVERS.len();
    site.check_nothing_lands(follower, || site.lan.part(&[follower], &[site.cluster.leader(None)]));
}

#[test]
fn a_server_stops_holding_a_write_for_a_leader() {
    simulate!();
    let site = Site::form();
    for at in [0, CLIENT, REMOTE] {
        site.check_nothing_lands(at, || {
            SERVERS.into_iter().for_each(|server| site.lan.part(&[server], &[(server + 1) % SERVERS.len()]));
            sleep(Duration::from_secs(5));
        });
    }
}

#[test]
fn the_kernel_does_not_deliver_the_write_of_a_killed_client() {
    simulate!();
    let mut site = Site::form();
    site.lan.part(&[CLIENT], &SERVERS);
    let _half_closed = site.abandon(CLIENT, Caller::HalfClose, "key");
    sleep(Duration::from_millis(50));
    site.others[0].stop(Signal::KILL);
    site.lan.heal();
    sleep(AFTERMATH);
    assert_eq!(site.read("key").status, 404);
}

#[test]
fn a_half_closed_caller_gets_the_answer_to_a_write_that_can_go_at_once_however_slow_the_disks() {
    simulate!();
    let site = Site::form();
    for sync_time in [1, 400, 800].map(Duration::from_millis) {
        for server in SERVERS {
            site.lan.hosts[server].machine().change_disk(|disk| disk.sync_time = sync_time..=sync_time);
        }
        for at in 0..=REMOTE {
            site.connect(at);
            let key = format!("{at}/{sync_time:?}");
            let answer = response(site.abandon(at, Caller::HalfClose, &key).expect("half-closed"));
            assert!(answer.starts_with("HTTP/1.1 200"), "{key}: {answer}");
            assert_eq!(site.read(&key).body, "old");
        }
    }
}
