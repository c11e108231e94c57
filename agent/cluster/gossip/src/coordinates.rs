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

/// The network distances from one node to all other nodes.
pub struct Distances {
    from: Coordinate,
    /// The coordinates by node name in lower case.
    coordinates: HashMap<String, Coordinate>,
}

impl Distances {
    /// The distances among these nodes from one of them. `None` if that node has no coordinate.
    pub fn from_node(node: &str, among: impl IntoIterator<Item = (String, Coordinate)>) -> Option<Self> {
        let folded = among.into_iter().map(|(name, coordinate)| (name.to_lowercase(), coordinate));
        let coordinates: HashMap<_, _> = folded.collect();
        let from = *coordinates.get(&node.to_lowercase())?;
        Some(Self { from, coordinates })
    }

    pub fn has(&self, node: &str) -> bool {
        self.coordinates.contains_key(&node.to_lowercase())
    }

    /// Sorts by distance. Nodes without a coordinate come last. The sort is stable.
    pub fn sort<T>(&self, rows: &mut [T], node: impl Fn(&T) -> &str) {
        rows.sort_by_cached_key(|row| self.distance_to(node(row)));
    }

    fn distance_to(&self, node: &str) -> Duration {
        let seconds = self.coordinates.get(&node.to_lowercase()).map(|coordinate| self.from.distance_to(coordinate));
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
