//! `/v1/agent/self-test`: tries the paths that the users of this agent depend on, and changes nothing. Quorate's own.
//!
//! The probes bypass routing and failure detection, so a failed probe neither moves a client to another server nor
//! raises a suspicion.

mod probes;

use std::sync::Arc;
use std::time::Duration;

use agent_runtime::clock;
use agent_telemetry::logs::RecentLine;
use axum::response::Response;
use futures_util::future::join_all;
use shared_acl::{Access, Resource};
use shared_api::self_test::{DNS_SERVICES_MAX, LogLine, Path, SelfTest};
use shared_events::Level;
use shared_time::millis;
use tokio::sync::watch;

use crate::handler::context::Context;
use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::ApiRequest;
use crate::handler::response;

/// Further requests get the result of the last self-test for this long, which limits the traffic that they cause.
const REUSE_TIME: Duration = Duration::from_secs(1);

pub(crate) async fn paths(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let token = request.authorizer().await?;
    let mut run = join_or_start(&request.context);
    let result = run.wait_for(Option::is_some).await.ok().and_then(|result| result.clone());
    let mut test = result.ok_or(Error::ShuttingDown)?;
    for probe in &mut test.probes {
        if !token.allows(Resource::Node, &probe.node, Access::Read) {
            probe.node.clear();
        }
    }
    // Drop the probes of nodes that the token may not read. Probes of servers stay, because their addresses are public.
    test.probes.retain(|probe| !probe.node.is_empty() || matches!(probe.path, Path::Rpc | Path::CatalogSync));
    if !request.context.is_blocked("/v1/agent/monitor") {
        test.log = request.context.monitoring.logs.recent().into_iter().map(log_line).collect();
        test.misses = request.backend.traffic().misses(&request.context.requests.block_endpoints).await?;
    }
    response::json(&request, &test)
}

pub(crate) async fn dns(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let services: Vec<_> = request.params.all("service").collect();
    if !(1..=DNS_SERVICES_MAX).contains(&services.len()) || services.contains(&"") {
        return Err(Error::BadRequest(format!("Must name 1 to {DNS_SERVICES_MAX} services with ?service=")).into());
    }
    let token = request.authorizer().await?;
    for service in &services {
        token.require(Resource::Service, service, Access::Read).map_err(Error::from)?;
    }
    let dns = request.context.discovery.dns.as_ref().ok_or(Error::DnsDisabled)?;
    let may_read = |service: &str| token.allows(Resource::Service, service, Access::Read);
    let queries: Vec<_> = services.iter().map(|service| dns.test_service(service, &may_read)).collect();
    response::json(&request, &join_all(queries).await)
}

/// Returns a receiver for the result of the current self-test, and starts a self-test if there is none. It runs in its
/// own task, so that a client cannot get around `REUSE_TIME` by disconnecting.
fn join_or_start(context: &Arc<Context>) -> watch::Receiver<Option<SelfTest>> {
    let mut latest = context.monitoring.self_test.lock();
    if let Some(run) = latest.as_ref().filter(|run| run.has_changed().is_ok()) {
        return run.clone();
    }
    let (result, run) = watch::channel(None);
    let tested = Arc::clone(context);
    let test = async move {
        metrics::counter!("quorate.self_test.runs").increment(1);
        result.send_replace(Some(probes::run(&tested).await));
        tokio::time::sleep(REUSE_TIME).await;
    };
    let stop = context.backend.tasks().token();
    context.backend.tasks().spawn("self-test", async move {
        stop.run_until_cancelled(test).await;
    });
    latest.insert(run).clone()
}

fn log_line(line: RecentLine) -> LogLine {
    let age_milliseconds = millis(clock::now().since(line.at));
    LogLine {
        age_milliseconds,
        is_error: line.level == Level::Error,
        message: line.text,
        is_explained: line.is_explained,
    }
}
