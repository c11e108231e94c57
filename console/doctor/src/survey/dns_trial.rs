//! Compares the DNS answer for each service with its healthy instances.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

use futures_util::future::join_all;
use shared_api::self_test::{DNS_SERVICES_MAX, DnsAnswer};
use shared_cluster::debug_config::DebugConfig;
use shared_diagnosis::{DnsMismatch, DnsTrial, is_dns_label};
use shared_i18n::t;
use shared_lists::health::Health;
use tokio::time::{Instant, sleep};

use super::agent::Contact;
use super::census::catalog::{self, Node, ServiceEntry};
use super::resolver::{self, Resolver, WHAT};

/// The most services whose DNS answers are tried at the agent in use. Each other agent gets only one batch.
const SERVICES_MAX: usize = 8 * DNS_SERVICES_MAX;
/// The most mismatches between DNS and catalog that are checked a second time. Further ones are not reported.
const MISMATCHES_MAX: usize = 16;
/// The pause before a mismatch between DNS and the catalog is checked again, so that a recent change can reach the
/// servers and caches.
const SETTLE: Duration = Duration::from_millis(500);
/// No further batch of DNS queries begins this long before the end of the survey, which leaves time to check mismatches
/// again.
const RESERVE: Duration = Duration::from_secs(2);
/// A DNS response with more addresses than this may be truncated, so no more are expected.
const WHOLE_ADDRESSES_MAX: usize = 100;

/// The instances of a service that have no critical check.
#[derive(Debug, Default, PartialEq)]
struct Healthy {
    instances: usize,
    passing: usize,
    /// The IPv4 addresses of the passing instances.
    addresses: BTreeSet<Ipv4Addr>,
}

pub(super) async fn run(contact: &Contact<'_>, here: &Contact<'_>, has_self_test: bool) -> DnsTrial {
    let port_error = async { if std::ptr::eq(contact, here) { resolver::port_error(contact).await } else { None } };
    let (port_error, trial) = tokio::join!(port_error, compare(contact, here, has_self_test));
    DnsTrial { port_error, ..trial.unwrap_or_default() }
}

async fn compare(contact: &Contact<'_>, here: &Contact<'_>, has_self_test: bool) -> Option<DnsTrial> {
    let api = &contact.api;
    let resolver = Resolver::of(contact, has_self_test).await?;
    let by_service = healthy(catalog::shared(&here.api).await?);
    let mut services: Vec<&str> = by_service.keys().map(String::as_str).collect();
    services.sort_by_key(|name| is_dns_label(name));
    services.truncate(if std::ptr::eq(contact, here) { SERVICES_MAX } else { DNS_SERVICES_MAX });
    let mut answers = Vec::new();
    for batch in services.chunks(DNS_SERVICES_MAX) {
        if Instant::now() + RESERVE >= api.run.end {
            break;
        }
        answers.extend(resolver.resolve(batch).await);
    }
    let is_right = |it: &&DnsAnswer| by_service.get(&it.service).is_none_or(|all| all.matches(it, contact.config()));
    let (right, mut wrong): (Vec<_>, Vec<_>) = answers.iter().partition(is_right);
    wrong.sort_by_key(|answer| answer.aliases.len());
    wrong.truncate(MISMATCHES_MAX);
    let compared = right.len() + wrong.len();
    if compared < by_service.len() {
        let why = t!("only {compared} of {count} services were compared at", compared, count = by_service.len());
        api.run.omit(WHAT, why, &api.node, t!("`console dns NAME` asks for any other"));
    }
    let mismatches = join_all(wrong.iter().map(|answer| confirm(contact, here, &resolver, &answer.service))).await;
    let resolved = right.iter().filter(|answer| answer.addresses > 0).count();
    Some(DnsTrial { resolved, mismatches: mismatches.into_iter().flatten().collect(), port_error: None })
}

/// Repeats the DNS query for a service whose answer did not match the catalog. A mismatch counts only if the catalog is
/// the same before and after.
async fn confirm(
    contact: &Contact<'_>,
    here: &Contact<'_>,
    resolver: &Resolver<'_>,
    service: &str,
) -> Option<DnsMismatch> {
    let read = async || {
        let entries = here.api.wait_for(&format!("/v1/health/service/{service}")).json::<Vec<ServiceEntry>>().await;
        let entries = here.api.or_omit(WHAT, "service:read", entries)?;
        healthy(&entries.into_iter().map(Node::from).collect::<Vec<_>>()).remove(service)
    };
    let before = read().await?;
    sleep(SETTLE).await;
    let answer = resolver.resolve(&[service]).await.pop()?;
    let is_confirmed = !before.matches(&answer, contact.config()) && read().await? == before;
    let is_hidden_by_warnings = before.instances > 0 && before.passing == 0 && contact.config().dns.only_passing;
    is_confirmed.then_some(DnsMismatch { answer, healthy: before.instances, is_hidden_by_warnings })
}

/// The services by their names in lower case, as DNS and the catalog compare them.
fn healthy(nodes: &[Node]) -> BTreeMap<String, Healthy> {
    let mut by_service: BTreeMap<String, Healthy> = BTreeMap::new();
    for node in nodes {
        for (instance, health) in node.health() {
            let service = by_service.entry(instance.service.to_lowercase()).or_default();
            service.instances += usize::from(health != Health::Critical);
            if health == Health::Passing {
                service.passing += 1;
                service.addresses.extend(node.address_of(instance).parse::<Ipv4Addr>());
            }
        }
    }
    by_service
}

impl Healthy {
    fn matches(&self, answer: &DnsAnswer, config: &DebugConfig) -> bool {
        if self.instances == 0 {
            return answer.addresses == 0;
        }
        // Accept an alias if the agent has recursors, because the self-test does not ask them for its address.
        if !answer.aliases.is_empty() && config.dns.has_recursors {
            return true;
        }
        let limit = if config.dns.record_limit > 0 { config.dns.record_limit } else { usize::MAX };
        answer.addresses >= self.addresses.len().min(limit).clamp(1, WHOLE_ADDRESSES_MAX)
    }
}
