//! Connects to the agents without a terminal, for subcommands, and waits until the data of a screen are complete.

use std::collections::BTreeSet;
use std::time::Duration;

use color_eyre::eyre::{OptionExt, Result, bail};
use console_platform::clock;
use console_platform::executor::Executor;
use console_ui::cluster::Cluster;
use console_ui::cluster::agent::Agent;
use console_ui::messages::connection::{ConnectionError, ConnectionState};
use console_ui::messages::effect::Discover;
use console_ui::messages::{CatalogPurpose, Msg, PollError, Screen, Source, StreamFrame};
use console_ui::model::kind::ObjectKind;
use console_ui::model::{Model, Setup};
use console_ui::table::filter::Filter;
use console_ui::update::{headless, refresh_derived, update};
use shared_client::Settings;
use shared_cluster::raft::Leader;
use shared_cluster::server::ServerRow;
use shared_time::WallTime;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout, timeout_at};

use super::Client;
use crate::base::settings::{LIST_TIMEOUT, QUEUE_CAPACITY, REQUEST_TIMEOUT};

/// How long the data of a screen are awaited after an agent has answered. What is still missing then is unknown,
/// unless a list requires it.
const DEADLINE: Duration = Duration::from_secs(5);
/// The time that the other servers get to answer, after the first agent has. A server that has not answered by then
/// counts as unreachable.
const REACH_DEADLINE: Duration = Duration::from_secs(2);
/// The most attempts to connect after a failure that may be temporary. Their pauses take three seconds at most.
const ATTEMPTS_MAX: u32 = 3;
/// The interval at which deadlines are checked while no message arrives.
const TICK: Duration = Duration::from_millis(100);

/// The agents that a command connects to.
#[derive(Clone, Debug)]
pub struct Target {
    pub agents: Vec<Settings>,
    pub discover: Discover,
    /// Whether lists are read consistently, which fails without a leader.
    pub is_consistent: bool,
}

impl Target {
    pub fn new(agents: Vec<Settings>, discover: Discover) -> Self {
        Self { agents, discover, is_consistent: false }
    }
}

pub struct Observer {
    executor: Executor,
    client: Client,
    messages: mpsc::Receiver<Msg>,
    pub model: Model,
    /// The endpoints that have answered or refused a request.
    seen: BTreeSet<Source>,
}

impl Observer {
    /// Connects, and returns when the data of this screen are complete. Fails if no agent can be reached.
    pub fn connect(target: &Target, screen: Screen) -> Result<Self> {
        Self::start(target, screen, CatalogPurpose::Display, DEADLINE)
    }

    /// Connects, and returns with the whole list of a kind, or once a request for it was refused. Requests only what
    /// the list and its filter need.
    pub fn list(target: &Target, kind: &'static ObjectKind, filter: &Filter) -> Result<Self> {
        Self::grouped_list(target, kind, filter, None)
    }

    /// Like [`Self::list`], and groups the rows if a field is given.
    pub fn grouped_list(
        target: &Target,
        kind: &'static ObjectKind,
        filter: &Filter,
        group: Option<&str>,
    ) -> Result<Self> {
        let purpose = match kind {
            _ if kind.sources.contains(&Source::Services) => CatalogPurpose::ServicesOnce,
            _ if kind.request.is_some() => CatalogPurpose::None,
            _ => CatalogPurpose::Display,
        };
        // One agent has the whole answer of these lists.
        let discover = if purpose == CatalogPurpose::Display { target.discover } else { Discover::Off };
        let target = Target { discover, ..target.clone() };
        let purpose = if kind.screen == Screen::Raft { CatalogPurpose::None } else { purpose };
        let mut observer = Self::new(&target, kind.screen, purpose)?;
        headless::set_grouping(&mut observer.model, kind, group);
        headless::set_filter(&mut observer.model, kind, filter.clone());
        observer.await_screen(DEADLINE)?;
        observer.wait(Instant::now() + LIST_TIMEOUT, |observer| observer.is_list_decided(kind))?;
        observer.fail_unless_whole(kind)?;
        Ok(observer)
    }

    /// Connects, and returns when servers, verdict and members are known. Services and checks are not requested.
    pub fn quorum(target: &Target) -> Result<Self> {
        Self::start(target, Screen::Raft, CatalogPurpose::None, DEADLINE)
    }

    /// Connects, and waits for the data of the Overview, but no longer than `data_timeout` after the first answer.
    pub fn within(target: &Target, data_timeout: Duration) -> Result<Self> {
        let mut observer = Self::start(target, Screen::Raft, CatalogPurpose::Display, data_timeout)?;
        headless::show(&mut observer.model, Screen::Overview);
        observer.refresh();
        Ok(observer)
    }

    /// Begins to connect, and does not wait. The agents may be down.
    pub fn unconnected(target: &Target) -> Result<Self> {
        Self::new(target, Screen::Raft, CatalogPurpose::None)
    }

    fn new(target: &Target, screen: Screen, purpose: CatalogPurpose) -> Result<Self> {
        let Target { agents, discover, is_consistent } = target;
        let executor = Executor::new()?;
        let (sender, messages) = mpsc::channel(QUEUE_CAPACITY);
        let client = executor.block_on(async { Client::start(agents, purpose, &sender) })?;
        // No request has been sent yet, since the executor runs only while it is awaited.
        client.interest.send_modify(|interest| interest.is_consistent = *is_consistent);
        let addresses = agents.iter().map(|agent| agent.address.clone()).collect();
        let setup = Setup { addresses, discover: *discover, utc_offset_s: clock::utc_offset_s(), ..Setup::default() };
        let model = headless::open(setup, screen, purpose, *is_consistent);
        Ok(Self { executor, client, messages, model, seen: BTreeSet::new() })
    }

    fn start(target: &Target, screen: Screen, purpose: CatalogPurpose, data_timeout: Duration) -> Result<Self> {
        let mut observer = Self::new(target, screen, purpose)?;
        observer.await_screen(data_timeout)?;
        Ok(observer)
    }

    fn await_screen(&mut self, data_timeout: Duration) -> Result<()> {
        // With several agents, allow two timeouts, because the others are tried only after the first has timed out.
        let limit = REQUEST_TIMEOUT * if self.model.setup.addresses.len() > 1 { 2 } else { 1 };
        self.wait(Instant::now() + limit, |observer| observer.model.cluster.is_live())?;
        let began = Instant::now();
        if self.model.cluster.is_live() {
            self.wait(began + REACH_DEADLINE, |observer| observer.is_complete() && observer.has_all_reports())?;
            self.wait(began + data_timeout, Self::is_complete)?;
        }
        if !self.model.cluster.has_data() {
            bail!("{}: no answer within {} seconds", self.addresses(), limit.as_secs());
        }
        Ok(())
    }

    fn wait(&mut self, deadline: Instant, is_done: impl Fn(&Self) -> bool) -> Result<()> {
        while !is_done(self) && self.next(deadline) {
            self.fail_if_unreachable()?;
        }
        self.refresh();
        Ok(())
    }

    /// Applies the next messages. Returns false when the deadline has passed.
    fn next(&mut self, deadline: Instant) -> bool {
        let received = self.executor.block_on(async { timeout_at(deadline, self.messages.recv()).await });
        let Ok(Some(msg)) = received else { return false };
        self.apply(msg);
        while let Ok(msg) = self.messages.try_recv() {
            self.apply(msg);
        }
        self.refresh();
        true
    }

    /// Applies the next messages, or refreshes the model if none arrives within a second.
    pub fn follow(&mut self) {
        let tick = Instant::now() + Duration::from_secs(1);
        if !self.next(tick) {
            self.refresh();
        }
    }

    /// Follows the cluster until `is_done` holds or the deadline has passed. Returns whether `is_done` holds.
    pub fn follow_until(&mut self, deadline: WallTime, mut is_done: impl FnMut(&Self) -> bool) -> bool {
        while !is_done(self) {
            let left = Duration::from_micros(deadline.micros_since(clock::now()));
            if left.is_zero() {
                return false;
            }
            if !self.next(Instant::now() + left.min(TICK)) {
                self.refresh();
            }
        }
        true
    }

    /// Follows the cluster while requests of the caller run. Cancels them as soon as `is_wanted` fails.
    pub fn follow_during<T>(
        &mut self,
        requests: impl Future<Output = T>,
        is_wanted: impl Fn(&Self) -> bool,
    ) -> Option<T> {
        let mut requests = std::pin::pin!(requests);
        loop {
            let result = self.executor.block_on(async { timeout(TICK, &mut requests).await });
            if !self.next(Instant::now()) {
                self.refresh();
            }
            if !is_wanted(self) {
                return None;
            }
            if let Ok(result) = result {
                return Some(result);
            }
        }
    }

    /// Whether this endpoint has answered, or refused to.
    pub fn has_seen(&self, source: Source) -> bool {
        self.seen.contains(&source)
    }

    /// The HTTP client of the agent in use.
    pub fn http(&self) -> Result<shared_client::Client> {
        self.client.http(self.model.cluster.active).ok_or_eyre("no agent is configured")
    }

    /// Runs a request of the caller.
    pub fn block_on<T>(&self, request: impl Future<Output = T>) -> T {
        self.executor.block_on(request)
    }

    fn apply(&mut self, msg: Msg) {
        match &msg {
            Msg::Polled { polled, .. } => self.seen.extend(Source::of(polled)),
            Msg::PollFailed { source, .. } => {
                self.seen.insert(*source);
            }
            // The snapshot of an event stream has the leader, the members and the Raft configuration, so these three
            // endpoints count as answered. They are polled only on agents without a stream.
            Msg::Frame { frame: StreamFrame::SnapshotEnd, .. } => {
                self.seen.extend([Source::Leader, Source::Members, Source::RaftConfiguration]);
            }
            _ => {}
        }
        update(&mut self.model, msg);
    }

    fn refresh(&mut self) {
        update(&mut self.model, Msg::Tick { now: clock::now() });
        let _guard = self.executor.enter();
        for effect in refresh_derived(&mut self.model) {
            // Effects that the client does not perform need a screen, and are dropped.
            self.client.perform(effect);
        }
    }

    /// Whether every server has reported its state or is known to be out of reach.
    pub fn has_all_reports(&self) -> bool {
        let Cluster { agents, discovery, .. } = &self.model.cluster;
        let is_settled = |agent: &Agent| {
            let has_failed =
                matches!(agent.connection, ConnectionState::Lost { .. } | ConnectionState::Unobserved { .. });
            let is_client = agent.identity.as_ref().is_some_and(|identity| !identity.server);
            has_failed || is_client || agent.leader_view.is_some()
        };
        agents.iter().all(is_settled) && !discovery.is_probing && discovery.attempts.values().all(|it| !it.is_running)
    }

    /// Whether the leader is known or known to be missing. If the agent in use can ask the leader, the leader's view of
    /// its followers must be known too.
    fn is_raft_complete(&self) -> bool {
        let Cluster { raft, servers, .. } = &self.model.cluster;
        let is_unverified = |row: &ServerRow| row.up.is_none() && row.progress.may_be_repeated;
        let has_health = self.seen.contains(&Source::Autopilot) && !servers.iter().any(is_unverified);
        let is_configured = raft.peers_known || self.model.cluster.poll_errors.contains_key(&Source::RaftConfiguration);
        let is_known = raft.leader != Leader::Unknown && is_configured;
        if !raft.has_leader() {
            return servers.is_empty() || is_known;
        }
        let awaits_health = !has_health && !raft.is_view_partial();
        is_known && !awaits_health
    }

    fn has_all_metrics(&self) -> bool {
        let live =
            self.model.cluster.agents.iter().filter(|agent| matches!(agent.connection, ConnectionState::Live { .. }));
        let has_failed = self.model.cluster.poll_errors.contains_key(&Source::Metrics);
        let have_all_answered = self.has_all_reports() && self.model.cluster.metrics.latest().count() >= live.count();
        has_failed || have_all_answered
    }

    fn is_complete(&self) -> bool {
        let has_answered = |kind: &'static ObjectKind| {
            let optional = kind.verb.iter().flat_map(|verb| verb.optional_sources);
            self.is_list_decided(kind) && optional.copied().all(|source| self.has_seen(source))
        };
        let mut printed = ObjectKind::on(self.model.place.screen).filter(|kind| kind.verb.is_some());
        let always = [Source::Leader, Source::Members, Source::RaftConfiguration];
        let has_seen_all = always.into_iter().all(|source| self.has_seen(source)) && printed.all(has_answered);
        if !self.model.cluster.is_live() || !has_seen_all {
            return false;
        }
        match self.model.place.screen {
            Screen::Metrics => self.has_all_metrics(),
            Screen::Raft => self.is_raft_complete(),
            _ => true,
        }
    }

    /// Whether all that a list requires has arrived, or a request for it has failed.
    fn is_list_decided(&self, kind: &'static ObjectKind) -> bool {
        let required = || kind.required_sources(&self.model);
        let has_failed = required().any(|source| self.model.cluster.poll_errors.contains_key(&source));
        has_failed || required().all(|source| self.has_seen(source))
    }

    /// Fails if a list lacks data for another reason than the token's permissions.
    fn fail_unless_whole(&self, kind: &'static ObjectKind) -> Result<()> {
        let errors = &self.model.cluster.poll_errors;
        let cause = match kind.required_sources(&self.model).find_map(|source| errors.get(&source)) {
            Some(PollError::Forbidden) => return Ok(()),
            Some(PollError::NotOffered) if kind.lacks_mesh(&self.model) => return Ok(()),
            Some(PollError::NotOffered) => "this address does not offer them; name one agent with --addr".to_owned(),
            Some(PollError::Failed) => "the request has failed; see console status, and the agent's log".to_owned(),
            None if self.is_list_decided(kind) => return Ok(()),
            None => format!("no whole answer within {} seconds; see console status", LIST_TIMEOUT.as_secs()),
        };
        let name = kind.verb.map_or(kind.name(), |verb| verb.name);
        bail!("{}: cannot list the {name}: {cause}", self.addresses())
    }

    /// Fails when every agent has failed.
    fn fail_if_unreachable(&self) -> Result<()> {
        let mut errors = Vec::new();
        for agent in &self.model.cluster.agents {
            match &agent.connection {
                // Keep retrying for a few attempts: a balancer answers 503 until it has noticed which of its agents are
                // down.
                ConnectionState::Lost { error: ConnectionError::Other(_), attempt: ..ATTEMPTS_MAX, .. } => {
                    return Ok(());
                }
                ConnectionState::Lost { error, .. } if !self.model.cluster.has_data() => {
                    errors.push(format!("{} {error}", agent.address));
                }
                _ => return Ok(()),
            }
        }
        bail!("{}", errors.join("\n"))
    }

    fn addresses(&self) -> String {
        self.model.setup.addresses.join(", ")
    }
}
