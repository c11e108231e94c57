//! The task of one check: probes the target at intervals and reports the results that pass the thresholds. Spawned and
//! stopped by [`Checks`](super::Checks).

use std::time::Duration;

use agent_config::check_definition::{Check, Probe};
use agent_runtime::clock;
use agent_runtime::conditions::EXPLAINED;
use agent_store::command::CheckStatus;
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{debug, warn};

use super::probes::docker::{Docker, Unfinished};
use super::probes::{connect, grpc, http, http2, script};
use super::status::{Decision, Thresholds, TtlTimer};
use super::{CheckTask, alias_feed};

/// The time before the first early run, in which the agent opens its own ports: a check may use them.
const EARLY_RUN_DELAY: Duration = Duration::from_secs(1);
/// The time between the early runs of two checks, so that hundreds of scripts do not start at once.
const EARLY_RUN_SPACING: Duration = Duration::from_millis(5);

/// The delay of the early run of a check that is this agent's `position`th.
pub(super) fn early_run_delay(position: usize) -> Duration {
    EARLY_RUN_DELAY + EARLY_RUN_SPACING.mul_f64(position as f64)
}

pub(super) async fn run(
    check: Check,
    probe: Probe,
    timer: Option<watch::Receiver<TtlTimer>>,
    early_run: Option<Duration>,
    task: CheckTask,
) {
    match (&probe, timer) {
        (Probe::Ttl { .. }, Some(timer)) => await_expiry(timer, &task).await,
        (Probe::Alias { node, service }, _) => alias_feed::follow(node, service, &check.token, &task).await,
        _ => probe_periodically(&check, &probe, early_run, &task).await,
    }
}

async fn probe_periodically(check: &Check, probe: &Probe, early_run: Option<Duration>, task: &CheckTask) {
    let mut thresholds =
        Thresholds::new(check.success_before_passing, check.failures_before_warning, check.failures_before_critical);
    // Consul: a random first delay, so that checks that start together do not run together.
    let stagger = check.interval().mul_f64(rand::make_rng::<SmallRng>().random());
    let early_run = early_run.filter(|delay| *delay < stagger);
    let mut unfinished = Unfinished::default();
    for pause in early_run.into_iter().chain([stagger]).chain(std::iter::repeat(check.interval())) {
        sleep(pause).await;
        let (status, output) = run_probe(check, probe, task, &mut unfinished).await;
        let decision = thresholds.decide(status);
        log_decision(&check.id, status, decision);
        match decision {
            Decision::Report => task.report(status, output),
            Decision::Warn => task.report(CheckStatus::Warning, output),
            Decision::NotYetPassing { .. } | Decision::NotYetCritical { .. } => {}
        }
    }
}

async fn run_probe(
    check: &Check,
    probe: &Probe,
    task: &CheckTask,
    unfinished: &mut Unfinished,
) -> (CheckStatus, String) {
    let limit = check.timeout();
    let clients = &task.inner.clients;
    match probe {
        Probe::Script { args } => {
            script::run(&check.id, args, task.inner.settings.script_descriptors, limit, task.output_max).await
        }
        Probe::Docker { container, args } => {
            let docker = Docker { host: task.inner.settings.docker_host.as_deref(), container };
            docker.run(&check.id, args, limit, task.output_max, unfinished).await
        }
        Probe::Http(definition) => http::run(&check.id, clients, definition, limit, task.output_max).await,
        Probe::Tcp { address, tls: None } => connect::tcp(address, limit).await,
        Probe::Tcp { address, tls: Some(tls) } => connect::tls(clients, address, tls, limit).await,
        Probe::H2Ping { address, tls } => http2::ping(clients, address, tls.as_ref(), limit).await,
        Probe::Udp { address } => connect::udp(address, limit).await,
        Probe::Grpc { target, tls } => grpc::run(clients, target, tls.as_ref(), limit).await,
        Probe::Ttl { .. } | Probe::Alias { .. } | Probe::Fixed => std::future::pending().await,
    }
}

/// Logs the effect of a result, with Consul's log lines.
fn log_decision(id: &str, status: CheckStatus, decision: Decision) {
    let name = status.as_str();
    match (decision, status) {
        (Decision::Report, CheckStatus::Critical) => {
            warn!(name: EXPLAINED, target: "agent", check = %id, "Check is now critical")
        }
        (Decision::Warn, _) => warn!(name: EXPLAINED, target: "agent", check = %id, "Check is now warning"),
        (Decision::Report, _) => debug!(target: "agent", check = %id, status = name, "Check status updated"),
        (Decision::NotYetPassing { count, threshold }, _) => {
            warn!(name: EXPLAINED, target: "agent", check = %id, status = name, success_count = count, success_threshold = threshold,
                "Check passed but has not reached success threshold");
        }
        (Decision::NotYetCritical { count, threshold }, _) => {
            warn!(name: EXPLAINED, target: "agent", check = %id, status = name, failure_count = count, failure_threshold = threshold,
                "Check failed but has not reached warning/failure threshold");
        }
    }
}

async fn await_expiry(mut timer: watch::Receiver<TtlTimer>, task: &CheckTask) {
    loop {
        let due = timer.borrow_and_update().due();
        let renewed = match due {
            Some(due) => tokio::time::timeout(due.since(clock::now()), timer.changed()).await,
            None => Ok(timer.changed().await),
        };
        match renewed {
            Ok(Ok(())) => {}
            Ok(Err(_)) => return,
            Err(_) => task.expire(),
        }
    }
}
