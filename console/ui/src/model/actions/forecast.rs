//! The forecast that the client reads while a dialog or the impact overlay is open, and its lines.

use shared_cluster::dependents::Dependents;
use shared_cluster::mark::Mark;
use shared_cluster::wording::NAMES_MAX;
use shared_i18n::t;
use shared_time::WallTime;

use crate::messages::forecast::{Change, Forecast};
use crate::model::Model;

/// A forecast is read again after this time, since a dialog can stay open for long.
const PERIOD_US: u64 = 10_000_000;
/// The longer refresh period of a forecast that ends sessions, because finding their locks takes a read of all keys.
const PERIOD_WITH_SESSIONS_US: u64 = 60_000_000;
/// How long a forecast remains valid after its period has ended, while the next one is read.
const GRACE_US: u64 = 15_000_000;

/// The forecast that the open overlay needs.
#[derive(Clone, Debug, PartialEq)]
pub struct Reading {
    pub(crate) change: Change,
    /// The last result, and the time of its arrival.
    pub(crate) result: Option<(Forecast, WallTime)>,
    /// Whether the client is reading the next result.
    pub(crate) is_pending: bool,
}

impl Reading {
    /// The time since the result expired, if it has.
    pub(crate) fn overdue_us(&self, now: WallTime) -> Option<u64> {
        let (forecast, at) = self.result.as_ref()?;
        let period_us = match forecast {
            // A plan never expires, because applying it checks that the keys are as they were shown.
            Forecast::Keys(Ok(_)) => return None,
            // The preview of a snapshot never expires: the file can be large, and the restore verifies it again.
            Forecast::Snapshot(_) => return None,
            Forecast::Services(impact) if impact.sessions > 0 => PERIOD_WITH_SESSIONS_US,
            _ => PERIOD_US,
        };
        now.micros_since(*at).checked_sub(period_us)
    }
}

impl Model {
    /// The forecast for this change, if it is current. An outdated result, as after the console was suspended, counts
    /// as none.
    pub(crate) fn forecast_of(&self, change: &Change) -> Option<&Forecast> {
        let reading = self.activity.forecast.as_ref().filter(|reading| reading.change == *change)?;
        let is_current = reading.overdue_us(self.cluster.now).is_none_or(|us| us < GRACE_US);
        if is_current { reading.result.as_ref().map(|(forecast, _)| forecast) } else { None }
    }
}

/// The effects of a change in sentences, worst first. More than `named_max` effects of a kind are summed up.
pub(crate) fn lines(model: &Model, change: &Change, named_max: usize) -> Vec<(Mark, String)> {
    let of_dependents = |dependents: &Dependents| dependents.lines(named_max.max(NAMES_MAX));
    match model.forecast_of(change) {
        None => vec![(Mark::Unknown, t!("reading what this affects ...").to_owned())],
        Some(Forecast::Services(impact)) => impact.lines(named_max),
        Some(Forecast::Dependents(dependents)) => of_dependents(dependents),
        Some(Forecast::Object { dependents, .. }) => dependents.iter().flat_map(of_dependents).collect(),
        Some(Forecast::Snapshot(preview)) => preview.lines(model),
        Some(Forecast::Keys(_)) => Vec::new(),
        Some(Forecast::Failed(why)) => vec![(Mark::Failed, why.clone())],
    }
}
