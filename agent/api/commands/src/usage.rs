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
    let is_global = call.flags.is_on("all-datacenters");
    let request = call.scoped(client.get("/v1/operator/usage")).query_some("global", is_global.then_some("true"));
    let Usage { usage } = request.json().await.map_err(failure("Error fetching usage information"))?;
    let total = |count: fn(&ServiceUsage) -> usize| usage.values().map(count).sum::<usize>();
    let mut sections = Vec::new();
    if !is_connect {
        let mut text = format!("Billable Service Instances Total: {}\n", total(|it| it.billable_service_instances));
        for (datacenter, it) in &usage {
            text += &format!("{datacenter} Billable Service Instances: {}\n", it.billable_service_instances);
        }
        let mut services = vec![table::row(["Datacenter", "Services", "Service instances"])];
        let mut nodes = vec![table::row(["Datacenter", "Count"])];
        for (datacenter, it) in &usage {
            services.push([datacenter.clone(), it.services.to_string(), it.billable_service_instances.to_string()]);
            nodes.push([datacenter.clone(), it.nodes.to_string()]);
        }
        let totals = [total(|it| it.services), total(|it| it.billable_service_instances)].map(|sum| sum.to_string());
        nodes.extend([table::row(["", ""]), table::row(["Total", &total(|it| it.nodes).to_string()])]);
        sections.push(text);
        sections.push(format!("Billable Services\n{}", counts(services, totals, is_global)));
        sections.push(format!("Nodes\n{}", table::columns(&nodes)));
    }
    if !is_billable {
        let mut rows = vec![table::row(["Datacenter", "Type", "Service instances"])];
        for (datacenter, it) in &usage {
            let kinds = it.connect_service_instances.iter();
            rows.extend(kinds.map(|(kind, count)| table::row([datacenter, kind, &count.to_string()])));
        }
        let totals = [String::new(), total(|it| it.connect_service_instances.values().sum()).to_string()];
        sections.push(format!("Connect Services\n{}", counts(rows, totals, is_global)));
    }
    Ok(Output::success(sections.join("\n")))
}

/// Formats a table of counts. The datacenter column and the totals are included only if `is_global`.
fn counts(mut rows: Vec<[String; 3]>, [first, second]: [String; 2], is_global: bool) -> String {
    if !is_global {
        return table::columns(&rows.into_iter().map(|[_, rest @ ..]| rest).collect::<Vec<_>>());
    }
    rows.extend([table::row([""; 3]), ["Total".to_owned(), first, second]]);
    table::columns(&rows)
}
