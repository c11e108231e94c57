//! Compares the cells of `LAST 10m` with the statuses that an instance has had.

use super::findings::{Findings, Kind};
use crate::truth::model::{Time, Window};
use crate::truth::scenario::Status;

const CELL_MS: Time = 75_000;

/// `past` has each status with the window in which it began, and `now` is the end of the last cell.
pub(super) fn compare(
    found: &mut Findings,
    name: &str,
    cells: &str,
    past: &[(Window, Option<Status>)],
    now: Time,
    lateness: Time,
) {
    let mut truth = String::new();
    let mut is_right = true;
    for (age, cell) in (0..).zip(cells.chars().rev()) {
        let end = now - age * CELL_MS;
        let start = end - CELL_MS;
        let mut possible = Vec::new();
        let mut certain = Vec::new();
        for (at, (began, status)) in past.iter().enumerate() {
            let ended = past.get(at + 1).map_or(now..=now, |(window, _)| window.clone());
            possible.extend(status.filter(|_| *began.start() <= end && start <= ended.end() + lateness));
            certain.extend(status.filter(|_| began.end() + lateness < end && start < *ended.start()));
        }
        let worst = certain.iter().min();
        let is_true = |status: &Status| status.glyph().starts_with(cell) && worst.is_none_or(|worst| status <= worst);
        is_right &= cell == '·' || possible.iter().any(is_true);
        truth.insert_str(0, possible.iter().min().map_or("·", |status| status.glyph()));
    }
    found.expect(is_right, Kind::WrongHistory, &"the screen of a service", || {
        format!("{name} was {truth}, not {cells}")
    });
}
