//! The rule for when a check or a lock counts as flapping.

use shared_api::conditions::FLAPS_MIN;

/// Whether this number of status changes or lost locks in ten minutes is reported as flapping.
pub fn is_flapping(changes: usize) -> bool {
    changes >= FLAPS_MIN
}
