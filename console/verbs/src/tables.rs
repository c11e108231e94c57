//! `console members`, `raft`, `services` and the like: the lists of the screens, for scripts.
//!
//! They have the form of an exported list.

use std::io::{self, Write};
use std::path::PathBuf;

use color_eyre::eyre::Result;
use console_client::REQUEST_TIMEOUT;
use console_client::headless::{Observer, Target};
use console_platform::clock;
use console_recording::recorded_model;
use console_ui::connection::AgentKind;
use console_ui::kind::lists;
use console_ui::model::export::{self, Format};
use console_ui::model::list::SelectionMode;
use console_ui::model::panes::Pane;
use console_ui::model::{Model, PastEvents};
use console_ui::msg::{Screen, Source};
use console_ui::subjects::events::kind::EventRows;
use console_ui::subjects::services::state::Service;
use shared_cluster::health::Health;
use shared_text::format;

use crate::status::{Report, exit_code};

/// The list of one verb.
#[derive(Clone, Copy, Debug)]
pub struct Table {
    screen: Screen,
    pane: Pane,
}

pub const MEMBERS: Table = Table { screen: Screen::Members, pane: Pane::Members };
pub const RAFT: Table = Table { screen: Screen::Raft, pane: Pane::Replication };
pub const SERVICES: Table = Table { screen: Screen::Services, pane: Pane::Services };
pub const ELECTIONS: Table = Table { screen: Screen::Raft, pane: Pane::Elections };
pub const EVENTS: Table = Table { screen: Screen::Events, pane: Pane::Events };
pub const METRICS: Table = Table { screen: Screen::Metrics, pane: Pane::Metrics };
pub const SESSIONS: Table = Table { screen: Screen::Access, pane: Pane::Sessions };
pub const TOKENS: Table = Table { screen: Screen::Access, pane: Pane::Tokens };
pub const POLICIES: Table = Table { screen: Screen::Access, pane: Pane::Policies };

impl Table {
    /// The permission without which the list is empty, if the token lacks it.
    fn missing_permission(self, model: &Model) -> Option<&'static str> {
        match self.pane {
            Pane::Members if model.sees_no_members() => Some("node:read"),
            Pane::Services if model.sees_no_services() => Some("service:read"),
            Pane::Elections if model.is_refused() && model.raft.elections.is_empty() => Some("agent:read"),
            Pane::Events if model.is_refused() && model.event_log.is_empty() => Some("agent:read"),
            Pane::Metrics if model.is_forbidden(Source::Metrics) => Some("agent:read"),
            Pane::Tokens | Pane::Policies if model.is_forbidden(Source::Tokens) => Some("acl:read"),
            _ => None,
        }
    }

    /// 0 is fine. 2: a member failed, no voter may fail, or a service is not passing. 3: no quorum or no leader.
    fn exit_code(self, model: &Model) -> u8 {
        let verdict = exit_code(model.verdict());
        match self.pane {
            Pane::Members => 2 * u8::from(model.members.counts.failed + model.members.counts.suspect > 0),
            Pane::Services => {
                let is_passing = |health| health == Health::Passing;
                let is_hidden = |row: &Service| row.counts.is_some() && model.counts_of(row).is_none();
                let is_fine = |row: &Service| row.health.is_none_or(is_passing) && !is_hidden(row);
                2 * u8::from(!model.services.rows().iter().all(is_fine))
            }
            Pane::Replication => verdict,
            // Their log says nothing about spare voters.
            Pane::Elections if verdict == 3 => 3,
            _ => 0,
        }
    }
}

/// Reports a list once. `recordings` may know elections and events that the agent
/// does not report.
pub fn report(target: &Target, table: Table, recordings: &[PathBuf], is_json: bool) -> Result<Report> {
    let mut model = match table.pane {
        Pane::Events => observe_events(target, recordings)?.model,
        _ => Observer::connect(target, table.screen)?.model,
    };
    let mut code = table.exit_code(&model);
    if model.is_filtered_by_acls(table.pane) {
        remark("the list is incomplete: ACLs hide rows that the token may not read");
    }
    if table.pane == Pane::Sessions && model.has_access_control() && model.access.sessions.rows.is_empty() {
        remark("there are no sessions, or the token lacks session:read");
    }
    // The agent's own report is more complete.
    if table.pane == Pane::Elections
        && model.raft.elections.is_empty()
        && let Some(recorded) = recorded_model(&model, recordings)
    {
        model = recorded;
    }
    // Scripts rely on them.
    lists::reveal_column(&mut model, table.pane, "build");
    lists::reveal_column(&mut model, table.pane, "protocol");
    arrange(&mut model, table.pane);
    let mut text = export::of_any_pane(&model, table.pane, format(is_json)).unwrap_or_default();
    match table.missing_permission(&model) {
        None => {}
        Some(permission) => {
            code = code.max(2);
            text = if is_json { "null\n".to_owned() } else { format!("{text}?: the token needs {permission}\n") };
        }
    }
    Ok(Report { text, code })
}

/// Prints the past events, then new ones as they arrive, each on a line. Ends when nobody reads them.
pub fn follow_events(target: &Target, recordings: &[PathBuf], is_json: bool) -> Result<()> {
    let mut observer = observe_events(target, recordings)?;
    let mut out = io::stdout().lock();
    while write_new_events(&mut out, &mut observer.model, is_json).is_ok() {
        observer.follow();
    }
    Ok(())
}

/// Connects, and fills the event log as the Events screen does, and from the recording. Says what is missing.
fn observe_events(target: &Target, recordings: &[PathBuf]) -> Result<Observer> {
    let mut observer = Observer::connect(target, Screen::Events)?;
    let is_ours = |model: &Model| model.agent().and_then(|agent| agent.kind) == Some(AgentKind::Quorate);
    let deadline = clock::after(REQUEST_TIMEOUT);
    while is_ours(&observer.model) && observer.model.past_events == PastEvents::Awaited && clock::now() < deadline {
        observer.follow();
    }
    let model = &mut observer.model;
    let recorded = recorded_model(model, recordings);
    recorded.iter().for_each(|recorded| model.event_log.merge(&recorded.event_log));
    // Without the permission, the agent's kind is unknown too.
    if model.past_events != PastEvents::Logged && !model.is_refused() {
        let lack = if is_ours(model) { "reports no past events but elections" } else { "keeps no past events" };
        let source = match recorded {
            Some(recorded) => {
                format!("these are from the recording, which ends at {}", clock::format_local(recorded.now))
            }
            None => "--follow prints new ones, and console record keeps them".to_owned(),
        };
        remark(&format!("{} {lack}: {source}", format::clean(model.agent_node())));
    }
    Ok(observer)
}

/// Writes the events that were added since the last call.
fn write_new_events(out: &mut impl Write, model: &mut Model, is_json: bool) -> io::Result<()> {
    arrange(model, Pane::Events);
    let log = &model.event_log;
    let count = if log.frozen_at.is_some() { log.newer() } else { log.shown() };
    if count == 0 {
        return Ok(());
    }
    let first = log.shown() - count;
    for at in first..model.event_log.shown() {
        writeln!(out, "{}", export::line(model, &EventRows, at, format(is_json)))?;
    }
    // A repetition of a written event becomes an event of its own.
    model.event_log.freeze();
    out.flush()
}

/// Brings the rows in order, as before a frame.
fn arrange(model: &mut Model, pane: Pane) {
    if let Some(list) = lists::of(pane) {
        list.refresh(model, usize::from(u16::MAX), SelectionMode::Free);
    }
}

/// Writes to standard error, so that standard output stays a table or JSON.
fn remark(text: &str) {
    let _ = writeln!(io::stderr(), "console: {text}");
}

fn format(is_json: bool) -> Format {
    if is_json { Format::Json } else { Format::Text }
}
