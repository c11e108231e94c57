//! A mock of STS and IAM on loopback, for tests. It verifies no signature.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

pub(super) const CALLER: &str = "<GetCallerIdentityResponse xmlns=\"urn:sts\"><GetCallerIdentityResult>\
    <Arn>arn:aws:sts::123:assumed-role/web/i-1</Arn><UserId>AROA1:i-1</UserId><Account>123</Account>\
    </GetCallerIdentityResult></GetCallerIdentityResponse>";
pub(super) const ROLE: &str = "<GetRoleResponse><GetRoleResult><Role>\
    <Arn>arn:aws:iam::123:role/apps/web</Arn><RoleId>AROA1</RoleId><Path>/apps/</Path><Tags>\
    <member><Key>team</Key><Value>shop</Value></member><member><Key>cost</Key><Value>7</Value></member>\
    </Tags></Role></GetRoleResult></GetRoleResponse>";

/// A mock of AWS on loopback, which serves until it is dropped.
pub struct MockAws {
    address: SocketAddr,
    requests: Arc<Mutex<Vec<String>>>,
}

impl MockAws {
    /// Starts the mock. It identifies every caller as `arn:aws:iam::123:role/apps/web`, whose tag `team` is `shop`.
    pub fn start() -> io::Result<Self> {
        Self::answering(200, CALLER.to_owned(), ROLE.to_owned())
    }

    pub(super) fn answering(status: u16, sts: String, iam: String) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let mock = Self { address: listener.local_addr()?, requests: Arc::default() };
        let requests = Arc::downgrade(&mock.requests);
        std::thread::spawn(move || {
            for mut stream in listener.incoming().map_while(Result::ok) {
                let Some(requests) = requests.upgrade() else { return };
                let Ok(request) = read_request(&stream) else { continue };
                let xml = if request.contains("Action=GetCallerIdentity") { &sts } else { &iam };
                requests.lock().push(request);
                let _ = write!(stream, "HTTP/1.1 {status} Mock\r\nlocation: /moved\r\nconnection: close\r\n\r\n{xml}");
            }
        });
        Ok(mock)
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Returns the requests received so far, each with its head and body.
    pub fn requests(&self) -> Vec<String> {
        self.requests.lock().clone()
    }
}

impl Drop for MockAws {
    fn drop(&mut self) {
        // The serving thread ends at the first connection after the list of requests is dropped, so drop it and connect
        // once.
        self.requests = Arc::default();
        let _ = TcpStream::connect(self.address);
    }
}

fn read_request(stream: &TcpStream) -> io::Result<String> {
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    let mut reader = BufReader::new(stream);
    let mut request = String::new();
    while reader.read_line(&mut request)? > "\r\n".len() {}
    let length = request.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse::<u64>().ok());
    reader.take(length.unwrap_or(0)).read_to_string(&mut request)?;
    Ok(request)
}
