//! The settings of the gRPC ports.
//!
//! A setting that cannot be obeyed closes its port with a warning, since a server that does not start endangers the
//! quorum.

use std::net::IpAddr;
use std::time::Duration;

use agent_tls::settings::TlsInterface;

use super::Config;
use super::table::NO_MESH;
use super::values::Values;

/// The shortest keepalive interval, as in Consul.
const KEEPALIVE_MIN: Duration = Duration::from_secs(1);

/// Reads a gRPC port, which only servers open.
pub(super) fn port(v: &mut Values<'_>, key: &str) -> Option<u16> {
    // The default of `-dev` yields to chosen ports: agents that share a host often count up from 8500.
    if !v.is_set(key) && v.is_set("ports.http") {
        return None;
    }
    let port = v.port(key)?;
    if !v.bool("server") {
        warn_if_set(
            v,
            key,
            &format!("has no effect on a client, and Nomad places no job with a sidecar here: {NO_MESH}"),
        );
        return None;
    }
    Some(port)
}

pub(super) fn addresses(v: &mut Values<'_>, key: &str, port: Option<u16>, client: &[IpAddr]) -> Vec<IpAddr> {
    if !v.text(key).contains("unix:") {
        return v.addresses(key).filter(|all| !all.is_empty()).unwrap_or_else(|| client.to_vec());
    }
    if port.is_some() {
        v.warn(key, "the port stays closed: gRPC is not served on Unix sockets, give only IP addresses");
    }
    Vec::new()
}

pub(super) fn keepalive(v: &mut Values<'_>, key: &str) -> Duration {
    let duration = v.duration(key);
    if duration < KEEPALIVE_MIN {
        v.warn(key, "is raised to the minimum of 1s");
    }
    duration.max(KEEPALIVE_MIN)
}

/// Adds the TLS settings, and closes the ports that they rule out.
pub(super) fn complete(v: &mut Values<'_>, config: &mut Config) {
    let listen = &mut config.listen;
    let problems_before = v.problems.len();
    // As in Consul, the top-level `verify_incoming` does not apply to gRPC; only the keys in the block `tls` do.
    let keys = ["tls.grpc.verify_incoming", "tls.defaults.verify_incoming"];
    let verify_incoming = keys.iter().find_map(|key| v.bool_if_set(key)).unwrap_or_default();
    let tls = TlsInterface { verify_incoming, verify_outgoing: false, ..super::tls::interface(v, "grpc", None) };
    let problem = v.problems.drain(problems_before..).next();
    // Before 1.14, Consul spoke TLS on `ports.grpc` if it had a certificate; later releases refuse a certificate
    // without `ports.grpc_tls`. Clients may expect TLS in that case, so the plain-text port stays closed.
    let may_expect_tls = tls.cert_file.is_some() && !v.is_set("ports.grpc_tls");
    if may_expect_tls && !listen.grpc.is_empty() {
        let reason = "the port stays closed, as it has no TLS: set ports.grpc_tls, to -1 for plain text alone";
        warn_if_set(v, "ports.grpc", reason);
        listen.grpc.clear();
    }
    match problem {
        _ if listen.grpc_tls.is_empty() => {}
        Some(problem) => v.warn(&problem.key, &format!("ports.grpc_tls stays closed: {}", problem.text)),
        None if tls.cert_file.is_none() => {
            v.warn("ports.grpc_tls", "the port stays closed: set cert_file and key_file, and restart the agent");
        }
        None => config.tls.grpc = Some(tls),
    }
    if config.tls.grpc.is_none() {
        listen.grpc_tls.clear();
        config.ports.grpc_tls = None;
    }
    if listen.grpc.is_empty() {
        config.ports.grpc = None;
    }
}

/// Warns of a closed port, unless it is only the default of `-dev`.
fn warn_if_set(v: &mut Values<'_>, key: &str, reason: &str) {
    if v.is_set(key) {
        v.warn(key, reason);
    }
}
