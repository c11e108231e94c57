//! The operations of all clients on a key, with responses and times.

use std::collections::BTreeMap;
use std::fmt;

/// The content of a key: the unique value of a write, or none if the key does not exist.
pub(super) type Content = Option<u64>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Read,
    Write(u64),
    /// `?cas`: writes only if the key contains `expects`.
    Cas {
        expects: Content,
        value: u64,
    },
    /// Deletion with `?cas`. It also succeeds if the key does not exist.
    Delete {
        expects: u64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The result of a read.
    Found(Content),
    /// A write without a condition was acknowledged.
    Done,
    /// The result of a condition.
    Was(bool),
    /// No response: the operation takes effect after it began, or never. `late_writes` bounds that time.
    Unknown,
}

/// A request with its response. Requests that certainly changed nothing are not recorded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Operation {
    pub(super) client: usize,
    /// The agent that received the request.
    pub(super) agent: usize,
    pub(super) action: Action,
    pub(super) outcome: Outcome,
    /// Microseconds since the run began.
    pub(super) began: u64,
    /// When the response arrived, in microseconds since the run began; `u64::MAX` for an unknown outcome.
    pub(super) ended: u64,
}

/// Operations by key.
pub(super) type History = BTreeMap<String, Vec<Operation>>;

struct Shown(Content);

impl fmt::Display for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(value) => write!(f, "{value}"),
            None => f.write_str("nothing"),
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = |micros: u64| std::time::Duration::from_micros(micros).as_secs_f64();
        write!(f, "{:10.6} s to ", seconds(self.began))?;
        match self.ended {
            u64::MAX => f.write_str("         ?  ")?,
            ended => write!(f, "{:10.6} s", seconds(ended))?,
        }
        write!(f, "  client {} at agent {}: ", self.client, self.agent)?;
        match self.action {
            Action::Read => f.write_str("read")?,
            Action::Write(value) => write!(f, "write {value}")?,
            Action::Cas { expects, value } => write!(f, "write {value} over {}", Shown(expects))?,
            Action::Delete { expects } => write!(f, "delete {expects}")?,
        }
        match self.outcome {
            Outcome::Found(held) => write!(f, " -> {}", Shown(held)),
            Outcome::Done => f.write_str(" -> done"),
            Outcome::Was(held) => write!(f, " -> {held}"),
            Outcome::Unknown => f.write_str(" -> unknown"),
        }
    }
}
