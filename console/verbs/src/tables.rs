//! `console members`, `raft`, `services` and the like: the lists of the screens, for scripts.
//!
//! They have the form of an exported list.

use std::io;
use std::path::PathBuf;

use color_eyre::eyre::{Result, bail};
use console_client::base::settings::REQUEST_TIMEOUT;
use console_client::session::headless::{Observer, Target};
use console_platform::clock;
use console_recording::recorded_model;
use console_ui::cluster::PastEvents;
use console_ui::messages::connection::AgentKind;
use console_ui::messages::{KindId, Screen, Source};
use console_ui::model::Model;
use console_ui::model::export::{self, Format};
use console_ui::model::kind::verb::{ListVerb, PastRows};
use console_ui::model::kind::{ObjectKind, lists};
use console_ui::subjects::events::kind::{EVENT_ROWS, EVENTS};
use console_ui::table::filter::Filter;
use console_ui::table::list::SelectionMode;
use shared_text::format;
use shared_text::row_filter::{RowFilter, TEXT_MAX};

use crate::output::{remark, try_print};
use crate::status::{Report, exit_code};

/// Parses the value of `--filter`. The screen ignores a faulty term, since the user may be typing; a script must not.
pub fn parse_filter(text: &str) -> Result<Filter> {
    let mut filter = Filter::default();
    if !filter.paste(text) {
        bail!("--filter is longer than {TEXT_MAX} bytes");
    }
    if let Some(error) = &filter.error {
        bail!("--filter has an invalid regular expression: {error}");
    }
    let has_no_value = |word: &&str| !word.eq_ignore_ascii_case("or") && !RowFilter::parse(*word).is_active();
    if let Some(word) = text.split_whitespace().find(has_no_value) {
        bail!("--filter needs a value after {word:?}");
    }
    if !filter.is_active() {
        bail!("--filter needs a text, or a condition such as field=value");
    }
    Ok(filter)
}

/// Fails if the filter names a field that the list lacks.
fn set_filter(model: &mut Model, kind: &'static ObjectKind, filter: Filter) -> Result<()> {
    let Some(list) = kind.list else { return Ok(()) };
    if let Some(field) = filter.fields().flatten().find(|field| !list.has_field(model, field)) {
        let named = list.choices(model).into_iter().map(|column| list.name(model, column));
        bail!("--filter has the unknown field {field:?}; the fields are {}", named.collect::<Vec<_>>().join(", "));
    }
    list.change(model).filter = filter;
    Ok(())
}

/// Reports a list once. `recordings` may know elections and events that the agent
/// does not report.
pub fn report(
    target: &Target,
    kind: &'static ObjectKind,
    verb: ListVerb,
    recordings: &[PathBuf],
    filter: Filter,
    is_json: bool,
) -> Result<Report> {
    let mut model = match verb.past {
        Some(PastRows::EventLog) => observe_events(target, recordings)?.model,
        _ => Observer::connect(target, kind.screen)?.model,
    };
    let mut code = (verb.exit_code)(&model, exit_code(model.cluster.verdict()));
    if model.is_filtered_by_acls(kind) {
        remark("the list is incomplete: ACLs hide rows that the token may not read");
    }
    if kind.lacks_mesh(&model) {
        remark("there are none: Quorate has no service mesh");
    }
    if let Some(text) = (verb.remark)(&model) {
        remark(text);
    }
    // Use the recording only if the agent reports no rows, because the agent's own report is more complete.
    if verb.past == Some(PastRows::Recording)
        && kind.list.is_some_and(|list| list.total(&model) == 0)
        && let Some(recorded) = recorded_model(&model, recordings)
    {
        model = recorded;
    }
    for column in verb.extra_columns {
        lists::reveal_column(&mut model, kind, column);
    }
    arrange(&mut model, kind);
    // The fields that are named after data, such as voters, are known once the rows are arranged.
    set_filter(&mut model, kind, filter)?;
    arrange(&mut model, kind);
    let mut text = export::of_kind(&model, kind, format(is_json)).unwrap_or_default();
    let refused = if model.cluster.is_forbidden(Source::List(kind.id)) { kind.request } else { None };
    match refused.map(|request| request.permission).or_else(|| (verb.missing_permission)(&model)) {
        None => {}
        Some(permission) => {
            code = code.max(2);
            text = if is_json { "null\n".to_owned() } else { format!("{text}?: the token needs {permission}\n") };
        }
    }
    Ok(Report { text, code })
}

/// Prints the past events, then new ones as they arrive, each on a line. Ends when nobody reads them.
pub fn follow_events(target: &Target, recordings: &[PathBuf], filter: Filter, is_json: bool) -> Result<()> {
    let mut observer = observe_events(target, recordings)?;
    set_filter(&mut observer.model, &EVENTS, filter)?;
    while write_new_events(&mut observer.model, is_json).is_ok() {
        observer.follow();
    }
    Ok(())
}

/// Connects, and fills the event log from the agent, as the Events screen does, and from the recording. Prints a remark
/// if the agent has no past events.
fn observe_events(target: &Target, recordings: &[PathBuf]) -> Result<Observer> {
    let mut observer = Observer::connect(target, Screen::Events)?;
    let is_ours = |model: &Model| model.cluster.agent().and_then(|agent| agent.kind) == Some(AgentKind::Quorate);
    let deadline = clock::after(REQUEST_TIMEOUT);
    observer.follow_until(deadline, |observer| {
        let cluster = &observer.model.cluster;
        let has_health = cluster.has_past_health || cluster.poll_errors.contains_key(&Source::Checks);
        let has_own_past = cluster.past_events != PastEvents::Awaited || !is_ours(&observer.model);
        cluster.is_refused() || (has_health && has_own_past && observer.has_seen(Source::List(KindId::Changes)))
    });
    let model = &mut observer.model;
    let recorded = recorded_model(model, recordings);
    recorded.iter().for_each(|recorded| model.cluster.event_log.merge(&recorded.cluster.event_log));
    // Do not remark on missing past events if the agent refuses the token, since its kind is then unknown too.
    if model.cluster.past_events != PastEvents::Logged && !model.cluster.is_refused() {
        let lack = if is_ours(model) { "reports no past events but elections" } else { "keeps no past events" };
        let source = match recorded {
            Some(recorded) => {
                format!("these are from the recording, which ends at {}", clock::format_local(recorded.cluster.now))
            }
            None => "--follow prints new ones, and console record keeps them".to_owned(),
        };
        remark(&format!("{} {lack}: {source}", format::clean(model.cluster.agent_node())));
    }
    Ok(observer)
}

/// Writes the events that were added since the last call.
fn write_new_events(model: &mut Model, is_json: bool) -> io::Result<()> {
    arrange(model, &EVENTS);
    let log = &model.cluster.event_log;
    let count = if log.frozen_at.is_some() { log.newer() } else { log.shown() };
    if count == 0 {
        return Ok(());
    }
    let first = log.shown() - count;
    for at in first..model.cluster.event_log.shown() {
        try_print(&format!("{}\n", export::line(model, &EVENT_ROWS, at, format(is_json))))?;
    }
    // Freeze the log, so that a repetition of a printed event becomes a new entry instead of raising a count.
    model.cluster.event_log.freeze();
    Ok(())
}

/// Brings the rows in order, as before a frame.
fn arrange(model: &mut Model, kind: &'static ObjectKind) {
    if let Some(list) = kind.list {
        list.refresh(model, usize::from(u16::MAX), SelectionMode::Free);
    }
}

fn format(is_json: bool) -> Format {
    if is_json { Format::Json } else { Format::Text }
}
