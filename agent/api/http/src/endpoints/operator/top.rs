//! `/v1/operator/top` (Quorate's own): the datacenter's heaviest writers and readers. Gauges show those of this agent.

use agent_backend::traffic::{self, ROWS_MAX, Selection};
use agent_telemetry::Series;
use axum::response::Response;
use futures_util::FutureExt;
use futures_util::future::join_all;
use shared_api::top::Top;
use shared_events::consul_server::{ConsulServer, is_client};
use shared_events::{MemberState, MemberStatus};

use crate::handler::error::ErrorResponse;
use crate::handler::request::ApiRequest;
use crate::handler::response;

/// How many of the heaviest writers, and how many of the heaviest readers, are exported as gauges.
const GAUGE_ROWS: usize = 5;

pub(crate) async fn list(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let node = &request.context.node;
    let members = request.context.lan.members().borrow().clone();
    let is_other = |member: &MemberState| member.name != node.name && member.status != MemberStatus::Left;
    let mut servers = Vec::new();
    // On a client agent, its own list of callers replaces the requests that the servers have counted for its address.
    // That is not done if another client agent shares the address, because its requests would be hidden.
    let mut replaces_forwarded = !node.is_server;
    let own_address = members.iter().find(|member| member.name == node.name).map(|member| &member.address);
    for member in members.iter().filter(|member| is_other(member)) {
        let shares_address = Some(&member.address) == own_address && member.status != MemberStatus::Failed;
        replaces_forwarded &= !(shares_address && is_client(&member.tags));
        servers.extend(ConsulServer::from_member(member).filter(|it| it.tags.datacenter == node.datacenter));
    }
    let selection = selection(&request, ROWS_MAX);
    let mut names = Vec::new();
    let mut lists = Vec::new();
    if node.is_server || replaces_forwarded {
        names.push(&node.name);
        lists.push(request.backend.traffic().own_top(&selection, None).map(Result::ok).boxed());
    }
    for server in &servers {
        names.push(&server.member.name);
        lists.push(request.backend.traffic().top_of(&server.tags, &selection, replaces_forwarded));
    }
    let mut top = Top::default();
    for (list, name) in join_all(lists).await.into_iter().zip(names) {
        match list {
            Some(list) => traffic::merge(&mut top, name, list),
            None => top.missing.push(name.clone()),
        }
    }
    response::json(&request, &top)
}

/// Returns the gauges of this agent's heaviest writers and readers. A token without `operator:read` gets none.
pub(crate) async fn gauges(request: &ApiRequest) -> Vec<(Series, f64)> {
    let top = request.backend.traffic().own_top(&selection(request, GAUGE_ROWS), None).await.unwrap_or_default();
    let mut gauges: Vec<(Series, f64)> = Vec::new();
    for row in top.rows {
        let mut series = Series::named("");
        for (label, value) in [
            ("kind", if row.is_write { "write" } else { "read" }),
            ("operation", &row.operation),
            ("subject", &row.subject),
            ("address", &row.address),
            ("accessor", &row.accessor_id),
        ] {
            series.labels.insert(label.to_owned(), value.to_owned());
        }
        for (name, value) in [
            ("quorate.top.requests_per_second", row.rate.requests_per_second),
            ("quorate.top.bytes_per_second", row.rate.bytes_per_second),
        ] {
            name.clone_into(&mut series.name);
            // The rows of two unknown tokens have the same labels, and Prometheus refuses a repeated series.
            match gauges.iter_mut().find(|(known, _)| *known == series) {
                Some((_, sum)) => *sum += value,
                None => gauges.push((series.clone(), value)),
            }
        }
    }
    gauges
}

fn selection(request: &ApiRequest, rows: usize) -> Selection {
    Selection { rows, blocked: request.context.requests.block_endpoints.clone() }
}
