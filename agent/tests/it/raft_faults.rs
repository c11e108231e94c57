//! Raft under chosen faults of links, disks and clocks, with the longest pause of writes that each may cause. The
//! nemesis draws such faults at random.

use std::thread::sleep;
use std::time::{Duration, Instant};

use agent_simulator::{Disk, Link};
use rustix::process::Signal;

use crate::recovery::{has, id, write};
use crate::support::{Agent, Answer, Cluster, Lan, eventually, simulate};

const SETTINGS: &str = r#"-hcl=
    performance { raft_multiplier = 1 } autopilot { cleanup_dead_servers = false }
    raft_snapshot_threshold = 10 raft_snapshot_interval = "1s" raft_trailing_logs = 2"#;

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

#[expect(clippy::disallowed_methods, reason = "the simulated clock")]
fn timed<T>(act: impl FnOnce() -> T) -> (T, Duration) {
    let start = Instant::now();
    (act(), start.elapsed())
}

/// A formed cluster. The methods number its servers from the first leader, which is 0.
struct Servers {
    lan: Lan,
    cluster: Cluster,
    leader: usize,
}

impl Servers {
    fn form(count: usize) -> Self {
        let lan = Lan::new(count);
        let cluster = Cluster::launch_on_with(&lan, &[SETTINGS]);
        let leader = cluster.leader(None);
        (0..count).for_each(|at| cluster.wait_for_voters(at, count));
        Self { lan, cluster, leader }
    }

    fn position(&self, server: usize) -> usize {
        (self.leader + server) % self.lan.hosts.len()
    }

    fn agent(&self, server: usize) -> &Agent {
        &self.cluster.servers[self.position(server)]
    }

    fn machine(&self, server: usize) -> agent_simulator::Host {
        self.lan.hosts[self.position(server)].machine()
    }

    fn change_link(&self, (one, other): (usize, usize), change: impl Fn(&mut Link)) {
        self.lan.change_link(self.position(one), self.position(other), change);
    }

    fn set_hanging(&self, server: usize, hangs: bool) {
        self.machine(server).change_disk(|disk| disk.hangs = hangs);
    }

    fn slow_down(&self, round_trip: Duration, sync: Duration) {
        self.lan.worsen(0.0, round_trip / 2);
        self.lan.hosts.iter().for_each(|host| host.machine().change_disk(|disk| disk.sync_time = sync..=sync));
    }

    fn term(&self, server: usize) -> String {
        self.agent(server).get("/v1/agent/self").json()["Stats"]["raft"]["term"].as_str().expect("a term").to_owned()
    }

    fn transfer(&self, from: usize, to: usize) -> Answer {
        let target = id(&self.cluster, self.position(to));
        self.agent(from).post(&format!("/v1/operator/raft/transfer-leader?id={}", target.trim()))
    }

    /// Writes at a server for some seconds.
    #[track_caller]
    fn keep_writing(&self, server: usize, pause_max: Duration) {
        for _ in 0..8 {
            let ((), pause) = timed(|| write(self.agent(server), "steady", 1));
            assert!(pause <= pause_max, "a write took {pause:?}:\n{}", self.agent(server).log());
            sleep(ms(400));
        }
    }
}

/// The time for a leader to step down, two elections and a write.
fn pause_max(round_trip: Duration, sync: Duration) -> Duration {
    ms(4_000) + 20 * round_trip + 10 * sync
}

/// The longest pause if the leader must first notice a hanging disk.
const PAUSE_AT_HANGING_DISK_MAX: Duration = ms(13_000);

#[test]
fn a_leader_stays_when_links_and_disks_turn_slow() {
    simulate!();
    let servers = Servers::form(3);
    let term = servers.term(0);
    servers.agent(2).signal(Signal::KILL);
    for (round_trip, sync) in [(ms(120), ms(0)), (ms(0), ms(0)), (ms(600), ms(1_500))] {
        servers.slow_down(round_trip, sync);
        servers.keep_writing(0, pause_max(round_trip, sync));
    }
    assert_eq!(servers.term(0), term);
}

#[test]
fn survivors_elect_a_leader_as_soon_as_their_links_and_disks_allow() {
    simulate!();
    let mut servers = Servers::form(3);
    let slow = |round_trip, sync| [true, false].map(|is_kill| (is_kill, round_trip, sync, pause_max(round_trip, sync)));
    let quick = [(true, ms(0), ms(0), ms(100)), (false, ms(0), ms(0), ms(1_300))];
    for (is_kill, round_trip, sync, limit) in [quick, slow(ms(0), ms(400)), slow(ms(600), ms(1_500))].concat() {
        servers.slow_down(round_trip, sync);
        if is_kill {
            servers.agent(0).signal(Signal::KILL)
        } else {
            servers.machine(0).power_off()
        }
        let (_, election) = timed(|| servers.cluster.leader(Some(servers.leader)));
        assert!(election <= limit, "the election took {election:?}, and may take {limit:?}");
        servers.keep_writing(1, limit);
        servers.slow_down(ms(0), ms(0));
        servers.machine(0).power_on();
        servers.cluster.servers[servers.leader].ended();
        servers.cluster.servers[servers.leader].start_again();
        servers.keep_writing(0, pause_max(round_trip, sync));
        servers.leader = servers.cluster.leader(None);
    }
}

#[test]
fn a_leader_that_cannot_commit_releases_the_follower_that_it_reaches() {
    simulate!();
    let servers = Servers::form(5);
    [(0, 2), (0, 3)].into_iter().for_each(|pair| servers.change_link(pair, |link| link.is_cut = true));
    servers.set_hanging(4, true);
    servers.keep_writing(1, PAUSE_AT_HANGING_DISK_MAX);
}

#[test]
fn a_leader_without_a_quorum_votes_for_the_only_server_that_reaches_one() {
    simulate!();
    let servers = Servers::form(5);
    let pairs = (0..5).flat_map(|other| (0..other).map(move |one| (one, other)));
    for pair in pairs.filter(|pair| ![(0, 1), (1, 2)].contains(pair)) {
        servers.change_link(pair, |link| link.is_cut = true);
    }
    servers.keep_writing(1, pause_max(ms(0), ms(0)));
}

#[test]
fn short_resets_of_one_follower_after_the_other_depose_no_leader() {
    simulate!();
    let servers = Servers::form(3);
    let term = servers.term(0);
    for follower in [1, 2] {
        servers.change_link((0, follower), |link| link.resets = true);
        sleep(ms(100));
        servers.lan.heal();
        servers.keep_writing(0, ms(1_000));
    }
    assert_eq!(servers.term(0), term);
}

/// The followers elect at once, so the old leader still has its lease.
#[test]
fn a_leader_that_is_taken_for_dead_answers_no_consistent_read_beside_its_successor() {
    simulate!();
    let servers = Servers::form(3);
    [(0, 1), (0, 2)].into_iter().for_each(|pair| servers.change_link(pair, |link| link.resets = true));
    write(servers.agent(1), "new", 1);
    assert_eq!(servers.agent(0).get("/v1/kv/new/0?consistent").status, 500);
}

#[test]
fn a_leader_whose_disk_hangs_hands_over() {
    simulate!();
    let servers = Servers::form(3);
    servers.set_hanging(0, true);
    servers.keep_writing(1, PAUSE_AT_HANGING_DISK_MAX);
    servers.cluster.leader(Some(servers.leader));
}

#[test]
fn a_write_waits_for_followers_whose_disks_pause() {
    simulate!();
    let servers = Servers::form(3);
    [1, 2].into_iter().for_each(|follower| servers.set_hanging(follower, true));
    let (answer, time) = std::thread::scope(|scope| {
        let writing = scope.spawn(|| timed(|| servers.agent(0).put("/v1/kv/slow", "")));
        sleep(ms(3_500));
        [1, 2].into_iter().for_each(|follower| servers.set_hanging(follower, false));
        writing.join().unwrap()
    });
    assert!(answer.status == 200 && time > ms(3_400), "{answer:?} after {time:?}");
}

#[test]
fn a_transfer_to_a_hanging_disk_stops_no_writes_and_is_refused_once_that_is_known() {
    simulate!();
    let mut servers = Servers::form(3);
    for (hanging_for, is_known) in [(ms(0), false), (ms(30), false), (ms(1_500), true)] {
        servers.set_hanging(1, true);
        write(servers.agent(0), "before", 1);
        sleep(hanging_for);
        let (answer, time) = timed(|| {
            let answer = servers.transfer(0, 1);
            write(servers.agent(2), "after", 1);
            answer
        });
        assert!(time < ms(5_000), "writes stopped for {time:?}");
        assert!(!is_known || answer.body.contains("cannot lead"), "{answer:?}");
        servers.set_hanging(1, false);
        servers.keep_writing(1, pause_max(ms(0), ms(0)));
        servers.leader = servers.cluster.leader(None);
    }
}

#[test]
fn a_leader_accepts_a_transfer_from_its_first_moment() {
    simulate!();
    let servers = Servers::form(3);
    for from in 0..9 {
        let answer = servers.transfer(from + 1, from + 1);
        assert_eq!(answer.status, 200, "{answer:?}");
    }
}

/// The old leader has entries that contradict the snapshot.
#[test]
#[ignore = "slow"]
fn a_leader_that_was_cut_off_may_lose_power_at_any_sync_while_it_catches_up() {
    simulate!();
    let mut servers = Servers::form(3);
    for syncs in 0..8 {
        [(0, 1), (0, 2)].into_iter().for_each(|pair| servers.change_link(pair, |link| link.is_cut = true));
        assert_eq!(servers.agent(0).put("/v1/kv/uncommitted", "").status, 500);
        let name = format!("round-{syncs}");
        for _ in 0..2 {
            write(servers.agent(1), &name, 12);
            sleep(ms(2_000));
        }
        let machine = servers.machine(0);
        machine.change_disk(|disk| disk.syncs_until_hang = Some(syncs));
        servers.lan.heal();
        let has_reached_sync = || {
            write(servers.agent(1), &name, 1);
            let mut hangs = false;
            machine.change_disk(|disk| hangs = disk.hangs);
            hangs
        };
        eventually("the chosen sync", has_reached_sync, |hangs| *hangs);
        machine.power_off();
        machine.change_disk(|disk| *disk = Disk::default());
        machine.power_on();
        servers.cluster.servers[servers.leader].ended();
        servers.cluster.servers[servers.leader].start_again();
        has(servers.agent(0), &name, 12, "&stale");
        servers.leader = servers.cluster.leader(None);
    }
    let logs: String = servers.cluster.servers.iter().map(Agent::log).collect();
    assert!(logs.contains("installed the snapshot"), "{logs}");
}

#[test]
fn lock_delays_end_after_the_clocks_were_wrong() {
    simulate!();
    const DAY_MS: i64 = 86_400_000;
    let servers = Servers::form(3);
    let agent = servers.agent(0);
    let has_node = || agent.get("/v1/health/node/n0").body.contains("passing");
    eventually("the node of the sessions", has_node, |has| *has);
    for (at, error_ms) in [-DAY_MS / 24, DAY_MS, 0].into_iter().enumerate() {
        (0..3).for_each(|server| servers.machine(server).set_clock_error(error_ms));
        assert_eq!(servers.transfer(0, at + 1).status, 200);
        for _ in 0..2 {
            let created = agent.put("/v1/session/create", r#"{"Node": "n0", "LockDelay": "1s"}"#).json();
            let session = created["ID"].as_str().expect("a session");
            assert_eq!(agent.put(&format!("/v1/kv/lock-{at}?acquire={session}"), "").json(), true, "{error_ms} ms off");
            agent.put(&format!("/v1/session/destroy/{session}"), "");
            sleep(ms(1_100));
        }
    }
}
