//! The simulated hosts of a sequence: their agents' settings, processes, disks and logs.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read};
use std::net::UdpSocket;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use agent_launcher::{Answer, Host, Process, http_request_by_proxy, http_request_with, run_command};
use agent_simulator::{Disk, set_name};
use hickory_proto::op::{Edns, Message, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, RecordType};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::programs::{KEY_PREFIX, Key, SERVICE};
use crate::steps::{PRIMARY, SECONDARY, Step, datacenter_of, is_server, other_than};
use crate::{capacity, strict};

/// The token of agents, programs and the operator.
const TOKEN: &str = "6f1d2a9e-0000-4000-8000-000000000001";
/// An agent accepts this token without a server.
const RECOVERY_TOKEN: &str = "6f1d2a9e-0000-4000-8000-000000000002";
const GOSSIP_KEY: &str = "cg8StVXbQJ0gPvMd9o7yrg==";
const AGENT: &str = "127.0.0.1:8500";
/// No host has this address.
const DEAD_ADDRESS: &str = "10.0.0.1";
/// systemd's `TimeoutStopSec`.
const STOP_LIMIT: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(100);
const REQUEST_LIMIT: Duration = Duration::from_secs(3);
/// The size that DNS queries offer by EDNS. Without it, an answer has at most three addresses.
const DNS_PAYLOAD_BYTES: u16 = 1_232;
/// The unit in which the unused end of a log segment is recognised.
const BLOCK_BYTES: usize = 64 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Member,
    /// A server that the operator is replacing. Clients may still use it.
    Replaced,
    /// An agent that must have no effect on the cluster.
    Outsider,
}

pub(crate) struct Machine {
    pub host: Arc<Host>,
    pub role: Role,
    /// The settings that differ between agents.
    pub settings: Value,
    pub is_dev: bool,
    /// The data directory is the image of another host.
    pub is_copy: bool,
    /// The host is gone for good.
    pub is_retired: bool,
    pub process: Option<Process>,
    /// The operator has sent a signal that ends the process.
    pub is_stopping: bool,
    /// The process has had a full or a broken disk, for which it may exit.
    pub had_disk_fault: bool,
    /// The length of the log at the last start.
    log_start: usize,
}

impl Machine {
    pub(crate) fn disk(&self) -> Disk {
        let mut current = Disk::default();
        self.host.machine().change_disk(|disk| current = disk.clone());
        current
    }
}

pub(crate) struct Site {
    pub machines: BTreeMap<String, Machine>,
    /// Every host that has had an agent. One that an agent has moved away from may get another.
    hosts: BTreeMap<String, Arc<Host>>,
    /// The first step, with the options.
    pub form: Step,
    ids_total: u32,
}

pub(crate) fn address(name: &str) -> String {
    format!("10.0.{}.{}", name.as_bytes()[0], &name[1..])
}

pub(crate) fn data_dir(name: &str) -> PathBuf {
    PathBuf::from(format!("{name}.data"))
}

/// Sends a request to the agent on a host's loopback.
pub(crate) fn request(host: &Host, line: &str, body: &str) -> Option<Answer> {
    request_within(host, line, body, REQUEST_LIMIT).ok()
}

pub(crate) fn request_within(host: &Host, line: &str, body: &str, limit: Duration) -> io::Result<Answer> {
    request_as(TOKEN, host, line, body, limit)
}

/// Like [`request_within`], behind a proxy that keeps its connection to the agent when the caller has gone.
pub(crate) fn request_by_proxy(host: &Host, line: &str, body: &str, limit: Duration) -> io::Result<Answer> {
    host.within(|| http_request_by_proxy(AGENT, line, &token_header(TOKEN), body, limit))
}

fn token_header(token: &str) -> String {
    format!("X-Consul-Token: {token}\r\n")
}

fn request_as(token: &str, host: &Host, line: &str, body: &str, limit: Duration) -> io::Result<Answer> {
    host.within(|| http_request_with(AGENT, line, &token_header(token), body, limit))
}

/// Returns the body of a successful response.
pub(crate) fn value(host: &Host, line: &str, body: &str) -> Option<Value> {
    value_as(TOKEN, host, line, body)
}

fn value_as(token: &str, host: &Host, line: &str, body: &str) -> Option<Value> {
    let answer = request_as(token, host, line, body, REQUEST_LIMIT).ok().filter(|answer| answer.status == 200)?;
    Some(serde_json::from_str(&answer.body).unwrap_or_default())
}

/// Runs a command on a host, and returns whether it has succeeded.
pub(crate) fn command(host: &Host, line: &str) -> bool {
    host.within(|| command_here(line))
}

fn command_here(line: &str) -> bool {
    run_command(Path::new("."), line.split(' '), &[("CONSUL_HTTP_TOKEN", TOKEN)]).status.success()
}

/// Asks the agent on a host's loopback for the addresses of a service, by DNS. Also returns the response code.
pub(crate) fn resolve(host: &Host, service: &str, limit: Duration) -> io::Result<(ResponseCode, Vec<String>)> {
    let name = Name::from_ascii(format!("{service}.service.consul.")).expect("a valid name");
    let mut edns = Edns::new();
    edns.set_max_payload(DNS_PAYLOAD_BYTES);
    let mut query = Message::query();
    query.add_query(Query::query(name, RecordType::A));
    query.set_edns(edns);
    let mut bytes = [0; DNS_PAYLOAD_BYTES as usize];
    let socket = host.within(|| UdpSocket::bind("127.0.0.1:0"))?;
    socket.set_read_timeout(Some(limit))?;
    socket.connect("127.0.0.1:8600")?;
    socket.send(&query.to_vec().expect("a valid query"))?;
    let length = socket.recv(&mut bytes)?;
    let response = Message::from_vec(&bytes[..length]).expect("a DNS message");
    let addresses = response.answers.iter().filter_map(|record| match &record.data {
        RData::A(ip) => Some(ip.to_string()),
        _ => None,
    });
    Ok((response.metadata.response_code, addresses.collect()))
}

impl Site {
    pub(crate) fn new(form: Step) -> Self {
        let site = Self { machines: BTreeMap::new(), hosts: BTreeMap::new(), form, ids_total: 0 };
        if site.form.has("secured") {
            site.command("", "tls ca create");
            for role in ["-server -dc fra", "-client -dc fra", "-server -dc sin", "-client -dc sin"] {
                site.command("", &format!("tls cert create {role}"));
            }
        }
        site
    }

    /// Runs a [`command`] on a host, or on that of the operator if the name is unknown.
    pub(crate) fn command(&self, name: &str, line: &str) -> bool {
        self.machines.get(name).map_or_else(|| command_here(line), |machine| command(&machine.host, line))
    }

    pub(crate) fn new_id(&mut self) -> String {
        self.ids_total += 1;
        format!("{:08x}-0000-4000-8000-000000000000", self.ids_total)
    }

    /// Adds a host with a stopped agent, or gives the agent of a known host new settings.
    pub(crate) fn install(&mut self, name: &str, role: Role) -> &mut Machine {
        let mut settings = json!({ "node_name": name, "server": is_server(name) });
        if self.form.has("fixed-ids") {
            settings["node_id"] = self.new_id().into();
        }
        let had_disk_fault = self.machines.get(name).is_some_and(|old| old.had_disk_fault);
        self.machines.remove(name);
        let host =
            self.hosts.entry(name.to_owned()).or_insert_with(|| Arc::new(Host::simulated(address(name)))).clone();
        capacity::equip(host.machine(), name, &self.form);
        if self.form.has("firewall") && !is_server(name) {
            host.machine().reject_tcp(8301);
        }
        let machine = Machine {
            host,
            role,
            settings,
            is_dev: false,
            is_copy: false,
            is_retired: false,
            process: None,
            is_stopping: false,
            had_disk_fault,
            log_start: 0,
        };
        self.machines.entry(name.to_owned()).or_insert(machine)
    }

    pub(crate) fn machine(&mut self, name: &str) -> &mut Machine {
        self.machines.get_mut(name).expect("a known host")
    }

    pub(crate) fn with_role(&self, role: Role) -> Vec<String> {
        self.machines.iter().filter(|(_, machine)| machine.role == role).map(|(name, _)| name.clone()).collect()
    }

    /// Returns the servers that belong to the cluster of a datacenter.
    pub(crate) fn servers(&self, datacenter: &str) -> Vec<String> {
        let is_wanted = |name: &String| is_server(name) && datacenter_of(name) == datacenter;
        self.with_role(Role::Member).into_iter().filter(is_wanted).collect()
    }

    pub(crate) fn value(&self, name: &str, line: &str, body: &str) -> Option<Value> {
        let is_recovery = line.contains("/v1/agent/") && !self.form.has("no-recovery");
        value_as(if is_recovery { RECOVERY_TOKEN } else { TOKEN }, &self.machines[name].host, line, body)
    }

    pub(crate) fn is_running(&mut self, name: &str) -> bool {
        self.machine(name).process.as_mut().is_some_and(|process| process.try_wait().is_none())
    }

    /// Starts an agent unless it runs. Waits for one that is stopping, as systemd does.
    pub(crate) fn start(&mut self, name: &str) {
        if self.machine(name).is_retired || !self.has_stopped(name) {
            return;
        }
        self.publish_names();
        let file = format!("{name}.json");
        fs::write(&file, self.config(name).to_string()).expect("a file");
        let log_start = self.whole_log(name).len();
        // With a terminal, SIGINT is Ctrl-C. The agents of a strict run are services.
        let terminal = (!self.form.has("strict")).then_some(("TERM", "dumb"));
        let machine = self.machine(name);
        let mut arguments = vec![format!("-config-file={file}")];
        arguments.extend(machine.is_dev.then(|| "-dev".to_owned()));
        machine.host.machine().power_on();
        let log = format!("{name}.log");
        machine.process = Some(machine.host.within(|| Process::start(&arguments, terminal.as_slice(), log.as_ref())));
        machine.is_stopping = false;
        machine.log_start = log_start;
    }

    pub(crate) fn signal(&mut self, name: &str, signal: Signal) {
        if self.is_running(name) {
            let machine = self.machine(name);
            machine.is_stopping |= ![Signal::STOP, Signal::CONT].contains(&signal);
            machine.process.iter().for_each(|process| process.signal(signal));
        }
    }

    /// Returns whether the agent is down, after waiting for one that is stopping.
    pub(crate) fn has_stopped(&mut self, name: &str) -> bool {
        if self.machine(name).is_stopping {
            self.signal(name, Signal::CONT);
            for _ in 0..STOP_LIMIT.div_duration_f32(POLL) as u32 {
                if !self.is_running(name) {
                    break;
                }
                sleep(POLL);
            }
            self.signal(name, Signal::KILL);
        }
        !self.is_running(name)
    }

    /// Returns the addresses of the current members that an agent joins, as configuration management writes them.
    fn join_addresses(&self, datacenter: &str, without: &str) -> Vec<String> {
        let is_joined = |host: &&String| {
            datacenter_of(host) == datacenter && *host != without && (is_server(host) || self.form.has("join-clients"))
        };
        let dead = self.form.has("dead-join").then(|| DEAD_ADDRESS.to_owned());
        dead.into_iter().chain(self.with_role(Role::Member).iter().filter(is_joined).map(|it| address(it))).collect()
    }

    /// Updates the name that stands for the join addresses of each datacenter.
    pub(crate) fn publish_names(&self) {
        for datacenter in [PRIMARY, SECONDARY] {
            set_name(&format!("{datacenter}.test"), self.join_addresses(datacenter, ""));
        }
    }

    /// Whether the agent runs with other join addresses than it would get now.
    pub(crate) fn has_stale_joins(&self, name: &str) -> bool {
        written_joins(name).is_some_and(|written| written != self.config(name)["retry_join"])
    }

    /// Whether the agent runs with stale join addresses, none of which has a server now.
    pub(crate) fn joins_no_server(&self, name: &str) -> bool {
        let written = written_joins(name).unwrap_or_default();
        let is_joined = |server: &String| written.as_array().into_iter().flatten().any(|it| *it == address(server));
        self.has_stale_joins(name) && !self.servers(datacenter_of(name)).iter().any(is_joined)
    }

    fn config(&self, name: &str) -> Value {
        let machine = &self.machines[name];
        let datacenter = datacenter_of(name);
        let joins = if self.form.has("no-join") && self.servers(datacenter).first().is_some_and(|first| first == name) {
            Vec::new()
        } else if self.form.has("join-name") {
            vec![format!("{datacenter}.test")]
        } else {
            self.join_addresses(datacenter, name)
        };
        let mut config = json!({
            "datacenter": datacenter,
            "primary_datacenter": PRIMARY,
            "bind_addr": address(name),
            "retry_join": joins,
        });
        if !machine.is_dev {
            config["data_dir"] = json!(data_dir(name));
        }
        if self.form.has("short-log") {
            config["raft_snapshot_threshold"] = 20.into();
            config["raft_snapshot_interval"] = "1s".into();
            config["raft_trailing_logs"] = 5.into();
        }
        if !is_server(name) {
            config["service"] = json!({ "name": SERVICE, "port": 80 });
        } else if machine.role == Role::Member {
            config["retry_join_wan"] =
                self.servers(other_than(datacenter)).iter().map(|server| address(server)).collect();
        }
        let recovery_token = (!self.form.has("no-recovery")).then_some(RECOVERY_TOKEN);
        let is_server = machine.settings["server"] == true;
        let security = self.form.has("secured").then(|| security(datacenter, is_server, recovery_token));
        let strict = self.form.has("strict").then(strict::settings);
        for part in security.iter().chain(&strict).chain([&machine.settings]) {
            config.as_object_mut().expect("an object").extend(part.as_object().expect("an object").clone());
        }
        config.as_object_mut().expect("an object").retain(|_, value| !value.is_null());
        config
    }

    pub(crate) fn whole_log(&self, name: &str) -> String {
        fs::read_to_string(format!("{name}.log")).unwrap_or_default()
    }

    /// Returns the log since the last start.
    pub(crate) fn log(&self, name: &str) -> String {
        self.whole_log(name).split_off(self.machines[name].log_start)
    }

    /// Returns whether the agent has begun to leave since its last start.
    pub(crate) fn has_begun_leave(&self, name: &str) -> bool {
        self.log(name).contains("starting leave")
    }

    /// Returns the node ID, unless the agent has none yet.
    pub(crate) fn node_id(&self, name: &str) -> Option<String> {
        let configured = self.machines[name].settings["node_id"].as_str().map(str::to_owned);
        configured.or_else(|| fs::read_to_string(data_dir(name).join("node-id")).ok().map(|id| id.trim().to_owned()))
    }
}

/// Returns the `retry_join` of an agent's last start.
fn written_joins(name: &str) -> Option<Value> {
    let mut config: Value = serde_json::from_str(&fs::read_to_string(format!("{name}.json")).ok()?).ok()?;
    Some(config["retry_join"].take())
}

/// ACLs that deny, verified TLS and a gossip key.
fn security(datacenter: &str, is_server: bool, recovery_token: Option<&str>) -> Value {
    let role = if is_server { "server" } else { "client" };
    let mut tokens = json!({ "agent_recovery": recovery_token.unwrap_or_default() });
    for purpose in ["initial_management", "agent", "config_file_service_registration", "dns", "replication"] {
        tokens[purpose] = TOKEN.into();
    }
    json!({
        "encrypt": GOSSIP_KEY,
        "acl": { "enabled": true, "default_policy": "deny", "enable_token_replication": true, "tokens": tokens },
        "ca_file": "consul-agent-ca.pem",
        "cert_file": format!("{datacenter}-{role}-consul-0.pem"),
        "key_file": format!("{datacenter}-{role}-consul-0-key.pem"),
        "verify_incoming": true,
        "verify_outgoing": true,
        "verify_server_hostname": true,
    })
}

/// Returns the programs' keys in the Raft log and the snapshots of a data directory. It reads the files, so it neither
/// takes time nor needs the server to answer.
pub(crate) fn keys_on_disk(directory: &Path) -> BTreeSet<Key> {
    keys_in_raft_data(&directory.join("raft"))
}

/// Returns the programs' keys in the Raft data that a server has set aside.
pub(crate) fn keys_set_aside(directory: &Path) -> BTreeSet<Key> {
    let folders = fs::read_dir(directory.join("raft/set-aside")).into_iter().flatten().flatten();
    folders.flat_map(|folder| keys_in_raft_data(&folder.path())).collect()
}

fn keys_in_raft_data(directory: &Path) -> BTreeSet<Key> {
    let folders = ["log", "snapshots"].map(|folder| fs::read_dir(directory.join(folder)));
    let files = folders.into_iter().flatten().flatten().flatten();
    let texts: Vec<_> = files.map(|file| String::from_utf8_lossy(&used_part(&file.path())).into_owned()).collect();
    texts.iter().flat_map(|text| text.split(KEY_PREFIX).skip(1)).filter_map(Key::parse).collect()
}

/// Returns the cluster ID in a host's data directory.
pub(crate) fn cluster_of(host: &str) -> Option<Vec<u8>> {
    fs::read(data_dir(host).join("cluster-id")).ok()
}

/// Reads a file up to its first block of zeros.
fn used_part(path: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    let Ok(file) = File::open(path) else { return bytes };
    while (&file).take(BLOCK_BYTES as u64).read_to_end(&mut bytes).is_ok_and(|length| length == BLOCK_BYTES)
        && !bytes.ends_with(&[0; BLOCK_BYTES])
    {}
    bytes
}

pub(crate) fn remove_directory(path: &Path) {
    if path.exists() {
        fs::remove_dir_all(path).expect("the directory is removed");
    }
}

/// Replaces a directory by a copy of another one, or removes it if the other does not exist.
pub(crate) fn copy_directory(from: &Path, to: &Path) {
    remove_directory(to);
    let Ok(entries) = fs::read_dir(from) else { return };
    fs::create_dir(to).expect("a directory");
    for entry in entries.flatten() {
        let copy = to.join(entry.file_name());
        let metadata = entry.metadata().expect("a file or a directory");
        if metadata.is_dir() {
            copy_directory(&entry.path(), &copy);
        } else {
            fs::write(&copy, used_part(&entry.path())).expect("a file");
            File::options().write(true).open(&copy).and_then(|file| file.set_len(metadata.len())).expect("a file");
        }
    }
}
