//! Stepping through time: rebuilds the model as it was after a recorded event and shows it read-only. The present is
//! updated in the background.
//!
//! The console's own history comes first. Before it, and in a replay, moments come from a recording on disk, which is
//! read one segment at a time.

use std::error::Error;

use shared_cluster::mark::Mark;
use shared_cluster::raft::Leader;
use shared_events::Level;
use shared_i18n::t;
use shared_time::WallTime;

use crate::cluster::event_log::Kind;
use crate::messages::polled::Polled;
use crate::messages::{Effect, Msg, PlaySpeed, Seek, SeekTo, TimeStep};
use crate::model::history::{History, LoadedSegment, Playhead, Retention, Step, StepFilter};
use crate::model::kind::ObjectKind;
use crate::model::place::{Overlay, Place, StatusMessage};
use crate::model::{Model, Recording};
use crate::observe::catalog;

const SPEED_MAX: u32 = 1_000;
/// The most time that one tick advances the playback, so that after a suspension it goes on where it was.
const PLAYED_US_MAX: u64 = 2_000_000;

/// Applies a message and records it together with the step it caused.
pub(super) fn record(model: &mut Model, msg: Msg) {
    let msg = reduce(model, msg);
    if !History::records(&msg) || (is_dispensable(model, &msg) && model.history.would_crowd_out(&msg)) {
        return super::apply(model, msg);
    }
    let mut history = std::mem::take(&mut model.history);
    if history.is_due() {
        history.store_model(copy_for_history(model));
    }
    let seq = match &msg {
        Msg::Polled { agent, at, polled: Polled::CheckRows(rows) }
            if *agent == model.cluster.active
                && model.cluster.checks.known
                && history.retention() != Retention::Steps =>
        {
            let (changed, removed) = model.cluster.checks.diff(rows);
            let polled = Polled::CheckDiff { changed, removed, total: rows.len() };
            history.store(&Msg::Polled { agent: *agent, at: *at, polled })
        }
        msg => history.store(msg),
    };
    let next_entry = model.cluster.event_log.store().next_seq();
    let led = model.cluster.raft.leader_id().map(str::to_owned);
    let is_earlier =
        matches!(msg, Msg::Polled { polled: Polled::HealthChanges(_), .. }) && !model.cluster.has_past_health;
    let is_opening = model.cluster.is_loading_snapshot && model.cluster.raft.leader == Leader::Unknown;
    super::apply(model, msg);
    let newest = model.cluster.event_log.store().last_added().filter(|entry| entry.seq >= next_entry && !is_earlier);
    let is_leader_change = !is_opening && model.cluster.raft.leader_id() != led.as_deref();
    // Debug lines are no steps of the history, since a HashiCorp agent logs one for each of its services at every sync.
    let newest = newest.filter(|entry| entry.level >= Level::Info || !entry.is_detail || entry.kind == Kind::Raft);
    let kind = newest.map(|entry| entry.kind).filter(|kind| !matches!(kind, Kind::Log | Kind::Console));
    // Events of the opening snapshot, like the first changes of health, happened before the console connected.
    if !model.cluster.is_loading_snapshot && (kind.is_some() || is_leader_change) {
        history.store_step(Step { seq, at: model.cluster.now, kind: kind.unwrap_or(Kind::Raft), is_leader_change });
    }
    model.history = history;
}

/// Copies the model without the displayed past and without anything private. The history must be taken out already.
fn copy_for_history(model: &mut Model) -> Model {
    let past = model.past.take();
    let loaded = model.loaded_segment.take();
    let private = std::mem::take(&mut model.cluster.private);
    let activity = std::mem::take(&mut model.activity);
    let event_rows = std::mem::take(&mut model.cluster.event_log.view.rows);
    let mut copy = model.clone();
    model.cluster.event_log.view.rows = event_rows;
    model.past = past;
    model.loaded_segment = loaded;
    model.cluster.private = private;
    model.activity = activity;
    copy.cluster.resources.forget_confidential();
    copy.cluster.event_log.view.invalidate();
    copy.place.trail.clear();
    copy.place.groups.clear();
    copy
}

/// Reduces a polled list to the form that it has in the model, so that the history keeps no more of it than needed.
fn reduce(model: &Model, msg: Msg) -> Msg {
    let Msg::Polled { agent, at, polled } = msg else { return msg };
    let polled = match polled {
        Polled::Checks(checks) => Polled::check_rows(checks),
        Polled::ChecksOfNodes { nodes, rows } => catalog::check_diff(&model.cluster, &nodes, rows),
        Polled::Instances { service, entries } => {
            Polled::InstanceRows { service, rows: catalog::instance_rows(entries) }
        }
        Polled::AllInstances(all) => Polled::InstanceDiff(model.cluster.services.diff(all)),
        polled => polled,
    };
    Msg::Polled { agent, at, polled }
}

/// Whether the history may leave this message out. A past moment then only lacks minor data, such as a count of
/// instances or the latest round trips.
fn is_dispensable(model: &Model, msg: &Msg) -> bool {
    match msg {
        Msg::Polled { agent, .. } if *agent != model.cluster.active => true,
        Msg::Polled { polled: Polled::InstanceRows { service, .. }, .. } => *service != model.cluster.instances.service,
        Msg::Polled { polled: Polled::InstanceDiff(_) | Polled::Coordinates(_), .. } => true,
        _ => false,
    }
}

fn shown_history(model: &Model) -> &History {
    model.loaded_segment.as_ref().map_or(&model.history, |loaded| &loaded.history)
}

fn playhead(model: &Model) -> Option<Playhead> {
    model.past.as_ref().and_then(|past| past.playhead)
}

/// Shows the model at another step, or the present.
pub(super) fn travel(model: &mut Model, to: TimeStep) -> Vec<Effect> {
    model.dirty = true;
    let leaders = matches!(to, TimeStep::PreviousLeader | TimeStep::NextLeader);
    let steps = StepFilter::new(model.shown().place.screen, leaders);
    let seq = playhead(model).map_or(u64::MAX, |playhead| playhead.seq);
    let history = shown_history(model);
    match to {
        TimeStep::Present if model.setup.recording == Recording::Replay => seek(model, SeekTo::End, false),
        TimeStep::Present => return_to_present(model),
        TimeStep::Freeze => freeze(model),
        TimeStep::PreviousEvent | TimeStep::PreviousLeader => match history.step_before(seq, steps) {
            Some(index) => show_step(model, index),
            None => seek_earlier(model, leaders),
        },
        TimeStep::NextEvent | TimeStep::NextLeader => match history.step_after(seq, steps) {
            Some(index) => show_step(model, index),
            None => seek_later(model, leaders),
        },
    }
}

/// Looks for a step before the history on display.
fn seek_earlier(model: &mut Model, leaders: bool) -> Vec<Effect> {
    let has_earlier = match &model.loaded_segment {
        Some(loaded) => loaded.has_earlier,
        None => model.setup.recording != Recording::None,
    };
    if !has_earlier {
        let text = match &model.loaded_segment {
            Some(_) => t!("there is no earlier event in the recording"),
            None => t!("there is no earlier event in the history"),
        };
        return report(model, text);
    }
    let start = shown_history(model).started_at().unwrap_or(model.cluster.now);
    seek(model, SeekTo::Before(start), leaders)
}

/// Looks for a step after the history on display. After the last one comes the present.
fn seek_later(model: &mut Model, leaders: bool) -> Vec<Effect> {
    let Some(loaded) = &model.loaded_segment else { return return_to_present(model) };
    let end = loaded.history.ended_at().unwrap_or(model.cluster.now);
    let live_start = if model.setup.recording == Recording::Replay { None } else { model.history.started_at() };
    match loaded.next {
        Some(next) if live_start.is_none_or(|start| next < start) => seek(model, SeekTo::After(end), leaders),
        _ => leave_recording(model, end, StepFilter::new(model.shown().place.screen, leaders)),
    }
}

/// Moves from the end of the recording into the console's own history. A replay has no such history.
fn leave_recording(model: &mut Model, end: WallTime, steps: StepFilter) -> Vec<Effect> {
    if model.setup.recording == Recording::Replay {
        return report(model, t!("there is no later event in the recording"));
    }
    model.loaded_segment = None;
    let seq = model.history.seq_at(end);
    let found = match seq {
        Some(seq) => model.history.step_after(seq, steps),
        None => (0..model.history.steps.len()).find(|at| steps.matches(&model.history.steps[*at])),
    };
    match found {
        Some(index) => show_step(model, index),
        None => return_to_present(model),
    }
}

fn seek(model: &mut Model, to: SeekTo, leaders: bool) -> Vec<Effect> {
    let seek = Seek { to, screen: model.shown().place.screen, leaders };
    model.seeking = Some(seek);
    report(model, t!("reading the recording"));
    vec![Effect::Seek(seek)]
}

/// Shows the part of the recording that was read for [`Effect::Seek`], or why it could not be read.
pub fn sought(model: &mut Model, seek: Seek, result: Result<Box<LoadedSegment>, impl Error>) -> Vec<Effect> {
    // The operator may have returned to the present meanwhile.
    if model.seeking != Some(seek) {
        return Vec::new();
    }
    model.seeking = None;
    model.dirty = true;
    let speed = playhead(model).map_or(0, |playhead| playhead.speed);
    let loaded = match (result, seek.to) {
        (Ok(loaded), _) => loaded,
        (Err(_), SeekTo::After(end)) => return leave_recording(model, end, seek.into()),
        (Err(error), _) => return report(model, &error.to_string()),
    };
    if model.setup.recording == Recording::Beside && model.cluster.raft.is_other_cluster(&loaded.peers) {
        return report(model, t!("the recording on this machine is of another cluster"));
    }
    let history = &loaded.history;
    let filter = StepFilter::from(seek);
    let steps = |index: Option<usize>| index.map(|index| history.steps[index]);
    let found = match seek.to {
        SeekTo::Before(end) => {
            let index = history.steps.iter().rposition(|step| step.at < end && filter.matches(step));
            steps(index).map(|step| (step.seq, step.at))
        }
        SeekTo::After(start) => {
            let index = history.steps.iter().position(|step| step.at > start && filter.matches(step));
            steps(index).map(|step| (step.seq, step.at))
        }
        SeekTo::At(at) => history.seq_at(at).map(|seq| (seq, at)).or_else(|| first_message(history)),
        SeekTo::End => history.ended_at().and_then(|at| Some((history.seq_at(at)?, at))),
    };
    let Some((seq, at)) = found else { return report(model, t!("the recording has no such moment")) };
    // Show the note about unreadable lines only in a replay. Beside a running recorder, the newest line may be
    // incomplete because it is being written.
    let note = if model.setup.recording == Recording::Replay { loaded.note.clone() } else { None };
    model.loaded_segment = Some(loaded);
    let effects = show(model, Playhead { at, back: 0, seq, is_recorded: true, speed });
    if let Some(note) = note {
        report(model, &note);
    }
    effects
}

fn first_message(history: &History) -> Option<(u64, WallTime)> {
    let at = history.started_at()?;
    Some((history.seq_at(at)?, at))
}

fn show_step(model: &mut Model, index: usize) -> Vec<Effect> {
    let history = shown_history(model);
    let step = history.steps[index];
    let back = history.steps.len() - index;
    show(model, Playhead { at: step.at, back, seq: step.seq, is_recorded: model.loaded_segment.is_some(), speed: 0 })
}

fn show(model: &mut Model, playhead: Playhead) -> Vec<Effect> {
    let Some((from, msgs)) = shown_history(model).up_to(playhead.seq) else {
        return report(model, t!("this moment is no longer in the history"));
    };
    let mut past = from.clone();
    past.playhead = Some(playhead);
    past.cluster.is_past = true;
    let mut refreshed = past.cluster.now;
    for msg in msgs {
        advance(&mut past, msg.clone(), &mut refreshed);
    }
    past.cluster.now = playhead.at;
    past.cluster.event_log.add_changes(model.cluster.private.changes.until(playhead.at));
    copy_view(&mut past, model.shown());
    model.past = Some(Box::new(past));
    Vec::new()
}

/// Applies a recorded message to the model of the past. Derived state is refreshed once per recorded second, as it was
/// live, because the timeline is built from it.
fn advance(past: &mut Model, msg: Msg, refreshed: &mut WallTime) {
    super::apply(past, msg);
    if past.cluster.now.micros_since(*refreshed) >= 1_000_000 {
        *refreshed = past.cluster.now;
        super::refresh_derived(past);
    }
}

/// Starts or stops playing, or changes the speed.
pub(super) fn set_speed(model: &mut Model, to: PlaySpeed) {
    let is_frozen = playhead(model).is_some_and(|it| it.back == 0 && it.speed == 0 && !it.is_recorded);
    if is_frozen && to == PlaySpeed::Toggle {
        return_to_present(model);
        return;
    }
    let Some(playhead) = model.past.as_mut().and_then(|past| past.playhead.as_mut()) else { return };
    playhead.speed = match to {
        PlaySpeed::Toggle => u32::from(playhead.speed == 0),
        PlaySpeed::Faster => (playhead.speed * 10).clamp(1, SPEED_MAX),
        PlaySpeed::Slower => playhead.speed / 10,
    };
    model.dirty = true;
}

/// Lets the displayed past advance by the time that has passed since the last tick.
pub(super) fn play(model: &mut Model, elapsed_us: u64) -> Vec<Effect> {
    let Some(mut playhead) = playhead(model).filter(|playhead| playhead.speed > 0 && model.seeking.is_none()) else {
        return Vec::new();
    };
    if shown_history(model).has_gap_after(playhead.seq) {
        return_to_present(model);
        return report(model, t!("this moment is no longer in the history"));
    }
    let played = elapsed_us.min(PLAYED_US_MAX) * u64::from(playhead.speed);
    let until = WallTime::from_micros(playhead.at.micros().saturating_add(i64::try_from(played).unwrap_or(i64::MAX)));
    let Some(mut past) = model.past.take() else { return Vec::new() };
    let mut refreshed = past.cluster.now;
    let mut is_over = true;
    for (seq, msg) in shown_history(model).after(playhead.seq) {
        if msg.at().is_some_and(|at| at > until) {
            is_over = false;
            break;
        }
        playhead.seq = seq;
        advance(&mut past, msg.clone(), &mut refreshed);
    }
    (past.cluster.now, playhead.at) = (until, until);
    past.playhead = Some(playhead);
    past.dirty = true;
    model.past = Some(past);
    model.dirty = true;
    if is_over { played_out(model, until) } else { Vec::new() }
}

/// Handles playback that has passed the last message of the displayed history. It continues with the next segment of
/// the recording, the console's own history or the present; at the end of a replay it stops.
fn played_out(model: &mut Model, at: WallTime) -> Vec<Effect> {
    let Some(loaded) = &model.loaded_segment else {
        return if at >= model.cluster.now { return_to_present(model) } else { Vec::new() };
    };
    let is_replay = model.setup.recording == Recording::Replay;
    let live_start = if is_replay { None } else { model.history.started_at() };
    match (loaded.next, live_start) {
        (next, Some(start)) if next.is_none_or(|next| next >= start) => {
            let seq = model.history.seq_at(at.max(start)).unwrap_or(0);
            let speed = playhead(model).map_or(0, |playhead| playhead.speed);
            model.loaded_segment = None;
            let back = model.history.steps.iter().filter(|step| step.seq > seq).count();
            show(model, Playhead { at: at.max(start), back, seq, is_recorded: false, speed })
        }
        (Some(next), _) => seek(model, SeekTo::At(next), false),
        (None, _) => {
            if let Some(playhead) = model.past.as_mut().and_then(|past| past.playhead.as_mut()) {
                playhead.speed = 0;
            }
            report(model, t!("the recording ends here"))
        }
    }
}

/// Shows a copy of the present, which stands still.
fn freeze(model: &mut Model) -> Vec<Effect> {
    if model.past.is_some() {
        return Vec::new();
    }
    let history = std::mem::take(&mut model.history);
    let mut frozen = model.clone();
    model.history = history;
    let seq = model.history.seq_at(model.cluster.now).unwrap_or(0);
    frozen.cluster.is_past = true;
    frozen.playhead = Some(Playhead { at: model.cluster.now, back: 0, seq, is_recorded: false, speed: 0 });
    model.past = Some(Box::new(frozen));
    report(model, t!("frozen: space or \\ resumes"))
}

fn return_to_present(model: &mut Model) -> Vec<Effect> {
    (model.loaded_segment, model.seeking) = (None, None);
    if let Some(past) = model.past.take() {
        copy_view(model, &past);
    }
    Vec::new()
}

fn report(model: &mut Model, text: &str) -> Vec<Effect> {
    let message = Some(StatusMessage { at: model.shown().cluster.now, mark: Mark::Unknown, text: text.to_owned() });
    match &mut model.past {
        Some(past) => past.place.status_message = message,
        None => model.place.status_message = message,
    }
    Vec::new()
}

/// Keeps screen, focus, selections and filters when the displayed moment changes.
fn copy_view(to: &mut Model, from: &Model) {
    (to.width, to.height) = (from.width, from.height);
    to.setup = from.setup.clone();
    to.place = Place { status_message: None, ..from.place.clone() };
    to.activity.dialog = None;
    if to.place.overlay == Overlay::Dialog {
        to.place.overlay = Overlay::None;
    }
    to.cluster.members.pool = from.cluster.members.pool;
    to.cluster.instances.select_service(&from.cluster.instances.service);
    to.cluster.network.copy_view(&from.cluster.network);
    for list in ObjectKind::all().filter(|kind| !kind.is_confidential).filter_map(|kind| kind.list) {
        list.copy_view(to, from);
    }
    to.dirty = true;
}
