//! PURE: serf's snapshot format: members that were alive, and Lamport times, one per line. Serf and Consul can read our
//! files, and we theirs.

use std::collections::BTreeMap;
use std::fmt::Write;

use shared_events::{MemberState, MemberStatus};
use shared_go::addr::host_port;

/// Limit on remembered members.
const MEMBERS_MAX: usize = 1 << 17;
/// The file is compacted above this length, if it also has more than twice the length that its members need.
const LENGTH_MIN: usize = 128 * 1024;
const BYTES_PER_MEMBER: usize = 128;

/// The latest Lamport times seen. Serf's clocks are one ahead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Clocks {
    pub member: u64,
    pub event: u64,
    pub query: u64,
}

/// A member that was alive when the agent stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PreviousNode {
    pub name: String,
    /// `ip:port`.
    pub address: String,
}

/// The names and addresses of all members in a file, in its order, even of those that have failed or left since.
pub fn ever_alive(text: &str) -> impl Iterator<Item = (&str, std::net::SocketAddr)> {
    text.lines().filter_map(|line| {
        let (name, address) = line.strip_prefix("alive: ")?.rsplit_once(' ')?;
        Some((name, address.parse().ok()?))
    })
}

/// Edits the file of the server `own` so that it rejoins through a client, or through a server with an earlier name.
/// Serf joins one member, so servers that start together could meet only each other, and their leader would then remove
/// all clients from the catalog. None if the file has no client.
pub fn prefer_clients(bytes: &[u8], own: &str, servers: &[&str]) -> Option<Vec<u8>> {
    PoolSnapshot::read(bytes, false).alive.keys().find(|name| !servers.contains(&name.as_str()))?;
    let mut lines = String::new();
    for name in servers.iter().filter(|name| **name > own) {
        put(&mut lines, format_args!("not-alive: {name}\n"));
    }
    let last_line_feed = bytes.iter().rposition(|byte| *byte == b'\n')?;
    Some([&bytes[..=last_line_feed], lines.as_bytes()].concat())
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PoolSnapshot {
    alive: BTreeMap<String, String>,
    /// The members before the last leave, for `rejoin_after_leave`. Serf's files still have them too, since serf never
    /// compacts a short file.
    before_leave: BTreeMap<String, String>,
    pub(super) clocks: Clocks,
    /// Lines that could not be parsed.
    pub(super) unknown_lines: u64,
    /// The agent left the pool, and no member was added since.
    pub(super) left: bool,
}

impl PoolSnapshot {
    /// Parses a file. With `rejoin_after_leave`, a leave keeps the members. An incomplete last line is ignored.
    pub(super) fn read(bytes: &[u8], rejoin_after_leave: bool) -> Self {
        let mut snapshot = Self::default();
        for line in bytes.split_inclusive(|byte| *byte == b'\n') {
            let Some(line) = line.strip_suffix(b"\n") else { continue };
            if std::str::from_utf8(line).ok().and_then(|line| snapshot.apply_line(line, rejoin_after_leave)).is_none() {
                snapshot.unknown_lines += 1;
            }
        }
        // If only this agent itself has been alive since the leave, the members from before the leave are restored.
        if rejoin_after_leave && snapshot.alive.len() <= 1 {
            let alone = std::mem::take(&mut snapshot.alive);
            snapshot.alive = std::mem::take(&mut snapshot.before_leave);
            snapshot.alive.extend(alone);
        }
        snapshot
    }

    fn apply_line(&mut self, line: &str, rejoin_after_leave: bool) -> Option<()> {
        if line == "leave" {
            let alive = std::mem::take(&mut self.alive);
            if alive.len() > 1 || self.before_leave.is_empty() {
                self.before_leave = alive;
            }
            if !rejoin_after_leave {
                self.clocks = Clocks::default();
            }
            self.left = true;
            return Some(());
        }
        // Serf ignores these lines, too.
        if line.starts_with('#') || line.starts_with("coordinate: ") {
            return Some(());
        }
        let (key, value) = line.split_once(": ")?;
        match key {
            "alive" => {
                let (name, address) = value.rsplit_once(' ')?;
                address.parse::<std::net::SocketAddr>().ok()?;
                self.left = false;
                if !name.is_empty() && (self.alive.len() < MEMBERS_MAX || self.alive.contains_key(name)) {
                    self.alive.insert(name.to_owned(), address.to_owned());
                }
            }
            "not-alive" => {
                self.alive.remove(value);
            }
            "clock" => self.clocks.member = value.parse().ok()?,
            "event-clock" => self.clocks.event = value.parse().ok()?,
            "query-clock" => self.clocks.query = value.parse().ok()?,
            _ => return None,
        }
        Some(())
    }

    /// All members except the one with this name.
    pub(super) fn previous_nodes(&self, name: &str) -> Vec<PreviousNode> {
        let others = self.alive.iter().filter(|(known, _)| *known != name);
        others.map(|(name, address)| PreviousNode { name: name.clone(), address: address.clone() }).collect()
    }

    /// Applies the current members and times. Returns the lines to append, and whether any is about a member.
    /// Remembered members that are not listed stay, because they have not been reached yet.
    pub(super) fn update(&mut self, members: &[MemberState], clocks: Clocks) -> (String, bool) {
        self.left = false;
        let mut lines = String::new();
        for member in members {
            // A line break in a name would corrupt the file.
            if member.name.contains('\n') {
                continue;
            }
            let name = member.name.as_str();
            if matches!(member.status, MemberStatus::Left | MemberStatus::Failed) {
                if self.alive.remove(name).is_some() {
                    put(&mut lines, format_args!("not-alive: {name}\n"));
                }
                continue;
            }
            let address = host_port(&member.address, member.port);
            let known = self.alive.get(name).is_some_and(|known| *known == address);
            if !known && (self.alive.len() < MEMBERS_MAX || self.alive.contains_key(name)) {
                put(&mut lines, format_args!("alive: {name} {address}\n"));
                self.alive.insert(name.to_owned(), address);
            }
        }
        let of_members = !lines.is_empty();
        for (key, known, now) in [
            ("clock", &mut self.clocks.member, clocks.member),
            ("event-clock", &mut self.clocks.event, clocks.event),
            ("query-clock", &mut self.clocks.query, clocks.query),
        ] {
            if now > *known {
                *known = now;
                put(&mut lines, format_args!("{key}: {now}\n"));
            }
        }
        (lines, of_members)
    }

    /// The compacted file.
    pub(super) fn to_text(&self) -> String {
        let mut text = String::new();
        let mut list = |members: &BTreeMap<String, String>, end: &str| {
            for (name, address) in members {
                put(&mut text, format_args!("alive: {name} {address}\n"));
            }
            text.push_str(end);
        };
        if !self.before_leave.is_empty() {
            list(&self.before_leave, "leave\n");
        }
        list(&self.alive, "");
        let Clocks { member, event, query } = self.clocks;
        put(&mut text, format_args!("clock: {member}\nevent-clock: {event}\nquery-clock: {query}\n"));
        if self.left {
            text.push_str("leave\n");
        }
        text
    }

    /// Whether a file of this length should be compacted.
    pub(super) fn is_too_long(&self, length: usize) -> bool {
        length > LENGTH_MIN.max((self.alive.len() + self.before_leave.len()) * BYTES_PER_MEMBER * 2)
    }
}

fn put(text: &mut String, line: std::fmt::Arguments<'_>) {
    // Writing to a string cannot fail.
    let _ = text.write_fmt(line);
}

#[cfg(test)]
mod tests {
    use shared_events::Pool;

    use super::*;

    /// Written by Consul 1.8.7, which was killed in the middle of a line.
    const CONSULS: &str = "alive: c1 127.0.0.1:8301\nalive: c2 127.0.0.2:8301\nclock: 3\nevent-clock: 1\nalive: c3 [::1]:8301\nnot-alive: c2\nquery-clock: 4\ncoordinate: {}\n# by hand\nalive: c4 127.0.0.4";

    fn names(snapshot: &PoolSnapshot) -> Vec<&str> {
        snapshot.alive.keys().map(String::as_str).collect()
    }

    fn member(name: &str, address: &str, status: MemberStatus) -> MemberState {
        let address = address.to_owned();
        let tags = BTreeMap::new();
        MemberState {
            pool: Pool::Lan,
            name: name.to_owned(),
            address,
            port: 8301,
            status,
            incarnation: 1,
            protocol: 2,
            versions: [1, 5, 2, 2, 5, 4],
            tags,
        }
    }

    #[test]
    fn a_server_forgets_the_later_servers_only_if_it_knows_a_client() {
        let servers = "alive: a 10.0.0.1:8301\nalive: b 10.0.0.2:8301\nalive: c 10.0.0.3:8301\n";
        let edit = |more: &str| prefer_clients(format!("{servers}{more}").as_bytes(), "b", &["a", "b", "c"]);
        assert_eq!(edit("alive: web 10.0.0.4:8301\nnot-alive: web\n"), None);
        let edited = edit("alive: web 10.0.0.4:8301\ncloc").expect("it knows a client");
        assert_eq!(PoolSnapshot::read(&edited, false).alive.keys().collect::<Vec<_>>(), ["a", "b", "web"]);
    }

    #[test]
    fn consuls_snapshot_is_read_up_to_the_truncated_line() {
        let snapshot = PoolSnapshot::read(CONSULS.as_bytes(), false);
        assert_eq!(names(&snapshot), ["c1", "c3"]);
        assert_eq!(snapshot.clocks, Clocks { member: 3, event: 1, query: 4 });
        assert_eq!(snapshot.unknown_lines, 0);
        assert_eq!(snapshot.previous_nodes("c1"), [PreviousNode { name: "c3".into(), address: "[::1]:8301".into() }]);
    }

    #[test]
    fn invalid_lines_are_skipped_and_counted() {
        let snapshot = PoolSnapshot::read(
            b"alive: a b 10.0.0.1:8301\nalive: x\nwhat\nclock: many\n\xff\xfe\nalive: y nowhere\n",
            false,
        );
        assert_eq!((names(&snapshot), snapshot.unknown_lines), (vec!["a b"], 5));
    }

    #[test]
    fn leave_forgets_the_members_unless_rejoin_after_leave_is_set() {
        let text = b"alive: a 10.0.0.1:8301\nclock: 7\nleave\n";
        let forgetful = PoolSnapshot::read(text, false);
        assert_eq!((names(&forgetful), forgetful.clocks), (vec![], Clocks::default()));
        let faithful = PoolSnapshot::read(text, true);
        assert_eq!((names(&faithful), faithful.clocks.member), (vec!["a"], 7));
        let again = PoolSnapshot::read(b"alive: a 10.0.0.1:8301\nleave\nalive: b 10.0.0.2:8301\n", false);
        assert_eq!((names(&again), again.left), (vec!["b"], false));
    }

    #[test]
    fn members_before_a_leave_survive_a_start_without_rejoin_after_leave() {
        let text = b"alive: a 10.0.0.1:8301\nalive: me 10.0.0.9:8301\nleave\n";
        let mut alone = PoolSnapshot::read(text, false);
        alone.update(&[member("me", "10.0.0.9", MemberStatus::Alive)], Clocks::default());
        for left in [false, true] {
            alone.left = left;
            let text = alone.to_text();
            assert_eq!(names(&PoolSnapshot::read(text.as_bytes(), true)), ["a", "me"], "{text}");
            assert!(PoolSnapshot::read(text.as_bytes(), false).previous_nodes("me").is_empty(), "{text}");
        }
        // After joining another pool, the old one is forgotten.
        alone.update(&[member("b", "10.0.0.2", MemberStatus::Alive)], Clocks::default());
        assert_eq!(names(&PoolSnapshot::read(alone.to_text().as_bytes(), true)), ["b", "me"]);
    }

    #[test]
    fn only_changes_are_written_and_members_not_yet_reached_are_kept() {
        use MemberStatus::{Alive, Failed, Leaving, Suspect};
        let mut snapshot = PoolSnapshot::read(b"alive: gone 10.0.0.9:8301\n", false);
        let now = [member("me", "10.0.0.1", Alive), member("six", "fd00::7", Suspect)];
        let clocks = Clocks { member: 2, ..Clocks::default() };
        let (lines, of_members) = snapshot.update(&now, clocks);
        assert_eq!(
            (lines.as_str(), of_members),
            ("alive: me 10.0.0.1:8301\nalive: six [fd00::7]:8301\nclock: 2\n", true)
        );
        assert_eq!(snapshot.update(&now, clocks), (String::new(), false));
        let later = [member("me", "10.0.0.1", Leaving), member("six", "fd00::7", Failed)];
        assert_eq!(snapshot.update(&later, Clocks { member: 3, ..clocks }).0, "not-alive: six\nclock: 3\n");
        assert_eq!(
            snapshot.to_text(),
            "alive: gone 10.0.0.9:8301\nalive: me 10.0.0.1:8301\nclock: 3\nevent-clock: 0\nquery-clock: 0\n"
        );
        assert_eq!(PoolSnapshot::read(snapshot.to_text().as_bytes(), false), snapshot);
    }
}
