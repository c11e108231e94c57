//! Network partitions in the nodes of the demo, made by the kernel and without privileges.
//!
//! The demo sends a node the blocked addresses over a pipe. A thread beside the agent attaches a packet filter to each
//! socket of the process, and accepted connections inherit that of their listener. New connections to a blocked peer
//! meet the filter on the other side. The agent knows nothing of this.

use std::io::{self, BufRead, BufReader, Read};
use std::net::Ipv4Addr;
use std::os::fd::BorrowedFd;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use socket2::{SockFilter, SockRef};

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
        loop {
            match received.recv_timeout(if blocked.is_empty() { Duration::MAX } else { REPEAT_INTERVAL }) {
                Ok(order) => blocked = order,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            attach_to_all(&filter(&blocked));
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

fn attach_to_all(filter: &[SockFilter]) {
    let entries = std::fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    for number in entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()) {
        // SAFETY: the descriptor is only duplicated. If the agent has closed it meanwhile, that fails, or yields
        // another one of this process.
        #[expect(unsafe_code, reason = "the sockets belong to the agent")]
        let Ok(copy) = unsafe { BorrowedFd::borrow_raw(number) }.try_clone_to_owned() else { continue };
        let socket = SockRef::from(&copy);
        if socket.local_addr().is_ok_and(|address| address.is_ipv4()) {
            let _ = socket.attach_filter(filter);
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
        attach_to_all(&filter(&[Ipv4Addr::new(127, 0, 0, 2)]));
        assert_eq!(first_received(), "127.0.0.3");
        attach_to_all(&filter(&[]));
        assert_eq!(first_received(), "127.0.0.2");
    }
}
