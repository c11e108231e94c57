//! The layout of a cluster ID, from which any agent can tell whether one cluster was recovered from another.
//!
//! A new cluster has a random UUID. A recovery with `peers.json` replaces its first group by a digest of that file, and
//! counts its second group up. The other three groups stay, and are the *family* of all clusters with one origin.
//! Servers of different releases must derive the same ID, so this layout never changes.

use std::cmp::Ordering;

const FAMILY_BITS: u32 = 80;
const DIGEST_SHIFT: u32 = 96;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterId(pub u128);

/// The relation of another cluster to a given one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kinship {
    Unrelated,
    /// It has had fewer recoveries.
    Predecessor,
    /// It has had as many recoveries, with another file: a corrected one, or that of a copy.
    Sibling,
    /// It has had more recoveries.
    Successor,
}

impl ClusterId {
    /// Parses the text of a UUID.
    pub fn parse(text: &str) -> Option<Self> {
        u128::from_str_radix(&text.replace('-', ""), 16).ok().map(Self)
    }

    /// The ID after a recovery with the file that has this digest.
    pub fn successor(self, digest: u32) -> Self {
        let generation = self.generation().wrapping_add(1);
        Self((u128::from(digest) << DIGEST_SHIFT) | (u128::from(generation) << FAMILY_BITS) | self.family())
    }

    /// The digest of the file of the last recovery. It is random if there was none.
    pub fn digest(self) -> u32 {
        (self.0 >> DIGEST_SHIFT) as u32
    }

    pub fn kinship_of(self, other: Self) -> Kinship {
        if self.family() != other.family() {
            return Kinship::Unrelated;
        }
        // The first generation is random, so they compare as serial numbers do (RFC 1982).
        match other.generation().wrapping_sub(self.generation()).cast_signed().cmp(&0) {
            Ordering::Less => Kinship::Predecessor,
            Ordering::Equal => Kinship::Sibling,
            Ordering::Greater => Kinship::Successor,
        }
    }

    fn generation(self) -> u16 {
        (self.0 >> FAMILY_BITS) as u16
    }

    fn family(self) -> u128 {
        self.0 & ((1 << FAMILY_BITS) - 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(text: &str) -> ClusterId {
        ClusterId::parse(text).expect("a UUID")
    }

    #[test]
    fn a_recovery_replaces_the_first_group_and_counts_the_second() {
        let former = id("5c3bf3b5-ffff-4d8c-9a63-0d6a51f5c1a1");
        assert_eq!(former.successor(0x0102_0304), id("01020304-0000-4d8c-9a63-0d6a51f5c1a1"));
        assert_eq!(former.successor(7).digest(), 7);
    }

    #[test]
    fn kinship_holds_from_any_first_generation() {
        for generation in 0..=u16::MAX {
            let first = id(&format!("5c3bf3b5-{generation:04x}-4d8c-9a63-0d6a51f5c1a1"));
            let second = first.successor(1);
            let third = second.successor(1);
            assert_eq!([second, third].map(|it| first.kinship_of(it)), [Kinship::Successor; 2]);
            assert_eq!([first, second].map(|it| third.kinship_of(it)), [Kinship::Predecessor; 2]);
            assert_eq!(second.kinship_of(first.successor(2)), Kinship::Sibling);
            assert_eq!(first.kinship_of(ClusterId(second.0 ^ 1)), Kinship::Unrelated);
        }
    }
}
