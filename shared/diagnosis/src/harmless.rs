//! The warnings and errors that a healthy agent logs, which the doctor ignores. An agent that keeps conditions marks
//! such lines itself.

/// The harmless log messages. Each entry has the text that a message starts with, and a further text that it contains.
const HARMLESS: &[(&str, &str)] = &[
    // Lines about failed checks are ignored: the results are in the catalog, where the rules about checks read them.
    ("Check is now ", ""),
    ("Check missed TTL", ""),
    ("Check socket connection failed", ""),
    ("Check failed but has not reached", ""),
    ("Check passed but has not reached", ""),
    // A caller has hung up, or an agent has moved to another server.
    ("", "context canceled"),
    ("", "operation was canceled"),
    ("subscribe call failed", "stream reset requested"),
    // A balancer checks a port by connecting to it, or a program exits during a handshake.
    ("TLS handshake failed", "the peer closed the connection"),
    ("TLS handshake failed", "connection reset by peer"),
    ("TLS handshake failed", "broken pipe"),
    ("http: TLS handshake error", ": EOF"),
    ("http: TLS handshake error", "connection reset by peer"),
    ("http: TLS handshake error", "broken pipe"),
    // Nomad waits for a new token to reach a server, and may report a check of a task that it has just stopped.
    ("Request error: method=GET url=/v1/acl/token/self?stale", "ACL not found"),
    ("Request error: method=PUT url=/v1/agent/check/update/_nomad-check-", "Unknown check"),
    // A deployment may deregister an instance twice.
    ("Request error: method=PUT url=/v1/agent/service/deregister/", "Unknown service"),
    ("Request error: method=PUT url=/v1/agent/check/deregister/", "Unknown check"),
    // Consul 1.19 logs these for queries that it answers correctly.
    ("Failed to parse TTL for prepared query ,", ""),
    ("error serializing DNS results", "no data"),
    // These lines are mere notices, and report no failure.
    ("This request used the token query parameter", ""),
    ("Newer Consul version available", ""),
    ("skipping application of old log", ""),
    ("bootstrap_expect > 0", ""),
    ("no known peers, aborting election", ""),
    ("heartbeat timeout reached", "the cluster is formed"),
    ("heartbeat timeout reached", "the only voter"),
    // Another rule reports the flag `bootstrap`.
    ("BootstrapExpect is set to 1", ""),
    ("bootstrap = true", ""),
    ("bootstrap is set, and retry_join", ""),
];

/// The starts of the lines about agents that come and go. They repeat with each restart, which other rules report.
const OF_MEMBERSHIP: [&str; 9] = [
    "serf: EventMember",
    "member joined",
    "member failed",
    "deregistering member",
    "adding server",
    "removing server",
    "Adding LAN server",
    "Removing LAN server",
    "Handled event for server",
];

pub(super) fn is_of_membership(message: &str) -> bool {
    OF_MEMBERSHIP.iter().any(|start| message.starts_with(start))
}

pub(super) fn is_harmless(message: &str) -> bool {
    // A console on another host asks without a token whether the HTTP API is open.
    let caller = message.strip_prefix("Request error: method=GET url=/v1/agent/self from=");
    let is_discovery = caller.is_some_and(|caller| !caller.starts_with("127.") && !caller.starts_with("[::1]"));
    is_discovery || HARMLESS.iter().any(|(start, part)| message.starts_with(start) && message.contains(part))
}
