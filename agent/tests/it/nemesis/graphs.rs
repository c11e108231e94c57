//! Draws graphs of links between servers. Pure.

use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;

/// Returns blocked directions, as sender and receiver. The servers in `connected` keep all links between them.
pub(super) fn cuts(rng: &mut SmallRng, servers: usize, connected: &[usize]) -> Vec<(usize, usize)> {
    let share_cut = rng.random_range(0.3..0.9);
    let mut cuts = Vec::new();
    for (a, b) in (0..servers).flat_map(|a| (0..a).map(move |b| (a, b))) {
        let is_kept = connected.contains(&a) && connected.contains(&b);
        if is_kept || !rng.random_bool(share_cut) {
            continue;
        }
        match rng.random_range(0..8) {
            0 => cuts.push((a, b)),
            1 => cuts.push((b, a)),
            _ => cuts.extend([(a, b), (b, a)]),
        }
    }
    cuts
}

/// Draws a majority. Most lack server 0, which stands for the leader, since only a majority without it may need an
/// election.
pub(super) fn majority(rng: &mut SmallRng, servers: usize) -> Vec<usize> {
    let first = usize::from(rng.random_bool(0.75));
    let mut members: Vec<usize> = (first..servers).collect();
    members.shuffle(rng);
    members.truncate(servers / 2 + 1);
    members
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::SeedableRng;

    use super::*;

    #[test]
    fn every_graph_of_three_servers_is_drawn() {
        let mut rng = SmallRng::seed_from_u64(1);
        let graphs: BTreeSet<_> = (0..20_000).map(|_| cuts(&mut rng, 3, &[])).collect();
        assert_eq!(graphs.len(), 1 << 6);
    }

    #[test]
    fn a_majority_keeps_its_links() {
        let mut rng = SmallRng::seed_from_u64(1);
        for servers in (3..8).cycle().take(500) {
            let members = majority(&mut rng, servers);
            assert!(members.len() * 2 > servers);
            for (from, to) in cuts(&mut rng, servers, &members) {
                assert!(!members.contains(&from) || !members.contains(&to));
            }
        }
    }
}
