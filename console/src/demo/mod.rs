//! `console demo`: runs datacenters of three servers and two clients on loopback addresses and shows them.
//! Keys kill, pause, restart and isolate the nodes. `console agent` runs the built-in agent alone. The only
//! module that uses the `agent` crate.
//!
//! Each node is a child process of this program, so it can really be killed and paused. Nodes never outlive the demo:
//! it kills them when it ends, and if it is killed itself, they get SIGTERM. On Linux, a node reads the addresses whose
//! traffic it must drop from its standard input; only the demo holds the other end of that pipe.

mod keys;
#[cfg(target_os = "linux")]
mod partition;
mod ports;
mod rollout;
mod services;

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, ExitStatus, Stdio};
use std::time::Duration;

use color_eyre::eyre::{Result, WrapErr, bail};
use console_config::configuration::Configuration;
use console_config::options::Options;
use console_platform::clock;
use console_terminal::main_loop::{DemoControl, Launch, Next};
use console_terminal::terminal;
use console_terminal::visited::Visited;
use console_ui::messages::{DemoAction, DemoFault, FaultKind};
use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};
use rustix::process::{Pid, Signal, getpid, getppid, kill_process};
use shared_client::Settings;
use shared_files::{Access, IfExists};
use shared_i18n::{t, translate};

use self::ports::Ports;

/// Environment of a node: the process ID of the demo that started it. The node ends with that process.
const PARENT: &str = "QUORATE_DEMO_PARENT";
/// Environment of a node: the demo's directory, which the last node removes if the demo was killed.
const DIRECTORY: &str = "QUORATE_DEMO_DIRECTORY";
/// Time for a node to open its HTTP port.
const START_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Attempts to remove a directory while other processes still write to it.
const REMOVE_ATTEMPTS: u32 = 100;
const SERVERS: u8 = 3;
const CLIENTS: u8 = 2;
/// The refusal to isolate a node. Nodes are isolated by address, and on systems with a single loopback address all
/// nodes share it.
const CANNOT_ISOLATE: &str = "cannot be isolated: all nodes of this demo share one IP address";
/// Lines of a node's log shown when it does not start.
const LOG_LINES: usize = 12;

/// Runs the built-in agent: `console agent …`.
pub(crate) fn run_agent(arguments: Vec<OsString>) -> ExitCode {
    let parent = std::env::var(PARENT).ok().and_then(|pid| pid.parse().ok()).and_then(Pid::from_raw);
    // The demo may have ended before the node was attached to it.
    if parent.is_some() && (attach_to_demo().is_err() || parent != getppid()) {
        return ExitCode::FAILURE;
    }
    let directory = if parent.is_some() { std::env::var_os(DIRECTORY).map(PathBuf::from) } else { None };
    let lock = directory.as_deref().and_then(lock_shared);
    let code = agent::cli::main("console agent", arguments.into_iter().skip(1).collect());
    if let (Some(directory), Some(lock)) = (directory, lock)
        && parent != getppid()
        && is_last_user(&lock)
    {
        // The demo was killed, so this node removes the directory in its place.
        remove_directory(&directory);
    }
    code
}

/// Takes a shared lock on the demo's directory. Each running node holds one.
fn lock_shared(directory: &Path) -> Option<File> {
    let lock = File::open(directory).ok()?;
    lock.lock_shared().ok()?;
    Some(lock)
}

/// Releases the shared lock. True if no other node holds one; true for exactly one of two nodes that end together.
fn is_last_user(lock: &File) -> bool {
    lock.unlock().is_ok() && lock.try_lock().is_ok()
}

/// Removes the demo's directory. The script of a check may still write to it, so one attempt can fail.
fn remove_directory(directory: &Path) {
    for _ in 0..REMOVE_ATTEMPTS {
        match fs::remove_dir_all(directory) {
            Err(_) if directory.exists() => std::thread::sleep(POLL_INTERVAL),
            _ => return,
        }
    }
}

/// Makes the kernel end this node with its parent, and takes partitions from standard input.
#[cfg(target_os = "linux")]
fn attach_to_demo() -> std::io::Result<()> {
    let _ = rustix::process::set_parent_process_death_signal(Some(Signal::TERM));
    partition::follow_orders(std::io::stdin())
}

/// Ends this node when its standard input ends, which happens when the demo does.
#[cfg(not(target_os = "linux"))]
fn attach_to_demo() -> std::io::Result<()> {
    let watch = || {
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        let _ = kill_process(getpid(), Signal::TERM);
    };
    std::thread::Builder::new().name("parent".to_owned()).spawn(watch).map(drop)
}

/// Runs the demo until the screen is closed. Must be called on the main thread: the kernel ends the nodes with the
/// thread that started them.
pub(crate) fn run(options: &Options) -> Result<()> {
    let conflicts = [
        ("addr", !options.addresses.is_empty()),
        ("token", options.token.is_some()),
        ("context", options.context.is_some()),
    ];
    if let Some((flag, _)) = conflicts.into_iter().find(|(_, is_given)| *is_given) {
        bail!("--{flag} cannot be used with demo, which starts its own cluster; remove the flag, or run console alone");
    }
    terminal::check()?;
    let configuration = Configuration::load_or_default(options.config.as_deref())?;
    let mut demo = Demo::start(options.datacenters.unwrap_or(1))?;
    let mut wanted = options.datacenter.clone();
    let mut fault = configuration.fault.clone();
    let mut visited = Visited::default();
    loop {
        match wanted {
            Some(name) if demo.nodes.iter().any(|node| node.datacenter == name) => demo.shown = name,
            Some(name) => fault = Some(t!("this demo has no datacenter {name}", name = format!("{name:?}"))),
            None => {}
        }
        // Connects to all servers: each one alone reports its own votes and log.
        let servers = demo.nodes.iter().filter(|node| node.datacenter == demo.shown).take(usize::from(SERVERS));
        let agents = servers.map(|node| Settings { address: node.ports.http().to_string(), ..Settings::default() });
        let launch = Launch::new(agents.collect(), options, &configuration).without_contexts();
        // The demo harms no real cluster, so only the flag makes it read-only, and not the configuration.
        let launch = Launch { read_only: options.read_only, fault: fault.take(), ..launch };
        let Some(Next::Datacenter(name)) = visited.run(launch, Some(&mut demo))?.next else { return Ok(()) };
        wanted = Some(name);
    }
}

/// The nodes and their directory. Dropping it ends the nodes and removes the directory.
#[derive(Debug)]
struct Demo {
    directory: PathBuf,
    nodes: Vec<Node>,
    /// Answers the HTTP checks of all services.
    health_endpoint: SocketAddr,
    /// The datacenter on the screen. It decides which node a name means, since all datacenters use the same names.
    shown: String,
}

#[derive(Debug)]
struct Node {
    name: String,
    datacenter: String,
    ports: Ports,
    log: PathBuf,
    /// The command-line arguments of the node's agent, which are kept for restarts.
    arguments: Vec<String>,
    process: Child,
    is_paused: bool,
    /// Whether all traffic between this node and the others is dropped.
    is_isolated: bool,
}

impl Demo {
    fn start(datacenters: u8) -> Result<Self> {
        let health_endpoint = services::serve_health().wrap_err("start the health endpoint")?;
        let directory = std::env::temp_dir().join(format!("quorate-demo-{}", getpid()));
        shared_files::create_directory(&directory, Access::Owner)
            .wrap_err_with(|| format!("create {}", directory.display()))?;
        let mut demo = Self { directory, nodes: Vec::new(), health_endpoint, shown: "dc1".to_owned() };
        let all = Ports::find_free(datacenters * (SERVERS + CLIENTS))?;
        let wan = if datacenters > 1 { &all[..usize::from(SERVERS)] } else { &[] };
        for (number, ports) in (1..).zip(all.chunks(usize::from(SERVERS + CLIENTS))) {
            let datacenter = format!("dc{number}");
            let (servers, clients) = ports.split_at(usize::from(SERVERS));
            for (number, ports) in (1..).zip(servers) {
                demo.add(&datacenter, &format!("srv-{number}"), *ports, servers, wan)?;
            }
            for (number, ports) in (1..).zip(clients) {
                demo.add(&datacenter, &format!("web-{number}"), *ports, servers, &[])?;
            }
        }
        let deadline = clock::after(START_TIMEOUT);
        for node in &mut demo.nodes {
            while TcpStream::connect(node.ports.http()).is_err() {
                if let Some(status) = node.process.try_wait().wrap_err("get the exit status of a node")? {
                    bail!("start {}: {}; its log ends with:\n{}", node.name, describe(status), last_lines(&node.log));
                }
                if clock::now() > deadline {
                    let name = &node.name;
                    let http = node.ports.http();
                    let log = last_lines(&node.log);
                    bail!("start {name}: {http} is not open after {START_TIMEOUT:?}; its log ends with:\n{log}");
                }
                std::thread::sleep(POLL_INTERVAL);
            }
        }
        for ports in all.iter().step_by(usize::from(SERVERS + CLIENTS)) {
            let address = ports.http().to_string();
            // Write the keys in the background, so that the screen opens before the first election. If the user kills
            // this server at once, the demo has no keys.
            std::thread::Builder::new().spawn(|| keys::write(address)).wrap_err("start a thread")?;
        }
        let of_first = all.iter().take(usize::from(SERVERS + CLIENTS));
        let agents: Vec<String> = of_first.map(|ports| ports.http().to_string()).collect();
        let roll_out = move || rollout::run(&agents, health_endpoint);
        std::thread::Builder::new().spawn(roll_out).wrap_err("start a thread")?;
        Ok(demo)
    }

    /// Starts one node. `servers` are the servers of its datacenter, and `wan` the servers through which it joins the
    /// WAN pool.
    fn add(&mut self, datacenter: &str, name: &str, ports: Ports, servers: &[Ports], wan: &[Ports]) -> Result<()> {
        let stem = if datacenter == "dc1" { name.to_owned() } else { format!("{datacenter}-{name}") };
        let mut arguments = vec!["agent".to_owned(), format!("-node={name}"), format!("-datacenter={datacenter}")];
        arguments.push(format!("-data-dir={}", self.directory.join(&stem).display()));
        arguments.extend(ports.flags());
        if servers.contains(&ports) {
            arguments.extend(["-server".to_owned(), format!("-bootstrap-expect={}", servers.len())]);
        }
        if wan.is_empty() {
            arguments.push("-serf-wan-port=-1".to_owned());
        } else {
            arguments.extend([format!("-serf-wan-port={}", ports.serf_wan), "-retry-interval-wan=1s".to_owned()]);
            arguments.extend(wan.iter().map(|other| format!("-retry-join-wan={}:{}", other.address, other.serf_wan)));
        }
        // With the default of 30 s, a node that starts before the others would join late.
        arguments.push("-retry-interval=1s".to_owned());
        let others = servers.iter().filter(|other| **other != ports);
        arguments.extend(others.map(|other| format!("-retry-join={}:{}", other.address, other.serf_lan)));
        let file = self.directory.join(format!("{stem}.json"));
        shared_files::write(&file, Access::Owner, IfExists::Replace, services::of_node(name, self.health_endpoint))
            .wrap_err_with(|| format!("write {}", file.display()))?;
        arguments.push(format!("-config-file={}", file.display()));
        let log = self.directory.join(format!("{stem}.log"));
        let process = spawn(name, &arguments, &log, &self.directory)?;
        let name = name.to_owned();
        let datacenter = datacenter.to_owned();
        self.nodes.push(Node {
            name,
            datacenter,
            ports,
            log,
            arguments,
            process,
            is_paused: false,
            is_isolated: false,
        });
        Ok(())
    }

    /// Sends each running node the addresses whose traffic it must drop.
    fn send_partitions(&mut self) -> std::result::Result<(), String> {
        let nodes: Vec<(Ipv4Addr, bool)> =
            self.nodes.iter().map(|node| (node.ports.address, node.is_isolated)).collect();
        for node in &mut self.nodes {
            let others = nodes.iter().filter(|(address, _)| *address != node.ports.address);
            let dropped = others.filter(|(_, is_isolated)| node.is_isolated || *is_isolated);
            let addresses: Vec<String> = dropped.map(|(address, _)| address.to_string()).collect();
            let line = format!("{}\n", addresses.join(" "));
            if !node.is_running() {
                continue;
            }
            let written = node.process.stdin.as_mut().map(|stdin| stdin.write_all(line.as_bytes()));
            if !matches!(written, Some(Ok(()))) {
                return Err(t!("cannot be isolated: {node} does not respond", node = node.name));
            }
        }
        Ok(())
    }
}

impl Drop for Demo {
    /// Kills all nodes and removes their files. A graceful leave would take longer and has no benefit here.
    fn drop(&mut self) {
        for node in &mut self.nodes {
            // The error for a node that has already ended is ignored.
            let _ = node.process.kill();
        }
        for node in &mut self.nodes {
            let _ = node.process.wait();
        }
        remove_directory(&self.directory);
    }
}

/// Starts the built-in agent as a child process that ends with this one.
fn spawn(name: &str, arguments: &[String], log: &Path, directory: &Path) -> Result<Child> {
    let stdout = shared_files::create(log, Access::Owner, IfExists::Append);
    let stdout = stdout.wrap_err_with(|| format!("open {}", log.display()))?;
    let stderr = stdout.try_clone().wrap_err_with(|| format!("open {}", log.display()))?;
    Command::new(std::env::current_exe().wrap_err("find the path of this binary")?)
        .args(arguments)
        .env(PARENT, getpid().to_string())
        .env(DIRECTORY, directory)
        .stdin(Stdio::piped())
        .stdout(stdout)
        .stderr(stderr)
        // A process group of its own keeps the terminal's signals away from the node.
        .process_group(0)
        .spawn()
        .and_then(|child| {
            // Make the pipe non-blocking: a paused node does not read its input, and writing to it must not block the
            // screen.
            if let Some(stdin) = &child.stdin {
                fcntl_setfl(stdin, fcntl_getfl(stdin)? | OFlags::NONBLOCK)?;
            }
            Ok(child)
        })
        .wrap_err_with(|| format!("start {name}"))
}

impl DemoControl for Demo {
    fn apply(&mut self, node: &str, action: DemoAction) -> std::result::Result<String, String> {
        let has_addresses =
            self.nodes.iter().zip(self.nodes.iter().skip(1)).all(|(a, b)| a.ports.address != b.ports.address);
        let Some(node) = self.nodes.iter_mut().find(|known| known.name == node && known.datacenter == self.shown)
        else {
            return Err(t!("is not a node of this demo").to_owned());
        };
        let is_running = node.is_running();
        match action {
            DemoAction::Kill if is_running => {
                let _ = node.process.kill();
                // Reap the process, which returns at once after SIGKILL. Until then, its process ID would still be
                // taken.
                let _ = node.process.wait();
                node.is_paused = false;
                Ok(t!("was killed: B starts it again").to_owned())
            }
            DemoAction::Pause if is_running => {
                node.is_paused = !node.is_paused;
                node.signal(if node.is_paused { Signal::STOP } else { Signal::CONT });
                Ok(if node.is_paused { t!("is paused: H resumes it") } else { t!("was resumed") }.to_owned())
            }
            DemoAction::Start if !is_running => match spawn(&node.name, &node.arguments, &node.log, &self.directory) {
                Ok(process) => {
                    node.process = process;
                    let done = if node.is_isolated {
                        t!("was started again, and is still isolated: C reconnects it")
                    } else {
                        t!("was started again")
                    };
                    self.send_partitions()?;
                    Ok(done.to_owned())
                }
                Err(error) => Err(t!("cannot be started: {error}", error = format!("{error:#}"))),
            },
            DemoAction::Isolate if !has_addresses => Err(translate(CANNOT_ISOLATE).to_owned()),
            DemoAction::Isolate => {
                #[cfg(target_os = "linux")]
                partition::check().map_err(|error| {
                    t!("cannot be isolated: this kernel needs CAP_NET_ADMIN for it: {error}", error)
                })?;
                node.is_isolated = !node.is_isolated;
                let done = if node.is_isolated {
                    t!("is isolated from all other nodes: C reconnects it")
                } else {
                    t!("is reconnected")
                };
                self.send_partitions()?;
                Ok(done.to_owned())
            }
            DemoAction::Start if node.is_paused => Err(t!("is paused: H resumes it").to_owned()),
            DemoAction::Start => Err(t!("is already running").to_owned()),
            DemoAction::Kill | DemoAction::Pause => Err(t!("is not running: B starts it").to_owned()),
        }
    }

    fn set_canary_failing(&mut self, is_failing: bool) {
        services::set_canary_failing(is_failing);
    }

    fn faults(&mut self) -> Vec<DemoFault> {
        let mut faults = Vec::new();
        for node in self.nodes.iter_mut().filter(|node| node.datacenter == self.shown) {
            let kinds = [
                (FaultKind::Killed, !node.is_running()),
                (FaultKind::Paused, node.is_paused),
                (FaultKind::Isolated, node.is_isolated),
            ];
            let kinds = kinds.into_iter().filter(|(_, is_present)| *is_present);
            faults.extend(kinds.map(|(kind, _)| DemoFault { node: node.name.clone(), kind }));
        }
        faults
    }
}

impl Node {
    fn is_running(&mut self) -> bool {
        matches!(self.process.try_wait(), Ok(None))
    }

    fn signal(&self, signal: Signal) {
        // The process was not waited for, so its ID cannot belong to another one.
        if let Some(pid) = i32::try_from(self.process.id()).ok().and_then(Pid::from_raw) {
            let _ = kill_process(pid, signal);
        }
    }
}

fn describe(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("it ended with exit code {code}"),
        (None, Some(signal)) => format!("it was ended by signal {signal}"),
        (None, None) => "it ended".to_owned(),
    }
}

fn last_lines(log: &Path) -> String {
    let text = fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
    let first = lines.len().saturating_sub(LOG_LINES);
    lines[first..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_lines_skips_blank_lines() {
        let path = std::env::temp_dir().join(format!("demo-log-{}", getpid()));
        let text: String = (1..=20).map(|n| format!("line {n}\n\n")).collect();
        fs::write(&path, text).expect("write the log");
        let lines = last_lines(&path);
        fs::remove_file(&path).expect("remove the log");
        assert!(lines.starts_with("line 9\n") && lines.ends_with("line 20"), "{lines}");
    }
}
