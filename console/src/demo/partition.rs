//! Network partitions in the nodes of the demo, made by the kernel and without privileges.
//!
//! The demo sends a node the blocked addresses over a pipe. A thread beside the agent attaches a packet filter to each
//! socket of the process, and accepted connections inherit that of their listener. New connections to a blocked peer
//! meet the filter on the other side. The agent knows nothing of this.
//!
//! Recent kernels refuse a filter on a TCP socket without `CAP_NET_ADMIN`. Such a socket demands a TCP MD5 signature
//! (RFC 2385) from each blocked peer instead, with a key that the peer lacks, so the kernel drops its segments too.

use std::io::{self, BufRead, BufReader, Read};
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener};
use std::os::fd::{AsRawFd, BorrowedFd};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use socket2::{SockAddr, SockAddrStorage, SockFilter, SockRef};

/// The size limit of one line of blocked addresses, which is enough for some hundred.
const ORDER_BYTES_MAX: u64 = 4_096;
/// The filter is attached again at this interval, for a node that is still opening its sockets.
const REPEAT_INTERVAL: Duration = Duration::from_millis(100);

/// Instructions of classic BPF, see filter.rst of Linux.
const LOAD_WORD: u16 = 0x20;
const JUMP_IF_EQUAL: u16 = 0x15;
const RETURN: u16 = 0x06;
/// The source address in the IPv4 header, from `SKF_NET_OFF`.
const SOURCE_ADDRESS: u32 = (-0x10_0000_i32 + 12).cast_unsigned();

/// `struct tcp_md5sig` of Linux.
#[repr(C)]
struct Md5Key {
    peer: SockAddrStorage,
    flags: u8,
    prefix_length: u8,
    key_length: u16,
    interface: i32,
    key: [u8; 80],
}

/// Fails if the kernel does not let this user block TCP.
pub(super) fn check() -> io::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    block(&SockRef::from(&listener), &[Ipv4Addr::LOCALHOST], &[])
}

/// Starts the threads that apply the demo's orders to block addresses. Each line has the blocked addresses, separated
/// by spaces, and replaces the previous line. The last order stays in force when the input ends.
pub(super) fn follow_orders(orders: impl Read + Send + 'static) -> io::Result<()> {
    let (sender, received) = mpsc::sync_channel(1);
    let read = move || {
        let mut orders = BufReader::new(orders);
        let mut line = String::new();
        while matches!(orders.by_ref().take(ORDER_BYTES_MAX).read_line(&mut line), Ok(1..)) {
            let _ = addresses(&std::mem::take(&mut line)).map(|blocked| sender.send(blocked));
        }
    };
    let apply = move || {
        let mut blocked: Vec<Ipv4Addr> = Vec::new();
        let mut released: Vec<Ipv4Addr> = Vec::new();
        loop {
            let is_untouched = blocked.is_empty() && released.is_empty();
            match received.recv_timeout(if is_untouched { Duration::MAX } else { REPEAT_INTERVAL }) {
                Ok(order) => {
                    released.extend(std::mem::replace(&mut blocked, order));
                    released.retain(|address| !blocked.contains(address));
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            block_everywhere(&blocked, &released);
        }
    };
    std::thread::Builder::new().name("orders".to_owned()).spawn(read)?;
    std::thread::Builder::new().name("partition".to_owned()).spawn(apply).map(drop)
}

/// A filter that drops the packets from these addresses.
fn filter(blocked: &[Ipv4Addr]) -> Vec<SockFilter> {
    let drop_from = |address: &Ipv4Addr| {
        [SockFilter::new(JUMP_IF_EQUAL, 0, 1, address.to_bits()), SockFilter::new(RETURN, 0, 0, 0)]
    };
    let load = SockFilter::new(LOAD_WORD, 0, 0, SOURCE_ADDRESS);
    [load]
        .into_iter()
        .chain(blocked.iter().flat_map(drop_from))
        .chain([SockFilter::new(RETURN, 0, 0, u32::MAX)])
        .collect()
}

/// Makes a socket drop the packets from `blocked`, and accept those from `released` again.
fn block(socket: &SockRef<'_>, blocked: &[Ipv4Addr], released: &[Ipv4Addr]) -> io::Result<()> {
    match socket.attach_filter(&filter(blocked)) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => require_signatures(socket, blocked, released),
        result => result,
    }
}

fn require_signatures(socket: &SockRef<'_>, blocked: &[Ipv4Addr], released: &[Ipv4Addr]) -> io::Result<()> {
    for peer in released {
        // This fails for a socket that has no key for the peer.
        let _ = set_key(socket, *peer, &[]);
    }
    // The peer's address is the key, so the two ends of a connection never have the same one.
    blocked.iter().try_for_each(|peer| set_key(socket, *peer, &peer.octets()))
}

/// Sets the key of the MD5 signatures that are exchanged with a peer. An empty key removes it.
fn set_key(socket: &SockRef<'_>, peer: Ipv4Addr, key: &[u8]) -> io::Result<()> {
    let peer = SockAddr::from(SocketAddrV4::new(peer, 0)).as_storage();
    let mut option =
        Md5Key { peer, flags: 0, prefix_length: 0, key_length: key.len() as u16, interface: 0, key: [0; 80] };
    option.key[..key.len()].copy_from_slice(key);
    let pointer = (&raw const option).cast();
    let size = size_of::<Md5Key>() as libc::socklen_t;
    // SAFETY: the pointer and the size are those of `option`, which the kernel only reads.
    #[expect(unsafe_code, reason = "no safe wrapper has this option")]
    let result = unsafe { libc::setsockopt(socket.as_raw_fd(), libc::IPPROTO_TCP, libc::TCP_MD5SIG, pointer, size) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

fn block_everywhere(blocked: &[Ipv4Addr], released: &[Ipv4Addr]) {
    let entries = std::fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    for number in entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()) {
        // SAFETY: the descriptor is only duplicated. If the agent has closed it meanwhile, that fails, or yields
        // another one of this process.
        #[expect(unsafe_code, reason = "the sockets belong to the agent")]
        let Ok(copy) = unsafe { BorrowedFd::borrow_raw(number) }.try_clone_to_owned() else { continue };
        let socket = SockRef::from(&copy);
        if socket.local_addr().is_ok_and(|address| address.is_ipv4()) {
            // An error concerns only a socket that is closing, since the demo has run `check`.
            let _ = block(&socket, blocked, released);
        }
    }
}

/// The addresses of an order. None if the line is incomplete or has anything else.
fn addresses(line: &str) -> Option<Vec<Ipv4Addr>> {
    line.strip_suffix('\n')?.split_whitespace().map(|word| word.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;

    use socket2::{Domain, Socket, Type};

    use super::*;

    #[test]
    fn only_a_complete_line_of_addresses_is_an_order() {
        assert_eq!(addresses("127.0.0.2 127.0.0.3\n"), Some(vec![[127, 0, 0, 2].into(), [127, 0, 0, 3].into()]));
        assert_eq!(addresses("\n"), Some(Vec::new()));
        assert_eq!([addresses("127.0.0.2"), addresses("x\n")], [None, None]);
    }

    #[test]
    fn packets_of_blocked_addresses_are_dropped_until_the_next_order() {
        let bind = |last| UdpSocket::bind((Ipv4Addr::new(127, 0, 0, last), 0)).expect("bound");
        let receiver = bind(1);
        let blocked = bind(2);
        let other = bind(3);
        let first_received = || {
            for sender in [&blocked, &other] {
                sender.send_to(b"x", receiver.local_addr().expect("an address")).expect("sent");
            }
            receiver.recv_from(&mut [0]).expect("received").1.ip().to_string()
        };
        block_everywhere(&[Ipv4Addr::new(127, 0, 0, 2)], &[]);
        assert_eq!(first_received(), "127.0.0.3");
        block_everywhere(&[], &[Ipv4Addr::new(127, 0, 0, 2)]);
        assert_eq!(first_received(), "127.0.0.2");
    }

    #[test]
    fn signatures_keep_a_blocked_address_from_connecting_until_it_is_released() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("bound");
        let connects = |last, limit| {
            let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
            socket.bind(&SocketAddrV4::new(Ipv4Addr::new(127, 0, 0, last), 0).into()).expect("bound");
            socket.connect_timeout(&listener.local_addr().expect("an address").into(), limit).is_ok()
        };
        let blocked = [Ipv4Addr::new(127, 0, 0, 4)];
        require_signatures(&SockRef::from(&listener), &blocked, &[]).expect("the kernel has TCP MD5");
        assert!(!connects(4, REPEAT_INTERVAL));
        assert!(connects(5, Duration::from_secs(60)));
        require_signatures(&SockRef::from(&listener), &[], &blocked).expect("released");
        assert!(connects(4, Duration::from_secs(60)));
    }
}
