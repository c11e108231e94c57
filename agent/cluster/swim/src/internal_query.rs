//! Answers the queries that serf's own members send each other, named `_serf_…`: ping, name conflict, keys.

use shared_time::Moment;

use super::key_query::{KeyAction, read_key};
use super::name::Name;
use super::name_conflict::write_name_holder;
use super::query::ReplyTo;
use super::{LogEvent, Notice, Output, Swim};

impl Swim {
    /// Answers one of serf's own queries. `name` comes without the `_serf_` prefix. Key queries go to the driver, which
    /// answers them with [`super::Operation::Respond`].
    pub(super) fn answer_internal_query(
        &mut self,
        now: Moment,
        name: &str,
        payload: &[u8],
        reply: ReplyTo,
        out: &mut Output,
    ) {
        match (name, KeyAction::from_name(name)) {
            // A ping needs nothing more: `query` has already sent the ack, which is the whole answer.
            ("ping", _) => {}
            ("conflict", _) => {
                let Ok(about) = std::str::from_utf8(payload) else {
                    self.counters.malformed += 1;
                    return;
                };
                // Do not vote on our own name.
                if about != &*self.me {
                    let answer = write_name_holder(self.members.get(about));
                    self.respond(now, &reply, 0, &answer, out);
                }
            }
            (_, Some(action)) => match read_key(payload) {
                Some(key) => out.notices.push(Notice::KeyRequest { action, key: key.to_vec(), reply }),
                None => self.counters.malformed += 1,
            },
            _ => out.notices.push(Notice::Log(LogEvent::UnknownInternalQuery { name: Name::from(name) })),
        }
    }
}
