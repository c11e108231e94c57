//! The command `rtt`: estimates a round-trip time from network coordinates.

use serde_json::Value;
use shared_api::coordinate::{Coordinate, CoordinateEntry, DatacenterCoordinates};
use shared_client::Client;
use shared_go::flags::{Flag, Kind};

use super::{Call, Command, Output, Target, failure};

pub(super) const RTT: Command = Command {
    path: "rtt",
    synopsis: "Estimates the round trip time between nodes",
    arguments: "[options] node1 [node2]",
    description: "  Estimates the round-trip time between two nodes from their network\n  \
            coordinates. The default for the second node is that of the agent. Use node\n  \
            names as the command members prints them, not addresses.\n\n  \
            With -wan, use names of the form node.datacenter.",
    flags: &[Flag::new("wan", Kind::Bool, "Use WAN coordinates instead of LAN coordinates.")],
    target: Target::Agent,
    run: |call| Box::pin(async move { Output::from_result(rtt(call).await) }),
};

async fn rtt(call: &Call) -> Result<Output, Output> {
    let (first, second) = match call.flags.rest() {
        [one] => (one, None),
        [one, two] => (one, Some(two)),
        _ => {
            return Err(Output::failure(format!("One or two node names must be specified\n\n{}", call.help())));
        }
    };
    let client = call.client()?;
    let wan = call.flags.is_on("wan");
    let second = match second {
        Some(second) => second.clone(),
        None => own_node(&client, wan).await?,
    };
    let found = if wan {
        wan_coordinates(&client, first, &second).await?
    } else {
        lan_coordinates(&client, first, &second).await?
    };
    let missing = |name: &str| Output::failure(format!("Could not find a coordinate for node {name:?}"));
    let (here, there) = match found {
        (Some(here), Some(there)) => (here, there),
        // Consul: in the WAN pool, the error always names the first node, whichever coordinate is missing.
        (Some(_), None) if !wan => return Err(missing(&second)),
        _ => return Err(missing(first)),
    };
    let milliseconds = here.distance_to(&there) * 1000.0;
    let source = if wan { "WAN" } else { "LAN" };
    Ok(Output::success(format!(
        "Estimated {first} <-> {second} rtt: {milliseconds:.3} ms (using {source} coordinates)\n"
    )))
}

/// The name of the agent's node.
async fn own_node(client: &Client, wan: bool) -> Result<String, Output> {
    let answer: Value = client.get("/v1/agent/self").json().await.map_err(failure("Unable to look up agent info"))?;
    let text = |name: &str| answer["Config"][name].as_str().unwrap_or_default().to_owned();
    let node = text("NodeName");
    Ok(if wan { format!("{node}.{}", text("Datacenter")) } else { node })
}

type Coordinates = (Option<Coordinate>, Option<Coordinate>);

async fn lan_coordinates(client: &Client, first: &str, second: &str) -> Result<Coordinates, Output> {
    let request = client.get("/v1/coordinate/nodes");
    let entries: Vec<CoordinateEntry> = request.json().await.map_err(failure("Error getting coordinates"))?;
    let coordinate =
        |name: &str| entries.iter().find(|entry| entry.node.eq_ignore_ascii_case(name)).map(|entry| entry.coord);
    Ok((coordinate(first), coordinate(second)))
}

async fn wan_coordinates(client: &Client, first: &str, second: &str) -> Result<Coordinates, Output> {
    let (Some(first), Some(second)) = (split(first), split(second)) else {
        return Err(Output::failure("Node names must be specified as <node name>.<datacenter> with -wan"));
    };
    let request = client.get("/v1/coordinate/datacenters");
    let all: Vec<DatacenterCoordinates> = request.json().await.map_err(failure("Error getting coordinates"))?;
    let coordinate = |(node, datacenter): (&str, &str)| {
        let in_datacenter = all.iter().filter(|entry| entry.datacenter == datacenter);
        in_datacenter
            .flat_map(|entry| &entry.coordinates)
            .find(|entry| entry.node.eq_ignore_ascii_case(node))
            .map(|entry| entry.coord)
    };
    Ok((coordinate(first), coordinate(second)))
}

/// Splits `node.datacenter`, which must have exactly one dot.
fn split(name: &str) -> Option<(&str, &str)> {
    name.split_once('.').filter(|(_, datacenter)| !datacenter.contains('.'))
}
