//! Real hosts for tests that need the kernel's network: each is a network namespace, and a thread of this process
//! carries the packets between them. For faults, use the launcher's simulated `Lan`.
//!
//! The namespaces have no names and no interfaces on the machine, so the kernel removes them with their last process.
//! Needs root, `ip` and /dev/net/tun.

use std::fs::File;
use std::io::{Read, Write};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use agent_launcher::Host;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::thread::UnshareFlags;

/// The network of the guides and of the `Vagrantfile`.
const NETWORK: [u8; 3] = [172, 20, 20];
const FIRST: u8 = 10;
const HOSTS_MAX: usize = 100;
/// Interval at which the thread checks whether to stop.
const STOP_CHECK_INTERVAL: Timespec = Timespec { tv_sec: 0, tv_nsec: 20_000_000 };
/// The size of the packet buffer, larger than any packet with the default MTU.
const PACKET_BYTES: usize = 2_048;

pub(crate) struct Namespaces {
    pub(crate) hosts: Vec<Arc<Host>>,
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
        let ended = Arc::new(AtomicBool::new(false));
        let has_ended = Arc::clone(&ended);
        Self { hosts, ended, wire: Some(std::thread::spawn(move || carry(&links, &has_ended))) }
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

fn carry(links: &[File], ended: &AtomicBool) {
    let mut packet = [0; PACKET_BYTES];
    while !ended.load(Ordering::Relaxed) {
        let mut ends: Vec<_> = links.iter().map(|link| PollFd::new(link, PollFlags::IN)).collect();
        // An interrupted poll is ignored, since the loop polls again.
        let _ = poll(&mut ends, Some(&STOP_CHECK_INTERVAL));
        for mut from in links {
            let Ok(length) = from.read(&mut packet) else { continue };
            if let Some(mut to) = destination(&packet[..length]).and_then(|to| links.get(to)) {
                // A host whose queue is full loses the packet.
                let _ = to.write(&packet[..length]);
            }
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
