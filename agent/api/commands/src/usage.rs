//! The command `operator usage instances`.

use std::collections::BTreeMap;

use serde::Deserialize;
use shared_api::operator::ServiceUsage;
use shared_go::flags::{Flag, Kind};

use super::{Call, Command, Entry, Group, Output, Target, failure, table};

pub(super) const GROUP: Group = Group {
    path: "operator usage",
    synopsis: "Shows the size of the catalog",
    arguments: "[options]",
    description: "  Shows the size of the catalog.",
    commands: &[Entry::Command(&INSTANCES)],
};

const INSTANCES: Command = Command {
    path: "operator usage instances",
    synopsis: "Counts nodes, services and their instances",
    arguments: "[options]",
    description: "  Counts nodes, services and their instances.",
    flags: &[
        Flag::new("all-datacenters", Kind::Bool, "Count in all datacenters that the servers have a path to."),
        Flag::new("billable", Kind::Bool, "Show only the ordinary services."),
        Flag::new("connect", Kind::Bool, "Show only proxies, gateways and native services of the mesh."),
    ],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(instances(call).await) }),
};

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Usage {
    usage: BTreeMap<String, ServiceUsage>,
}

async fn instances(call: &Call) -> Result<Output, Output> {
    let is_billable = call.flags.is_on("billable");
    let is_connect = call.flags.is_on("connect");
    if is_billable && is_connect {
        return Err(Output::failure("Cannot specify both -billable and -connect flags"));
    }
    let client = call.client_or("Error initializing client")?;
    let is_global = call.flags.is_on("all-datacenters").then_some("true");
    let request = call.scoped(client.get("/v1/operator/usage")).query_some("global", is_global);
    let Usage { usage } = request.json().await.map_err(failure("Error fetching usage information"))?;
    let total = |count: fn(&ServiceUsage) -> usize| usage.values().map(count).sum::<usize>();
    let mut sections = Vec::new();
    if !is_connect {
        let mut text = format!("Billable Service Instances Total: {}\n", total(|it| it.billable_service_instances));
        for (datacenter, it) in &usage {
            text += &format!("{datacenter} Billable Service Instances: {}\n", it.billable_service_instances);
        }
        let counts = [total(|it| it.services), total(|it| it.service_instances)].map(|count| count.to_string());
        let services = table::columns(&[table::row(["Services", "Service instances"]), counts]);
        sections.extend([text, format!("Billable Services\n{services}"), format!("Nodes: {}\n", total(|it| it.nodes))]);
    }
    if !is_billable {
        let mut kinds = BTreeMap::<&str, usize>::new();
        for (kind, count) in usage.values().flat_map(|it| &it.connect_service_instances) {
            *kinds.entry(kind).or_default() += count;
        }
        let mut rows = vec![table::row(["Type", "Service instances"])];
        rows.extend(kinds.iter().map(|(kind, count)| table::row([kind, &count.to_string()])));
        sections.push(format!("Connect Services\n{}", table::columns(&rows)));
    }
    Ok(Output::success(sections.join("\n")))
}
