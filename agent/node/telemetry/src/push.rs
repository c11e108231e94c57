//! Sends metrics to statsd, statsite and DogStatsD as they are recorded, each from a thread of its own: a slow or
//! unreachable server then only loses metrics, which are counted, and never blocks the agent.

use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::os::unix::net::UnixDatagram;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use agent_runtime::clock;
use agent_runtime::conditions::{self, EXPLAINED};
use agent_runtime::resolver;
use agent_runtime::scope::spawn_thread;
use parking_lot::Mutex;
use shared_time::Moment;

use super::derived::Role;
use super::line::{Protocol, packets};
use super::naming::Naming;
use super::{AddressError, Error, Kind, Series};

/// Consul: how often the values are sent.
const INTERVAL: Duration = Duration::from_millis(100);
/// Consul: the pause after a failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// An outage is over when nothing has failed for this long. UDP reports a closed port only at the next packet.
const RECOVERY_TIME: Duration = Duration::from_secs(3);
const BLOCKED_TIME_MAX: Duration = Duration::from_secs(1);
/// Values that wait to be sent. Further ones are lost and counted.
const VALUES_MAX: usize = 65_536;
const UNIX_SCHEME: &str = "unix://";
/// The name of the gauge from whose values the sending thread also learns whether this agent is the leader.
const IS_LEADER: &str = "consul.server.isLeader";

/// The queue of the values that wait to be sent to one metric sink.
#[derive(Default)]
pub(super) struct Queue {
    waiting: Mutex<Vec<Value>>,
    lost: AtomicU64,
}

pub(super) struct Value {
    pub series: Arc<Series>,
    pub kind: Kind,
    pub value: f64,
    /// How many times `value` was recorded.
    pub times: u64,
}

impl Queue {
    pub(super) fn push(&self, value: Value) {
        let mut waiting = self.waiting.lock();
        if waiting.len() < VALUES_MAX {
            waiting.push(value)
        } else {
            self.lost.fetch_add(value.times, Ordering::Relaxed);
        }
    }

    pub(super) fn lost(&self) -> u64 {
        self.lost.load(Ordering::Relaxed)
    }
}

/// Returns the protocol and address of each configured metric sink. As in Consul, an invalid address is an error only
/// for DogStatsD.
pub(super) fn destinations(settings: &agent_config::Telemetry) -> Result<Vec<(Protocol, String)>, Error> {
    let dogstatsd = &settings.dogstatsd_addr;
    if !dogstatsd.is_empty() && !dogstatsd.starts_with(UNIX_SCHEME) {
        check_port(dogstatsd).map_err(Error::DogstatsdAddress)?;
    }
    let all = [
        (Protocol::Statsd, &settings.statsd_address),
        (Protocol::Statsite, &settings.statsite_address),
        (Protocol::Dogstatsd(settings.dogstatsd_tags.clone()), dogstatsd),
    ];
    let given = all.into_iter().filter(|(_, address)| !address.is_empty());
    Ok(given.map(|(protocol, address)| (protocol, address.clone())).collect())
}

fn check_port(address: &str) -> Result<(), AddressError> {
    let (_, port) = address.rsplit_once(':').ok_or_else(|| AddressError::MissingPort(address.to_owned()))?;
    // Consul accepts the name of a service as a port, so this is no error. The sender later warns that it cannot
    // connect.
    if port.starts_with(|first: char| first.is_ascii_alphabetic()) {
        return Ok(());
    }
    port.parse::<u16>().map(drop).map_err(|_| AddressError::InvalidPort(address.to_owned()))
}

/// Starts the thread for a server. It ends when the queue is dropped.
pub(super) fn start(protocol: Protocol, address: String, naming: Arc<Naming>, role: Role) -> io::Result<Arc<Queue>> {
    let queue = Arc::new(Queue::default());
    let values = Arc::downgrade(&queue);
    let retry_at = clock::now();
    let sender = Sender { protocol, address, naming, role, connection: None, attempts: 0, retry_at, outage: None };
    spawn_thread("metrics", move || sender.run(&values))?;
    Ok(queue)
}

struct Sender {
    protocol: Protocol,
    address: String,
    naming: Arc<Naming>,
    role: Role,
    connection: Option<Connection>,
    attempts: usize,
    /// Nothing is sent before this time.
    retry_at: Moment,
    /// The number of lines lost in the current outage of the metric sink; `None` while there is no outage.
    outage: Option<u64>,
}

impl Sender {
    fn run(mut self, queue: &Weak<Queue>) {
        let mut values = Vec::new();
        loop {
            thread::sleep(INTERVAL);
            let Some(queue) = queue.upgrade() else { return };
            std::mem::swap(&mut values, &mut *queue.waiting.lock());
            queue.lost.fetch_add(self.send(&values), Ordering::Relaxed);
            values.clear();
        }
    }

    /// Sends the values to the server. Returns the number of lines that were lost.
    fn send(&mut self, values: &[Value]) -> u64 {
        let leads = values.iter().rfind(|value| value.series.name == IS_LEADER);
        self.role.is_leader = leads.map_or(self.role.is_leader, |value| value.value > 0.0);
        let packets = packets(values.iter().flat_map(|value| self.lines(value)), self.protocol.packet_bytes_max());
        let now = clock::now();
        let mut sent = 0;
        while now >= self.retry_at && sent < packets.len() {
            match self.write(packets[sent].as_bytes()) {
                Ok(()) => sent += 1,
                Err(error) => self.fail(&error, now),
            }
        }
        let lost = packets[sent..].iter().map(|packet| packet.lines().count() as u64).sum();
        match &mut self.outage {
            Some(all) if lost > 0 => *all += lost,
            Some(all) if self.connection.is_some() && now >= self.retry_at + RECOVERY_TIME => {
                let key = self.protocol.key();
                let address = &self.address;
                tracing::info!(target: "agent", key, address, lost = *all, "Metrics are sent again");
                conditions::clear(shared_api::conditions::Kind::WriteFailed, address);
                self.outage = None;
            }
            _ => {}
        }
        lost
    }

    /// Returns the protocol lines for a recorded value, and for the metrics that Consul derives from it.
    fn lines(&self, value: &Value) -> Vec<String> {
        let mut series = Series::clone(&value.series);
        self.role.add_labels(&mut series);
        let mut all = match value.kind {
            Kind::Sample => self.role.derived(&series.name),
            _ => Vec::new(),
        };
        all.push((series, value.kind));
        let line = |(mut series, kind): (Series, Kind)| {
            series.name = match self.protocol {
                Protocol::Dogstatsd(_) => self.naming.name_without_host(&series.name, kind)?,
                _ => self.naming.name(&series.name, kind)?,
            };
            let is_count = (kind, value.kind) == (Kind::Counter, Kind::Sample);
            Some(self.protocol.line(&series, kind, if is_count { 1.0 } else { value.value }))
        };
        let lines: Vec<_> = all.into_iter().filter_map(line).collect();
        let count = lines.len() * usize::try_from(value.times).unwrap_or(usize::MAX);
        lines.into_iter().cycle().take(count).collect()
    }

    fn write(&mut self, packet: &[u8]) -> io::Result<()> {
        let connection = match &mut self.connection {
            Some(connection) => connection,
            closed => closed.insert(Connection::open(&self.protocol, &self.address, self.attempts)?),
        };
        connection.send(packet)
    }

    /// Drops the connection after a failure and reports it. Only the first failure of an outage is logged.
    fn fail(&mut self, error: &io::Error, now: Moment) {
        (self.connection, self.retry_at) = (None, now + RETRY_INTERVAL);
        self.attempts += 1;
        conditions::set(shared_api::conditions::Kind::WriteFailed, &self.address, || {
            format!("metrics cannot be sent to {}: {error}", self.protocol.key())
        });
        if self.outage.is_none() {
            let key = self.protocol.key();
            let address = &self.address;
            tracing::error!(name: EXPLAINED, target: "agent", key, address, %error, "Cannot send metrics, trying again every 5s");
            self.outage = Some(0);
        }
    }
}

enum Connection {
    Udp(UdpSocket),
    Unix(UnixDatagram),
    Tcp(TcpStream),
}

impl Connection {
    /// Connects to the server. The address is resolved each time, since the server may have moved.
    fn open(protocol: &Protocol, address: &str, attempts: usize) -> io::Result<Self> {
        if let (Protocol::Dogstatsd(_), Some(path)) = (protocol, address.strip_prefix(UNIX_SCHEME)) {
            let socket = UnixDatagram::unbound()?;
            socket.set_write_timeout(Some(BLOCKED_TIME_MAX))?;
            socket.connect(path)?;
            return Ok(Self::Unix(socket));
        }
        let address = resolve(address, attempts)?;
        if *protocol == Protocol::Statsite {
            let stream = TcpStream::connect_timeout(&address, BLOCKED_TIME_MAX)?;
            stream.set_write_timeout(Some(BLOCKED_TIME_MAX))?;
            return Ok(Self::Tcp(stream));
        }
        let socket = UdpSocket::bind(if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" })?;
        socket.set_write_timeout(Some(BLOCKED_TIME_MAX))?;
        socket.connect(address)?;
        Ok(Self::Udp(socket))
    }

    fn send(&mut self, packet: &[u8]) -> io::Result<()> {
        match self {
            Self::Udp(socket) => socket.send(packet).map(drop),
            Self::Unix(socket) => socket.send(packet).map(drop),
            Self::Tcp(stream) => stream.write_all(packet),
        }
    }
}

/// Resolves the address, choosing another of the host's addresses after each failure. As in Go, an empty host is this
/// one.
fn resolve(address: &str, attempts: usize) -> io::Result<SocketAddr> {
    check_port(address).map_err(io::Error::other)?;
    let (host, port) = address.rsplit_once(':').unwrap_or_default();
    let host = if host.is_empty() { "127.0.0.1" } else { host.trim_matches(['[', ']']) };
    let found = resolver::lookup_blocking(host, port.parse().map_err(io::Error::other)?);
    let mut found = found.map_err(|error| io::Error::other(format!("lookup {host}: {error}")))?;
    // Prefer IPv4: `localhost` also has an IPv6 address, on which few metrics servers listen.
    found.sort_by_key(SocketAddr::is_ipv6);
    let at = attempts.checked_rem(found.len()).ok_or_else(|| io::Error::other("the host has no address"))?;
    Ok(found[at])
}

#[cfg(test)]
mod tests {

    use agent_config::Config;

    use super::*;
    use crate::Telemetry;

    fn open(change: impl FnOnce(&mut agent_config::Telemetry)) -> Result<Telemetry, Error> {
        let mut config = Config::for_tests("n1");
        change(&mut config.telemetry);
        Telemetry::open(&config, "vm")
    }

    /// Records a value of each kind and waits until these lines have arrived.
    fn check(telemetry: &Telemetry, receive: impl Fn(&mut [u8]) -> io::Result<usize>, expected: &[&str]) {
        metrics::with_local_recorder(telemetry, || {
            metrics::counter!("consul.client.rpc").increment(2);
            metrics::histogram!("consul.dns.domain_query").record_many(0.5, 2);
        });
        telemetry.push_gauges(vec![(Series::named("consul.raft.peers"), 3.0)]);
        let mut lines = Vec::new();
        while !expected.iter().all(|line| lines.iter().any(|other| other == line)) {
            let mut packet = [0; 4096];
            let length = receive(&mut packet).unwrap_or_else(|error| panic!("{error}: {lines:?}"));
            lines.extend(String::from_utf8_lossy(&packet[..length]).lines().map(str::to_owned));
        }
        let samples = lines.iter().filter(|line| line.starts_with("consul.dns.domain_query")).count();
        assert_eq!(samples, 2, "{lines:?}");
    }

    #[test]
    fn statsd_gets_each_value() {
        let server = UdpSocket::bind("127.0.0.1:0").expect("a port");
        server.set_read_timeout(Some(Duration::from_secs(30))).expect("a limit");
        let address = server.local_addr().expect("an address").to_string();
        let telemetry = open(|settings| settings.statsd_address = address).expect("valid settings");
        let expected = [
            "consul.client.rpc:2.000000|c",
            "consul.dns.domain_query.n1:0.500000|ms",
            "consul.vm.raft.peers:3.000000|g",
        ];
        check(&telemetry, |packet| server.recv(packet), &expected);
    }

    #[test]
    fn dogstatsd_gets_tags_and_no_host() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = UnixDatagram::bind(dir.path().join("socket")).expect("a socket");
        server.set_read_timeout(Some(Duration::from_secs(30))).expect("a limit");
        let telemetry = open(|settings| {
            settings.dogstatsd_addr = format!("unix://{}/socket", dir.path().display());
            settings.dogstatsd_tags = vec!["env:x".to_owned()];
        });
        let expected = [
            "consul.client.rpc:2|c|#env:x",
            "consul.dns.domain_query:0.500000|ms|#env:x,node:n1",
            "consul.raft.peers:3.000000|g|#env:x",
        ];
        check(&telemetry.expect("valid settings"), |packet| server.recv(packet), &expected);
    }

    #[test]
    fn lines_for_a_closed_port_are_counted() {
        let closed = "127.0.0.1:1".to_owned();
        let telemetry = open(|settings| settings.statsite_address = closed).expect("valid settings");
        metrics::with_local_recorder(&telemetry, || metrics::counter!("c").increment(1));
        let lost = || {
            let gauges = telemetry.snapshot().gauges;
            gauges.iter().find(|(series, _)| series.name == "quorate.telemetry.lost_lines").map(|(_, lost)| *lost)
        };
        let start = clock::now();
        while lost() != Some(1.0) {
            assert!(clock::now().since(start) < Duration::from_secs(30), "{:?}", lost());
            thread::sleep(INTERVAL);
        }
    }

    #[test]
    fn a_full_queue_counts_further_values() {
        let queue = Queue::default();
        let series = Arc::new(Series::named("a"));
        for _ in 0..VALUES_MAX + 2 {
            queue.push(Value { series: Arc::clone(&series), kind: Kind::Sample, value: 1.0, times: 3 });
        }
        assert_eq!((queue.waiting.lock().len(), queue.lost()), (VALUES_MAX, 6));
    }

    #[test]
    fn only_dogstatsd_needs_a_valid_address_at_the_start() {
        let refused = |address: &str| {
            open(|settings| address.clone_into(&mut settings.dogstatsd_addr))
                .map(|_| ())
                .expect_err("invalid")
                .to_string()
        };
        let missing = "address 127.0.0.1: missing port in address, give it as host:port (telemetry.dogstatsd_addr)";
        assert_eq!(refused("127.0.0.1"), missing);
        let invalid = "address 127.0.0.1:99999: invalid port, give the address as host:port (telemetry.dogstatsd_addr)";
        assert_eq!(refused("127.0.0.1:99999"), invalid);
        assert!(check_port("127.0.0.1:statsd").is_ok());
        assert!(open(|settings| settings.statsd_address = "bad".to_owned()).is_ok());
        assert!(resolve("bad", 0).is_err());
        assert_eq!(resolve(":8125", 7).expect("this host").to_string(), "127.0.0.1:8125");
    }
}
