//! Polls the service catalog: all names, the instances of the selected service, and those of all services.
//!
//! All instances come in one response, which is requested again only after a registration has changed.

use std::collections::BTreeMap;
use std::time::Duration;

use console_platform::clock;
use console_ui::messages::connection::{ConnectionError, Listing};
use console_ui::messages::node_dump::NodeDump;
use console_ui::messages::polled::Polled;
use console_ui::messages::{CatalogPurpose, CatalogWatch, KindId, Source};

use super::agent_session::{AgentSession, Rows};
use super::blocking_query::{BlockingQuery, pause_after_reading};
use super::poll_timer::PollTimer;
use super::selection;
use crate::base::request_error::RequestError;
use crate::base::settings::LIST_TIMEOUT;

const NAMES: &str = "/v1/catalog/services";
const NODE_DUMP: &str = "/v1/internal/ui/nodes";

/// The tags of each service.
type Names = BTreeMap<String, Option<Vec<String>>>;

pub(crate) async fn follow(session: &AgentSession) -> ConnectionError {
    if session.interest().borrow().purpose == CatalogPurpose::ServicesOnce {
        return once(session).await;
    }
    tokio::select! {
        reason = names(session) => reason,
        reason = selected_instances(session) => reason,
        reason = all_instances(session) => reason,
    }
}

/// Watches all service names and their tags.
async fn names(session: &AgentSession) -> ConnectionError {
    session.catalog_wanted().await;
    let mut query = BlockingQuery::new(session, Source::Services);
    loop {
        if let Err(reason) = query.poll(session, session.get(NAMES), services).await {
            return reason;
        }
    }
}

fn services(names: Names) -> Polled {
    Polled::Services(names.into_iter().map(|(name, tags)| (name, tags.unwrap_or_default())).collect())
}

/// Watches the instances of the selected service.
async fn selected_instances(session: &AgentSession) -> ConnectionError {
    let query = BlockingQuery::new(session, Source::Instances);
    let request = |service: &String| session.get(&format!("/v1/health/service/{service}"));
    let to_polled = |service: &String, entries| Polled::Instances { service: service.clone(), entries };
    selection::follow(session, query, |watch| watch.service.clone(), request, to_polled).await
}

/// Reads the instances of all services for each revision of the catalog that the screen asks for.
async fn all_instances(session: &AgentSession) -> ConnectionError {
    let mut timer = PollTimer::new(session, Source::AllInstances, Duration::ZERO);
    let mut interest = session.interest();
    let mut answered = None;
    loop {
        let is_due = |watch: &CatalogWatch| watch.all_instances.is_some() && watch.all_instances != answered;
        let Ok(wanted) = interest.wait_for(is_due).await.map(|watch| watch.all_instances) else {
            return std::future::pending().await;
        };
        let begun = clock::now();
        let outcome = async {
            let dump = read_dump(session).await?;
            Ok(session.report_polled(Polled::AllInstances(dump.into_registrations())).await?)
        };
        let outcome = outcome.await;
        answered = wanted.filter(|_| outcome.is_ok());
        timer.set_period(pause_after_reading(Duration::from_micros(clock::now().micros_since(begun))));
        if let Err(reason) = timer.finish(session, outcome).await {
            return reason;
        }
    }
}

async fn read_dump(session: &AgentSession) -> Result<NodeDump, RequestError> {
    let dump: Rows<NodeDump> = read(session, NODE_DUMP).await?;
    session.report_filtered(Listing::Kind(KindId::AllInstances), dump.is_filtered).await?;
    Ok(dump.data)
}

async fn read<T>(session: &AgentSession, path: &str) -> Result<Rows<T>, RequestError>
where
    T: serde::de::DeserializeOwned + Send + 'static,
{
    session.fetch_rows_within(session.get(path).query(session.consistency(), ""), LIST_TIMEOUT).await
}

/// Reports the services once. A failure of any request is one of [`Source::Services`].
async fn once(session: &AgentSession) -> ConnectionError {
    let mut timer = PollTimer::new(session, Source::Services, Duration::ZERO);
    while let Err(error) = report_whole(session).await {
        if let Err(reason) = timer.finish(session, Err(error)).await {
            return reason;
        }
    }
    std::future::pending().await
}

/// Takes instances and checks from one response, so that they agree while programs register and deregister.
async fn report_whole(session: &AgentSession) -> Result<(), RequestError> {
    let mut names: Rows<Names> = read(session, NAMES).await?;
    let dump = read_dump(session).await?;
    let checks = Polled::check_rows(dump.checks().cloned().collect());
    let instances = dump.into_registrations();
    if names.data.keys().any(|name| !instances.contains_key(name)) {
        // A service without instances has either been deregistered meanwhile, or ACLs hide its nodes.
        let later: Rows<Names> = read(session, NAMES).await?;
        names.data.retain(|name, _| instances.contains_key(name) || later.data.contains_key(name));
    }
    session.report_polled(checks).await?;
    session.report_rows(names.map(services)).await?;
    Ok(session.report_polled(Polled::AllInstances(instances)).await?)
}
