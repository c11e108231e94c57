//! One member of a gossip pool, with the changes observed since the console started.

use shared_cluster::mark::Mark;
use shared_cluster::member;
use shared_cluster::wording::member_text;
use shared_events::{MemberState, MemberStatus, Pool, consul_server};
use shared_time::WallTime;

/// The most changes that are kept of each member. The oldest are dropped first.
const TURNS_MAX: usize = 40;

/// An observed change of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberChange {
    pub at: WallTime,
    pub mark: Mark,
    /// The event in one word: `joined`, `suspected`, `refuted`.
    pub word: String,
    /// Reporter, cause and duration; may be empty.
    pub text: String,
}

impl MemberChange {
    /// The change in words, such as `suspected by srv-2` or `joined, reported by srv-2`.
    pub fn sentence(&self) -> String {
        member_text::phrase(&self.word, &self.text)
    }
}

/// An ongoing suspicion.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Suspicion {
    /// The members that suspect this one, beginning with the first accuser.
    pub by: Vec<String>,
    pub confirmations: u32,
    pub expected: u32,
    /// The member's host has refused a probe.
    pub is_refused: bool,
    /// The time at which the member is declared failed, unless it refutes the suspicion.
    pub fails_at: Option<WallTime>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Member {
    pub state: MemberState,
    /// Time of the last status change; `None` if it is unknown.
    pub since: Option<WallTime>,
    /// If `since` is unknown, the earliest time at which the member is known to have had its present status.
    pub known_since: Option<WallTime>,
    /// Whether the member was declared failed and has not been alive since, although it may count as left now.
    pub has_failed: bool,
    /// Latest gossip report about the member, such as its accuser.
    pub note: Option<String>,
    pub suspicion: Option<Suspicion>,
    /// The observed changes of the member, oldest first.
    pub changes: Vec<MemberChange>,
    /// Whether the snapshot that is arriving has not mentioned this member yet. If it never does, the member is
    /// removed.
    pub unseen: bool,
    /// Whether a log line has changed the status since the last poll. The next response may be older than that line.
    pub is_ahead_of_poll: bool,
}

impl Member {
    pub fn new(state: MemberState, since: Option<WallTime>) -> Self {
        let has_failed = state.status == MemberStatus::Failed;
        Self {
            state,
            since,
            known_since: None,
            has_failed,
            note: None,
            suspicion: None,
            changes: Vec::new(),
            unseen: false,
            is_ahead_of_poll: false,
        }
    }

    pub fn set_status(&mut self, status: MemberStatus) {
        self.state.status = status;
        match status {
            MemberStatus::Failed => self.has_failed = true,
            MemberStatus::Alive | MemberStatus::Suspect => self.has_failed = false,
            MemberStatus::Leaving | MemberStatus::Left => {}
        }
    }

    pub fn is_server(&self) -> bool {
        member::is_server(&self.state)
    }

    /// `server`, `client`, or the value of an unknown `role` tag.
    pub fn kind(&self) -> &str {
        member::kind(&self.state)
    }

    pub fn tag(&self, name: &str) -> Option<&str> {
        self.state.tags.get(name).map(String::as_str)
    }

    /// Node ID from the tags. For a server it is the Raft server ID.
    pub fn id(&self) -> Option<&str> {
        self.tag("id")
    }

    /// Node name without the datacenter suffix that servers have in the WAN pool.
    pub fn node(&self) -> &str {
        let name = self.state.name.as_str();
        match (self.state.pool, self.tag("dc")) {
            (Pool::Wan, Some(dc)) => name.strip_suffix(dc).and_then(|head| head.strip_suffix('.')).unwrap_or(name),
            _ => name,
        }
    }

    /// Consul API version from the `build` tag, without the revision after the colon.
    pub fn build(&self) -> &str {
        let build = self.tag("build").unwrap_or("?");
        build.split(':').next().unwrap_or(build)
    }

    /// The member's program and version, such as `Quorate 0.1.0` or `Consul 1.8.7`; `None` if the member is no agent.
    pub fn program(&self) -> Option<String> {
        consul_server::program(&self.state.tags)
    }

    pub fn record(&mut self, change: MemberChange) {
        // Drop a repeated change: an event and a log line may report the same one, and the log repeats a suspicion with
        // every failed probe.
        let same = |last: &&MemberChange| last.word == change.word && last.text == change.text;
        if self.changes.last().filter(same).is_some_and(|last| last.at == change.at || last.word == "suspected") {
            return;
        }
        if self.changes.len() >= TURNS_MAX {
            self.changes.remove(0);
        }
        self.changes.push(change);
    }

    /// Number of refuted suspicions in the last `within_us` microseconds.
    pub fn refutations(&self, now: WallTime, within_us: u64) -> usize {
        let recent = |change: &&MemberChange| change.word == "refuted" && now.micros_since(change.at) <= within_us;
        self.changes.iter().filter(recent).count()
    }
}

/// The status for the number that `/v1/agent/members` reports.
pub fn serf_status(number: u8) -> Option<MemberStatus> {
    match number {
        1 => Some(MemberStatus::Alive),
        2 => Some(MemberStatus::Leaving),
        3 => Some(MemberStatus::Left),
        4 => Some(MemberStatus::Failed),
        _ => None,
    }
}
