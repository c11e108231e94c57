//! The commands `members`, `join` and `force-leave`.

use std::collections::BTreeMap;

use agent_filter::regex;
use shared_api::agent::AgentMember;
use shared_api::query;
use shared_go::addr;
use shared_go::flags::{Flag, Kind};

use super::{Call, Command, Output, Target, failure, format, table};

pub(super) const MEMBERS: Command = Command {
    path: "members",
    synopsis: "Lists the members of the cluster",
    arguments: "[options]",
    description: "  Lists the members of the gossip pool as the agent sees them.",
    flags: &[
        Flag::new("detailed", Kind::Bool, "Show the tags of each member."),
        Flag::new("filter", Kind::String, "Show only members that match this filter expression."),
        format::FLAG,
        Flag::new("segment", Kind::String, "No effect: network segments are not supported.").default("_all"),
        Flag::new("status", Kind::String, "Show only members whose status matches this regular expression.")
            .default(".*"),
        Flag::new("wan", Kind::Bool, "Show the WAN pool instead of the LAN pool."),
    ],
    target: Target::Agent,
    run: |call| Box::pin(async move { Output::from_result(members(call).await) }),
};

pub(super) const JOIN: Command = Command {
    path: "join",
    synopsis: "Makes the agent join a cluster",
    arguments: "[options] address ...",
    description: "  Makes a running agent join a cluster through the members at the given\n  addresses.",
    flags: &[Flag::new("wan", Kind::Bool, "Join the WAN pool instead of the LAN pool.")],
    target: Target::Agent,
    run: |call| Box::pin(async move { Output::from_result(join(call).await) }),
};

pub(super) const FORCE_LEAVE: Command = Command {
    path: "force-leave",
    synopsis: "Forces a member to enter the \"left\" state",
    arguments: "[options] name",
    description: "  Marks a failed member as left, so that other members stop trying to reach it.\n  \
            A member that is still alive joins again.",
    flags: &[
        Flag::new("prune", Kind::Bool, "Also remove it from the list of members."),
        Flag::new("wan", Kind::Bool, "It is a member of the WAN pool."),
    ],
    target: Target::Agent,
    run: |call| Box::pin(async move { Output::from_result(force_leave(call).await) }),
};

async fn members(call: &Call) -> Result<Output, Output> {
    let status = regex::compile(call.flags.text("status"))
        .map_err(|reason| Output::failure(format!("Failed to compile status regexp: {reason}")))?;
    let is_json = format::is_json(call)?;
    let client = call.client()?;
    let wan = call.flags.is_on("wan").then_some("1");
    let request = client.get("/v1/agent/members").query("segment", call.flags.text("segment")).query_some("wan", wan);
    let request = request.query_some("filter", call.flags.given_text("filter"));
    let mut members: Vec<AgentMember> = request.json().await.map_err(failure("Error retrieving members"))?;
    members.retain(|member| status.is_match(status_name(member.status)));
    if members.is_empty() {
        return Err(Output { code: 2, ..Output::default() });
    }
    for member in &mut members {
        member.tags.entry("ap".to_owned()).or_insert_with(|| "default".to_owned());
        let segment = member.tags.entry("segment".to_owned()).or_default();
        if segment.is_empty() {
            *segment = "<default>".to_owned();
        }
        if member.tags.get("role").is_some_and(|role| role == "consul") {
            member.tags.insert("segment".to_owned(), "<all>".to_owned());
        }
    }
    members.sort_by(|a, b| (&a.tags["segment"], &a.name).cmp(&(&b.tags["segment"], &b.name)));
    if is_json {
        return format::json(&members);
    }
    Ok(Output::success(if call.flags.is_on("detailed") { detailed(&members) } else { summary(&members) }))
}

/// The name of a Serf status code.
fn status_name(status: u8) -> &'static str {
    match status {
        1 => "alive",
        2 => "leaving",
        3 => "left",
        4 => "failed",
        _ => "none",
    }
}

fn summary(members: &[AgentMember]) -> String {
    let mut rows =
        vec![table::row(["Node", "Address", "Status", "Type", "Build", "Protocol", "DC", "Partition", "Segment"])];
    for member in members {
        let tag = |name: &str| member.tags.get(name).map_or("", String::as_str);
        let kind = match tag("role") {
            "node" => "client",
            "consul" => "server",
            _ => "unknown",
        };
        let address = addr::host_port(&member.addr, member.port);
        let status = status_name(member.status);
        let build = match tag("build") {
            "" => "< 0.3",
            build => build.split(':').next().unwrap_or(build),
        };
        rows.push(match kind {
            "unknown" => table::row([&member.name, &address, status, kind, "", "", "", "", ""]),
            _ => table::row([
                &member.name,
                &address,
                status,
                kind,
                build,
                tag("vsn"),
                tag("dc"),
                tag("ap"),
                tag("segment"),
            ]),
        });
    }
    table::columns(&rows)
}

fn detailed(members: &[AgentMember]) -> String {
    let mut rows = vec![table::row(["Node", "Address", "Status", "Tags"])];
    for member in members {
        let address = addr::host_port(&member.addr, member.port);
        rows.push(table::row([&member.name, &address, status_name(member.status), &pairs(&member.tags, ",")]));
    }
    table::columns(&rows)
}

/// Formats a map as `key=value`, sorted by key.
pub(super) fn pairs(map: &BTreeMap<String, String>, separator: &str) -> String {
    map.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(separator)
}

async fn join(call: &Call) -> Result<Output, Output> {
    let addresses = call.flags.rest();
    if addresses.is_empty() {
        return Err(Output::failure(format!("At least one address to join must be specified.\n\n{}", call.help())));
    }
    let client = call.client()?;
    let mut output = Output::default();
    let mut joined = 0;
    for address in addresses {
        let wan = call.flags.is_on("wan").then_some("1");
        match client.put(&format!("/v1/agent/join/{address}")).query_some("wan", wan).send().await {
            Ok(_) => joined += 1,
            Err(error) => output.stderr += &format!("Error joining address '{address}': {error}\n"),
        }
    }
    if joined == 0 {
        output.stderr += "Failed to join any nodes.\n";
        output.code = 1;
    } else {
        output.stdout = format!("Successfully joined cluster by contacting {joined} nodes.\n").into();
    }
    Ok(output)
}

async fn force_leave(call: &Call) -> Result<Output, Output> {
    let [name] = call.flags.rest() else {
        return Err(Output::failure(format!(
            "A single node name must be specified to force leave.\n\n{}",
            call.help()
        )));
    };
    let client = call.client()?;
    let prune = call.flags.is_on("prune").then_some("1");
    let request = client.put(&format!("/v1/agent/force-leave/{name}")).query_some("prune", prune);
    let request = request.query_some("wan", call.flags.is_on("wan").then_some("1"));
    let response = request.send().await.map_err(failure("Error force leaving"))?;
    Ok(response.header(query::WARNING).map_or_else(Output::default, |warning| Output::notice(format!("{warning}\n"))))
}
