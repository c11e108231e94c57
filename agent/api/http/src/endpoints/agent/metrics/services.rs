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
    let store = server.store();
    let counting =
        || gauges(store.instance_counts(&ReadFilter::new(&token)).into_iter().map(ServiceCounts::of).collect());
    Ok(bulk::run(store.weight_of_topic(&Topic::Services), counting).await)
}

/// Returns the series in their order, which spares the caller most of its sorting.
fn gauges(mut services: Vec<ServiceCounts>) -> Vec<(Series, f64)> {
    let total = services.len();
    services.retain(|service| service.name.len() <= NAME_BYTES_MAX);
    services.sort_by_key(ServiceCounts::rank);
    services.truncate(SERVICES_MAX);
    services.sort_by(|one, other| one.name.cmp(&other.name));
    let omitted = total - services.len();
    let mut gauges = Vec::new();
    for ServiceCounts { name, passing, warning, critical, maintenance } in services {
        let counts = [("critical", critical), ("maintenance", maintenance), ("passing", passing), ("warning", warning)];
        for (status, count) in counts {
            let labels = [("service_name", &*name), ("status", status)];
            let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
            gauges.push((Series { name: "quorate.service.instances".to_owned(), labels }, count as f64));
        }
    }
    gauges.push((Series::named("quorate.service.omitted"), omitted as f64));
    gauges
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
        let mut gauges = gauges(all.map(counts).collect());
        assert_eq!(gauges.pop(), Some((Series::named("quorate.service.omitted"), 3.0)));
        assert_eq!(gauges.len(), 4 * SERVICES_MAX);
        let mut names: Vec<_> = gauges.iter().map(|(series, _)| &series.labels["service_name"]).collect();
        names.dedup();
        assert_eq!(names, ["api", "degraded", "down"]);
    }
}
