//! The server of the sandbox: Raft in memory, the backend, and HTTP and DNS without listeners.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use agent_archive::Contents;
use agent_backend::Watches;
use agent_backend::acl::agent_tokens::AgentTokens;
use agent_backend::server::session_timers::SessionTimers;
use agent_config::{Config, Host};
use agent_gossip::Gossip;
use agent_prepared_query::PreparedQueries;
use agent_runtime::connection_limit::ConnectionLimit;
use agent_runtime::tasks::Tasks;
use agent_snapshots::STATE_BYTES_MAX;
use agent_store::command::{AclBuiltin, AclCommand, Command};
use agent_stream::Bus;
use agent_telemetry::Telemetry;
use agent_telemetry::logs::Logs;
use agent_tls::Certificates;
use agent_user_events::UserEvents;
use axum::body::{Body, to_bytes};
use axum::http::{Method, Request};
use serde_json::Value;
use tokio::sync::mpsc;
use uuid::Uuid;

use super::Error;
use crate::agent::control::Control;
use crate::agent::error::StartError;
use crate::agent::start_context::StartContext;
use crate::agent::systemd::Systemd;
use crate::agent::{build, edges, local_wiring};

const PEER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
/// The only read endpoint that is not requested with GET.
const AUTHORIZE: &str = "/v1/internal/acl/authorize";

pub(super) struct Server {
    api: Arc<agent_http::Api>,
    dns: agent_config::Dns,
    tasks: Tasks,
}

impl Server {
    pub(super) async fn start(settings: &Value) -> Result<Self, Error> {
        let start = start_context(settings)?;
        let tasks = Tasks::new();
        Ok(Self { api: start_api(&start, &tasks).await?, dns: start.config.dns, tasks })
    }

    /// Writes the commands of a restore. `agent_snapshots::restore` needs a file, and this archive must stay in memory.
    pub(super) async fn restore(&self, archive: &[u8]) -> Result<Contents, Error> {
        let (metadata, contents) = shared_snapshot::read(archive, STATE_BYTES_MAX, |state| {
            agent_archive::convert(state, &Contents::default(), |_| Ok(()))
        })?;
        metadata.check_restorable(contents.size)?;
        let mut steps = Vec::new();
        shared_snapshot::read(archive, STATE_BYTES_MAX, |state| {
            agent_snapshots::restore_steps(state, &contents, contents.last_index, &mut |step| steps.push(step))
        })?;
        for step in steps {
            self.api.context.backend.write(Command::Restore(step)).await?;
        }
        Ok(contents)
    }

    pub(super) fn has_ca_key(&self) -> bool {
        let ca = self
            .api
            .context
            .backend
            .local_server()
            .and_then(|server| agent_archive::restored_authority(&server.store()));
        ca.is_some_and(|ca| !ca.key.0.is_empty())
    }

    pub(super) async fn add_management_token(&self, secret: &str) -> Result<(), Error> {
        let token = AclBuiltin::MasterToken { accessor: Uuid::new_v4(), secret: secret.into() };
        self.api.context.backend.write(AclCommand::AddBuiltin(token).into()).await?;
        Ok(())
    }

    pub(super) async fn http(&self, target: &str, token: &str, body: Vec<u8>) -> Result<(u16, Vec<u8>), Error> {
        let method = if target.starts_with(AUTHORIZE) { Method::POST } else { Method::GET };
        let request = Request::builder().method(method).uri(target).header(shared_api::query::TOKEN, token);
        let caller = agent_http::Caller { api: Arc::clone(&self.api), peer: PEER, stop: self.tasks.token() };
        let (head, body) = caller.call(request.body(Body::from(body))?).await.into_parts();
        Ok((head.status.as_u16(), to_bytes(body, usize::MAX).await?.into()))
    }

    pub(super) async fn dns(&self, token: &str, query: &[u8]) -> Vec<u8> {
        let backend = self.api.context.backend.with_sent_token(token);
        let context = agent_dns::Context {
            prepared_queries: PreparedQueries {
                backend: backend.clone(),
                ..self.api.context.discovery.prepared_queries.clone()
            },
            backend,
            cache: self.api.context.discovery.cache.clone(),
            settings: self.dns.clone(),
            recursors: Vec::new(),
            datacenter: self.api.context.node.datacenter.clone(),
        };
        agent_dns::Handle::new(context).respond(query, PEER).await.unwrap_or_default()
    }
}

fn start_context(settings: &Value) -> Result<StartContext, Error> {
    let arguments = ["-dev", "-node=sandbox", "-hcl", &settings.to_string()].map(str::to_owned);
    let loaded = agent_config::load(&arguments, &Host::default()).map_err(Error::Config)?;
    // The configuration is loaded with `-dev`, which needs no data directory. Turn that off again, since it would also
    // indent every response.
    let config = Config { dev: false, bootstrap: true, ..loaded.config };
    Ok(StartContext {
        started_over: Default::default(),
        settings: loaded.settings,
        config_notices: Vec::new(),
        config_paths: loaded.paths,
        config_stamps: loaded.stamps,
        certificates: Certificates::default(),
        http_connections: ConnectionLimit::new(0),
        node_id: Uuid::new_v4(),
        audit: None,
        raft_dir: None,
        snapshot: None,
        serf_dir: None,
        descriptors: None,
        snapshot_index: None,
        tokens: AgentTokens::new(&config.acl.tokens),
        session_timers: SessionTimers::default(),
        cache: agent_cache::AgentCache::new(crate::agent::cache_budget::FALLBACK_BYTES, false),
        logs: Logs::new(shared_events::Level::Error),
        telemetry: Telemetry::default(),
        systemd: Systemd::default(),
        config,
    })
}

/// Starts Raft, the backend and the API of the sandbox. Their notices are dropped, since there is no event stream to
/// receive them.
async fn start_api(start: &StartContext, tasks: &Tasks) -> Result<Arc<agent_http::Api>, StartError> {
    let name = &start.config.node_name;
    let watches = Watches::new();
    let pool = agent_rpc::Pool::with_certificates(None, Certificates::default(), tasks);
    let raft = build::open_raft(start, None, pool.clone(), tasks, mpsc::channel(1).0, watches.on_applied()).await?;
    if let Some(raft) = &raft {
        raft.start_first_election().await.map_err(|error| StartError::FirstElection(Box::new(error)))?;
    }
    let lan = Gossip::detached(name);
    let backend = build::backend(start, raft.as_ref(), watches, pool, &lan, tasks)?;
    let (local, checks) = local_wiring::open(start, mpsc::channel(1).0, &backend, tasks)?;
    let services = Box::new(Vec::new);
    let settings = agent_user_events::Settings { node_name: name.clone(), server: true, services, remote_exec: None };
    let user_events = UserEvents::start(settings, lan.clone(), mpsc::channel(1).1, mpsc::channel(1).0, tasks);
    let no_sockets = edges::Sockets::default();
    let bus = Bus::new(name, "");
    let (control, _) = Control::new(start.started_over.clone());
    Ok(edges::start(start, tasks, no_sockets, &lan, None, &backend, &local, checks, &bus, user_events, control)?.api)
}
