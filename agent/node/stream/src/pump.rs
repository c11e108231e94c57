//! Receives events from the other modules (gossip, Raft, local registrations, logs), adds the wall time and publishes
//! them on the bus. The agent starts one pump.

use std::sync::Arc;

use agent_raft::Notice;
use agent_runtime::clock;
use agent_telemetry::logs::{LogLine, Logs, Subscription};
use shared_events::{AgentEvent, Body, LogEvent, MemberEvent, UserEvent};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::bus::Bus;
use super::consul_counters::ConsulCounters;

/// The channels that events arrive on. Closed channels are ignored.
pub struct Sources {
    pub members: mpsc::Receiver<MemberEvent>,
    pub raft: mpsc::Receiver<Notice>,
    pub agent: mpsc::Receiver<AgentEvent>,
    pub user: mpsc::Receiver<UserEvent>,
    /// Events of services and checks.
    pub local: mpsc::Receiver<Body>,
    pub logs: Logs,
}

/// Publishes events until the token is cancelled, then drains the queues.
pub async fn run(bus: Bus, mut sources: Sources, end: CancellationToken) {
    let mut lines = sources.logs.subscribe(bus.log_level());
    let mut counters = ConsulCounters::new(bus.node());
    let mut publish = |body| {
        let at = clock::wall();
        counters.record(at, &body);
        bus.publish(at, body);
    };
    loop {
        tokio::select! {
            biased;
            Some(notice) = sources.raft.recv() => publish(from_raft(notice)),
            Some(event) = sources.members.recv() => publish(Body::Member(event)),
            Some(event) = sources.agent.recv() => {
                let is_last = matches!(event, AgentEvent::Stopping { .. });
                publish(Body::Agent(event));
                if is_last {
                    // At shutdown the agent waits for this channel to close before it closes the event streams.
                    sources.agent.close();
                }
            }
            Some(event) = sources.user.recv() => publish(Body::User(event)),
            Some(body) = sources.local.recv() => publish(body),
            () = bus.log_level_changed() => lines.set_level(bus.log_level()),
            Some(line) = lines.next() => publish_line(&bus, &lines, &line),
            () = end.cancelled() => break,
        }
    }
    while let Ok(notice) = sources.raft.try_recv() {
        publish(from_raft(notice));
    }
    while let Ok(event) = sources.members.try_recv() {
        publish(Body::Member(event));
    }
    while let Ok(event) = sources.user.try_recv() {
        publish(Body::User(event));
    }
    while let Ok(body) = sources.local.try_recv() {
        publish(body);
    }
    while let Ok(event) = sources.agent.try_recv() {
        publish(Body::Agent(event));
    }
}

fn from_raft(notice: Notice) -> Body {
    match notice {
        Notice::Raft(event) => Body::Raft(event),
        Notice::Election(event) => Body::Election(event),
        Notice::Replication(event) => Body::Replication(event),
    }
}

fn publish_line(bus: &Bus, lines: &Subscription, line: &Arc<LogLine>) {
    let dropped = lines.dropped();
    if dropped > 0 {
        let message = format!("event stream dropped {dropped} log lines");
        let warning = LogEvent::Line { level: shared_events::Level::Warn, logger: "agent.events".to_owned(), message };
        bus.publish(clock::wall(), Body::Log(warning));
    }
    let event = LogEvent::Line { level: line.level, logger: line.logger.clone(), message: line.message.clone() };
    bus.publish(line.at, Body::Log(event));
}
