//! The watches of the configuration: handlers get each new value, and end with the agent. The command `lock`.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal};
use serde_json::{Value, json};

use crate::support::real_consul::{self, RealConsul};
use crate::support::{Agent, eventually, own_address, scratch, simulate};

/// Starts a server with these watches.
fn server(dir: &Path, watches: &Value) -> Agent {
    configure(dir, watches);
    let data = dir.join("data");
    let config = dir.join("watches.json");
    let data = data.to_string_lossy();
    let config = config.to_string_lossy();
    Agent::start(dir, &["-server", "-bootstrap", "-node=one", "-data-dir", &data, "-config-file", &config])
}

fn configure(dir: &Path, watches: &Value) {
    std::fs::write(dir.join("watches.json"), json!({ "watches": watches }).to_string()).expect("a configuration");
}

/// A handler that appends what it gets to a file.
fn keep(file: &Path) -> Value {
    json!(["sh", "-c", format!("cat >> {}", file.display())])
}

/// The values in a file, one for each call.
fn kept(file: &Path) -> Vec<Value> {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
}

/// Receives one request, and returns its head and body.
fn receive(listener: &TcpListener) -> (String, String) {
    let (mut stream, _) = listener.accept().expect("a request");
    let mut reader = BufReader::new(stream.try_clone().expect("a second handle"));
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert!(reader.read_line(&mut head).expect("a head") > 0, "{head}");
    }
    let length =
        head.to_lowercase().split("content-length: ").nth(1).and_then(|rest| rest.lines().next()?.parse().ok());
    let mut body = vec![0; length.expect("a length")];
    reader.read_exact(&mut body).expect("a body");
    stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n").expect("a response is sent");
    (head, String::from_utf8(body).expect("text"))
}

#[test]
fn handlers_get_each_new_value_and_a_reload_replaces_them() {
    let dir = scratch();
    let key = dir.path().join("key");
    let services = dir.path().join("services");
    let other = dir.path().join("other");
    let listener = TcpListener::bind((own_address(), 0)).expect("a listener");
    let url = format!("http://{}/hook?x=1", listener.local_addr().expect("an address"));
    let agent = server(
        dir.path(),
        &json!([
            { "type": "key", "key": "a", "args": keep(&key) },
            { "type": "services", "handler": format!("cat >> {}", services.display()) },
            { "type": "key", "key": "a", "handler_type": "http",
              "http_handler_config": { "path": url, "method": "PUT", "header": { "x-mINE": ["1", "2"] },
                                       "timeout": null, "unknown": 1 } },
        ]),
    );
    let (head, body) = receive(&listener);
    assert!(head.starts_with("PUT /hook?x=1 HTTP/1.1\r\n") && body == "null\n", "{head}{body}");
    for line in ["Content-Type: application/json", "X-Mine: 1", "X-Mine: 2", "X-Consul-Index: ", "User-Agent: Go-http"]
    {
        assert!(head.contains(&format!("\r\n{line}")), "{head}");
    }
    eventually("the warning", || agent.log(), |log| log.contains("in http_handler_config has no effect"));
    eventually("the first value", || kept(&key), |values| *values == [Value::Null]);
    agent.put("/v1/kv/a", "1");
    agent.put("/v1/kv/b", "2");
    let values = eventually("the value of the key", || kept(&key), |values| values.len() == 2);
    assert_eq!(
        (&values[1]["Key"], &values[1]["Value"], &values[1]["Session"]),
        (&"a".into(), &"MQ==".into(), &"".into())
    );
    assert!(receive(&listener).1.contains("\"Value\":\"MQ==\""));
    agent.put("/v1/agent/service/register", r#"{"Name": "web", "Tags": ["x"]}"#);
    eventually(
        "the service",
        || kept(&services),
        |values| values.last().is_some_and(|value| *value == json!({ "consul": [], "web": ["x"] })),
    );
    configure(dir.path(), &json!([{ "type": "key", "key": "b", "args": keep(&other) }]));
    assert_eq!(agent.put("/v1/agent/reload", "").status, 200);
    agent.put("/v1/kv/a", "unseen");
    agent.put("/v1/kv/b", "3");
    let is_new = |values: &Vec<Value>| values.last().is_some_and(|value| value["Value"] == "Mw==");
    eventually("the value of the other key", || kept(&other), is_new);
    assert_eq!(kept(&key).len(), 2);
    configure(dir.path(), &json!([{ "type": "key" }]));
    let refused = agent.put("/v1/agent/reload", "");
    assert!(refused.status == 500 && refused.body.contains("Must specify a single key to watch"), "{refused:?}");
    agent.put("/v1/kv/b", "4");
    eventually("the old watches go on", || kept(&other), |values| values.last().is_some_and(|v| v["Value"] == "NA=="));
}

#[test]
fn a_watch_follows_one_service_of_the_agent() {
    let dir = scratch();
    let file = dir.path().join("web");
    let agent = server(dir.path(), &json!([{ "type": "agent_service", "service_id": "web", "args": keep(&file) }]));
    for port in [80, 81] {
        agent.put("/v1/agent/service/register", &json!({"Name": "web", "Port": port}).to_string());
        eventually("the port", || kept(&file), |values| values.last().is_some_and(|value| value["Port"] == port));
    }
    assert_eq!(kept(&file).len(), 2);
}

#[test]
fn a_running_handler_is_asked_to_end_when_the_agent_stops() {
    let dir = scratch();
    let file = dir.path().join("calls");
    let script = format!("trap 'echo bye >> {0}; exit' TERM; echo hi >> {0}; sleep 600 & wait", file.display());
    let mut agent = server(dir.path(), &json!([{ "type": "nodes", "args": ["sh", "-c", script] }]));
    let calls = || std::fs::read_to_string(&file).unwrap_or_default();
    eventually("a call", calls, |calls| calls == "hi\n");
    let ended = agent.stop(Signal::TERM);
    assert_eq!(calls(), "hi\nbye\n", "{ended:?}");
}

#[test]
fn a_wrong_watch_prevents_the_start() {
    simulate!();
    let dir = scratch();
    configure(dir.path(), &json!([{ "type": "key", "args": ["true"] }]));
    let file = dir.path().join("watches.json").to_string_lossy().into_owned();
    let ended = Agent::refused(&["-dev", &format!("-config-file={file}")]);
    let text = "Error starting agent: error=\"Failed to parse watch ({\"type\":\"key\",\"args\":[\"true\"]}): Must specify a \
                single key to watch\"";
    assert!(ended.code == Some(1) && ended.output.contains(text), "{ended:?}");
}

/// Runs `exec` of this program, and also Consul's `exec` if that is available.
#[test]
fn a_command_runs_on_the_nodes_that_permit_it() {
    check_exec(&env!("CARGO_BIN_EXE_agent").into());
}

#[test]
#[ignore = "needs a real Consul"]
fn the_real_exec_runs_on_the_nodes_that_permit_it() {
    check_exec(&real_consul::program());
}

fn check_exec(program: &std::path::PathBuf) {
    let dir = scratch();
    let other = scratch();
    let (data, data_of_other) = (dir.path().join("data"), other.path().join("data"));
    let permitted = "-hcl=disable_remote_exec=false";
    let one =
        ["-server", "-bootstrap", "-node=one", permitted, "-data-dir", &data.to_string_lossy()].map(str::to_owned);
    let agent = Agent::start(dir.path(), &one.each_ref().map(String::as_str));
    agent.wait_for_leader();
    let join = format!("-retry-join={}", agent.address);
    let _other = Agent::start(other.path(), &["-node=two", &join, "-data-dir", &data_of_other.to_string_lossy()]);
    eventually("both nodes", || agent.get("/v1/catalog/nodes").body, |nodes| nodes.contains("\"two\""));
    let words = ["exec", "echo out; echo err >&2; exit 3"].map(str::to_owned);
    let output = real_consul::run(program, &words, &[("CONSUL_HTTP_ADDR", &agent.http())], "");
    let text = String::from_utf8_lossy(&output.stdout);
    for line in ["    one: out\n    one: err\n", "==> one: finished with exit code 3\n", "\n1 / 1 node(s) completed"] {
        assert!(text.contains(line), "{output:?}");
    }
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    assert_eq!(agent.get("/v1/kv/_rexec?recurse").status, 404);
}

#[test]
fn a_free_lock_is_acquired_however_short_the_timeout_is() {
    let dir = scratch();
    let agent = Agent::server(dir.path());
    let ours = Path::new(env!("CARGO_BIN_EXE_agent"));
    for holders in ["-n=1", "-n=2"] {
        let arguments = [holders, "-timeout=1ns", "l/one", "true"];
        assert_eq!(Contender::start(ours, &agent.http(), dir.path(), "holder", &arguments).code(), 0);
    }
}

/// `lock` with its child, which is a shell script.
struct Contender {
    process: Child,
    output: std::path::PathBuf,
}

impl Contender {
    fn start(program: &Path, address: &str, dir: &Path, name: &str, arguments: &[&str]) -> Self {
        let output = dir.join(name);
        let file = std::fs::File::create(&output).expect("a file");
        // Reset the signals to their defaults, because `lock` keeps ignoring those that the tests inherit as ignored,
        // as under `nohup`.
        let process = Command::new("env")
            .arg("--default-signal")
            .arg(program)
            .arg("lock")
            .args(arguments)
            .env("CONSUL_HTTP_ADDR", address)
            .stdin(Stdio::null())
            .stdout(file.try_clone().expect("a second handle"))
            .stderr(file)
            .spawn()
            .expect("lock starts");
        Self { process, output }
    }

    fn says(&self, text: &str) -> String {
        let read = || std::fs::read_to_string(&self.output).unwrap_or_default();
        eventually(text, read, |output| output.contains(text))
    }

    fn signal(&self, signal: Signal) {
        let pid = i32::try_from(self.process.id()).ok().and_then(Pid::from_raw).expect("a process");
        rustix::process::kill_process(pid, signal).expect("a signal is sent");
    }

    fn code(&mut self) -> i32 {
        let ended = eventually("the end of lock", || self.process.try_wait().expect("a child"), Option::is_some);
        let code = ended.and_then(|status| status.code());
        code.unwrap_or_else(|| panic!("{ended:?}, output: {:?}", std::fs::read_to_string(&self.output)))
    }
}

impl Drop for Contender {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn processes_below_the_child_of_lock_get_sigterm_and_the_grace_time() {
    let dir = scratch();
    let agent = registered_server(dir.path());
    let script = dir.path().join("job.sh");
    let text = "trap 'sleep 2; echo flushed; exit' TERM; echo in; while :; do sleep 0.1; done";
    std::fs::write(&script, text).expect("a script");
    let line = format!("sh -c 'sh {}; :'; :", script.display());
    let ours = Path::new(env!("CARGO_BIN_EXE_agent"));
    for signal in [Signal::TERM, Signal::HUP, Signal::USR1] {
        let name = format!("holder-{}", signal.as_raw());
        let mut holder = Contender::start(ours, &agent.http(), dir.path(), &name, &["l/one", &line]);
        holder.says("in\n");
        holder.signal(signal);
        assert_eq!(holder.code(), 0);
        holder.says("flushed\n");
    }
}

#[test]
fn a_job_ends_with_its_descendants_when_lock_or_its_supervisor_is_killed() {
    let dir = scratch();
    let agent = registered_server(dir.path());
    let ours = Path::new(env!("CARGO_BIN_EXE_agent"));
    let step = "sh -c 'echo $$ runs; exec sleep 100'";
    let jobs = [
        format!("{step} && echo second"),
        format!("(setsid {step} &); sleep 100"),
        format!("trap '' TERM; {step} && echo second"),
    ];
    let cases = jobs.iter().flat_map(|job| [(job, false), (job, true)]).enumerate();
    let killed = cases.map(|(number, (job, kills_supervisor))| {
        let name = format!("holder-{number}");
        let job = format!("echo $PPID supervises; {job}");
        let holder = Contender::start(ours, &agent.http(), dir.path(), &name, &[&name, &job]);
        let output = holder.says(" runs\n");
        let pid = |role: &str| output.lines().find_map(|line| Pid::from_raw(line.strip_suffix(role)?.parse().ok()?));
        if kills_supervisor {
            rustix::process::kill_process(pid(" supervises").expect("a process"), Signal::KILL).expect("killed");
        } else {
            holder.signal(Signal::KILL);
        }
        (holder, pid(" runs").expect("a process"))
    });
    for (holder, step) in killed.collect::<Vec<_>>() {
        // A process that has ended has no arguments, even before it is reaped.
        let arguments = || std::fs::read(format!("/proc/{}/cmdline", step.as_raw_nonzero())).unwrap_or_default();
        eventually("the end of the job's first step", arguments, Vec::is_empty);
        assert!(!holder.says("").contains("second"));
    }
}

#[test]
fn words_after_the_prefix_of_lock_belong_to_the_child() {
    let dir = scratch();
    let agent = registered_server(dir.path());
    let ours = Path::new(env!("CARGO_BIN_EXE_agent"));
    for (name, words, expected) in
        [("job", &["l/one", "echo", "ran", "-h"][..], "ran -h\n"), ("help", &["-h"], "Usage: ")]
    {
        let mut holder = Contender::start(ours, &agent.http(), dir.path(), name, words);
        assert_eq!(holder.code(), 0);
        holder.says(expected);
    }
}

#[test]
#[ignore = "needs a real Consul"]
fn the_real_command_takes_turns_at_our_agent() {
    let theirs = real_consul::program();
    let dir = scratch();
    let agent = registered_server(dir.path());
    let start = |name: &str, arguments: &[&str]| Contender::start(&theirs, &agent.http(), dir.path(), name, arguments);
    let mut holder = start("holder", &["l/one", "echo in; exec sleep 100"]);
    holder.says("in\n");
    assert_eq!(start("late", &["-timeout=100ms", "l/one", "true"]).code(), 1);
    let mut next = start("next", &["l/one", "echo next"]);
    holder.signal(Signal::TERM);
    assert_eq!((holder.code(), next.code()), (0, 0));
    next.says("next\n");
}

/// In this test the agent is Consul's, and so is one of the contenders.
#[test]
#[ignore = "needs a real Consul"]
fn both_programs_compete_for_one_lock() {
    let theirs = real_consul::program();
    let real = RealConsul::start(&theirs);
    let dir = scratch();
    let ours = Path::new(env!("CARGO_BIN_EXE_agent"));
    let start = |program: &Path, name: &str, arguments: &[&str]| {
        Contender::start(program, &real.address(), dir.path(), name, arguments)
    };
    let script = "echo in; sleep 100 | sleep 100";
    for (first, second) in [(ours, theirs.as_path()), (theirs.as_path(), ours)] {
        let mut holder = start(first, "holder", &["l/one", script]);
        holder.says("in\n");
        let mut late = start(second, "late", &["-timeout=100ms", "l/one", script]);
        assert_eq!(late.code(), 1);
        late.says("Shutdown triggered or timeout during lock acquisition\n");
        let mut next = start(second, "next", &["l/one", "echo next"]);
        holder.signal(Signal::TERM);
        assert_eq!((holder.code(), next.code()), (0, 0));
        next.says("next\n");
    }
    let mut slots = [("ours", ours), ("theirs", &theirs)]
        .map(|(name, program)| start(program, name, &["-n=2", "-name", name, "l/two", script]));
    slots.iter().for_each(|slot| drop(slot.says("in\n")));
    let mut third = start(ours, "third", &["-n=2", "l/two", "echo third"]);
    let mut other = start(ours, "other", &["-n=3", "l/two", "true"]);
    assert_eq!(other.code(), 1);
    other.says("Lock acquisition failed: semaphore limit conflict (lock: 2, local: 3)\n");
    slots[1].signal(Signal::INT);
    assert_eq!((slots[1].code(), third.code()), (0, 0));
    // A destroyed session ends the child, and the shell's children with it.
    let sessions: Value = serde_json::from_str(&real.http("/v1/session/list")).expect("sessions");
    // Find the session by its name, because Consul's `lock` leaves behind the session of a lock that it did not get.
    let session = sessions.as_array().and_then(|all| all.iter().find(|session| session["Name"] == "ours"));
    let session = session.and_then(|session| session["ID"].as_str()).expect("the session of the first slot");
    real.order(&format!("/v1/session/destroy/{session}"), "");
    assert_eq!(slots[0].code(), 0);
    slots[0].says("Error running handler: signal: terminated\n");
}

/// Starts a server, and waits until the leader has registered its node. No session can be created before.
fn registered_server(dir: &Path) -> Agent {
    let agent = Agent::server(dir);
    eventually("the node's own check", || agent.get("/v1/health/node/one").body, |body| body.contains("serfHealth"));
    agent
}
