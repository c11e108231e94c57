//! A test network: each host is a network namespace, and a thread of this process carries the packets between them.
//! It can lose, delay and block them, in each direction separately, and reset TCP connections.
//!
//! The namespaces have no names and no interfaces on the machine, so the kernel removes them with their last process.
//! Needs root, `ip` and /dev/net/tun. netem is not used, since not every kernel has it.

use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::AsFd;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use agent_launcher::Host;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::thread::UnshareFlags;

use super::tcp_reset::{Connections, Resets, resets};

/// The network of the guides and of the `Vagrantfile`.
const NETWORK: [u8; 3] = [172, 20, 20];
const FIRST: u8 = 10;
const HOSTS_MAX: usize = 100;
/// Interval at which the thread checks whether to stop.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(20);
const PACKETS_AT_ONCE: usize = 64;
/// The size of the packet buffer, larger than any packet with the default MTU.
const PACKET_BYTES: usize = 2_048;
/// Maximum number of delayed packets; further ones are lost.
const ON_THE_WAY_MAX: usize = 100_000;

/// The faults of the network.
#[derive(Debug, Default)]
struct Weather {
    /// Blocked directions: from, to.
    cut: BTreeSet<(usize, usize)>,
    /// The faults of each link, by sending and receiving host.
    links: BTreeMap<(usize, usize), LinkFaults>,
    carried: u64,
    lost: u64,
}

/// The faults of a link that is not blocked.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LinkFaults {
    /// Probability of losing a packet.
    pub(crate) loss: f64,
    /// Delay in one direction.
    pub(crate) delay: Duration,
    /// TCP connections are reset at both ends, and new ones are refused.
    pub(crate) resets: bool,
}

pub(crate) struct Namespaces {
    pub(crate) hosts: Vec<Arc<Host>>,
    weather: Arc<Mutex<Weather>>,
    ended: Arc<AtomicBool>,
    wire: Option<JoinHandle<()>>,
}

impl Namespaces {
    /// Creates `count` hosts.
    pub(crate) fn new(count: usize) -> Self {
        assert!(count <= HOSTS_MAX);
        let mut hosts = Vec::with_capacity(count);
        let mut links = Vec::with_capacity(count);
        for place in 0..count {
            let made = std::thread::spawn(move || host(place)).join().expect("no panic");
            let (host, link) = made.expect("a test network needs root, `ip` and /dev/net/tun");
            hosts.push(Arc::new(host));
            links.push(link);
        }
        let weather = Arc::new(Mutex::new(Weather::default()));
        let ended = Arc::new(AtomicBool::new(false));
        let wire = Wire {
            links,
            weather: Arc::clone(&weather),
            ended: Arc::clone(&ended),
            on_the_way: BinaryHeap::new(),
            connections: BTreeMap::new(),
        };
        Self { hosts, weather, ended, wire: Some(std::thread::spawn(move || wire.carry())) }
    }

    fn change(&self, change: impl FnOnce(&mut Weather)) {
        change(&mut self.weather.lock().unwrap_or_else(PoisonError::into_inner));
    }

    /// Blocks packets in one direction.
    pub(crate) fn cut(&self, from: &[usize], to: &[usize]) {
        self.change(|weather| weather.cut.extend(from.iter().flat_map(|&a| to.iter().map(move |&b| (a, b)))));
    }

    /// Blocks packets between two groups of hosts, in both directions.
    pub(crate) fn part(&self, these: &[usize], those: &[usize]) {
        self.cut(these, those);
        self.cut(those, these);
    }

    /// Removes all faults.
    pub(crate) fn heal(&self) {
        self.change(|weather| {
            let Weather { carried, lost, .. } = *weather;
            *weather = Weather { carried, lost, ..Weather::default() };
        });
    }

    /// Sets the loss probability and the delay of all packets.
    pub(crate) fn worsen(&self, loss: f64, delay: Duration) {
        for a in 0..self.hosts.len() {
            for b in 0..a {
                self.change_link(a, b, |link| *link = LinkFaults { loss, delay, ..*link });
            }
        }
    }

    /// Changes both directions of the link between two hosts.
    pub(crate) fn change_link(&self, a: usize, b: usize, change: impl Fn(&mut LinkFaults)) {
        for direction in [(a, b), (b, a)] {
            self.change(|weather| change(weather.links.entry(direction).or_default()));
        }
    }

    /// Returns the number of delivered and lost packets.
    pub(crate) fn packets(&self) -> (u64, u64) {
        let weather = self.weather.lock().unwrap_or_else(PoisonError::into_inner);
        (weather.carried, weather.lost)
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        self.ended.store(true, Ordering::Relaxed);
        if let Some(wire) = self.wire.take() {
            // The result is ignored, because the thread panics only if the test has already failed.
            let _ = wire.join();
        }
    }
}

/// Creates a host on a thread of its own, and returns the other end of its interface.
fn host(place: usize) -> Result<(Host, File), String> {
    // SAFETY: changes only the network of this thread, which runs nothing else.
    #[expect(unsafe_code, reason = "there is no other way to a namespace")]
    unsafe { rustix::thread::unshare_unsafe(UnshareFlags::NEWNET) }
        .map_err(|e| format!("no network namespace: {e}"))?;
    let namespace = File::open("/proc/thread-self/ns/net").map_err(|e| format!("no way back to a namespace: {e}"))?;
    let link = interface()?;
    let address = format!("{}.{}.{}.{}", NETWORK[0], NETWORK[1], NETWORK[2], usize::from(FIRST) + place);
    let lines = format!("link set lo up\nlink set lan0 up\naddr add {address}/24 dev lan0\n");
    let mut ip = Command::new("ip")
        .args(["-batch", "-"])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|e| format!("no program `ip`: {e}"))?;
    ip.stdin
        .take()
        .expect("it is piped")
        .write_all(lines.as_bytes())
        .map_err(|e| format!("`ip` does not listen: {e}"))?;
    let done = ip.wait_with_output().map_err(|e| format!("`ip`: {e}"))?;
    if !done.status.success() {
        return Err(format!("`ip`: {}", String::from_utf8_lossy(&done.stderr).trim()));
    }
    Ok((Host::of_namespace(address, namespace), link))
}

/// Creates the TUN interface `lan0` in this thread's namespace; the returned file reads and writes its packets.
fn interface() -> Result<File, String> {
    const TUNSETIFF: rustix::ioctl::Opcode = 0x4004_54ca;
    const TUN_WITHOUT_HEADER: u16 = 0x1001;
    let open = File::options().read(true).write(true).open("/dev/net/tun");
    let link = open.map_err(|e| format!("no /dev/net/tun: {e}"))?;
    let mut request = [0_u8; 40];
    request[..4].copy_from_slice(b"lan0");
    request[16..18].copy_from_slice(&TUN_WITHOUT_HEADER.to_ne_bytes());
    // SAFETY: the request takes an `ifreq` of 40 bytes: a name of 16 bytes, then the flags.
    #[expect(unsafe_code, reason = "the kernel has no other order for it")]
    unsafe { rustix::ioctl::ioctl(&link, rustix::ioctl::Setter::<TUNSETIFF, [u8; 40]>::new(request)) }
        .map_err(|e| format!("no TUN interface: {e}"))?;
    rustix::io::ioctl_fionbio(&link, true).map_err(|e| format!("the interface: {e}"))?;
    Ok(link)
}

/// A delayed packet. The earliest one compares as the greatest, for the heap.
#[derive(PartialEq, Eq)]
struct Late {
    due: Instant,
    to: usize,
    bytes: Vec<u8>,
}

impl Late {
    fn resets(due: Instant, from: usize, to: usize, resets: Resets) -> [Self; 2] {
        [Self { due, to: from, bytes: resets.to_sender }, Self { due, to, bytes: resets.to_receiver }]
    }
}

impl Ord for Late {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        other.due.cmp(&self.due)
    }
}

impl PartialOrd for Late {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

struct Wire {
    links: Vec<File>,
    weather: Arc<Mutex<Weather>>,
    ended: Arc<AtomicBool>,
    on_the_way: BinaryHeap<Late>,
    /// The open TCP connections, by sending and receiving host.
    connections: BTreeMap<(usize, usize), Connections>,
}

impl Wire {
    fn carry(mut self) {
        let mut dice = SmallRng::seed_from_u64(u64::from(std::process::id()));
        while !self.ended.load(Ordering::Relaxed) {
            for from in self.wait() {
                for _ in 0..PACKETS_AT_ONCE {
                    let mut bytes = vec![0; PACKET_BYTES];
                    let Ok(length) = (&self.links[from]).read(&mut bytes) else { break };
                    bytes.truncate(length);
                    self.take(from, bytes, &mut dice);
                }
            }
            self.reset_open_connections();
            let now = now();
            while self.on_the_way.peek().is_some_and(|late| late.due <= now) {
                let late = self.on_the_way.pop().expect("it was there just now");
                // A host whose queue is full loses the packet.
                let _ = (&self.links[late.to]).write(&late.bytes);
            }
        }
    }

    fn reset_open_connections(&mut self) {
        let weather = self.weather.lock().unwrap_or_else(PoisonError::into_inner);
        for (&(from, to), _) in weather.links.iter().filter(|(_, link)| link.resets) {
            let open = self.connections.remove(&(from, to)).unwrap_or_default();
            self.on_the_way.extend(open.into_resets().flat_map(|resets| Late::resets(now(), from, to, resets)));
        }
    }

    /// Waits for packets or for the next delayed one, and returns the hosts with packets to read.
    fn wait(&self) -> Vec<usize> {
        let until_due =
            self.on_the_way.peek().map_or(STOP_CHECK_INTERVAL, |late| late.due.saturating_duration_since(now()));
        let limit = Timespec::try_from(until_due.min(STOP_CHECK_INTERVAL)).expect("a short time");
        let mut ends: Vec<_> = self.links.iter().map(|link| PollFd::new(link, PollFlags::IN)).collect();
        // An interrupted poll is ignored, since the caller polls again.
        let _ = poll(&mut ends, Some(&limit));
        let ready = ends.iter().enumerate().filter(|(_, end)| !end.revents().is_empty());
        ready.map(|(place, _)| place).collect()
    }

    fn take(&mut self, from: usize, bytes: Vec<u8>, dice: &mut SmallRng) {
        let Some(to) = destination(&bytes).filter(|to| *to < self.links.len()) else { return };
        let mut weather = self.weather.lock().unwrap_or_else(PoisonError::into_inner);
        let is_cut = weather.cut.contains(&(from, to)) || self.on_the_way.len() >= ON_THE_WAY_MAX;
        let link = weather.links.get(&(from, to)).copied().unwrap_or_default();
        if is_cut || dice.random_bool(link.loss) {
            weather.lost += 1;
            return;
        }
        weather.carried += 1;
        let due = now() + link.delay;
        if link.resets
            && let Some(resets) = resets(&bytes)
        {
            self.on_the_way.extend(Late::resets(due, from, to, resets));
        } else {
            self.connections.entry((from, to)).or_default().track(&bytes);
            self.on_the_way.push(Late { due, to, bytes });
        }
    }
}

/// Returns the host to which an IPv4 packet is addressed.
fn destination(packet: &[u8]) -> Option<usize> {
    let is_ours = packet.first()? >> 4 == 4 && *packet.get(16..19)? == NETWORK;
    if !is_ours {
        return None;
    }
    packet.get(19)?.checked_sub(FIRST).map(usize::from)
}

#[expect(clippy::disallowed_methods, reason = "a wire takes time")]
fn now() -> Instant {
    Instant::now()
}
