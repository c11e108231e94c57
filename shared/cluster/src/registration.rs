//! The clients that have not registered with the servers, as after a change of servers.
//!
//! The leader writes each member into the catalog, so an entry does not prove that the client reached the servers. Only
//! the agent itself writes [`AGENT_METADATA`](shared_api::registration::AGENT_METADATA).

use serde::{Deserialize, Serialize};
use shared_events::MemberState;
use shared_i18n::t;
use shared_time::WallTime;

use super::member::{is_up, kind};

/// The time that a new member has to register before it is reported. Consul: an agent waits for up to 3 s, in a pool of
/// 10,000 for up to 24 s.
const JOINING_US: u64 = 30_000_000;
/// The most names that the sentence lists.
const NAMES_MAX: usize = 5;

/// Whether the member is expected to register with the servers, which is true of running clients. Servers hold the
/// catalog themselves.
pub fn is_expected(member: &MemberState) -> bool {
    is_up(member.status) && kind(member) == "client"
}

/// Clients that should have registered and have not.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unregistered {
    /// The clients' names in alphabetical order. The list may be incomplete.
    pub names: Vec<String>,
    pub count: usize,
    /// The number of all clients that are up.
    pub clients: usize,
}

impl Unregistered {
    /// Finds the unregistered clients among the LAN members, each given with the time of its last status change.
    /// `is_missing` tells whether the catalog's node of that name lacks the metadata that its agent writes.
    pub fn among<'a>(
        members: impl Iterator<Item = (&'a MemberState, Option<WallTime>)>,
        now: WallTime,
        is_missing: impl Fn(&str) -> bool,
    ) -> Self {
        let mut names = Vec::new();
        let mut clients = 0;
        for (member, since) in members.filter(|(member, _)| is_expected(member)) {
            clients += 1;
            let is_new = since.is_some_and(|since| now.micros_since(since) < JOINING_US);
            if !is_new && is_missing(&member.name) {
                names.push(member.name.clone());
            }
        }
        names.sort_unstable();
        Self { count: names.len(), names, clients }
    }

    /// A sentence such as `3 of 12 not registered yet: web-1, web-2, web-3`. It is short because narrow panes cut off
    /// the names at its end.
    pub fn sentence(&self) -> String {
        let Self { names, count, clients } = self;
        let mut listed = names.iter().take(NAMES_MAX).map(String::as_str).collect::<Vec<_>>().join(", ");
        if *count > NAMES_MAX {
            listed.push_str(", …");
        }
        t!("{count} of {clients} not registered yet: {names}", count, clients, names = listed)
    }
}

#[cfg(test)]
mod tests {
    use shared_events::{MemberStatus, Pool};

    use super::*;

    fn member(name: &str, role: &str, status: MemberStatus) -> MemberState {
        MemberState {
            pool: Pool::Lan,
            name: name.to_owned(),
            address: "10.0.0.1".to_owned(),
            port: 8301,
            status,
            incarnation: 1,
            protocol: 2,
            versions: [1, 5, 2, 2, 5, 4],
            tags: [("role".to_owned(), role.to_owned())].into(),
        }
    }

    /// `ages` are seconds since the last change of status; `missing` has the nodes that only the leader wrote.
    #[track_caller]
    fn check(members: &[(&str, &str, MemberStatus, Option<i64>)], missing: &[&str], expected: &str) {
        let now = WallTime::from_micros(1_000_000_000);
        let members: Vec<_> = members
            .iter()
            .map(|(name, role, status, age)| {
                let since = age.map(|age| WallTime::from_micros(now.micros() - age * 1_000_000));
                (member(name, role, *status), since)
            })
            .collect();
        let members = members.iter().map(|(member, since)| (member, *since));
        let found = Unregistered::among(members, now, |name| missing.contains(&name));
        assert_eq!(if found.count == 0 { String::new() } else { found.sentence() }, expected);
    }

    #[test]
    fn only_clients_that_are_up_for_a_while_are_reported() {
        use MemberStatus::{Alive, Failed, Left, Suspect};
        let all = ["a", "b", "c", "d", "e"];
        let new = ("d", "node", Alive, Some(5));
        let old = ("e", "node", Alive, Some(31));
        check(&[old, ("b", "node", Alive, None)], &[], "");
        check(&[old, ("b", "node", Suspect, None)], &all, "2 of 2 not registered yet: b, e");
        let others = [("a", "node", Failed, None), ("b", "node", Left, None), ("c", "consul", Alive, None), new];
        check(&others, &all, "");
        check(&[new, old], &all, "1 of 2 not registered yet: e");
    }

    #[test]
    fn the_sentence_has_the_first_names() {
        let names = ["f", "e", "d", "c", "b", "a"];
        let members = names.map(|name| (name, "node", MemberStatus::Alive, None));
        check(&members, &names, "6 of 6 not registered yet: a, b, c, d, e, …");
    }
}
