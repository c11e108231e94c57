//! Messages to the syslog of this host, in the format of Go's client.

use std::io;
use std::path::Path;
use std::time::Duration;

use agent_runtime::clock;
use shared_events::Level;
use shared_time::Moment;
use socket2::{Domain, SockAddr, Socket, Type};

use super::{LogLine, zoned};

const SOCKETS: &[&str] = &["/dev/log", "/var/run/syslog", "/var/run/log"];
/// Consul's name in syslog, for which existing filters look.
const TAG: &str = "consul";
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct Syslog {
    facility: u8,
    socket: Option<Socket>,
    retry_at: Moment,
}

impl Syslog {
    pub(super) fn new(facility: u8) -> Self {
        Self { facility, socket: None, retry_at: clock::now() }
    }

    pub(super) fn write(&mut self, line: &LogLine, text: &str) -> io::Result<()> {
        let socket = match self.socket.take() {
            Some(socket) => socket,
            None => self.connect()?,
        };
        let message = message(self.facility, line, text);
        match socket.send(message.as_bytes()) {
            // After a partial write the next line would continue this one, so treat it as an error, which opens a new
            // stream.
            Ok(sent) if sent < message.len() => Err(io::ErrorKind::WouldBlock.into()),
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
            // A full queue is no reason to connect again.
            sent => {
                self.socket = Some(socket);
                sent.map(drop)
            }
        }
    }

    fn connect(&mut self) -> io::Result<Socket> {
        if clock::now() < self.retry_at {
            return Err(io::ErrorKind::NotConnected.into());
        }
        self.retry_at = clock::now() + RETRY_INTERVAL;
        let existing = SOCKETS.iter().map(Path::new).filter(|path| path.exists());
        existing.map(connect).reduce(Result::or).unwrap_or_else(|| Err(io::ErrorKind::NotFound.into()))
    }
}

/// Connects to a syslog socket. Most syslogs take datagrams, but syslog-ng may be configured for a stream.
fn connect(path: &Path) -> io::Result<Socket> {
    let open = |kind| {
        let socket = Socket::new(Domain::UNIX, kind, None)?;
        socket.set_nonblocking(true)?;
        socket.connect(&SockAddr::unix(path)?).map(|()| socket)
    };
    open(Type::DGRAM).or_else(|error| open(Type::STREAM).map_err(|_| error))
}

/// The severity of syslog and of systemd's journal.
pub(super) fn severity(level: Level) -> u8 {
    match level {
        Level::Error => 3,
        Level::Warn => 4,
        Level::Info => 6,
        Level::Debug | Level::Trace => 7,
    }
}

fn message(facility: u8, line: &LogLine, text: &str) -> String {
    let priority = facility * 8 + severity(line.level);
    let time = zoned(line.at).strftime("%b %e %H:%M:%S");
    format!("<{priority}>{time} {TAG}[{}]: {text}\n", std::process::id())
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::{UnixDatagram, UnixListener};

    use shared_time::WallTime;

    use super::*;

    #[test]
    fn the_socket_may_take_datagrams_or_a_stream() {
        let dir = tempfile::tempdir().expect("a directory");
        let [datagrams, stream] = ["datagrams", "stream"].map(|name| dir.path().join(name));
        let _bound = (UnixDatagram::bind(&datagrams).expect("bound"), UnixListener::bind(&stream).expect("bound"));
        let kinds = [datagrams, stream].map(|path| connect(&path).and_then(|socket| socket.r#type()).ok());
        assert_eq!(kinds, [Some(Type::DGRAM), Some(Type::STREAM)]);
    }

    #[test]
    fn a_message_has_priority_time_tag_and_process() {
        let line = LogLine::new(WallTime::from_micros(0), Level::Warn, "agent", "x".to_owned());
        let message = message(16, &line, "agent: x");
        assert!(
            message.starts_with("<132>") && message.ends_with(&format!(" consul[{}]: agent: x\n", std::process::id()))
        );
    }
}
