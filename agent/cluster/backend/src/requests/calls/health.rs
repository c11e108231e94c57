//! Reads of health checks, and of instances with their checks.

use std::sync::Arc;

use agent_filter::CHECK;
use agent_rpc::msgpack::StructWriter;
use agent_store::command::CheckStatus;
use agent_store::list::CheckAges;
use agent_store::query::{ChangedChecks, Check, InstanceHealth, NodeMeta};
use agent_store::{Store, Topic, fold_name};
use serde::{Deserialize, Serialize};
use shared_acl::ReadFilter;
use shared_api::changes::HealthChanges;
use shared_api::health::{HealthCheck, ServiceEntry};
use shared_api::prepared_query::ServiceQuery;

use super::catalog::{service_arguments, with_node_meta, with_nodes};
use super::{AskConsul, Attempt, ConsulMethod, FilterHint, Read, retained};
use crate::requests::calls::translation;
use crate::requests::consul::{ReplyError, Server, reply, unsupported};
use crate::requests::permission::{Permission, reads_instance, reads_node, reads_service};
use crate::requests::{AttemptError, Error, ReadOptions, Reply};

/// The read whose reply a subscription follows.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum HealthQuery {
    Service(ServiceHealth),
    Connect(ConnectHealth),
}

impl HealthQuery {
    pub fn service(&self) -> &str {
        match self {
            Self::Service(call) => &call.service,
            Self::Connect(call) => &call.service,
        }
    }

    pub fn topic(&self) -> Topic {
        match self {
            Self::Service(call) => call.topic(),
            Self::Connect(call) => call.topic(),
        }
    }
}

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
        service_arguments(with_node_meta(out, &self.node_meta), &self.service, None)
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        decode_checks(body)
    }
}

/// The checks in a state.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ChecksInState {
    /// The status of the listed checks. None: any.
    pub state: Option<CheckStatus>,
    pub node_meta: NodeMeta,
    #[serde(default, skip_serializing_if = "FilterHint::is_empty")]
    pub filter: FilterHint,
}

impl ChecksInState {
    fn matching(&self, checks: Vec<Arc<Check>>) -> Vec<Arc<Check>> {
        self.filter.apply(checks, &CHECK, |filter, check| filter.matches(check))
    }
}

impl Read for ChecksInState {
    type Reply = Vec<Arc<Check>>;
    const METHOD: &'static str = "Health.ChecksInState";
    const IS_SCAN: bool = true;

    fn weight(&self, store: &Store) -> usize {
        store.weight_on_nodes(&Topic::Checks(self.state), &self.node_meta)
    }

    fn permission(&self) -> Permission<'_> {
        Permission::CATALOG
    }

    fn topic(&self) -> Topic {
        with_nodes(Topic::Checks(self.state), &self.node_meta)
    }

    fn run(&self, store: &Store) -> Self::Reply {
        self.matching(store.checks_in_state(self.state, &self.node_meta))
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.matching(readable_checks(store.checks_in_state(self.state, &self.node_meta), token)))
    }
}

impl ConsulMethod for ChecksInState {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        with_node_meta(out, &self.node_meta).field("State", self.state.map_or("any", CheckStatus::as_str))
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        decode_checks(body)
    }
}

/// Reads the checks of the nodes on which one has changed since an index of [`ChecksInState`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListChangedChecks {
    pub after: u64,
}

impl Read for ListChangedChecks {
    type Reply = ChangedChecks;
    const METHOD: &'static str = "Quorate.ChangedChecks";
    const IS_SCAN: bool = true;

    fn permission(&self) -> Permission<'_> {
        Permission::CATALOG
    }

    fn topic(&self) -> Topic {
        Topic::Checks(None)
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.changed_checks(self.after)
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        let ChangedChecks { nodes, checks } = self.run(store);
        let nodes = nodes.map(|nodes| retained(nodes, |node| reads_node(token, node)));
        Ok(ChangedChecks { nodes, checks: readable_checks(checks, token) })
    }
}

impl AskConsul for ListChangedChecks {
    async fn ask_consul(&self, _: &Server<'_>, _: ReadOptions) -> Attempt<Self> {
        Err(AttemptError::Permanent(unsupported("the changes of checks")))
    }
}

/// Reads since when each check has had its status. Servers that started at different times may give different answers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListCheckAges;

impl Read for ListCheckAges {
    type Reply = CheckAges;
    const METHOD: &'static str = "Quorate.CheckAges";
    const IS_SCAN: bool = true;

    fn permission(&self) -> Permission<'_> {
        Permission::CATALOG
    }

    fn topic(&self) -> Topic {
        Topic::Checks(None)
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.check_ages(&|_| true)
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(store.check_ages(&|check| reads_check(token, check)))
    }
}

impl AskConsul for ListCheckAges {
    async fn ask_consul(&self, _: &Server<'_>, _: ReadOptions) -> Attempt<Self> {
        Err(AttemptError::Permanent(unsupported("the ages of checks")))
    }
}

/// Reads the status changes of checks in the last hour. Servers that started at different times may give different
/// answers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListHealthChanges;

impl Read for ListHealthChanges {
    type Reply = HealthChanges;
    const METHOD: &'static str = "Quorate.HealthChanges";
    const IS_SCAN: bool = true;

    fn permission(&self) -> Permission<'_> {
        Permission::CATALOG
    }

    fn topic(&self) -> Topic {
        Topic::Checks(None)
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.health_changes()
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        let mut recent = store.health_changes();
        recent.changes.retain(|change| reads_check_of(token, &change.node, &change.service_name));
        Ok(recent)
    }
}

impl AskConsul for ListHealthChanges {
    async fn ask_consul(&self, _: &Server<'_>, _: ReadOptions) -> Attempt<Self> {
        Err(AttemptError::Permanent(unsupported("the changes of health")))
    }
}

fn readable_checks(checks: Vec<Arc<Check>>, token: &ReadFilter<'_>) -> Vec<Arc<Check>> {
    retained(checks, |check| reads_check(token, check))
}

fn reads_check(token: &ReadFilter<'_>, check: &Check) -> bool {
    reads_check_of(token, &check.node, &check.service_name)
}

/// Whether the token may read a check: its node, and its service unless it is a check of the node.
fn reads_check_of(token: &ReadFilter<'_>, node: &str, service: &str) -> bool {
    reads_node(token, node) && (service.is_empty() || reads_service(token, service))
}

fn decode_checks(body: &[u8]) -> Result<Reply<Vec<Arc<Check>>>, ReplyError> {
    reply::rows(body, "HealthChecks", |check: HealthCheck| Ok(Arc::new(check.into())))
}

/// The instances of a service that have the tag, with their nodes and checks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ServiceHealth {
    pub service: String,
    pub tag: Option<String>,
    /// Always false, and sent only because servers of 0.7.0 need the field.
    #[serde(default, deserialize_with = "only_false")]
    pub passing_only: bool,
    pub node_meta: NodeMeta,
}

/// Refuses the filter that a server of 0.7.0 may pass on for an older client, which would trust the unfiltered answer.
fn only_false<'de, D: serde::Deserializer<'de>>(from: D) -> Result<bool, D::Error> {
    let refusal = || serde::de::Error::custom("passing_only is of a release before 0.7.0: upgrade that agent");
    if bool::deserialize(from)? { Err(refusal()) } else { Ok(false) }
}

impl ServiceHealth {
    /// All instances of a service.
    pub fn of(service: impl Into<String>) -> Self {
        Self { service: service.into(), ..Self::default() }
    }
}

impl Read for ServiceHealth {
    type Reply = Vec<InstanceHealth>;
    const METHOD: &'static str = "Health.ServiceNodes";

    fn to_health_query(&self) -> Option<HealthQuery> {
        Some(HealthQuery::Service(self.clone()))
    }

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
        store.service_health(&self.service, self.tag.as_deref(), &self.node_meta)
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(readable_instances(self.run(store), token))
    }

    fn is_readable(&self, instances: &Self::Reply, token: &ReadFilter<'_>) -> bool {
        reads_all_instances(token, instances)
    }

    fn select(instances: &mut Self::Reply, query: &ServiceQuery) {
        agent_query_rules::select(query, instances);
    }
}

impl ConsulMethod for ServiceHealth {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        service_arguments(with_node_meta(out, &self.node_meta), &self.service, self.tag.as_deref())
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        reply::rows::<ServiceEntry, _>(body, "Nodes", InstanceHealth::try_from)
    }
}

fn readable_instances(instances: Vec<InstanceHealth>, token: &ReadFilter<'_>) -> Vec<InstanceHealth> {
    retained(instances, |it| reads_instance(token, &it.node, &it.service))
}

fn reads_all_instances(token: &ReadFilter<'_>, instances: &[InstanceHealth]) -> bool {
    instances.iter().all(|it| reads_instance(token, &it.node, &it.service))
}

/// Reads the proxies of a service, and its Connect-native instances.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ConnectHealth {
    pub service: String,
    pub node_meta: NodeMeta,
}

impl Read for ConnectHealth {
    type Reply = Vec<InstanceHealth>;
    const METHOD: &'static str = "Quorate.ConnectHealth";

    fn to_health_query(&self) -> Option<HealthQuery> {
        Some(HealthQuery::Connect(self.clone()))
    }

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

    fn is_readable(&self, instances: &Self::Reply, token: &ReadFilter<'_>) -> bool {
        instances.is_empty() || (reads_service(token, &self.service) && reads_all_instances(token, instances))
    }
}

impl AskConsul for ConnectHealth {
    async fn ask_consul(&self, server: &Server<'_>, options: ReadOptions) -> Attempt<Self> {
        let all = ServiceHealth { node_meta: self.node_meta.clone(), ..ServiceHealth::of(&self.service) };
        let arguments = all.arguments(server.caller.read_arguments(options)).field("Connect", &true);
        server.ask(ServiceHealth::METHOD, arguments, |body| all.decode(body, server.caller.datacenter)).await
    }
}
