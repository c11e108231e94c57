//! The command group `operator` and its Raft commands. The modules `autopilot` and `usage` have its other commands.

use shared_api::operator::RaftConfiguration;
use shared_go::flags::{Flag, Kind};

use super::{Call, Command, Entry, Group, Output, Target, failure, table};

pub(super) const GROUP: Group = Group {
    path: "operator",
    synopsis: "Tools for cluster operators",
    arguments: "[options]",
    description: "  Tools for cluster operators.",
    commands: &[Entry::Group(&super::autopilot::GROUP), Entry::Group(&RAFT), Entry::Group(&super::usage::GROUP)],
};

const RAFT: Group = Group {
    path: "operator raft",
    synopsis: "Manages the Raft servers",
    arguments: "[options]",
    description: "  Shows and changes the Raft configuration.",
    commands: &[Entry::Command(&LIST_PEERS), Entry::Command(&REMOVE_PEER), Entry::Command(&TRANSFER_LEADER)],
};

const LIST_PEERS: Command = Command {
    path: "operator raft list-peers",
    synopsis: "Shows the servers in the Raft configuration",
    arguments: "[options]",
    description: "  Shows the servers in the Raft configuration, with the leader and the voters.",
    flags: &[],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(list_peers(call).await) }),
};

const REMOVE_PEER: Command = Command {
    path: "operator raft remove-peer",
    synopsis: "Removes a server from the Raft configuration",
    arguments: "[options]",
    description: "  Removes a dead server from the Raft configuration. A server that is still\n  running is added again; make it leave instead.",
    flags: &[
        Flag::new("address", Kind::String, "IP:port of the server to remove.").value("ip:port"),
        Flag::new("id", Kind::String, "ID of the server to remove."),
    ],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(remove_peer(call).await) }),
};

const TRANSFER_LEADER: Command = Command {
    path: "operator raft transfer-leader",
    synopsis: "Transfers the leadership to another server",
    arguments: "[options]",
    description: "  Transfers the leadership to the voter with the given ID. The default is the\n  voter with the most recent log.",
    flags: &[Flag::new("id", Kind::String, "ID of the new leader.")],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(transfer_leader(call).await) }),
};

async fn remove_peer(call: &Call) -> Result<Output, Output> {
    let address = call.flags.text("address");
    let id = call.flags.text("id");
    let (name, value) = match (address.is_empty(), id.is_empty()) {
        (false, true) => ("address", address),
        (true, false) => ("id", id),
        (true, true) => {
            return Err(Output::failure("Error removing peer: an address or id is required for the peer to remove"));
        }
        (false, false) => return Err(Output::failure("Error removing peer: cannot give both an address and id")),
    };
    let client = call.client_or("Error initializing client")?;
    let request = call.scoped(client.delete("/v1/operator/raft/peer").query(name, value));
    request.send().await.map_err(failure("Error removing peer"))?;
    Ok(Output::success(format!("Removed peer with {name} \"{value}\"\n")))
}

async fn transfer_leader(call: &Call) -> Result<Output, Output> {
    let client = call.client_or("Error initializing client")?;
    let mut request = call.scoped(client.post("/v1/operator/raft/transfer-leader"));
    if let Some(id) = call.flags.given_text("id").filter(|id| !id.is_empty()) {
        request = request.query("id", id);
    }
    request.send().await.map_err(failure("Error transferring leadership"))?;
    Ok(Output::success("Success\n"))
}

async fn list_peers(call: &Call) -> Result<Output, Output> {
    let client = call.client_or("Error initializing client")?;
    let request = call.scoped(client.get("/v1/operator/raft/configuration"));
    let context = "Error getting peers: Failed to retrieve raft configuration";
    let configuration: RaftConfiguration = request.json().await.map_err(failure(context))?;
    let heads = ["Node", "ID", "Address", "State", "Voter", "RaftProtocol", "Commit Index", "Trails Leader By"];
    let mut rows = vec![table::row(heads)];
    let of_leader = configuration.servers.iter().find(|server| server.leader).map_or(0, |server| server.last_index);
    for server in &configuration.servers {
        let state = if server.leader { "leader" } else { "follower" };
        let protocol = if server.protocol_version.is_empty() { "<=1" } else { &server.protocol_version };
        let voter = server.voter.to_string();
        let index = server.last_index.to_string();
        let trails = match of_leader.saturating_sub(server.last_index) {
            _ if server.leader || of_leader == 0 => "-".to_owned(),
            1 => "1 commit".to_owned(),
            count => format!("{count} commits"),
        };
        rows.push(table::row([&server.node, &server.id, &server.address, state, &voter, protocol, &index, &trails]));
    }
    Ok(Output::success(table::columns(&rows)))
}
