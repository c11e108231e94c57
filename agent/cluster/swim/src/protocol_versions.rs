//! Compatibility of members by their protocol version ranges.
//!
//! As in memberlist, all alive members of a push/pull and of our own list must share a range, and each must speak a
//! version within it. Otherwise the whole push/pull is rejected. In addition, an alive message from a member without a
//! common version is ignored: once listed, it would make every later push/pull fail.

use super::VERSIONS;
use super::codec::{Alive, State};
use super::member::Member;

/// One protocol's supported versions, and the one that the member speaks.
#[derive(Clone, Copy)]
struct VersionRange {
    min: u8,
    max: u8,
    current: u8,
}

/// A member speaks a version that another does not. The text is memberlist's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Node '{name}' {what} version ({current}) is incompatible: [{min}, {max}]")]
pub struct Incompatible {
    name: String,
    what: &'static str,
    current: u8,
    min: u8,
    max: u8,
}

/// memberlist's protocol, then its delegate's, which is serf's.
fn version_ranges(versions: [u8; 6]) -> [VersionRange; 2] {
    let [min, max, current, delegate_min, delegate_max, delegate_cur] = versions;
    [VersionRange { min, max, current }, VersionRange { min: delegate_min, max: delegate_max, current: delegate_cur }]
}

/// Whether this agent and a member with these versions understand each other.
pub(super) fn is_compatible(versions: [u8; 6]) -> bool {
    version_ranges(versions).iter().zip(version_ranges(VERSIONS)).all(|(theirs, ours)| {
        let understood = |span: &VersionRange, current: u8| span.min <= current && current <= span.max;
        theirs.min != 0 && understood(theirs, ours.current) && understood(&ours, theirs.current)
    })
}

/// Checks the members of a push/pull together with our own.
pub(super) fn check<'a, K: Iterator<Item = &'a Member>>(
    received: &[(Alive<'_>, State)],
    known: impl Fn() -> K,
) -> Result<(), Incompatible> {
    let received = received.iter().map(|(member, state)| (member.node, version_ranges(member.versions), *state));
    let known = || known().map(|member| (&*member.name, version_ranges(member.versions), member.state));
    let mut shared = [VersionRange { min: 0, max: u8::MAX, current: 0 }; 2];
    for (_, versions, _) in received.clone().chain(known()).filter(|(_, _, state)| *state == State::Alive) {
        for (shared, of_one) in shared.iter_mut().zip(versions) {
            shared.min = shared.min.max(of_one.min);
            shared.max = shared.max.min(of_one.max);
        }
    }
    // Skip dead members. memberlist checks them too, so a member that left years ago can keep new ones out.
    for (name, versions, _) in received.chain(known()).filter(|(_, _, state)| *state == State::Alive) {
        for ((shared, of_one), what) in shared.iter().zip(versions).zip(["protocol", "delegate protocol"]) {
            if of_one.current < shared.min || of_one.current > shared.max {
                let VersionRange { min, max, .. } = *shared;
                return Err(Incompatible { name: name.to_owned(), what, current: of_one.current, min, max });
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check_pair(versions: [u8; 6], expected: bool) {
        assert_eq!(is_compatible(versions), expected, "{versions:?}");
    }

    #[test]
    fn both_members_must_support_each_others_version() {
        check_pair(VERSIONS, true);
        // Debian's serf, and an old Consul.
        check_pair([1, 5, 2, 2, 5, 5], true);
        check_pair([1, 3, 2, 1, 4, 4], true);
        check_pair([3, 5, 3, 2, 5, 4], false);
        check_pair([1, 1, 1, 2, 5, 4], false);
        check_pair([1, 9, 9, 2, 5, 4], false);
        check_pair([1, 5, 2, 5, 5, 5], false);
        check_pair([5, 1, 2, 2, 5, 4], false);
        check_pair([0; 6], false);
    }

    #[track_caller]
    fn check_members(members: &[(&str, [u8; 6], State)], expected: Result<(), &str>) {
        let address = ([10, 0, 0, 1], 8301).into();
        let members: Vec<_> = members
            .iter()
            .map(|(node, versions, state)| {
                (Alive { incarnation: 1, node, address, meta: &[], versions: *versions }, *state)
            })
            .collect();
        assert_eq!(
            check(&members, std::iter::empty).map_err(|error| error.to_string()),
            expected.map_err(str::to_owned)
        );
    }

    #[test]
    fn all_alive_members_must_share_a_version_range() {
        check_members(&[("a", VERSIONS, State::Alive), ("b", [1, 5, 2, 2, 5, 5], State::Alive)], Ok(()));
        let narrow = ("n", [2, 3, 2, 2, 4, 4], State::Alive);
        check_members(&[narrow, ("b", [1, 5, 2, 2, 5, 4], State::Alive)], Ok(()));
        check_members(
            &[narrow, ("b", [1, 5, 4, 2, 5, 4], State::Alive)],
            Err("Node 'b' protocol version (4) is incompatible: [2, 3]"),
        );
        check_members(
            &[narrow, ("b", [1, 5, 2, 2, 5, 5], State::Alive)],
            Err("Node 'b' delegate protocol version (5) is incompatible: [2, 4]"),
        );
        check_members(&[("a", VERSIONS, State::Alive), ("gone", [0; 6], State::Dead)], Ok(()));
    }
}
