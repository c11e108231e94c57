//! The decisions of a rolling restart, played as messages.

use console_ui::job::Job;
use console_ui::model::rollout::{PlanError, Rollout};
use console_ui::model::task::TaskState;
use console_ui::msg::Msg;
use shared_cluster::mark::Mark;
use shared_events::{Body, MemberEvent, MemberStatus};

use crate::fixture::{self, IDS, Scenario, member, progress, t};
use crate::scenarios::assert_shows;

/// srv-1 leads, and the restart has begun.
struct Restart {
    scenario: Scenario,
    ms: i64,
}

impl Restart {
    fn begin() -> Self {
        let mut restart = Self { scenario: fixture::healthy(), ms: 61_000 };
        restart.scenario.model.setup.preferences.restart_command = Some("restart {node}".into());
        restart.scenario.model.setup.preferences.restart_limit_us = 60_000_000;
        restart.confirm();
        restart
    }

    fn confirm(&mut self) {
        self.scenario.type_text(":restart");
        self.scenario.press("enter tab tab y");
    }

    /// Lets time pass, and returns the job that runs then.
    fn after(&mut self, seconds: i64) -> Option<Job> {
        for _ in 0..seconds {
            self.ms += 1_000;
            self.scenario.contact(self.ms, 900);
            self.scenario.tick(self.ms);
        }
        match &self.scenario.model.task.as_ref()?.state {
            TaskState::Running(job) => Some(job.clone()),
            _ => None,
        }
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
        model.servers[2].node = name.into();
        assert_eq!(Rollout::plan(&model, &[], None, 1), Err(PlanError::UnsafeName(name.into())));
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
fn a_command_that_restarts_nothing_is_noticed() {
    let mut restart = Restart::begin();
    assert_eq!(restart.next_server().as_deref(), Some("srv-2"));
    restart.finish(Mark::Good);
    assert_eq!(restart.next_server().as_deref(), Some("srv-3"));
    assert_shows(&mut restart.scenario, &["srv-2 is healthy, but no restart was seen"]);
}
