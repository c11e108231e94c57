//! Client and server against each other, and the server against peers that violate the protocol.

use std::sync::atomic::{AtomicUsize, Ordering};

use agent_runtime::limits::{BLOCKING_QUERIES, RPC_CALLS};
use agent_runtime::tasks::Tasks;
use agent_tls::Certificates;
use agent_tls::settings::TlsInterface;
use agent_tls::testing::{Files, open};
use bytes::{BufMut, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::*;

const LONG: Duration = Duration::from_secs(30);
const LIMITS: Limits = Limits { handshake: LONG, connections_per_address_max: 100 };

struct Drops(Arc<AtomicUsize>);

impl Drop for Drops {
    fn drop(&mut self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// A server whose Raft service echoes the payload, and whose Backend service waits for the gate.
struct Fixture {
    address: SocketAddr,
    tasks: Tasks,
    /// The tasks of the server end.
    served: Tasks,
    pool: Pool,
    gate: Arc<Semaphore>,
    begun: Arc<Semaphore>,
    dropped: Arc<AtomicUsize>,
}

impl Fixture {
    async fn new() -> Self {
        Self::with(LIMITS).await
    }

    async fn with(limits: Limits) -> Self {
        Self::with_certificates(limits, Certificates::default()).await
    }

    async fn with_certificates(limits: Limits, certificates: Certificates) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let tasks = Tasks::new();
        let gate = Arc::new(Semaphore::new(0));
        let begun = Arc::new(Semaphore::new(0));
        let dropped = Arc::new(AtomicUsize::new(0));
        let echo: Handler = Arc::new(|call| {
            Box::pin(async move {
                match &call.payload[..] {
                    b"no" => Err(Refusal::new(RefusalCode::WrongServer, "another server")),
                    b"large" => Ok(Bytes::from(vec![0; FRAME_BYTES_MAX + 1])),
                    b"huge" => Ok(Bytes::from(vec![0; wire::REPLY_BYTES_MAX + 1])),
                    _ => Ok(call.payload),
                }
            })
        });
        let waits = Arc::clone(&gate);
        let begins = Arc::clone(&begun);
        let drops = Arc::clone(&dropped);
        let wait: Handler = Arc::new(move |call| {
            let gate = Arc::clone(&waits);
            let begun = Arc::clone(&begins);
            let drops = Drops(Arc::clone(&drops));
            Box::pin(async move {
                let _drops = drops;
                begun.add_permits(1);
                gate.acquire().await.expect("never closed").forget();
                Ok(call.payload)
            })
        });
        let served = tasks.child();
        serve(listener, vec![(Service::Raft, echo), (Service::Backend, wait)], None, limits, certificates, &served);
        let pool = Pool::new(None, &tasks);
        Self { address, tasks, served, pool, gate, begun, dropped }
    }

    async fn ask(&self, service: Service, payload: &'static [u8], within: Duration) -> Result<Bytes, Error> {
        self.pool.call(self.address, Priority::Bulk, service, Bytes::from_static(payload), within).await
    }

    async fn until_dropped(&self, count: usize) {
        let all = async {
            while self.dropped.load(Ordering::Relaxed) != count {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(LONG, all).await.expect("the handlers were dropped");
    }
}

#[tokio::test]
async fn a_fast_call_overtakes_a_slow_one_on_the_same_connection() {
    let fixture = Fixture::new().await;
    let slow = fixture.ask(Service::Backend, b"slow", LONG);
    let quick = async {
        fixture.begun.acquire().await.expect("begun").forget();
        let answer = fixture.ask(Service::Raft, b"quick", LONG).await;
        fixture.gate.add_permits(1);
        answer
    };
    let (slow, quick) = tokio::join!(slow, quick);
    assert_eq!((&slow.expect("an answer")[..], &quick.expect("an answer")[..]), (&b"slow"[..], &b"quick"[..]));
    assert!(fixture.tasks.end(LONG).await);
}

#[tokio::test]
async fn a_large_payload_round_trips() {
    let fixture = Fixture::new().await;
    let large: Bytes = (0..5_000_000_u32).flat_map(u32::to_le_bytes).collect();
    let answer = fixture.pool.call(fixture.address, Priority::Bulk, Service::Raft, large.clone(), LONG).await;
    assert!(answer.expect("an answer") == large, "not what was sent");
}

#[tokio::test]
async fn a_refusal_has_its_code() {
    let fixture = Fixture::new().await;
    let code = |answer: Result<Bytes, Error>| match answer {
        Err(Error::Refused { refusal, .. }) => refusal.code,
        other => panic!("not refused: {other:?}"),
    };
    assert_eq!(code(fixture.ask(Service::Raft, b"no", LONG).await), RefusalCode::WrongServer);
    assert_eq!(code(fixture.ask(Service::Raft, b"huge", LONG).await), RefusalCode::TooLarge);
    assert_eq!(code(fixture.ask(Service::Events, b"", LONG).await), RefusalCode::NoService);
}

#[tokio::test]
async fn a_reply_may_be_larger_than_a_request() {
    let reply = Fixture::new().await.ask(Service::Raft, b"large", LONG).await.expect("a reply");
    assert_eq!(reply.len(), FRAME_BYTES_MAX + 1);
}

#[tokio::test]
async fn a_cancelled_call_drops_its_handler() {
    let fixture = Fixture::new().await;
    let short = Duration::from_millis(50);
    let late = fixture.ask(Service::Backend, b"", short).await;
    // On a busy machine the deadline may pass before the request is sent.
    assert!(matches!(late, Err(Error::TimedOut(_) | Error::NeverSent { reason: Unsent::Deadline, .. })), "{late:?}");
    let waiting = fixture.ask(Service::Backend, b"", LONG);
    tokio::select! {
        answer = waiting => panic!("answered: {answer:?}"),
        () = async {
            while fixture.begun.available_permits() == 0 {
                tokio::task::yield_now().await;
            }
        } => {}
    }
    fixture.until_dropped(fixture.begun.available_permits()).await;
}

#[tokio::test]
async fn a_server_that_stops_drops_its_requests_in_progress() {
    let fixture = Fixture::new().await;
    let ask = fixture.ask(Service::Backend, b"slow", LONG);
    let end = async {
        fixture.begun.acquire().await.expect("begun").forget();
        fixture.served.end(LONG / 2).await
    };
    let (answer, ended) = tokio::join!(ask, end);
    assert!(ended, "a request outlived its server");
    assert!(answer.is_err(), "{answer:?}");
    assert_eq!(fixture.dropped.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn a_lost_connection_reports_whether_calls_were_sent() {
    let fixture = Fixture::new().await;
    let connection = fixture.pool.open(fixture.address, Priority::Bulk).await.expect("a connection");
    let cut = async {
        fixture.begun.acquire().await.expect("begun").forget();
        fixture.tasks.end(LONG).await
    };
    let (answer, _) = tokio::join!(fixture.ask(Service::Backend, b"", LONG), cut);
    assert!(matches!(answer, Err(Error::Closed(_))), "{answer:?}");
    assert!(connection.is_closed());
    let gone = connection.call(Service::Raft, Bytes::new(), clock_now() + LONG).await;
    assert!(matches!(gone, Err(Error::NeverSent { reason: Unsent::Closed, .. })), "{gone:?}");
}

fn clock_now() -> Moment {
    agent_runtime::clock::now()
}

#[tokio::test]
async fn a_closed_port_fails_calls_at_once() {
    let address = ([127, 0, 0, 1], 1).into();
    let tasks = Tasks::new();
    let pool = Pool::new(None, &tasks);
    for _ in 0..2 {
        let answer = pool.call(address, Priority::Urgent, Service::Raft, Bytes::new(), LONG).await;
        let is_refused = matches!(&answer, Err(Error::NeverSent { reason: Unsent::Dial(DialError::Refused), .. }));
        assert!(is_refused, "{answer:?}");
    }
    assert!(matches!(pool.open(address, Priority::Urgent).await, Err(DialError::Refused)));
}

#[tokio::test]
async fn calls_of_one_priority_share_a_connection() {
    let fixture = Fixture::new().await;
    let open = |priority| fixture.pool.open(fixture.address, priority);
    let (a, b, c) = tokio::join!(open(Priority::Bulk), open(Priority::Bulk), open(Priority::Urgent));
    assert!([&a, &b, &c].iter().all(|connection| connection.is_ok()));
    for n in 0..1_000_u32 {
        let payload = Bytes::copy_from_slice(&n.to_be_bytes());
        let answer = fixture.pool.call(fixture.address, Priority::Bulk, Service::Raft, payload.clone(), LONG).await;
        assert_eq!(answer.expect("an answer"), payload);
    }
    // The pool should use only two of the eight connections allowed for an address, so six more must fit.
    for _ in 0..6 {
        let mut stream = TcpStream::connect(fixture.address).await.expect("a connection");
        stream.write_all(&[0x40, 3, 4, 1]).await.expect("written");
        let mut welcome = [0; 4];
        stream.read_exact(&mut welcome).await.expect("a welcome");
    }
}

/// Sends raw `bytes`, and returns everything received until the server closes the connection.
async fn send_raw(address: SocketAddr, bytes: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(address).await.expect("a connection");
    stream.write_all(bytes).await.expect("written");
    let mut rest = Vec::new();
    // The connection may be closed, or reset because of unread bytes.
    let _ = tokio::time::timeout(LONG, stream.read_to_end(&mut rest)).await.expect("the connection ends");
    rest
}

#[tokio::test]
async fn invalid_connections_are_closed_and_others_still_served() {
    let fixture = Fixture::new().await;
    for unknown_protocol in [&b"\x00"[..], b"\xff", b"GET / HTTP/1.1\r\n\r\n"] {
        assert_eq!(send_raw(fixture.address, unknown_protocol).await, b"", "{unknown_protocol:?}");
    }
    // A later version, that of 0.6.0, an unknown priority.
    for hello in [[0x40, 9, 12, 0], [0x40, 1, 2, 0], [0x40, 3, 4, 7]] {
        assert_eq!(send_raw(fixture.address, &hello).await, [0x40, 0, 3, 5]);
    }
    let mut reply = BytesMut::from(&b"\x40\x01\x03\x01"[..]);
    reply.put_slice(b"\0\0\0\x09\x01\0\0\0\0\0\0\0\x01");
    for garbage in [&reply[..], b"\x40\x01\x03\x01\xff\xff\xff\xff", b"\x40\x01\x03\x01\0\0\0\x09\x7f\0\0\0\0\0\0\0\0"]
    {
        assert_eq!(send_raw(fixture.address, garbage).await, [0x40, 3, 3, 5], "{garbage:?}");
    }
    assert!(fixture.ask(Service::Raft, b"still", LONG).await.is_ok());
}

#[tokio::test]
async fn a_connection_without_a_handshake_is_closed() {
    let fixture = Fixture::with(Limits { handshake: Duration::from_millis(50), ..LIMITS }).await;
    assert_eq!(send_raw(fixture.address, b"").await, b"");
    assert_eq!(send_raw(fixture.address, b"\x40\x01").await, b"");
}

/// Runs only on Linux, since other systems have only one loopback address.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn clients_that_connect_together_all_get_a_handshake() {
    let fixture = Fixture::new().await;
    let mut streams = Vec::new();
    for host in 1..=200 {
        let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
        socket.bind(([127, 0, 1, host], 0).into()).expect("a loopback address");
        streams.push(socket.connect(fixture.address).await.expect("a connection"));
    }
    for stream in &mut streams {
        stream.try_write(b"\x40\x01\x03\x01").expect("written");
    }
    for stream in &mut streams {
        assert_eq!(stream.read_u32().await.expect("an answer").to_be_bytes(), [0x40, 3, 3, 5]);
    }
}

#[tokio::test]
async fn connections_per_address_are_limited() {
    let fixture = Fixture::with(Limits { connections_per_address_max: 1, ..LIMITS }).await;
    let connection = fixture.pool.open(fixture.address, Priority::Bulk).await.expect("a connection");
    assert_eq!(send_raw(fixture.address, b"\x40\x01\x03\x01").await, b"");
    assert!(matches!(fixture.pool.open(fixture.address, Priority::Urgent).await, Err(DialError::Closed)));
    assert!(!connection.is_closed());
}

#[tokio::test]
async fn requests_over_the_limit_of_a_connection_are_refused() {
    let fixture = Fixture::new().await;
    let mut stream = TcpStream::connect(fixture.address).await.expect("a connection");
    let mut bytes = BytesMut::from(&b"\x40\x01\x03\x01"[..]);
    let many = u64::try_from(RPC_CALLS.max()).expect("a number") + 1;
    for id in 0..many {
        bytes.put_slice(b"\0\0\0\x0e\0");
        bytes.put_u64(id);
        bytes.put_slice(b"\x02\0\0\xff\xff");
    }
    stream.write_all(&bytes).await.expect("written");
    let mut welcome = [0; 4];
    stream.read_exact(&mut welcome).await.expect("a welcome");
    let mut refusal = [0; 14];
    stream.read_exact(&mut refusal).await.expect("a refusal");
    assert_eq!((refusal[4], refusal[13]), (2, 2), "a refusal, busy: {refusal:?}");
    drop(stream);
    fixture.until_dropped(RPC_CALLS.max()).await;
}

#[tokio::test]
async fn long_calls_cancelled_together_all_drop_their_handlers() {
    let fixture = Fixture::new().await;
    let call = || fixture.pool.call_long(fixture.address, Service::Backend, Bytes::new(), LONG);
    let calls: Vec<_> = (0..2 * RPC_CALLS.max()).map(|_| call()).collect();
    let all = u32::try_from(2 * RPC_CALLS.max()).expect("a number");
    tokio::select! {
        answers = futures_util::future::join_all(calls) => panic!("answered: {:?}", answers.first()),
        begun = fixture.begun.acquire_many(all) => begun.expect("all begun").forget(),
    }
    fixture.until_dropped(2 * RPC_CALLS.max()).await;
}

#[tokio::test]
async fn long_calls_leave_capacity_for_others() {
    let fixture = Fixture::new().await;
    // Each call has a task, as in the agent. One task would poll all of them again whenever its budget ends.
    let mut long = JoinSet::new();
    while long.len() < BLOCKING_QUERIES.max() {
        // The test has one thread, on which a dial would wait behind all tasks that are ready.
        let batch = (BLOCKING_QUERIES.max() - long.len()).min(256);
        for _ in 0..batch {
            let pool = fixture.pool.clone();
            let address = fixture.address;
            long.spawn(async move { pool.call_long(address, Service::Backend, Bytes::new(), LONG).await });
        }
        let batch = u32::try_from(batch).expect("a number");
        tokio::select! {
            answer = long.join_next() => panic!("answered before all had begun: {answer:?}"),
            begun = fixture.begun.acquire_many(batch) => begun.expect("all begun").forget(),
        }
    }
    let other = fixture.ask(Service::Raft, b"other", LONG).await;
    fixture.gate.add_permits(BLOCKING_QUERIES.max());
    let answers = long.join_all().await;
    assert!(answers.iter().all(Result::is_ok), "{:?}", answers.iter().find(|answer| answer.is_err()));
    assert_eq!(&other.expect("an answer")[..], b"other");
}

/// Calls the server from an agent with these certificates.
async fn ask_with(fixture: &Fixture, certificates: Certificates) -> Result<Bytes, String> {
    let pool = Pool::with_certificates(None, certificates, &fixture.tasks);
    let answer = pool.call(fixture.address, Priority::Bulk, Service::Raft, Bytes::from_static(b"x"), LONG).await;
    answer.map_err(|error| error.to_string())
}

#[tokio::test]
async fn a_server_with_a_certificate_serves_plain_and_encrypted_connections() {
    let files = Files::new();
    let server = files.interface("server.dc1.consul", 0);
    let client = TlsInterface { verify_server_hostname: true, verify_outgoing: true, ..server.clone() };
    let fixture = Fixture::with_certificates(LIMITS, open(&server).expect("loaded")).await;
    assert_eq!(ask_with(&fixture, Certificates::default()).await, Ok(Bytes::from_static(b"x")));
    assert_eq!(ask_with(&fixture, open(&client).expect("loaded")).await, Ok(Bytes::from_static(b"x")));
    // Gossip does not announce that the server takes TLS, so this client does not use it.
    assert_eq!(ask_with(&fixture, open(&server).expect("loaded")).await, Ok(Bytes::from_static(b"x")));
}

#[tokio::test]
async fn a_server_can_demand_tls_and_a_certificate() {
    let files = Files::new();
    let agent = files.interface("server.dc1.consul", 0);
    let strict = TlsInterface { verify_incoming: true, verify_outgoing: true, ..agent };
    let fixture = Fixture::with_certificates(LIMITS, open(&strict).expect("loaded")).await;
    let large: Bytes = vec![7; 5_000_000].into();
    let pool = Pool::with_certificates(None, open(&strict).expect("loaded"), &fixture.tasks);
    let answer = pool.call(fixture.address, Priority::Bulk, Service::Raft, large.clone(), LONG).await;
    assert!(answer.expect("an answer") == large, "not what was sent");
    let plain = ask_with(&fixture, Certificates::default()).await.expect_err("refused");
    assert!(plain.contains("the server demands it"), "{plain}");
    let named = TlsInterface { verify_server_hostname: true, ..strict.clone() };
    let guarded = Fixture::with_certificates(LIMITS, open(&named).expect("loaded")).await;
    assert!(ask_with(&guarded, open(&named).expect("loaded")).await.is_ok());
    let client = TlsInterface { verify_outgoing: true, ..files.interface("client.dc1.consul", 0) };
    let refused = ask_with(&guarded, open(&client).expect("loaded")).await.expect_err("Raft is for servers");
    assert!(refused.contains("no such service"), "{refused}");
    let anonymous = TlsInterface { cert_file: None, key_file: None, verify_incoming: false, ..strict };
    let anonymous = ask_with(&fixture, open(&anonymous).expect("loaded")).await.expect_err("refused");
    assert!(anonymous.contains("demands a client certificate"), "{anonymous}");
    // The connection notices the end of the server's process.
    let connection = pool.open(fixture.address, Priority::Urgent).await.expect("a connection");
    assert!(fixture.served.end(LONG).await);
    tokio::time::timeout(LONG, connection.closed()).await.expect("closed");
}

#[tokio::test]
async fn a_server_before_the_last_release_is_refused_with_the_way_to_upgrade() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let tasks = Tasks::new();
    let serve = async {
        let (mut stream, _) = listener.accept().await.expect("a connection");
        stream.read_exact(&mut [0; 4]).await.expect("a hello");
        stream.write_all(&[0x40, 0, 1, 2]).await.expect("written");
    };
    let pool = Pool::new(None, &tasks);
    let ((), answer) = tokio::join!(serve, pool.call(address, Priority::Bulk, Service::Backend, Bytes::new(), LONG));
    let error = answer.expect_err("refused").to_string();
    assert!(error.contains("upgrade all agents to 0.7.0 first, or stop all agents"), "{error}");
}
