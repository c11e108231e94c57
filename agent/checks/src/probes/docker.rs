//! Docker checks: run a command in a container through Docker's Engine API. Its exit code counts as that of a script.
//!
//! Requests and errors are Consul's: an exec instance is created, started, which returns the output, and inspected.

use std::io;
use std::time::Duration;

use agent_store::command::CheckStatus;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout};

use super::clients::Stream;
use super::go_errors::io_error;
use super::http::{Response, exchange};
use super::{connect, script};

/// Used if `DOCKER_HOST` is not set.
const DEFAULT_HOST: &str = "unix:///var/run/docker.sock";
/// The most that is read of responses without output.
const JSON_BYTES_MAX: usize = 64 << 10;
/// The output can end before the command. Then its end is awaited.
const INSPECT_INTERVAL: Duration = Duration::from_millis(100);

/// Docker's API, for one check.
#[derive(Debug)]
pub(crate) struct Docker<'a> {
    /// `DOCKER_HOST`: `unix:///path` or `tcp://host:port`.
    pub host: Option<&'a str>,
    pub container: &'a str,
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

/// A response without output.
struct Answer {
    code: u16,
    body: String,
}

impl Docker<'_> {
    pub(crate) async fn run(
        &self,
        id: &str,
        args: &[String],
        limit: Duration,
        output_max: usize,
    ) -> (CheckStatus, String) {
        let mut started = None;
        let ended = timeout(limit, self.execute(args, output_max, &mut started)).await;
        let output = started.map_or_else(String::new, |(_, output)| output.into_tail().into_output());
        match ended {
            Ok(Ok(code)) => (script::status(Some(code)), output),
            Ok(Err(problem)) => (CheckStatus::Critical, problem),
            Err(_) => script::timed_out(id, limit, &output),
        }
    }

    /// Returns the exit code. `started` has the output, also if this is cancelled.
    async fn execute(&self, args: &[String], output_max: usize, started: &mut Response) -> Result<i32, String> {
        let container = self.container;
        let exec = self.create(args).await?;
        let start = json!({ "Detach": false, "Tty": true });
        let failed = |why: String| format!("start exec failed for container {container}: {why}");
        let code = self.call("POST", &format!("/exec/{exec}/start"), Some(&start), output_max, started).await;
        match code.map_err(failed)? {
            200 => {}
            404 => return Err(failed(format!("invalid exec id {exec}"))),
            409 => return Err(format!("start exec failed since container {container} is paused or stopped")),
            code => {
                let body = started.take().map_or_else(String::new, |(_, body)| body.into_text());
                return Err(format!("start exec failed for container {container} with status {code}: {body}"));
            }
        }
        loop {
            let inspected = self.inspect(&exec).await?;
            if !inspected.running {
                return Ok(inspected.exit_code.unwrap_or_default());
            }
            sleep(INSPECT_INTERVAL).await;
        }
    }

    /// Returns the ID of the exec instance.
    async fn create(&self, args: &[String]) -> Result<String, String> {
        let (container, host) = (self.container, self.host());
        // Without a terminal, and without standard input.
        let command =
            json!({ "AttachStdin": false, "AttachStdout": true, "AttachStderr": true, "Tty": false, "Cmd": args });
        let path = format!("/containers/{}/exec", escape(container));
        let response = self.request("POST", &path, Some(&command)).await;
        let response = response.map_err(|why| format!("create exec failed for container {container}: {why}"))?;
        match response.code {
            201 => response.parse::<Created>("create", container).map(|created| escape(&created.id)),
            404 => Err(format!(
                "create exec failed for unknown container {container} at {host}; \"docker ps\" lists the containers"
            )),
            409 => Err(format!(
                "create exec failed since container {container} is paused or stopped at {host}; start it or remove the check"
            )),
            code => Err(format!(
                "create exec failed for container {container} at {host} with status {code}: {}",
                response.body
            )),
        }
    }

    async fn inspect(&self, exec: &str) -> Result<Inspected, String> {
        let container = self.container;
        let failed = |why: String| format!("inspect exec failed for container {container}: {why}");
        let response = self.request("GET", &format!("/exec/{exec}/json"), None).await.map_err(failed)?;
        match response.code {
            200 => response.parse("inspect", container),
            404 => Err(failed(format!("invalid exec id {exec}"))),
            code => Err(format!("inspect exec failed for container {container} with status {code}: {}", response.body)),
        }
    }

    async fn request(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Answer, String> {
        let mut response = None;
        let code = self.call(method, path, body, JSON_BYTES_MAX, &mut response).await?;
        Ok(Answer { code, body: response.map_or_else(String::new, |(_, body)| body.into_text()) })
    }

    /// Sends a request on a connection of its own and returns the status code.
    async fn call(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
        output_max: usize,
        response: &mut Response,
    ) -> Result<u16, String> {
        let stream = self.connect().await?;
        let body = body.map(Value::to_string).unwrap_or_default();
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: docker\r\nUser-Agent: Consul Health Check\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
            body.len()
        );
        exchange(stream, request.as_bytes(), method, output_max, response).await?;
        Ok(response.as_ref().map_or(0, |(head, _)| head.code))
    }

    fn host(&self) -> &str {
        self.host.unwrap_or(DEFAULT_HOST)
    }

    async fn connect(&self) -> Result<Box<dyn Stream>, String> {
        let host = self.host();
        match host.split_once("://") {
            Some(("unix", path)) => match UnixStream::connect(path).await {
                Ok(stream) => Ok(Box::new(stream)),
                Err(error) => {
                    let next = match error.kind() {
                        io::ErrorKind::PermissionDenied => "add the agent's user to the socket's group",
                        _ => "start Docker, or set DOCKER_HOST for the agent",
                    };
                    Err(format!("dial unix {path}: connect: {}; {next}", io_error(&error)))
                }
            },
            Some(("tcp", address)) => Ok(Box::new(connect::open(address.trim_end_matches('/')).await?)),
            _ => {
                Err(format!("unable to parse docker host `{host}`; set DOCKER_HOST to unix:///path or tcp://host:port"))
            }
        }
    }
}

impl Answer {
    fn parse<T: DeserializeOwned>(&self, step: &str, container: &str) -> Result<T, String> {
        serde_json::from_str(&self.body)
            .map_err(|error| format!("{step} exec response for container {container} cannot be parsed: {error}"))
    }
}

/// Go: `url.QueryEscape`.
fn escape(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use agent_store::command::CheckStatus::{Critical, Passing, Warning};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::UnixListener;

    use super::*;

    const LONG: Duration = Duration::from_secs(30);

    /// Status and body of the Engine API's response. The container's name says what happens to it, and is also the ID of
    /// its exec instance.
    fn answer(request: &str, inspections: usize) -> (&'static str, String) {
        let words: Vec<_> = request.split(['/', ' ']).collect();
        let (kind, name, step) = (words[2], words[3], words[4]);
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
            ("exec", "start", _) => ("200 OK", name.to_owned()),
            ("exec", "json", "forgotten") => ("404 Not Found", message("No such exec instance: forgotten")),
            ("exec", "json", "late") if inspections < 3 => ("200 OK", r#"{"Running":true,"ExitCode":null}"#.to_owned()),
            ("exec", "json", _) => {
                let code = ["zero", "late", "two"].iter().position(|known| *known == name).unwrap_or(0);
                ("200 OK", json!({ "ID": name, "Running": false, "ExitCode": code }).to_string())
            }
            _ => ("404 Not Found", message("page not found")),
        }
    }

    async fn serve(listener: UnixListener) -> Infallible {
        let (mut open, mut inspections) = (Vec::new(), 0);
        loop {
            let (mut stream, _) = listener.accept().await.expect("a client");
            let mut request = vec![0; 4096];
            let length = stream.read(&mut request).await.expect("a request");
            let request = String::from_utf8_lossy(&request[..length]).into_owned();
            inspections += usize::from(request.starts_with("GET"));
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
        let dir = tempfile::tempdir().expect("a directory");
        let host = format!("unix://{}/docker.sock", dir.path().display());
        let listener = UnixListener::bind(dir.path().join("docker.sock")).expect("a socket");
        let docker = Docker { host: Some(&host), container };
        let args = ["/bin/x", "a b"].map(str::to_owned);
        let result = tokio::select! {
            result = docker.run("c", &args, limit, 8) => result,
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
        check("a/b c", LONG, Passing, "Captured 8 of 11 bytes\n...\n52Fb%2Bc").await;
        check("hangs", Duration::from_millis(300), Critical, "Timed out (300ms) running check\n\nhangs").await;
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
        fails("lost", "start exec failed for container lost: invalid exec id lost").await;
        fails("forgotten", "inspect exec failed for container forgotten: invalid exec id forgotten").await;
    }

    #[tokio::test]
    async fn an_unreachable_daemon_is_named() {
        let fails = async |host: &str, why: &str| {
            let docker = Docker { host: Some(host), container: "c" };
            let expected = format!("create exec failed for container c: {why}");
            assert_eq!(docker.run("c", &[], LONG, 100).await, (Critical, expected));
        };
        let next = "no such file or directory; start Docker, or set DOCKER_HOST for the agent";
        fails("unix:///no/such.sock", &format!("dial unix /no/such.sock: connect: {next}")).await;
        let next = "set DOCKER_HOST to unix:///path or tcp://host:port";
        fails("nonsense", &format!("unable to parse docker host `nonsense`; {next}")).await;
    }
}
