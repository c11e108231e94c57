//! Reads the Raft state and the elections of a server while another agent is in use: only a server itself knows
//! its leader and its votes.
//!
//! Quorate agents report elections in their event stream. Of HashiCorp's agents the log is read, and their own Raft
//! state is polled.

use std::convert::Infallible;
use std::time::Duration;

use console_ui::messages::connection::{AgentKind, ConnectionError, ConnectionState};
use console_ui::messages::polled::Polled;
use serde_json::Value;
use shared_api::address;

use super::agent_session::AgentSession;
use super::event_stream::{self, PING_TIMEOUT, StreamPosition, is_event_stream};
use super::{detect, metrics, monitor, poll};
use crate::base::agent_self::{parse_identity, parse_raft_stats};
use crate::base::request_error::{self, classify};
use crate::reach::route;

/// Pause between two requests for the state of the server's Raft node.
const STATS_PERIOD: Duration = Duration::from_secs(1);

/// Reports the elections of this server until the connection is lost, and returns the reason.
pub(crate) async fn follow(session: &AgentSession, position: &mut StreamPosition) -> ConnectionError {
    if session.intermediary().is_some() {
        return ConnectionError::Other("is not the address of one server".to_owned());
    }
    let answer = match event_stream::open_elections(session, position).await {
        Ok(answer) => answer,
        Err(error) => return classify(&error),
    };
    if is_event_stream(&answer) {
        session.report_state(ConnectionState::Observed { kind: AgentKind::Quorate }).await;
        // Read the identity of the server now, because its stream names the node only when an event occurs.
        if let Ok(Some(response)) = detect::detect_hashicorp(session).await
            && let Some(identity) = parse_identity(&response)
            && let Err(reason) = session.report_polled(Polled::Identity(identity)).await
        {
            return reason;
        }
        return event_stream::follow_elections(session, answer, position).await;
    }
    // Fail so that the stream is requested again, if the refusal does not prove that the agent lacks a stream. A server
    // that has just started may not know the token yet, and a relay leads only to agents that have a stream.
    let is_relayed = address::node(session.http().address()).is_some() && answer.status() != 404;
    if is_relayed || request_error::is_temporary(answer.status()) {
        return classify(&answer.into_error().await);
    }
    // Dropping the response closes its connection.
    drop(answer);
    if let Some(node) = address::node(session.http().address()) {
        let Err(reason) = behind_balancer(session, node).await;
        return reason;
    }
    let response = match detect::detect_hashicorp(session).await {
        Ok(Some(response)) => response,
        // Without the node's name, the lines of its log could not be attributed to a server.
        Ok(None) => return ConnectionError::Forbidden,
        Err(reason) => return reason,
    };
    session.report_state(ConnectionState::Observed { kind: AgentKind::HashiCorp }).await;
    if let Err(reason) = poll::report_self(session, &response).await {
        return reason;
    }
    tokio::select! {
        reason = monitor::follow(session, monitor::Lines::Cluster) => reason,
        reason = raft_state(session) => reason,
        reason = metrics::follow(session) => reason,
    }
}

/// Reports the Raft state of one of HashiCorp's servers from those responses of a balancer that name it.
async fn behind_balancer(session: &AgentSession, node: &str) -> Result<Infallible, ConnectionError> {
    let balancer = session.http().gateway();
    let first = route::sample_node(&balancer, node).await?;
    session.report_state(ConnectionState::Observed { kind: AgentKind::HashiCorp }).await;
    poll::report_self(session, &first.response).await?;
    loop {
        tokio::time::sleep(STATS_PERIOD).await;
        if let Some(stats) = parse_raft_stats(&route::sample_node(&balancer, node).await?.response) {
            session.report_polled(Polled::Stats(stats)).await?;
        }
    }
}

/// Polls the server's own Raft state. Returns when the server does not answer, so that its log is requested again as
/// soon as it is back.
async fn raft_state(session: &AgentSession) -> ConnectionError {
    loop {
        tokio::time::sleep(STATS_PERIOD).await;
        let response = match session.get("/v1/agent/self").within(PING_TIMEOUT).json::<Value>().await {
            Ok(response) => response,
            Err(error) => return classify(&error),
        };
        if let Err(reason) = session.check_node(&response) {
            return reason;
        }
        if let Some(stats) = parse_raft_stats(&response)
            && let Err(reason) = session.report_polled(Polled::Stats(stats)).await
        {
            return reason;
        }
    }
}
