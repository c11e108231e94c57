//! The times in which the console has not read a source of events, and so may have missed some.

use std::collections::BTreeMap;

use shared_events::Pool;
use shared_time::WallTime;

/// A source whose first response after a gap has changes of unknown time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Feed {
    /// The stream or the log of the agent in use.
    Agent,
    Leader,
    RaftConfiguration,
    Members(Pool),
}

const FEEDS: [Feed; 5] =
    [Feed::Agent, Feed::Leader, Feed::RaftConfiguration, Feed::Members(Pool::Lan), Feed::Members(Pool::Wan)];

/// The last response of a list that the servers keep of the past.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Coverage {
    /// The list is complete from this time on, by the server's clock.
    pub since: WallTime,
    pub read_at: WallTime,
}

impl Coverage {
    /// The start of the time between two responses that neither covers, if there is one. The start of the list must have
    /// moved, so that a server's clock that is ahead makes no gaps.
    pub fn gap_after(self, earlier: Self) -> Option<WallTime> {
        (self.since > earlier.read_at.max(earlier.since)).then_some(earlier.read_at)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gaps {
    open: BTreeMap<Feed, WallTime>,
    /// Until this time the event stream is known to be complete.
    pub stream_read_at: Option<WallTime>,
    /// Set while the console follows the servers' changes of health.
    pub health: Option<Coverage>,
    /// The checks' histories have the servers' changes of health up to this time.
    pub health_known_until: Option<WallTime>,
}

impl Gaps {
    /// Notes that no feed is read from this time on.
    pub fn begin(&mut self, at: WallTime) {
        if !self.open.contains_key(&Feed::Agent) {
            self.stream_read_at = Some(at);
        }
        for feed in FEEDS {
            self.open.entry(feed).or_insert(at);
        }
        self.health = None;
    }

    /// Notes that a feed is read again, and returns the start of its gap.
    pub fn end(&mut self, feed: Feed) -> Option<WallTime> {
        self.open.remove(&feed)
    }
}
