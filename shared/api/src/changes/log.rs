//! Keeps the changes of the last hour in bounded memory, and folds repetitions. Servers and consoles have one each.

use std::collections::{BTreeMap, HashMap};

use shared_time::WallTime;

use super::{Change, ChangeKey, Kind};

/// The time for which a change is kept after its last repetition.
pub const WINDOW_US: i64 = 3_600_000_000;
/// The memory limit of each group of changes: catalog, keys and ACLs. The limits are separate so that a flood of key
/// writes cannot push out the creation of a token.
const GROUP_BYTES_MAX: usize = 2 << 20;
/// The memory of a change without its texts.
const CHANGE_BYTES: usize = 400;
const EARLIER_AUTHORS_MAX: usize = 3;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChangeLog {
    groups: [Group; 3],
    next_position: u64,
    dropped_until: Option<WallTime>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Group {
    by_position: BTreeMap<u64, Change>,
    positions: HashMap<ChangeKey, u64>,
    bytes: usize,
}

impl ChangeLog {
    /// Adds a change, and folds an earlier one with its key into it.
    pub fn record(&mut self, change: Change) {
        self.insert(change, fold);
    }

    /// Adds a change that another log has folded already.
    pub fn replace(&mut self, change: Change) {
        self.insert(change, |_, _| {});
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
        self.dropped_until
    }

    fn insert(&mut self, mut change: Change, merge: fn(&mut Change, &Change)) {
        let [catalog, keys, acls] = &mut self.groups;
        let group = match change.object.kind {
            Kind::Node | Kind::Service | Kind::Check => catalog,
            Kind::Key => keys,
            Kind::Token | Kind::Policy | Kind::Role => acls,
        };
        group.expire(change.time);
        let earlier = group.positions.insert(change.key(), self.next_position);
        if let Some(earlier) = earlier.and_then(|position| group.by_position.remove(&position)) {
            group.bytes -= bytes(&earlier);
            merge(&mut change, &earlier);
            // Shares the earlier change's object, which the map of positions keeps in memory anyway.
            change.object = earlier.object;
        }
        group.bytes += bytes(&change);
        group.by_position.insert(self.next_position, change);
        self.next_position += 1;
        while group.bytes > GROUP_BYTES_MAX
            && let Some(dropped) = group.pop_oldest()
        {
            self.dropped_until = self.dropped_until.max(Some(dropped.time));
        }
    }
}

impl Group {
    fn expire(&mut self, now: WallTime) {
        let is_expired = |change: &Change| now.micros().saturating_sub(change.time.micros()) > WINDOW_US;
        while self.by_position.values().next().is_some_and(is_expired) {
            self.pop_oldest();
        }
    }

    fn pop_oldest(&mut self) -> Option<Change> {
        let (_, oldest) = self.by_position.pop_first()?;
        self.positions.remove(&oldest.key());
        self.bytes -= bytes(&oldest);
        Some(oldest)
    }
}

fn fold(change: &mut Change, earlier: &Change) {
    change.count = change.count.saturating_add(earlier.count);
    change.first_time = earlier.first_time;
    let others = earlier.authors().filter(|author| change.author.as_ref() != Some(author));
    change.earlier_authors = others.take(EARLIER_AUTHORS_MAX).cloned().collect();
}

fn bytes(change: &Change) -> usize {
    let authors: usize = change.authors().map(|author| author.accessor_id.len() + author.description.len()).sum();
    CHANGE_BYTES + change.object.id.len() + change.object.name.len() + change.object.node.len() + authors
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::changes::{Action, Object};
    use crate::kv_history::Author;

    fn at(second: u32) -> WallTime {
        WallTime::from_micros(i64::from(second) * 1_000_000)
    }

    fn written(key: &str, second: u32) -> Change {
        Change::new(Object::key(key), Action::Written, second.into(), at(second))
    }

    fn lines(log: &ChangeLog, after: u64) -> Vec<String> {
        log.after(after).iter().map(|change| format!("{} {}x", change.object.id, change.count)).collect()
    }

    #[test]
    fn a_busy_key_is_one_change_that_keeps_its_other_authors() {
        let mut log = ChangeLog::default();
        for (second, (key, author)) in (1..).zip([("a", "bot"), ("a", "ann"), ("b", "ann"), ("a", "bot"), ("a", "bot")])
        {
            let author = Some(Arc::new(Author { accessor_id: author.to_owned(), ..Author::default() }));
            log.record(Change { author, ..written(key, second) });
        }
        assert_eq!(lines(&log, 0), ["b 1x", "a 4x"]);
        let [busy] = log.after(3).try_into().expect("one change");
        assert_eq!((busy.first_time, busy.time), (at(1), at(5)));
        assert!(busy.authors().map(|author| &author.accessor_id).eq(["bot", "ann"]));
        log.replace(busy);
        assert_eq!(lines(&log, 0), ["b 1x", "a 4x"]);
    }

    #[test]
    fn a_change_is_forgotten_after_an_hour() {
        let mut log = ChangeLog::default();
        for change in [written("a", 1), written("b", 2), written("a", 3_602)] {
            log.record(change);
        }
        assert_eq!(lines(&log, 0), ["b 1x", "a 1x"]);
        log.expire(at(3_603));
        assert_eq!(lines(&log, 0), ["a 1x"]);
        assert_eq!(log.dropped_until(), None);
    }

    #[test]
    fn a_flood_of_keys_is_bounded_and_keeps_the_tokens() {
        let mut log = ChangeLog::default();
        log.record(Change::new(Object::of_acl(Kind::Token, "t".to_owned(), ""), Action::Created, 1, at(1)));
        (0..10_000).for_each(|number| log.record(written(&number.to_string(), 2)));
        let kept = lines(&log, 0);
        assert!(kept.len() <= GROUP_BYTES_MAX / CHANGE_BYTES);
        assert_eq!([&kept[0], &kept[kept.len() - 1]], ["t 1x", "9999 1x"]);
        assert_eq!(log.dropped_until(), Some(at(2)));
    }
}
