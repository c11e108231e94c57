//! Follows the changes of the last hour, on the connections that all polls share.
//!
//! Quorate's servers keep them, so they are read only while a screen shows them. For other servers, `comparison`
//! derives them for as long as the console is connected.

mod comparison;
mod inventory;
mod locks;

use std::convert::Infallible;
use std::time::Duration;

use console_ui::messages::changes::{Origin, Report};
use console_ui::messages::connection::ConnectionError;
use console_ui::messages::polled::Polled;
use console_ui::messages::{CatalogPurpose, CatalogWatch, KindId, Source};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_api::changes::RecentChanges;
use tokio::time::{sleep, timeout};

use self::comparison::Comparison;
use super::agent_session::AgentSession;
use super::poll_timer::PollTimer;
use crate::base::request_error::{RequestError, poll_error};
use crate::base::settings::REQUEST_TIMEOUT;

/// The delay before changes are first read, unless their screen is opened earlier. By then the first screen has loaded,
/// and most one-shot subcommands have ended.
const START_DELAY: Duration = Duration::from_secs(3);
const SERVER_PERIOD: Duration = Duration::from_secs(1);
const SHOWN_PERIOD: Duration = Duration::from_secs(2);
const HIDDEN_PERIOD: Duration = Duration::from_secs(30);

pub(crate) fn follow(session: &AgentSession) -> BoxFuture<'_, ConnectionError> {
    async move {
        let purpose = session.interest().borrow().purpose;
        match purpose {
            CatalogPurpose::Recording => return std::future::pending().await,
            CatalogPurpose::None | CatalogPurpose::ServicesOnce => until_shown(session).await,
            CatalogPurpose::Display => drop(timeout(START_DELAY, until_shown(session)).await),
        }
        if let Err(reason) = read_from_servers(session).await {
            return reason;
        }
        let Err(reason) = compare(session).await;
        reason
    }
    .boxed()
}

fn is_shown(watch: &CatalogWatch) -> bool {
    watch.lists.contains(&KindId::Changes)
}

async fn until_shown(session: &AgentSession) {
    if session.interest().wait_for(is_shown).await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// Reads the changes that Quorate servers keep, whenever their screen is open. Returns `Ok` only if the servers keep
/// none.
async fn read_from_servers(session: &AgentSession) -> Result<(), ConnectionError> {
    // While the screen is closed, only ask for an empty list, to learn whether the servers keep changes.
    while !is_shown(&session.interest().borrow()) {
        match read(session, u64::MAX).await {
            Ok(None) => return Ok(()),
            Ok(Some(_)) => until_shown(session).await,
            Err(_) => drop(timeout(HIDDEN_PERIOD, until_shown(session)).await),
        }
    }
    let mut timer = PollTimer::new(session, Source::List(KindId::Changes), SERVER_PERIOD);
    let mut after = 0;
    let mut has_locks = false;
    loop {
        until_shown(session).await;
        let outcome = match read(session, after).await {
            Ok(None) => return Ok(()),
            // A server of 0.7.0 has given the earlier changes without their locks, so they are read again.
            Ok(Some(recent)) if after > 0 && !has_locks && recent.locks_since.is_some() => {
                after = 0;
                Ok(())
            }
            Ok(Some(recent)) => {
                has_locks = recent.locks_since.is_some();
                let origin = Origin::Servers { is_first: after == 0 };
                after = recent.index;
                session.report_polled(Polled::Changes(Report { origin, recent })).await?;
                Ok(())
            }
            Err(error) => Err(error),
        };
        timer.finish(session, outcome).await?;
    }
}

/// Reads the changes after the index `after`. Returns `None` if the agent or its servers lack the endpoint.
async fn read(session: &AgentSession, after: u64) -> Result<Option<RecentChanges>, RequestError> {
    let _permit = session.shared_connection().await;
    let answer = session.get("/v1/changes").query("after", after).within(REQUEST_TIMEOUT).send_any().await?;
    match answer.status() {
        200 => Ok(Some(answer.large_json().await?)),
        404 | 405 | 409 | 501 => Ok(None),
        code => Err(RequestError::Endpoint(poll_error(code))),
    }
}

async fn compare(session: &AgentSession) -> Result<Infallible, ConnectionError> {
    let mut comparison = Comparison::new();
    loop {
        let is_shown = is_shown(&session.interest().borrow());
        session.report_polled(Polled::Changes(comparison.next(session, is_shown).await)).await?;
        if is_shown {
            sleep(SHOWN_PERIOD).await;
        } else {
            let _ = timeout(HIDDEN_PERIOD, until_shown(session)).await;
        }
    }
}
