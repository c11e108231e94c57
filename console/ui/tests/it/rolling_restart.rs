//! The decisions of a rolling restart, played as messages.

use console_fixture as fixture;
use console_fixture::{IDS, Scenario, assert_shows, member, progress, t};
use console_ui::cluster::agent::Agent;
use console_ui::messages::Msg;
use console_ui::messages::connection::{AgentId, AgentKind, Identity, Route};
use console_ui::messages::job::{Job, Outcome};
use console_ui::model::rollout::{PlanError, RestartOptions, Rollout};
use console_ui::model::task::TaskState;
use shared_cluster::mark::Mark;
use shared_events::{Body, MemberEvent, MemberStatus};

/// A scenario in which srv-1 leads, and a rolling restart has begun.
struct Restart {
    scenario: Scenario,
    ms: i64,
    /// The outcome with which each quorum check is answered.
    quorum_check: Outcome,
}

impl Restart {
    /// Begins a restart with only srv-1 connected, and with a command that is trusted.
    fn begin() -> Self {
        Self::of(fixture::healthy(), true)
    }

    /// Begins a restart with the followers connected too, which report their counts of allocations.
    fn in_sight() -> Self {
        let mut scenario = fixture::healthy();
        for node in ["srv-2", "srv-3"] {
            let identity = Some(Identity { node: node.into(), ..Identity::default() });
            scenario.model.cluster.agents.push(Agent {
                identity,
                kind: Some(AgentKind::HashiCorp),
                ..Agent::default()
            });
        }
        let mut restart = Self::of(scenario, false);
        restart.allocations(1, Some(9_000));
        restart.allocations(2, Some(9_000));
        restart
    }

    fn of(mut scenario: Scenario, trusts_command: bool) -> Self {
        let command = Some("restart {node}".into());
        scenario.model.setup.preferences.restart = RestartOptions { command, limit_us: 60_000_000, trusts_command };
        let mut restart = Self { scenario, ms: 61_000, quorum_check: Vec::new() };
        restart.confirm();
        restart
    }

    fn allocations(&mut self, agent: u8, count: Option<u64>) {
        self.scenario.send(Msg::Allocations { agent: AgentId(agent), count });
        self.scenario.tick(self.ms);
    }

    fn job(&self) -> Option<Job> {
        match &self.scenario.model.activity.task.as_ref()?.state {
            TaskState::Running(job) => Some(job.clone()),
            _ => None,
        }
    }

    fn confirm(&mut self) {
        self.scenario.type_text(":restart");
        self.scenario.press("enter tab tab y");
        self.scenario.tick(self.ms);
    }

    /// Lets time pass, and returns the job that runs then.
    fn after(&mut self, seconds: i64) -> Option<Job> {
        for _ in 0..seconds {
            self.ms += 1_000;
            self.scenario.contact(self.ms, 900);
            self.scenario.tick(self.ms);
            let outcome = match self.job() {
                Some(Job::AuthorizeTransfer) => Vec::new(),
                Some(Job::QuorumCheck) => self.quorum_check.clone(),
                _ => continue,
            };
            self.scenario.send(Msg::JobDone { at: t(self.ms), outcome });
        }
        self.job()
    }

    /// The server whose command runs after a while.
    fn next_server(&mut self) -> Option<String> {
        match self.after(10)? {
            Job::Exec { node, .. } => Some(node),
            job => panic!("{job:?}"),
        }
    }

    fn finish(&mut self, mark: Mark) {
        self.scenario.send(Msg::JobDone { at: t(self.ms), outcome: vec![(mark, "the result".into())] });
    }

    fn set_status(&mut self, at: usize, status: MemberStatus) {
        let report = member(&format!("srv-{}", at + 1), &format!("172.20.20.1{at}"), IDS[at], status).into();
        let event =
            if status == MemberStatus::Alive { MemberEvent::Rejoined(report) } else { MemberEvent::Failed(report) };
        self.scenario.event(self.ms, "srv-1", Body::Member(event));
        let contact_ms = if status == MemberStatus::Alive { 12 } else { 9_000 };
        self.scenario.event(self.ms, "srv-1", progress(at, 0, 18_240, contact_ms));
    }
}

#[test]
fn followers_go_first_each_when_the_one_before_is_back() {
    let mut restart = Restart::begin();
    assert_eq!(restart.next_server().as_deref(), Some("srv-2"));
    restart.set_status(1, MemberStatus::Failed);
    restart.finish(Mark::Good);
    assert_eq!(restart.after(20), None);
    assert_shows(&mut restart.scenario, &["waiting: srv-2 is not a healthy server yet"]);
    restart.set_status(1, MemberStatus::Alive);
    assert_eq!(restart.next_server().as_deref(), Some("srv-3"));
    restart.finish(Mark::Good);
    assert!(matches!(restart.after(10), Some(Job::Transfer { to }) if IDS[1..].contains(&to.as_str())));
    restart.finish(Mark::Good);
    assert_eq!(restart.after(10), None, "a leader that has kept the leadership is not restarted");
    assert_shows(&mut restart.scenario, &["srv-1 has kept the leadership", "not restarted: srv-1"]);
}

#[test]
fn a_failed_command_stops_it_and_it_resumes_there() {
    let mut restart = Restart::begin();
    for (server, mark) in [("srv-2", Mark::Good), ("srv-3", Mark::Failed)] {
        assert_eq!(restart.next_server().as_deref(), Some(server));
        restart.finish(mark);
    }
    assert_eq!(restart.next_server(), None);
    assert_shows(&mut restart.scenario, &["not restarted: srv-3 srv-1"]);
    restart.scenario.press("esc");
    restart.confirm();
    assert_eq!(restart.next_server().as_deref(), Some("srv-3"));
}

#[test]
fn another_failure_or_a_server_that_stays_away_stops_it() {
    for (failed, seconds, reason) in
        [(2, 10, "srv-3 failed during the restart of srv-2"), (1, 70, "srv-2 is not a healthy server yet, after")]
    {
        let mut restart = Restart::begin();
        assert_eq!(restart.next_server().as_deref(), Some("srv-2"));
        restart.finish(Mark::Good);
        restart.set_status(failed, MemberStatus::Failed);
        assert_eq!(restart.after(seconds), None);
        assert_shows(&mut restart.scenario, &[reason, "not restarted: srv-3 srv-1"]);
    }
}

#[test]
fn a_name_that_could_be_an_option_or_shell_text_is_refused_before_anything_runs() {
    for name in ["-oProxyCommand=x", "a;b"] {
        let mut model = fixture::healthy().model;
        model.cluster.servers[2].node = name.into();
        assert_eq!(Rollout::plan(&model, &[], RestartOptions::default()), Err(PlanError::UnsafeName(name.into())));
    }
}

#[test]
fn a_resumed_restart_waits_for_the_server_that_the_last_one_lost() {
    let mut restart = Restart::begin();
    assert_eq!(restart.next_server().as_deref(), Some("srv-2"));
    restart.finish(Mark::Good);
    restart.set_status(1, MemberStatus::Failed);
    assert_eq!(restart.after(70), None);
    restart.scenario.press("esc");
    restart.confirm();
    assert_eq!(restart.after(20), None);
    assert_shows(&mut restart.scenario, &["waiting: srv-2 is not a healthy server yet"]);
}

#[test]
fn servers_out_of_sight_are_refused_before_any_command() {
    let mut restart = Restart::of(fixture::healthy(), false);
    assert_eq!(restart.next_server(), None);
    assert_shows(&mut restart.scenario, &["a restart of srv-2, srv-3 cannot be seen", "--trust-command"]);
}

#[test]
fn an_outage_without_a_new_process_is_no_restart() {
    let mut restart = Restart::in_sight();
    assert_eq!(restart.next_server().as_deref(), Some("srv-2"));
    restart.finish(Mark::Good);
    restart.set_status(1, MemberStatus::Failed);
    restart.allocations(1, None);
    restart.set_status(1, MemberStatus::Alive);
    restart.allocations(1, Some(9_500));
    assert_eq!(restart.after(40), None);
    assert_shows(&mut restart.scenario, &["srv-2 has not been restarted", "not restarted: srv-2 srv-3 srv-1"]);
}

#[test]
fn a_restart_that_follows_its_command_late_is_awaited() {
    let mut restart = Restart::in_sight();
    assert_eq!(restart.next_server().as_deref(), Some("srv-2"));
    restart.finish(Mark::Good);
    assert_eq!(restart.after(20), None);
    restart.allocations(1, Some(100));
    assert_eq!(restart.next_server().as_deref(), Some("srv-3"));
}

#[test]
fn healthy_reports_without_new_evidence_restart_nothing() {
    let mut restart = Restart::begin();
    restart.quorum_check = vec![(Mark::Quiet, "no new sign of life from srv-3".into())];
    assert_eq!(restart.after(70), None);
    assert_shows(&mut restart.scenario, &["no new sign of life from srv-3, after", "not restarted: srv-2 srv-3 srv-1"]);
}

#[test]
fn the_permission_for_the_transfer_is_checked_first() {
    let mut restart = Restart::begin();
    assert_eq!(restart.job(), Some(Job::AuthorizeTransfer));
    restart.finish(Mark::Failed);
    assert_eq!(restart.next_server(), None);
}

#[test]
fn a_closed_port_shows_a_restart_only_if_it_is_the_servers_own() {
    for (agent, route, next) in [(1, Route::Direct, Some("srv-3")), (1, Route::Proxy, None), (2, Route::Direct, None)] {
        let mut restart = Restart::in_sight();
        assert_eq!(restart.next_server().as_deref(), Some("srv-2"));
        restart.scenario.send(Msg::Route { agent: AgentId(agent), at: t(restart.ms), route });
        restart.scenario.send(Msg::PortClosed { agent: AgentId(agent) });
        restart.finish(Mark::Good);
        assert_eq!(restart.next_server().as_deref(), next);
    }
}
