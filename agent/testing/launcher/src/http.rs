//! A minimal HTTP client with one request per connection, so that tests see the raw response.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::{Duration, Instant};

/// The time limit of a wait for an event. The socket's limit cannot end it, since an agent sends keep-alive comments.
const EVENT_WAIT_MAX: Duration = Duration::from_secs(180);
/// HAProxy's usual `timeout server`.
const PROXY_WAIT_MAX: Duration = Duration::from_secs(50);

#[derive(Debug, Clone, Default)]
pub struct Answer {
    pub status: u16,
    pub headers: Vec<(String, String)>,
    pub body: String,
}

impl Answer {
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.body).unwrap_or_else(|e| panic!("no JSON ({e}): {self:?}"))
    }

    pub fn index(&self) -> Option<u64> {
        self.header("x-consul-index")?.parse().ok()
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(n, _)| n.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str())
    }
}

fn connect(address: &str, timeout: Duration) -> std::io::Result<TcpStream> {
    let stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.set_write_timeout(Some(timeout))?;
    Ok(stream)
}

fn send(stream: &mut TcpStream, line: &str, headers: &str, body: &str) -> std::io::Result<()> {
    let host = stream.peer_addr()?;
    let length = body.len();
    let head = format!("{line} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\nContent-Length: {length}\r\n{headers}");
    stream.write_all(format!("{head}\r\n{body}").as_bytes())
}

fn head(reader: &mut impl BufRead) -> std::io::Result<Answer> {
    let mut line = String::new();
    reader.read_line(&mut line)?;
    let status = line.split(' ').nth(1).and_then(|code| code.parse().ok());
    let status = status.ok_or_else(|| std::io::Error::other(format!("not HTTP: {line:?}")))?;
    let mut headers = Vec::new();
    loop {
        line.clear();
        if reader.read_line(&mut line)? == 0 {
            return Err(std::io::Error::other("the headers were cut"));
        }
        match line.trim_end().split_once(':') {
            Some((name, value)) => headers.push((name.to_owned(), value.trim().to_owned())),
            None => return Ok(Answer { status, headers, body: String::new() }),
        }
    }
}

/// Sends a request; `line` is like `GET /path`.
pub fn request(address: &str, line: &str, body: &str, timeout: Duration) -> std::io::Result<Answer> {
    request_with(address, line, "", body, timeout)
}

/// As `request`, with headers that end in a line break each.
pub fn request_with(
    address: &str,
    line: &str,
    headers: &str,
    body: &str,
    timeout: Duration,
) -> std::io::Result<Answer> {
    request_on(connect(address, timeout)?, line, headers, body)
}

/// As `request_with`, behind a proxy that hides its callers, as HAProxy does by default: after the time limit, the
/// connection stays open until the agent answers.
pub fn request_by_proxy(
    address: &str,
    line: &str,
    headers: &str,
    body: &str,
    timeout: Duration,
) -> std::io::Result<Answer> {
    let mut stream = connect(address, timeout)?;
    let answer = request_on(stream.try_clone()?, line, headers, body);
    if answer.is_err() {
        stream.set_read_timeout(Some(PROXY_WAIT_MAX))?;
        std::thread::spawn(move || stream.read(&mut [0]));
    }
    answer
}

/// As `request_with`, on a connection that the caller has opened and given its time limits.
pub fn request_on(mut stream: TcpStream, line: &str, headers: &str, body: &str) -> std::io::Result<Answer> {
    send(&mut stream, line, headers, body)?;
    let mut reader = BufReader::new(stream);
    let mut answer = head(&mut reader)?;
    if answer.header("transfer-encoding") == Some("chunked") {
        while let Some(chunk) = chunk(&mut reader)? {
            answer.body.push_str(&chunk);
        }
    } else {
        match answer.header("content-length").and_then(|n| n.parse::<usize>().ok()) {
            Some(length) => {
                let mut bytes = vec![0; length];
                reader.read_exact(&mut bytes)?;
                answer.body = String::from_utf8_lossy(&bytes).into_owned();
            }
            None => {
                reader.read_to_string(&mut answer.body)?;
            }
        }
    }
    Ok(answer)
}

/// Copies one direction of a proxy's connection, and then closes the connection. `io::copy` makes system calls that the
/// simulator does not have.
pub fn forward(mut from: impl Read, mut to: &TcpStream) {
    let mut buffer = [0; 16_384];
    while let Ok(length @ 1..) = from.read(&mut buffer)
        && to.write_all(&buffer[..length]).is_ok()
    {}
    // The error is ignored, because the connection may have ended already.
    drop(to.shutdown(Shutdown::Both));
}

fn chunk(reader: &mut impl BufRead) -> std::io::Result<Option<String>> {
    let mut line = String::new();
    if reader.read_line(&mut line)? == 0 {
        return Err(std::io::Error::other("the stream was cut"));
    }
    let size = usize::from_str_radix(line.trim(), 16).map_err(std::io::Error::other)?;
    let mut bytes = vec![0; size + 2];
    reader.read_exact(&mut bytes)?;
    bytes.truncate(size);
    Ok((size > 0).then(|| String::from_utf8_lossy(&bytes).into_owned()))
}

/// The ID, the kind and the data of an event.
type Event = (String, String, serde_json::Value);

/// A stream of server-sent events.
pub struct Stream {
    reader: BufReader<TcpStream>,
    buffer: String,
}

impl Stream {
    pub fn open(address: &str, path: &str, last_event_id: Option<&str>) -> std::io::Result<(Answer, Self)> {
        let resume = last_event_id.map(|id| format!("Last-Event-ID: {id}\r\n")).unwrap_or_default();
        Self::open_with(address, path, &resume)
    }

    pub(crate) fn open_with(address: &str, path: &str, headers: &str) -> std::io::Result<(Answer, Self)> {
        let mut stream = connect(address, Duration::from_secs(20))?;
        send(&mut stream, &format!("GET {path}"), headers, "")?;
        let mut reader = BufReader::new(stream);
        let answer = head(&mut reader)?;
        Ok((answer, Self { reader, buffer: String::new() }))
    }

    /// Reads the rest, and returns whether the agent closed the connection before the time limit.
    pub fn is_closed(&mut self) -> bool {
        self.reader.read_to_end(&mut Vec::new()).is_ok()
    }

    /// Returns the events up to the first one that `is_last` accepts, which is included.
    #[expect(clippy::disallowed_methods, reason = "a test has to stop waiting")]
    pub fn until(&mut self, mut is_last: impl FnMut(&str, &serde_json::Value) -> bool) -> Vec<Event> {
        let start = Instant::now();
        let mut seen = Vec::new();
        while let Some(frame) = self.next_frame() {
            assert!(start.elapsed() < EVENT_WAIT_MAX, "no such event within {EVENT_WAIT_MAX:?}, after {seen:#?}");
            let Some(event) = parse_event(&frame) else { continue };
            let last = is_last(&event.1, &event.2);
            seen.push(event);
            if last {
                return seen;
            }
        }
        panic!("the stream ended after {seen:#?}");
    }

    /// Returns the next event or comment, or none at the end of the stream.
    pub(crate) fn next_frame(&mut self) -> Option<String> {
        loop {
            if let Some((frame, rest)) = self.buffer.split_once("\n\n") {
                let frame = frame.to_owned();
                self.buffer = rest.to_owned();
                return Some(frame);
            }
            let more = chunk(&mut self.reader).ok()??;
            self.buffer.push_str(&more);
        }
    }
}

impl Iterator for Stream {
    type Item = Event;

    fn next(&mut self) -> Option<Event> {
        std::iter::from_fn(|| self.next_frame()).find_map(|frame| parse_event(&frame))
    }
}

/// Returns none for a comment.
fn parse_event(frame: &str) -> Option<Event> {
    let field = |name: &str| frame.lines().find_map(|line| line.strip_prefix(name)).map(str::trim_start);
    let id = field("id:")?.to_owned();
    let kind = field("event:")?.to_owned();
    Some((id, kind, serde_json::from_str(field("data:")?).expect("data is JSON")))
}
