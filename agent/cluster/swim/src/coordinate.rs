//! Network coordinates: Vivaldi as serf implements it.
//!
//! Every direct ack carries the sender's coordinate, and together with the round-trip time it moves ours. Constants,
//! order of steps and limits are serf's, so that mixed pools agree. Coordinates that are not finite, out of range, or
//! negative where they cannot be are rejected and counted.
//!
//! `probe` passes the acks on. A member's coordinate is part of its record and is removed with it.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;
use shared_api::coordinate::{Coordinate, DIMENSIONS};
use shared_time::Moment;

use super::Swim;
use super::msgpack::{DecodeError, Reader, Writer};
use super::name::Name;

/// First byte of the payload.
const PAYLOAD_VERSION: u8 = 1;
const ERROR_MAX: f64 = 1.5;
/// Serf's tuning factors: how far one measurement changes the error, and the coordinate.
const VIVALDI_CE: f64 = 0.25;
const VIVALDI_CC: f64 = 0.25;
const ADJUSTMENT_WINDOW_SIZE: usize = 20;
const HEIGHT_MIN: f64 = 10.0e-6;
/// Serf uses the median of this many round trips with a peer.
const LATENCY_FILTER_SIZE: usize = 3;
/// Serf's `GravityRho`: the larger, the weaker the force towards the origin.
const GRAVITY_RHO: f64 = 150.0;
/// Distances below this count as zero.
const ZERO_THRESHOLD: f64 = 1.0e-6;
/// Longer round trips are rejected.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(10);
/// Limit on each component: ten times [`ROUND_TRIP_MAX`]. Serf has no limit, so one forged ack can distort the
/// coordinates of the whole pool.
const COMPONENT_MAX: f64 = 100.0;
/// Minimum time between two index changes that wake blocking queries. Consul's servers write coordinates in batches of
/// this interval.
const INDEX_INTERVAL: Duration = Duration::from_secs(5);

pub(super) const ORIGIN: Coordinate =
    Coordinate { vec: [0.0; DIMENSIONS], error: ERROR_MAX, adjustment: 0.0, height: HEIGHT_MIN };

#[derive(Clone, Debug)]
pub(super) struct PeerCoordinate {
    coordinate: Coordinate,
    /// The latest round trips in seconds, oldest first.
    round_trips: Vec<f64>,
}

#[derive(Debug)]
pub(super) struct Vivaldi {
    pub(super) own: Coordinate,
    adjustment_samples: [f64; ADJUSTMENT_WINDOW_SIZE],
    next_adjustment_sample: usize,
    pub(super) resets: u64,
    pub(super) rejected: u64,
    /// The index of the coordinates. Blocking queries wake when it grows.
    pub(super) index: u64,
    index_changed: Option<Moment>,
}

impl Default for Vivaldi {
    fn default() -> Self {
        Self {
            own: ORIGIN,
            adjustment_samples: [0.0; ADJUSTMENT_WINDOW_SIZE],
            next_adjustment_sample: 0,
            resets: 0,
            rejected: 0,
            index: 1,
            index_changed: None,
        }
    }
}

impl Vivaldi {
    /// Applies a measured round-trip time in `seconds` to a node at `theirs`.
    pub(super) fn update(&mut self, theirs: &Coordinate, seconds: f64, rng: &mut SmallRng) {
        let measured = seconds.max(ZERO_THRESHOLD);
        let estimated = self.own.distance_to(theirs);
        let relative_error = (estimated - measured).abs() / measured;
        let weight = self.own.error / (self.own.error + theirs.error).max(ZERO_THRESHOLD);
        let error = VIVALDI_CE * weight * relative_error + self.own.error * (1.0 - VIVALDI_CE * weight);
        self.own.error = error.min(ERROR_MAX);
        self.apply_force(VIVALDI_CC * weight * (measured - estimated), theirs, rng);
        self.adjustment_samples[self.next_adjustment_sample] = seconds - self.own.raw_distance_to(theirs);
        self.next_adjustment_sample = (self.next_adjustment_sample + 1) % ADJUSTMENT_WINDOW_SIZE;
        self.own.adjustment = self.adjustment_samples.iter().sum::<f64>() / (2.0 * ADJUSTMENT_WINDOW_SIZE as f64);
        let gravity_force = -(ORIGIN.distance_to(&self.own) / GRAVITY_RHO).powi(2);
        self.apply_force(gravity_force, &ORIGIN, rng);
        if !is_finite(&self.own) {
            self.resets += 1;
            self.own = ORIGIN;
        }
    }

    /// Moves our coordinate away from `from`, or towards it when `force` is negative.
    fn apply_force(&mut self, force: f64, from: &Coordinate, rng: &mut SmallRng) {
        let (unit_vector, distance) = unit_vector(&self.own.vec, &from.vec, rng);
        for (own, part) in self.own.vec.iter_mut().zip(unit_vector) {
            *own += part * force;
        }
        if distance > ZERO_THRESHOLD {
            let height = self.own.height + force * (self.own.height + from.height) / distance;
            self.own.height = height.max(HEIGHT_MIN);
        }
    }

    /// Removes the coordinate of a member that left or was reaped.
    pub(super) fn forget(&mut self, peer: &mut Option<Box<PeerCoordinate>>) {
        if peer.take().is_some() {
            self.index += 1;
        }
    }

    fn advance_index(&mut self, now: Moment) {
        if self.index_changed.is_none_or(|at| now.since(at) >= INDEX_INTERVAL) {
            self.index_changed = Some(now);
            self.index += 1;
        }
    }
}

/// The unit vector from `there` to `here`, and their distance. A random direction when both are the same point.
fn unit_vector(here: &[f64; DIMENSIONS], there: &[f64; DIMENSIONS], rng: &mut SmallRng) -> ([f64; DIMENSIONS], f64) {
    let magnitude = |vector: &[f64; DIMENSIONS]| vector.iter().map(|part| part * part).sum::<f64>().sqrt();
    let mut vector = std::array::from_fn(|at| here[at] - there[at]);
    let distance = magnitude(&vector);
    if distance > ZERO_THRESHOLD {
        return (vector.map(|part| part / distance), distance);
    }
    vector = std::array::from_fn(|_| rng.random::<f64>() - 0.5);
    let length = magnitude(&vector);
    if length > ZERO_THRESHOLD {
        return (vector.map(|part| part / length), 0.0);
    }
    (std::array::from_fn(|at| if at == 0 { 1.0 } else { 0.0 }), 0.0)
}

fn is_finite(coordinate: &Coordinate) -> bool {
    let Coordinate { vec, error, adjustment, height } = coordinate;
    vec.iter().chain([error, adjustment, height]).all(|part| part.is_finite())
}

/// Whether all components are finite and in range.
pub fn is_valid(coordinate: &Coordinate) -> bool {
    let Coordinate { vec, error, adjustment, height } = coordinate;
    let within = |part: &f64| part.abs() <= COMPONENT_MAX;
    is_finite(coordinate)
        && vec.iter().chain([error, adjustment, height]).all(within)
        && *error >= 0.0
        && *height >= 0.0
}

/// Decodes the payload of an ack; none when it is not a valid coordinate.
pub(super) fn read(payload: &[u8]) -> Option<Coordinate> {
    let (&PAYLOAD_VERSION, body) = payload.split_first()? else { return None };
    let mut coordinate = ORIGIN;
    let mut reader = Reader::new(body);
    let mut parts = 0;
    let outcome = reader.fields(|r, key| {
        match key {
            b"Adjustment" => coordinate.adjustment = r.float()?,
            b"Error" => coordinate.error = r.float()?,
            b"Height" => coordinate.height = r.float()?,
            b"Vec" => {
                parts = r.array()?;
                if parts != DIMENSIONS {
                    return Err(DecodeError::Malformed);
                }
                for part in &mut coordinate.vec {
                    *part = r.float()?;
                }
            }
            _ => r.skip()?,
        }
        Ok(())
    });
    (outcome.is_ok() && parts == DIMENSIONS && is_valid(&coordinate)).then_some(coordinate)
}

/// Encodes the payload of an ack as serf does.
pub(super) fn write(coordinate: &Coordinate) -> Vec<u8> {
    let mut out = Vec::with_capacity(136);
    out.push(PAYLOAD_VERSION);
    let mut writer = Writer(&mut out);
    writer.map(4);
    writer.field("Adjustment", |w| w.float(coordinate.adjustment));
    writer.field("Error", |w| w.float(coordinate.error));
    writer.field("Height", |w| w.float(coordinate.height));
    writer.field("Vec", |w| {
        w.array(DIMENSIONS);
        coordinate.vec.iter().for_each(|part| w.float(*part));
    });
    out
}

impl Swim {
    /// Payload for our acks; empty when coordinates are disabled.
    pub(super) fn ack_payload(&self) -> Vec<u8> {
        if self.config.coordinates { write(&self.vivaldi.own) } else { Vec::new() }
    }

    /// Handles the ack to one of our own pings.
    pub(super) fn update_coordinate(&mut self, now: Moment, name: &Name, round_trip: Duration, payload: &[u8]) {
        // Members that have coordinates disabled send none.
        if !self.config.coordinates || payload.is_empty() {
            return;
        }
        let (Some(theirs), true) = (read(payload), round_trip <= ROUND_TRIP_MAX) else {
            self.vivaldi.rejected += 1;
            return;
        };
        let Some(member) = self.members.get_mut(name) else { return };
        let peer = member
            .coordinate
            .get_or_insert_with(|| Box::new(PeerCoordinate { coordinate: theirs, round_trips: Vec::new() }));
        peer.coordinate = theirs;
        if peer.round_trips.len() == LATENCY_FILTER_SIZE {
            peer.round_trips.remove(0);
        }
        peer.round_trips.push(round_trip.as_secs_f64());
        let mut sorted = peer.round_trips.clone();
        sorted.sort_by(f64::total_cmp);
        let median = sorted[sorted.len() / 2];
        self.vivaldi.update(&theirs, median, &mut self.rng);
        self.vivaldi.advance_index(now);
    }

    /// Sets the coordinate of a member from an external measurement. It holds until the member's next ack.
    pub(super) fn set_coordinate(&mut self, name: &str, coordinate: Coordinate) {
        let Some(member) = self.members.get_mut(name) else { return };
        let round_trips = member.coordinate.take().map(|peer| peer.round_trips).unwrap_or_default();
        member.coordinate = Some(Box::new(PeerCoordinate { coordinate, round_trips }));
        self.vivaldi.index += 1;
    }

    /// This member's own coordinate; `None` if coordinates are disabled.
    pub fn coordinate(&self) -> Option<Coordinate> {
        self.config.coordinates.then_some(self.vivaldi.own)
    }

    /// All members whose coordinate is known, ourselves included.
    pub fn coordinates(&self) -> impl Iterator<Item = (&Name, Coordinate)> {
        self.members.values().filter_map(|member| {
            let coordinate = if member.name == self.me {
                self.coordinate()
            } else {
                member.coordinate.as_ref().map(|p| p.coordinate)
            };
            coordinate.map(|coordinate| (&member.name, coordinate))
        })
    }
}
