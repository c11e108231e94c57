//! `/v1/operator/conditions` (Quorate's own): the problems that the datacenter's agents report, also as gauges.

use agent_telemetry::Series;
use axum::response::Response;
use shared_api::conditions::Kind;

use crate::handler::context::Context;
use crate::handler::error::ErrorResponse;
use crate::handler::request::ApiRequest;
use crate::handler::response;

pub(crate) async fn list(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let is_local_caller = request.peer.to_canonical().is_loopback();
    response::json(&request, &request.backend.conditions(is_local_caller).await?)
}

/// The number of agents with each kind of condition. Only servers have these gauges.
pub(crate) fn gauges(context: &Context) -> impl Iterator<Item = (Series, f64)> {
    let gauge = |(kind, agents): (Kind, usize)| {
        let labels = [("type", kind.name()), ("severity", kind.severity().word())];
        let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        (Series { name: "quorate.conditions.agents".to_owned(), labels }, agents as f64)
    };
    context.backend.agents_by_condition().into_iter().flatten().map(gauge)
}
