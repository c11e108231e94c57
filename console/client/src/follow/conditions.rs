//! Polls the conditions that the servers collect from all agents.

use std::time::Duration;

use console_ui::messages::Source;
use console_ui::messages::connection::ConnectionError;
use console_ui::messages::polled::Polled;
use shared_api::conditions::{Conditions, PATH};

use super::agent_session::AgentSession;
use super::poll_timer::PollTimer;
use crate::base::request_error::RequestError;

/// The polling period of the conditions. It equals the period at which the servers collect them from the agents.
const PERIOD: Duration = Duration::from_secs(3);
/// The most polls in a row that are not reported because only counts and evidence have changed. These change with most
/// responses, and reporting each would fill the history and the recording.
const UNREPORTED_POLLS_MAX: u32 = 9;

/// Polls the conditions of a Quorate agent.
pub(crate) async fn follow(session: &AgentSession) -> ConnectionError {
    session.catalog_wanted().await;
    let mut timer = PollTimer::new(session, Source::Conditions, PERIOD);
    let mut reported = None;
    let mut unreported = 0;
    loop {
        let outcome = match session.fetch_shared::<Conditions>(session.get(PATH)).await {
            Ok(conditions) => {
                let substance = Some(substance(&conditions));
                if substance == reported && unreported < UNREPORTED_POLLS_MAX {
                    unreported += 1;
                    Ok(())
                } else {
                    reported = substance;
                    unreported = 0;
                    session.report_polled(Polled::Conditions(conditions)).await.map_err(RequestError::Connection)
                }
            }
            Err(error) => {
                reported = None;
                Err(error)
            }
        };
        if let Err(reason) = timer.finish(session, outcome).await {
            return reason;
        }
    }
}

/// Returns the response without the fields that keep changing while the same conditions last, so that two responses can
/// be compared.
fn substance(conditions: &Conditions) -> Conditions {
    let mut substance = conditions.clone();
    for condition in &mut substance.conditions {
        condition.evidence.clear();
        condition.since = shared_time::WallTime::default();
        condition.count = 0;
    }
    substance
}
