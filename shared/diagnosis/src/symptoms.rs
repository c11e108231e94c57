//! The log lines and counters that show a condition, in the wordings of Consul since 1.8. Quorate's agents report
//! their conditions themselves.

use std::net::SocketAddr;

use shared_api::conditions::Kind::{
    self, AgentToken, ConnectionLimit, Descriptors, DiskFull, GossipKey, InstanceRemoved, JoinFailed, NodeIdConflict,
    NodeNameConflict, RateLimit, Recursor, Tls, UdpBlocked, WrongAddress, WrongDatacenter,
};
use shared_events::consul_server::CRITICAL_SERVICE_MESSAGE;

use super::SECOND_US;

/// The most characters that are kept of a log line.
const TEXT_MAX: usize = 200;
const OWN_JOIN: &str = "(LAN) couldn't join";
const OWN_SYNC: &str = "failed to sync remote state";
const MERGE: &str = "memberlist: Failed push/pull merge";
/// Log lines that show a problem to be over, each with the kind of condition whose earlier symptoms it clears.
const CURES: [(&str, Kind); 3] = [
    ("automatically upgraded to TLS", AgentToken),
    ("Synced node info", AgentToken),
    ("Updated agent's ACL token", AgentToken),
];

/// A known log line. The fields are: the kind of condition that it shows; its start, which must match because other
/// lines quote what users send; words of which it has one, in any letter case; and the text that precedes the other
/// agent's name, empty if the line is about its writer.
struct Line(Kind, &'static str, &'static [&'static str], &'static str);

const ANY: &[&str] = &[""];
const KEY: &[&str] = &["no installed keys", "encryption is not configured", "remote state is not encrypted"];
const CERTIFICATE: &[&str] = &["x509:", "certificate"];
const REFUSED: &[&str] = &["acl not found", "permission denied"];
const NO_FILES: &[&str] = &["too many open files"];
const NO_SPACE: &[&str] = &["no space left"];

/// The known log lines. The first one that matches counts.
const LINES: &[Line] = &[
    Line(GossipKey, OWN_JOIN, KEY, ""),
    Line(WrongDatacenter, OWN_JOIN, &["wrong datacenter"], ""),
    Line(NodeIdConflict, OWN_JOIN, &["conflicting node id"], ""),
    Line(JoinFailed, OWN_JOIN, ANY, ""),
    Line(GossipKey, "memberlist: failed to receive", KEY, "from="),
    Line(GossipKey, "memberlist: Decrypt packet failed", KEY, "from="),
    Line(WrongDatacenter, MERGE, &["wrong datacenter"], "Member "),
    Line(NodeIdConflict, MERGE, &["conflicting node id"], "Member "),
    Line(NodeNameConflict, "serf: Name conflict", ANY, " for "),
    Line(NodeNameConflict, "serf: Node name conflicts", ANY, ""),
    Line(UdpBlocked, "memberlist: Was able to connect", ANY, "connect to "),
    Line(WrongAddress, "memberlist: Got ping for unexpected", ANY, " node "),
    Line(Tls, "Non-TLS connection attempted", ANY, "from="),
    Line(Tls, "failed to read byte", CERTIFICATE, "from="),
    Line(Tls, "RPC failed to server:", &["x509:", "remote error: tls:"], "server="),
    Line(Tls, "failed to heartbeat to", CERTIFICATE, "peer="),
    Line(AgentToken, "AutoEncrypt.Sign RPC failed", REFUSED, ""),
    Line(AgentToken, OWN_SYNC, REFUSED, ""),
    Line(AgentToken, "Coordinate update error", REFUSED, ""),
    Line(AgentToken, "Coordinate update blocked by ACLs", ANY, ""),
    Line(AgentToken, "Node info update blocked by ACLs", ANY, ""),
    Line(ConnectionLimit, "rejecting RPC conn", &["rpc_max_conns_per_client"], ""),
    Line(Recursor, "recurse failed", ANY, ""),
    Line(Descriptors, "memberlist: Error accepting", NO_FILES, ""),
    Line(Descriptors, "failed to accept RPC conn", NO_FILES, ""),
    Line(DiskFull, "serf: Failed to update snapshot", NO_SPACE, ""),
    Line(DiskFull, "failed to ", NO_SPACE, ""),
    Line(InstanceRemoved, CRITICAL_SERVICE_MESSAGE, ANY, ""),
];

/// The counters of an agent's metrics that show a condition. They are matched by the ends of their names, since the
/// prefix is configurable.
const COUNTERS: [(&str, Kind); 2] = [(".client.rpc.exceeded", RateLimit), (".rpc.rate_limit.exceeded", RateLimit)];

/// The kind, the subject and an excerpt of a line, which may have its logger in front.
pub(super) fn of_line(text: &str) -> Option<(Kind, String, String)> {
    [text, without_logger(text)].into_iter().find_map(|message| {
        let has_word = |words: &[&str]| words.iter().any(|word| message.to_lowercase().contains(word));
        let Line(kind, .., before_peer) =
            LINES.iter().find(|Line(_, start, words, _)| message.starts_with(start) && has_word(words))?;
        Some((*kind, peer(message, before_peer).unwrap_or_default(), excerpt(message)))
    })
}

pub(super) fn of_counter(name: &str) -> Option<Kind> {
    COUNTERS.iter().find(|(end, _)| name.ends_with(end)).map(|(_, kind)| *kind)
}

pub(super) fn cures(text: &str, kind: Kind) -> bool {
    CURES.iter().any(|(start, cured)| *cured == kind && without_logger(text).starts_with(start))
}

pub(super) fn is_sync(excerpt: &str) -> bool {
    excerpt.starts_with(OWN_SYNC)
}

/// Whether a single lost packet can cause a symptom of this kind, so that one occurrence proves nothing.
pub(super) fn happens_by_chance(kind: Kind) -> bool {
    matches!(kind, UdpBlocked | WrongAddress | Recursor)
}

/// The time within which a lasting problem is logged again. Joins are retried every 30 s, and some lines come once a
/// minute.
pub(super) fn returns_within_us(kind: Kind) -> u64 {
    SECOND_US * if happens_by_chance(kind) || kind == ConnectionLimit { 30 } else { 100 }
}

fn peer(message: &str, before_peer: &str) -> Option<String> {
    let (_, rest) = if before_peer.is_empty() { None } else { message.split_once(before_peer) }?;
    let word = rest.split([' ', '\'', '"']).find(|word| !word.is_empty())?;
    Some(word.parse::<SocketAddr>().map_or_else(|_| excerpt(word), |it| it.ip().to_canonical().to_string()))
}

/// Removes a logger such as `agent.server: ` from the start of a line.
pub(super) fn without_logger(line: &str) -> &str {
    line.split_once(": ").filter(|(logger, _)| !logger.contains(' ')).map_or(line, |(_, message)| message)
}

/// Shortens a message to one line. A failed join lists an error for each address: the first stands for all.
fn excerpt(message: &str) -> String {
    let text = match message.split("* ").nth(1) {
        Some(errors) if message.starts_with(OWN_JOIN) => {
            format!("{OWN_JOIN}: {}", errors.split(['\n', '\\']).next().unwrap_or_default())
        }
        _ => message.to_owned(),
    };
    text.lines().next().unwrap_or_default().chars().take(TEXT_MAX).collect()
}
