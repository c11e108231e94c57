//! Reads the catalog for DNS: through the agent cache, with the consistency that the settings allow. Reports the services
//! that ACLs hide.

use std::sync::Arc;
use std::time::Duration;

use agent_backend::calls::health::ServiceHealth;
use agent_backend::{Backend, Call, ETag, Error, LazyAnswer, ReadOptions, Reply, Reuse};
use agent_cache::{AgentCache, Cached, Instances, Query};
use agent_runtime::clock;
use agent_runtime::conditions::{self, EXPLAINED};
use agent_store::query::InstanceHealth;
use futures_util::FutureExt;
use parking_lot::Mutex;
use shared_api::conditions::Kind;
use shared_time::Moment;
use tokio::time::timeout;

use super::answer::instance_alias;
use super::settings::LiveSettings;

/// How long the condition `DnsDenied` stays set after the last query that ACLs denied. A successful query or a new
/// token clears it earlier.
pub(super) const DENIAL_TIME: Duration = Duration::from_secs(120);
/// How long the list of datacenters is reused, so that a flood of invalid names does not reach the servers.
const DATACENTERS_AGE_MAX: Duration = Duration::from_secs(1);

pub(super) struct Catalog {
    pub(super) agent_cache: AgentCache,
    /// The last list of datacenters, and the time until which it is reused.
    datacenters: Mutex<(Vec<String>, Moment)>,
}

impl Catalog {
    pub(super) fn new(agent_cache: AgentCache) -> Self {
        Self { agent_cache, datacenters: Mutex::default() }
    }

    /// While the servers do not answer, their last list counts.
    pub(super) async fn has_datacenter(&self, backend: &Backend, datacenter: &str) -> bool {
        let is_outdated = {
            let (known, reused_until) = &mut *self.datacenters.lock();
            let is_outdated = *reused_until <= clock::now();
            if is_outdated && !known.is_empty() {
                // Only this query waits for the servers.
                *reused_until = clock::now() + DATACENTERS_AGE_MAX;
            }
            is_outdated
        };
        if is_outdated && let Ok(Ok(all)) = timeout(DATACENTERS_AGE_MAX, backend.datacenters()).await {
            *self.datacenters.lock() = (all, clock::now() + DATACENTERS_AGE_MAX);
        }
        self.datacenters.lock().0.iter().any(|known| known == datacenter)
    }

    /// Returns the instances of a service that have the tag and that the token of DNS may read.
    pub(super) async fn service(
        &self,
        backend: &Backend,
        live: &LiveSettings,
        service: &str,
        tag: Option<String>,
    ) -> Result<Arc<Instances>, Error> {
        let query = ServiceHealth { tag, ..ServiceHealth::of(service) };
        let entry = self.agent_cache.query(backend, &query);
        let cached = entry.instances();
        if live.allow_stale
            && let Some((etag, found)) = &cached
            && backend.revalidate(&query, *etag).is_some_and(|last_contact_ms| live.allows_age(last_contact_ms))
        {
            return Ok(Arc::clone(found));
        }
        let known = cached.as_ref().map(|(etag, _)| *etag);
        let reply = read_cacheable(&entry, backend, live, &query, known.as_slice()).await?;
        let Reply { etag, is_filtered, .. } = reply;
        let (found, new_etag) = match cached {
            Some((_, found)) if etag == known => (found, None),
            _ => (Arc::new(with_aliases(reply.evaluate().await?.answer)), etag),
        };
        if live.is_for_client {
            self.note_denial(backend, &query, found.instances.is_empty(), is_filtered).await;
            if let Some(etag) = new_etag {
                entry.keep_instances(etag, &found);
            }
        }
        Ok(found)
    }

    /// Sets or clears the condition that ACLs hide a service from DNS.
    async fn note_denial(&self, backend: &Backend, query: &ServiceHealth, is_empty: bool, is_filtered: bool) {
        let service = query.service.as_str();
        let is_hidden = is_empty && is_filtered;
        if is_hidden {
            self.log_denial(service);
        }
        if super::tally::is_of_search_domain(service, query.tag.as_deref()) {
            return;
        }
        let denial = if is_empty { backend.lookup_denial(service).boxed().await } else { None };
        match denial {
            Some(denial) => report_denial(service, denial.cause(), is_filtered),
            None if is_hidden => report_denial(service, "the token of DNS may read none of its nodes", is_filtered),
            None => conditions::retain(Kind::DnsDenied, |denied| !denied.is_empty() && denied != service),
        }
    }

    /// Logs that ACLs hide all instances of a service. The client gets NXDOMAIN, as for a service that does not exist,
    /// so only this agent can tell the difference.
    fn log_denial(&self, service: &str) {
        metrics::counter!("quorate.dns.denied").increment(1);
        tracing::warn!(name: EXPLAINED, target: "agent.dns", service, "ACLs hide all instances from the token of DNS");
    }
}

fn with_aliases(instances: Vec<InstanceHealth>) -> Instances {
    let aliases = instances.iter().filter_map(instance_alias).map(str::to_owned).collect();
    Instances { instances, aliases }
}

/// Sets the condition `DnsDenied` for this service, and clears `DnsEmpty`, since the denial explains the empty answer.
/// Unless the service is known to exist, the condition is set only when the query recurs, because a single query may be
/// a typing error.
fn report_denial(service: &str, cause: &str, exists: bool) {
    let evidence = || format!("DNS answers NXDOMAIN: {cause}");
    if exists {
        conditions::hold(Kind::DnsDenied, service, DENIAL_TIME, evidence);
    } else {
        conditions::recur(Kind::DnsDenied, service, evidence);
    }
    conditions::clear(Kind::DnsEmpty, service);
}

/// Like [`read`], from the agent cache with `use_cache`.
pub(super) async fn read_cacheable<C: Call>(
    query: &Query,
    backend: &Backend,
    live: &LiveSettings,
    call: &C,
    known: &[ETag],
) -> Result<Reply<LazyAnswer<C>>, Error> {
    if live.uses_cache(backend) {
        let Cached { reply, age, .. } = query.cached(backend, call, ReadOptions::STALE).await?;
        let age_ms = u64::try_from(age.unwrap_or_default().as_millis()).unwrap_or(u64::MAX);
        if live.allows_age(reply.last_contact_ms.saturating_add(age_ms)) {
            let is_known = reply.etag.is_some_and(|etag| known.contains(&etag));
            return Ok(reply.map(|it| LazyAnswer::Encoded(if is_known { Default::default() } else { it.to_bytes() })));
        }
    }
    read(backend, live, call, known).await
}

/// Reads with the consistency that the settings allow. `known` are the tags of the answers that the caller has.
pub(super) async fn read<C: Call>(
    backend: &Backend,
    live: &LiveSettings,
    call: &C,
    known: &[ETag],
) -> Result<Reply<LazyAnswer<C>>, Error> {
    if live.allow_stale {
        let reply = backend.call_lazy(call, ReadOptions::STALE, Reuse::of_cache(known)).await?;
        if live.allows_age(reply.last_contact_ms) {
            return Ok(reply);
        }
        // As in Consul, an answer older than `max_stale` is discarded, and the read is repeated at the leader below.
    }
    backend.call_lazy(call, ReadOptions::default(), Reuse::of_cache(known)).await
}

#[cfg(test)]
mod tests {
    use agent_store::command::CheckStatus;

    use super::super::tests::instance;
    use super::*;

    #[test]
    fn addresses_that_are_names_are_listed_once() {
        let at = |node: &str, service: &str| instance("n", node, service, 80, CheckStatus::Passing);
        let instances =
            vec![at("a.example", ""), at("a.example", "10.0.0.1"), at("10.0.0.1", "b"), at("a.example", "")];
        assert_eq!(with_aliases(instances).aliases, ["a.example", "b"].map(str::to_owned).into());
    }
}
