//! Decides for each instance why it is in a DNS answer, or why not.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use console_ui::messages::answer::{AnswerRow, Subject};
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use shared_api::health::{HealthCheck, ServiceEntry};
use shared_cluster::mark::Mark;
use shared_cluster::wording;
use shared_i18n::t;
use shared_lists::health::{Health, is_maintenance};

use crate::inquiry::labelled;

/// Instances by node and ID.
pub(super) type InstanceSet = BTreeSet<(String, String)>;
/// An address or a host name, with the port of an SRV record.
type Target = (String, Option<i64>);

/// The longest label of a DNS name.
const LABEL_MAX: usize = 63;
/// A response with more records than this may be a random subset, because Consul cuts a response to 64 KiB before it
/// compresses it.
const WHOLE_RECORDS_MAX: usize = 250;

/// The conditions that an instance must meet. A node is an instance without a service and without checks.
pub(super) struct Criteria {
    pub(super) kind: RecordType,
    pub(super) tag: Option<String>,
    pub(super) only_passing: bool,
    /// The agent's setting `a_record_limit`, or 0 without a limit.
    pub(super) record_limit: usize,
    /// The instances that the prepared query has selected, if the name is that of a prepared query.
    pub(super) selected: Option<InstanceSet>,
    /// The instances that the agent's default token reads. None without ACLs.
    pub(super) readable: Option<InstanceSet>,
}

pub(super) fn identity(instance: &ServiceEntry) -> (String, String) {
    (instance.node.node.clone(), instance.service.id.clone())
}

impl Criteria {
    /// Returns a row for each instance, the missing ones first. Without a response, the rows are a prediction.
    pub(super) fn rows(&self, instances: &[ServiceEntry], response: Option<&Message>) -> Vec<AnswerRow> {
        let answered = response.map(targets).unwrap_or_default();
        let eligible = instances.iter().filter(|it| self.exclusion(it).is_none());
        let expected: BTreeSet<Target> = eligible.flat_map(|it| self.targets(it)).collect();
        let explain = |instance: &ServiceEntry| {
            let found = self.targets(instance).into_iter().find(|target| answered.contains(target));
            match (self.exclusion(instance), found, response) {
                (Some((_, reason)), Some(target), _) if !expected.contains(&target) => {
                    (Mark::Warning, t!("yes, perhaps from a cache, although: {reason}", reason))
                }
                (Some((mark, reason)), ..) => (mark, t!("no: {reason}", reason)),
                (None, Some(_), _) => (Mark::Good, t!("yes").to_owned()),
                (None, None, Some(response)) => self.absence(instance, response),
                (None, None, None) if self.is_denied(instance) => {
                    (Mark::Unknown, t!("only with a DNS token: the default token may not read it").to_owned())
                }
                (None, None, None) => (Mark::Good, t!("expected").to_owned()),
            }
        };
        let mut rows: Vec<AnswerRow> = instances.iter().map(|instance| row(instance, explain(instance))).collect();
        rows.sort_by_key(|row| (row.mark == Mark::Good, row.mark == Mark::Quiet));
        rows
    }

    /// The reason why the catalog excludes an instance from the answer, such as a failing check. `None` if it should be
    /// in the answer.
    fn exclusion(&self, instance: &ServiceEntry) -> Option<(Mark, String)> {
        let has_tag = |tag: &String| instance.service.tags.iter().flatten().any(|it| it.eq_ignore_ascii_case(tag));
        if let Some(tag) = self.tag.as_ref().filter(|tag| !has_tag(tag)) {
            return Some((Mark::Quiet, t!("it lacks the tag {tag}", tag)));
        }
        let checks = || instance.checks.iter().flatten();
        let with = |health| checks().find(|check| Health::parse(&check.status) == health);
        // A prepared query has its own rules for checks.
        let is_selected = self.selected.as_ref().map(|selected| selected.contains(&identity(instance)));
        if is_selected != Some(true) {
            if let Some(check) = checks().find(|check| is_maintenance(&check.check_id)) {
                return Some((Mark::Suspect, wording::maintenance(&check.notes)));
            }
            if let Some(check) = with(Health::Critical) {
                return Some((Mark::Failed, t!("check {check} is critical", check = check.check_id)));
            }
            if is_selected.is_some() {
                return Some((Mark::Quiet, t!("the prepared query does not select it").to_owned()));
            }
            if self.only_passing
                && let Some(check) = with(Health::Warning).or_else(|| with(Health::Other))
            {
                return Some((
                    Mark::Warning,
                    t!("only_passing is set, and check {check} warns", check = check.check_id),
                ));
            }
        }
        let targets_node = self.kind == RecordType::SRV && instance.service.address.is_empty();
        if targets_node && instance.node.node.split('.').any(|label| label.len() > LABEL_MAX) {
            return Some((Mark::Failed, t!("the name of its node is invalid in DNS").to_owned()));
        }
        self.targets(instance)
            .is_empty()
            .then(|| (Mark::Quiet, t!("it has no address for a record of type {kind}", kind = self.kind)))
    }

    /// The reason why the response lacks an instance that should be in it according to the catalog.
    fn absence(&self, instance: &ServiceEntry, response: &Message) -> (Mark, String) {
        let count = response.answers.len();
        let has_addresses = self.kind != RecordType::SRV && count > 0;
        let has_failed = !matches!(response.metadata.response_code, ResponseCode::NoError | ResponseCode::NXDomain);
        let (mark, text) = if has_failed {
            (Mark::Failed, t!("no: the query has failed"))
        } else if has_addresses && address(instance).parse::<IpAddr>().is_err() {
            (Mark::Quiet, t!("no: its address is a name, which only SRV lists beside others"))
        } else if has_addresses && count == self.record_limit {
            (Mark::Quiet, t!("not this time: a_record_limit is reached"))
        } else if response.metadata.truncation || count > WHOLE_RECORDS_MAX {
            (Mark::Quiet, t!("not this time: the response is probably full"))
        } else if self.is_denied(instance) {
            (Mark::Failed, t!("no: the token for DNS lacks service:read or node:read"))
        } else if self.readable.is_some() {
            (Mark::Unknown, t!("no: the answer is stale, or a DNS token may not read it"))
        } else {
            (Mark::Unknown, t!("no: the answer may be stale; ask again"))
        };
        (mark, text.to_owned())
    }

    fn is_denied(&self, instance: &ServiceEntry) -> bool {
        self.readable.as_ref().is_some_and(|readable| !readable.contains(&identity(instance)))
    }

    /// The targets that can stand for an instance. DNS may choose a tagged address, for IPv6 or another datacenter.
    fn targets(&self, instance: &ServiceEntry) -> Vec<Target> {
        let ServiceEntry { node, service, .. } = instance;
        let mut all = vec![(address(instance), service.port)];
        all.extend(service.tagged_addresses.iter().flatten().map(|(_, it)| (it.address.as_str(), it.port)));
        if service.address.is_empty() {
            all.extend(node.tagged_addresses.iter().flatten().map(|(_, it)| (it.as_str(), service.port)));
        }
        let target = |(host, port): (&str, i64)| {
            let host = match (host.parse::<IpAddr>(), self.kind) {
                (Ok(IpAddr::V4(_)), RecordType::AAAA) | (Ok(IpAddr::V6(_)), RecordType::A) => return None,
                (Ok(ip), _) => ip.to_string(),
                (Err(_), _) => host.trim_end_matches('.').to_ascii_lowercase(),
            };
            Some((host, (self.kind == RecordType::SRV).then_some(port)))
        };
        all.into_iter().filter_map(target).collect()
    }
}

fn address(instance: &ServiceEntry) -> &str {
    if instance.service.address.is_empty() { &instance.node.address } else { &instance.service.address }
}

/// The targets in a DNS response. The target of an SRV record counts both by its name and by its address in the
/// additional section.
fn targets(response: &Message) -> BTreeSet<Target> {
    let text = |name: &Name| name.to_ascii().trim_end_matches('.').to_ascii_lowercase();
    let host = |record: &Record| match &record.data {
        RData::A(address) => Some(address.to_string()),
        RData::AAAA(address) => Some(address.to_string()),
        RData::CNAME(alias) => Some(text(&alias.0)),
        _ => None,
    };
    let additional: BTreeMap<&Name, String> =
        response.additionals.iter().filter_map(|it| Some((&it.name, host(it)?))).collect();
    let mut targets = BTreeSet::new();
    for record in &response.answers {
        targets.extend(host(record).map(|host| (host, None)));
        if let RData::SRV(server) = &record.data {
            let hosts = additional.get(&server.target).cloned().into_iter().chain([text(&server.target)]);
            targets.extend(hosts.map(|host| (host, Some(server.port.into()))));
        }
    }
    targets
}

fn row(instance: &ServiceEntry, (mark, verdict): (Mark, String)) -> AnswerRow {
    let (node, id) = identity(instance);
    if id.is_empty() {
        let cells = [node.clone(), address(instance).to_owned(), verdict];
        return AnswerRow { mark, cells, subject: Subject::Node(node), details: Vec::new() };
    }
    let service = &instance.service;
    let describe = |check: &HealthCheck| {
        let text = shared_lists::check_output::masked(check.output.lines().next().unwrap_or(&check.notes));
        format!("{} {}: {text:.200}", check.check_id, check.status)
    };
    let failing = instance.checks.iter().flatten().filter(|check| Health::parse(&check.status) != Health::Passing);
    let mut details = labelled(t!("checks"), failing.map(describe));
    details.extend(labelled(t!("tags"), service.tags.iter().flatten().cloned()));
    let place = shared_go::addr::host_port(address(instance), u16::try_from(service.port).unwrap_or(0));
    let cells = [format!("{node}/{id}"), place, verdict];
    AnswerRow { mark, cells, subject: Subject::Instance { service: service.service.clone(), node, id }, details }
}
