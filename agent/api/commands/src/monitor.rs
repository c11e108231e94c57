//! The command `monitor`: streams the agent's log. The only command that prints while it runs.

use shared_go::flags::{Flag, Kind};

use super::{Call, Command, Output, Target, print};

pub(super) const MONITOR: Command = Command {
    path: "monitor",
    synopsis: "Streams the agent's log",
    arguments: "[options]",
    description: "  Prints the log of a running agent until interrupted. The level is independent\n  of that of the agent.",
    flags: &[
        Flag::new("log-json", Kind::Bool, "Print each line as a JSON object."),
        Flag::new("log-level", Kind::String, "Lowest level to print: trace, debug, info, warn or err."),
    ],
    target: Target::Agent,
    run: |call| Box::pin(async move { Output::from_result(monitor(call).await) }),
};

async fn monitor(call: &Call) -> Result<Output, Output> {
    let client = call.client()?;
    let level = match call.flags.text("log-level") {
        "" => "INFO",
        level => level,
    };
    let mut request = client.get("/v1/agent/monitor").query("loglevel", level).streaming();
    let mut context = "Error starting monitor";
    if call.flags.is_on("log-json") {
        request = request.query("logjson", "true");
        context = "Error starting JSON monitor";
    }
    let mut stream = request.send().await.map_err(super::failure(context))?;
    let mut interrupted = std::pin::pin!(tokio::signal::ctrl_c());
    loop {
        tokio::select! {
            _ = &mut interrupted => return Ok(Output::default()),
            chunk = stream.chunk() => match chunk {
                Ok(Some(chunk)) => if print(&chunk).is_err() {
                    // Printing fails when the reader of standard output has closed the pipe, which ends the command
                    // normally.
                    return Ok(Output::default());
                },
                Ok(None) | Err(_) => return Err(Output::failure(
                    "\nRemote side output the monitor! This usually means that the\nremote side has exited or crashed.",
                )),
            },
        }
    }
}
