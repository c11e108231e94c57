//! Reads of checks and the health of services.

use std::sync::Arc;

use agent_backend::Reuse;
use agent_backend::calls::catalog::{CatalogNode, has_tags};
use agent_backend::calls::health::{ChecksInState, ConnectHealth, NodeChecks, ServiceChecks, ServiceHealth};
use agent_cache::{Encoded, Renderings};
use agent_filter::{CHECK, INSTANCE};
use agent_rpc::msgpack;
use agent_store::command::CheckStatus;
use agent_store::query::{Check, InstanceHealth, Service};
use serde::Deserialize;
use shared_api::health::ServiceEntry;

use crate::Context;
use crate::incoming::{Answered, Incoming, Meta, MethodError, RowFilter};
use crate::reads::catalog::ServiceArgs;

pub(crate) async fn node_checks(_: &Context, mut incoming: Incoming) -> Answered {
    let call: NodeChecks = incoming.take_arguments()?;
    let filter = incoming.filter(&CHECK)?;
    let (meta, checks) = incoming.read(call.clone()).await?;
    // A client registers a check again if it reads back a difference, even between absent and empty tags. Only the
    // check's service records that distinction, so the node's services are read too.
    let is_untagged = |check: &Arc<Check>| check.service_tags.is_empty() && !check.fields.service_id.is_empty();
    let node = if checks.iter().any(is_untagged) {
        incoming.read_as_agent(CatalogNode { node: call.node }).await?
    } else {
        None
    };
    let services = node.map(|node| node.services).unwrap_or_default();
    Ok(encode_checks(&incoming, &filter, meta, checks, &services).await)
}

pub(crate) async fn service_checks(_: &Context, mut incoming: Incoming) -> Answered {
    let ServiceArgs { service_name: service, tag_filter, .. } = incoming.take_arguments()?;
    if tag_filter {
        return Err(MethodError::Unsupported("Tag filtering"));
    }
    let filter = incoming.filter(&CHECK)?;
    let (meta, checks) = incoming.read(ServiceChecks { service, node_meta: incoming.args.node_meta() }).await?;
    Ok(encode_checks(&incoming, &filter, meta, checks, &[]).await)
}

pub(crate) async fn checks_in_state(_: &Context, mut incoming: Incoming) -> Answered {
    #[derive(Default, Deserialize)]
    #[serde(rename_all = "PascalCase", default)]
    struct Args {
        state: String,
    }
    let Args { state: name } = incoming.take_arguments()?;
    let state = CheckStatus::parse_any_case(&name);
    let filter = incoming.filter(&CHECK)?;
    let call = ChecksInState { state, node_meta: incoming.args.node_meta(), ..Default::default() };
    let (meta, mut checks) = incoming.read(call).await?;
    // Any text can be a status, so its checks are picked from all.
    if state.is_none() && name != "any" {
        checks.retain(|check| agent_store::is_same_name(check.fields.status_text(), &name));
    }
    Ok(encode_checks(&incoming, &filter, meta, checks, &[]).await)
}

pub(crate) async fn service_health(context: &Context, mut incoming: Incoming) -> Answered {
    let args: ServiceArgs = incoming.take_arguments()?;
    if args.service_name.is_empty() {
        return Err(MethodError::MissingService);
    }
    let filter = incoming.filter(&INSTANCE)?;
    let tags = args.tags();
    let service = args.service_name.clone();
    let node_meta = incoming.args.node_meta();
    let is_healthy = |found: &InstanceHealth| match args.health_filter_type {
        0 => true,
        1 => found.checks.iter().all(|check| check.fields.status != CheckStatus::Critical),
        _ => found.is_passing(),
    };
    let is_wanted = |found: &InstanceHealth| {
        !args.ingress && is_healthy(found) && has_tags(&tags, &found.service.fields.tags) && filter.matches(found)
    };
    let call = ServiceHealth { service, tag: tags.first().cloned(), passing_only: false, node_meta };
    // The encoded reply is reused until the index changes. A reply sorted by distance cannot be, since distances change
    // without a change of the index.
    if !args.connect && incoming.args.source.node.is_empty() {
        let reply = incoming.backend.call_lazy(&call, incoming.args.options(), Reuse::NOTHING).await?;
        let meta = Meta::new(&reply);
        let variant = (&tags, args.ingress, args.health_filter_type, &incoming.args.filter);
        let render = |mut found: Vec<InstanceHealth>, last: Option<&Encoded>| {
            found.retain(is_wanted);
            last.cloned()
                .unwrap_or_default()
                .next(found, [&[]; 3], |found| Ok::<_, MethodError>(msgpack::encode(&ServiceEntry::from(found))))
        };
        let query = context.cache.query(&incoming.backend, &call);
        let rows = query.render(&format!("rpc {variant:?}"), &Renderings::default(), reply, render).await?;
        return Ok(meta.write().encoded_list("Nodes", rows.count, &rows.bytes()).finish());
    }
    let (meta, mut found) = if args.connect {
        incoming.read(ConnectHealth { service: call.service, node_meta: call.node_meta }).await?
    } else {
        incoming.read(call).await?
    };
    found.retain(is_wanted);
    incoming.sort(&mut found, |found| &found.node.fields.name).await;
    Ok(meta.with("Nodes", &Vec::from_iter(found.iter().map(ServiceEntry::from))))
}

async fn encode_checks(
    incoming: &Incoming,
    filter: &RowFilter,
    meta: Meta,
    mut checks: Vec<Arc<Check>>,
    services: &[Arc<Service>],
) -> Vec<u8> {
    incoming.sort(&mut checks, |check| &check.node).await;
    meta.with("HealthChecks", &Vec::from_iter(filter.select(&checks).map(|check| check.to_consul_with(services))))
}
