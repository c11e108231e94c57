//! Reports when the agent's certificates expire: as a metric, as an event, as a condition, and as a warning in the log.

use std::time::Duration;

use agent_backend::Backend;
use agent_config::Config;
use agent_runtime::clock;
use agent_runtime::conditions::{self, EXPLAINED};
use agent_runtime::tasks::Tasks;
use agent_tls::{Certificates, OwnCertificateError};
use shared_api::conditions::Kind;
use shared_events::{AgentEvent, CertificateExpiry};
use shared_time::WallTime;
use tokio::sync::mpsc;

/// The metrics are updated this often. An automatic certificate or a root may change at any time.
const INTERVAL: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(86_400);
const DAY_MICROS: i64 = 86_400_000_000;
/// Certificates that expire within this many days cause a warning.
const WARNING_DAYS: i64 = 30;

/// Starts the task that keeps the certificates' expiry metrics and conditions current. It repeats the expiry event and
/// the warnings periodically, and whenever a certificate changes.
pub(super) fn watch(
    config: &Config,
    certificates: Certificates,
    backend: Backend,
    events: mpsc::Sender<AgentEvent>,
    tasks: &Tasks,
) {
    let given_root = config.authority.as_ref().filter(|_| config.server).and_then(agent_tls::ca::given_root_expiry);
    let end = tasks.token();
    let mut reported = without_files(&certificates, &backend);
    tasks.spawn("certificates", async move {
        let mut reported_at = clock::now();
        while end.run_until_cancelled(tokio::time::sleep(INTERVAL)).await.is_some() {
            measure(&certificates, &backend);
            set_conditions(&certificates, &backend, given_root);
            let current = without_files(&certificates, &backend);
            if current != reported || clock::now().since(reported_at) >= WARNING_INTERVAL {
                announce(&certificates, &backend, &events);
                reported = current;
                reported_at = clock::now();
            }
        }
    });
}

/// Returns why a server must not start with its certificate: other servers would add it to the Raft configuration, and
/// then never reach it.
pub(super) fn server_refusal(config: &Config, certificates: &Certificates) -> Option<OwnCertificateError> {
    let needs_name = config.server && !config.elects_itself() && config.tls.rpc.verify_server_hostname;
    match (certificates.check_own(false), certificates.check_own(true)) {
        (None, Some(error)) if needs_name => Some(error),
        _ => None,
    }
}

/// Logs the problems of the agent's certificates, and publishes when they expire. Called after the start and after each
/// reload.
pub(super) fn report(
    certificates: &Certificates,
    backend: &Backend,
    is_server: bool,
    events: &mpsc::Sender<AgentEvent>,
) {
    if let Some(OwnCertificateError { file, cause }) = certificates.check_own(is_server) {
        tracing::warn!(name: EXPLAINED, target: "agent.tls", file, "other agents will refuse this certificate: it {cause}");
    }
    for error in certificates.skipped_cas() {
        tracing::warn!(target: "agent.tls", error, "a CA is not trusted: repair or remove it, and reload");
    }
    measure(certificates, backend);
    announce(certificates, backend, events);
}

fn announce(certificates: &Certificates, backend: &Backend, events: &mpsc::Sender<AgentEvent>) {
    warn(certificates);
    if let Some(until) = overdue(certificates) {
        tracing::error!(name: EXPLAINED, target: "agent.tls", %until, "the auto_encrypt certificate was not renewed, check the agent token");
    }
    let is_near = |until: &WallTime| until.micros() - clock::wall().micros() < WARNING_DAYS * DAY_MICROS;
    if let Some(until) = agent_ca::root_expiry(backend).filter(is_near) {
        tracing::warn!(name: EXPLAINED, target: "agent.tls", %until, "the built-in CA signs only until its root expires, rotate it");
    }
    // A full queue drops the event; the metric and the log still have it.
    let _ = events.try_send(AgentEvent::Certificates { certificates: expiries(certificates, backend) });
}

/// `given_root` is the expiry of the root in the configuration. It counts until the CA is created, which an expired root
/// prevents.
fn set_conditions(certificates: &Certificates, backend: &Backend, given_root: Option<WallTime>) {
    let now = clock::wall().micros();
    let own = certificates.check_own(backend.is_server());
    let refused = own.map(|OwnCertificateError { file, cause }| (file, format!("other agents refuse it: it {cause}")));
    let mut invalid = Vec::from_iter(refused);
    let mut expiring = Vec::new();
    let unused_root = given_root.filter(|_| agent_ca::root_expiry(backend).is_none());
    let unused_root = unused_root.map(|until| CertificateExpiry { file: CertificateExpiry::CA_ROOT.to_owned(), until });
    for CertificateExpiry { file, until } in expiries(certificates, backend).into_iter().chain(unused_root) {
        let left = until.micros() - now;
        let renewal = if file == CertificateExpiry::AUTOMATIC { ", and its renewal is overdue" } else { "" };
        if left < 0 {
            invalid.push((file, format!("it has expired at {until}")));
        } else if left < WARNING_DAYS * DAY_MICROS || !renewal.is_empty() {
            expiring.push((file, format!("it expires at {until}{renewal}")));
        }
    }
    conditions::replace(Kind::CertificateInvalid, &invalid);
    conditions::replace(Kind::CertificateExpiring, &expiring);
}

fn expiries(certificates: &Certificates, backend: &Backend) -> Vec<CertificateExpiry> {
    let files = certificates.expiries().into_iter().map(|one| CertificateExpiry { file: one.file, until: one.until });
    files.chain(without_files(certificates, backend)).collect()
}

fn without_files(certificates: &Certificates, backend: &Backend) -> Vec<CertificateExpiry> {
    let ends = [
        (CertificateExpiry::AUTOMATIC, overdue(certificates)),
        (CertificateExpiry::CA_ROOT, agent_ca::root_expiry(backend)),
    ];
    ends.into_iter()
        .filter_map(|(name, until)| Some(CertificateExpiry { until: until?, file: name.to_owned() }))
        .collect()
}

/// Returns the expiry of the automatic certificate, if it should have been renewed by now.
fn overdue(certificates: &Certificates) -> Option<WallTime> {
    certificates.automatic_lifetime().filter(|it| it.overdue_at < clock::wall()).map(|it| it.until)
}

/// Sets the gauges of the seconds until each certificate expires, which are negative afterwards. There is no gauge for
/// a certificate that the agent lacks.
fn measure(certificates: &Certificates, backend: &Backend) {
    let left = |until: WallTime| ((until.micros() - clock::wall().micros()) / 1_000_000) as f64;
    let files = certificates.expiries().into_iter().map(|one| one.until).min();
    let automatic = certificates.automatic_lifetime();
    // A client that still waits for its certificate is refused by servers, so report it as if the certificate had just
    // expired.
    let own = automatic.map(|it| it.until).or_else(|| certificates.is_waiting().then(clock::wall));
    if let Some(until) = files.into_iter().chain(own).min() {
        // Consul has this metric since 1.12.
        metrics::gauge!("consul.agent.tls.cert.expiry").set(left(until));
    }
    if let Some((lifetime, files)) = automatic.zip(files) {
        metrics::gauge!("quorate.tls.auto_encrypt_renewal").set(left(lifetime.overdue_at));
        metrics::gauge!("quorate.tls.files_expiry").set(left(files));
    }
    if let Some(until) = agent_ca::root_expiry(backend) {
        metrics::gauge!("consul.mesh.active-root-ca.expiry").set(left(until));
        // The signing CA expires with the root, because the root signs all certificates itself.
        metrics::gauge!("consul.mesh.active-signing-ca.expiry").set(left(until));
    }
}

fn warn(certificates: &Certificates) {
    let now = clock::wall().micros();
    for one in certificates.expiries() {
        let file = one.file;
        let until = one.until;
        let left = one.until.micros() - now;
        if left < 0 && one.is_ca {
            let text =
                "CA certificate has expired: Quorate's agents still trust it, Consul and other programs refuse it";
            tracing::error!(name: EXPLAINED, target: "agent.tls", file, %until, "{text}");
        } else if left < 0 {
            tracing::error!(name: EXPLAINED, target: "agent.tls", file, %until, "certificate has expired, other agents and clients refuse it");
        } else if left < WARNING_DAYS * DAY_MICROS {
            let days = left / DAY_MICROS;
            tracing::warn!(name: EXPLAINED, target: "agent.tls", file, %until, days, "certificate ends soon, replace its files and reload");
        }
    }
}
