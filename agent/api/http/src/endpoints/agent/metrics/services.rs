//! The leader's gauges of the instances of each service by status, counted at each scrape under the caller's token.

use std::collections::HashMap;

use agent_config::check_definition::{NODE_MAINTENANCE, SERVICE_MAINTENANCE};
use agent_runtime::scope::PerAgent;
use agent_store::command::{CheckFields, CheckStatus};
use agent_store::fold_name;
use agent_store::query::NodeHealth;
use agent_telemetry::Series;
use shared_acl::{Access, Authorizer, Resource};
use tokio::sync::Semaphore;

use crate::handler::error::Error;
use crate::handler::request::ApiRequest;

const SERVICES_MAX: usize = 2_000;
const NAME_BYTES_MAX: usize = 256;
/// The values of the gauges' status label, in the order of [`Status`].
const STATUS_LABELS: [&str; 4] = ["passing", "warning", "critical", "maintenance"];

/// Lets one scrape count at a time, so that concurrent scrapes take one core at most.
static COUNTING: PerAgent<Semaphore> = PerAgent::new(|| Semaphore::new(1));

/// An instance has the greatest status among its own checks and those of its node.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Status {
    #[default]
    Passing,
    Warning,
    Critical,
    Maintenance,
}

impl Status {
    fn of(check: &CheckFields) -> Self {
        match check.status {
            CheckStatus::Passing => Self::Passing,
            _ if check.id == NODE_MAINTENANCE || check.id.starts_with(SERVICE_MAINTENANCE) => Self::Maintenance,
            CheckStatus::Warning => Self::Warning,
            CheckStatus::Critical => Self::Critical,
        }
    }
}

struct ServiceCounts<'a> {
    name: &'a str,
    by_status: [u32; STATUS_LABELS.len()],
}

impl ServiceCounts<'_> {
    /// Ranks services that are down first, then degraded ones, then the rest. The limit on the number of series thus
    /// drops healthy services first, and alerts still fire.
    fn rank(&self) -> u8 {
        match self.by_status {
            [0, 0, critical, _] if critical > 0 => 0,
            [_, 0, 0, _] => 2,
            _ => 1,
        }
    }
}

/// Returns the gauges of each service's instances by status, as far as the request's token may read them. Returns none
/// unless this agent is the leader and has a quorum.
pub(super) async fn read_gauges(request: &ApiRequest) -> Result<Vec<(Series, f64)>, Error> {
    let backend = &request.context.backend;
    if !backend.is_leader() {
        return Ok(Vec::new());
    }
    let Some(server) = backend.local_server() else { return Ok(Vec::new()) };
    let (has_quorum, _) = server.contact();
    if !has_quorum {
        return Ok(Vec::new());
    }
    let token = request.authorizer().await?;
    let permit = COUNTING.acquire().await;
    let store = server.store();
    let counting = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        gauges(count(&store.node_dump(), &token))
    });
    counting.await.map_err(|_| Error::ShuttingDown)
}

fn count<'a>(nodes: &'a [NodeHealth], token: &Authorizer) -> Vec<ServiceCounts<'a>> {
    let mut services = HashMap::new();
    let reads_all = token.reads_all(Resource::Service);
    for node in nodes.iter().filter(|it| token.allows(Resource::Node, &it.node.fields.name, Access::Read)) {
        // The worst status of the node's failing checks, by service ID. Checks of the node itself have the empty ID.
        let mut failing: HashMap<_, Status> = HashMap::new();
        for check in node.checks.iter().map(|check| &check.fields).filter(|it| it.status != CheckStatus::Passing) {
            let status = failing.entry(fold_name(&check.service_id)).or_default();
            *status = Status::of(check).max(*status);
        }
        let status_of = |id: &str| failing.get(&*fold_name(id)).copied().unwrap_or_default();
        let of_node = status_of("");
        for service in &node.services {
            let name = service.fields.name.as_str();
            if reads_all || token.allows(Resource::Service, name, Access::Read) {
                let counts =
                    services.entry(fold_name(name)).or_insert(ServiceCounts { name, by_status: Default::default() });
                counts.by_status[of_node.max(status_of(&service.fields.id)) as usize] += 1;
            }
        }
    }
    services.into_values().collect()
}

fn gauges(mut services: Vec<ServiceCounts<'_>>) -> Vec<(Series, f64)> {
    let total = services.len();
    services.retain(|service| service.name.len() <= NAME_BYTES_MAX);
    services.sort_unstable_by_key(|service| (service.rank(), service.name));
    services.truncate(SERVICES_MAX);
    let mut gauges = vec![(Series::named("quorate.service.omitted"), (total - services.len()) as f64)];
    for service in services {
        for (status, count) in STATUS_LABELS.into_iter().zip(service.by_status) {
            let labels = [("service_name", service.name), ("status", status)];
            let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
            gauges.push((Series { name: "quorate.service.instances".to_owned(), labels }, count.into()));
        }
    }
    gauges
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_omits_healthy_services_first_and_counts_them() {
        let long = "a".repeat(NAME_BYTES_MAX + 1);
        let healthy = std::iter::repeat_n(("api", [1, 0, 0, 1]), SERVICES_MAX);
        let all = healthy.chain([("degraded", [1, 0, 1, 0]), ("down", [0, 0, 1, 0]), (&long, [0, 0, 1, 0])]);
        let gauges = gauges(all.map(|(name, by_status)| ServiceCounts { name, by_status }).collect());
        assert_eq!(gauges.len(), 1 + 4 * SERVICES_MAX);
        assert_eq!(gauges[0], (Series::named("quorate.service.omitted"), 3.0));
        assert_eq!([1, 5, 9].map(|at| &gauges[at].0.labels["service_name"]), ["down", "degraded", "api"]);
    }
}
