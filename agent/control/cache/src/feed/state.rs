//! PURE: the states that a feed publishes, and what each means for a read.
//!
//! | state of the token's feed | with a last result | without one |
//! |---|---|---|
//! | `Current` | `Current` | `Current` |
//! | `Moving`, `Down` | `Interrupted` | `Unknown` |
//! | `Starting`, or no feed | `Unknown`, unless another token's feed confirms the result | `Unknown` |

use std::time::Duration;

use agent_backend::{Error, Reply};
use shared_time::Moment;

use crate::readers::{LastResult, Value};
use crate::{Answer, Cached};

#[derive(Clone)]
pub(crate) enum State {
    Starting,
    /// The answer, and the moment since which it has been followed without a gap.
    Current(Cached<Answer>, Moment),
    /// The view is moving to another server.
    Moving,
    /// Nothing keeps the answer current. Has the error of the last read, if one was tried.
    Down(Option<Error>),
}

/// The state of the cache for one read of a token.
pub(crate) enum Standing {
    Current(Cached<Answer>),
    /// The token's feed is interrupted, so asking the servers is of no use.
    Interrupted(LastResult),
    Unknown(Option<LastResult>),
}

impl State {
    pub(crate) fn current(&self) -> Option<&Cached<Answer>> {
        if let Self::Current(cached, _) = self { Some(cached) } else { None }
    }

    /// The current reply, if it is from a view.
    pub(crate) fn streamed(&self) -> Option<&Reply<Answer>> {
        self.current().filter(|it| it.is_streamed).map(|it| &it.reply)
    }

    /// Returns another token's result if this state shows that it is current, which it does for up to `token_ttl`.
    /// After a gap, the same index may stand for another history.
    pub(crate) fn confirm(
        &self,
        last: &LastResult,
        token_ttl: Option<Duration>,
        now: Moment,
    ) -> Option<Cached<Answer>> {
        let (Self::Current(seen, since), Value::Rows(cached)) = (self, &last.value) else { return None };
        let is_unchanged = seen.reply.index == cached.reply.index && last.current_at >= *since;
        let has_permissions = !last.is_inherited && token_ttl.is_none_or(|ttl| now.since(last.current_at) < ttl);
        // The result is as current as the server of this feed.
        let Reply { known_leader, last_contact_ms, .. } = seen.reply;
        let confirmed = || Cached { reply: Reply { known_leader, last_contact_ms, ..cached.reply.clone() }, ..*cached };
        (is_unchanged && has_permissions).then(confirmed)
    }
}

impl Standing {
    pub(crate) fn of(own: Option<&State>, last: Option<&LastResult>) -> Self {
        match (own, last) {
            (Some(State::Current(cached, _)), _) => Self::Current(cached.clone()),
            (Some(State::Moving | State::Down(_)), Some(last)) => Self::Interrupted(last.clone()),
            (Some(State::Starting) | None, _) | (_, None) => Self::Unknown(last.cloned()),
        }
    }
}
