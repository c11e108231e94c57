//! The simulated network: loss, delay, duplication, partitions and broken streams.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;

/// Index of a node in the world.
pub(crate) type NodeId = usize;

/// The delay, loss and duplication of the network. Packets are reordered when a later one has a shorter delay.
#[derive(Clone, Debug)]
pub(crate) struct NetworkConditions {
    /// Fraction of packets that are lost.
    pub(crate) loss: f64,
    /// Fraction of packets that arrive twice.
    pub(crate) repeated: f64,
    pub(crate) delay_min: Duration,
    pub(crate) delay_max: Duration,
    /// Fraction of stream messages after which the connection breaks. The request may have been handled nevertheless.
    pub(crate) broken: f64,
}

impl Default for NetworkConditions {
    fn default() -> Self {
        Self {
            loss: 0.0,
            repeated: 0.0,
            delay_min: Duration::from_micros(100),
            delay_max: Duration::from_millis(2),
            broken: 0.0,
        }
    }
}

impl fmt::Display for NetworkConditions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let percent = |share: f64| (share * 100.0).round();
        write!(
            f,
            "{}% lost, {}% twice, {:?} to {:?} late, {}% of streams broken",
            percent(self.loss),
            percent(self.repeated),
            self.delay_min,
            self.delay_max,
            percent(self.broken)
        )
    }
}

/// Fate of one message on a stream.
pub(crate) enum StreamOutcome {
    Delivered(Duration),
    /// The sender gets a connection reset.
    Reset(Duration),
    /// Neither side notices.
    Lost,
}

#[derive(Debug, Default)]
pub(crate) struct Network {
    pub(crate) conditions: NetworkConditions,
    /// Nodes whose firewall passes packets, and refuses the streams that others open.
    pub(crate) firewalled: BTreeSet<NodeId>,
    /// Pairs of sender and receiver without a connection.
    cut: BTreeSet<(NodeId, NodeId)>,
}

impl Network {
    /// Drops packets from `some` to `others`, and with `both` also in the other direction.
    pub(crate) fn cut(&mut self, some: &[NodeId], others: &[NodeId], both: bool) {
        for &from in some {
            for &to in others {
                self.cut.insert((from, to));
                if both {
                    self.cut.insert((to, from));
                }
            }
        }
    }

    pub(crate) fn heal(&mut self) {
        self.cut.clear();
    }

    pub(crate) fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        !self.cut.is_empty() && self.cut.contains(&(from, to))
    }

    fn delay(&self, rng: &mut SmallRng) -> Duration {
        rng.random_range(self.conditions.delay_min..=self.conditions.delay_max)
    }

    /// Delays after which a packet arrives: none, one, or two.
    pub(crate) fn packet(&self, from: NodeId, to: NodeId, rng: &mut SmallRng) -> [Option<Duration>; 2] {
        if self.is_cut(from, to) || rng.random_bool(self.conditions.loss) {
            return [None, None];
        }
        let first = self.delay(rng);
        [Some(first), rng.random_bool(self.conditions.repeated).then(|| self.delay(rng))]
    }

    /// One message on a stream. TCP retransmits lost packets, but needs both directions.
    pub(crate) fn stream(&self, from: NodeId, to: NodeId, rng: &mut SmallRng) -> StreamOutcome {
        if self.is_cut(from, to) || self.is_cut(to, from) {
            return StreamOutcome::Lost;
        }
        let after = self.delay(rng) * 2;
        if rng.random_bool(self.conditions.broken) {
            StreamOutcome::Reset(after)
        } else {
            StreamOutcome::Delivered(after)
        }
    }
}
