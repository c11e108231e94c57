//! The step `await`: the operator ends the faults and starts all members, and the cluster must serve again.
//!
//! If it does not, the operator follows the advice in the agents' logs. Where advice leaves a choice between two
//! clusters, the operator knows which one is meant.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::Duration;
use std::{fmt, fs};

use rustix::process::Signal;
use serde_json::Value;

use crate::judge::{self, Failure, Kind};
use crate::perform::Run;
use crate::programs::{KEY_PREFIX, Key, SERVICE, Seen};
use crate::site::{Role, address, cluster_of, data_dir, keys_on_disk, remove_directory, request, resolve};
use crate::steps::{PRIMARY, SECONDARY, datacenter_of, is_server, other_than};

/// The time in which everything must serve again. The longest wait on the way is anti-entropy's minute.
const RECOVERY_LIMIT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_secs(1);
/// The operator repeats the joins of a procedure after this many polls.
const POLLS_BETWEEN_JOINS: usize = 10;
const ADVICE_ROUNDS_MAX: usize = 5;
/// The end of the advice for a damaged log or snapshot. It excuses nothing, since no fault here may cause such damage.
const DAMAGE: &str = "and let it join again";

/// The first thing that does not serve.
struct Obstacle {
    host: String,
    lack: String,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.host, self.lack)
    }
}

fn require(holds: bool, host: &str, lack: &str) -> Result<(), Obstacle> {
    if holds { Ok(()) } else { Err(Obstacle { host: host.to_owned(), lack: lack.to_owned() }) }
}

/// A next step that an agent logs with a documented refusal.
struct Advice {
    name: &'static str,
    /// A part of the log line.
    text: &'static str,
    /// Carries the advice out, given the host that logged it and the line.
    follow: fn(&mut Run, &str, &str),
}

/// The operator tries the advice that destroys least first.
const ADVICE: [Advice; 13] = [
    Advice { name: "start without the snapshot", text: "cannot start from", follow: start_without_snapshot },
    Advice { name: "join", text: "no server of this client answers, and it does not", follow: join_clients },
    Advice { name: "delete cluster-id", text: "if a firewall stops that", follow: forget_cluster },
    Advice { name: "old node ID", text: "give it -node-id=", follow: restore_node_id },
    Advice { name: "correct peers.json", text: "Correct that file", follow: recover_with_peers },
    Advice { name: "stop the copy", text: "stop the copy", follow: replace_cluster },
    Advice { name: "correct retry_join", text: "and restart this client", follow: restart_client },
    Advice { name: "stop the old cluster", text: "stop all servers of the old one", follow: replace_cluster },
    Advice {
        name: "move the data aside",
        text: "move the contents of its data directory aside",
        follow: move_data_aside,
    },
    Advice { name: "move the data aside", text: "run `agent data set-aside` on each", follow: move_data_aside },
    Advice { name: "empty this server", text: "with an empty data directory", follow: empty_server },
    Advice { name: "peers.json", text: "recover with raft/peers.json", follow: recover_with_peers },
    Advice { name: "bootstrap again", text: "start the new ones again with bootstrap_expect", follow: bootstrap_again },
];

fn start_without_snapshot(run: &mut Run, host: &str, _: &str) {
    run.has_unused_snapshot = true;
    for server in run.site.servers(datacenter_of(host)) {
        run.site.machine(&server).settings["bootstrap_snapshot"].take();
        run.start(&server);
    }
}

fn join_clients(run: &mut Run, _: &str, _: &str) {
    run.needs_joins = true;
}

/// Does so at each client that is not in the cluster that is meant.
fn forget_cluster(run: &mut Run, _: &str, _: &str) {
    for client in run.site.with_role(Role::Member).into_iter().filter(|host| !is_server(host)) {
        if cluster_of(&client) != cluster_of(&servers_with_data(run, datacenter_of(&client))[0]) {
            run.halt(&client, Signal::KILL);
            // The client may never have had a cluster.
            let _ = fs::remove_file(data_dir(&client).join("cluster-id"));
            run.start(&client);
        }
    }
}

fn restore_node_id(run: &mut Run, host: &str, line: &str) {
    let id = line.split("give it -node-id=").nth(1).and_then(|rest| rest.split(',').next());
    run.site.machine(host).settings["node_id"] = id.into();
    run.halt(host, Signal::TERM);
    run.start(host);
}

/// Returns the servers that have the oldest writes, or all if none has data. Writes that the operator gave up by
/// replacing the servers do not count, although an image may bring them back. If these servers are of several clusters,
/// it prefers one without former servers, and then the one with the newest write.
fn servers_with_data(run: &Run, datacenter: &str) -> Vec<String> {
    let is_wanted = |key: &Key| !run.forfeits[datacenter].keys.get(key).is_some_and(|it| it.is_replacement());
    let oldest = |server: &String| keys_on_disk(&data_dir(server)).into_iter().find(is_wanted);
    let mut servers = run.site.servers(datacenter);
    let oldest_of_all = servers.iter().filter_map(oldest).min();
    servers.retain(|server| oldest(server) == oldest_of_all);
    let former = [Role::Outsider, Role::Replaced].map(|role| run.site.with_role(role)).concat();
    let former: Vec<_> = former.iter().filter(|host| is_server(host)).filter_map(|host| cluster_of(host)).collect();
    let rank = |server: &String| {
        let cluster = cluster_of(server)?;
        Some((!former.contains(&cluster), keys_on_disk(&data_dir(server)).last().copied(), cluster))
    };
    let meant = servers.iter().filter_map(rank).max().map(|(.., cluster)| cluster);
    servers.retain(|server| cluster_of(server).is_none_or(|cluster| Some(cluster) == meant));
    servers
}

fn restart_client(run: &mut Run, _: &str, _: &str) {
    run.correct_join_addresses();
}

fn replace_cluster(run: &mut Run, _: &str, _: &str) {
    for host in [Role::Replaced, Role::Outsider].map(|role| run.site.with_role(role)).concat() {
        run.halt(&host, Signal::KILL);
    }
    run.needs_joins = true;
}

/// Empties the server that has logged the advice and stopped. Between two clusters, it empties the servers of the one
/// that lacks the oldest writes.
fn move_data_aside(run: &mut Run, host: &str, _: &str) {
    let mut emptied = vec![host.to_owned()];
    if run.site.is_running(host) {
        let kept = servers_with_data(run, datacenter_of(host));
        emptied = run.site.servers(datacenter_of(host));
        emptied.retain(|server| !kept.contains(server));
    }
    for server in emptied {
        run.note(format_args!("  moves the data of {server} aside"));
        run.halt(&server, Signal::KILL);
        remove_directory(&data_dir(&server));
        run.site.machine(&server).settings["bootstrap"].take();
        run.needs_joins = true;
        run.start(&server);
    }
}

fn empty_server(run: &mut Run, host: &str, line: &str) {
    run.halt(host, Signal::KILL);
    move_data_aside(run, host, line);
}

fn bootstrap_again(run: &mut Run, host: &str, line: &str) {
    let servers = run.site.servers(datacenter_of(host));
    if servers.iter().all(|server| keys_on_disk(&data_dir(server)).is_empty()) {
        replace_cluster(run, host, line);
        let snapshot_of = |server: &String| run.site.machines[server].settings["bootstrap_snapshot"].as_str();
        let snapshot = servers.iter().find_map(snapshot_of).map(str::to_owned);
        run.replace_servers(&Vec::from_iter(servers.iter().map(String::as_str)), snapshot.as_deref());
    }
}

fn recover_with_peers(run: &mut Run, host: &str, line: &str) {
    let servers = run.site.servers(datacenter_of(host));
    if servers.iter().all(|server| keys_on_disk(&data_dir(server)).is_empty()) {
        // There is nothing to recover.
        return bootstrap_again(run, host, line);
    }
    servers.iter().for_each(|server| run.halt(server, Signal::TERM));
    run.write_peers(&Vec::from_iter(servers.iter().map(String::as_str)));
    servers.iter().for_each(|server| run.start(server));
}

impl Run {
    pub(crate) fn recover(&mut self) -> Result<(), Failure> {
        self.heal();
        for host in self.site.with_role(Role::Member) {
            self.start_if_stopped_for_a_reason(&host);
        }
        let mut followed = Vec::new();
        let mut uses_replaced = false;
        while let Err(obstacle) = self.await_service() {
            self.note(format_args!("  {obstacle}"));
            // A client stays with a replaced server that answers, and only a `join` tells the operator so. That server
            // may also have added the new ones, and then its faults count.
            if !uses_replaced && self.is_replaced_server_in_use() {
                uses_replaced = true;
                self.needs_joins = true;
                self.heal_all_but(&[]);
                continue;
            }
            let may_follow = followed.len() < ADVICE_ROUNDS_MAX;
            let Some((advice, host, line)) = self.find_advice(&followed).filter(|_| may_follow) else {
                self.judge_responses()?;
                return Err(Failure { kind: Kind::NoRecovery, text: obstacle.to_string() });
            };
            self.note(format_args!("  follows the advice of {host}: {line}"));
            (advice.follow)(self, &host, &line);
            self.followed.insert(advice.name);
            // An emptied server may have joined the old cluster again before that was stopped.
            followed.retain(|(name, _)| advice.name != "stop the old cluster" || *name != "move the data aside");
            followed.push((advice.name, host));
        }
        self.note("  everything serves");
        self.restore_unused_snapshot()?;
        // The manual's last step of a replacement.
        if !self.site.with_role(Role::Replaced).is_empty() {
            self.correct_join_addresses();
            self.await_service().map_err(|it| Failure { kind: Kind::NoRecovery, text: it.to_string() })?;
        }
        self.bring_back_lost_servers()?;
        self.finish_replacements();
        self.judge_writes()?;
        self.judge_responses()?;
        self.out_of_reach.clear();
        self.has_started_cold = false;
        self.removable.clear();
        Ok(())
    }

    /// Follows the last advice of a server that has met a running cluster in place of starting one from the snapshot, if
    /// that cluster lacks its keys. Consul needs this command in every restore.
    fn restore_unused_snapshot(&mut self) -> Result<(), Failure> {
        if !std::mem::take(&mut self.has_unused_snapshot) {
            return Ok(());
        }
        let server = self.site.servers(PRIMARY).remove(0);
        if self.keys(&server, "consistent").is_none_or(|stored| self.restored.is_subset(&stored)) {
            return Ok(());
        }
        self.note("  restores the snapshot that was not used");
        self.restore_in_place(&server);
        self.followed.insert("snapshot restore");
        self.await_service().map_err(|it| Failure { kind: Kind::NoRecovery, text: it.to_string() })
    }

    fn is_replaced_server_in_use(&self) -> bool {
        let replaced: Vec<String> = self.site.with_role(Role::Replaced).iter().map(|host| address(host)).collect();
        let is_replaced = |member: &Value| member["Status"] == 1 && replaced.iter().any(|it| member["Addr"] == *it);
        let members_at = |client: &String| self.site.value(client, "GET /v1/agent/members", "");
        let mut clients = self.site.with_role(Role::Member).into_iter().filter(|host| !is_server(host));
        // Without a leader, a client may be unable to resolve the token.
        let uses_one =
            |client| members_at(&client).is_none_or(|all| all.as_array().into_iter().flatten().any(is_replaced));
        !replaced.is_empty() && clients.any(uses_one)
    }

    fn correct_join_addresses(&mut self) {
        for host in self.site.with_role(Role::Member) {
            if !is_server(&host) && self.site.has_stale_joins(&host) {
                self.halt(&host, Signal::TERM);
                self.start(&host);
            }
        }
    }

    /// Starts an agent that the operator has stopped, or whose disk has failed. Any other exit needs advice.
    fn start_if_stopped_for_a_reason(&mut self, host: &str) {
        let machine = self.site.machine(host);
        if machine.process.is_none() || machine.is_stopping {
            self.start(host);
        } else if machine.had_disk_fault && !self.site.is_running(host) {
            self.site.machine(host).had_disk_fault = false;
            self.start(host);
        }
    }

    /// Returns the first advice that has not been followed yet, with the member that logged it and the line.
    fn find_advice(&mut self, followed: &[(&str, String)]) -> Option<(&'static Advice, String, String)> {
        let mut members = self.site.with_role(Role::Member);
        let exited: Vec<_> = members.iter().filter(|host| !self.site.is_running(host)).cloned().collect();
        let has_exited = !exited.is_empty();
        if has_exited {
            members = exited;
        }
        let is_new = |advice: &Advice, host: &str| {
            !followed.iter().any(|(name, other)| *name == advice.name && (other == host || !has_exited))
        };
        let pairs = ADVICE.iter().flat_map(|advice| members.iter().map(move |host| (advice, host)));
        pairs.filter(|(advice, host)| is_new(advice, host)).find_map(|(advice, host)| {
            let applies = match advice.name {
                // Consul's client, too, is stranded for good once the servers have moved from all its join addresses.
                "correct retry_join" if !self.may_need_advice => self.site.joins_no_server(host),
                "correct retry_join" => self.site.has_stale_joins(host),
                "delete cluster-id" => self.site.form.has("firewall"),
                _ => self.may_need_advice,
            };
            if !applies {
                return None;
            }
            let line = self
                .site
                .log(host)
                .lines()
                .rfind(|line| line.contains(advice.text) && !line.contains(DAMAGE))?
                .to_owned();
            Some((advice, host.clone(), line))
        })
    }

    /// Waits until everything serves. The error is what did not at the end of the limit.
    fn await_service(&mut self) -> Result<(), Obstacle> {
        let deadline = self.programs.now() + RECOVERY_LIMIT;
        for poll in 1.. {
            sleep(POLL);
            for host in self.site.with_role(Role::Member) {
                self.start_if_stopped_for_a_reason(&host);
                if !self.site.is_running(&host) {
                    let log = self.site.log(&host);
                    let error = log.lines().rfind(|line| line.contains("[ERROR]")).or(log.lines().last());
                    return Err(Obstacle { host, lack: format!("has exited: {}", error.unwrap_or_default()) });
                }
            }
            if self.needs_joins && poll % POLLS_BETWEEN_JOINS == 1 {
                self.join_all();
            }
            match self.check_service() {
                Err(_) if self.programs.now() < deadline => {}
                result => return result,
            }
        }
        unreachable!("the deadline ends the loop")
    }

    /// Joins a server of each datacenter to its other members, and to the primary datacenter. That server has the data,
    /// since a `join` moves a client also to a wiped server that has founded a cluster of its own.
    fn join_all(&mut self) {
        for host in self.site.with_role(Role::Member) {
            let first = servers_with_data(self, datacenter_of(&host)).remove(0);
            if first != host {
                let is_behind_firewall = self.site.form.has("firewall") && !is_server(&host);
                if is_behind_firewall { self.join(&host, &first, "") } else { self.join(&first, &host, "") }
            } else if datacenter_of(&host) == SECONDARY {
                self.site.servers(PRIMARY).iter().for_each(|server| self.join(&host, server, "?wan=1"));
            }
        }
    }

    fn check_service(&self) -> Result<(), Obstacle> {
        let members = self.site.with_role(Role::Member);
        let rpc_address = |host: &str| format!("{}:8300", address(host));
        for host in &members {
            // A server that `peers.json` left out may have been added again.
            let mut servers = self.site.machines.keys().filter(|server| !server.starts_with('x'));
            let leader = self.site.value(host, "GET /v1/status/leader", "").unwrap_or_default();
            require(servers.any(|server| leader == rpc_address(server)), host, "names no member as leader")?;
        }
        for server in members.iter().filter(|host| is_server(host)) {
            let first = &self.site.servers(datacenter_of(server))[0];
            let raft = self.site.value(first, "GET /v1/operator/raft/configuration", "").unwrap_or_default();
            let mut entries = raft["Servers"].as_array().into_iter().flatten();
            let may_stand_by = self.site.machines[server].settings["bootstrap_expect"] == 1;
            require(
                entries.any(|it| it["Address"] == rpc_address(server) && (it["Voter"] == true || may_stand_by)),
                server,
                "has no vote",
            )?;
        }
        let mark = self.programs.now().as_millis().to_string();
        for host in &members {
            require(
                self.site.value(host, "PUT /v1/kv/mark", &format!("\"{mark} {host}\"")).is_some(),
                host,
                "takes no write",
            )?;
            let first = &self.site.servers(datacenter_of(host))[0];
            let read = self.site.value(first, "GET /v1/kv/mark?consistent&raw", "").unwrap_or_default();
            require(read == format!("{mark} {host}"), host, &format!("writes to another cluster than {first}"))?;
            require(is_server(host) || self.resolves_itself(host), host, "is not in the DNS answer for its service")?;
            if !self.site.servers(SECONDARY).is_empty() {
                let other = other_than(datacenter_of(host));
                let forwarded = self.site.value(host, &format!("PUT /v1/kv/forwarded?dc={other}"), "");
                require(forwarded.is_some(), host, "does not reach the other datacenter")?;
            }
        }
        Ok(())
    }

    fn resolves_itself(&self, client: &str) -> bool {
        let resolved = resolve(&self.site.machines[client].host, SERVICE, POLL);
        resolved.is_ok_and(|(_, addresses)| addresses.contains(&address(client)))
    }

    /// From now on, the replaced servers are outsiders. Their writes are given up, unless the restored snapshot has
    /// them.
    fn finish_replacements(&mut self) {
        for host in self.site.with_role(Role::Replaced) {
            self.forfeit_abandoned(&host);
            self.site.machine(&host).role = Role::Outsider;
        }
        for machine in self.site.machines.values_mut() {
            machine.settings["bootstrap_snapshot"].take();
        }
        self.restored.clear();
        self.left_out.clear();
        self.needs_joins = false;
        self.is_disturbed = false;
        self.may_need_advice = false;
        self.disks_lost = 0;
        let now = self.programs.now();
        let periods = self.forfeits.values_mut().flat_map(|forfeits| &mut forfeits.periods);
        periods.for_each(|(period, _)| period.end = period.end.min(now));
    }

    /// Returns the programs' keys as an agent lists them.
    pub(crate) fn keys(&self, host: &str, mode: &str) -> Option<BTreeSet<Key>> {
        let answer = request(&self.site.machines[host].host, &format!("GET /v1/kv/{KEY_PREFIX}?keys&{mode}"), "")?;
        let keys = answer.body.split(KEY_PREFIX).skip(1).filter_map(Key::parse);
        [200, 404].contains(&answer.status).then(|| keys.collect())
    }

    fn judge_responses(&self) -> Result<(), Failure> {
        for host in self.site.machines.keys() {
            if let Some(line) = self.site.whole_log(host).lines().find(|line| line.contains("state differs")) {
                return Err(Failure { kind: Kind::Diverged, text: format!("{host}: {line}") });
            }
        }
        let mut history = self.programs.history();
        // As in Consul, a new leader removes the nodes that it has not seen alive since its start.
        let is_out_of_reach = |client: &str| self.site.form.has("firewall") || self.out_of_reach.contains(client);
        let is_excused = |seen: &Seen| {
            self.removable.contains(&seen.client) || (self.has_started_cold && is_out_of_reach(seen.client.as_str()))
        };
        history.unlisted.retain(|seen| !is_excused(seen));
        self.forfeits.iter().try_for_each(|(datacenter, forfeits)| judge::responses(&history, datacenter, forfeits))
    }

    fn judge_writes(&mut self) -> Result<(), Failure> {
        for (datacenter, forfeits) in &self.forfeits {
            let Some(server) = self.site.servers(datacenter).into_iter().next() else { continue };
            let read_at = self.programs.now();
            let no_read = || Failure { kind: Kind::NoRecovery, text: format!("{server} has stopped serving again") };
            let stored = self.keys(&server, "consistent").ok_or_else(no_read)?;
            self.excused.extend(judge::writes(&self.programs.history(), datacenter, forfeits, &stored, read_at)?);
            self.late_writes.insert(datacenter, self.impatient.judge(&self.site.machines[&server].host)?);
        }
        Ok(())
    }
}
