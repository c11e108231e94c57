//! Single requests, each in a task of its own: change requests, searches for the agents of nodes, and files to save.

use std::io::Write;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use console_plan::journal::Journal;
use console_platform::clock;
use console_ui::messages::change_request::{OpenPort, ProbedPort, Response};
use console_ui::messages::connection::{AgentId, ConnectionError, Destination};
use console_ui::messages::consent::{Answer, Store};
use console_ui::messages::forecast::Change;
use console_ui::messages::job::Job;
use console_ui::messages::key_plan::{Intent, PlanEvent, PlanRequest, Proposal};
use console_ui::messages::key_query::Query;
use console_ui::messages::lookup::Lookup;
use console_ui::messages::node_agent::NodeAgent;
use console_ui::messages::{ListedServer, Msg, RaftPort};
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use shared_api::query;
use shared_client::{Client, Error, Settings};
use shared_cluster::change_request::{ChangeRequest, JOIN_ADDRESSES_MAX, Method};
use shared_files::{Access, IfExists};
use shared_i18n::t;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

use super::lookups;
use crate::base::request_error::classify;
use crate::base::secret::Secret;
use crate::base::settings::{Contexts, REQUEST_TIMEOUT};
use crate::follow::{check_policies, compare, process};
use crate::history::restore;
use crate::reach::{consent, discovery, own_agent, permissions, public_status};
use crate::{jobs, plan};

/// Timeout of a change request. A join tries several addresses, and a leave is gossiped before the agent responds.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);
/// The most tasks that may be running when a change request starts. Beyond that, the request fails at once.
const TASKS_MAX: usize = 16 + JOIN_ADDRESSES_MAX;
/// Delay before a typed address is probed or a typed name is planned, so that this does not follow each letter.
const TYPING_PAUSE: Duration = Duration::from_millis(250);
/// The most agents that are searched for at once. Each may need a login, and a jump host admits ten at a time.
const SEARCHES_MAX: usize = 8;
/// The most saved files with the same name, which are told apart by a number.
const FILES_MAX: u32 = 100;
/// The most characters that are kept of a response's body.
const TEXT_MAX: usize = 1_000;

#[derive(Debug)]
pub(crate) struct RequestTasks {
    agents: Vec<Settings>,
    messages: mpsc::Sender<Msg>,
    tasks: JoinSet<()>,
    /// Searches for servers, and probes of their ports. The model starts one of each at a time.
    searches: JoinSet<()>,
    probe: Option<AbortHandle>,
    reach: Option<AbortHandle>,
    lookup: Option<AbortHandle>,
    query: Option<AbortHandle>,
    forecast: Option<AbortHandle>,
    new_key: jobs::NewKey,
    /// When set, the running plan ends before its next transaction.
    is_plan_stopped: Arc<AtomicBool>,
    /// Tasks that poll the compared agents.
    compared: Vec<AbortHandle>,
    /// Tasks that watch the processes of servers.
    processes: JoinSet<()>,
    /// The agent whose check policies are read, and the task that reads them.
    check_policies: Option<(NodeAgent, AbortHandle)>,
}

impl RequestTasks {
    pub(crate) fn new(agents: &[Settings], messages: &mpsc::Sender<Msg>) -> Self {
        Self {
            agents: agents.to_vec(),
            messages: messages.clone(),
            tasks: JoinSet::new(),
            searches: JoinSet::new(),
            probe: None,
            reach: None,
            lookup: None,
            query: None,
            forecast: None,
            new_key: jobs::NewKey::default(),
            is_plan_stopped: Arc::default(),
            compared: Vec::new(),
            processes: JoinSet::new(),
            check_policies: None,
        }
    }

    /// The settings of a configured agent, with another address if one is given.
    pub(crate) fn settings(&self, agent: AgentId, address: Option<&str>) -> Option<Settings> {
        let settings = self.agents.get(usize::from(agent.0))?;
        Some(settings.at(address.unwrap_or(&settings.address)))
    }

    /// Lets this address have the token, whichever agent is in use.
    pub(crate) fn accept(&mut self, address: &str) {
        self.agents.iter_mut().for_each(|agent| agent.accept(address));
    }

    /// Trusts the accepted ways to a node's agent, and returns the settings with which the ways are tried.
    pub(crate) fn settings_for(&mut self, target: &NodeAgent) -> Option<Settings> {
        for way in &target.ways {
            if way.is_accepted {
                self.accept(&way.address);
            } else if target.accepts_proof {
                self.agents.iter_mut().for_each(|agent| agent.accept_if_proven(&way.address));
            }
        }
        self.settings(target.like, None)
    }

    /// Replaces the token. Returns the positions and settings of the agents that get it.
    pub(crate) fn authenticate(&mut self, token: &Secret) -> Vec<(usize, Settings)> {
        for agent in &mut self.agents {
            agent.token = Some(token.reveal().to_owned());
            agent.token_file = None;
        }
        self.agents.iter().cloned().enumerate().filter(|(_, agent)| agent.is_trusted()).collect()
    }

    /// Adds or replaces an agent, with the settings of another one, and returns its settings.
    pub(crate) fn set_agent(
        &mut self,
        agent: AgentId,
        like: AgentId,
        address: &str,
        with_token: bool,
        proven_name: Option<&str>,
    ) -> Option<Settings> {
        match proven_name {
            Some(name) => self.agents.iter_mut().for_each(|agent| agent.demand_proof(address, name)),
            None if with_token => self.accept(address),
            None => {}
        }
        let settings = self.settings(like, Some(address))?;
        crate::session::set_or_push(&mut self.agents, agent, settings.clone());
        Some(settings)
    }

    pub(crate) fn compare(&mut self, agents: &[AgentId]) {
        self.compared.drain(..).for_each(|task| task.abort());
        self.reap();
        for agent in agents {
            if let Some(settings) = self.settings(*agent, None) {
                let task = compare::follow(settings, *agent, self.messages.clone());
                self.compared.push(self.tasks.spawn(task));
            }
        }
    }

    pub(crate) fn watch_processes(&mut self, agents: &[AgentId]) {
        self.processes = JoinSet::new();
        for agent in agents {
            if let Some(settings) = self.settings(*agent, None) {
                self.processes.spawn(process::follow(settings, *agent, self.messages.clone()));
            }
        }
    }

    /// Asks whether the token may write, and reports the result. After a failure nothing is reported, so the last
    /// result stands.
    pub(crate) fn authorize(&mut self, agent: AgentId, node: String) {
        self.reap();
        let Some(Ok(client)) = self.settings(agent, None).as_ref().map(Client::new) else { return };
        let messages = self.messages.clone();
        self.tasks.spawn(async move {
            if let Ok(can_write) = permissions::may_write(&client, &node).await {
                let _ = messages.send(Msg::Authorized { agent, can_write }).await;
            }
        });
    }

    pub(crate) fn discover(&mut self, agent: AgentId, servers: Vec<ListedServer>, with_token: bool) {
        let Some(settings) = self.settings(agent, None) else { return };
        self.search(async move {
            let servers = discovery::find(&settings, servers, with_token).await;
            Msg::Discovered { at: clock::now(), with_token, servers }
        });
    }

    pub(crate) fn probe_raft_ports(&mut self, ports: Vec<RaftPort>) {
        self.search(discovery::probe(ports));
    }

    pub(crate) fn ask_public_status(&mut self, like: AgentId, servers: Vec<String>) {
        let Some(settings) = self.settings(like, None) else { return };
        self.search(public_status::read(settings, servers));
    }

    fn search(&mut self, result: impl Future<Output = Msg> + Send + 'static) {
        while self.searches.try_join_next().is_some() {}
        let messages = self.messages.clone();
        self.searches.spawn(async move { drop(messages.send(result.await).await) });
    }

    pub(crate) fn send(&mut self, id: u64, to: &Destination, node: Option<String>, request: ChangeRequest) {
        self.reap();
        let settings = self.settings(to.agent, to.address.as_deref());
        let messages = self.messages.clone();
        let is_full = self.tasks.len() >= TASKS_MAX;
        self.tasks.spawn(async move {
            let begun = clock::now();
            let response = match settings {
                _ if is_full => Response::NotSent(format!("{TASKS_MAX} requests are already waiting")),
                Some(settings) => send_change(&settings, node.as_deref(), &request).await,
                None => Response::NotSent("no agent is configured".to_owned()),
            };
            let at = clock::now();
            let _ = messages.send(Msg::Answered { id, at, took_us: at.micros_since(begun), response }).await;
        });
    }

    /// Runs a job in a task of its own. The model starts only one job at a time.
    pub(crate) fn run(&mut self, agent: AgentId, job: Job) {
        self.reap();
        let Some(settings) = self.settings(agent, None) else { return };
        let new_key = self.new_key.clone();
        let messages = self.messages.clone();
        self.tasks.spawn(async move {
            let (outcome, secret) = jobs::run_for_secret(&settings, job, &new_key).await;
            if let Some(secret) = secret {
                let _ = messages.send(Msg::TokenCreated(secret)).await;
            }
            let _ = messages.send(Msg::JobDone { at: clock::now(), outcome }).await;
        });
    }

    /// Applies a plan in a task of its own. The model starts only one plan at a time.
    pub(crate) fn apply(&mut self, agent: AgentId, proposal: Arc<Proposal>) {
        self.reap();
        let Some(settings) = self.settings(agent, None) else { return };
        self.is_plan_stopped = Arc::default();
        let is_stopped = self.is_plan_stopped.clone();
        let messages = self.messages.clone();
        self.tasks.spawn(async move {
            let mut progress = |journal: &Journal| {
                // If the queue is full, this progress report is dropped, and the next one replaces it.
                let _ = messages.try_send(Msg::Plan { at: clock::now(), event: PlanEvent::Progress(journal.done()) });
                if is_stopped.load(Ordering::Relaxed) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            };
            let event = plan::job::run(&settings, &proposal, &mut progress).await;
            let _ = messages.send(Msg::Plan { at: clock::now(), event }).await;
        });
    }

    pub(crate) fn stop_plan(&self) {
        self.is_plan_stopped.store(true, Ordering::Relaxed);
    }

    /// The settings of the agent in use, followed by those of the `given` agents that were named at the start.
    pub(crate) fn starting_with(&self, in_use: AgentId, given: usize) -> Vec<Settings> {
        let in_use = usize::from(in_use.0);
        let order = std::iter::once(in_use).chain((0..given).filter(|at| *at != in_use));
        order.filter_map(|at| self.agents.get(at).cloned()).collect()
    }

    pub(crate) fn look_up(&mut self, agent: AgentId, contexts: Contexts, lookup: Lookup) {
        self.lookup.take().inspect(AbortHandle::abort);
        self.reap();
        let settings = self.settings(agent, None);
        let messages = self.messages.clone();
        self.lookup = Some(self.tasks.spawn(async move {
            let _ = messages.send(lookups::find(settings.as_ref(), &contexts, lookup).await).await;
        }));
    }

    pub(crate) fn query(&mut self, agent: AgentId, query: Query) {
        self.query.take().inspect(AbortHandle::abort);
        self.reap();
        let Some(settings) = self.settings(agent, None) else { return };
        let messages = self.messages.clone();
        self.query = Some(self.tasks.spawn(async move {
            let reply = restore::answer(&settings, &query).await;
            let _ = messages.send(Msg::Replied { at: clock::now(), query, reply }).await;
        }));
    }

    pub(crate) fn forecast(&mut self, agent: AgentId, change: Change) {
        self.forecast.take().inspect(AbortHandle::abort);
        self.reap();
        let Some(settings) = self.settings(agent, None) else { return };
        let messages = self.messages.clone();
        self.forecast = Some(self.tasks.spawn(async move {
            if matches!(&change, Change::Keys(PlanRequest { intent: Intent::Copy { .. } | Intent::Import(_), .. })) {
                tokio::time::sleep(TYPING_PAUSE).await;
            }
            let forecast = Box::new(jobs::forecast::read(&settings, &change).await);
            let _ = messages.send(Msg::Forecast { change, forecast }).await;
        }));
    }

    pub(crate) fn save(&mut self, name: String, text: String, is_public: bool) {
        let access = if is_public { Access::Everyone } else { Access::Owner };
        self.reap();
        let messages = self.messages.clone();
        self.tasks.spawn(async move {
            let written = tokio::task::spawn_blocking(move || write_new_file(&name, &text, access)).await;
            let result = written.unwrap_or_else(|error| Err(error.into()));
            let result = result.map(|path| path.display().to_string()).map_err(|error| error.to_string());
            let _ = messages.send(Msg::Saved { at: clock::now(), result }).await;
        });
    }

    /// Saves at once, so that the answer outlasts a console that is closed with the next key.
    pub(crate) fn save_consent(&mut self, store: &Store, datacenter: String, answer: Answer) {
        if let Err(error) = consent::save(store, datacenter, answer) {
            let text = t!("your answer is not remembered: {file}: {error}", file = store.file.display(), error);
            self.search(std::future::ready(Msg::ConfigurationFault { at: clock::now(), text }));
        }
    }

    pub(crate) fn probe(&mut self, addresses: Vec<String>) {
        self.probe.take().inspect(AbortHandle::abort);
        self.reap();
        let messages = self.messages.clone();
        self.probe = Some(self.tasks.spawn(async move {
            tokio::time::sleep(TYPING_PAUSE).await;
            let ports = join_all(addresses.iter().map(|address| probe_port(address))).await;
            let _ = messages.send(Msg::Probed { at: clock::now(), addresses, ports }).await;
        }));
    }

    pub(crate) fn reach(&mut self, targets: Vec<NodeAgent>) {
        self.reach.take().inspect(AbortHandle::abort);
        self.reap();
        let with_settings = |target: NodeAgent| Some((self.settings_for(&target)?, target));
        let searches: Vec<_> = targets.into_iter().filter_map(with_settings).collect();
        let messages = self.messages.clone();
        self.reach = Some(self.tasks.spawn(async move {
            tokio::time::sleep(TYPING_PAUSE).await;
            let search = |(settings, target): (Settings, NodeAgent)| async move {
                let result = own_agent::find(&settings, &target).await.map(|found| found.address);
                Msg::Reached { at: clock::now(), target, result }
            };
            let mut results = stream::iter(searches).map(search).buffer_unordered(SEARCHES_MAX);
            while let Some(msg) = results.next().await {
                let _ = messages.send(msg).await;
            }
        }));
    }

    /// Reads the check policies of this agent from now on, and of no other.
    pub(crate) fn follow_check_policies(&mut self, agent: Option<&NodeAgent>) {
        if self.check_policies.as_ref().map(|(agent, _)| agent) == agent {
            return;
        }
        if let Some((_, task)) = self.check_policies.take() {
            task.abort();
        }
        self.reap();
        let Some(agent) = agent else { return };
        let Some(settings) = self.settings_for(agent) else { return };
        let task = check_policies::follow(settings, agent.clone(), self.messages.clone());
        self.check_policies = Some((agent.clone(), self.tasks.spawn(task)));
    }

    /// Removes finished tasks.
    fn reap(&mut self) {
        while self.tasks.try_join_next().is_some() {}
    }
}

/// Why a file was not saved.
#[derive(Debug, thiserror::Error)]
enum SaveError {
    #[error("{path}: {}", shared_go::os::error_text(.cause))]
    Write { path: PathBuf, cause: std::io::Error },
    #[error("{directory} already contains {FILES_MAX} files named {name}; remove some")]
    TooMany { directory: PathBuf, name: String },
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
}

/// Writes a new file, and returns its path. If the name is taken, a number is appended to it.
fn write_new_file(name: &str, text: &str, access: Access) -> Result<PathBuf, SaveError> {
    let directory = std::env::current_dir().unwrap_or_default();
    for number in 0..FILES_MAX {
        let name = if number == 0 { name.to_owned() } else { format!("{name}.{number}") };
        let path = directory.join(&name);
        let created = shared_files::create(&path, access, IfExists::Fail);
        match created.and_then(|mut file| file.write_all(text.as_bytes()).and_then(|()| file.sync_all())) {
            Ok(()) => return Ok(path),
            Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {}
            Err(cause) => return Err(SaveError::Write { path, cause }),
        }
    }
    Err(SaveError::TooMany { directory, name: name.to_owned() })
}

async fn send_change(settings: &Settings, node: Option<&str>, change: &ChangeRequest) -> Response {
    let client = match node {
        Some(node) => match own_agent::reach(settings, node).await {
            Ok((client, _)) => client,
            Err(error) => return Response::NotSent(error.text(&settings.address, node)),
        },
        None => match Client::new(settings) {
            Ok(client) => client,
            Err(error) => return Response::NotSent(error.to_string()),
        },
    };
    let (path, parameters) = change.request();
    let request = match change.method() {
        Method::Put => client.put(&path),
        Method::Post => client.post(&path),
        Method::Delete => client.delete(&path),
    };
    let mut request = request.body(change.body().to_owned()).within(CHANGE_TIMEOUT);
    for (name, value) in parameters {
        request = request.query(name, value);
    }
    match request.send_any().await {
        Ok(answer) => {
            let status = answer.status();
            let warning = answer.header(query::WARNING).map(str::to_owned);
            let text: String = answer.text().await.unwrap_or_default().chars().take(TEXT_MAX).collect();
            Response::Answered { status, text, warning }
        }
        Err(error @ Error::NotForwarded { .. }) => Response::NotSent(error.to_string()),
        Err(error) => Response::NoAnswer(classify(&error)),
    }
}

/// Whether a TCP connection to this address succeeds from here.
async fn probe_port(address: &str) -> ProbedPort {
    let begun = clock::now();
    match timeout(REQUEST_TIMEOUT, TcpStream::connect(address)).await {
        Ok(Ok(stream)) => {
            let took_us = clock::now().micros_since(begun);
            let address = stream.peer_addr().map_or_else(|_| address.to_owned(), |peer| peer.to_string());
            Ok(OpenPort { address, took_us })
        }
        Ok(Err(error)) => Err(match error.kind() {
            std::io::ErrorKind::ConnectionRefused => ConnectionError::Refused,
            std::io::ErrorKind::InvalidInput => {
                ConnectionError::Other("is not a valid address: use host or host:port".into())
            }
            _ if error.raw_os_error().is_none() => ConnectionError::Unresolved,
            _ => ConnectionError::Unreachable(shared_go::os::error_text(&error)),
        }),
        Err(_) => Err(ConnectionError::TimedOut),
    }
}
