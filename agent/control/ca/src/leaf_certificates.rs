//! The certificates of services, for `/v1/agent/connect/ca/leaf`. Their keys are made on this agent and stay in its
//! memory.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::calls::ca::RootList;
use agent_backend::operations::ca::SignLeaf;
use agent_backend::{Backend, Error, ReadOptions, Reply};
use agent_cache::{AgentCache, Cached};
use agent_runtime::clock;
use agent_runtime::weighted_cache::{Limits, SharedCache, WeightedCache};
use agent_tls::ca::{self, Subject};
use shared_acl::{Access, Resource};
use shared_api::ca::{IssuedCert, Roots};
use shared_time::WallTime;

/// The most cached certificates. Beyond this number the least recently used is dropped, and signed again when it is
/// next requested.
const LEAVES_MAX: NonZeroUsize = NonZeroUsize::new(4_096).expect("not 0");
/// How long a certificate stays cached after its last request: three days, as in Consul.
const IDLE_TIME_MAX: Duration = Duration::from_secs(72 * 3_600);
/// The pause after a failed renewal, in microseconds. A random jitter of up to the same amount is added.
const RETRY_MICROS: i64 = 2_000_000;

pub struct LeafCertificates {
    /// The cached certificates, by service name.
    slots: SharedCache<String, Slot>,
    cache: AgentCache,
}

/// The cached certificate of one service. It is locked during signing, so that concurrent requests cause only one
/// signature.
type Slot = Arc<tokio::sync::Mutex<Option<Leaf>>>;

#[derive(Clone)]
struct Leaf {
    certificate: IssuedCert,
    /// The CA root that was active when the certificate was last signed, or when signing was last tried.
    root: String,
    renew_at: WallTime,
}

impl LeafCertificates {
    pub fn new(cache: AgentCache) -> Self {
        let slots = WeightedCache::shared(Limits {
            entries: LEAVES_MAX,
            weight: usize::MAX,
            idle_time: IDLE_TIME_MAX,
            eviction_counter: "quorate.cache.certificates.evicted",
        });
        Self { slots, cache }
    }

    /// Returns the CA roots from the agent cache. All tokens share one entry, because the roots need no permission.
    pub async fn roots(&self, backend: &Backend, options: ReadOptions) -> Result<Cached<Roots>, Error> {
        let anybody = backend.with_sent_token("");
        let query = self.cache.query(&anybody, &RootList);
        let Cached { reply, age, .. } = query.cached(&anybody, &RootList, options).await?;
        let reply = reply.try_map(|answer| answer.decode::<Option<Roots>>())?;
        match reply.try_map(|roots| roots.map(Roots::public).ok_or(())) {
            Ok(reply) => Ok(Cached::new(reply, age)),
            Err(()) => Ok(Cached::new(crate::roots(&anybody, ReadOptions::default()).await?, None)),
        }
    }

    /// The certificate of a service, with its key. A blocking query waits for the next one, which comes when this one
    /// is old or the root has changed.
    pub async fn leaf(
        &self,
        backend: &Backend,
        service: &str,
        options: ReadOptions,
    ) -> Result<Cached<IssuedCert>, Error> {
        let authorize =
            async || Ok::<_, Error>(backend.authorizer().await?.require(Resource::Service, service, Access::Write)?);
        authorize().await?;
        let deadline = clock::now() + backend.options().wait(options.wait);
        let slot = self.slots.lock().get_or_default(service, 0);
        let mut roots = self.roots(backend, ReadOptions::STALE).await?.reply;
        let mut first_serial = None;
        loop {
            let (Leaf { certificate, renew_at, .. }, is_new) =
                Self::current_leaf(backend, &slot, service, &roots.answer).await?;
            let left = deadline.since(clock::now());
            // Detect a new certificate by its serial number too: servers with an older state sign it with a lower
            // index.
            let is_replaced =
                *first_serial.get_or_insert_with(|| certificate.serial_number.clone()) != certificate.serial_number;
            if certificate.modify_index > options.min_index || is_replaced || left.is_zero() {
                let reply = Reply { index: certificate.modify_index, ..Reply::without_index(certificate) };
                return Ok(Cached::new(reply, (!is_new).then_some(Duration::ZERO)));
            }
            let until_renewal =
                Duration::from_micros((renew_at.micros() - clock::wall().micros()).max(1_000).unsigned_abs());
            let waiting = ReadOptions { min_index: roots.index, wait: left.min(until_renewal), ..ReadOptions::STALE };
            roots = self.roots(backend, waiting).await?.reply;
            authorize().await?;
        }
    }

    /// Renews the certificate if it is due, and returns it with whether it was renewed. While renewal fails, a
    /// certificate that is still valid is kept.
    async fn current_leaf(backend: &Backend, slot: &Slot, service: &str, roots: &Roots) -> Result<(Leaf, bool), Error> {
        let mut slot = slot.lock().await;
        let now = clock::wall();
        if let Some(leaf) = slot.as_ref().filter(|leaf| leaf.root == roots.active_root_id && now < leaf.renew_at) {
            return Ok((leaf.clone(), false));
        }
        let trust_domain = roots.trust_domain.clone();
        let datacenter = backend.datacenter().to_owned();
        let subject = Subject { trust_domain, datacenter, name: service.to_owned(), is_agent: false };
        let (request, key) = ca::request(&subject, &[], &[]).map_err(|error| Error::Refused(error.to_string()))?;
        let is_valid = |leaf: &Leaf| leaf.certificate.valid_before.micros() > Some(now.micros());
        let (certificate, renew_at, is_new) = match (
            backend.perform(SignLeaf(request)).await,
            slot.take().filter(is_valid),
        ) {
            (Ok(issued), _) => {
                let renew_at = ca::renewal_time(&issued, now);
                (IssuedCert { private_key_pem: key, ..issued }, renew_at, true)
            }
            (Err(error), Some(old)) => {
                tracing::warn!(target: "agent.connect", service, %error, "failed to renew a certificate, trying again");
                let pause = RETRY_MICROS + i64::from(uuid::Uuid::new_v4().as_fields().0) % RETRY_MICROS;
                (old.certificate, WallTime::from_micros(clock::wall().micros() + pause), false)
            }
            (Err(error), None) => return Err(error),
        };
        Ok((slot.insert(Leaf { certificate, root: roots.active_root_id.clone(), renew_at }).clone(), is_new))
    }
}
