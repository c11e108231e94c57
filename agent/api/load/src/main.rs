//! `agent-load COUNT SERVER:PORT…` reads the name of a step from each line of its input, and answers with a line of
//! JSON.

use std::io::{self, Write};
use std::time::Duration;

use agent_load::{StepResult, Swarm};
use serde_json::json;

/// The time limit of a step. It is long because Consul takes seven minutes to register 10,000 clients on two cores.
const STEP_TIME_MAX: Duration = Duration::from_secs(600);
const LARGE_INSTANCES: u32 = 1_000;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[tokio::main(flavor = "current_thread")]
async fn main() -> io::Result<()> {
    let mut arguments = std::env::args().skip(1);
    let count = arguments.next().and_then(|count| count.parse().ok()).filter(|count| (3..=60_000).contains(count));
    let servers: Option<Vec<_>> = arguments.map(|server| server.parse().ok()).collect();
    let (Some(count), Some(servers)) = (count, servers.filter(|all| !all.is_empty())) else {
        return Err(io::Error::other("usage: agent-load COUNT SERVER:PORT…, for 3 to 60,000 clients"));
    };
    let mut swarm = Swarm::new(count, servers, 1.0, STEP_TIME_MAX);
    while let Some(step) = tokio::task::spawn_blocking(|| io::stdin().lines().next()).await?.transpose()? {
        let result = match step.as_str() {
            "register" => swarm.register().await,
            "watch" => swarm.watch().await,
            "subscribe" => swarm.subscribe().await,
            "view" => swarm.view(LARGE_INSTANCES).await,
            "poll" => swarm.poll(LARGE_INSTANCES).await,
            "change" => swarm.change().await,
            "fail" => swarm.flap("critical").await,
            "pass" => swarm.flap("passing").await,
            "reconnect" => {
                swarm.begin();
                swarm.until_watching().await
            }
            other => return Err(io::Error::other(format!("unknown step {other:?}"))),
        };
        let reply = match result {
            Ok(StepResult { last, failures }) => {
                json!({"last_s": last.as_secs_f64(), "failures": failures})
            }
            Err(error) => json!({"error": error.to_string()}),
        };
        writeln!(io::stdout(), "{reply}")?;
    }
    Ok(())
}
