//! The leader's gauges of the instances of each service by status, as far as the caller's token may read them.

use agent_runtime::bulk;
use agent_store::Topic;
use agent_store::query::InstanceCounts;
use agent_telemetry::Series;
use shared_acl::ReadFilter;

use crate::handler::error::Error;
use crate::handler::request::ApiRequest;

const SERVICES_MAX: usize = 2_000;
const NAME_BYTES_MAX: usize = 256;

pub(super) const INSTANCES: &str = "quorate.service.instances";

/// The gauges of all services. They are no [`Series`], whose labels would cost more than their text.
pub(super) struct ServiceGauges {
    services: Vec<ServiceCounts>,
    omitted: usize,
}

impl ServiceGauges {
    fn new(mut services: Vec<ServiceCounts>) -> Self {
        let total = services.len();
        services.retain(|service| service.name.len() <= NAME_BYTES_MAX);
        services.sort_by_key(ServiceCounts::rank);
        services.truncate(SERVICES_MAX);
        services.sort_by(|one, other| one.name.cmp(&other.name));
        Self { omitted: total - services.len(), services }
    }

    pub(super) fn omitted(&self) -> (Series, f64) {
        (Series::named("quorate.service.omitted"), self.omitted as f64)
    }

    /// The labels and the value of each series of [`INSTANCES`].
    pub(super) fn instances(&self) -> impl Iterator<Item = ([(&str, &str); 2], usize)> {
        self.services.iter().flat_map(|ServiceCounts { name, passing, warning, critical, maintenance }| {
            let counts =
                [("critical", critical), ("maintenance", maintenance), ("passing", passing), ("warning", warning)];
            counts.map(|(status, count)| ([("service_name", &**name), ("status", status)], *count))
        })
    }
}

struct ServiceCounts {
    name: String,
    passing: usize,
    warning: usize,
    critical: usize,
    maintenance: usize,
}

impl ServiceCounts {
    fn of((name, InstanceCounts { in_service, in_maintenance }): (String, InstanceCounts)) -> Self {
        let warning = in_service.warning + in_service.other;
        Self {
            name,
            passing: in_service.passing,
            warning,
            critical: in_service.critical,
            maintenance: in_maintenance.total(),
        }
    }

    /// Ranks services that are down first, then degraded ones, then the rest. The limit on the number of series thus
    /// drops healthy services first, and alerts still fire.
    fn rank(&self) -> u8 {
        match (self.passing, self.warning, self.critical) {
            (0, 0, 1..) => 0,
            (_, 0, 0) => 2,
            _ => 1,
        }
    }
}

/// Returns the gauges of each service's instances by status, as far as the request's token may read them. Returns `None`
/// unless this agent is the leader and has a quorum.
pub(super) async fn read_gauges(request: &ApiRequest) -> Result<Option<ServiceGauges>, Error> {
    let backend = &request.context.backend;
    if !backend.is_leader() {
        return Ok(None);
    }
    let Some(server) = backend.local_server() else { return Ok(None) };
    let (has_quorum, _) = server.contact();
    if !has_quorum {
        return Ok(None);
    }
    let token = request.authorizer().await?;
    let store = server.store();
    let counting = || store.instance_counts(&ReadFilter::new(&token)).into_iter().map(ServiceCounts::of).collect();
    Ok(Some(ServiceGauges::new(bulk::run(store.weight_of_topic(&Topic::Services), counting).await)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_omits_healthy_services_first_and_counts_them() {
        let long = "a".repeat(NAME_BYTES_MAX + 1);
        let healthy = std::iter::repeat_n(("api", 1, 0), SERVICES_MAX);
        let all = healthy.chain([("degraded", 1, 1), ("down", 0, 1), (&long, 0, 1)]);
        let counts = |(name, passing, critical): (&str, usize, usize)| ServiceCounts {
            name: name.to_owned(),
            passing,
            warning: 0,
            critical,
            maintenance: 1,
        };
        let gauges = ServiceGauges::new(all.map(counts).collect());
        assert_eq!((gauges.omitted().1, gauges.instances().count()), (3.0, 4 * SERVICES_MAX));
        let mut names: Vec<_> = gauges.instances().map(|([(_, name), _], _)| name).collect();
        names.dedup();
        assert_eq!(names, ["api", "degraded", "down"]);
    }
}
