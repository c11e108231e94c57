//! The limits that load can reach. At each of them work waits, or gets an error that says so.
//!
//! `UPDATE_DOCS=1 cargo test -p agent-runtime` rewrites their table in `assets/docs/limits.md`.

use std::fmt;

use shared_api::conditions::Kind;

use crate::conditions::{self, REFUSAL_TIME};
use crate::sockets;

#[derive(Debug)]
pub struct Limit {
    /// The subject of its condition, and the label of its counter.
    name: &'static str,
    size: Size,
    /// The things that are counted, in the plural.
    subject: &'static str,
    /// The effect on work that exceeds the limit.
    beyond: &'static str,
}

#[derive(Clone, Copy, Debug)]
enum Size {
    Count(usize),
    Mebibytes(usize),
    /// This many, but at most a quarter of the descriptors that the process may have.
    Sockets(usize),
    /// The cores, without this many that stay free for other work, but at least one.
    CoresWithout(usize),
}

impl Limit {
    /// The size on this host: a number of things, or of bytes.
    pub fn max(&self) -> usize {
        match self.size {
            Size::Count(count) => count,
            Size::Mebibytes(count) => count << 20,
            Size::Sockets(count) => count.min(sockets::descriptors_max() / 4),
            Size::CoresWithout(spared) => {
                let cores = std::thread::available_parallelism().map_or(1, usize::from);
                cores.saturating_sub(spared).max(1)
            }
        }
    }

    /// Counts that something has met this limit, and sets its condition.
    pub fn reached(&self) {
        metrics::counter!("quorate.limit.reached", "limit" => self.name).increment(1);
        conditions::hold(Kind::Limit, self.name, REFUSAL_TIME, || format!("{self}; further ones {}", self.beyond));
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.size {
            Size::Mebibytes(count) => write!(out, "{count} MiB of {}", self.subject),
            _ => write!(out, "{} {}", self.max(), self.subject),
        }
    }
}

macro_rules! limits {
    ($($constant:ident = $name:literal, $size:ident($count:literal), $subject:literal, $beyond:literal;)*) => {
        $(pub static $constant: Limit =
            Limit { name: $name, size: Size::$size($count), subject: $subject, beyond: $beyond };)*

        #[cfg(test)]
        static ALL: &[&Limit] = &[$(&$constant),*];
    };
}

limits! {
    // Holds the largest values of all connections of one address, or of all streams of one connection.
    REQUEST_BODIES = "request-bodies", Mebibytes(128), "request bodies as far as they have arrived",
        "are queued, and get 429 if they stall with a permit";
    QUICK_BODIES = "quick-bodies", Mebibytes(32), "permits for the rest of quick request bodies", "are queued";
    SLOW_BODIES = "slow-bodies", Mebibytes(32), "permits for the rest of slow request bodies", "are queued";
    // Each takes three times its size, and other writes wait behind it in the log.
    LARGE_VALUES = "large-values", Mebibytes(16), "values over 64 KiB that are being written to the agent's datacenter",
        "are queued";
    DECODED_BODIES = "decoded-bodies", Mebibytes(128), "large JSON bodies in decoded form", "are queued";
    LARGE_READS = "large-reads", CoresWithout(0), "reads of over 512 KiB at a time", "are queued";
    RENDERINGS = "renderings", CoresWithout(1), "catalog lists that are serialised at a time", "are queued";
    // Thousands at once would delay Raft's heartbeats.
    WRITES = "writes", Count(256), "writes in progress at a server", "wait, and get 429 after 30 s";
    REGISTRATIONS = "registrations", Count(65_536), "registrations that wait for the disk", "get 429";
    // Three quarters of the `RPC_CALLS` of the 16 connections for long calls.
    BLOCKING_QUERIES = "blocking-queries", Count(49_152), "blocking queries that an agent passes on to its servers",
        "are queued, at most for their `wait`";
    DATACENTER_QUERIES = "datacenter-queries", Count(16_384),
        "blocking queries to one other datacenter, and as many for agent caches",
        "are queued, at most for their `wait`";
    DATACENTER_CALLS = "datacenter-calls", Count(1_024), "other requests in progress to one other datacenter",
        "are queued";
    SUBSCRIPTIONS = "subscriptions", Count(16_384), "cached queries that an agent keeps current",
        "ask the servers for each read";
    SUBSCRIBERS = "subscribers", Count(65_536), "views at a server, and as many subscriptions of Consul's clients",
        "are refused";
    RPC_CALLS = "rpc-calls", Count(4_096), "calls in progress on one connection between agents",
        "are refused, and retried";
    RPC_STREAMS = "rpc-streams", Count(65_536), "streams from one address of Consul's agents", "are reset";
    // Go's server allows as many control frames that its client has not read.
    HTTP2_RESETS = "http2-resets", Count(10_000),
        "requests on one HTTP/2 connection that are invalid, cancelled before the agent sees them, or sent while the \
         client reads nothing",
        "close the connection";
    SNAPSHOT_DOWNLOADS = "snapshot-downloads", Count(64), "snapshot downloads from a server", "get 500";
    // Half of `RPC_CALLS`, so that other requests pass while a provider hangs.
    LOGINS = "logins", Count(2_048), "logins that wait for the provider of one auth method", "get 500";
    EVENT_STREAMS = "event-streams", Count(256), "readers of an agent's event stream", "get 503";
    // Half of `EVENT_STREAMS`.
    RELAYED_REQUESTS = "relayed-requests", Count(128), "relayed requests from an agent, and as many at a server",
        "get 502";
    REMOTE_COMMANDS = "remote-commands", Count(512), "commands of `exec` at a time", "are not run";
    DNS_CONNECTIONS = "dns-connections", Sockets(8_192), "DNS connections", "are closed";
    DNS_QUERIES = "dns-queries", Count(16_384),
        "queries of one UDP socket that wait for the catalog, and as many for recursors", "get no response";
    RECURSOR_QUERIES = "recursor-queries", Count(16_384), "DNS queries that wait for recursors", "get SERVFAIL";
    RECURSOR_SOCKETS = "recursor-sockets", Sockets(8_192), "exchanges with recursors at a time",
        "wait for up to `recursor_timeout`";
    RESOLVER_THREADS = "resolver-threads", Count(500), "lookups of host names by the C library at a time",
        "wait for up to a minute";
}

#[cfg(test)]
mod tests {
    use shared_testing::{assert_sections, table};

    use super::*;
    use crate::scope::Scope;

    fn row(limit: &Limit) -> Vec<String> {
        let grouped = |count: usize| match count {
            ..1_000 => count.to_string(),
            _ => format!("{},{:03}", count / 1_000, count % 1_000),
        };
        let size = match limit.size {
            Size::Count(count) => grouped(count),
            Size::Mebibytes(count) => format!("{count} MiB"),
            Size::Sockets(count) => format!("{}, or a quarter of the descriptors", grouped(count)),
            Size::CoresWithout(0) => "one for each core".to_owned(),
            Size::CoresWithout(spared) => format!("the cores minus {spared}, at least 1"),
        };
        vec![format!("`{}`", limit.name), limit.subject.to_owned(), size, limit.beyond.to_owned()]
    }

    #[test]
    fn the_manual_has_the_table_of_limits() {
        let limits = table(&["name", "counts", "size", "further ones"], ALL.iter().copied().map(row));
        assert_sections("limits.md", &[("limits", limits)]);
    }

    #[test]
    fn a_limit_that_is_reached_sets_a_condition_with_its_name() {
        Scope::enter_new();
        DECODED_BODIES.reached();
        let found: Vec<_> = conditions::current().into_iter().map(|it| (it.kind, it.subject, it.evidence)).collect();
        let evidence = "128 MiB of large JSON bodies in decoded form; further ones are queued";
        assert_eq!(found, [(Kind::Limit, "decoded-bodies".to_owned(), evidence.to_owned())]);
    }
}
