//! Current problems for the "Needs attention" list, worst first.
//!
//! A front end adds members, servers and checks in this order, then the problems that only it can have, such as lost
//! events.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use shared_events::{CertificateExpiry, MemberState, MemberStatus, Protection};
use shared_text::{format, t};
use shared_time::WallTime;

use super::health::{self, Health, SERF_HEALTH};
use super::mark::Mark;
use super::member;
use super::raft::{ObservedRaft, Report};
use super::registration::Unregistered;
use super::server::{ServerRole, ServerRow};

const ROWS_MAX: usize = 200;
/// How long before its end a certificate is reported: 30 days.
const CERTIFICATE_WARNING_US: u64 = 30 * 24 * 3_600 * 1_000_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Concern {
    pub mark: Mark,
    /// Category in one word: `failed`, `suspect`, `check`, `name`, `raft`.
    pub what: String,
    pub subject: String,
    pub text: String,
    pub since: Option<WallTime>,
    /// The affected LAN member, if any.
    pub member: Option<String>,
}

impl Concern {
    pub fn new(mark: Mark, what: &str, subject: &str, text: impl Into<String>, since: Option<WallTime>) -> Self {
        Self { mark, what: what.into(), subject: subject.into(), text: text.into(), since, member: None }
    }

    #[must_use]
    fn about(self, member: &str) -> Self {
        Self { member: Some(member.to_owned()).filter(|name| !name.is_empty()), ..self }
    }
}

/// A health check, as far as it decides whether it needs attention.
#[derive(Clone, Copy, Debug)]
pub struct CheckReport<'a> {
    pub node: &'a str,
    pub id: &'a str,
    /// Service name; empty for a node check.
    pub service: &'a str,
    pub health: Health,
    pub output: &'a str,
    pub since: Option<WallTime>,
    /// Number of recent status changes, if there are enough to report flapping.
    pub flaps: Option<usize>,
    /// Status of the node in the LAN pool, if it is a member.
    pub member: Option<MemberStatus>,
}

/// Collects problems.
#[derive(Clone, Debug, Default)]
pub struct Concerns(Vec<Concern>);

impl Concerns {
    /// No further members and checks are added: the list is long enough.
    pub fn is_full(&self) -> bool {
        self.0.len() >= ROWS_MAX
    }

    pub fn push(&mut self, concern: Concern) {
        self.0.push(concern);
    }

    pub fn rows(&self) -> &[Concern] {
        &self.0
    }

    /// The rows, worst first.
    pub fn into_rows(self) -> Vec<Concern> {
        let mut rows = self.0;
        rows.sort_by_key(|row| match row.mark {
            Mark::Failed => 0,
            Mark::Suspect => 1,
            _ => 2,
        });
        rows.truncate(ROWS_MAX);
        rows
    }

    /// Adds a LAN member that has failed, is about to, or has an illegal name. `note` is the latest gossip report about
    /// it, such as its accuser.
    pub fn member(&mut self, state: &MemberState, since: Option<WallTime>, note: Option<&str>) {
        if self.is_full() {
            return;
        }
        let found = match state.status {
            MemberStatus::Failed => Some((Mark::Failed, "failed")),
            MemberStatus::Suspect => Some((Mark::Suspect, "suspect")),
            MemberStatus::Leaving => Some((Mark::Suspect, "leaving")),
            MemberStatus::Alive | MemberStatus::Left => None,
        };
        if let Some((mark, what)) = found {
            // Notes begin with the status, which has a column of its own.
            let is_word_end = |rest: &&str| !rest.starts_with(char::is_alphabetic);
            let note = note.map(|note| note.strip_prefix(what).filter(is_word_end).unwrap_or(note));
            let note = note.map(|note| note.trim_start_matches([',', ' ']).to_owned());
            let text = note.unwrap_or_else(|| format!("{} {}", member::kind(state), state.address));
            self.push(Concern::new(mark, what, &state.name, text, since).about(&state.name));
        }
        if state.status != MemberStatus::Left
            && let Some(bad) = illegal_in_dns(&state.name)
        {
            let text = t!("'{bad}' is invalid in DNS names", bad);
            self.push(Concern::new(Mark::Warning, "name", &state.name, text, None).about(&state.name));
        }
    }

    /// Adds the members that an agent cannot reach while it may be cut off itself, on one row: they may be running.
    pub fn partial_view(&mut self, here: &str, unreachable: usize) {
        if unreachable > 0 {
            let text = t!("members that it cannot reach: {unreachable}; they may be running", unreachable);
            self.push(Concern::new(Mark::Warning, "view", here, text, None).about(here));
        }
    }

    /// Adds what is open to others in the network of an agent. `address` is the agent's own: nobody else reaches an agent
    /// on a loopback address.
    pub fn protection(&mut self, protection: &Protection, address: &str) {
        if address.parse::<IpAddr>().is_ok_and(|address| address.is_loopback()) {
            return;
        }
        let Protection { access_control, gossip_key, tls } = *protection;
        let open = [
            (access_control, "API", t!("no ACLs: whoever reaches it may change everything")),
            (gossip_key, "gossip", t!("not encrypted: others can read it and join")),
            (tls, "RPC", t!("no TLS: others can read what agents say to each other")),
        ];
        for (_, subject, text) in open.into_iter().filter(|(is_closed, ..)| !is_closed) {
            self.push(Concern::new(Mark::Warning, "open", subject, text, None));
        }
    }

    /// Adds the certificates of an agent that have expired or expire soon.
    pub fn certificates(&mut self, certificates: &[CertificateExpiry], now: WallTime) {
        for CertificateExpiry { file, until } in certificates {
            let left = until.micros_since(now);
            if left == 0 {
                let text = t!("it has expired: others refuse this agent");
                self.push(Concern::new(Mark::Failed, "TLS", file, text, Some(*until)));
            } else if left < CERTIFICATE_WARNING_US {
                let text = t!("it expires in {left}", left = format::age_whole(left));
                self.push(Concern::new(Mark::Warning, "TLS", file, text, None));
            }
        }
    }

    /// Adds the clients that have not registered with the servers, on one row.
    pub fn registrations(&mut self, unregistered: &Unregistered) {
        if unregistered.count == 0 {
            return;
        }
        let concern = Concern::new(Mark::Warning, "catalog", "clients", unregistered.sentence(), None);
        let only = unregistered.names.first().filter(|_| unregistered.count == 1);
        self.push(concern.about(only.map_or("", String::as_str)));
    }

    /// Adds the problems of all servers, then that of the leader.
    pub fn servers(&mut self, servers: &[ServerRow], raft: &ObservedRaft) {
        for server in servers {
            self.server(server, raft.leader_info().is_some());
        }
        for Report { node, .. } in raft.reports.iter().filter(|report| report.is_disk_slow) {
            let text = t!("writes of the Raft log take over a second: check the disk");
            self.push(Concern::new(Mark::Warning, "disk", node, text, None).about(node));
        }
        if let Some(info) = raft.leader_info()
            && info.confirmed == Some(false)
        {
            let name = raft.leader_name().unwrap_or("?");
            self.push(Concern::new(Mark::Warning, "leader", name, t!("not confirmed by a quorum"), info.since));
        }
    }

    fn server(&mut self, server: &ServerRow, has_leader: bool) {
        if server.role == ServerRole::NotInRaft && has_leader {
            let text = t!("this server is not in the Raft configuration");
            self.push(Concern::new(Mark::Warning, "raft", server.name(), text, None));
        }
        if server.role == ServerRole::CutOff {
            let text = t!("it runs, but has no contact with the leader");
            let concern = Concern::new(Mark::Failed, "cut off", server.name(), text, server.down_since);
            self.push(concern.about(&server.node));
        }
        if server.role == ServerRole::Silent {
            let text = match server.status {
                Some(_) => t!("no Raft contact, though gossip lists it as alive"),
                None => t!("no Raft contact"),
            };
            let concern = Concern::new(Mark::Failed, "silent", server.name(), text, server.down_since);
            self.push(concern.about(&server.node));
        }
        if server.progress.healthy == Some(false) && server.up == Some(true) {
            let text = match server.behind {
                Some(behind) if behind > 0 => t!("unhealthy: {behind} entries behind", behind),
                _ => t!("unhealthy according to autopilot").to_owned(),
            };
            self.push(Concern::new(Mark::Warning, "raft", server.name(), text, None));
        }
    }

    /// Adds a check that is not passing. Call it for the worst checks first.
    pub fn check(&mut self, check: &CheckReport<'_>) {
        let mark = match check.health {
            _ if self.is_full() => return,
            Health::Critical => Mark::Failed,
            Health::Warning => Mark::Warning,
            Health::Passing | Health::Other => return,
        };
        // A failed member already implies its critical serfHealth check.
        if check.id == SERF_HEALTH && check.member == Some(MemberStatus::Failed) {
            return;
        }
        let flaps = check.flaps.map_or(String::new(), |count| t!(", flapped {count}x in 10m", count));
        let text = format!("{}  {}{flaps}", check.node, check.output);
        let (mark, what) = if health::is_maintenance(check.id) { (Mark::Suspect, "maint") } else { (mark, "check") };
        let subject = match check.service {
            "" if what == "maint" => check.node,
            "" => check.id,
            service => service,
        };
        let concern = Concern::new(mark, what, subject, text, check.since);
        self.push(if check.member.is_some() { concern.about(check.node) } else { concern });
    }
}

/// The first character that is illegal in a DNS label.
fn illegal_in_dns(name: &str) -> Option<char> {
    name.chars().find(|c| !c.is_ascii_alphanumeric() && *c != '-')
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use shared_events::Pool;

    use super::*;

    fn member(name: &str, status: MemberStatus) -> MemberState {
        MemberState {
            pool: Pool::Lan,
            name: name.into(),
            address: "10.0.0.1".into(),
            port: 8301,
            status,
            incarnation: 1,
            protocol: 2,
            versions: [1, 5, 2, 2, 5, 4],
            tags: BTreeMap::from([("role".into(), "node".into())]),
        }
    }

    fn check<'a>(id: &'a str, health: Health) -> CheckReport<'a> {
        CheckReport {
            node: "web-1",
            id,
            service: "",
            health,
            output: "refused",
            since: None,
            flaps: None,
            member: Some(MemberStatus::Failed),
        }
    }

    fn found(concerns: Concerns) -> Vec<String> {
        concerns.into_rows().into_iter().map(|row| format!("{} {}: {}", row.what, row.subject, row.text)).collect()
    }

    #[test]
    fn the_worst_problems_come_first() {
        let mut concerns = Concerns::default();
        concerns.member(&member("a_b", MemberStatus::Alive), None, None);
        concerns.member(&member("web-2", MemberStatus::Suspect), None, Some("suspected by srv-1"));
        concerns.member(&member("web-3", MemberStatus::Suspect), None, Some("suspect, by srv-1"));
        concerns.member(&member("web-1", MemberStatus::Failed), None, None);
        concerns.member(&member("web-4", MemberStatus::Left), None, None);
        let expected = [
            "failed web-1: client 10.0.0.1",
            "suspect web-2: suspected by srv-1",
            "suspect web-3: by srv-1",
            "name a_b: '_' is invalid in DNS names",
        ];
        assert_eq!(found(concerns), expected);
    }

    #[test]
    fn the_serf_check_of_a_failed_member_is_no_second_problem() {
        let mut concerns = Concerns::default();
        concerns.check(&check("serfHealth", Health::Critical));
        concerns.check(&CheckReport { flaps: Some(4), ..check("disk", Health::Warning) });
        concerns.check(&check("_node_maintenance", Health::Critical));
        concerns.check(&check("load", Health::Passing));
        assert_eq!(found(concerns), ["maint web-1: web-1  refused", "check disk: web-1  refused, flapped 4x in 10m"]);
    }

    #[test]
    fn what_is_open_needs_attention_unless_nobody_else_reaches_it() {
        let check = |address: &str, expected: &[&str]| {
            let mut concerns = Concerns::default();
            concerns.protection(&Protection::default(), address);
            assert_eq!(found(concerns), expected);
        };
        let open = [
            "open API: no ACLs: whoever reaches it may change everything",
            "open gossip: not encrypted: others can read it and join",
            "open RPC: no TLS: others can read what agents say to each other",
        ];
        check("10.0.0.1", &open);
        check("127.0.0.1", &[]);
    }

    #[test]
    fn certificates_are_reported_thirty_days_before_their_end() {
        let day = 24 * 3_600 * 1_000_000;
        let end = |file: &str, days: i64| CertificateExpiry {
            file: file.to_owned(),
            until: WallTime::from_micros((100 + days) * day),
        };
        let mut concerns = Concerns::default();
        concerns.certificates(&[end("a", 40), end("b", 10), end("c", -10)], WallTime::from_micros(100 * day));
        assert_eq!(found(concerns), ["TLS c: it has expired: others refuse this agent", "TLS b: it expires in 10d0h"]);
    }

    #[test]
    fn a_slow_disk_needs_attention() {
        let report = |node: &str, is_disk_slow| Report { node: node.into(), is_disk_slow, ..Report::default() };
        let raft = ObservedRaft { reports: vec![report("a", false), report("b", true)], ..ObservedRaft::default() };
        let mut concerns = Concerns::default();
        concerns.servers(&[], &raft);
        let rows: Vec<_> = concerns.rows().iter().map(|row| (row.what.as_str(), row.subject.as_str())).collect();
        assert_eq!(rows, [("disk", "b")]);
    }

    #[test]
    fn the_list_is_limited() {
        let mut concerns = Concerns::default();
        for at in 0..500 {
            concerns.member(&member(&format!("web-{at}"), MemberStatus::Failed), None, None);
        }
        assert_eq!(concerns.into_rows().len(), ROWS_MAX);
    }
}
