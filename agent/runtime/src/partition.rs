//! Simulates network partitions in the nodes of `console demo`. In any other agent no peer is blocked.
//!
//! The process that started the node sends it the blocked addresses over a pipe. `gossip` and `rpc` check here before
//! they send and after they receive: packets of blocked peers are dropped, and streams stall without being closed,
//! as in a real partition.

use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, Read};
use std::net::IpAddr;
use std::sync::OnceLock;

use tokio::sync::watch;

/// Enough for some hundred addresses.
const ORDER_BYTES_MAX: u64 = 4_096;

static BLOCKED: OnceLock<watch::Sender<BTreeSet<IpAddr>>> = OnceLock::new();

/// Whether packets from and to this peer are dropped.
pub fn is_blocked(peer: IpAddr) -> bool {
    BLOCKED.get().is_some_and(|blocked| blocked.borrow().contains(&peer.to_canonical()))
}

/// Waits until this peer is not blocked. Streams call it before they send and after they receive.
pub async fn wait_until_unblocked(peer: IpAddr) {
    if let Some(blocked) = BLOCKED.get() {
        let peer = peer.to_canonical();
        // Cannot fail: the sender is static.
        let _ = blocked.subscribe().wait_for(|blocked| !blocked.contains(&peer)).await;
    }
}

/// Starts a thread that reads orders. Each line has the blocked addresses, separated by spaces, and replaces the
/// previous line. The last order stays in force when the input ends.
pub fn follow_orders(orders: impl Read + Send + 'static) -> io::Result<()> {
    let blocked = BLOCKED.get_or_init(|| watch::channel(BTreeSet::new()).0);
    let read = move || {
        let mut orders = BufReader::new(orders);
        let mut line = String::new();
        loop {
            line.clear();
            match orders.by_ref().take(ORDER_BYTES_MAX).read_line(&mut line) {
                Ok(1..) => {}
                Ok(0) | Err(_) => return,
            }
            match addresses(&line) {
                Some(addresses) => drop(blocked.send_replace(addresses)),
                None => tracing::warn!(target: "agent", order = line.trim_end(), "invalid list of blocked addresses"),
            }
        }
    };
    std::thread::Builder::new().name("partition".to_owned()).spawn(read).map(drop)
}

/// The addresses of an order. None if the line is incomplete or has anything else.
fn addresses(line: &str) -> Option<BTreeSet<IpAddr>> {
    let words = line.strip_suffix('\n')?.split_whitespace();
    words.map(|word| word.parse::<IpAddr>().ok().map(|address| address.to_canonical())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_contains_only_addresses() {
        let parsed = |line: &str| addresses(line).map(|found| found.len());
        for (line, expected) in [
            ("\n", Some(0)),
            ("127.1.2.3\n", Some(1)),
            ("127.1.2.3  ::1 127.1.2.3\n", Some(2)),
            ("127.1.2.3", None),
            ("127.1.2.3 everybody\n", None),
        ] {
            assert_eq!(parsed(line), expected, "{line:?}");
        }
    }

    #[tokio::test]
    async fn a_stream_to_a_blocked_peer_waits_until_an_order_unblocks_it() {
        let (ours, theirs) = std::os::unix::net::UnixStream::pair().expect("a pair of sockets");
        follow_orders(theirs).expect("a thread");
        let peer: IpAddr = "127.91.17.5".parse().expect("an address");
        let send = |text: &str| io::Write::write_all(&mut &ours, text.as_bytes()).expect("sent");
        let until = |wanted: bool| async move {
            let mut orders = BLOCKED.get().expect("set by follow_orders").subscribe();
            orders.wait_for(|blocked| blocked.contains(&peer) == wanted).await.expect("the sender is static");
        };
        wait_until_unblocked(peer).await;
        send("127.91.17.5\n");
        until(true).await;
        assert!(is_blocked(peer));
        let mut waits = Box::pin(wait_until_unblocked(peer));
        assert!(futures_util::poll!(&mut waits).is_pending());
        // An invalid order is ignored.
        send("what\n\n");
        waits.await;
        until(false).await;
    }
}
