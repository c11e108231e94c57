//! PURE: the definition of a health check, with Consul's rules, defaults and limits.
//!
//! `config` and `api` parse definitions into [`Check`], `local` stores them, and `runner` carries out their [`Probe`].

use std::collections::BTreeMap;
use std::time::Duration;

use agent_codec::is_default;
use agent_store::command::{CheckFields, CheckStatus, CheckTiming, Secret, ServiceFields};
use serde::{Deserialize, Serialize};

use crate::check_field::Slot::{Bool, Header, Int, Span, Text, TextList};
use crate::check_field::{CheckField, row};

/// The ID of the check that puts a node into maintenance mode.
pub const NODE_MAINTENANCE: &str = "_node_maintenance";
/// The prefix of the ID of the check that puts a service into maintenance mode. The ID of the service follows.
pub const SERVICE_MAINTENANCE: &str = "_service_maintenance:";

/// Consul: shorter intervals are raised to this.
pub const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Consul: the default for scripts.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(30);
/// Consul: the default for checks that connect.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Consul: shorter times until a critical service is deregistered are raised to this.
pub const DEREGISTER_AFTER_MIN: Duration = Duration::from_secs(60);

/// A check as it was defined. Fields that were not given are empty, zero or `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Check {
    pub id: String,
    pub name: String,
    pub notes: String,
    /// The ID of the check's service; empty for a check of the node.
    pub service_id: String,
    /// The status until the first result.
    pub status: Option<CheckStatus>,
    /// Any other text in place of `status`, which Consul takes only from a configuration file.
    #[serde(skip_serializing_if = "is_default")]
    pub other_status: Option<Box<str>>,
    pub args: Vec<String>,
    pub shell: String,
    pub docker_container_id: String,
    pub http: String,
    pub method: String,
    pub header: BTreeMap<String, Vec<String>>,
    pub body: String,
    pub tls_skip_verify: bool,
    pub tcp: String,
    pub udp: String,
    /// The target of a gRPC check: `host:port/service`.
    pub grpc: String,
    pub grpc_use_tls: bool,
    /// The node that an alias check follows; empty for this node.
    pub alias_node: String,
    /// The ID of the service that an alias check follows.
    pub alias_service: String,
    pub interval: Duration,
    pub timeout: Duration,
    pub ttl: Duration,
    pub deregister_critical_service_after: Duration,
    /// The most bytes of the check's output to keep. The agent's limit applies if this is not positive, or is higher.
    pub output_max_size: i64,
    /// The number of successes in a row after which the check turns passing; a value below 1 means 1.
    pub success_before_passing: i64,
    pub failures_before_critical: i64,
    /// The successive failures after which the check warns; 0 means as many as before it turns critical.
    #[serde(skip_serializing_if = "is_default")]
    pub failures_before_warning: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub tls_server_name: String,
    #[serde(skip_serializing_if = "is_default")]
    pub disable_redirects: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub tcp_use_tls: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub h2ping: String,
    /// Whether an HTTP/2 ping goes without TLS. Consul: the ping uses TLS unless that is turned off.
    #[serde(skip_serializing_if = "is_default")]
    pub h2ping_is_plain: bool,
    /// The token that writes the check to the catalog; if empty, a token of the agent is used.
    #[serde(skip_serializing_if = "Secret::is_empty")]
    pub token: Secret,
}

/// The fields that say how a check runs. Configuration files, requests and Consul's data directory all take them from
/// here; each has its own rules for the other fields. The order decides which invalid duration is reported.
#[rustfmt::skip]
pub const FIELDS: &[CheckField] = &[
    row("ScriptArgs", "args", TextList(|it| &mut it.args), "", "Command to run, with its arguments.")
        .aliases(&["args", "script_args"]),
    row("HTTP", "http", Text(|it| &mut it.http), "", "URL to request."),
    row("Header", "header", Header(|it| &mut it.header), "", "Headers of the HTTP request; each has a list of values."),
    row("Method", "method", Text(|it| &mut it.method), "GET", "Method of the HTTP request."),
    row("Body", "body", Text(|it| &mut it.body), "", "Body of the HTTP request."),
    row("TCP", "tcp", Text(|it| &mut it.tcp), "", "Address to connect to, as `host:port`."),
    row("UDP", "udp", Text(|it| &mut it.udp), "", "Address to send a packet to, as `host:port`."),
    row("Interval", "interval", Span(|it| &mut it.interval), "", "Time between two runs of the check, at least 1s."),
    row("Timeout", "timeout", Span(|it| &mut it.timeout), "(30s for scripts, otherwise 10s)",
        "Longest time that one run may take."),
    row("TTL", "ttl", Span(|it| &mut it.ttl), "", "The check turns critical when no report arrives for this long."),
    row("DockerContainerID", "docker_container_id", Text(|it| &mut it.docker_container_id), "",
        "Container to run args in, through Docker's API at `DOCKER_HOST` or its usual socket.")
        .aliases(&["docker_container_id"]),
    row("Shell", "shell", Text(|it| &mut it.shell), "", "")
        .unneeded("commands in containers run without a shell; name one in args"),
    row("GRPC", "grpc", Text(|it| &mut it.grpc), "", "Target of a gRPC health check, as `host:port/service`."),
    row("GRPCUseTLS", "grpc_use_tls", Bool(|it| &mut it.grpc_use_tls), "false",
        "Connects with TLS for the gRPC health check.")
        .aliases(&["grpc_use_tls"]),
    row("TLSSkipVerify", "tls_skip_verify", Bool(|it| &mut it.tls_skip_verify), "false", "Accepts any TLS certificate.")
        .aliases(&["tls_skip_verify"]),
    row("AliasNode", "alias_node", Text(|it| &mut it.alias_node), "(this node)",
        "Node of alias_service; without that option, the node whose state this check copies."),
    row("AliasService", "alias_service", Text(|it| &mut it.alias_service), "",
        "ID of a service whose state this check copies."),
    row("DeregisterCriticalServiceAfter", "deregister_critical_service_after",
        Span(|it| &mut it.deregister_critical_service_after), "0s",
        "Removes the service after it was critical for this long, at least 1m; 0s for never.")
        .aliases(&["deregister_critical_service_after"]),
    row("OutputMaxSize", "output_max_size", Int(|it| &mut it.output_max_size), "(same as check_output_max_size)",
        "Maximum bytes of output to keep."),
    row("SuccessBeforePassing", "success_before_passing", Int(|it| &mut it.success_before_passing), "0",
        "Successes in a row to turn passing; a first result applies at once."),
    row("FailuresBeforeCritical", "failures_before_critical", Int(|it| &mut it.failures_before_critical), "0",
        "Failures in a row to turn critical; a first result applies at once."),
    row("FailuresBeforeWarning", "failures_before_warning", Int(|it| &mut it.failures_before_warning),
        "(same as failures_before_critical)", "Failures in a row to turn warning."),
    row("TLSServerName", "tls_server_name", Text(|it| &mut it.tls_server_name), "(the host)",
        "Name to send in the TLS handshake, and to verify.")
        .aliases(&["tls_server_name"]),
    row("DisableRedirects", "disable_redirects", Bool(|it| &mut it.disable_redirects), "false",
        "Treats a redirect as critical instead of following it.")
        .aliases(&["disable_redirects"]),
    row("TCPUseTLS", "tcp_use_tls", Bool(|it| &mut it.tcp_use_tls), "false",
        "Also requires a successful TLS handshake.")
        .aliases(&["tcp_use_tls"]),
    row("H2PING", "h2ping", Text(|it| &mut it.h2ping), "", "Address to send an HTTP/2 ping to, as `host:port`."),
];

/// How the status of a check is determined.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Probe {
    Script {
        args: Vec<String>,
    },
    Docker {
        container: String,
        args: Vec<String>,
    },
    Http(Http),
    Tcp {
        address: String,
        tls: Option<Tls>,
    },
    H2Ping {
        address: String,
        tls: Option<Tls>,
    },
    Udp {
        address: String,
    },
    Grpc {
        target: String,
        tls: Option<Tls>,
    },
    /// The application reports the status by requests. The check turns critical if none arrives within the TTL.
    Ttl {
        ttl: Duration,
    },
    Alias {
        node: String,
        service: String,
    },
    /// The status never changes, as that of maintenance checks.
    Fixed,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Http {
    pub url: String,
    pub method: String,
    pub header: BTreeMap<String, Vec<String>>,
    pub body: String,
    /// The TLS settings for an `https` URL.
    pub tls: Tls,
    pub disable_redirects: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tls {
    /// The name to verify in the server's certificate; empty means the host of the target.
    pub server_name: String,
    pub skip_verify: bool,
}

/// An invalid definition of a check, with Consul's text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CheckError {
    #[error("Interval and TTL cannot both be specified")]
    IntervalAndTtl,
    #[error("Interval must be > 0 for Script, HTTP, H2PING, TCP, UDP or OSService checks")]
    NoInterval,
    #[error("Interval cannot be set for Alias checks")]
    AliasWithInterval,
    #[error("TTL must be not be set for Alias checks")]
    AliasWithTtl,
    #[error("TTL must be > 0 for TTL checks")]
    NoTtl,
    #[error("MaxOutputMaxSize must be positive")]
    NegativeOutputSize,
    #[error("FailuresBeforeWarning can't be higher than FailuresBeforeCritical")]
    WarningAfterCritical,
}

impl Check {
    pub fn is_script(&self) -> bool {
        !self.args.is_empty()
    }

    fn is_alias(&self) -> bool {
        !self.alias_node.is_empty() || !self.alias_service.is_empty()
    }

    /// Whether no field was given.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns why the definition is invalid, by Consul's rules.
    pub fn fault(&self) -> Option<CheckError> {
        let connects =
            [&self.http, &self.tcp, &self.udp, &self.grpc, &self.h2ping].iter().any(|target| !target.is_empty());
        let is_periodic = self.is_script() || connects;
        if !self.interval.is_zero() && !self.ttl.is_zero() {
            Some(CheckError::IntervalAndTtl)
        } else if is_periodic && self.interval.is_zero() {
            Some(CheckError::NoInterval)
        } else if is_periodic && self.is_alias() {
            Some(CheckError::AliasWithInterval)
        } else if self.is_alias() && !self.ttl.is_zero() {
            Some(CheckError::AliasWithTtl)
        } else if !is_periodic && !self.is_alias() && self.ttl.is_zero() {
            Some(CheckError::NoTtl)
        } else if self.output_max_size < 0 {
            Some(CheckError::NegativeOutputSize)
        } else if self.failures_before_warning > self.failures_before_critical.max(0) {
            Some(CheckError::WarningAfterCritical)
        } else {
            None
        }
    }

    /// Consul: the type of the check in the catalog.
    pub fn kind(&self) -> &'static str {
        match self.probe() {
            Probe::Grpc { .. } => "grpc",
            Probe::Http(_) => "http",
            Probe::Ttl { .. } => "ttl",
            Probe::Tcp { .. } => "tcp",
            Probe::Udp { .. } => "udp",
            Probe::H2Ping { .. } => "h2ping",
            Probe::Alias { .. } => "alias",
            Probe::Docker { .. } => "docker",
            Probe::Script { .. } => "script",
            Probe::Fixed if self.id == NODE_MAINTENANCE || self.id.starts_with(SERVICE_MAINTENANCE) => "maintenance",
            Probe::Fixed => "",
        }
    }

    /// Returns how the check is performed. If fields of several types are given, the first in the order below wins.
    /// Consul has the same order.
    pub fn probe(&self) -> Probe {
        let tls = || Tls { server_name: self.tls_server_name.clone(), skip_verify: self.tls_skip_verify };
        if !self.ttl.is_zero() {
            Probe::Ttl { ttl: self.ttl }
        } else if !self.http.is_empty() {
            Probe::Http(Http {
                url: self.http.clone(),
                method: if self.method.is_empty() { "GET".to_owned() } else { self.method.clone() },
                header: self.header.clone(),
                body: self.body.clone(),
                tls: tls(),
                disable_redirects: self.disable_redirects,
            })
        } else if !self.tcp.is_empty() {
            Probe::Tcp { address: self.tcp.clone(), tls: self.tcp_use_tls.then(tls) }
        } else if !self.udp.is_empty() {
            Probe::Udp { address: self.udp.clone() }
        } else if !self.grpc.is_empty() {
            Probe::Grpc { target: self.grpc.clone(), tls: self.grpc_use_tls.then(tls) }
        } else if self.is_script() {
            match self.docker_container_id.clone() {
                container if container.is_empty() => Probe::Script { args: self.args.clone() },
                container => Probe::Docker { container, args: self.args.clone() },
            }
        } else if !self.h2ping.is_empty() {
            Probe::H2Ping { address: self.h2ping.clone(), tls: (!self.h2ping_is_plain).then(tls) }
        } else if self.is_alias() {
            Probe::Alias { node: self.alias_node.clone(), service: self.alias_service.clone() }
        } else {
            Probe::Fixed
        }
    }

    pub fn interval(&self) -> Duration {
        self.interval.max(INTERVAL_MIN)
    }

    /// The time limit of one run.
    pub fn timeout(&self) -> Duration {
        match self.timeout {
            Duration::ZERO if self.is_script() => SCRIPT_TIMEOUT,
            Duration::ZERO => CONNECT_TIMEOUT,
            given => given,
        }
    }

    /// Finds durations that were probably given as a number without a unit, which Consul reads as nanoseconds. Returns
    /// the field, the number and the duration that was probably meant.
    pub fn durations_without_unit(&self) -> Vec<(&'static str, u128, Duration)> {
        let fields = [
            ("TTL", self.ttl),
            ("Interval", self.interval),
            ("Timeout", self.timeout),
            ("DeregisterCriticalServiceAfter", self.deregister_critical_service_after),
        ];
        // Nobody means a duration below a millisecond, so such a value indicates a missing unit.
        let is_bare = |(_, given): &(_, Duration)| !given.is_zero() && *given < Duration::from_millis(1);
        let meant = |(field, given): (_, Duration)| {
            let number = given.as_nanos();
            // 10 probably means seconds, 10000 milliseconds.
            let unit = if number < 1000 { Duration::from_secs(1) } else { Duration::from_millis(1) };
            (field, number, unit * given.subsec_nanos())
        };
        fields.into_iter().filter(is_bare).map(meant).collect()
    }

    /// How long the check may be critical before its service is deregistered; `None` for ever.
    pub fn deregister_after(&self) -> Option<Duration> {
        let given = self.deregister_critical_service_after;
        (!given.is_zero()).then(|| given.max(DEREGISTER_AFTER_MIN))
    }

    /// Returns the most bytes of output to keep: the check's own limit if it has one, capped at the agent's
    /// `agent_max`.
    pub fn output_max(&self, agent_max: usize) -> usize {
        match usize::try_from(self.output_max_size) {
            Ok(own) if own > 0 => own.min(agent_max),
            _ => agent_max,
        }
    }

    /// The catalog entry before the first result.
    pub fn fields(&self) -> CheckFields {
        let shown = |span: Duration| if span.is_zero() { String::new() } else { shared_go::duration::format(span) };
        let (status, other_status) = match &self.other_status {
            Some(text) => CheckStatus::of_catalog(text),
            None => (self.status.unwrap_or_default(), None),
        };
        CheckFields {
            id: self.id.clone(),
            name: self.name.clone(),
            status,
            notes: self.notes.clone(),
            output: String::new(),
            service_id: self.service_id.clone(),
            kind: self.kind().to_owned(),
            definition: String::new(),
            timing: CheckTiming::new(shown(self.interval), shown(self.timeout)),
            follows_session: false,
            other_status,
        }
    }

    /// The check that puts the node, or the service with this ID, into maintenance mode.
    pub fn maintenance(service: Option<&str>, reason: &str) -> Self {
        let (id, name, of) = match service {
            None => (NODE_MAINTENANCE.to_owned(), "Node Maintenance Mode", "node"),
            Some(service) => (format!("{SERVICE_MAINTENANCE}{service}"), "Service Maintenance Mode", "service"),
        };
        let standard = || {
            format!("Maintenance mode is enabled for this {of}, but no reason was provided. This is a default message.")
        };
        Self {
            id,
            name: name.to_owned(),
            notes: if reason.is_empty() { standard() } else { reason.to_owned() },
            service_id: service.unwrap_or_default().to_owned(),
            status: Some(CheckStatus::Critical),
            ..Self::default()
        }
    }
}

/// Consul: gives the checks of a service their default IDs and names.
pub fn assign_to_service(service: &ServiceFields, checks: Vec<Check>) -> Vec<Check> {
    let several = checks.len() > 1;
    let named = |(at, check): (usize, Check)| {
        let number = if several { format!(":{}", at + 1) } else { String::new() };
        let given = |text: String, standard: String| if text.is_empty() { standard } else { text };
        Check {
            id: given(check.id, format!("service:{}{number}", service.id)),
            name: given(check.name, format!("Service '{}' check", service.name)),
            service_id: service.id.clone(),
            ..check
        }
    };
    checks.into_iter().enumerate().map(named).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn script() -> Check {
        Check { args: vec!["true".to_owned()], interval: SECOND, ..Check::default() }
    }

    fn http() -> Check {
        Check { http: "http://a/".to_owned(), interval: SECOND, ..Check::default() }
    }

    fn alias() -> Check {
        Check { alias_service: "w".to_owned(), ..Check::default() }
    }

    #[track_caller]
    fn check(check: &Check, kind: &str, fault: Option<&str>) {
        let found = check.fault().map(|error| error.to_string());
        assert_eq!((check.kind(), found.as_deref()), (kind, fault), "{check:?}");
    }

    #[test]
    fn invalid_definitions_have_consuls_errors() {
        let ttl = Check { ttl: SECOND, ..Check::default() };
        check(&ttl, "ttl", None);
        check(&script(), "script", None);
        check(&http(), "http", None);
        check(&alias(), "alias", None);
        check(&Check { interval: SECOND, ..alias() }, "alias", None);
        check(&Check::default(), "", Some("TTL must be > 0 for TTL checks"));
        check(&Check { interval: SECOND, ..Check::default() }, "", Some("TTL must be > 0 for TTL checks"));
        let both = Check { ttl: SECOND, ..http() };
        check(&both, "ttl", Some("Interval and TTL cannot both be specified"));
        let never = Check { interval: Duration::ZERO, ..http() };
        check(&never, "http", Some("Interval must be > 0 for Script, HTTP, H2PING, TCP, UDP or OSService checks"));
        let strange = Check { ttl: SECOND, ..alias() };
        check(&strange, "ttl", Some("TTL must be not be set for Alias checks"));
        let strange = Check { alias_service: "w".to_owned(), ..http() };
        check(&strange, "http", Some("Interval cannot be set for Alias checks"));
        check(&Check { output_max_size: -1, ..ttl }, "ttl", Some("MaxOutputMaxSize must be positive"));
        let docker = Check { docker_container_id: "c".to_owned(), ..script() };
        check(&docker, "docker", None);
    }

    #[test]
    fn a_script_comes_before_an_http2_ping() {
        let both = Check { h2ping: "a:1".to_owned(), ..script() };
        check(&both, "script", None);
        check(&Check { args: Vec::new(), ..both }, "h2ping", None);
    }

    #[test]
    fn defaults_and_limits_are_consuls() {
        let hasty = Check { interval: Duration::from_millis(1), ..http() };
        assert_eq!((hasty.interval(), hasty.timeout()), (SECOND, Duration::from_secs(10)));
        assert_eq!(script().timeout(), Duration::from_secs(30));
        let short = Check { deregister_critical_service_after: SECOND, ..http() };
        assert_eq!((short.deregister_after(), http().deregister_after()), (Some(DEREGISTER_AFTER_MIN), None));
        let little = Check { output_max_size: 10, ..http() };
        assert_eq!((little.output_max(4096), little.output_max(5), http().output_max(4096)), (10, 5, 4096));
    }

    #[test]
    fn durations_without_a_unit_are_recognised() {
        let nanos = Duration::from_nanos;
        let check = Check { ttl: nanos(15), timeout: nanos(5000), interval: SECOND, ..Check::default() };
        let expected = [("TTL", 15, Duration::from_secs(15)), ("Timeout", 5000, Duration::from_secs(5))];
        assert_eq!(check.durations_without_unit(), expected);
        assert_eq!(Check { ttl: Duration::from_millis(1), ..Check::default() }.durations_without_unit(), []);
    }

    #[test]
    fn checks_of_a_service_have_default_ids_and_names() {
        let service = ServiceFields { id: "w1".to_owned(), name: "web".to_owned(), ..ServiceFields::default() };
        let ids =
            |checks: Vec<Check>| assign_to_service(&service, checks).into_iter().map(|c| c.id).collect::<Vec<_>>();
        assert_eq!(ids(vec![http()]), ["service:w1"]);
        let own = Check { id: "own".to_owned(), ..http() };
        assert_eq!(ids(vec![http(), own, http()]), ["service:w1:1", "own", "service:w1:3"]);
        let named = assign_to_service(&service, vec![http()]).remove(0);
        assert_eq!((&*named.name, &*named.service_id), ("Service 'web' check", "w1"));
    }

    #[test]
    fn a_maintenance_check_has_a_default_reason() {
        let node = Check::maintenance(None, "");
        assert_eq!((&*node.id, node.kind()), (NODE_MAINTENANCE, "maintenance"));
        assert!(node.notes.ends_with("This is a default message."));
        let service = Check::maintenance(Some("w"), "broken");
        assert_eq!((&*service.id, &*service.notes, &*service.service_id), ("_service_maintenance:w", "broken", "w"));
    }
}
