//! Connects to agents, and reports their data to the main loop as [`Msg`]. Each configured agent has a task, its
//! connector.
//!
//! One agent is in use at a time; if it fails, the first other agent that answers replaces it. From servers that are
//! not in use, only their Raft state and their elections are read. Every request has a timeout and every queue a limit. Knows no
//! keys, screens or terminal.

mod access;
mod active_agent;
mod agent_self;
mod agent_session;
mod backoff;
mod blocking_query;
mod check_policies;
mod compare;
pub mod datacenters;
mod detect;
mod discovery;
mod event_stream;
pub mod jobs;
mod key_values;
mod lookups;
mod metrics;
mod monitor;
mod observer;
mod past_events;
mod poll;
mod poll_timer;
mod request_error;
mod requests;
mod selection;
mod services;
pub mod survey;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use active_agent::ActiveAgent;
use agent_session::AgentSession;
use backoff::Backoff;
use detect::DetectedAgent;
pub use discovery::find as find_servers;
use event_stream::StreamPosition;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use requests::RequestTasks;
use shared_client::Settings;
use shared_events::Level;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

pub use self::agent_session::REQUEST_TIMEOUT;
use crate::clock;
use crate::connection::{AgentId, AgentKind, ConnectionError, ConnectionState};
use crate::msg::{CatalogPurpose, CatalogWatch, Effect, Msg, Source};
use crate::secret::Secret;

/// Capacity of the queue to the main loop. When it is full, the connectors wait.
pub const QUEUE_CAPACITY: usize = 1_024;

/// A connection that lasted this long resets the backoff.
const STABLE_US: u64 = 5_000_000;
/// Longest pause between attempts to reach an agent that may return without the operator's help.
const RECONNECT_PAUSE_MAX: Duration = Duration::from_secs(5);

/// Polling periods by endpoint.
pub type Periods = BTreeMap<Source, Duration>;

/// Handle to the connectors of all agents. Dropping it ends them.
#[derive(Debug)]
pub struct Client {
    active_agent: ActiveAgent,
    /// One sender per agent. Each value sent is a request to refresh.
    refresh: Vec<watch::Sender<u64>>,
    /// One sender per agent. A new client has another token.
    http: Vec<watch::Sender<shared_client::Client>>,
    /// Number of agents that were given at the start. Only these get a token that the operator types.
    configured: usize,
    log_level: watch::Sender<Level>,
    interest: watch::Sender<CatalogWatch>,
    periods: Arc<Periods>,
    agents: JoinSet<()>,
    messages: mpsc::Sender<Msg>,
    requests: RequestTasks,
}

impl Client {
    /// Starts the connectors. Must be called in a tokio runtime with one thread.
    pub fn start(
        agents: &[Settings],
        purpose: CatalogPurpose,
        messages: &mpsc::Sender<Msg>,
    ) -> Result<Self, shared_client::Error> {
        let client = Self::start_with_periods(agents, Periods::new(), messages)?;
        client.interest.send_modify(|interest| interest.purpose = purpose);
        Ok(client)
    }

    /// Starts the connectors of a screen, with other polling periods for some endpoints.
    pub fn start_with_periods(
        agents: &[Settings],
        periods: Periods,
        messages: &mpsc::Sender<Msg>,
    ) -> Result<Self, shared_client::Error> {
        let (log_level, _) = watch::channel(Level::Info);
        let (interest, _) = watch::channel(CatalogWatch::default());
        let mut client = Self {
            active_agent: ActiveAgent::new(),
            refresh: Vec::new(),
            http: Vec::new(),
            configured: agents.len(),
            log_level,
            interest,
            periods: Arc::new(periods),
            agents: JoinSet::new(),
            messages: messages.clone(),
            requests: RequestTasks::new(agents, messages),
        };
        for settings in agents {
            client.start_connector(settings)?;
        }
        Ok(client)
    }

    fn start_connector(&mut self, settings: &Settings) -> Result<(), shared_client::Error> {
        let Ok(id) = u8::try_from(self.refresh.len()) else { return Ok(()) };
        let (refresh, refresh_signal) = watch::channel(0);
        let (new_http, http) = watch::channel(shared_client::Client::new(settings)?);
        let interest = self.interest.subscribe();
        let current = http.borrow().clone();
        let connector = Connector {
            session: AgentSession::new(
                AgentId(id),
                current,
                self.messages.clone(),
                refresh_signal,
                interest,
                self.periods.clone(),
            ),
            http,
            active_agent: self.active_agent.clone(),
            log_level: self.log_level.subscribe(),
            backoff: Backoff::default(),
            last_failure: None,
            rng: SmallRng::from_os_rng(),
            position: StreamPosition::default(),
            elections_position: StreamPosition::default(),
        };
        self.refresh.push(refresh);
        self.http.push(new_http);
        self.agents.spawn(connector.run());
        Ok(())
    }

    /// Uses this token for the agents that were given at the start, and connects to them again.
    pub fn authenticate(&mut self, token: &Secret) -> Result<(), shared_client::Error> {
        let settings = self.requests.authenticate(self.configured, token);
        for (settings, http) in settings.iter().zip(&self.http) {
            http.send_replace(shared_client::Client::new(settings)?);
        }
        // Ends the pauses after failures.
        self.refresh.iter().for_each(|refresh| refresh.send_modify(|count| *count += 1));
        Ok(())
    }

    /// Names the recordings that lookups read.
    pub fn use_recordings(&mut self, directories: Vec<PathBuf>) {
        self.requests.recordings = directories;
    }

    /// Performs an effect that concerns the agents, and returns any other one. Results arrive as messages.
    pub fn perform(&mut self, effect: Effect) -> Option<Effect> {
        match effect {
            Effect::PollNow(agent) => self.refresh(agent),
            Effect::Attach(agent) => self.active_agent.prefer(agent),
            Effect::Compare(agents) => self.requests.compare(&agents),
            Effect::Discover { agent, servers, with_token } => self.requests.discover(agent, servers, with_token),
            Effect::ProbeRaftPorts(ports) => self.requests.probe_raft_ports(ports),
            Effect::Connect { agent, like, address, with_token } => self.connect(agent, like, &address, with_token),
            Effect::LogLevel(level) => drop(self.log_level.send_replace(level)),
            Effect::Send { id, to, request } => self.requests.send(id, &to, request),
            Effect::Run { agent, job } => self.requests.run(agent, job),
            Effect::Lookup { agent, lookup } => self.requests.look_up(agent, lookup),
            Effect::Probe { agent, probe } => self.requests.probe(agent, probe),
            Effect::Watch(interest) => {
                self.requests.follow_check_policies(interest.agent.as_ref());
                self.interest.send_replace(interest);
            }
            Effect::Save { name, text } => self.requests.save(name, text),
            other => return Some(other),
        }
        None
    }

    /// Connects to one more agent, with the settings of `like`. It must have the next ID.
    fn connect(&mut self, agent: AgentId, like: AgentId, address: &str, with_token: bool) {
        if usize::from(agent.0) != self.refresh.len() {
            return;
        }
        // The address was built from valid settings.
        if let Some(settings) = self.requests.add_agent(like, address, with_token) {
            let _ = self.start_connector(&settings);
        }
    }

    /// Polls all endpoints of this agent now, or reconnects at once.
    fn refresh(&self, agent: AgentId) {
        if let Some(refresh) = self.refresh.get(usize::from(agent.0)) {
            refresh.send_modify(|count| *count += 1);
        }
    }

    /// Completes when a connector ends, which only happens by a panic.
    pub async fn connector_ended(&mut self) {
        if self.agents.join_next().await.is_none() {
            std::future::pending::<()>().await;
        }
    }
}

/// Connects to one agent, again and again.
struct Connector {
    session: AgentSession,
    http: watch::Receiver<shared_client::Client>,
    active_agent: ActiveAgent,
    log_level: watch::Receiver<Level>,
    backoff: Backoff,
    /// Why the last attempt failed; none after a success.
    last_failure: Option<ConnectionError>,
    rng: SmallRng,
    position: StreamPosition,
    /// Position in the stream of election events, which is read while another agent is in use.
    elections_position: StreamPosition,
}

impl Connector {
    async fn run(mut self) {
        let id = self.session.agent();
        let mut active_agent = self.active_agent.clone();
        loop {
            if self.http.has_changed().unwrap_or(false) {
                self.session.set_http(self.http.borrow_and_update().clone());
            }
            let mut http = self.http.clone();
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
            let error = observer::follow(&self.session, &mut self.elections_position).await;
            if clock::now().micros_since(begun) > STABLE_US {
                backoff.succeeded();
            }
            let pause = backoff.failed(&mut self.rng, longest_pause(&error));
            self.session.report_state(ConnectionState::Unobserved { error }).await;
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = self.session.refresh_requested() => self.session.clear_refresh(),
            }
        }
    }

    /// Connects, reports data until the connection is lost, and returns the reason.
    async fn connect(&mut self) -> ConnectionError {
        let attempt = self.backoff.failures();
        self.session.report_state(ConnectionState::Connecting { attempt, after: self.last_failure.clone() }).await;
        self.session.clear_refresh();
        let level = *self.log_level.borrow_and_update();
        let agent = match detect::detect(&self.session, &self.position, level).await {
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
                // The position belongs to the Quorate agent that was at this address before.
                self.position = StreamPosition::default();
                poll::follow(&self.session, first).await
            }
        }
    }

    /// Reports the lost connection and waits until the next attempt is due.
    async fn wait_to_reconnect(&mut self, reason: ConnectionError) {
        let id = self.session.agent();
        self.session.clear_refresh();
        self.active_agent.failed(id);
        let pause = self.backoff.failed(&mut self.rng, longest_pause(&reason));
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

/// Attempts are cheap and an agent that is down may return at any moment. The other failures last until the operator
/// changes something, so they are retried less often.
fn longest_pause(reason: &ConnectionError) -> Duration {
    match reason {
        ConnectionError::Refused | ConnectionError::Ended | ConnectionError::TimedOut => RECONNECT_PAUSE_MAX,
        _ => backoff::LONGEST_PAUSE,
    }
}
