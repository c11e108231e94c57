//! `/v1/coordinate/…`: the network coordinates of nodes, in seconds of round-trip time.

use serde::{Deserialize, Serialize};

/// The dimensions of the Euclidean part of a coordinate.
pub const DIMENSIONS: usize = 8;

/// A Vivaldi coordinate. Two of them give an estimate of the round-trip time between their nodes.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Coordinate {
    pub vec: [f64; DIMENSIONS],
    /// The estimated error of the coordinate: 1.5 at first, and smaller with each accurate estimate.
    pub error: f64,
    /// A correction that is added to distances: half of the average error of this node's last estimates. The node at
    /// the other end adds the other half.
    pub adjustment: f64,
    /// The latency of the node's access link.
    pub height: f64,
}

impl Coordinate {
    /// The distance without adjustments, which is compared with measurements.
    pub fn raw_distance_to(&self, other: &Self) -> f64 {
        let squares: f64 = self.vec.iter().zip(&other.vec).map(|(a, b)| (a - b) * (a - b)).sum();
        squares.sqrt() + self.height + other.height
    }

    /// The estimated round-trip time in seconds.
    pub fn distance_to(&self, other: &Self) -> f64 {
        let raw = self.raw_distance_to(other);
        let adjusted = raw + self.adjustment + other.adjustment;
        if adjusted > 0.0 { adjusted } else { raw }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CoordinateEntry {
    pub node: String,
    #[serde(default)]
    pub segment: String,
    pub coord: Coordinate,
}

/// The coordinates of one datacenter's servers in the WAN pool.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DatacenterCoordinates {
    pub datacenter: String,
    #[serde(rename = "AreaID")]
    pub area_id: String,
    #[serde(default, deserialize_with = "crate::encoding::null_as_default")]
    pub coordinates: Vec<CoordinateEntry>,
}
