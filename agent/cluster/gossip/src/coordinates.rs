//! Reads and sets the network coordinates of a pool's members through its handle. Each call asks the pool's task, so
//! that the state machine has the only copy.

use std::collections::HashMap;
use std::time::Duration;

use shared_api::coordinate::Coordinate;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::Gossip;
use super::request::{PoolCoordinates, Request};

/// Whether the numbers of a coordinate are in the range that a pool accepts.
pub fn is_valid_coordinate(coordinate: &Coordinate) -> bool {
    agent_swim::coordinate::is_valid(coordinate)
}

/// Finds the coordinate of a node by its name in lower case.
pub type CoordinateLookup = Box<dyn Fn(&str) -> Option<Coordinate> + Send + Sync>;

/// The network distances from one node to all other nodes.
pub struct Distances {
    from: Coordinate,
    lookup: CoordinateLookup,
}

impl Distances {
    /// The distances from one node. `others` is asked for the nodes that are not among the members. `None` if the node
    /// has no coordinate.
    pub fn from_node(node: &str, members: Vec<(String, Coordinate)>, others: CoordinateLookup) -> Option<Self> {
        let members: HashMap<_, _> = members.into_iter().map(|(name, at)| (name.to_lowercase(), at)).collect();
        let lookup = move |name: &str| members.get(name).copied().or_else(|| others(name));
        Some(Self { from: lookup(&node.to_lowercase())?, lookup: Box::new(lookup) })
    }

    pub fn has(&self, node: &str) -> bool {
        (self.lookup)(&node.to_lowercase()).is_some()
    }

    /// Sorts by distance. Nodes without a coordinate come last. The sort is stable.
    pub fn sort<T>(&self, rows: &mut [T], node: impl Fn(&T) -> &str) {
        rows.sort_by_cached_key(|row| self.distance_to(node(row)));
    }

    fn distance_to(&self, node: &str) -> Duration {
        let seconds = (self.lookup)(&node.to_lowercase()).map(|coordinate| self.from.distance_to(&coordinate));
        seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()).unwrap_or(Duration::MAX)
    }
}

impl Gossip {
    /// The current coordinates of the pool. Empty if the pool's task has ended.
    pub async fn coordinates(&self) -> PoolCoordinates {
        let (reply, coordinates) = oneshot::channel();
        if self.requests.send(Request::Coordinates { reply }).await.is_err() {
            return PoolCoordinates::default();
        }
        coordinates.await.unwrap_or_default()
    }

    /// Waits until the coordinates' index is above `index`, for `limit` at most.
    pub async fn coordinates_after(&self, index: u64, limit: Duration) {
        let mut stats = self.stats.clone();
        // After a timeout the caller answers with the unchanged coordinates.
        let _ = timeout(limit, stats.wait_for(|stats| stats.coordinate_index > index)).await;
    }

    /// Sets the coordinate of a member, as it was measured elsewhere.
    pub async fn set_coordinate(&self, name: String, coordinate: Coordinate) {
        let _ = self.requests.send(Request::SetCoordinate { name, coordinate }).await;
    }
}
