//! The rows of Events as Markdown, for a post-mortem.

use shared_i18n::t;
use shared_text::format;

use crate::cluster::event_log::{Entry, Kinds, difference, kind_word};
use crate::model::Model;
use crate::subjects::changes::notes::notes;
use crate::text::markdown::escaped;

/// The rows that level, kinds and filter admit, oldest first. `None` if there is none.
pub(crate) fn markdown(model: &Model) -> Option<String> {
    let view = &model.cluster.event_log.view;
    let entries: Vec<&Entry> = view.by_time().map(AsRef::as_ref).filter(|entry| view.is_match(entry)).collect();
    let offset = model.setup.utc_offset_s;
    let time = |entry: &Entry| format!("{} {}", format::date(entry.at, offset), format::clock(entry.at, offset));
    let datacenter = escaped(model.cluster.datacenter.as_deref().unwrap_or("?"));
    let title = t!(
        "Events of {datacenter}, {first} to {last}",
        datacenter,
        first = time(entries.first()?),
        last = time(entries.last()?)
    );
    let mut text = format!("# {title}\n\n");
    for remark in [source(model)].into_iter().chain(remarks(model, offset)) {
        text.push_str(&format!("- {}\n", escaped(&remark)));
    }
    text.push_str(t!("\n| time | from | kind | what |\n|---|---|---|---|\n"));
    for entry in entries {
        let time = format::clock_millis(entry.at, offset);
        text.push_str(&format!("| {time} | {} | {} | {} |\n", escaped(&entry.node), kind_word(entry), what(entry)));
    }
    Some(text)
}

/// How the rows were selected, and what they may lack. A time is given with this offset from UTC.
pub fn remarks(model: &Model, utc_offset_s: i32) -> Vec<String> {
    let view = &model.cluster.event_log.view;
    let filter = &view.settings.filter;
    let mut remarks = Vec::from_iter(filter.is_active().then(|| t!("Filter: {filter}", filter = filter.text)));
    remarks.extend((view.kinds != Kinds::All).then(|| t!("{kind} only", kind = view.kinds.word())));
    let since = model.cluster.private.changes.since().map(|at| format::when(at, model.cluster.now, utc_offset_s));
    remarks.extend(since.map(|time| t!("Changes before {time} may be missing.", time)));
    remarks.extend(notes(model));
    remarks
}

fn source(model: &Model) -> String {
    let offset = model.setup.utc_offset_s;
    let minutes = offset.unsigned_abs() / 60;
    let zone = format!("UTC{}{:02}:{:02}", if offset < 0 { '-' } else { '+' }, minutes / 60, minutes % 60);
    t!("Seen through {node}; times are {zone}.", node = model.cluster.agent_node(), zone)
}

fn what(entry: &Entry) -> String {
    let repeated = if entry.times > 1 { format!(" ({}x)", entry.times) } else { String::new() };
    let mut lines = vec![format!("{}{repeated}", entry.text)];
    lines.extend(entry.change.iter().flat_map(|change| difference::beyond_row(change)));
    lines.iter().map(|line| escaped(line)).collect::<Vec<_>>().join("<br>")
}
