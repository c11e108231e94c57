//! The notes on which changes the event log lacks.

use shared_i18n::t;
use shared_text::format;

use crate::messages::changes::{Origin, Report, Subject};
use crate::messages::{KindId, Source};
use crate::model::Model;

pub(crate) fn notes(model: &Model) -> Vec<String> {
    let mut notes = Vec::new();
    if model.cluster.poll_errors.contains_key(&Source::List(KindId::Changes)) {
        notes.push(t!("The last request failed: newer changes may be missing.").to_owned());
    }
    let Some(Report { origin, recent }) = &model.cluster.private.changes.coverage else { return notes };
    if let Origin::Comparison { unobserved } = origin {
        notes.push(t!("These servers keep no change history: times and counts are as seen here.").to_owned());
        if !unobserved.is_empty() {
            let lists: Vec<&str> = unobserved.iter().copied().map(subject_words).collect();
            notes.push(t!("Not watched (denied, failed or too large): {lists}.", lists = lists.join(t!(", "))));
        }
    }
    if recent.filtered {
        notes.push(t!("Only changes that your token may read; authors need acl:read.").to_owned());
    }
    if let Some(until) = recent.dropped_until {
        let time = format::clock(until, model.setup.utc_offset_s);
        notes.push(t!("Too many changes: some up to {time} were dropped.", time));
    }
    notes
}

fn subject_words(subject: Subject) -> &'static str {
    match subject {
        Subject::Registrations => t!("registrations"),
        Subject::KeyNames => t!("keys"),
        Subject::KeyUpdates => t!("key updates"),
        Subject::Tokens => t!("tokens"),
        Subject::Policies => t!("policies"),
        Subject::Roles => t!("roles"),
    }
}
