//! Keeps the changes of the last hour in bounded memory. Servers and consoles have one such log each.
//!
//! Each change has an entry of its own, except for the writes of a key that one author writes constantly.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use shared_time::WallTime;

use super::{Action, Change, Kind, Object};

/// The time for which a change is kept after its last repetition.
pub const WINDOW_US: i64 = 3_600_000_000;
/// The memory limit of each group of changes: catalog, keys, locks and ACLs. The limits are separate so that a flood of
/// key writes cannot push out the creation of a token.
const GROUP_BYTES_MAX: usize = 2 << 20;
/// The memory of a change without its texts.
const CHANGE_BYTES: usize = 400;
/// A key is written constantly from this many writes in a row by one author, none later than [`PAUSE_US_MAX`] after
/// the one before.
const CONSTANT_WRITES_MIN: u64 = 10;
const PAUSE_US_MAX: u64 = 60_000_000;
/// A full group first drops the changes that their object has had this many changes after, so that a busy object
/// cannot push out the others.
const OBJECT_SHARE: usize = 16;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChangeLog {
    groups: [Group; 4],
    next_position: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Group {
    by_position: BTreeMap<u64, Change>,
    /// The positions of each object's changes, oldest first.
    by_object: HashMap<Arc<Object>, VecDeque<u64>>,
    /// The positions of the changes beyond their object's [`OBJECT_SHARE`].
    surplus: BTreeSet<u64>,
    bytes: usize,
    dropped_until: Option<WallTime>,
}

impl ChangeLog {
    /// Adds a change that has just happened.
    pub fn record(&mut self, mut change: Change) {
        let group = self.group(&change);
        let mut replaced = group.fold_constant_writes(&mut change);
        // A transaction that changes an object twice in the same way is one change.
        let of_command = group.newest(&change.object).take_while(|(_, earlier)| earlier.index == change.index);
        replaced.extend(of_command.filter(|(_, earlier)| change.covers(earlier)).map(|(position, _)| position));
        self.insert(change, replaced);
    }

    /// Adds an entry of another log, in place of those that it [covers](Change::covers).
    pub fn replace(&mut self, change: Change) {
        let group = self.group(&change);
        let recent = group.newest(&change.object).take_while(|(_, earlier)| earlier.time >= change.first_time);
        let replaced = recent.filter(|(_, earlier)| change.covers(earlier)).map(|(position, _)| position).collect();
        self.insert(change, replaced);
    }

    /// Drops the changes that are older than an hour.
    pub fn expire(&mut self, now: WallTime) {
        self.groups.iter_mut().for_each(|group| group.expire(now));
    }

    /// The changes with an index above `index`, oldest first.
    pub fn after(&self, index: u64) -> Vec<Change> {
        let groups = self.groups.iter().map(|group| group.by_position.iter().rev());
        let mut rows: Vec<_> = groups.flat_map(|rows| rows.take_while(|(_, change)| change.index > index)).collect();
        rows.sort_by_key(|(position, _)| **position);
        rows.into_iter().map(|(_, change)| change.clone()).collect()
    }

    /// The time of the newest change that was dropped for lack of room.
    pub fn dropped_until(&self) -> Option<WallTime> {
        self.groups.iter().filter_map(|group| group.dropped_until).max()
    }

    /// Like [`Self::dropped_until`], for the changes of locks alone.
    pub fn locks_dropped_until(&self) -> Option<WallTime> {
        let [_, _, locks, _] = &self.groups;
        locks.dropped_until
    }

    fn group(&mut self, change: &Change) -> &mut Group {
        let [catalog, keys, locks, acls] = &mut self.groups;
        match change.object.kind {
            Kind::Node | Kind::Service | Kind::Check => catalog,
            Kind::Key if change.lock.is_some() => locks,
            Kind::Key => keys,
            Kind::Token | Kind::Policy | Kind::Role => acls,
        }
    }

    fn insert(&mut self, change: Change, replaced: Vec<u64>) {
        let position = self.next_position;
        self.next_position += 1;
        let time = change.time;
        let group = self.group(&change);
        group.push(position, change);
        for position in replaced {
            group.remove(position);
        }
        group.expire(time);
        group.make_room();
    }
}

impl Group {
    /// The changes of an object with their positions, newest first.
    fn newest(&self, object: &Object) -> impl Iterator<Item = (u64, &Change)> + use<'_> {
        let positions = self.by_object.get(object).into_iter().flatten().rev();
        positions.filter_map(|position| Some((*position, self.by_position.get(position)?)))
    }

    /// Folds the preceding writes into this one if its author writes the key constantly, and returns their positions.
    fn fold_constant_writes(&self, change: &mut Change) -> Vec<u64> {
        let mut positions = Vec::new();
        let mut count = change.count;
        let mut first_time = change.first_time;
        for (position, earlier) in self.newest(&change.object) {
            let are_writes = [&*change, earlier].iter().all(|it| it.action == Action::Written && it.lock.is_none());
            if !are_writes || earlier.author != change.author || first_time.micros_since(earlier.time) > PAUSE_US_MAX {
                break;
            }
            positions.push(position);
            count = count.saturating_add(earlier.count);
            first_time = earlier.first_time;
        }
        if count < CONSTANT_WRITES_MIN {
            return Vec::new();
        }
        change.count = count;
        change.first_time = first_time;
        positions
    }

    fn push(&mut self, position: u64, mut change: Change) {
        let entry = self.by_object.entry(change.object);
        change.object = Arc::clone(entry.key());
        let positions = entry.or_default();
        positions.push_back(position);
        self.surplus.extend(positions.iter().nth_back(OBJECT_SHARE));
        self.bytes += bytes(&change);
        self.by_position.insert(position, change);
    }

    fn remove(&mut self, position: u64) -> Option<Change> {
        let change = self.by_position.remove(&position)?;
        self.surplus.remove(&position);
        self.bytes -= bytes(&change);
        let positions = self.by_object.get_mut(&change.object)?;
        positions.remove(positions.binary_search(&position).ok()?);
        if positions.is_empty() {
            self.by_object.remove(&change.object);
        } else if positions.len() * 4 < positions.capacity() {
            positions.shrink_to(positions.len() * 2);
        }
        Some(change)
    }

    fn expire(&mut self, now: WallTime) {
        while let Some((position, oldest)) = self.by_position.first_key_value()
            && now.micros().saturating_sub(oldest.time.micros()) > WINDOW_US
        {
            self.remove(*position);
        }
    }

    /// Drops changes until the group is within its limit.
    fn make_room(&mut self) {
        while self.bytes > GROUP_BYTES_MAX
            && let Some(position) = self.surplus.first().or_else(|| self.by_position.keys().next()).copied()
        {
            let time = self.remove(position).map(|dropped| dropped.time);
            self.dropped_until = self.dropped_until.max(time);
        }
    }
}

fn bytes(change: &Change) -> usize {
    let authors: usize = change.authors().map(|author| author.accessor_id.len() + author.description.len()).sum();
    let names = change.object.id.len() + change.object.name.len() + change.object.node.len();
    let lock = change.lock.as_ref().map_or(0, |lock| lock.session_id.len() + lock.session.len() + lock.node.len());
    CHANGE_BYTES + names + authors + lock + change.difference.as_ref().map_or(0, |it| it.bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::changes::{LockAction, LockChange};
    use crate::kv_history::Author;

    fn at(second: u32) -> WallTime {
        WallTime::from_micros(i64::from(second) * 1_000_000)
    }

    fn written(key: &str, second: u32) -> Change {
        Change::new(Object::key(key), Action::Written, second.into(), at(second))
    }

    fn by(author: &str, change: Change) -> Change {
        Change { author: Some(Arc::new(Author { accessor_id: author.to_owned(), ..Author::default() })), ..change }
    }

    fn lines(log: &ChangeLog) -> Vec<String> {
        log.after(0).iter().map(|change| format!("{} {}x", change.object.id, change.count)).collect()
    }

    /// Checks the counts of a server's log, and that a reader who follows it after each change has the same entries.
    #[track_caller]
    fn check(changes: impl IntoIterator<Item = Change>, counts: &[u64]) {
        let mut log = ChangeLog::default();
        let mut reader = ChangeLog::default();
        for change in changes {
            let after = change.index - 1;
            log.record(change);
            log.after(after).into_iter().for_each(|change| reader.replace(change));
        }
        assert_eq!(log.after(0).iter().map(|change| change.count).collect::<Vec<_>>(), counts);
        assert_eq!(reader.after(0), log.after(0));
    }

    #[test]
    fn only_a_key_that_one_author_writes_constantly_is_folded() {
        let bot = |second| by("bot", written("a", second));
        let deleted = |second| Change { action: Action::Deleted, ..bot(second) };
        let instance = Arc::new(Object::on_node(Kind::Service, "n1", "web", "web"));
        let updated = |second| Change { object: Arc::clone(&instance), action: Action::Updated, ..bot(second) };
        check([by("ann", written("a", 1)), bot(2), by("ann", written("a", 3))], &[1; 3]);
        check((1..=9).map(bot), &[1; 9]);
        check((1..=50).map(bot), &[50]);
        check((1..=12).map(|round| bot(round * 61)), &[1; 12]);
        check((1..=12).map(updated), &[1; 12]);
        let lock = Some(Arc::new(LockChange::anonymous(LockAction::Acquired)));
        check((1..=12).map(|second| Change { lock: lock.clone(), ..bot(second) }), &[1; 12]);
        check((1..=30).map(|second| if second == 13 { deleted(second) } else { bot(second) }), &[12, 1, 17]);
        check((1..=30).map(|second| if second == 13 { written("a", second) } else { bot(second) }), &[12, 1, 17]);
        check((1..=12).chain([100, 101]).map(bot), &[12, 1, 1]);
    }

    #[test]
    fn a_transaction_has_one_change_for_each_object_and_action() {
        let mut log = ChangeLog::default();
        for action in [Action::Written, Action::Deleted, Action::Written] {
            log.record(Change { action, ..written("a", 1) });
        }
        assert!(log.after(0).iter().map(|change| change.action).eq([Action::Deleted, Action::Written]));
    }

    #[test]
    fn a_change_is_forgotten_after_an_hour() {
        let mut log = ChangeLog::default();
        for change in [written("a", 1), written("b", 2), written("a", 3_602)] {
            log.record(change);
        }
        assert_eq!(lines(&log), ["b 1x", "a 1x"]);
        log.expire(at(3_603));
        assert_eq!(lines(&log), ["a 1x"]);
        assert_eq!(log.dropped_until(), None);
    }

    #[test]
    fn a_flood_of_keys_is_bounded_and_keeps_the_tokens() {
        let mut log = ChangeLog::default();
        log.record(Change::new(Object::of_acl(Kind::Token, "t".to_owned(), ""), Action::Created, 1, at(1)));
        (0..10_000).for_each(|number| log.record(written(&number.to_string(), 2)));
        let kept = lines(&log);
        assert!(kept.len() <= GROUP_BYTES_MAX / CHANGE_BYTES);
        assert_eq!([&kept[0], &kept[kept.len() - 1]], ["t 1x", "9999 1x"]);
        assert_eq!((log.dropped_until(), log.locks_dropped_until()), (Some(at(2)), None));
    }

    #[test]
    fn a_contested_key_is_bounded_and_keeps_the_others() {
        let mut log = ChangeLog::default();
        log.record(written("before", 1));
        for (index, author) in (2..20_000).zip(["ann", "bot"].into_iter().cycle()) {
            log.record(Change { index, ..by(author, written("contested", 2)) });
        }
        log.record(Change { index: 20_000, ..written("after", 3) });
        let kept = lines(&log);
        assert!(kept.len() <= GROUP_BYTES_MAX / CHANGE_BYTES);
        assert_eq!([&kept[0], &kept[1], &kept[kept.len() - 1]], ["before 1x", "contested 1x", "after 1x"]);
        assert_eq!(log.dropped_until(), Some(at(2)));
    }
}
