//! Finds the expiry of an agent's certificates and of their CAs.

use std::path::Path;

use console_platform::clock;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde_json::Value;
use shared_api::top::{self, Top};
use shared_diagnosis::AgentFacts;
use shared_events::CertificateExpiry;
use shared_files::input::read_pem;
use shared_i18n::t;
use shared_time::WallTime;

use super::agent::Contact;
use super::resources::gauge;

/// Consul: the error of servers without `connect.enabled`.
pub(super) const CA_IS_OFF: &str = "Connect must be enabled";
const FILE_BYTES_MAX: u64 = 1 << 20;

pub(super) fn read(contact: &Contact<'_>, prometheus: &str, facts: &mut AgentFacts) {
    let api = &contact.api;
    let tls = &contact.config().tls;
    let measured = expiries(prometheus, &api.node, tls.is_automatic);
    // HTTPS may present the certificate of `auto_encrypt`, which always expires soon and so must not be reported.
    let serves_automatic = tls.is_automatic && !tls.has_https_certificate;
    let is_leaf_measured = measured.iter().any(|it| it.file != CertificateExpiry::CA_ROOT);
    if is_leaf_measured || serves_automatic {
        facts.certificates.clear();
    }
    facts.certificates.extend(measured);
    if facts.certificates.is_empty() {
        facts.certificates.extend(in_file(contact, tls.certificate_file.as_deref()).into_iter().next());
    }
    if tls.certificate_file.is_some() && facts.certificates.is_empty() {
        let fix = t!("give the address of the HTTPS API, with `https://`");
        api.run.omit("certificates", t!("no expiry is reported by"), &api.node, fix);
    }
    // Only the CA that expires last counts, because a bundle may keep an expired CA beside its successor.
    facts.certificates.extend(in_file(contact, tls.ca_file.as_deref()).into_iter().max_by_key(|expiry| expiry.until));
}

/// The active root of the built-in CA of Consul servers. Quorate servers have its expiry in their metrics.
pub(super) async fn ca_root(contact: &Contact<'_>) -> Option<CertificateExpiry> {
    let config = contact.config();
    if !config.has_connect && !config.tls.is_automatic && contact.facts.is_server == Some(true) {
        return None;
    }
    // Ask only Consul servers, because the first request for the roots would make Quorate servers create their CA.
    if !may_have_consul_servers(contact).await {
        return None;
    }
    let roots: Value = match contact.api.get("/v1/connect/ca/roots").query("stale", "").json().await {
        // Only the servers know whether they have a CA, so this error is expected and no omission.
        Err(shared_client::Error::Status { body, .. }) if body.contains(CA_IS_OFF) => return None,
        response => contact.api.or_omit("the built-in CA", "", response)?,
    };
    let active = roots["Roots"].as_array()?.iter().find(|root| root["Active"] == true)?;
    let until = in_pem(active["RootCert"].as_str()?.as_bytes()).next()?;
    Some(CertificateExpiry { file: CertificateExpiry::CA_ROOT.to_owned(), until })
}

/// Whether some servers may be Consul's. Only Quorate agents have a list of callers, and that list names the Quorate
/// servers that contribute to it.
async fn may_have_consul_servers(Contact { api, facts, .. }: &Contact<'_>) -> bool {
    match api.get(top::PATH).json::<Top>().await {
        Ok(top) => facts.is_server == Some(false) && top.agents.iter().all(|agent| *agent == api.node),
        Err(error) => error.status() == Some(404),
    }
}

/// The certificates in a file of the agent's settings, if the doctor runs on its host and may read the file.
fn in_file(contact: &Contact<'_>, file: Option<&str>) -> Vec<CertificateExpiry> {
    let file = file.unwrap_or_default();
    let path = Path::new(file);
    if contact.local_address().is_none() || !path.is_absolute() || !path.is_file() {
        return Vec::new();
    }
    let pem = read_pem(path, FILE_BYTES_MAX).unwrap_or_default();
    in_pem(pem.as_bytes()).map(|until| CertificateExpiry { file: file.to_owned(), until }).collect()
}

fn in_pem(pem: &[u8]) -> impl Iterator<Item = WallTime> {
    CertificateDer::pem_slice_iter(pem).map_while(Result::ok).filter_map(|der| shared_x509::valid_until(&der))
}

/// The expiry of the certificates in an agent's metrics. The certificate of `auto_encrypt` is included only if its
/// renewal is overdue, or it has expired.
fn expiries(prometheus: &str, node: &str, is_automatic: bool) -> Vec<CertificateExpiry> {
    // Consul: a gauge that was never set is 0.
    let seconds = |name| gauge(prometheus, name).filter(|seconds| *seconds != 0.0);
    let first = seconds("_agent_tls_cert_expiry");
    let is_overdue = is_automatic && seconds("_tls_auto_encrypt_renewal").or(first).is_some_and(|left| left < 0.0);
    let all = [
        (t!("certificate of {node}", node), if is_automatic { seconds("_tls_files_expiry") } else { first }),
        (CertificateExpiry::AUTOMATIC.to_owned(), if is_overdue { first } else { None }),
        (CertificateExpiry::CA_ROOT.to_owned(), seconds("_mesh_active_root_ca_expiry")),
    ];
    let after = |seconds: f64| WallTime::from_micros(clock::now().micros().saturating_add((seconds * 1e6) as i64));
    all.into_iter().filter_map(|(file, left)| Some(CertificateExpiry { file, until: after(left?) })).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_automatic_certificate_counts_only_when_it_is_overdue() {
        let names = |renewal: i32| {
            let text = format!("consul_agent_tls_cert_expiry 900\nquorate_tls_auto_encrypt_renewal {renewal}\n");
            expiries(&text, "a", true).into_iter().map(|it| it.file).collect::<String>()
        };
        assert_eq!([names(5), names(-5)], ["", CertificateExpiry::AUTOMATIC]);
    }
}
