//! The task of one agent: connects to it again and again, as the agent in use or as an observed server.

use std::collections::BTreeSet;
use std::time::Duration;

use console_platform::clock;
use console_ui::messages::Msg;
use console_ui::messages::connection::{AgentKind, ConnectionError, ConnectionState, Route};
use rand::rngs::SmallRng;
use shared_api::address;
use shared_events::Level;
use tokio::sync::watch;

use super::active_agent::ActiveAgent;
use super::agent_session::AgentSession;
use super::detect::{self, DetectedAgent};
use super::event_stream::{self, StreamPosition};
use super::{observer, past_events, poll};
use crate::base::backoff::{self, Backoff};
use crate::base::request_error::{classify, explain_denial};
use crate::base::settings::REQUEST_TIMEOUT;
use crate::reach::access_path::AccessPath;

/// A connection that lasted this long resets the backoff.
const STABLE_US: u64 = 5_000_000;
/// Longest pause between attempts to reach an agent that may return without the operator's help.
const RECONNECT_PAUSE_MAX: Duration = Duration::from_secs(5);

pub(crate) struct Connector {
    session: AgentSession,
    http: watch::Receiver<shared_client::Client>,
    active_agent: ActiveAgent,
    log_level: watch::Receiver<Level>,
    /// The nodes behind the address, if it has been a balancer. They keep the address classified as a balancer while
    /// only one of them is up.
    balanced_nodes: BTreeSet<String>,
    backoff: Backoff,
    /// Why the last attempt failed; none after a success.
    last_failure: Option<ConnectionError>,
    rng: SmallRng,
    position: StreamPosition,
    /// Position in the stream of election events, which is read while another agent is in use.
    elections_position: StreamPosition,
}

impl Connector {
    pub(crate) fn new(
        session: AgentSession,
        http: watch::Receiver<shared_client::Client>,
        active_agent: ActiveAgent,
        log_level: watch::Receiver<Level>,
    ) -> Self {
        Self {
            session,
            http,
            active_agent,
            log_level,
            balanced_nodes: BTreeSet::new(),
            backoff: Backoff::default(),
            last_failure: None,
            rng: rand::make_rng::<SmallRng>(),
            position: StreamPosition::default(),
            elections_position: StreamPosition::default(),
        }
    }

    /// Runs the connector so that it only observes its server, and never makes it the agent in use. This is for a
    /// server that is reached through another agent, and so cannot replace that agent when it fails.
    pub(crate) async fn only_observe(mut self) {
        let mut http = self.http.clone();
        loop {
            tokio::select! {
                () = self.observe() => {}
                Ok(()) = http.changed() => {}
            }
        }
    }

    pub(crate) async fn run(mut self) {
        let id = self.session.agent();
        let mut active_agent = self.active_agent.clone();
        let mut http = self.http.clone();
        loop {
            http.mark_unchanged();
            if !active_agent.wants(id) {
                self.session.report_state(ConnectionState::Idle).await;
                tokio::select! {
                    () = self.observe() => {}
                    () = active_agent.wait_until(|selection| selection.wants(id)) => {}
                    Ok(()) = http.changed() => continue,
                }
            }
            tokio::select! {
                reason = self.connect() => self.wait_to_reconnect(reason).await,
                () = active_agent.wait_until(|selection| !selection.wants(id)) => {}
                Ok(()) = http.changed() => {}
            }
        }
    }

    /// Reads this server's Raft state and elections while another agent is in use.
    async fn observe(&mut self) {
        let mut backoff = Backoff::default();
        loop {
            let begun = clock::now();
            let client = self.begin_connection();
            let found = AccessPath::find(&client, &self.balanced_nodes).await;
            let error = match self.adopt(found).await {
                Ok(()) => observer::follow(&self.session, &mut self.elections_position).await,
                Err(error) => error,
            };
            let error = explain_denial(&client, error);
            if clock::now().micros_since(begun) > STABLE_US {
                backoff.succeeded();
            }
            let pause = backoff.failed(&mut self.rng, longest_pause(&self.session, &error));
            self.session.report_state(ConnectionState::Unobserved { error }).await;
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = self.session.refresh_requested() => self.session.clear_refresh(),
            }
        }
    }

    /// Forgets the access path of the last connection, and returns the client for the address as it was given.
    fn begin_connection(&mut self) -> shared_client::Client {
        self.balanced_nodes.extend(self.session.balanced_nodes());
        let client = self.http.borrow().clone();
        let route = self.session.route().clone();
        self.session.set_access_path(AccessPath { route, ..AccessPath::of_one_agent(client.clone()) });
        client
    }

    async fn adopt(&mut self, found: Result<AccessPath, ConnectionError>) -> Result<(), ConnectionError> {
        let access_path = match found {
            Ok(access_path) => access_path,
            Err(error) if !self.balanced_nodes.is_empty() => return Err(error),
            // Go on without an access path: the following requests name the cause of a failure better, and some of them
            // work with a token that may not read the agent.
            Err(_) => return Ok(()),
        };
        self.balanced_nodes.clear();
        let route = access_path.route.clone();
        self.session.set_access_path(access_path);
        self.session.report(Msg::Route { agent: self.session.agent(), at: clock::now(), route }).await
    }

    /// Detects the kind of agent and the access path at the same time, since most addresses lead to one agent. Behind a
    /// balancer or an intermediary, the detection is then repeated.
    async fn detect(&mut self) -> Result<DetectedAgent, ConnectionError> {
        let level = *self.log_level.borrow_and_update();
        let client = self.begin_connection();
        // A request would only time out, without the message of an `ssh` that waits for a second factor.
        client.wait_for_login(REQUEST_TIMEOUT).await.map_err(|error| classify(&error))?;
        let (found, agent) = tokio::join!(
            AccessPath::find(&client, &self.balanced_nodes),
            detect::detect(&self.session, &self.position, level)
        );
        self.adopt(found).await?;
        if matches!(self.session.route(), Route::Balancer(_)) || self.session.intermediary().is_some() {
            drop(agent);
            return detect::detect(&self.session, &self.position, level).await;
        }
        agent
    }

    /// Connects, reports data until the connection is lost, and returns the reason.
    async fn connect(&mut self) -> ConnectionError {
        let attempt = self.backoff.failures();
        self.session.report_state(ConnectionState::Connecting { attempt, after: self.last_failure.clone() }).await;
        self.session.clear_refresh();
        let agent = match self.detect().await {
            Ok(agent) => agent,
            Err(reason) => return reason,
        };
        if !self.active_agent.activate(self.session.agent()) {
            // Another agent answered first. `run` notices that this one is no longer wanted.
            return std::future::pending().await;
        }
        self.backoff.succeeded();
        self.last_failure = None;
        match agent {
            DetectedAgent::Quorate(stream) => {
                self.session.report_state(ConnectionState::Live { kind: AgentKind::Quorate }).await;
                tokio::select! {
                    reason = event_stream::follow(&self.session, stream, &mut self.position, &mut self.log_level) => reason,
                    reason = past_events::report(&self.session) => reason,
                }
            }
            DetectedAgent::HashiCorp(first) => {
                self.session.report_state(ConnectionState::Live { kind: AgentKind::HashiCorp }).await;
                // Discard the stream position, which belongs to the Quorate agent that was at this address before.
                self.position = StreamPosition::default();
                poll::follow(&self.session, first).await
            }
        }
    }

    /// Reports the lost connection and waits until the next attempt is due.
    async fn wait_to_reconnect(&mut self, reason: ConnectionError) {
        let id = self.session.agent();
        let reason = explain_denial(&self.http.borrow(), reason);
        self.session.clear_refresh();
        self.active_agent.failed(id);
        let pause = self.backoff.failed(&mut self.rng, longest_pause(&self.session, &reason));
        let attempt = self.backoff.failures();
        self.last_failure = Some(reason.clone());
        self.session
            .report_state(ConnectionState::Lost { error: reason, attempt, retry_at: clock::after(pause) })
            .await;
        let mut active_agent = self.active_agent.clone();
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = self.session.refresh_requested() => {}
            () = active_agent.wait_until(|selection| !selection.wants(id)) => {}
        }
    }
}

/// The longest pause between two attempts to connect. It is short for an agent that is down, which may return at any
/// moment. Other failures last until the operator changes something, so they are retried less often.
fn longest_pause(session: &AgentSession, reason: &ConnectionError) -> Duration {
    let is_indirect = *session.route() != Route::Direct || address::node(session.http().address()).is_some();
    match reason {
        // A proxy reports an agent that is down with errors of its own, so these get the short pause too.
        ConnectionError::Unreachable(_) | ConnectionError::Other(_) if is_indirect => RECONNECT_PAUSE_MAX,
        ConnectionError::Refused | ConnectionError::Ended | ConnectionError::TimedOut => RECONNECT_PAUSE_MAX,
        _ => backoff::LONGEST_PAUSE,
    }
}
