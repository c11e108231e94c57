//! The demo's rollout: the instances of one service get a new version, one after the other. None of them fails.

use std::net::SocketAddr;
use std::time::Duration;

use color_eyre::eyre::Result;
use console_platform::executor::Executor;
use serde_json::json;
use shared_client::{Client, Settings};

const SERVICE: &str = "checkout";
const INSTANCES: u16 = 15;
const OLD_VERSION: &str = "2.4.0";
const NEW_VERSION: &str = "2.4.1";
/// The time for each instance. The rollout takes five minutes, so that it outlasts the guide.
const STEP: Duration = Duration::from_secs(20);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Spreads the instances over the agents at these addresses, and upgrades them. The rollout waits at a node that is
/// down, so this may block until the demo ends.
pub(super) fn run(agents: &[String], health_endpoint: SocketAddr) -> Result<()> {
    let executor = Executor::new()?;
    let client = |address: &String| Client::new(&Settings { address: address.clone(), ..Settings::default() });
    let clients = agents.iter().map(client).collect::<Result<Vec<_>, _>>()?;
    for (version, pause) in [(OLD_VERSION, Duration::ZERO), (NEW_VERSION, STEP)] {
        for (number, client) in (1..=INSTANCES).zip(clients.iter().cycle()) {
            let http = format!("http://{health_endpoint}/{SERVICE}");
            let instance = json!({
                "ID": format!("{SERVICE}-{number}"),
                "Name": SERVICE,
                "Port": 7000 + number,
                "Meta": {"team": "storefront", "version": version},
                "Check": {"Name": "health", "HTTP": http, "Interval": "30s", "Status": "passing"},
            });
            while executor.block_on(client.put("/v1/agent/service/register").json_body(&instance).send()).is_err() {
                std::thread::sleep(RETRY_INTERVAL);
            }
            std::thread::sleep(pause);
        }
    }
    Ok(())
}
