//! The queries of a rehearsal. Every stored record is compared; filters, tokens and DNS names by a sample.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use hickory_proto::rr::RecordType;
use serde_json::Value;
use shared_api::sandbox::Inventory;

use crate::comparison::Comparison;
use crate::diff::Shape;
use crate::dns::{find_endpoint, is_label};
use crate::outcome::Topic;
use crate::query::{Dependency, Query, Token, items, text};
use crate::sampling::{KEYS, is_addressable, key_batches, spread};
use crate::{Error, permissions};

const KEY_BATCH_BYTES: usize = 4 << 20;
/// The most services, nodes, prepared queries or tokens in a sample.
const SAMPLE_MAX: usize = 200;
/// How many services, nodes and keys are read with each token of the sample.
const READS_PER_TOKEN: usize = 3;
/// A service with more instances than this is not read with each sampled token.
const SMALL_SERVICE_MAX: usize = 50;

const BY_ID: Shape = Shape::List(&["ID"]);
const CHECKS: Shape = Shape::List(&["Node", "CheckID"]);

pub(crate) async fn run<'a>(
    mut both: Comparison<'a>,
    inventory: &'a Inventory,
    dns: Option<SocketAddr>,
) -> Result<(), Error> {
    match find_endpoint(both.cluster, dns).await {
        Ok(endpoint) => both.dns = Some(endpoint),
        Err(reason) => {
            both.omit("DNS", &reason.to_string(), "run this on an agent's host, or use ssh:// or --dns-addr")
        }
    }
    let mut survey = Survey { both, inventory, dns_queries: Vec::new() };
    survey.catalog().await?;
    survey.services().await?;
    survey.keys().await?;
    survey.prepared_queries().await?;
    survey.dns().await?;
    survey.operator().await?;
    if survey.both.cluster.agent.has_acls() {
        survey.acls().await?;
    } else if inventory.has_acls {
        survey.both.omit("tokens and policies", "the snapshot has some, and this agent has ACLs off", "");
    }
    survey.both.finish().await
}

struct Survey<'a> {
    both: Comparison<'a>,
    inventory: &'a Inventory,
    /// The DNS queries to compare. Their names do not have the domain yet.
    dns_queries: Vec<Query>,
}

/// A token, with the records that decide its permissions.
struct Caller {
    token: Token,
    records: BTreeMap<Dependency, Value>,
}

impl Caller {
    fn apply(&self, mut query: Query) -> Query {
        query.dependencies.extend(self.records.keys().cloned());
        Query { token: Some(self.token.clone()), ..query }
    }
}

impl Survey<'_> {
    async fn catalog(&mut self) -> Result<(), Error> {
        let nodes = self.both.one(Query::get(Topic::Nodes, "catalog/nodes", Shape::List(&["Node"]))).await?;
        self.report_hidden("nodes", items(&nodes).len(), self.inventory.nodes.len());
        self.both.one(Query::get(Topic::Checks, "health/state/any", CHECKS)).await?;
        let sessions = self.both.one(Query::get(Topic::Sessions, "session/list", BY_ID)).await?;
        self.report_hidden("sessions", items(&sessions).len(), self.inventory.sessions);
        for node in self.sample("DNS names of nodes", items(&nodes)) {
            let name = text(&node["Node"]);
            if name.split('.').all(is_label) {
                let kind = if text(&node["Address"]).contains(':') { RecordType::AAAA } else { RecordType::A };
                let dependencies = vec![Dependency::Record(format!("catalog/node/{name}"))];
                self.dns_queries.push(Query { dependencies, ..Query::dns(format!("{name}.node"), kind) });
            }
        }
        Ok(())
    }

    async fn services(&mut self) -> Result<(), Error> {
        let listed = self.both.one(Query::get(Topic::Services, "catalog/services", Shape::Tags)).await?;
        let names: Vec<&String> = self.inventory.services.keys().filter(|name| !name.is_empty()).collect();
        self.report_hidden("services", listed.as_object().map_or(0, |all| all.len()), names.len());
        self.both.all(names.iter().map(|name| health(name)).collect()).await?;
        let mut queries = Vec::new();
        for name in self.sample("filters and DNS names of services", &names) {
            let path = health(name).name;
            let instances = self.both.restored(path.clone()).await?;
            let tag =
                items(&instances).iter().flat_map(|it| items(&it["Service"]["Tags"])).map(text).find(|it| is_label(it));
            let filtered = health(name).depending_on(&path);
            queries.extend(tag.map(|tag| filtered.clone().with("tag", tag)));
            queries.push(filtered.with("passing", "").with("filter", "Service.Port != 1"));
            queries.push(Query::get(
                Topic::Services,
                format!("catalog/service/{name}"),
                Shape::Joined(&["Node", "ServiceID"]),
            ));
            if is_label(name) {
                let name = format!("{name}.service");
                let tagged = tag.map(|tag| Query::dns(format!("{tag}.{name}"), RecordType::A));
                let lookups = self.lookups(&name, &instances).into_iter().chain(tagged);
                self.dns_queries.extend(lookups.map(|query| query.depending_on(&path)));
            }
        }
        self.both.all(queries).await
    }

    /// The DNS queries for a name with these instances.
    fn lookups(&self, name: &str, instances: &Value) -> Vec<Query> {
        let has_other_target = |instance: &Value| {
            let is_dual_stack =
                |it: &Value| !it["TaggedAddresses"]["lan_ipv6"].is_null() && !text(&it["Address"]).contains(':');
            let has_odd_name = !text(&instance["Node"]["Node"]).split('.').all(is_label);
            has_odd_name || is_dual_stack(&instance["Node"]) || is_dual_stack(&instance["Service"])
        };
        let mut kinds = vec![RecordType::A, RecordType::AAAA];
        if items(instances).iter().any(has_other_target) {
            let reason = "SRV records differ on purpose with lan_ipv6, and for nodes whose names are no DNS labels";
            self.both.omit(name, reason, "see DNS in compat.md");
        } else {
            kinds.push(RecordType::SRV);
        }
        kinds.into_iter().map(|kind| Query::dns(name.to_owned(), kind)).collect()
    }

    async fn keys(&self) -> Result<(), Error> {
        let keys: Vec<_> = self.inventory.keys.iter().map(|(key, bytes)| (key.as_str(), *bytes)).collect();
        let mut seen = 0;
        for batch in key_batches(&keys, KEY_BATCH_BYTES) {
            seen += items(&self.both.one(batch).await?).len();
        }
        self.report_hidden("keys", seen, keys.len());
        Ok(())
    }

    async fn prepared_queries(&mut self) -> Result<(), Error> {
        let all = self.both.one(Query::get(Topic::Queries, "query", Shape::List(&["Name", "ID"]))).await?;
        let some_service = self.inventory.services.keys().rfind(|name| is_label(name)).map_or("consul", String::as_str);
        for stored in self.sample("results of prepared queries", items(&all)) {
            let is_template = !text(&stored["Template"]["Type"]).is_empty();
            let name = match text(&stored["Name"]) {
                prefix if is_template => format!("{prefix}{some_service}"),
                name if is_label(name) => name.to_owned(),
                _ => text(&stored["ID"]).to_owned(),
            };
            let path = format!("query/{name}/execute");
            let service = health(text(&self.both.restored(path.clone()).await?["Service"])).name;
            let has_token = !text(&stored["Token"]).is_empty();
            let mut lists: Vec<&str> = vec!["query", &service];
            if has_token {
                lists.extend(["acl/policies", "acl/roles", "acl/tokens"]);
            }
            let dependent = |query| lists.iter().copied().fold(query, Query::depending_on);
            let result = self.both.one(dependent(Query::get(Topic::Queries, path, Shape::Execution))).await?;
            if is_label(&name) && !items(&result["Nodes"]).is_empty() {
                let lookups = self.lookups(&format!("{name}.query"), &result["Nodes"]);
                self.dns_queries.extend(lookups.into_iter().map(dependent));
            }
        }
        Ok(())
    }

    async fn dns(&mut self) -> Result<(), Error> {
        if self.both.dns.is_none() {
            return Ok(());
        }
        let cluster = self.both.cluster;
        let mut caller = None;
        if cluster.agent.has_acls() && !cluster.agent.may_have_dns_token() {
            caller = self.caller(&cluster.default_token().await?).await?;
        }
        let queries = self.dns_queries.drain(..).map(|query| {
            let query = Query { name: format!("{}.{}.", query.name, cluster.agent.domain()), ..query };
            caller.iter().fold(query, |query, caller| caller.apply(query))
        });
        self.both.all(queries.collect()).await
    }

    async fn operator(&self) -> Result<(), Error> {
        self.both.one(Query::get(Topic::Operator, "operator/autopilot/configuration", Shape::Record)).await?;
        if self.inventory.has_built_in_ca {
            self.both.one(Query::get(Topic::Operator, "connect/ca/roots", Shape::CaRoots)).await?;
        }
        Ok(())
    }

    async fn acls(&self) -> Result<(), Error> {
        let list = |path, shape| Query::get(Topic::Acl, path, shape);
        let records = |all: &Value, kind: &str, field: &str| -> Vec<Query> {
            let record = |it: &Value| Query::get(Topic::Acl, format!("acl/{kind}/{}", text(&it[field])), Shape::Record);
            items(all).iter().map(record).collect()
        };
        let policies = self.both.one(list("acl/policies", BY_ID)).await?;
        self.both.all(records(&policies, "policy", "ID")).await?;
        // The list of roles depends on the policies, because its links show their present names.
        self.both.one(list("acl/roles", BY_ID).depending_on("acl/policies")).await?;
        if !self.inventory.has_token {
            let reason = "the snapshot lacks your token, as in a secondary datacenter without token replication";
            self.both.omit("tokens and auth methods", reason, "run the check in the primary datacenter too");
            return Ok(());
        }
        let methods = self.both.one(list("acl/auth-methods", Shape::List(&["Name"]))).await?;
        self.both.all(records(&methods, "auth-method", "Name")).await?;
        for method in items(&methods) {
            self.both.omit(text(&method["Name"]), "a login by this auth method, which would be a write", "");
        }
        self.both.one(list("acl/binding-rules", BY_ID)).await?;
        let tokens =
            list("acl/tokens", Shape::List(&["AccessorID"])).depending_on("acl/policies").depending_on("acl/roles");
        self.permissions(&self.both.one(tokens).await?).await
    }

    async fn permissions(&self, tokens: &Value) -> Result<(), Error> {
        let cluster = self.both.cluster;
        // The agent answers a query of permissions by itself, so its answer counts only if it has the servers' default
        // policy.
        let decides_like_servers = cluster.agent.denies_by_default() == cluster.denies_by_default;
        if !decides_like_servers {
            let reason = "this client has another acl.default_policy than the servers";
            self.both.omit("write permissions of tokens", reason, "give the address of a server first");
        }
        let distinct: BTreeMap<_, _> = items(tokens).iter().map(|token| (permissions::grants(token), token)).collect();
        let reads = self.reads_of_tokens();
        for token in self.sample("tokens with distinct permissions", &Vec::from_iter(distinct.into_values())) {
            let Some(caller) = self.caller(token).await? else { continue };
            let mut queries = reads.clone();
            if decides_like_servers {
                queries.extend(permissions::queries(&Vec::from_iter(caller.records.values().cloned())));
            }
            self.both.all(queries.into_iter().map(|query| caller.apply(query)).collect()).await?;
        }
        Ok(())
    }

    fn reads_of_tokens(&self) -> Vec<Query> {
        let Inventory { nodes, services, keys, .. } = self.inventory;
        let small: Vec<_> = services.iter().filter(|(_, instances)| **instances <= SMALL_SERVICE_MAX).collect();
        let keys: Vec<_> = keys.keys().collect();
        let read = |path, shape| Query::get(Topic::Permissions, path, shape);
        let services = spread(&small, READS_PER_TOKEN).map(|(name, _)| read(health(name).name, Shape::Health));
        let nodes = spread(nodes, READS_PER_TOKEN).map(|name| read(format!("health/node/{name}"), CHECKS));
        let keys = spread(&keys, READS_PER_TOKEN).map(|key| read(format!("kv/{key}"), KEYS));
        services.chain(nodes).chain(keys).filter(|query| is_addressable(&query.name)).collect()
    }

    /// Reads a listed token with its roles and policies. `None` if the snapshot lacks the token, or if it has expired.
    async fn caller(&self, listed: &Value) -> Result<Option<Caller>, Error> {
        let own = format!("acl/token/{}", text(&listed["AccessorID"]));
        let token = Token::from_record(&self.both.restored(own.clone()).await?);
        let mut records = BTreeMap::new();
        // This walk ends, because tokens link only to roles and policies, and roles only to policies.
        let mut pending = vec![own];
        while let Some(path) = pending.pop() {
            let record = self.both.restored(path.clone()).await?;
            for (field, kind) in [("Policies", "policy"), ("Roles", "role")] {
                pending.extend(items(&record[field]).iter().map(|link| format!("acl/{kind}/{}", text(&link["ID"]))));
            }
            records.insert(Dependency::Record(path), record);
        }
        Ok((!token.secret.is_empty()).then_some(Caller { token, records }))
    }

    fn sample<'a, T>(&self, what: &str, all: &'a [T]) -> Vec<&'a T> {
        if all.len() > SAMPLE_MAX {
            self.both.omit(what, &format!("all but a sample of {SAMPLE_MAX} among {}", all.len()), "");
        }
        spread(all, SAMPLE_MAX).collect()
    }

    fn report_hidden(&self, what: &str, seen: usize, stored: usize) {
        if seen < stored {
            self.both.omit(what, &format!("only {seen} of {stored} could be read"), "use a management token");
        }
    }
}

fn health(service: &str) -> Query {
    Query::get(Topic::Services, format!("health/service/{service}"), Shape::Health)
}
