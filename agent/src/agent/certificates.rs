//! Reports when the agent's certificates end: as a metric, as an event, and as a warning in the log.

use std::time::Duration;

use agent_config::Config;
use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use agent_tls::{Certificates, OwnCertificateError};
use shared_events::{AgentEvent, CertificateExpiry};
use tokio::sync::mpsc;

/// The metric is updated this often. Consul does the same.
const INTERVAL: Duration = Duration::from_secs(3_600);
/// Updates between two warnings.
const WARNING_EVERY: u32 = 24;
const DAY_MICROS: i64 = 86_400_000_000;
/// Certificates that end within this time are warned of.
const WARNING_DAYS: i64 = 30;

/// Updates the metric and repeats the warning until the tasks end.
pub(super) fn watch(certificates: Certificates, tasks: &Tasks) {
    let end = tasks.token();
    tasks.spawn("certificates", async move {
        let mut updates = 0_u32;
        while end.run_until_cancelled(tokio::time::sleep(INTERVAL)).await.is_some() {
            updates = updates.wrapping_add(1);
            measure(&certificates);
            if updates.is_multiple_of(WARNING_EVERY) {
                warn(&certificates);
            }
        }
    });
}

/// Why a server must not start: other servers would add it to the Raft configuration, and then never reach it.
pub(super) fn server_refusal(config: &Config, certificates: &Certificates) -> Option<OwnCertificateError> {
    let needs_name = config.server && !config.elects_itself() && config.tls.rpc.verify_server_hostname;
    match (certificates.check_own(false), certificates.check_own(true)) {
        (None, Some(error)) if needs_name => Some(error),
        _ => None,
    }
}

/// Reports new certificates, after the start and after each reload.
pub(super) fn report(certificates: &Certificates, is_server: bool, events: &mpsc::Sender<AgentEvent>) {
    if let Some(OwnCertificateError { file, cause }) = certificates.check_own(is_server) {
        tracing::warn!(target: "agent.tls", file, "other agents will refuse this certificate: it {cause}");
    }
    measure(certificates);
    warn(certificates);
    let all = certificates.expiries().into_iter().map(|one| CertificateExpiry { file: one.file, until: one.until });
    // A full queue drops the event; the metric and the log still have it.
    let _ = events.try_send(AgentEvent::Certificates { certificates: all.collect() });
}

/// Sets the seconds until the first certificate ends, negative after its end. Without any there is no metric.
fn measure(certificates: &Certificates) {
    let ends = certificates.expiries().into_iter().map(|one| one.until.micros() - clock::wall().micros());
    if let Some(left) = ends.min() {
        // Consul: the name, since 1.12.
        metrics::gauge!("consul.agent.tls.cert.expiry").set((left / 1_000_000) as f64);
    }
}

fn warn(certificates: &Certificates) {
    let now = clock::wall().micros();
    for one in certificates.expiries() {
        let (file, until, left) = (one.file, one.until, one.until.micros() - now);
        if left < 0 && one.is_ca {
            let text =
                "CA certificate has expired: Quorate's agents still trust it, Consul and other programs refuse it";
            tracing::error!(target: "agent.tls", file, %until, "{text}");
        } else if left < 0 {
            tracing::error!(target: "agent.tls", file, %until, "certificate has expired, other agents and clients refuse it");
        } else if left < WARNING_DAYS * DAY_MICROS {
            let days = left / DAY_MICROS;
            tracing::warn!(target: "agent.tls", file, %until, days, "certificate ends soon, replace its files and reload");
        }
    }
}
