//! PURE: Consul's metrics that are computed from others, so that a request records only one.

use std::collections::BTreeMap;

use super::{Kind, Series, Snapshot, Summary};

/// The HTTP endpoints for which Consul also has a `consul.client.api` counter: the name of the endpoint's latency
/// metric, and that of the counter.
const CLIENT_API_COUNTERS: [(&str, &str); 8] = [
    ("consul.http.GET.v1.catalog.datacenters", "consul.client.api.catalog_datacenters"),
    ("consul.http.GET.v1.catalog.node._", "consul.client.api.catalog_node_services"),
    ("consul.http.GET.v1.catalog.nodes", "consul.client.api.catalog_nodes"),
    ("consul.http.GET.v1.catalog.service._", "consul.client.api.catalog_service_nodes"),
    ("consul.http.GET.v1.catalog.services", "consul.client.api.catalog_services"),
    ("consul.http.GET.v1.catalog.node-services._", "consul.client.api.catalog_node_service_list"),
    ("consul.http.PUT.v1.catalog.deregister", "consul.client.api.catalog_deregister"),
    ("consul.http.PUT.v1.catalog.register", "consul.client.api.catalog_register"),
];

/// Latency metrics of the reads that `consul.rpc.query` counts.
const STORE_READS: [&str; 4] =
    ["consul.http.GET.v1.catalog.", "consul.http.GET.v1.health.", "consul.http.GET.v1.kv.", "consul.dns."];

const SYNC: &str = "quorate.raft.sync";

/// The name and role of this agent, on which its derived metrics depend.
#[derive(Clone, Debug, Default)]
pub struct Role {
    pub node_name: String,
    pub is_server: bool,
    pub is_leader: bool,
}

impl Role {
    /// Adds the label `node` to the DNS and client API metrics, as Consul does.
    pub(super) fn add_labels(&self, series: &mut Series) {
        if series.name.starts_with("consul.dns.") || series.name.starts_with("consul.client.api.") {
            series.labels.insert("node".to_owned(), self.node_name.clone());
        }
    }

    /// Returns the metrics that are derived from the sample metric `name`. For each recorded value, a derived counter
    /// grows by one, and a derived sample gets the same value.
    pub(super) fn derived(&self, name: &str) -> Vec<(Series, Kind)> {
        let mut found = Vec::new();
        let mut add = |name: &str, kind| {
            let mut series = Series::named(name);
            self.add_labels(&mut series);
            found.push((series, kind));
        };
        if let Some((_, counter)) = CLIENT_API_COUNTERS.iter().find(|(endpoint, _)| *endpoint == name) {
            add(counter, Kind::Counter);
        }
        if self.is_server && STORE_READS.iter().any(|prefix| name.starts_with(prefix)) {
            add("consul.rpc.query", Kind::Counter);
        }
        if name == "consul.rpc.consistentRead" {
            add("consul.raft.verify_leader", Kind::Counter);
        }
        if name == SYNC {
            let leader = "consul.raft.leader.dispatchLog";
            add(if self.is_leader { leader } else { "consul.raft.rpc.appendEntries.storeLogs" }, Kind::Sample);
        }
        if let Some((method, path)) = name.strip_prefix("consul.http.").and_then(|rest| rest.split_once('.')) {
            // As in Consul, the label for a path that takes an argument ends in a single underscore, such as `v1_kv_`.
            let path = path.strip_suffix('_').unwrap_or(path).replace('.', "_");
            let labels = [("method".to_owned(), method.to_owned()), ("path".to_owned(), path)].into();
            found.push((Series { name: "consul.api.http".to_owned(), labels }, Kind::Sample));
        }
        found
    }
}

impl Snapshot {
    /// Adds the derived metrics to the snapshot, and the labels that Consul has on the recorded ones.
    pub fn complete(&mut self, role: &Role) {
        let mut counters = BTreeMap::<Series, Summary>::new();
        let mut samples = Vec::new();
        for (series, summary) in &mut self.samples {
            for (derived, kind) in role.derived(&series.name) {
                match kind {
                    Kind::Counter => {
                        let counted = counters.entry(derived).or_default();
                        *counted = merge(counted, &to_counter(summary));
                    }
                    _ => samples.push((derived, *summary)),
                }
            }
            role.add_labels(series);
        }
        self.counters.extend(counters);
        self.samples.extend(samples);
    }
}

/// Converts a sample metric to a counter that was incremented for each value.
fn to_counter(summary: &Summary) -> Summary {
    let Summary { count, total_count, .. } = *summary;
    let sum = count as f64;
    let one = f64::from(u8::from(count > 0));
    Summary {
        count,
        sum,
        min: one,
        max: one,
        squares: sum,
        total_count,
        total_sum: total_count as f64,
        quantiles: None,
    }
}

fn merge(a: &Summary, b: &Summary) -> Summary {
    Summary {
        count: a.count + b.count,
        sum: a.sum + b.sum,
        min: a.min.max(b.min),
        max: a.max.max(b.max),
        squares: a.squares + b.squares,
        total_count: a.total_count + b.total_count,
        total_sum: a.total_sum + b.total_sum,
        quantiles: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_counted_under_consuls_second_names() {
        let summary = |count| Summary { count, total_count: 2 * count, sum: 7.5, total_sum: 9.5, ..Summary::default() };
        let samples = [
            ("consul.dns.domain_query", 1),
            ("consul.http.GET.v1.agent.self", 100),
            ("consul.http.GET.v1.catalog.nodes", 10),
            (SYNC, 3),
        ];
        let samples = samples.map(|(name, count)| (Series::named(name), summary(count))).to_vec();
        let mut snapshot = Snapshot { samples, ..Snapshot::default() };
        snapshot.complete(&Role { node_name: "a".to_owned(), is_server: true, is_leader: true });
        let found: Vec<_> =
            snapshot.counters.iter().map(|(series, sum)| (&*series.name, series.labels.len(), sum.total_sum)).collect();
        assert_eq!(found, [("consul.client.api.catalog_nodes", 1, 20.0), ("consul.rpc.query", 0, 22.0)]);
        assert_eq!(snapshot.samples[0].0.labels["node"], "a");
        let derived: Vec<_> = snapshot.samples[4..].iter().map(|(series, _)| &*series.name).collect();
        assert_eq!(derived, ["consul.api.http", "consul.api.http", "consul.raft.leader.dispatchLog"]);
    }
}
