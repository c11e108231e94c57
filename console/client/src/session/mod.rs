//! The handle to the connectors of all agents. It performs the effects that concern them.

pub mod headless;
mod lookups;
mod requests;

use std::sync::Arc;

use console_ui::messages::connection::AgentId;
use console_ui::messages::lookup::Lookup;
use console_ui::messages::node_log::LogWatch;
use console_ui::messages::{CatalogPurpose, CatalogWatch, Effect, Msg};
use requests::RequestTasks;
use shared_api::address;
use shared_client::Settings;
use shared_events::Level;
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};

use crate::base::secret::Secret;
use crate::base::settings::{Contexts, Periods};
use crate::follow::active_agent::ActiveAgent;
use crate::follow::agent_session::AgentSession;
use crate::follow::connector::Connector;
use crate::follow::node_log;

/// Handle to the connectors of all agents. Dropping it ends them.
#[derive(Debug)]
pub struct Client {
    active_agent: ActiveAgent,
    /// One sender per agent. Each value sent is a request to refresh.
    refresh: Vec<watch::Sender<u64>>,
    /// The HTTP client of each agent. It is replaced when the operator enters another token.
    http: Vec<watch::Sender<shared_client::Client>>,
    /// Number of agents that were given at the start.
    configured: usize,
    log_level: watch::Sender<Level>,
    interest: watch::Sender<CatalogWatch>,
    periods: Arc<Periods>,
    contexts: Contexts,
    agents: JoinSet<()>,
    /// One handle per agent, to its task in `agents`.
    connectors: Vec<AbortHandle>,
    messages: mpsc::Sender<Msg>,
    requests: RequestTasks,
    node_log: node_log::LogTask,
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

    /// Starts the connectors for the interactive console. `periods` overrides the polling periods of some endpoints.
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
            contexts: Contexts::new(),
            agents: JoinSet::new(),
            connectors: Vec::new(),
            messages: messages.clone(),
            requests: RequestTasks::new(agents, messages),
            node_log: node_log::LogTask::default(),
        };
        for (id, settings) in (0..=u8::MAX).zip(agents) {
            client.start_connector(AgentId(id), settings)?;
        }
        Ok(client)
    }

    /// Lets lookups read these other clusters.
    #[must_use]
    pub fn with_contexts(self, contexts: Contexts) -> Self {
        Self { contexts, ..self }
    }

    fn start_connector(&mut self, id: AgentId, settings: &Settings) -> Result<(), shared_client::Error> {
        let (refresh, refresh_signal) = watch::channel(0);
        let (new_http, http) = watch::channel(shared_client::Client::new(settings)?);
        let interest = self.interest.subscribe();
        let current = http.borrow().clone();
        let messages = self.messages.clone();
        let session = AgentSession::new(id, current, messages, refresh_signal, interest, self.periods.clone());
        let connector = Connector::new(session, http, self.active_agent.clone(), self.log_level.subscribe());
        set_or_push(&mut self.refresh, id, refresh);
        set_or_push(&mut self.http, id, new_http);
        let is_relayed = usize::from(id.0) >= self.configured && address::node(&settings.address).is_some();
        let task =
            if is_relayed { self.agents.spawn(connector.only_observe()) } else { self.agents.spawn(connector.run()) };
        set_or_push(&mut self.connectors, id, task);
        Ok(())
    }

    pub fn http(&self, agent: AgentId) -> Option<shared_client::Client> {
        Some(self.http.get(usize::from(agent.0))?.borrow().clone())
    }

    /// Uses this token for the trusted agents, and connects to them again. `named` is the agent whose address the
    /// prompt for the token has shown.
    pub fn authenticate(&mut self, token: &Secret, named: AgentId) -> Result<(), shared_client::Error> {
        // Trust the address that the prompt has shown, even if the console has discovered it by itself: the operator
        // has entered the token for it.
        if let Some(agent) = self.agents_starting_with(named).first() {
            self.requests.accept(&agent.address);
        }
        for (at, settings) in self.requests.authenticate(token) {
            if let Some(http) = self.http.get(at) {
                http.send_replace(shared_client::Client::new(&settings)?);
            }
        }
        self.follow_log(self.node_log.watch().cloned());
        // Request a refresh, which ends the pauses after earlier failures.
        self.refresh.iter().for_each(|refresh| refresh.send_modify(|count| *count += 1));
        Ok(())
    }

    /// The settings of the agent in use, then those of the agents that were given at the start.
    pub fn agents_starting_with(&self, in_use: AgentId) -> Vec<Settings> {
        self.requests.starting_with(in_use, self.configured)
    }

    /// Returns a function that opens the ssh tunnel of a trusted address, and blocks while `ssh` asks at the terminal.
    /// The next request to the address reports a failure.
    pub fn login(&self, like: AgentId, address: &str) -> impl FnOnce() + use<> {
        let settings = self.requests.settings(like, Some(address));
        move || {
            if let Some(Ok(client)) = settings.as_ref().map(shared_client::Client::new) {
                let _ = tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(client.log_in()));
            }
        }
    }

    /// Performs an effect that concerns the agents, and returns any other one. Results arrive as messages.
    pub fn perform(&mut self, effect: Effect) -> Option<Effect> {
        match effect {
            Effect::PollNow(agent) => self.refresh(agent),
            Effect::Attach(agent) => self.active_agent.prefer(agent),
            Effect::Compare(agents) => self.requests.compare(&agents),
            Effect::Discover { agent, servers, with_token } => self.requests.discover(agent, servers, with_token),
            Effect::ProbeRaftPorts(ports) => self.requests.probe_raft_ports(ports),
            Effect::AskPublicStatus { like, servers } => self.requests.ask_public_status(like, servers),
            Effect::Connect { agent, like, address, with_token, proven_name } => {
                self.connect(agent, like, &address, with_token, proven_name.as_deref());
            }
            Effect::Disconnect(agent) => self.disconnect(agent),
            Effect::LogLevel(level) => drop(self.log_level.send_replace(level)),
            Effect::Send { id, to, node, request } => self.requests.send(id, &to, node, request),
            Effect::Authorize { agent, node } => self.requests.authorize(agent, node),
            Effect::WatchProcesses(agents) => self.requests.watch_processes(&agents),
            Effect::Run { agent, job } => self.requests.run(agent, job),
            Effect::Apply { agent, proposal } => self.requests.apply(agent, proposal),
            Effect::StopPlan => self.requests.stop_plan(),
            // Leave this lookup to the caller, because only a recording has the history of checks.
            Effect::Lookup { lookup: Lookup::CheckHistory { .. }, .. } => return Some(effect),
            Effect::Lookup { agent, lookup } => self.requests.look_up(agent, self.contexts.clone(), lookup),
            Effect::Query { agent, query } => self.requests.query(agent, query),
            Effect::Forecast { agent, change } => self.requests.forecast(agent, change),
            Effect::Probe(addresses) => self.requests.probe(addresses),
            Effect::Reach(targets) => self.requests.reach(targets),
            Effect::SaveConsent { store, datacenter, answer } => self.requests.save_consent(&store, datacenter, answer),
            Effect::Watch(interest) => {
                self.requests.follow_check_policies(interest.agent.as_deref());
                if interest.log.as_deref() != self.node_log.watch() {
                    self.follow_log(interest.log.as_deref().cloned());
                }
                self.interest.send_replace(interest);
            }
            Effect::Save { name, text, is_public } => self.requests.save(name, text, is_public),
            other => return Some(other),
        }
        None
    }

    /// Connects to one more agent, with the settings of the agent `like`. `agent` must be the next unused ID, or the ID
    /// of a disconnected agent.
    fn connect(&mut self, agent: AgentId, like: AgentId, address: &str, with_token: bool, proven_name: Option<&str>) {
        if usize::from(agent.0) > self.refresh.len() {
            return;
        }
        // Errors are not reported here, because the address was built from valid settings.
        if let Some(settings) = self.requests.set_agent(agent, like, address, with_token, proven_name) {
            self.disconnect(agent);
            let _ = self.start_connector(agent, &settings);
        }
    }

    fn disconnect(&mut self, agent: AgentId) {
        let at = usize::from(agent.0);
        let Some(connector) = self.connectors.get(at) else { return };
        connector.abort();
        while self.agents.try_join_next().is_some() {}
        // Replace the HTTP client by an unused one. Its idle connections close when its last clone is dropped.
        let unused = self.requests.settings(agent, None).and_then(|it| shared_client::Client::new(&it).ok());
        if let Some((http, unused)) = self.http.get(at).zip(unused) {
            http.send_replace(unused);
        }
    }

    fn follow_log(&mut self, watch: Option<LogWatch>) {
        let agent = watch.as_ref().and_then(|watch| self.requests.settings_for(&watch.agent));
        self.node_log.start(watch, agent, &self.messages);
    }

    /// Polls all endpoints of this agent now, or reconnects at once.
    fn refresh(&self, agent: AgentId) {
        if let Some(refresh) = self.refresh.get(usize::from(agent.0)) {
            refresh.send_modify(|count| *count += 1);
        }
    }
}

/// Stores `item` in a list that is indexed by agent ID. The item of a new agent, which has the next ID, is appended.
fn set_or_push<T>(list: &mut Vec<T>, agent: AgentId, item: T) {
    match list.get_mut(usize::from(agent.0)) {
        Some(known) => *known = item,
        None => list.push(item),
    }
}
