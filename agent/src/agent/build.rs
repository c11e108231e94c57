//! Builds the agent. Binds all sockets first, so that a port in use is found before anything is written. Then starts
//! Raft and gossip, the backend, the workers, and last the HTTP, DNS and RPC servers.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::{
    AccessControl, AccessSettings, Backend, CallLimits, RateLimit, RequestLimits, ServerPool, Watches,
};
use agent_ca::NoMesh;
use agent_config::{Bind, Config, JoinTarget};
use agent_gossip::keyring::{Key, Keyring};
use agent_gossip::{Gossip, SerfEvent};
use agent_http::unix_socket::{Permissions, UnixSocket};
use agent_leader::{Autopilot, Duties};
use agent_local::Local;
use agent_raft::bootstrap::{BootstrapConfig, BootstrapCoordinator, JoinTargets, Seed};
use agent_raft::{OnApplied, Raft};
use agent_runtime::connection_limit::ConnectionLimit;
use agent_runtime::sockets::Listeners;
use agent_runtime::tasks::Tasks;
use agent_runtime::{clock, conditions, sockets};
use agent_snapshots::Backups;
use agent_store::command::AutopilotFields;
use agent_stream::{Bus, Relay, Sources, pump, session_events};
use agent_swim::admission::AdmissionPolicy;
use agent_swim::identity::StartOver;
use agent_swim::timing::Timing;
use agent_undo::Keeper;
use agent_user_events::filter::Service;
use agent_user_events::{UserEvents, remote_exec};
use agent_watch::Watches as ConfiguredWatches;
use shared_events::consul_server::{CLUSTER_TAG, SNAPSHOT_TAG, UNASSIGNED_CLUSTER};
use shared_events::{AgentEvent, MemberEvent, Pool};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};

use super::control::{Control, Request};
use super::edges::{self, Edges};
use super::error::{ListenError, StartError};
use super::servers::{self, LogStyle};
use super::start_context::StartContext;
use super::systemd::Systemd;
use super::tags::tags;
use super::{
    auto_encrypt, auto_reload, certificates, coordinate_updates, expiry, federation, identity, local_wiring,
    protection, rpc_server, unset_acls, watch_api,
};

/// The most notices that may wait for the event stream. Senders count the notices that a full queue drops.
const NOTICES_MAX: usize = 4_096;
/// The capacity of the queues for notices of members, and of services and checks. It is twice the size of the largest
/// pool, because a join reports a whole pool at once, and a dropped notice would stay missing from the event stream's
/// snapshot. A queue takes memory only for the notices that wait in it.
const STATE_NOTICES_MAX: usize = 1 << 18;

/// How long requests to a starting client agent wait for its first server, since the agent serves HTTP and DNS before
/// it has joined. The time is short, because a member on the same network answers within milliseconds.
const FIRST_SERVER_WAIT: Duration = Duration::from_secs(1);

/// The running agent. `shutdown` stops its parts in the reverse order of their start.
pub(super) struct Running {
    /// The tasks of the configured watches and of remote commands. They are stopped first, because they use the HTTP
    /// API and the backend.
    pub watchers: Tasks,
    pub watches: ConfiguredWatches,
    pub edges: Tasks,
    pub workers: Tasks,
    pub engines: Tasks,
    /// The RPC server. Closed last, because other agents treat a closed port as the end of this process.
    pub server: Tasks,
    pub stream: Tasks,
    pub lan: Gossip,
    pub wan: Option<Gossip>,
    pub raft: Option<Raft>,
    /// Forms a cluster with other servers if `bootstrap_expect` is set.
    pub bootstrap: Option<BootstrapCoordinator>,
    pub backend: Backend,
    pub local: Local,
    /// The node ID, which is also the Raft ID of a server.
    pub server_id: String,
    pub requests: mpsc::Receiver<Request>,
    pub start_overs: watch::Receiver<Option<StartOver>>,
    /// A request to start over has found this server's cluster in use.
    pub was_used: bool,
    pub agent_events: mpsc::Sender<AgentEvent>,
    pub addresses: edges::Addresses,
    /// The handles through which a reload reconfigures the DNS servers.
    pub names: Vec<agent_dns::Handle>,
    /// The limit `limits.rpc_max_conns_per_client`, kept so that a reload can change it.
    pub rpc_connections: Option<ConnectionLimit>,
    pub api: Arc<agent_http::Api>,
    pub systemd: Systemd,
}

/// Builds and starts the agent. A server does not take part in elections yet when this returns.
pub(super) async fn build(start: &StartContext, seed: Option<Seed>, tasks: &Tasks) -> Result<Running, StartError> {
    let config = &start.config;
    let (rpc, sockets) = bind(start).await?;
    let boot = format!("{:016x}", uuid::Uuid::new_v4().as_u64_pair().0);
    let bus = Bus::new(&config.node_name, &boot);
    let (member_notices, members) = mpsc::channel(STATE_NOTICES_MAX);
    let (raft_notices, raft_events) = mpsc::channel(NOTICES_MAX);
    let (agent_events, from_agent) = mpsc::channel(64);
    let (serf_events, from_pool) = mpsc::channel(NOTICES_MAX);
    let (user_told, user_events) = mpsc::channel(NOTICES_MAX);
    let (local_notices, from_local) = mpsc::channel(STATE_NOTICES_MAX);
    let stream = tasks.child();
    stream.spawn_until_end("log throttle", start.logs.clone().run_throttle());
    let logs = start.logs.clone();
    let sources = Sources { members, raft: raft_events, agent: from_agent, user: user_events, local: from_local, logs };
    stream.spawn("events", pump::run(bus.clone(), sources, stream.token()));

    let engines = tasks.child();
    let watches = Watches::new();
    let pool = rpc_pool(start, &engines);
    let (on_applied, session_notices) = session_events::observe(watches.on_applied());
    let (on_applied, undo) = keep_for_undo(config, on_applied);
    let raft = open_raft(start, seed, pool.clone(), &engines, raft_notices, on_applied).await?;
    unset_acls::check(config, raft.as_ref().is_some_and(|raft| raft.store().has_bootstrapped_acls()))?;
    let wan = open_wan(start, raft.as_ref(), &engines, member_notices.clone()).await?;
    let lan = open_pool(start, Pool::Lan, raft.as_ref(), &engines, member_notices, serf_events).await?;
    pool.follow(lan.members());
    let workers = tasks.child();
    identity::follow(config, raft.as_ref(), &pool, &lan, wan.as_ref(), &workers);
    session_events::start(bus.clone(), session_notices, raft.as_ref(), &workers);
    let backend = backend(start, raft.as_ref(), watches, pool.clone(), &lan, &workers)?;
    let backend = federation::start(config, backend, &pool, &lan, wan.as_ref(), &workers);
    unset_acls::inherit(config, access_settings(config)?, &backend, &lan);
    if let Some(server) = backend.local_server() {
        undo.start(server, &workers);
    }
    auto_encrypt::start(start, &pool, &lan, &backend, &workers);
    let bootstrap = raft.as_ref().map(|raft| bootstrap_coordinator(start, raft, pool.clone(), &lan, &workers));
    relay(start, &bus, pool, &lan, &backend).start(&workers);
    let (control, requests) = Control::new(start.started_over.clone());
    let edges = tasks.child();
    if config.auto_reload {
        auto_reload::start(start, control.clone(), &edges);
    }
    start_workers(start, &workers, &lan, wan.as_ref(), raft.as_ref(), &backend);
    let (local, checks) = local_wiring::open(start, local_notices, &backend, &workers)?;
    let watchers = tasks.child();
    let settings = user_event_settings(start, &local, &backend, &watchers);
    let user_events = UserEvents::start(settings, lan.clone(), from_pool, user_told, &workers);
    let Edges { addresses, names, api } =
        edges::start(start, &edges, sockets, &lan, wan.as_ref(), &backend, &local, checks, &bus, user_events, control)?;
    let server = tasks.child();
    let handlers = || handlers(&backend, raft.as_ref(), bootstrap.as_ref(), &api, &edges);
    let rpc_connections = rpc.map(|rpc| rpc_server::serve(start, rpc, handlers(), &backend, &lan, &server));
    local.start(backend.clone(), lan.members(), identity::is_passive(&lan), &workers);
    send_first_events(start, &lan, &agent_events);
    certificates::report(&start.certificates, &backend, start.config.server, &agent_events);
    certificates::watch(&start.config, start.certificates.clone(), backend.clone(), agent_events.clone(), &workers);
    Ok(Running {
        watches: watch_api::watches(Arc::clone(&api), start.descriptors, &watchers),
        api,
        watchers,
        rpc_connections,
        start_overs: lan.start_overs(),
        was_used: false,
        edges,
        workers,
        engines,
        server,
        stream,
        lan,
        wan,
        raft,
        bootstrap,
        backend,
        local,
        server_id: start.node_id.to_string(),
        requests,
        agent_events,
        addresses,
        names,
        systemd: start.systemd.clone(),
    })
}

/// Adds a keeper to Raft's callback. It is no observer of the server, which exists only after Raft has replayed its log.
fn keep_for_undo(config: &Config, next: OnApplied) -> (OnApplied, Keeper) {
    let keeper = Keeper::open(&config.node_name, config.cluster_dir().filter(|_| config.server).as_deref());
    let observer = keeper.clone();
    let on_applied: OnApplied = Arc::new(move |store, changes| {
        observer.observe(store, changes);
        next(store, changes);
    });
    (on_applied, keeper)
}

/// Binds outgoing connections to `bind_addr`, because other agents limit connections by address. Without that setting,
/// the routes choose the source.
fn rpc_pool(start: &StartContext, engines: &Tasks) -> agent_rpc::Pool {
    let source = start.config.bind_addr;
    let source = (!source.is_unspecified()).then_some(source);
    agent_rpc::Pool::with_certificates(source, start.certificates.clone(), engines)
}

/// Binds all sockets before anything starts. Only a server has one for RPC.
async fn bind(start: &StartContext) -> Result<(Option<Listeners>, edges::Sockets), StartError> {
    let config = &start.config;
    if let Some(error) = certificates::server_refusal(config, &start.certificates) {
        return Err(StartError::NotServerCertificate(error));
    }
    let rpc =
        if config.server { Some(listen_all(&config.listen.rpc_bind).map_err(StartError::ListenRpc)?) } else { None };
    log_private_ports(config);
    let mut dns = Vec::new();
    for address in sockets::without_redundant(&config.listen.dns) {
        let bound = agent_dns::Sockets::bind(address).await;
        dns.push(bound.map_err(|(network, cause)| ListenError { network, address, cause })?);
    }
    let mut encrypted_dns = Vec::new();
    for (protocol, address) in agent_dns::encrypted_addresses(&config.listen)? {
        encrypted_dns.push((protocol, listen(address)?));
    }
    let mut http = Vec::new();
    for address in sockets::without_redundant(&config.listen.http) {
        http.push(listen(address)?);
    }
    let mut https = Vec::new();
    for address in sockets::without_redundant(&config.listen.https) {
        https.extend(if_https_needs_it(config, listen(address))?);
    }
    let http_unix = bind_unix(config, &config.listen.http_sockets)?;
    let https_unix = if_https_needs_it(config, bind_unix(config, &config.listen.https_sockets))?.unwrap_or_default();
    let serves_dns = !dns.is_empty() || !encrypted_dns.is_empty();
    let recursors = if serves_dns { agent_dns::recursors(&config.dns.recursors).await? } else { Vec::new() };
    Ok((
        rpc,
        edges::Sockets { dns, encrypted_dns, recursors, api: edges::ApiSockets { http, http_unix, https, https_unix } },
    ))
}

/// Turns a failure to bind the HTTPS port into a warning if there is no certificate, since the port could serve nobody
/// anyway.
fn if_https_needs_it<T, E: std::fmt::Display>(config: &Config, bound: Result<T, E>) -> Result<Option<T>, E> {
    match bound {
        Err(error) if !config.tls.has_https_certificate() => {
            let message = "ports.https stays closed until a restart, also if a reload brings a certificate";
            tracing::warn!(target: "agent", %error, "{message}");
            Ok(None)
        }
        bound => bound.map(Some),
    }
}

fn bind_unix(config: &Config, paths: &[std::path::PathBuf]) -> Result<Vec<UnixSocket>, StartError> {
    let permissions = Permissions::resolve(&config.unix_sockets);
    let mut sockets = Vec::new();
    for path in paths {
        let permissions = permissions.clone().map_err(StartError::SocketPermissions)?;
        let socket = UnixSocket::bind(path, permissions)
            .map_err(|cause| StartError::ListenUnix { path: path.clone(), cause })?;
        sockets.push(socket);
    }
    Ok(sockets)
}

fn listen(address: SocketAddr) -> Result<TcpListener, ListenError> {
    sockets::listen(address).map_err(|cause| ListenError { network: "tcp", address, cause })
}

/// Names the ports that avoid public addresses, since a refused join would otherwise look like a firewall's work.
fn log_private_ports(config: &Config) {
    let listen = &config.listen;
    let of_servers = std::iter::once(&listen.rpc_bind).chain(&listen.serf_wan_bind).filter(|_| config.server);
    let private = of_servers.chain([&listen.serf_lan_bind]).filter(|bind| !bind.others.is_empty());
    for Bind { address, others } in private {
        tracing::info!(target: "agent", %address, ?others, "Listening only on private addresses, as bind_addr is not set");
    }
}

fn listen_all(bind: &Bind) -> Result<Listeners, ListenError> {
    let first = listen(bind.address)?;
    let others = sockets::bind_others(bind.address, &bind.others, sockets::listen);
    Ok(Listeners::new(first, others.map_err(|(address, cause)| ListenError { network: "tcp", address, cause })?))
}

pub(super) async fn open_raft(
    start: &StartContext,
    seed: Option<Seed>,
    pool: agent_rpc::Pool,
    engines: &Tasks,
    notices: mpsc::Sender<agent_raft::Notice>,
    on_applied: OnApplied,
) -> Result<Option<Raft>, StartError> {
    let config = &start.config;
    if !config.server {
        return Ok(None);
    }
    let options = agent_raft::Options {
        dir: start.raft_dir.clone(),
        node_id: start.node_id,
        node_name: config.node_name.clone(),
        address: config.listen.rpc_advertise.to_string(),
        multiplier: config.performance.raft_multiplier,
        bootstrap: config.elects_itself() && !config.looks_for_cluster(),
        retention: retention(config),
    };
    let raft = Raft::prepare(options, seed, pool, engines, notices, on_applied).await;
    raft.map(Some).map_err(|error| StartError::Raft(Box::new(error)))
}

async fn open_wan(
    start: &StartContext,
    raft: Option<&Raft>,
    engines: &Tasks,
    notices: mpsc::Sender<MemberEvent>,
) -> Result<Option<Gossip>, StartError> {
    if !start.config.server || start.config.listen.serf_wan_bind.is_none() {
        return Ok(None);
    }
    // Drop the user events of the WAN pool, which Consul ignores too.
    let (ignored, _) = mpsc::channel(1);
    open_pool(start, Pool::Wan, raft, engines, notices, ignored).await.map(Some)
}

async fn open_pool(
    start: &StartContext,
    pool: Pool,
    raft: Option<&Raft>,
    engines: &Tasks,
    notices: mpsc::Sender<MemberEvent>,
    serf_events: mpsc::Sender<SerfEvent>,
) -> Result<Gossip, StartError> {
    let config = &start.config;
    let wan = pool == Pool::Wan;
    let listen = &config.listen;
    let (bind, advertise, name) = match (wan, &listen.serf_wan_bind, listen.serf_wan_advertise) {
        (true, Some(bind), Some(advertise)) => (bind, advertise, format!("{}.{}", config.node_name, config.datacenter)),
        _ => (&listen.serf_lan_bind, listen.serf_lan_advertise, config.node_name.clone()),
    };
    let (keyring, keyring_file) = open_keyring(start, wan)?;
    let admission = AdmissionPolicy {
        pool,
        name: name.clone(),
        node_id: start.node_id.to_string(),
        datacenter: config.datacenter.clone(),
        server: config.server,
        allowed: if wan { config.join_wan.allowed.clone() } else { config.join_lan.allowed.clone() },
    };
    let mut tags = tags(config, start.node_id, wan);
    if !wan && let Some(fingerprint) = &start.snapshot {
        tags.insert(SNAPSHOT_TAG.to_owned(), fingerprint.clone());
    }
    let membership = identity::at_start(config, raft);
    if raft.is_some_and(Raft::has_log) {
        tags.insert(
            CLUSTER_TAG.to_owned(),
            membership.as_ref().map_or(UNASSIGNED_CLUSTER, |it| &it.cluster_id).to_owned(),
        );
    }
    let options = agent_gossip::Options {
        membership,
        has_join_addresses: !config.join_lan.retry.is_empty(),
        standing: raft.map(identity::standing),
        catalog: raft.map(identity::catalog),
        admission: Some(admission),
        pool,
        name,
        bind: bind.address,
        also_bind: bind.others.clone(),
        advertise: advertise.ip(),
        advertise_port: advertise.port(),
        tags,
        timing: timing(config, wan),
        server: config.server,
        keyring,
        keyring_file,
        serf_events,
        coordinates: !config.disable_coordinates,
        snapshot: start.serf_dir.as_ref().map(|dir| agent_gossip::snapshot::Options {
            path: dir.join(if wan { "remote.snapshot" } else { "local.snapshot" }),
            // A sole server always rejoins its old members after a leave: it stays in the Raft configuration, and its
            // clients have no other server.
            rejoin_after_leave: config.rejoin_after_leave || (!wan && raft.is_some_and(Raft::starts_alone)),
        }),
    };
    let role = role(config);
    let pool = if wan { "WAN" } else { "LAN" };
    Gossip::open(options, engines, notices).await.map_err(|cause| StartError::Gossip { role, pool, cause })
}

/// The word for this agent in Consul's errors.
fn role(config: &Config) -> &'static str {
    if config.server { "server" } else { "client" }
}

/// The timing of a gossip pool: its defaults, overridden by the configuration.
fn timing(config: &Config, wan: bool) -> Timing {
    let (configured, reconnect_timeout, defaults) = if wan {
        (&config.gossip_wan, config.reconnect_timeout_wan, Timing::wan())
    } else {
        (&config.gossip_lan, config.reconnect_timeout_lan, Timing::lan())
    };
    Timing {
        gossip_interval: configured.gossip_interval,
        gossip_nodes: configured.gossip_nodes as usize,
        probe_interval: configured.probe_interval,
        probe_timeout: configured.probe_timeout,
        suspicion_multiplier: configured.suspicion_mult,
        retransmit_multiplier: configured.retransmit_mult,
        reconnect_timeout: if reconnect_timeout.is_zero() { defaults.reconnect_timeout } else { reconnect_timeout },
        ..defaults
    }
}

/// The encryption keys of a pool: those of the keyring file if it exists, otherwise the configured key.
fn open_keyring(start: &StartContext, wan: bool) -> Result<(Arc<Keyring>, Option<std::path::PathBuf>), StartError> {
    let config = &start.config;

    let given = config.encrypt.as_ref().map(|key| Key::new(&key.0)).transpose()?;
    let file = match &start.serf_dir {
        Some(dir) if !config.disable_keyring_file => {
            Some(dir.join(if wan { "remote.keyring" } else { "local.keyring" }))
        }
        _ => None,
    };
    let keys = match &file {
        Some(path) => {
            let keys = agent_gossip::keyring_file::open(path, given.clone()).map_err(StartError::Keyring)?;
            if given.is_some_and(|given| !keys.contains(&given)) {
                let keyring = if wan { "WAN" } else { "LAN" };
                let file = path.display();
                tracing::warn!(target: "agent", keyring, %file, "keyring doesn't include key provided with -encrypt, using keyring");
            }
            keys
        }
        None => given.into_iter().collect(),
    };
    Ok((Keyring::new(keys, config.encrypt_verify_incoming, config.encrypt_verify_outgoing), file))
}

fn start_workers(
    start: &StartContext,
    workers: &Tasks,
    lan: &Gossip,
    wan: Option<&Gossip>,
    raft: Option<&Raft>,
    backend: &Backend,
) {
    let config = &start.config;
    let style = if config.server { LogStyle::ServerLan } else { LogStyle::Client };
    workers.spawn("lan servers", servers::log_changes(lan.members(), style, workers.token()));
    if config.http.block_endpoints.iter().any(|prefix| "/v1/agent/monitor".starts_with(prefix)) {
        conditions::withhold_names();
    }
    backend.exchange_conditions(lan, workers);
    if let Some(wan) = wan {
        workers.spawn("wan servers", servers::log_changes(wan.members(), LogStyle::ServerWan, workers.token()));
    }
    expiry::start(workers);
    if !config.server && !config.disable_coordinates {
        let lan = lan.clone();
        let backend = backend.clone();
        let node = config.node_name.clone();
        workers.spawn("coordinate updates", coordinate_updates::run(lan, backend, node, workers.token()));
    }
    if let Some(raft) = raft {
        let duties = Duties {
            node_name: config.node_name.clone(),
            server_id: start.node_id.to_string(),
            datacenter: config.datacenter.clone(),
            backend: backend.clone(),
            session_timers: start.session_timers.clone(),
            raft: raft.state(),
            members: lan.members(),
            is_restored: start.snapshot.is_some(),
            autopilot: Some(Autopilot {
                raft: raft.clone(),
                lan: lan.clone(),
                wan: wan.cloned(),
                initial_config: rules(config),
                bootstrap: config.bootstrap,
            }),
            acl: config
                .acl
                .enabled
                .then(|| agent_leader::AccessControl { master_token: config.acl.tokens.master.as_str().into() }),
        };
        duties.start(workers);
    }
    if let Some(agent_config::Backup { settings, command_timeout }) = config.backup.clone() {
        let backend = backend.clone();
        let datacenter = config.datacenter.clone();
        Backups { backend, datacenter, settings, command_timeout, descriptors: start.descriptors }.start(workers);
    }
}

fn user_event_settings(
    start: &StartContext,
    local: &Local,
    backend: &Backend,
    watchers: &Tasks,
) -> agent_user_events::Settings {
    let config = &start.config;
    let local = local.clone();
    let remote_exec = (!config.disable_remote_exec).then(|| {
        remote_exec::start(
            remote_exec::Settings {
                node_name: config.node_name.clone(),
                backend: backend.with_agent_token(),
                descriptors: start.descriptors,
            },
            watchers,
        )
    });
    agent_user_events::Settings {
        node_name: config.node_name.clone(),
        server: config.server,
        services: Box::new(move || {
            let services = local.services().into_iter();
            services.map(|service| Service { id: service.id, tags: service.tags }).collect()
        }),
        remote_exec,
    }
}

fn backend_options(config: &Config) -> agent_backend::Options {
    agent_backend::Options {
        rpc_hold_timeout: config.performance.rpc_hold_timeout,
        default_query_time: config.default_query_time,
        max_query_time: config.max_query_time,
        session_ttl_min: config.session_ttl_min,
    }
}

/// Applies the rate limits. Consul: a value of 0 or less means no rate limit, or the default burst.
pub(super) fn set_limits(backend: &Backend, config: &Config) {
    const BURST_DEFAULT: usize = 1_000;
    let limits = &config.limits;
    let burst = if limits.rpc_max_burst == 0 { BURST_DEFAULT } else { limits.rpc_max_burst };
    backend.set_rate_limit(RateLimit { per_second: limits.rpc_rate.filter(|rate| *rate > 0.0), burst });
    let cache_refresh = RateLimit { per_second: limits.cache_fetch_rate, burst: limits.cache_fetch_max_burst };
    backend.set_call_limits(CallLimits { timeout: limits.rpc_client_timeout, cache_refresh });
    backend.set_request_limits(limits.request_limits.map(|it| RequestLimits {
        is_enforced: it.is_enforced,
        read_rate: it.read_rate,
        write_rate: it.write_rate,
    }));
}

pub(super) fn no_mesh(config: &Config) -> NoMesh {
    if config.connect_enabled { NoMesh::Enabled } else { NoMesh::Disabled }
}

pub(super) fn retention(config: &Config) -> agent_raft::Retention {
    let agent_config::Raft { snapshot_threshold, snapshot_interval, trailing_logs, .. } = config.raft;
    agent_raft::Retention { snapshot_threshold, snapshot_interval, trailing_logs }
}

/// The backend: a server uses its own Raft node, a client sends requests to servers.
pub(super) fn backend(
    start: &StartContext,
    raft: Option<&Raft>,
    watches: Watches,
    pool: agent_rpc::Pool,
    lan: &Gossip,
    workers: &Tasks,
) -> Result<Backend, StartError> {
    let config = &start.config;
    let servers = ServerPool::start(pool, lan.members(), config.datacenter.clone(), start.node_id.to_string(), workers);
    if !config.join_lan.retry.is_empty() {
        servers.expect_first(FIRST_SERVER_WAIT);
    }
    let access = AccessControl::new(
        config.acl.enabled.then_some(access_settings(config)?),
        start.tokens.clone(),
        &config.node_name,
        &config.datacenter,
        workers,
    );
    let backend = match raft {
        Some(raft) => {
            let backend = Backend::server(raft.clone(), watches, servers, backend_options(config), access);
            config.cluster_dir().iter().fold(backend, |backend, path| backend.with_data_dir(path))
        }
        None => Backend::client(servers, backend_options(config), access),
    };
    if let Some(server) = backend.local_server() {
        start.session_timers.install(server);
        agent_login::install(server);
        agent_snapshots::install(server);
        if let Some(initial) = &config.authority {
            agent_ca::install(server, initial.clone(), &config.dns.domain);
        }
    }
    set_limits(&backend, config);
    super::last_seen::keep_current(config, workers);
    Ok(backend)
}

/// Returns the backend's ACL settings, whether or not ACLs are enabled.
pub(super) fn access_settings(config: &Config) -> Result<AccessSettings, StartError> {
    let failed = |cause| StartError::AclPolicy { role: role(config), cause };
    // Consul: a wrong policy prevents the start even while access control is off.
    let (default_policy, down_policy) = config.acl.policies().map_err(failed)?;
    let role_ttl = if config.acl.role_ttl.is_zero() { Duration::MAX } else { config.acl.role_ttl };
    Ok(AccessSettings {
        default_policy,
        down_policy,
        ttl: config.acl.token_ttl.min(config.acl.policy_ttl).min(role_ttl),
        needs_list: config.acl.enable_key_list_policy,
    })
}

/// The handlers for RPC requests of other agents.
fn handlers(
    backend: &Backend,
    raft: Option<&Raft>,
    bootstrap: Option<&BootstrapCoordinator>,
    api: &Arc<agent_http::Api>,
    edges: &Tasks,
) -> agent_rpc::Handlers {
    let http = Some((agent_rpc::Service::Http, agent_http::relay_handler(Arc::clone(api), edges)));
    let events = Some((
        agent_rpc::Service::Events,
        agent_stream::relay::handler(&api.context.monitoring.events, backend, agent_http::may_read_event),
    ));
    let raft = raft.map(|raft| (agent_rpc::Service::Raft, raft.handler()));
    let bootstrap = bootstrap.map(|bootstrap| (agent_rpc::Service::Bootstrap, bootstrap.handler()));
    let requests = agent_audit::rpc_handler(api.context.monitoring.audit.as_ref(), backend);
    [Some((agent_rpc::Service::Backend, requests)), raft, bootstrap, events, http].into_iter().flatten().collect()
}

fn relay(start: &StartContext, bus: &Bus, pool: agent_rpc::Pool, lan: &Gossip, backend: &Backend) -> Relay {
    let config = &start.config;
    Relay {
        bus: bus.clone(),
        pool,
        members: lan.members(),
        datacenter: config.datacenter.clone(),
        node_name: config.node_name.clone(),
        server: config.server,
        tokens: backend.reader_tokens(),
    }
}

fn bootstrap_coordinator(
    start: &StartContext,
    raft: &Raft,
    pool: agent_rpc::Pool,
    lan: &Gossip,
    workers: &Tasks,
) -> BootstrapCoordinator {
    let config = &start.config;
    let own = BootstrapConfig {
        id: start.node_id,
        name: config.node_name.clone(),
        datacenter: config.datacenter.clone(),
        expect: config.bootstrap_expect,
        snapshot: start.snapshot.clone(),
    };
    let seen = servers::watch_servers(lan.members(), workers);
    raft.follow_gossip(seen.clone(), workers);
    let hosts = config.join_lan.retry.iter().filter_map(|target| match target {
        JoinTarget::Address(address) => Some(servers::host_of(address)),
        JoinTarget::Provider(_) => None,
    });
    let targets = JoinTargets { hosts: hosts.collect(), port: config.listen.rpc_advertise.port() };
    BootstrapCoordinator::new(own, raft.initializer(), pool, seen, targets)
}

/// The initial autopilot configuration.
fn rules(config: &Config) -> AutopilotFields {
    let autopilot = &config.autopilot;
    AutopilotFields {
        cleanup_dead_servers: autopilot.cleanup_dead_servers,
        last_contact_threshold: autopilot.last_contact_threshold,
        max_trailing_logs: autopilot.max_trailing_logs,
        min_quorum: u64::from(autopilot.min_quorum),
        server_stabilization_time: autopilot.server_stabilization_time,
        redundancy_zone_tag: autopilot.redundancy_zone_tag.clone(),
        disable_upgrade_migration: autopilot.disable_upgrade_migration,
        upgrade_version_tag: autopilot.upgrade_version_tag.clone(),
    }
}

/// Publishes the first events of this agent: that it runs, and its security settings.
fn send_first_events(start: &StartContext, lan: &Gossip, events: &mpsc::Sender<AgentEvent>) {
    let _ = events.try_send(running_event(start));
    let _ = events.try_send(protection::event(&start.config, &start.certificates, lan));
}

fn running_event(start: &StartContext) -> AgentEvent {
    AgentEvent::Running {
        node_id: start.node_id.to_string(),
        datacenter: start.config.datacenter.clone(),
        server: start.config.server,
        version: agent_config::VERSION.to_owned(),
        api: agent_config::API_VERSION.to_owned(),
        address: start.config.advertise_addr.to_string(),
        started: clock::wall(),
    }
}
