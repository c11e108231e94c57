//! `console get events`: reads the past events, and follows new ones.

use std::io;
use std::path::PathBuf;

use color_eyre::eyre::Result;
use console_client::base::settings::REQUEST_TIMEOUT;
use console_client::session::headless::{Observer, Target};
use console_platform::clock;
use console_recording::recorded_model;
use console_ui::cluster::PastEvents;
use console_ui::messages::connection::AgentKind;
use console_ui::messages::{KindId, PollError, Screen, Source};
use console_ui::model::kind::lists::List;
use console_ui::model::{Model, export};
use console_ui::subjects::events::kind::{EVENT_ROWS, EVENTS};
use console_ui::table::filter::Filter;
use console_ui::update::{headless, past, runtime};
use shared_text::format;

use crate::output::{remark, try_print};
use crate::tables::{format, set_filter};

/// Prints the past events, then new ones as they arrive, each on a line. Ends when nobody reads them.
pub(crate) fn follow_events(target: &Target, recordings: &[PathBuf], filter: Filter, is_json: bool) -> Result<()> {
    let (mut observer, _) = observe_events(target, recordings)?;
    set_filter(&mut observer.model, &EVENTS, "--filter", filter)?;
    if let Some(field) = &EVENT_ROWS.settings(&observer.model).filter.unknown_field {
        remark(&format!("--filter has the unknown field {field:?}, so that term is searched as text"));
    }
    while write_new_events(&mut observer.model, is_json).is_ok() {
        observer.follow();
    }
    Ok(())
}

/// Connects, and fills the event log from the agent, as the Events screen does. Also returns whether every source of
/// the past has answered.
pub(crate) fn read_past(target: &Target) -> Result<(Observer, bool)> {
    let mut observer = Observer::connect(target, Screen::Events)?;
    let deadline = clock::after(REQUEST_TIMEOUT);
    let is_in_time = observer.follow_until(deadline, |observer| {
        let cluster = &observer.model.cluster;
        let has_health = cluster.has_past_health || cluster.poll_errors.contains_key(&Source::Checks);
        let has_own_past = cluster.past_events != PastEvents::Awaited || !is_ours(&observer.model);
        cluster.is_refused() || (has_health && has_own_past && observer.has_seen(Source::List(KindId::Changes)))
    });
    let has_failed = |source| observer.model.cluster.poll_errors.get(&source) == Some(&PollError::Failed);
    let is_whole = is_in_time && !has_failed(Source::Checks) && !has_failed(Source::List(KindId::Changes));
    Ok((observer, is_whole))
}

fn is_ours(model: &Model) -> bool {
    model.cluster.agent().and_then(|agent| agent.kind) == Some(AgentKind::Quorate)
}

/// Like [`read_past`], and adds the events of the recording. Prints a remark if past events are missing.
pub(crate) fn observe_events(target: &Target, recordings: &[PathBuf]) -> Result<(Observer, bool)> {
    let (mut observer, is_whole) = read_past(target)?;
    let model = &mut observer.model;
    if !is_whole {
        remark("the list is incomplete: a request for past events has failed; see console status");
    }
    let recorded = recorded_model(model, recordings);
    recorded.iter().for_each(|recorded| past::add_recorded_events(model, &recorded.cluster));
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
    Ok((observer, is_whole))
}

/// Writes the events that have arrived since the last call, also those of an earlier time.
fn write_new_events(model: &mut Model, is_json: bool) -> io::Result<()> {
    headless::arrange(model, &EVENTS);
    for at in 0..model.cluster.event_log.view.shown() {
        try_print(&format!("{}\n", export::line(model, &EVENT_ROWS, at, format(is_json))))?;
    }
    runtime::dismiss_events(model);
    Ok(())
}
