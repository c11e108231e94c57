//! One server of either program on loopback: its process, single requests, and load from `wrk`.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// The management token of a server with access control. Others ignore it.
pub(crate) const ROOT_TOKEN: &str = "7a0b5c1e-0000-4000-8000-000000000001";
const START_ATTEMPTS: usize = 600;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The unit of CPU time in `/proc`.
const TICK_US: f64 = 10_000.0;
/// The CPU time of the first requests does not count: it includes the handshakes.
const WARM_UP_REQUESTS: u32 = 500;

pub(crate) struct Server {
    process: Child,
    program: PathBuf,
    directory: PathBuf,
    http: u16,
    https: u16,
}

/// Requests for `wrk`.
#[derive(Clone, Default)]
pub(crate) struct Load {
    /// Method, target and body, separated by blanks.
    pub(crate) requests: Vec<String>,
    pub(crate) header: Option<String>,
    pub(crate) is_https: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct Sample {
    pub(crate) per_second: f64,
    /// CPU time of the server for each request.
    pub(crate) cpu_us: f64,
}

impl Server {
    /// Returns when the server accepts writes. `settings` is HCL.
    pub(crate) fn start(program: &Path, settings: &str) -> Self {
        let listeners = [(); 4].map(|()| TcpListener::bind("127.0.0.1:0").expect("a port"));
        let [http, https, server, lan] = listeners.map(|listener| listener.local_addr().expect("an address").port());
        let directory = std::env::temp_dir().join(format!("quorate-bench-{}-{http}", std::process::id()));
        fs::create_dir(&directory).expect("a directory");
        run(program, &directory, "tls ca create");
        run(program, &directory, "tls cert create -server");
        let settings = format!(
            r#"ports {{ http = {http} https = {https} server = {server} serf_lan = {lan} serf_wan = -1 dns = -1 }}
            cert_file = "dc1-server-consul-0.pem" key_file = "dc1-server-consul-0-key.pem"
            disable_update_check = true performance {{ raft_multiplier = 1 }} {settings}"#
        );
        let arguments = "agent -server -bootstrap -node=bench -bind=127.0.0.1 -data-dir=data -hcl";
        let process = command(program, &directory, arguments).arg(settings).spawn().expect("the server starts");
        let server = Self { process, program: program.to_owned(), directory, http, https };
        let is_ready = (0..START_ATTEMPTS).any(|_| {
            std::thread::sleep(POLL_INTERVAL);
            server.try_put("/v1/session/create", "").is_some()
        });
        assert!(is_ready, "{} accepts no writes", program.display());
        server
    }

    /// Returns the body of the response.
    pub(crate) fn put(&self, target: &str, body: &str) -> String {
        self.try_put(target, body).unwrap_or_else(|| panic!("PUT {target} failed"))
    }

    fn try_put(&self, target: &str, body: &str) -> Option<String> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.http)).ok()?;
        stream.set_read_timeout(Some(Duration::from_secs(30))).ok()?;
        let headers = format!("X-Consul-Token: {ROOT_TOKEN}\r\nContent-Length: {}", body.len());
        stream.write_all(format!("PUT {target} HTTP/1.0\r\n{headers}\r\n\r\n{body}").as_bytes()).ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).ok()?;
        let (head, body) = response.split_once("\r\n\r\n")?;
        head.contains(" 200 OK").then(|| body.to_owned())
    }

    /// Runs `snapshot save` or `snapshot restore` of the server's program.
    pub(crate) fn snapshot(&self, verb: &str) {
        run(&self.program, &self.directory, &format!("snapshot {verb} -http-addr=127.0.0.1:{} state.snap", self.http));
    }

    /// Sends the requests in a cycle over 64 connections for two seconds. Panics if one fails.
    pub(crate) fn measure(&self, load: &Load) -> Sample {
        fs::write(self.directory.join("requests"), load.requests.join("\n")).expect("a file");
        fs::write(self.directory.join("requests.lua"), include_str!("requests.lua")).expect("a file");
        let (scheme, port) = if load.is_https { ("https", self.https) } else { ("http", self.http) };
        let mut wrk = command(Path::new("wrk"), &self.directory, "-t1 -c64 -d2s -s requests.lua");
        wrk.args(load.header.iter().flat_map(|header| ["-H", header]));
        wrk.args([&format!("{scheme}://127.0.0.1:{port}"), "--", "requests", &self.proc_file("stat")]);
        wrk.arg(WARM_UP_REQUESTS.to_string()).stdout(Stdio::piped());
        let output = String::from_utf8(wrk.output().expect("wrk is installed").stdout).expect("text");
        let after = cpu_us(&fs::read_to_string(self.proc_file("stat")).expect("the server runs"));
        let mut lines = output.lines().rev();
        let figures: Vec<f64> = lines.next().unwrap_or_default().split(' ').flat_map(str::parse).collect();
        let [count, duration_us, 0.0] = figures[..] else { panic!("requests failed: {output}") };
        let (before, measured) = (cpu_us(lines.next().unwrap_or_default()), count - f64::from(WARM_UP_REQUESTS));
        assert!(measured > 0.0, "too few requests for a figure: {output}");
        Sample { per_second: count * 1e6 / duration_us, cpu_us: (after - before) / measured }
    }

    /// Returns the resident memory in MiB before `work`, and its peak during it.
    pub(crate) fn memory_during(&self, work: impl FnOnce()) -> (u64, u64) {
        let peak = || {
            let status = fs::read_to_string(self.proc_file("status")).expect("the server runs");
            let kib = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1);
            kib.and_then(|kib| kib.parse::<u64>().ok()).expect("a size") / 1024
        };
        fs::write(self.proc_file("clear_refs"), "5").expect("the peak is reset");
        let before = peak();
        work();
        (before, peak())
    }

    fn proc_file(&self, name: &str) -> String {
        format!("/proc/{}/{name}", self.process.id())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        let _ = fs::remove_dir_all(&self.directory);
    }
}

/// The CPU time in a line of `/proc/PID/stat`.
fn cpu_us(stat: &str) -> f64 {
    stat.split(' ').skip(13).take(2).flat_map(str::parse::<f64>).sum::<f64>() * TICK_US
}

fn command(program: &Path, directory: &Path, arguments: &str) -> Command {
    let mut command = Command::new(program);
    command.args(arguments.split(' ')).current_dir(directory).stdout(Stdio::null()).stderr(Stdio::null());
    command
}

fn run(program: &Path, directory: &Path, arguments: &str) {
    let status = command(program, directory, arguments).status();
    assert!(status.is_ok_and(|status| status.success()), "{} {arguments} failed", program.display());
}
