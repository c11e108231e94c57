//! Checks the kernel through the standard library, as the simulated programs use it.

#![expect(clippy::disallowed_methods, reason = "the tests read the simulated clocks")]

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread::{self, sleep};
use std::time::{Duration, Instant, SystemTime};

use crate::{Chain, Exit, Host, Process, Reject, Simulator, Stdio, enable_chaos, simulate};

const SECOND: Duration = Duration::from_secs(1);
const SERVER: &str = "10.0.0.1:80";

fn host(last: u8) -> Host {
    Host::add(IpAddr::from([10, 0, 0, last]))
}

fn spawn(host: Host, main: impl FnOnce() + Send + 'static) -> Process {
    let main = || {
        main();
        0
    };
    let process = host.within(|| Process::spawn(&[], Stdio::default(), main));
    sleep(SECOND);
    process
}

/// Starts a server that echoes its first connection, and connects to it from another host.
fn echo() -> (Host, Host, Process, TcpStream) {
    let server = host(1);
    let client = host(2);
    let process = spawn(server, || {
        let (stream, _) = TcpListener::bind(SERVER).unwrap().accept().unwrap();
        std::io::copy(&mut &stream, &mut &stream).unwrap();
    });
    (server, client, process, client.within(|| TcpStream::connect(SERVER)).unwrap())
}

fn round_trip(stream: &mut TcpStream) -> Result<usize, ErrorKind> {
    stream.set_read_timeout(Some(5 * SECOND)).unwrap();
    stream.write_all(b"x").and_then(|()| stream.read(&mut [0])).map_err(|error| error.kind())
}

#[test]
fn the_clock_jumps_to_the_next_deadline() {
    simulate!();
    let start = Instant::now();
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        sleep(86_400 * SECOND);
        sender.send(()).unwrap();
    });
    assert!(receiver.recv_timeout(3_600 * SECOND).is_err());
    assert_eq!(start.elapsed().as_secs(), 3_600);
    receiver.recv().unwrap();
    assert_eq!(start.elapsed().as_secs(), 86_400);
}

#[test]
fn each_host_has_its_own_wall_clock() {
    simulate!();
    let late = host(1);
    late.set_clock_error(-60_000);
    let there = late.within(SystemTime::now);
    assert_eq!(SystemTime::now().duration_since(there).unwrap().as_secs(), 60);
}

#[test]
fn the_seed_decides_the_order_of_threads_and_of_hash_maps() {
    let simulator = Simulator::new(|_| {
        let (sender, receiver) = mpsc::channel();
        for number in 0..10 {
            let sender = sender.clone();
            thread::spawn(move || sender.send(number).unwrap());
        }
        let order: Vec<u8> = receiver.iter().take(10).collect();
        let map = thread::spawn(|| (0..10).map(|key| (key, ())).collect::<HashMap<u8, ()>>()).join().unwrap();
        format!("{order:?} {:?}", map.keys())
    });
    let first = simulator.run(1, "");
    assert!(first.result.is_some(), "{first:?}");
    assert_eq!(simulator.run(1, ""), first);
    let other = simulator.run(2, "");
    assert!(other.result != first.result && other.trace != first.trace, "{other:?}");
}

#[test]
fn a_panic_in_any_thread_or_a_deadlock_fails_the_simulation() {
    let simulator = Simulator::new(|input| {
        let (_sender, receiver) = mpsc::channel::<String>();
        if input == "panic" {
            thread::spawn(|| panic!("a broken invariant"));
        }
        receiver.recv().unwrap()
    });
    for (input, expected) in [("panic", "a broken invariant"), ("wait", "deadlock")] {
        let outcome = simulator.run(0, input);
        assert!(outcome.result.is_none() && outcome.printed.contains(expected), "{outcome:?}");
    }
}

#[test]
fn a_stream_arrives_whole_and_in_order_over_a_bad_link() {
    simulate!();
    let (server, client, process, mut stream) = echo();
    client.change_link(server, |link| {
        link.loss = 0.3;
        link.jitter = SECOND;
    });
    let sent: Vec<u8> = (0..5_000_000_u32).map(|number| (number % 251) as u8).collect();
    let mut received = Vec::new();
    let mut writer = stream.try_clone().unwrap();
    thread::scope(|scope| {
        scope.spawn(|| writer.write_all(&sent).and_then(|()| writer.shutdown(std::net::Shutdown::Write)).unwrap());
        stream.read_to_end(&mut received).unwrap();
    });
    assert!(received == sent);
    assert_eq!(process.wait(), Exit::Code(0));
}

#[test]
fn a_killed_process_closes_its_connections_and_its_port() {
    simulate!();
    let (_, client, process, mut stream) = echo();
    assert_eq!(round_trip(&mut stream), Ok(1));
    process.kill();
    assert_eq!(stream.read(&mut [0]).unwrap(), 0);
    assert_eq!(client.within(|| TcpStream::connect(SERVER)).unwrap_err().kind(), ErrorKind::ConnectionRefused);
}

#[test]
fn a_host_without_power_is_silent_and_then_resets_its_old_connections() {
    simulate!();
    let (server, client, _, mut stream) = echo();
    server.power_off();
    assert_eq!(round_trip(&mut stream), Err(ErrorKind::WouldBlock));
    let connected = client.within(|| TcpStream::connect_timeout(&SERVER.parse().unwrap(), SECOND));
    assert_eq!(connected.unwrap_err().kind(), ErrorKind::TimedOut);
    server.power_on();
    sleep(10 * SECOND);
    assert_eq!(round_trip(&mut stream), Err(ErrorKind::ConnectionReset));
}

#[test]
fn a_cut_link_or_a_frozen_process_delays_a_stream() {
    simulate!();
    let (server, client, process, mut stream) = echo();
    let cut = |is_cut| server.change_link(client, |link| link.is_cut = is_cut);
    let freeze = |is_frozen| process.set_frozen(is_frozen);
    for fault in [&cut as &dyn Fn(bool), &freeze] {
        fault(true);
        assert_eq!(round_trip(&mut stream), Err(ErrorKind::WouldBlock));
        fault(false);
        assert_eq!(stream.read(&mut [0]).unwrap(), 1);
    }
}

#[test]
fn a_rejecting_firewall_refuses_connections_and_stalls_or_resets_established_ones() {
    simulate!();
    let (server, client, _, mut stream) = echo();
    let listener = server.within(|| TcpListener::bind("10.0.0.1:81")).unwrap();
    let connect = || client.within(|| TcpStream::connect_timeout(&listener.local_addr().unwrap(), SECOND));
    let reject = Reject { chain: Chain::Input, resets_tcp: false };
    for (from, to, expected) in [(client, server, ErrorKind::ConnectionRefused), (server, client, ErrorKind::TimedOut)]
    {
        from.change_link(to, |link| link.reject = Some(reject));
        assert_eq!(connect().unwrap_err().kind(), expected);
        assert_eq!(round_trip(&mut stream), Err(ErrorKind::WouldBlock));
        from.change_link(to, |link| link.reject = None);
        assert_eq!(stream.read(&mut [0]).unwrap(), 1);
    }
    client.change_link(server, |link| link.reject = Some(Reject { resets_tcp: true, ..reject }));
    assert_eq!(round_trip(&mut stream), Err(ErrorKind::ConnectionReset));
}

#[test]
fn a_rejected_udp_packet_is_refused_and_its_send_fails_only_in_the_output_chain() {
    simulate!();
    let server = host(1);
    let client = host(2);
    let _receiver = server.within(|| UdpSocket::bind(SERVER)).unwrap();
    let socket = client.within(|| UdpSocket::bind("0.0.0.0:0")).unwrap();
    socket.connect(SERVER).unwrap();
    for (chain, expected) in [(Chain::Input, Ok(1)), (Chain::Output, Err(ErrorKind::PermissionDenied))] {
        client.change_link(server, |link| link.reject = Some(Reject { chain, resets_tcp: false }));
        assert_eq!(socket.send(b"x").map_err(|error| error.kind()), expected);
        assert_eq!(socket.recv(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionRefused);
    }
}

#[test]
fn each_host_has_its_own_loopback_and_ports() {
    simulate!();
    let hosts = [host(1), host(2)];
    let bind = |at: usize, address: &str| hosts[at].within(|| UdpSocket::bind(address)).map_err(|error| error.kind());
    let sockets = [bind(0, "0.0.0.0:53").unwrap(), bind(1, "0.0.0.0:53").unwrap()];
    assert_eq!(bind(0, "127.0.0.1:53").unwrap_err(), ErrorKind::AddrInUse);
    assert_eq!(bind(0, "10.0.0.2:54").unwrap_err(), ErrorKind::AddrNotAvailable);
    for (to, receiver, from) in [("127.0.0.1:53", 0, "127.0.0.1:53"), ("10.0.0.2:53", 1, "10.0.0.1:53")] {
        sockets[0].send_to(b"query", to).unwrap();
        assert_eq!(sockets[receiver].recv_from(&mut [0; 16]).unwrap(), (5, from.parse::<SocketAddr>().unwrap()));
    }
}

#[test]
fn a_power_failure_keeps_what_was_synced_and_any_part_of_the_rest() {
    simulate!();
    let machine = host(1);
    let mut lengths = Vec::new();
    for _ in 0..20 {
        machine.power_on();
        spawn(machine, || {
            let mut file = File::create("log").unwrap();
            file.try_lock().unwrap();
            file.write_all(&[1; 1_000]).unwrap();
            let mut other = File::options().append(true).open("log").unwrap();
            // This thread runs when the sync has begun.
            thread::spawn(move || other.write_all(&[2; 1_000]).unwrap());
            file.sync_data().unwrap();
            thread::park();
        });
        machine.power_off();
        let left = fs::read("log").unwrap();
        assert_eq!(left[..1_000], [1; 1_000]);
        lengths.push(left.len());
    }
    assert!(lengths.contains(&2_000) && lengths.iter().any(|length| *length < 2_000), "{lengths:?}");
}

#[test]
fn in_chaos_mode_a_power_failure_undoes_the_changes_of_a_directory_since_its_sync() {
    simulate!();
    enable_chaos();
    let machine = host(1);
    machine.change_disk(|disk| disk.loss = 1.0..=1.0);
    spawn(machine, || {
        for name in ["renamed", "replaced", "removed"] {
            fs::write(name, name).and_then(|()| File::open(name)?.sync_all()).unwrap();
        }
        File::open(".").unwrap().sync_all().unwrap();
        fs::rename("renamed", "replaced").unwrap();
        fs::remove_file("removed").unwrap();
        File::create("created").unwrap().sync_all().unwrap();
    });
    machine.power_off();
    for name in ["renamed", "replaced", "removed"] {
        assert_eq!(fs::read_to_string(name).unwrap(), name);
    }
    assert!(!fs::exists("created").unwrap());
}

#[test]
fn only_in_chaos_mode_a_packet_may_arrive_before_its_send_returns() {
    simulate!();
    let is_overtaken = || {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let is_sent = AtomicBool::new(false);
        thread::scope(|scope| {
            let receiver = scope.spawn(|| socket.recv(&mut [0]).map(|_| !is_sent.load(Ordering::SeqCst)));
            socket.send_to(b"x", socket.local_addr().unwrap()).unwrap();
            is_sent.store(true, Ordering::SeqCst);
            receiver.join().unwrap().unwrap()
        })
    };
    assert!(!(0..500).any(|_| is_overtaken()));
    enable_chaos();
    assert!((0..500).any(|_| is_overtaken()));
}

#[test]
fn in_chaos_mode_either_direction_of_a_link_is_at_times_the_slower_one() {
    simulate!();
    enable_chaos();
    let sockets = [1, 2].map(|last| host(last).within(|| UdpSocket::bind(format!("10.0.0.{last}:53"))).unwrap());
    let delay = |from: usize, to: usize| {
        let start = Instant::now();
        sockets[from].send_to(b"x", sockets[to].local_addr().unwrap()).unwrap();
        sockets[to].recv(&mut [0]).unwrap();
        start.elapsed().as_millis()
    };
    let delays: Vec<_> = (0..2_000).map(|_| (delay(0, 1), delay(1, 0))).collect();
    assert!(delays.iter().any(|(there, back)| *there > back + 10), "{delays:?}");
    assert!(delays.iter().any(|(there, back)| *back > there + 10), "{delays:?}");
}

#[test]
fn a_process_has_its_own_environment_and_output() {
    simulate!();
    let stdio = Stdio { output: Some(File::create("output").unwrap()), ..Stdio::default() };
    let process = Process::spawn(&[("COLOUR", "blue")], stdio, || {
        println!("{}", std::env::var("COLOUR").unwrap());
        3
    });
    assert_eq!(process.wait(), Exit::Code(3));
    assert_eq!(fs::read_to_string("output").unwrap(), "blue\n");
    assert!(std::env::var("COLOUR").is_err());
}
