//! Reads symptoms from an agent's log. Our agents have a buffer of it; HashiCorp's are followed for a few seconds.

use std::time::Duration;

use console_client::past_events;
use console_platform::clock;
use shared_client::Error;
use shared_cluster::diagnosis::{Symptoms, Trouble};
use shared_events::{Body, LogEvent};
use shared_time::WallTime;
use tokio::time::{Instant, timeout_at};

use super::AgentApi;

const LISTEN: Duration = Duration::from_secs(4);
/// The time after one failed probe, which may be chance: a small pool probes that member again by then.
const LISTEN_AGAIN: Duration = Duration::from_secs(9);
const BYTES_MAX: usize = 4 << 20;

/// `offset_us` is the agent's clock minus that of the console.
pub(super) async fn read(api: &AgentApi<'_>, offset_us: i64) -> Option<Symptoms> {
    // Both ways have the same time, whatever the requests before them have taken.
    let request = api.get(past_events::PATH).query("level", "info").within(LISTEN);
    let Some(events) = past_events::read(request, "log").await else {
        return listen(api).await;
    };
    let mut symptoms = Symptoms::default();
    for event in events {
        if let Body::Log(LogEvent::Line { message, .. }) = &event.body {
            symptoms.read_line(WallTime::from_micros(event.time.micros().saturating_sub(offset_us)), message);
        }
    }
    Some(symptoms)
}

async fn listen(api: &AgentApi<'_>) -> Option<Symptoms> {
    let log = api.or_gap("logs", "agent:read", follow(api).await)?;
    if log.len() >= BYTES_MAX {
        api.run.gaps.borrow_mut().add("logs", "only 4 MiB were read at", &api.node, "find out what fills the log");
    }
    Some(symptoms_in(&log, clock::now()))
}

async fn follow(api: &AgentApi<'_>) -> Result<Vec<u8>, Error> {
    let began = Instant::now();
    let mut log = Vec::new();
    let request = api.get("/v1/agent/monitor").query("loglevel", "info").streaming();
    // Consul: 1.8 sends the head of the response with the first line.
    let Ok(answer) = timeout_at(began + LISTEN, request.send()).await else { return Ok(log) };
    let mut answer = answer?;
    for end in [LISTEN, LISTEN_AGAIN] {
        while log.len() < BYTES_MAX
            && let Ok(Ok(Some(chunk))) = timeout_at(began + end, answer.chunk()).await
        {
            log.extend_from_slice(&chunk);
        }
        if symptoms_in(&log, clock::now()).of(Trouble::UdpBlocked).count() != 1 {
            break;
        }
    }
    Ok(log)
}

/// An entry is `TIME [LEVEL]  logger: message`. Further lines of a message are indented.
fn symptoms_in(log: &[u8], at: WallTime) -> Symptoms {
    let mut messages: Vec<String> = Vec::new();
    for line in String::from_utf8_lossy(log).lines() {
        match line.split_once("] ").filter(|_| line.starts_with(|c: char| c.is_ascii_digit())) {
            Some((_, message)) => messages.push(message.trim_start().to_owned()),
            None => messages.last_mut().into_iter().for_each(|message| message.extend(["\n", line])),
        }
    }
    let mut symptoms = Symptoms::default();
    messages.iter().for_each(|message| symptoms.read_line(at, message));
    symptoms
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_of_several_lines_is_one_symptom() {
        let error = "Failed to join 10.0.0.1: No installed keys could decrypt the message";
        for rest in [format!(" error=\"1 error occurred:\n\t* {error}\n\n\""), format!("\n  error=\n  | \t* {error}")] {
            let log = format!("2026-01-01T00:00:00Z [WARN]  agent: (LAN) couldn't join: number_of_nodes=0{rest}\n");
            let symptoms = symptoms_in(log.as_bytes(), WallTime::default());
            let texts: Vec<_> = symptoms.of(Trouble::GossipKey).map(|it| it.text.clone()).collect();
            assert_eq!(texts, [format!("(LAN) couldn't join: {error}")]);
        }
    }
}
