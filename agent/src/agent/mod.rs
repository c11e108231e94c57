//! Runs the agent: loads the configuration, builds the agent, handles signals and requests, and shuts down.
//!
//! Called by `cli`. Only this module reads the host name and network interfaces.

mod auto_encrypt;
mod auto_reload;
mod bootstrap_snapshot;
mod build;
mod cache_budget;
mod certificates;
mod control;
mod coordinate_updates;
mod descriptors;
mod edges;
mod error;
mod expiry;
mod federation;
mod file_access;
mod handback;
mod identity;
mod last_seen;
mod local_wiring;
mod protection;
pub mod quorum;
mod rpc_server;
mod sampler;
pub mod sandbox;
mod servers;
mod shutdown;
pub mod signals;
mod start_context;
mod start_over;
mod systemd;
mod tags;
mod trial;
mod unset_acls;
mod watch_api;
mod web_ui;

use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;

use agent_audit::Audit;
use agent_backend::acl::agent_tokens::AgentTokens;
use agent_backend::server::session_timers::SessionTimers;
use agent_config::{Config, VERSION};
use agent_datadir::DataDir;
use agent_discovery::RetryJoin;
use agent_raft::Raft;
use agent_raft::bootstrap::Seed;
use agent_runtime::conditions::EXPLAINED;
use agent_runtime::connection_limit::ConnectionLimit;
use agent_runtime::scope::Scope;
use agent_runtime::tasks::Tasks;
use agent_swim::identity::StartOver;
use agent_telemetry::Telemetry;
use agent_telemetry::logs::{self, Logs};
use agent_tls::Certificates;
use agent_tls::settings::Tls;
use futures_util::StreamExt;
use shared_events::{AgentEvent, Pool};
use shared_files::{Access, IfExists};

use self::build::{Running, build};
use self::control::{Refused, Request};
use self::error::{ReloadError, StartError};
use self::shutdown::Cause;
use self::signals::{Signals, Subscribe};
use self::start_context::StartContext;
use self::systemd::Systemd;

/// Why the agent did not start: the text for standard error and the exit code.
pub struct Refusal {
    pub text: String,
    pub code: u8,
}

impl From<String> for Refusal {
    fn from(text: String) -> Self {
        Self { text, code: 1 }
    }
}

/// Runs an agent until it ends and returns its exit code.
pub fn run(arguments: &[String], signals: Subscribe) -> Result<u8, Refusal> {
    let mut loaded = agent_config::load(arguments, &agent_config::host())
        .map_err(|errors| Refusal { code: systemd::refusal_code(errors.is_temporary()), text: errors.to_string() })?;
    bootstrap_snapshot::find_in_data_dir(&mut loaded.config);
    let config = loaded.config.clone();
    let failed = |text: String| {
        let remedies = remedies(&config).into_iter().map(|denied| format!("\n==> {denied}"));
        Refusal { code: systemd::refusal_code(true), text: text + &remedies.collect::<String>() }
    };
    let certificates = Certificates::open(&config.tls).map_err(|error| failed(format!("==> {error}")))?;
    let telemetry = Telemetry::install(&config, &agent_config::host().hostname).map_err(|error| {
        failed(format!("==> failed to initialize telemetry: {}", shared_text::error::chain(&error)))
    })?;
    if let Some(trial) = trial::requested(&config) {
        return end_trial(&trial::obstacles(&trial, &config, &certificates));
    }
    open_and_run(loaded, certificates, telemetry, arguments, signals).map_err(failed)
}

/// Explains a failed start under systemd, whose user and restrictions the operator does not have in a shell.
fn remedies(config: &Config) -> Vec<file_access::Denied> {
    if systemd::is_manager() { file_access::denied(config) } else { Vec::new() }
}

/// Opens the data directory and the logs, and runs the agent. The error is the text for standard error.
fn open_and_run(
    loaded: agent_config::Loaded,
    certificates: Certificates,
    telemetry: Telemetry,
    arguments: &[String],
    signals: Subscribe,
) -> Result<u8, String> {
    let mut config = loaded.config.clone();
    let mut data = None;
    if let Some(path) = &config.data_dir {
        // Consul: `-dev` leaves Raft data alone, so such a server uses the directory as a client does.
        let role = Config { server: config.server && !config.dev, ..config.clone() };
        data = Some(DataDir::open(path, &role).map_err(|error| format!("==> {}", shared_text::error::chain(&error)))?);
    }
    let origin = data.as_mut().map(DataDir::take_origin).unwrap_or_default();
    bootstrap_snapshot::complete_config(&mut config, &origin);
    last_seen::check(&config).map_err(|error| format!("==> {error}"))?;
    let node_id = match &data {
        Some(data) => data.node_id(),
        None => config.node_id.unwrap_or_else(|| agent_datadir::new_node_id(&config)),
    };
    let logs = Logs::new(level(&config));
    logs.install();
    logs.open(log_settings(&config)).map_err(|error| format!("==> Failed to setup logging: {error}"))?;
    logs.print_banner(agent_config::banner(&config, &node_id.to_string(), VERSION).trim_end_matches('\n'));
    logs.print_banner("");
    logs.flush_buffered();
    log_notices(&loaded);
    bootstrap_snapshot::log(&config, &origin);
    let snapshot = origin.into_snapshot();
    if let Some(data) = &data {
        log_data_dir_warnings(data, &config);
    }
    let audit = Audit::start(&config.audit).map_err(|error| format!("==> failed to start the audit log: {error}"))?;
    let cluster_data = data.as_ref().filter(|_| !config.dev);
    let start = StartContext {
        audit,
        descriptors: descriptors::raise(),
        raft_dir: cluster_data.map(DataDir::raft),
        snapshot: snapshot.as_ref().map(|snapshot| snapshot.fingerprint.clone()),
        snapshot_index: snapshot.as_ref().map(|snapshot| snapshot.index),
        serf_dir: cluster_data.map(DataDir::serf),
        certificates,
        http_connections: ConnectionLimit::new(config.limits.http_max_conns_per_client),
        node_id,
        tokens: tokens(&config),
        session_timers: SessionTimers::default(),
        cache: cache_budget::new_cache(&config),
        started_over: Default::default(),
        logs,
        telemetry,
        systemd: Systemd::from_environment(),
        config,
        settings: loaded.settings,
        config_notices: loaded.notices,
        config_paths: loaded.paths,
        config_stamps: loaded.stamps,
    };
    let code = run_to_end(start, snapshot.map(|snapshot| snapshot.seed), arguments, signals)?;
    drop(data);
    Ok(code)
}

/// Runs the agent on a new Tokio runtime, then flushes the audit log and the log. Returns the exit code.
fn run_to_end(
    start: StartContext,
    seed: Option<Seed>,
    arguments: &[String],
    signals: Subscribe<'_>,
) -> Result<u8, String> {
    let audit = start.audit.clone();
    let log = start.logs.clone();
    let config = start.config.clone();
    let scope = Scope::current();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .thread_name("agent")
        .on_thread_start(move || scope.enter())
        .build()
        .map_err(|error| format!("==> start the runtime: {error}"))?;
    let code = runtime.block_on(serve(start, seed, arguments, signals));
    // Do not wait for threads that are blocked by a failing disk.
    runtime.shutdown_timeout(std::time::Duration::from_secs(1));
    handback::write_consul_files(&config);
    if let Some(audit) = audit {
        audit.finish();
    }
    log.finish();
    Ok(code)
}

fn log_data_dir_warnings(data: &DataDir, config: &Config) {
    if let Some(previous) = data.previous_datacenter() {
        let text = "the data directory is from another datacenter, with its services, tokens and gossip keys: \
                    unless this agent is meant to move, correct datacenter in its configuration";
        tracing::warn!(target: "agent", previous, configured = config.datacenter, "{text}");
    }
    if config.dev && agent_datadir::has_raft_log(data.path()) {
        let text = "-dev starts empty, and leaves the Raft data in the data directory alone: to open that data, replace \
                    -dev by -server, and give the configuration of the server that wrote it";
        tracing::warn!(target: "agent", data_dir = %data.path().display(), "{text}");
    }
    if config.dev && agent_datadir::has_consul_data(data.path()) {
        let text = "-dev starts empty, and leaves Consul's Raft data in the data directory alone: to take that data \
                    over, migrate the cluster with the console's command migrate";
        tracing::warn!(target: "agent", data_dir = %data.path().display(), "{text}");
    }
    for warning in data.warnings() {
        tracing::warn!(target: "agent", "{warning}");
    }
}

fn end_trial(obstacles: &[trial::Obstacle]) -> Result<u8, Refusal> {
    if !obstacles.is_empty() {
        let lines: Vec<String> = obstacles.iter().map(|it| format!("==> The trial start has failed: {it}")).collect();
        return Err(Refusal { code: systemd::refusal_code(false), text: lines.join("\n") });
    }
    let _ =
        writeln!(std::io::stdout(), "==> The trial start has passed. This server starts when it gets the snapshot.");
    Systemd::from_environment().ready();
    Ok(0)
}

/// Returns the agent's ACL tokens: those of the configuration and, with token persistence, those that were set through
/// the API and saved in the data directory.
fn tokens(config: &Config) -> AgentTokens {
    let persists_tokens = config.acl.enabled && config.acl.enable_token_persistence;
    match &config.data_dir {
        Some(data_dir) if persists_tokens => AgentTokens::open(&config.acl.tokens, data_dir),
        _ => AgentTokens::new(&config.acl.tokens),
    }
}

/// Logs warnings and notices about the configuration.
fn log_notices(loaded: &agent_config::Loaded) {
    for warning in agent_config::warnings(loaded) {
        match warning.logger {
            "agent.auto_config" => tracing::warn!(name: EXPLAINED, target: "agent.auto_config", "{}", warning.message),
            _ if warning.is_routine => tracing::warn!(name: EXPLAINED, target: "agent", "{}", warning.message),
            _ => tracing::warn!(target: "agent", "{}", warning.message),
        }
    }
    let about_mesh = loaded.notices.iter().filter(|notice| notice.is_about_mesh()).count();
    if about_mesh > 0 {
        metrics::gauge!("quorate.mesh.ignored_settings").set(about_mesh as f64);
    }
    for notice in &loaded.notices {
        if notice.is_warning {
            tracing::warn!(target: "agent", "{notice}")
        } else {
            tracing::info!(target: "agent", "{notice}")
        }
    }
}

fn log_settings(config: &Config) -> logs::Settings {
    let log = &config.log;
    let file = |path: &PathBuf| logs::FileSettings {
        path: path.clone(),
        bytes_max: log.rotate_bytes,
        age_max: log.rotate_duration,
        archives_max: log.rotate_max_files,
        mode: 0o640,
    };
    logs::Settings {
        json: log.json,
        is_journal: systemd::is_journal(),
        file: log.file.as_ref().map(file),
        syslog: log.syslog.then_some(log.syslog_facility.1),
    }
}

fn level(config: &Config) -> shared_events::Level {
    config.log.level.parse().unwrap_or(shared_events::Level::Info)
}

async fn serve(start: StartContext, seed: Option<Seed>, arguments: &[String], signals: Subscribe<'_>) -> u8 {
    let config = start.config.clone();
    let ended = match PidFile::write(&config) {
        Ok(_pid_file) => try_serve(start, seed, arguments, signals).await,
        Err(error) => Err(error),
    };
    ended.unwrap_or_else(|error| {
        tracing::error!(target: "agent", %error, "Error starting agent");
        for denied in remedies(&config) {
            tracing::error!(target: "agent", "{denied}");
        }
        let code = systemd::refusal_code(!matches!(error, StartError::AclsUnset));
        tracing::info!(target: "agent", code, "Exit code");
        code
    })
}

/// Builds the agent, and starts its joins and, on a server, its first election or bootstrap.
async fn launch(start: &StartContext, seed: Option<Seed>, tasks: &Tasks) -> Result<Running, StartError> {
    // Parse the watches first, so that an invalid one fails the start before any socket is bound.
    let watches = watch_definitions(&start.config)?;
    let mut running = build(start, seed, tasks).await?;
    if let Some((raft, file)) = running.raft.clone().zip(bootstrap_snapshot::found_file(start)) {
        running.workers.spawn_until_end("bootstrap snapshot", bootstrap_snapshot::delete_when_used(raft, file));
    }
    if start.snapshot.is_some() {
        bootstrap_snapshot::rejoin(&running).await?;
    }
    // Consul: fixtures wait for one of these lines. Release 1.8 prints the first, and later ones log the second.
    start.logs.print_line("==> Consul agent running!");
    tracing::info!(target: "agent", "Consul agent running!");
    running.watches.reload(watches);
    if let Some(raft) = &running.raft {
        raft.start_first_election().await.map_err(|error| StartError::FirstElection(Box::new(error)))?;
    }
    identity::begin(&start.config, &running).await;
    start_retry_join(&start.config, &running);
    sampler::start(
        start.config.data_dir.clone(),
        start.raft_dir.is_some() && start.config.server,
        Arc::clone(&running.api),
        &running.workers,
    );
    start.systemd.start(&running.lan, running.raft.as_ref().map(Raft::state), &running.workers);
    Ok(running)
}

async fn try_serve(
    mut start: StartContext,
    seed: Option<Seed>,
    arguments: &[String],
    signals: Subscribe<'_>,
) -> Result<u8, StartError> {
    let mut signals = Signals::listen(signals).map_err(StartError::Signals)?;
    let tasks = Tasks::new();
    let mut running = launch(&start, seed, &tasks).await?;
    let mut was_reloaded = false;
    let mut config = start.config.clone();
    loop {
        let cause = wait(&mut running, &mut signals, &tasks).await;
        let cause = match cause {
            Next::End(cause) => cause,
            Next::PrintMetrics => {
                start.logs.print_line(agent_http::metrics_text(&running.api.context).await.trim_end());
                continue;
            }
            Next::StartOver(request) => {
                if !start_over::has_nothing_to_lose(&start.config, &mut running, request).await {
                    continue;
                }
                running = start_over::restart(&mut start, running, request, &tasks).await?;
                config = start.config.clone();
                if was_reloaded && let Err(error) = reload(&mut config, &start, arguments, &mut running).await {
                    error.report(&running.api);
                }
                continue;
            }
            Next::Reload(answer) => {
                was_reloaded = true;
                let done = async {
                    let result = reload(&mut config, &start, arguments, &mut running).await;
                    result.inspect_err(|error| error.report(&running.api))
                };
                let done = start.systemd.reloading(done).await;
                if let Some(answer) = answer {
                    let _ = answer.send(done.map_err(Refused::Reload));
                }
                continue;
            }
        };
        tokio::select! {
            ended = running.end(&config, cause) => match ended {
                Ok(code) => return Ok(code),
                Err(still) => running = *still,
            },
            () = signals.any() => {
                tracing::warn!(target: "agent", "received a second signal, exiting immediately");
                return Ok(1);
            }
        }
    }
}

/// Starts joining previously known members and those of `retry_join` and `retry_join_wan`.
fn start_retry_join(config: &Config, running: &Running) {
    let pools =
        [(Pool::Lan, Some(&running.lan), &config.join_lan), (Pool::Wan, running.wan.as_ref(), &config.join_wan)];
    for (pool, gossip, join) in pools {
        let Some(gossip) = gossip else { continue };
        agent_discovery::rejoin(gossip.clone(), config.server, &running.workers);
        if join.retry.is_empty() {
            continue;
        }
        let entries = join.retry.clone();
        let interval_max = join.retry_interval;
        let attempts_max = join.retry_max;
        let retry_join = RetryJoin { pool, entries, interval_max, attempts_max, is_client: !config.server };
        retry_join.start(gossip.clone(), &running.workers);
    }
}

enum Next {
    PrintMetrics,
    End(Cause),
    StartOver(StartOver),
    Reload(Option<tokio::sync::oneshot::Sender<Result<(), Refused>>>),
}

async fn wait(running: &mut Running, signals: &mut Signals, tasks: &Tasks) -> Next {
    let fatal = tasks.fatal();
    tokio::select! {
        biased;
        () = fatal.cancelled() => {
            Next::End(Cause::Failure(tasks.failure().unwrap_or_else(|| "a task failed".to_owned())))
        }
        _ = signals.interrupt.next() => Next::End(Cause::Interrupt),
        _ = signals.terminate.next() => Next::End(Cause::Terminate),
        _ = signals.hangup.next() => {
            tracing::info!(target: "agent", signal = "hangup", "Caught");
            Next::Reload(None)
        }
        _ = signals.user_defined1.next() => Next::PrintMetrics,
        Some(request) = running.requests.recv() => match request {
            Request::Leave { lose_quorum, answer } => Next::End(Cause::Leave { lose_quorum, answer }),
            Request::Reload { answer } => Next::Reload(Some(answer)),
        },
        Some(request) = start_over::requested(&mut running.start_overs) => Next::StartOver(request),
    }
}

/// Reloads the configuration and applies the settings that can change while the agent runs.
async fn reload(
    config: &mut Config,
    start: &StartContext,
    arguments: &[String],
    running: &mut Running,
) -> Result<(), ReloadError> {
    let loaded = agent_config::load(arguments, &agent_config::host()).map_err(ReloadError::Config)?;
    let watches = watch_definitions(&loaded.config)?;
    // Whether a certificate is required depends on the open ports, which a reload does not change.
    let tls = Tls { needs_certificate: start.config.tls.needs_certificate, ..loaded.config.tls.clone() };
    start.certificates.reload(&tls).map_err(ReloadError::Tls)?;
    protection::warn_of_lost_verification(&config.tls, &tls);
    running.local.reload(&loaded.config.services, &loaded.config.node_checks)?;
    if config.dns != loaded.config.dns && !running.names.is_empty() {
        let recursors = agent_dns::recursors(&loaded.config.dns.recursors).await.map_err(ReloadError::Dns)?;
        running.names.iter().for_each(|names| names.reload(&loaded.config.dns, recursors.clone()));
        let domain = config.dns.domain.clone();
        let alt_domain = config.dns.alt_domain.clone();
        config.dns = agent_config::Dns { domain, alt_domain, ..loaded.config.dns.clone() };
    }
    if config.limits != loaded.config.limits {
        reload_limits(config, &loaded.config, start, running);
    }
    running.local.reconfigure(local_wiring::node(start, &loaded.config.node_meta), loaded.config.checks.discard_output);
    if start.tokens.reload(&loaded.config.acl.tokens) {
        running.local.request_sync();
    }
    running.raft.iter().for_each(|raft| raft.set_retention(build::retention(&loaded.config)));
    start.telemetry.reload(&loaded.config);
    running.watches.reload(watches);
    // Set the level first, so that it applies to the messages below.
    config.log.level.clone_from(&loaded.config.log.level);
    config.leave_on_terminate = loaded.config.leave_on_terminate;
    config.skip_leave_on_interrupt = loaded.config.skip_leave_on_interrupt;
    start.logs.set_level(level(config));
    config.tls = tls;
    config.node_meta = loaded.config.node_meta;
    config.raft = loaded.config.raft;
    config.watches = loaded.config.watches;
    config.shown_keys.reload(loaded.config.shown_keys);
    config.checks.discard_output = loaded.config.checks.discard_output;
    config.checks.enable_local_script = loaded.config.checks.enable_local_script;
    config.telemetry.allowed_prefixes = loaded.config.telemetry.allowed_prefixes;
    config.telemetry.blocked_prefixes = loaded.config.telemetry.blocked_prefixes;
    *running.api.context.info.debug_config.lock() =
        agent_config::debug_config(config, &running.server_id, agent_config::API_VERSION);
    for notice in loaded.notices.iter().filter(|it| it.is_warning && !start.config_notices.contains(it)) {
        tracing::warn!(target: "agent", "{notice}");
    }
    let mut pending_restart = start.settings.pending_restart(&loaded.settings, config.dev);
    // A reload cannot open the gRPC TLS port, even if it brings the certificate that was missing at the start. So list
    // the port among the settings that need a restart.
    let awaits_grpc = start.config.listen.grpc_tls.is_empty() && !loaded.config.listen.grpc_tls.is_empty();
    if awaits_grpc && !pending_restart.contains(&"ports.grpc_tls") {
        pending_restart.push("ports.grpc_tls");
    }
    for key in &pending_restart {
        tracing::warn!(name: EXPLAINED, target: "agent", key, "changed in the configuration, takes effect after a restart");
    }
    *running.api.context.info.last_read.lock() = start.last_read(loaded.stamps, &pending_restart);
    let _ = running.agent_events.try_send(AgentEvent::Reloaded);
    certificates::report(&start.certificates, &running.backend, start.config.server, &running.agent_events);
    let _ = running.agent_events.try_send(protection::event(&start.config, &start.certificates, &running.lan));
    Ok(())
}

/// Applies the limits of `new` that can change while the agent runs, and records them in `config`.
fn reload_limits(config: &mut Config, new: &Config, start: &StartContext, running: &Running) {
    build::set_limits(&running.backend, new);
    start.cache.set_budget(cache_budget::budget(new));
    start.http_connections.set(new.limits.http_max_conns_per_client);
    running.rpc_connections.iter().for_each(|limit| limit.set(new.limits.rpc_max_conns_per_client));
    config.limits.http_max_conns_per_client = new.limits.http_max_conns_per_client;
    config.limits.rpc_max_conns_per_client = new.limits.rpc_max_conns_per_client;
    config.limits.request_limits = new.limits.request_limits;
    config.limits.rpc_client_timeout = new.limits.rpc_client_timeout;
    config.limits.cache_fetch_rate = new.limits.cache_fetch_rate;
    config.limits.cache_fetch_max_burst = new.limits.cache_fetch_max_burst;
    config.limits.cache_max_bytes = new.limits.cache_max_bytes;
    config.limits.rpc_rate = new.limits.rpc_rate;
    config.limits.rpc_max_burst = new.limits.rpc_max_burst;
}

/// Parses the watches, and warns of those in Consul's deprecated form.
fn watch_definitions(
    config: &Config,
) -> Result<Vec<agent_config::watch::Definition>, agent_config::watch::DefinitionError> {
    let definitions = agent_config::watch::parse_all(&config.watches)?;
    if definitions.iter().any(|definition| matches!(definition.handler, agent_config::watch::Handler::Shell(_))) {
        tracing::warn!(name: EXPLAINED, target: "agent", "{}", agent_config::watch::DEPRECATED_HANDLER);
    }
    Ok(definitions)
}

/// The file with the process ID. Removed when the agent exits normally.
struct PidFile(Option<PathBuf>);

impl PidFile {
    fn write(config: &Config) -> Result<Self, StartError> {
        if let Some(path) = &config.pid_file {
            shared_files::write(path, Access::Everyone, IfExists::Truncate, format!("{}\n", std::process::id()))
                .map_err(|cause| StartError::PidFile { path: path.clone(), cause })?;
        }
        Ok(Self(config.pid_file.clone()))
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        if let Some(path) = &self.0 {
            // A failure is ignored: the log has ended, so there is no place to report it.
            let _ = std::fs::remove_file(path);
        }
    }
}

/// The configuration of a bootstrap server named `one`, as `-dev` starts it.
#[cfg(test)]
fn dev_config() -> agent_config::Config {
    let arguments = ["-dev", "-bootstrap", "-node", "one"].map(str::to_owned);
    // Loading cannot fail, because the flags are fixed. Only tests call this function.
    agent_config::load(&arguments, &agent_config::Host::default()).expect("valid flags").config
}
