//! Members of the LAN and WAN pools as the active agent sees them, and the state of the member table.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use shared_cluster::registration::Unregistered;
use shared_events::consul_server::ConsulServer;
use shared_events::{MemberState, MemberStatus, Pool};
use shared_time::WallTime;

use super::member::{Member, MemberChange, Suspicion};
use crate::table::list::ListState;
use crate::table::table_state::TableState;

/// Number of members by status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StatusCounts {
    pub alive: usize,
    pub suspect: usize,
    pub leaving: usize,
    pub left: usize,
    pub failed: usize,
}

impl StatusCounts {
    pub fn total(&self) -> usize {
        self.alive + self.suspect + self.leaving + self.left + self.failed
    }

    /// The count of each status, in the order in which they are shown.
    pub fn by_status(&self) -> [(MemberStatus, usize); 5] {
        [
            (MemberStatus::Alive, self.alive),
            (MemberStatus::Suspect, self.suspect),
            (MemberStatus::Leaving, self.leaving),
            (MemberStatus::Failed, self.failed),
            (MemberStatus::Left, self.left),
        ]
    }

    fn count(&mut self, status: MemberStatus) {
        let count = match status {
            MemberStatus::Alive => &mut self.alive,
            MemberStatus::Suspect => &mut self.suspect,
            MemberStatus::Leaving => &mut self.leaving,
            MemberStatus::Left => &mut self.left,
            MemberStatus::Failed => &mut self.failed,
        };
        *count += 1;
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Members {
    /// The members of both pools. Each is behind an `Arc`, so that the copies of the model in the history share those
    /// that have not changed.
    rows: Vec<Arc<Member>>,
    index: HashMap<Pool, HashMap<String, usize>>,
    /// Whether a complete snapshot has arrived, so that an empty list means that there are no members.
    pub known: bool,
    /// Counts of the LAN pool.
    pub counts: StatusCounts,
    /// Counts of the WAN pool; all zero without one.
    pub wan_counts: StatusCounts,
    /// The displayed pool.
    pub pool: Pool,
    pub table: TableState<String>,
    /// Estimated round-trip times from the active agent, by node name.
    rtts_us: HashMap<String, u64>,
    /// Nodes that no agent has registered, as the catalog reports them. `None` until it does.
    unregistered: Option<HashSet<String>>,
    /// The clients that should have registered by now.
    pub late: Unregistered,
    /// The times of the joins among the events from before the console connected, by name.
    pub earlier_joins: HashMap<String, WallTime>,
    /// The displayed pool has agents of several programs or versions.
    pub is_mixed: bool,
    pub has_quorate_servers: bool,
    /// Derived: whether a node of the catalog names its zone.
    pub has_zones: bool,
}

impl Default for Members {
    fn default() -> Self {
        Self {
            rows: Vec::new(),
            index: HashMap::new(),
            known: false,
            counts: StatusCounts::default(),
            wan_counts: StatusCounts::default(),
            pool: Pool::Lan,
            table: TableState::default(),
            rtts_us: HashMap::new(),
            unregistered: None,
            earlier_joins: HashMap::new(),
            late: Unregistered::default(),
            is_mixed: false,
            has_quorate_servers: false,
            has_zones: false,
        }
    }
}

impl Members {
    pub fn find(&self, pool: Pool, name: &str) -> Option<&Member> {
        self.index.get(&pool)?.get(name).map(|at| &*self.rows[*at])
    }

    fn find_mut(&mut self, pool: Pool, name: &str) -> Option<&mut Member> {
        let at = *self.index.get(&pool)?.get(name)?;
        self.rows.get_mut(at).map(Arc::make_mut)
    }

    pub fn of(&self, pool: Pool) -> impl Iterator<Item = &Member> {
        self.rows.iter().map(|member| &**member).filter(move |member| member.state.pool == pool)
    }

    pub fn lan(&self) -> impl Iterator<Item = &Member> {
        self.of(Pool::Lan)
    }

    pub fn count(&self, pool: Pool) -> usize {
        self.index.get(&pool).map_or(0, HashMap::len)
    }

    /// Counts of the displayed pool.
    pub fn shown_counts(&self) -> StatusCounts {
        if self.pool == Pool::Wan { self.wan_counts } else { self.counts }
    }

    /// Shows the other pool, if there is one.
    pub fn switch_pool(&mut self) {
        if self.pool == Pool::Lan && self.count(Pool::Wan) == 0 {
            return;
        }
        self.pool = if self.pool == Pool::Lan { Pool::Wan } else { Pool::Lan };
        self.table.list = ListState::default();
        self.table.invalidate();
    }

    pub fn set_rtts(&mut self, rtts_us: HashMap<String, u64>) {
        self.rtts_us = rtts_us;
        self.table.invalidate();
    }

    /// Estimated round-trip time from the active agent in microseconds.
    pub fn rtt_us(&self, member: &Member) -> Option<u64> {
        self.rtts_us.get(&member.state.name).copied()
    }

    pub fn set_unregistered(&mut self, nodes: impl Iterator<Item = String>) {
        self.unregistered = Some(nodes.collect());
        self.table.invalidate();
    }

    /// Forgets the list of unregistered nodes, and returns whether there was one.
    pub fn forget_unregistered(&mut self) -> bool {
        self.unregistered.take().is_some()
    }

    /// Whether the agent of a LAN member has registered with the servers. `None` if that is unknown.
    pub fn is_registered(&self, member: &Member) -> Option<bool> {
        self.unregistered.as_ref().map(|nodes| !nodes.contains(&member.state.name))
    }

    /// Finds the clients that should have registered by now.
    pub fn find_late(&mut self, now: WallTime) {
        // Usually no node is unregistered, and the members need not be searched.
        let missing = self.unregistered.as_ref().filter(|nodes| !nodes.is_empty());
        let late = missing.map_or_else(Unregistered::default, |nodes| {
            let since = |member: &Member| member.since.or_else(|| self.earlier_joins.get(&member.state.name).copied());
            let members = self.lan().map(|member| (&member.state, since(member)));
            Unregistered::among(members, now, |name| nodes.contains(name))
        });
        if late != self.late {
            self.late = late;
            self.table.invalidate();
        }
    }

    pub fn record_change(&mut self, pool: Pool, name: &str, change: MemberChange) {
        if let Some(member) = self.find_mut(pool, name) {
            member.record(change);
        }
    }

    pub fn set_note(&mut self, pool: Pool, name: &str, note: Option<String>) {
        if let Some(member) = self.find_mut(pool, name) {
            member.note = note;
        }
    }

    /// Sets or clears the ongoing suspicion of a member.
    pub fn set_suspicion(&mut self, pool: Pool, name: &str, suspicion: Option<Suspicion>) {
        if let Some(member) = self.find_mut(pool, name) {
            member.suspicion = suspicion;
        }
    }

    /// The LAN member with this node ID.
    pub fn by_id(&self, id: &str) -> Option<&Member> {
        self.lan().find(|member| member.id() == Some(id))
    }

    /// The members of both pools.
    pub fn rows(&self) -> &[Arc<Member>] {
        &self.rows
    }

    /// Number of rows after filtering.
    pub fn shown(&self) -> usize {
        self.table.len()
    }

    pub fn shown_at(&self, at: usize) -> Option<&Member> {
        self.rows.get(self.table.row(at)?).map(|member| &**member)
    }

    pub fn selected(&self) -> Option<&Member> {
        self.rows.get(self.table.selected()?).map(|member| &**member)
    }

    /// Inserts or updates a member. `since` is the time of the status change, if observed.
    pub fn put(&mut self, state: MemberState, since: Option<WallTime>) {
        self.table.invalidate();
        if let Some(known) = self.find_mut(state.pool, &state.name) {
            if known.state.status != state.status {
                known.since = since;
                known.known_since = None;
                known.note = None;
                known.suspicion = None;
            }
            known.set_status(state.status);
            known.state = state;
            known.unseen = false;
            known.is_ahead_of_poll = false;
            return;
        }
        let names = self.index.entry(state.pool).or_default();
        names.insert(state.name.clone(), self.rows.len());
        self.rows.push(Arc::new(Member::new(state, since)));
    }

    /// Inserts or updates a member whose last change of status was not observed. It is only known that the member
    /// already had this status at `at`.
    pub fn put_found(&mut self, state: MemberState, at: WallTime) {
        let pool = state.pool;
        let name = state.name.clone();
        self.put(state, None);
        if let Some(member) = self.find_mut(pool, &name) {
            member.known_since.get_or_insert(at);
        }
    }

    pub fn remove(&mut self, pool: Pool, name: &str) {
        let Some(at) = self.index.get_mut(&pool).and_then(|names| names.remove(name)) else { return };
        self.rows.swap_remove(at);
        if let Some(moved) = self.rows.get(at)
            && let Some(names) = self.index.get_mut(&moved.state.pool)
        {
            names.insert(moved.state.name.clone(), at);
        }
        self.table.invalidate();
    }

    /// Applies a log line about a LAN member.
    pub fn note(&mut self, name: &str, at: WallTime, status: Option<MemberStatus>, note: Option<String>) {
        let Some(member) = self.find_mut(Pool::Lan, name) else { return };
        if let Some(status) = status
            && member.state.status != status
        {
            member.set_status(status);
            member.since = Some(at);
            member.is_ahead_of_poll = true;
        }
        member.note = note;
        self.table.invalidate();
    }

    /// Marks all members of a pool (or of both) as unseen before a full listing is applied.
    pub fn begin_snapshot(&mut self, pool: Option<Pool>) {
        let is_in = |member: &&mut Arc<Member>| pool.is_none_or(|pool| member.state.pool == pool);
        self.rows.iter_mut().filter(is_in).for_each(|member| Arc::make_mut(member).unseen = true);
    }

    /// Removes and returns the members that the listing did not mention.
    pub fn end_snapshot(&mut self) -> Vec<Member> {
        self.known = true;
        let mut gone = Vec::new();
        if self.rows.iter().any(|member| member.unseen) {
            gone = self.rows.extract_if(.., |member| member.unseen).map(Arc::unwrap_or_clone).collect();
            self.index.clear();
            for (at, member) in self.rows.iter().enumerate() {
                self.index.entry(member.state.pool).or_default().insert(member.state.name.clone(), at);
            }
        }
        self.table.invalidate();
        gone
    }

    pub fn clear(&mut self) {
        self.rows.clear();
        self.index.clear();
        self.rtts_us.clear();
        self.unregistered = None;
        self.known = false;
        self.table.invalidate();
    }

    /// Counts the members by status.
    pub fn count_all(&mut self) {
        (self.counts, self.wan_counts) = (StatusCounts::default(), StatusCounts::default());
        if self.pool == Pool::Wan && self.count(Pool::Wan) == 0 {
            self.pool = Pool::Lan;
        }
        let first = self.of(self.pool).next().map(program_tags);
        let is_mixed = self.of(self.pool).any(|member| Some(program_tags(member)) != first);
        self.is_mixed = is_mixed;
        let server =
            self.lan().filter_map(|member| ConsulServer::from_member(&member.state)).find(ConsulServer::is_alive);
        self.has_quorate_servers = server.is_some_and(|server| server.tags.is_quorate);
        for member in &self.rows {
            match member.state.pool {
                Pool::Lan => self.counts.count(member.state.status),
                Pool::Wan => self.wan_counts.count(member.state.status),
            }
        }
    }
}

/// The tags that tell which program an agent runs, and its version.
fn program_tags(member: &Member) -> [Option<&str>; 2] {
    ["impl", "build"].map(|name| member.tag(name))
}
