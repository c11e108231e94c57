//! The command `troubleshoot ports`. Consul's other commands of this group are for Envoy.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use shared_go::flags::{Flag, Kind};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{Call, Command, Entry, Group, Output, Target};

pub(super) const GROUP: Group = Group {
    path: "troubleshoot",
    synopsis: "Tests whether the ports of an agent are open",
    arguments: "[options]",
    description: "  Tests whether the ports of an agent are open.",
    commands: &[Entry::Command(&PORTS)],
};

const PORTS: Command = Command {
    path: "troubleshoot ports",
    synopsis: "Connects to the TCP ports of a host",
    arguments: "[options]",
    description: "  Connects to each port and prints whether it is open. A closed port does not\n  change the exit code.",
    flags: &[
        Flag::new("host", Kind::String, "Name or IP address. The default is the host of CONSUL_HTTP_ADDR."),
        Flag::new("ports", Kind::String, "Ports, with commas. The default is all ports of an agent."),
    ],
    target: Target::Offline,
    run: |call| Box::pin(async move { Output::from_result(ports(call).await) }),
};

const AGENT_PORTS: &str = "8300,8301,8302,8500,8501,8502,8503,8600";
/// The time limit for connecting to a port, as in Consul's command.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(5);
const CONNECTIONS_MAX: usize = 16;

async fn ports(call: &Call) -> Result<Output, Output> {
    let given = |flag| call.flags.given_text(flag).filter(|text| !text.is_empty());
    let address =
        shared_client::Settings::from_environment().map_err(|error| Output::failure(error.to_string()))?.address;
    let address = shared_go::url::with_brackets(&address);
    let host = host_of(given("host").unwrap_or(&address));
    if host.is_empty() {
        return Err(Output::failure("Missing required '-host' flag"));
    }
    let parse = |text: &str| text.trim().parse().map_err(|_| Output::failure(format!("-ports: {text:?} is no port")));
    let ports: Vec<u16> = given("ports").unwrap_or(AGENT_PORTS).split(',').map(parse).collect::<Result<_, _>>()?;
    let lines = stream::iter(ports).map(|port| probe(host, port)).buffered(CONNECTIONS_MAX);
    Ok(Output::success(lines.collect::<String>().await))
}

async fn probe(host: &str, port: u16) -> String {
    let state = match timeout(CONNECT_TIME_MAX, TcpStream::connect((host, port))).await {
        Ok(Ok(_)) => "open",
        _ => "closed, unreachable, or the connection timed out",
    };
    format!("TCP: Port {port} on {host} is {state}.\n")
}

/// The host of an address that may have a scheme, a port and a path.
fn host_of(address: &str) -> &str {
    let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
    shared_client::without_port(rest.split('/').next().unwrap_or(rest))
}
