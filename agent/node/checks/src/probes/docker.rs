//! Docker checks: run a command in a container through Docker's Engine API. The command's exit code is judged like a
//! script's.
//!
//! Requests and errors are Consul's: an exec instance is created, started, which returns the output, and inspected.
//! The API cannot stop a command, so a check starts none while that of an earlier run is still running.

use std::error::Error as _;
use std::io;
use std::time::Duration;

use agent_runtime::output_tail::Tail;
use agent_store::command::CheckStatus;
use http_body_util::BodyExt;
use hyper::client::conn::http1;
use hyper::header::{CONNECTION, CONTENT_TYPE, HOST, USER_AGENT};
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use shared_go::addr::host_port;
use shared_go::{os, url};
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout};

use super::clients::Stream;
use super::connect::{self, DialError};
use super::script;

/// The address of Docker's API if `DOCKER_HOST` is not set.
const DEFAULT_HOST: &str = "unix:///var/run/docker.sock";
/// The most bytes read of a JSON response, as opposed to a command's output.
const JSON_BYTES_MAX: usize = 64 << 10;
/// How often the exec instance is inspected while waiting for its exit code. A command can outlive its output.
const INSPECT_INTERVAL: Duration = Duration::from_millis(100);

/// Docker's API, for one check.
#[derive(Debug)]
pub(crate) struct Docker<'a> {
    /// `DOCKER_HOST`.
    pub host: Option<&'a str>,
    pub container: &'a str,
}

/// The exec instance of a check whose end has not been seen. The check keeps it from one run to the next.
#[derive(Debug, Default)]
pub(crate) struct Unfinished(Option<String>);

/// The address in `DOCKER_HOST`.
#[derive(Debug, PartialEq, Eq)]
enum Endpoint<'a> {
    Socket(&'a str),
    /// `host:port`.
    Tcp(String),
}

impl<'a> Endpoint<'a> {
    fn parse(host: &'a str) -> Option<Self> {
        match host.split_once("://") {
            Some(("unix", path)) => Some(Self::Socket(path)),
            Some(("tcp" | "http", rest)) => {
                // Consul ignores a path, and the default port is HTTP's.
                let address = rest.split_once('/').map_or(rest, |(address, _)| address);
                let has_port = address.contains(':') && !address.ends_with(']');
                Some(Self::Tcp(if has_port { address.to_owned() } else { host_port(address, 80) }))
            }
            None if host.starts_with('/') => Some(Self::Socket(host)),
            _ => None,
        }
    }

    fn host_header(&self) -> &str {
        match self {
            Self::Socket(_) => "docker",
            Self::Tcp(address) => address,
        }
    }

    async fn connect(&self) -> Result<Box<dyn Stream>, RequestError> {
        match self {
            Self::Socket(path) => match UnixStream::connect(path).await {
                Ok(stream) => Ok(Box::new(stream)),
                Err(cause) => Err(RequestError::Socket { path: (*path).to_owned(), cause }),
            },
            Self::Tcp(address) => Ok(Box::new(connect::open(address).await?)),
        }
    }
}

#[derive(Deserialize)]
struct Created {
    #[serde(rename = "Id")]
    id: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Inspected {
    #[serde(default)]
    running: bool,
    exit_code: Option<i32>,
}

/// A response of Docker's API other than a command's output.
struct Response {
    code: u16,
    body: String,
}

/// Why a command has no exit code. `step` is `create`, `start` or `inspect`.
#[derive(Debug, thiserror::Error)]
enum ExecError {
    #[error("{step} exec failed for container {container}: {cause}")]
    Request { step: &'static str, container: String, cause: RequestError },
    #[error("create exec failed for unknown container {container} at {host}; \"docker ps\" lists the containers")]
    UnknownContainer { container: String, host: String },
    #[error(
        "create exec failed since container {container} is paused or stopped at {host}; start it or remove the check"
    )]
    NotRunning { container: String, host: String },
    #[error("create exec failed for container {container} at {host} with status {code}: {body}")]
    NotCreated { container: String, host: String, code: u16, body: String },
    #[error(
        "the command of an earlier run is still running in container {container}; the check runs again when that \
         process has ended"
    )]
    StillRunning { container: String },
    /// The container stopped after the exec instance was created.
    #[error("start exec failed since container {container} is paused or stopped")]
    Stopped { container: String },
    #[error("{step} exec failed for container {container}: invalid exec id {exec}")]
    UnknownExec { step: &'static str, container: String, exec: String },
    #[error("{step} exec failed for container {container} with status {code}: {body}")]
    Refused { step: &'static str, container: String, code: u16, body: String },
    #[error("{step} exec response for container {container} cannot be parsed: {cause}")]
    InvalidResponse { step: &'static str, container: String, cause: serde_json::Error },
}

/// Why a request to the daemon has no response.
#[derive(Debug, thiserror::Error)]
enum RequestError {
    #[error("unable to parse docker host `{0}`; set DOCKER_HOST to unix:///path or tcp://host:port")]
    InvalidHost(String),
    #[error("dial unix {path}: connect: {}; {}", os::error_text(.cause), socket_advice(.cause))]
    Socket { path: String, cause: io::Error },
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error(transparent)]
    InvalidRequest(#[from] hyper::http::Error),
    #[error("{}", http_error(.0))]
    Http(hyper::Error),
}

impl Docker<'_> {
    pub(crate) async fn run(
        &self,
        id: &str,
        args: &[String],
        limit: Duration,
        output_max: usize,
        unfinished: &mut Unfinished,
    ) -> (CheckStatus, String) {
        let mut output = Tail::new(output_max);
        match timeout(limit, self.execute(args, &mut output, unfinished)).await {
            Ok(Ok(code)) => (script::status(Some(code)), output.into_output()),
            Ok(Err(error)) => (CheckStatus::Critical, error.to_string()),
            Err(_) => script::timed_out(id, limit, &output.into_output()),
        }
    }

    /// Runs the command and returns its exit code. `output` holds the output so far even if this future is cancelled.
    async fn execute(&self, args: &[String], output: &mut Tail, unfinished: &mut Unfinished) -> Result<i32, ExecError> {
        if let Some(earlier) = &unfinished.0
            && self.is_running(earlier).await?
        {
            return Err(ExecError::StillRunning { container: self.container.to_owned() });
        }
        let exec = self.create(args).await?;
        unfinished.0 = Some(exec.clone());
        self.start(&exec, output).await?;
        loop {
            let inspected = self.inspect(&exec).await?;
            if !inspected.running {
                unfinished.0 = None;
                return Ok(inspected.exit_code.unwrap_or_default());
            }
            sleep(INSPECT_INTERVAL).await;
        }
    }

    async fn is_running(&self, exec: &str) -> Result<bool, ExecError> {
        match self.inspect(exec).await {
            Ok(inspected) => Ok(inspected.running),
            // Docker forgets an exec instance some minutes after its end, and with its container.
            Err(ExecError::UnknownExec { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns the ID of the exec instance, escaped for a URL.
    async fn create(&self, args: &[String]) -> Result<String, ExecError> {
        let step = "create";
        let container = self.container.to_owned();
        let host = self.host().to_owned();
        // The exec instance is created without a terminal and without standard input.
        let command =
            json!({ "AttachStdin": false, "AttachStdout": true, "AttachStderr": true, "Tty": false, "Cmd": args });
        // Consul escapes the container's name like a query parameter, although it is part of the path.
        let path = format!("/containers/{}/exec", url::query(&container));
        let Response { code, body } =
            self.request(Method::POST, &path, Some(&command)).await.map_err(self.failed(step))?;
        match code {
            201 => self.parse::<Created>(step, &body).map(|created| url::query(&created.id)),
            404 => Err(ExecError::UnknownContainer { container, host }),
            409 => Err(ExecError::NotRunning { container, host }),
            _ => Err(ExecError::NotCreated { container, host, code, body }),
        }
    }

    /// Starts the exec instance and collects its output. Returns when the output ends.
    async fn start(&self, exec: &str, output: &mut Tail) -> Result<(), ExecError> {
        let step = "start";
        let container = self.container.to_owned();
        let path = format!("/exec/{exec}/start");
        let options = json!({ "Detach": false, "Tty": true });
        match self.send(Method::POST, &path, Some(&options), output).await.map_err(self.failed(step))? {
            200 => Ok(()),
            404 => Err(ExecError::UnknownExec { step, container, exec: exec.to_owned() }),
            409 => Err(ExecError::Stopped { container }),
            code => {
                let body = std::mem::replace(output, Tail::new(0)).into_text();
                Err(ExecError::Refused { step, container, code, body })
            }
        }
    }

    async fn inspect(&self, exec: &str) -> Result<Inspected, ExecError> {
        let step = "inspect";
        let container = self.container.to_owned();
        let path = format!("/exec/{exec}/json");
        let Response { code, body } = self.request(Method::GET, &path, None).await.map_err(self.failed(step))?;
        match code {
            200 => self.parse(step, &body),
            404 => Err(ExecError::UnknownExec { step, container, exec: exec.to_owned() }),
            _ => Err(ExecError::Refused { step, container, code, body }),
        }
    }

    fn failed(&self, step: &'static str) -> impl FnOnce(RequestError) -> ExecError {
        move |cause| ExecError::Request { step, container: self.container.to_owned(), cause }
    }

    fn parse<T: DeserializeOwned>(&self, step: &'static str, body: &str) -> Result<T, ExecError> {
        let invalid = |cause| ExecError::InvalidResponse { step, container: self.container.to_owned(), cause };
        serde_json::from_str(body).map_err(invalid)
    }

    async fn request(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Response, RequestError> {
        let mut received = Tail::new(JSON_BYTES_MAX);
        let code = self.send(method, path, body, &mut received).await?;
        Ok(Response { code, body: received.into_text() })
    }

    /// Sends a request on a connection of its own and returns the status code, which counts even if the body is
    /// incomplete. Only the check's timeout limits the body, since a command's exit code follows its whole output.
    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
        received: &mut Tail,
    ) -> Result<u16, RequestError> {
        let endpoint = Endpoint::parse(self.host()).ok_or_else(|| RequestError::InvalidHost(self.host().to_owned()))?;
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(HOST, endpoint.host_header())
            .header(USER_AGENT, "Consul Health Check")
            .header(CONTENT_TYPE, "application/json")
            .header(CONNECTION, "close")
            .body(body.map(Value::to_string).unwrap_or_default())?;
        let stream = TokioIo::new(endpoint.connect().await?);
        let (mut sender, connection) =
            http1::Builder::new().title_case_headers(true).handshake(stream).await.map_err(RequestError::Http)?;
        let exchange = async {
            let (head, mut body) = sender.send_request(request).await.map_err(RequestError::Http)?.into_parts();
            while let Some(Ok(frame)) = body.frame().await {
                received.push(frame.data_ref().map_or(&[], |data| data));
            }
            Ok(head.status.as_u16())
        };
        let drive = async {
            // Ignore the end of the connection here: the request itself reports its errors, and may still have buffered
            // body to read.
            let _ = connection.await;
            std::future::pending().await
        };
        tokio::select! {
            code = exchange => code,
            never = drive => never,
        }
    }

    fn host(&self) -> &str {
        self.host.unwrap_or(DEFAULT_HOST)
    }
}

fn socket_advice(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => "add the agent's user to the socket's group, in a container by --group-add",
        _ => "start Docker, or set DOCKER_HOST for the agent",
    }
}

/// Formats an HTTP error, in Go's words if the connection was closed or broke.
fn http_error(error: &hyper::Error) -> String {
    match error.source().and_then(|source| source.downcast_ref()) {
        Some(cause) => os::error_text(cause),
        None if error.is_incomplete_message() => "EOF".to_owned(),
        None => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use agent_store::command::CheckStatus::{Critical, Passing, Warning};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::UnixListener;

    use super::*;

    const LONG: Duration = Duration::from_secs(30);
    const FLOOD_BYTES: usize = 20_000_000;

    /// Returns the status and body with which the mock Docker API answers `request`. The container's name selects the
    /// scenario, and is also the ID of its exec instance.
    fn answer(request: &str, inspections: usize) -> (&'static str, String) {
        let words: Vec<_> = request.split(['/', ' ']).collect();
        let kind = words[2];
        let name = words[3];
        let step = words[4];
        let message = |text: &str| json!({ "message": text }).to_string();
        match (kind, step, name) {
            ("containers", "exec", "gone") => ("404 Not Found", message("No such container: gone")),
            ("containers", "exec", "paused") => ("409 Conflict", message("Container paused is paused")),
            ("containers", "exec", "sick") => ("500 Internal Server Error", message("oh")),
            ("containers", "exec", "odd") => ("201 Created", "no JSON".to_owned()),
            ("containers", "exec", _) => {
                assert!(request.contains(r#""Cmd":["/bin/x","a b"]"#), "{request}");
                ("201 Created", json!({ "Id": name }).to_string())
            }
            ("exec", "start", "lost") => ("404 Not Found", message("No such exec instance: lost")),
            ("exec", "start", "long") => ("200 OK", "0123456789".to_owned()),
            ("exec", "start", "flood") => ("200 OK", "y".repeat(FLOOD_BYTES)),
            ("exec", "start", _) => ("200 OK", name.to_owned()),
            ("exec", "json", "forgotten") => ("404 Not Found", message("No such exec instance: forgotten")),
            ("exec", "json", "late") if inspections < 3 => ("200 OK", r#"{"Running":true,"ExitCode":null}"#.to_owned()),
            ("exec", "json", "stuck") => ("200 OK", r#"{"Running":true,"ExitCode":null}"#.to_owned()),
            ("exec", "json", "unclear") => ("500 Internal Server Error", "oh".to_owned()),
            ("exec", "json", _) => {
                let code = ["zero", "late", "two"].iter().position(|known| *known == name).unwrap_or(0);
                ("200 OK", json!({ "ID": name, "Running": false, "ExitCode": code }).to_string())
            }
            _ => ("404 Not Found", message("page not found")),
        }
    }

    async fn serve(listener: UnixListener) -> Infallible {
        let mut open = Vec::new();
        let mut inspections = 0;
        loop {
            let (mut stream, _) = listener.accept().await.expect("a client");
            let mut request = vec![0; 4096];
            let length = stream.read(&mut request).await.expect("a request");
            let request = String::from_utf8_lossy(&request[..length]).into_owned();
            inspections += usize::from(request.starts_with("GET"));
            if request.contains("/silent/") {
                continue;
            }
            let (status, body) = answer(&request, inspections);
            // Output has no length: it ends with the connection.
            let head =
                if request.contains("/start ") { String::new() } else { format!("Content-Length: {}\r\n", body.len()) };
            let response = format!("HTTP/1.1 {status}\r\n{head}\r\n{body}");
            stream.write_all(response.as_bytes()).await.expect("a reader");
            if request.contains("/hangs/start") {
                open.push(stream);
            }
        }
    }

    async fn check(container: &str, limit: Duration, status: CheckStatus, output: &str) {
        check_after(&mut Unfinished::default(), container, limit, status, output).await;
    }

    async fn check_after(
        earlier: &mut Unfinished,
        container: &str,
        limit: Duration,
        status: CheckStatus,
        output: &str,
    ) {
        let dir = tempfile::tempdir().expect("a directory");
        let host = format!("unix://{}/docker.sock", dir.path().display());
        let listener = UnixListener::bind(dir.path().join("docker.sock")).expect("a socket");
        let docker = Docker { host: Some(&host), container };
        let args = ["/bin/x", "a b"].map(str::to_owned);
        let result = tokio::select! {
            result = docker.run("c", &args, limit, 8, earlier) => result,
            never = serve(listener) => match never {},
        };
        assert_eq!((result.0, result.1.replace(&host, "HOST")), (status, output.to_owned()), "{container}");
    }

    #[tokio::test]
    async fn the_exit_code_of_the_command_is_the_status() {
        check("zero", LONG, Passing, "zero").await;
        check("late", LONG, Warning, "late").await;
        check("two", LONG, Critical, "two").await;
        check("long", LONG, Passing, "Captured 8 of 10 bytes\n...\n23456789").await;
        check("flood", LONG, Passing, &format!("Captured 8 of {FLOOD_BYTES} bytes\n...\nyyyyyyyy")).await;
        check("a/b c", LONG, Passing, "Captured 8 of 11 bytes\n...\n52Fb%2Bc").await;
        check("hangs", Duration::from_millis(300), Critical, "Timed out (300ms) running check\n\nhangs").await;
    }

    #[tokio::test]
    async fn no_command_starts_until_the_earlier_one_has_ended() {
        let after = async |exec: &str, status, output, is_kept: bool| {
            let mut earlier = Unfinished(Some(exec.to_owned()));
            check_after(&mut earlier, "zero", LONG, status, output).await;
            assert_eq!(earlier.0.as_deref(), is_kept.then_some(exec));
        };
        let running = ExecError::StillRunning { container: "zero".to_owned() }.to_string();
        after("stuck", Critical, &running, true).await;
        after("unclear", Critical, "inspect exec failed for container zero with status 500: oh", true).await;
        after("two", Passing, "zero", false).await;
        after("forgotten", Passing, "zero", false).await;
    }

    #[test]
    fn docker_host_is_a_socket_or_an_address() {
        let tcp = |address: &str| Some(Endpoint::Tcp(address.to_owned()));
        for (host, expected) in [
            ("unix:///run/d.sock", Some(Endpoint::Socket("/run/d.sock"))),
            ("/run/d.sock", Some(Endpoint::Socket("/run/d.sock"))),
            ("tcp://proxy:2375", tcp("proxy:2375")),
            ("tcp://proxy:2375/", tcp("proxy:2375")),
            ("tcp://proxy:2375/v1.41", tcp("proxy:2375")),
            ("http://[::1]:2375", tcp("[::1]:2375")),
            ("http://[::1]", tcp("[::1]:80")),
            ("http://proxy", tcp("proxy:80")),
            ("ssh://proxy", None),
        ] {
            assert_eq!(Endpoint::parse(host), expected, "{host}");
        }
    }

    #[tokio::test]
    async fn an_error_names_container_and_next_step() {
        let fails = async |container, output| check(container, LONG, Critical, output).await;
        let unknown = "create exec failed for unknown container gone at HOST; \"docker ps\" lists the containers";
        fails("gone", unknown).await;
        let stopped =
            "create exec failed since container paused is paused or stopped at HOST; start it or remove the check";
        fails("paused", stopped).await;
        fails("sick", "create exec failed for container sick at HOST with status 500: {\"message\":\"oh\"}").await;
        let text = "create exec response for container odd cannot be parsed: expected ident at line 1 column 2";
        fails("odd", text).await;
        fails("silent", "create exec failed for container silent: EOF").await;
        fails("lost", "start exec failed for container lost: invalid exec id lost").await;
        fails("forgotten", "inspect exec failed for container forgotten: invalid exec id forgotten").await;
    }

    #[tokio::test]
    async fn an_unreachable_daemon_is_named() {
        let fails = async |host: &str, why: &str| {
            let docker = Docker { host: Some(host), container: "c" };
            let expected = format!("create exec failed for container c: {why}");
            assert_eq!(docker.run("c", &[], LONG, 100, &mut Unfinished::default()).await, (Critical, expected));
        };
        let next = "no such file or directory; start Docker, or set DOCKER_HOST for the agent";
        fails("unix:///no/such.sock", &format!("dial unix /no/such.sock: connect: {next}")).await;
        let next = "set DOCKER_HOST to unix:///path or tcp://host:port";
        fails("nonsense", &format!("unable to parse docker host `nonsense`; {next}")).await;
    }
}
