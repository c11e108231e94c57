//! The servers as a migration sees and changes them: by their HTTP API, and by the operator's commands.

use std::fmt;
use std::time::Duration;

use console_client::base::agent_self::parse_raft_stats;
use console_client::base::job_error::JobError;
use console_client::base::request_error::classify;
use console_client::base::settings::REQUEST_TIMEOUT;
use console_client::jobs::exec::{self, Input};
use console_client::jobs::save_snapshot;
use console_ui::messages::connection::ConnectionError;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde_json::Value;
use shared_api::operator::BootstrapStatus;
use shared_client::{Client, Settings};
use shared_i18n::t;
use shared_snapshot::Metadata;

use crate::fence::RaftStats;
use crate::journal::{Journal, Server};
use crate::{Command, Options, Program};

/// The timeout of one probe of a server. A silent host delays the news about the other servers by this time.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The operations of a migration on its servers, which are named by their position in the journal's record. The tests
/// simulate this trait.
pub(crate) trait Hosts {
    async fn status(&self, server: usize) -> Status;
    fn run(&self, command: Command, server: usize) -> BoxFuture<'static, Result<(), JobError>>;
    async fn read_consistently(&self, server: usize) -> Result<(), JobError>;
    async fn raft_stats(&self, server: usize) -> Result<RaftStats, JobError>;
    /// Takes a snapshot from this server by a stale read, saves it in the journal, and verifies it.
    async fn save_snapshot(&self, server: usize) -> Result<Metadata, JobError>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    Running(Running),
    /// The host refuses the connection.
    Stopped,
    Unknown(ConnectionError),
}

/// The facts that a server reports without a token, which it may be unable to resolve without a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Running {
    pub(crate) program: Program,
    pub(crate) has_leader: bool,
    pub(crate) peers: usize,
    /// The index of the snapshot that the server has started from with `-bootstrap-snapshot`.
    pub(crate) snapshot_index: Option<u64>,
}

impl Status {
    pub(crate) fn running(&self) -> Option<Running> {
        match self {
            Self::Running(running) => Some(*running),
            Self::Stopped | Self::Unknown(_) => None,
        }
    }
}

impl fmt::Display for Status {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&match self {
            Self::Running(Running { program, has_leader: true, peers, .. }) => {
                t!("runs {program} with a leader and {peers} peers", program, peers)
            }
            Self::Running(Running { program, .. }) => t!("runs {program} without a leader", program),
            Self::Stopped => t!("is stopped").to_owned(),
            Self::Unknown(error) => error.text(),
        })
    }
}

pub(crate) struct LiveHosts<'a> {
    options: &'a Options,
    journal: &'a Journal,
    servers: &'a [Server],
    clients: Vec<Client>,
}

impl<'a> LiveHosts<'a> {
    pub(crate) fn new(
        settings: &Settings,
        options: &'a Options,
        journal: &'a Journal,
        servers: &'a [Server],
    ) -> Result<Self, shared_client::Error> {
        let clients = servers.iter().map(|server| Client::new(&settings.accepted_at(&server.http_address)));
        Ok(Self { options, journal, servers, clients: clients.collect::<Result<_, _>>()? })
    }

    pub(crate) fn client(&self, server: usize) -> &Client {
        &self.clients[server]
    }
}

impl Hosts for LiveHosts<'_> {
    async fn status(&self, server: usize) -> Status {
        match probe(self.client(server), PROBE_TIMEOUT).await.map_err(|error| classify(&error)) {
            Ok(running) => Status::Running(running),
            Err(ConnectionError::Refused) => Status::Stopped,
            Err(error) => Status::Unknown(error),
        }
    }

    fn run(&self, command: Command, server: usize) -> BoxFuture<'static, Result<(), JobError>> {
        let Server { node, ip, .. } = self.servers[server].clone();
        let template = self.options.template(command).to_owned();
        let limit = self.options.step_limit();
        let file = self.journal.snapshot_path();
        let input = self.journal.command_input();
        async move {
            let input = Input::Detached(input.map_err(JobError::Start)?.into());
            let values = exec::Values { node: &node, address: &ip, file: Some(&file) };
            exec::run(&template, values, limit, input).await.map(drop)
        }
        .boxed()
    }

    async fn read_consistently(&self, server: usize) -> Result<(), JobError> {
        let request = self.client(server).get("/v1/catalog/service/consul").query("consistent", "");
        request.within(REQUEST_TIMEOUT).send().await?;
        Ok(())
    }

    async fn raft_stats(&self, server: usize) -> Result<RaftStats, JobError> {
        let request = self.client(server).get("/v1/agent/self").within(self.options.step_limit());
        let response: Value = request.json().await?;
        let stats = parse_raft_stats(&response).and_then(|stats| RaftStats::parse(&stats));
        stats.ok_or_else(|| JobError::Refused(t!("/v1/agent/self lacks the figures of Raft").to_owned()))
    }

    async fn save_snapshot(&self, server: usize) -> Result<Metadata, JobError> {
        let request = self.client(server).get("/v1/snapshot").query("stale", "").within(self.options.step_limit());
        let (metadata, _) = save_snapshot(request, &self.journal.snapshot_path()).await?;
        Ok(metadata)
    }
}

pub(crate) async fn probe(client: &Client, limit: Duration) -> Result<Running, shared_client::Error> {
    let get = |path| client.get(path).within(limit);
    let bootstrap: Option<BootstrapStatus> = get("/v1/status/bootstrap").json_if_found().await?;
    let leader: String = get("/v1/status/leader").json().await?;
    let peers: Option<Vec<String>> = get("/v1/status/peers").json().await?;
    Ok(Running {
        program: if bootstrap.is_some() { Program::Quorate } else { Program::Consul },
        has_leader: !leader.is_empty(),
        peers: peers.map_or(0, |peers| peers.len()),
        snapshot_index: bootstrap.and_then(|bootstrap| bootstrap.snapshot_index),
    })
}
