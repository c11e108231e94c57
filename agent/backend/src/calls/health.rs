//! Reads of health checks, and of instances with their checks.

use std::sync::Arc;

use agent_filter::{CHECK, INSTANCE};
use agent_rpc::msgpack::{self, StructWriter};
use agent_store::command::CheckStatus;
use agent_store::query::{Check, InstanceHealth, NodeMeta, Service};
use agent_store::{Store, Topic, fold_name};
use serde::{Deserialize, Serialize};
use shared_acl::ReadFilter;
use shared_api::health::{HealthCheck, ServiceEntry};
use shared_api::prepared_query::ServiceQuery;

use super::catalog::{CatalogNode, ServiceArgs, has_tags, with_node_meta, with_nodes};
use super::{Attempt, Composed, ConsulMethod, Read, calls, retained};
use crate::acl::permission::{Permission, reads_node, reads_service};
use crate::consul::{ReplyError, Server, reply};
use crate::incoming::{Answered, Incoming, Meta, MethodError, RowFilter};
use crate::routing::translation;
use crate::{Encoded, Error, ReadOptions, Reply, query_rules};

calls!(methods: [NodeChecks, ServiceChecks, ChecksInState, ServiceHealth], composed: [ConnectHealth]);

/// The checks of a node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeChecks {
    pub node: String,
}

impl Read for NodeChecks {
    type Reply = Vec<Arc<Check>>;
    const METHOD: &'static str = "Health.NodeChecks";

    fn permission(&self) -> Permission<'_> {
        Permission::CATALOG
    }

    fn topic(&self) -> Topic {
        Topic::NodeChecks(fold_name(&self.node))
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.node_checks(&self.node)
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(readable_checks(self.run(store), token))
    }
}

impl ConsulMethod for NodeChecks {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out.field("Node", &self.node)
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        decode_checks(body)
    }

    async fn serve(mut incoming: Incoming) -> Answered {
        let call: Self = incoming.take_arguments()?;
        let filter = incoming.filter(&CHECK)?;
        let (meta, checks) = incoming.read(call.clone()).await?;
        // Clients register a check again if it differs. Only its service knows whether its tags are absent or empty.
        let is_untagged = |check: &Arc<Check>| check.service_tags.is_empty() && !check.fields.service_id.is_empty();
        let node = match checks.iter().any(is_untagged) {
            true => incoming.read_as_agent(CatalogNode { node: call.node }).await?,
            false => None,
        };
        let services = node.map(|node| node.services).unwrap_or_default();
        Ok(encode_checks(&incoming, &filter, meta, checks, &services).await)
    }
}

/// The checks of a service's instances.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ServiceChecks {
    pub service: String,
    pub node_meta: NodeMeta,
}

impl Read for ServiceChecks {
    type Reply = Vec<Arc<Check>>;
    const METHOD: &'static str = "Health.ServiceChecks";

    fn permission(&self) -> Permission<'_> {
        Permission::CATALOG
    }

    fn topic(&self) -> Topic {
        with_nodes(Topic::ServiceChecks(fold_name(&self.service)), &self.node_meta)
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.service_checks(&self.service, &self.node_meta)
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(readable_checks(self.run(store), token))
    }
}

impl ConsulMethod for ServiceChecks {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        ServiceArgs::write(with_node_meta(out, &self.node_meta), &self.service, None)
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        decode_checks(body)
    }

    async fn serve(mut incoming: Incoming) -> Answered {
        let ServiceArgs { service_name: service, tag_filter, .. } = incoming.take_arguments()?;
        if tag_filter {
            return Err(MethodError::Unsupported("Tag filtering"));
        }
        let filter = incoming.filter(&CHECK)?;
        let (meta, checks) = incoming.read(Self { service, node_meta: incoming.args.node_meta() }).await?;
        Ok(encode_checks(&incoming, &filter, meta, checks, &[]).await)
    }
}

/// The checks in a state.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ChecksInState {
    /// None: in any.
    pub state: Option<CheckStatus>,
    pub node_meta: NodeMeta,
}

impl Read for ChecksInState {
    type Reply = Vec<Arc<Check>>;
    const METHOD: &'static str = "Health.ChecksInState";

    fn permission(&self) -> Permission<'_> {
        Permission::CATALOG
    }

    fn topic(&self) -> Topic {
        with_nodes(Topic::Checks(self.state), &self.node_meta)
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.checks_in_state(self.state, &self.node_meta)
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(readable_checks(self.run(store), token))
    }
}

impl ConsulMethod for ChecksInState {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        with_node_meta(out, &self.node_meta).field("State", self.state.map_or("any", CheckStatus::as_str))
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        decode_checks(body)
    }

    async fn serve(mut incoming: Incoming) -> Answered {
        #[derive(Default, Deserialize)]
        #[serde(rename_all = "PascalCase", default)]
        struct Args {
            state: String,
        }
        let Args { state: name } = incoming.take_arguments()?;
        let state = CheckStatus::parse(&name);
        let filter = incoming.filter(&CHECK)?;
        let (meta, mut checks) = incoming.read(Self { state, node_meta: incoming.args.node_meta() }).await?;
        // Consul: an unknown state matches no checks.
        if state.is_none() && name != "any" {
            checks.clear();
        }
        Ok(encode_checks(&incoming, &filter, meta, checks, &[]).await)
    }
}

/// Checks of the node belong to no service.
fn readable_checks(checks: Vec<Arc<Check>>, token: &ReadFilter<'_>) -> Vec<Arc<Check>> {
    retained(checks, |check| {
        reads_node(token, &check.node) && (check.service_name.is_empty() || reads_service(token, &check.service_name))
    })
}

fn decode_checks(body: &[u8]) -> Result<Reply<Vec<Arc<Check>>>, ReplyError> {
    reply::rows(body, "HealthChecks", |check: HealthCheck| Ok(Arc::new(check.into())))
}

async fn encode_checks(
    incoming: &Incoming,
    filter: &RowFilter,
    meta: Meta,
    mut checks: Vec<Arc<Check>>,
    services: &[Arc<Service>],
) -> Vec<u8> {
    incoming.sort(&mut checks, |check| &check.node).await;
    meta.with("HealthChecks", &filter.select(checks.iter().map(|check| check.to_consul_with(services))))
}

/// The instances of a service that have the tag, with their nodes and checks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ServiceHealth {
    pub service: String,
    pub tag: Option<String>,
    pub passing_only: bool,
    pub node_meta: NodeMeta,
}

impl ServiceHealth {
    /// All instances of a service.
    pub fn of(service: impl Into<String>) -> Self {
        Self { service: service.into(), ..Self::default() }
    }

    fn wanted(&self, instances: Vec<InstanceHealth>) -> Vec<InstanceHealth> {
        retained(instances, |instance| !self.passing_only || instance.is_passing())
    }
}

impl Read for ServiceHealth {
    type Reply = Vec<InstanceHealth>;
    const METHOD: &'static str = "Health.ServiceNodes";

    fn translate(reply: &mut Self::Reply) {
        translation::instances(reply);
    }

    fn permission(&self) -> Permission<'_> {
        Permission::Instances(&self.service)
    }

    fn topic(&self) -> Topic {
        Topic::ServiceHealth(fold_name(&self.service))
    }

    fn run(&self, store: &Store) -> Self::Reply {
        self.wanted(store.service_health(&self.service, self.tag.as_deref(), &self.node_meta))
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(readable_instances(self.run(store), token))
    }

    fn select(instances: &mut Self::Reply, query: &ServiceQuery) {
        query_rules::select(query, instances);
    }
}

impl ConsulMethod for ServiceHealth {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        ServiceArgs::write(with_node_meta(out, &self.node_meta), &self.service, self.tag.as_deref())
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        Ok(reply::rows::<ServiceEntry, _>(body, "Nodes", InstanceHealth::try_from)?
            .map(|instances| self.wanted(instances)))
    }

    async fn serve(mut incoming: Incoming) -> Answered {
        let args: ServiceArgs = incoming.take_arguments()?;
        if args.service_name.is_empty() {
            return Err(MethodError::MissingService);
        }
        let (filter, tags) = (incoming.filter(&INSTANCE)?, args.tags());
        let (service, node_meta) = (args.service_name.clone(), incoming.args.node_meta());
        let is_healthy = |found: &InstanceHealth| match args.health_filter_type {
            0 => true,
            1 => found.checks.iter().all(|check| check.fields.status != CheckStatus::Critical),
            _ => found.is_passing(),
        };
        let is_wanted =
            |found: &InstanceHealth| !args.ingress && is_healthy(found) && has_tags(&tags, &found.service.fields.tags);
        let call = Self { service, tag: tags.first().cloned(), passing_only: false, node_meta };
        // Distances change without a change of the index.
        if !args.connect && incoming.args.source.node.is_empty() {
            let reply = incoming.backend.call_lazy(&call, incoming.args.options(), None).await?;
            let (meta, variant) =
                (Meta::new(&reply), (&tags, args.ingress, args.health_filter_type, &incoming.args.filter));
            let render = |mut found: Vec<InstanceHealth>, last: Option<&Encoded>| {
                found.retain(is_wanted);
                last.cloned().unwrap_or_default().next(found, [&[]; 3], |found| {
                    let selected = filter.select(std::iter::once(ServiceEntry::from(found)));
                    Ok::<_, MethodError>(selected.first().map(msgpack::encode).unwrap_or_default())
                })
            };
            let rows =
                incoming.backend.render(&format!("{} {call:?} {variant:?}", Self::METHOD), reply, render).await?;
            return Ok(meta.write().encoded_list("Nodes", rows.count, &rows.bytes).finish());
        }
        let (meta, mut found) = match args.connect {
            true => incoming.read(ConnectHealth { service: call.service, node_meta: call.node_meta }).await?,
            false => incoming.read(call).await?,
        };
        found.retain(is_wanted);
        incoming.sort(&mut found, |found| &found.node.fields.name).await;
        Ok(meta.with("Nodes", &filter.select(found.iter().map(ServiceEntry::from))))
    }
}

fn readable_instances(instances: Vec<InstanceHealth>, token: &ReadFilter<'_>) -> Vec<InstanceHealth> {
    retained(instances, |it| reads_node(token, &it.node.fields.name) && reads_service(token, &it.service.fields.name))
}

/// The proxies of a service, and its instances that are part of the mesh by themselves.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ConnectHealth {
    pub service: String,
    pub node_meta: NodeMeta,
}

impl Read for ConnectHealth {
    type Reply = Vec<InstanceHealth>;
    const METHOD: &'static str = "Quorate.ConnectHealth";

    fn translate(reply: &mut Self::Reply) {
        translation::instances(reply);
    }

    fn permission(&self) -> Permission<'_> {
        Permission::CATALOG
    }

    fn topic(&self) -> Topic {
        Topic::Catalog
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.connect_health(&self.service, &self.node_meta)
    }

    /// Consul: the service must be readable as well as its proxies.
    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(readable_instances(retained(self.run(store), |_| reads_service(token, &self.service)), token))
    }
}

impl Composed for ConnectHealth {
    async fn compose(&self, server: &Server<'_>, options: ReadOptions) -> Attempt<Self> {
        let all = ServiceHealth { node_meta: self.node_meta.clone(), ..ServiceHealth::of(&self.service) };
        let arguments = all.arguments(server.caller.read_arguments(options)).field("Connect", &true);
        server.ask(ServiceHealth::METHOD, arguments, |body| all.decode(body, server.caller.datacenter)).await
    }
}
