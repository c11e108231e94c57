//! Reads and sets the network coordinates of a pool's members through its handle. Each call asks the pool's task, so
//! that the state machine has the only copy.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use agent_swim::coordinate::{NON_MEMBERS_MAX, is_valid};
use shared_api::coordinate::Coordinate;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::Gossip;
use super::request::{PoolCoordinates, Request};

/// The network distances from one node to all other nodes.
pub struct Distances {
    from: Coordinate,
    /// The coordinates by node name in lower case.
    coordinates: HashMap<String, Coordinate>,
}

impl Distances {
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
    /// The distances of all nodes from this one. `None` if the node has no coordinate.
    pub async fn distances_from(&self, node: &str) -> Option<Distances> {
        let PoolCoordinates { members, non_members, .. } = self.coordinates().await;
        let all = non_members.into_iter().chain(members);
        let coordinates: HashMap<_, _> = all.map(|(name, coordinate)| (name.to_lowercase(), coordinate)).collect();
        let from = *coordinates.get(&node.to_lowercase())?;
        Some(Distances { from, coordinates })
    }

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

    /// Sets the coordinate of a node, as an external monitor measured it. False when the coordinate is invalid.
    pub async fn set_coordinate(&self, name: String, coordinate: Coordinate) -> bool {
        if !is_valid(&coordinate) {
            return false;
        }
        // Consul: a coordinate without a node name is accepted and ignored.
        if !name.is_empty() {
            let _ = self.requests.send(Request::SetCoordinate { name, coordinate }).await;
        }
        true
    }

    /// Removes the coordinates of nodes that are neither in the pool nor in the catalog. `registered` yields the
    /// catalog's names in lower case, or `None` if they are unknown. It is awaited only if a node outside the pool has
    /// a coordinate.
    pub async fn forget_unregistered(&self, registered: impl Future<Output = Option<HashSet<String>>>) {
        // The coordinates are read before the catalog, so that a node that registers meanwhile is not removed.
        let non_members = self.coordinates().await.non_members;
        if non_members.is_empty() {
            return;
        }
        let Some(registered) = registered.await else { return };
        let mut kept = 0;
        for (name, _) in non_members {
            if registered.contains(&name.to_lowercase()) {
                kept += 1;
            } else {
                let _ = self.requests.send(Request::ForgetCoordinate { name }).await;
            }
        }
        if kept >= NON_MEMBERS_MAX {
            let message = "too many external nodes have a coordinate, each further one replaces the oldest";
            tracing::warn!(target: "agent", limit = NON_MEMBERS_MAX, "{message}");
        }
    }
}
