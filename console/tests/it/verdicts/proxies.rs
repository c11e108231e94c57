//! A load balancer and a tunnel, as threads of the simulation. Both reach an agent on the loopback of its host.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use agent_launcher::{Host, Production};

const UNAVAILABLE: &[u8] = b"HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
const LAST_CHUNK: &[u8] = b"0\r\n\r\n";

/// Sends each request to the next server that accepts a connection, also the requests of one connection.
pub(super) fn balance(listener: TcpListener, servers: Vec<Arc<Host>>) {
    let next = AtomicUsize::new(0);
    serve(listener, move |client| {
        let mut requests = BufReader::new(client);
        loop {
            let head = Head::read(&mut requests)?;
            let mut turns = servers.iter().map(|_| &servers[next.fetch_add(1, Ordering::Relaxed) % servers.len()]);
            let Some(server) = turns.find_map(|server| connect(server).ok()) else {
                return requests.get_mut().write_all(UNAVAILABLE);
            };
            (&server).write_all(format!("{}connection: close\r\n\r\n", head.lines).as_bytes())?;
            io::copy(&mut (&mut requests).take(head.length.unwrap_or(0)), &mut &server)?;
            relay_response(&server, client)?;
        }
    });
}

/// Forwards each connection to one server, as `ssh -L` does.
pub(super) fn tunnel(listener: TcpListener, server: Arc<Host>) {
    serve(listener, move |client| {
        let server = connect(&server)?;
        let forward = |from: &TcpStream, to: &TcpStream| copy(from, to).and(to.shutdown(Shutdown::Both));
        std::thread::scope(|scope| {
            scope.spawn(|| forward(client, &server));
            forward(&server, client)
        })
    });
}

/// Handles each connection on a thread. An error of `handle` closes the connection.
fn serve(listener: TcpListener, handle: impl Fn(&TcpStream) -> io::Result<()> + Send + Sync + 'static) {
    let handle = Arc::new(handle);
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let handle = Arc::clone(&handle);
            std::thread::spawn(move || handle(&client));
        }
    });
}

fn connect(server: &Host) -> io::Result<TcpStream> {
    server.within(|| TcpStream::connect(Production::HTTP))
}

/// Fails if the response is incomplete, since the client's connection is then of no further use.
fn relay_response(server: &TcpStream, mut client: &TcpStream) -> io::Result<()> {
    let mut response = BufReader::new(server);
    let head = Head::read(&mut response)?;
    client.write_all(format!("{}\r\n", head.lines).as_bytes())?;
    let (length, last_bytes) = copy(response, client)?;
    let is_complete = head.length.map_or(last_bytes.ends_with(LAST_CHUNK), |announced| announced == length);
    if is_complete { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}

/// Copies a stream as it arrives. Returns its length, and the bytes of the last read.
fn copy(mut from: impl Read, mut to: &TcpStream) -> io::Result<(u64, Vec<u8>)> {
    let mut buffer = [0; 16_384];
    let mut total = 0;
    let mut last = 0;
    while let length @ 1.. = from.read(&mut buffer)? {
        to.write_all(&buffer[..length])?;
        total += length as u64;
        last = length;
    }
    Ok((total, buffer[..last].to_vec()))
}

/// The head of a request or a response.
#[derive(Default)]
struct Head {
    /// All lines except `Connection` and the empty last one.
    lines: String,
    length: Option<u64>,
}

impl Head {
    fn read(from: &mut impl BufRead) -> io::Result<Self> {
        let mut head = Self::default();
        for line in from.lines() {
            let line = line?;
            match line.to_ascii_lowercase().split_once(':') {
                None if line.is_empty() => return Ok(head),
                Some(("connection", _)) => continue,
                Some(("content-length", length)) => head.length = length.trim().parse().ok(),
                _ => {}
            }
            head.lines += &format!("{line}\r\n");
        }
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

#[test]
fn the_balancer_sends_the_requests_of_one_connection_to_each_running_server_in_turn() {
    agent_simulator::simulate!();
    let servers = agent_launcher::Lan::new(3).hosts;
    for at in [0, 2] {
        let listener = servers[at].within(|| TcpListener::bind(Production::HTTP)).expect("a listener");
        serve(listener, move |mut client| {
            Head::read(&mut BufReader::new(client))?;
            write!(client, "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 0\r\nserver: {at}\r\n\r\n")
        });
    }
    balance(TcpListener::bind(Production::HTTP).expect("a listener"), servers);
    let mut connection = BufReader::new(TcpStream::connect(Production::HTTP).expect("the balancer"));
    for at in [0, 2, 0, 2] {
        connection.get_mut().write_all(b"GET / HTTP/1.1\r\n\r\n").expect("an open connection");
        let head = Head::read(&mut connection).expect("a response");
        assert!(head.lines.ends_with(&format!("server: {at}\r\n")), "{}", head.lines);
    }
}
