//! `auto_encrypt`: a client gets its certificate from the servers and renews it, and a server trusts the CA's roots.
//!
//! A client starts without waiting, and asks the servers that gossip shows. It keeps its certificate in the data
//! directory, so that it can start while they are down.
//!
//! Reinstalled or restored servers have another built-in CA, and refuse that certificate. While no server answers, the
//! client therefore asks for a new one. It verifies the servers as for its first, so it trusts no further CA by that.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use agent_backend::TokenOffer;
use agent_backend::{Backend, ReadOptions};
use agent_gossip::Gossip;
use agent_rpc::msgpack::{DecodeError, StructWriter, decode};
use agent_runtime::conditions::{self, EXPLAINED};
use agent_runtime::tasks::Tasks;
use agent_runtime::{atomic_file, clock};
use agent_swim::identity::Decision;
use agent_tls::ca::{self, Subject};
use agent_tls::{Certificates, LoadError};
use shared_api::ca::SignedResponse;
use shared_api::conditions::Kind;
use shared_events::consul_server::ConsulServer;
use shared_time::{WallTime, backoff};
use tokio::time::{sleep, timeout};
use tracing::{debug, error, info, warn};

use super::start_context::StartContext;

const FILE: &str = "auto-encrypt.json";
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// The longest wait for a change of the roots. After it the wall clock is read again, since that may have jumped.
const WAIT_MAX: Duration = Duration::from_secs(300);
/// After a rotation of the CA's root, each client renews its certificate at a random point within this time. The old
/// root stays trusted for much longer.
const ROTATION_SPREAD: Duration = Duration::from_secs(30);
/// The pause between two reads of the CA's roots while no server answers.
const OUTAGE_PAUSE: Duration = Duration::from_secs(1);
/// The most servers that are asked for a certificate with the token of an API request. The next server is tried only if
/// the call to the previous one has failed.
const OFFER_ATTEMPTS_MAX: usize = 3;
const CONDITION_SUBJECT: &str = "auto_encrypt";

pub(super) fn start(start: &StartContext, pool: &agent_rpc::Pool, lan: &Gossip, backend: &Backend, tasks: &Tasks) {
    let config = &start.config;
    let end = tasks.token();
    let certificates = start.certificates.clone();
    let backend = backend.clone();
    let settings = &config.tls.auto_encrypt;
    if settings.allow_tls {
        // Trust the stored CA roots at once, because clients may connect before a cluster that starts from a snapshot
        // has a leader. An error is ignored here, since `trust_roots` reports it.
        if let Some(roots) = agent_ca::stored_roots(&backend) {
            let _ = certificates.trust(&roots);
        }
        tasks.spawn("trust the CA", async move {
            end.run_until_cancelled(trust_roots(&backend, &certificates)).await;
        });
    } else if settings.tls {
        let datacenter = config.datacenter.clone();
        let name = config.node_name.clone();
        let loopback: [IpAddr; 2] = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
        let client = Client {
            // The trust domain is the placeholder of Consul 1.8.7, which servers replace with the real one.
            subject: Subject { trust_domain: "dummytrustdomain".to_owned(), datacenter, name, is_agent: true },
            dns_names: [&["localhost".to_owned()], &settings.dns_san[..]].concat(),
            addresses: [&loopback, &settings.ip_san[..]].concat(),
            file: config.data_dir.as_ref().map(|dir| dir.join(FILE)),
            pool: pool.clone(),
            lan: lan.clone(),
            backend,
            certificates,
        };
        client.install_saved();
        tasks.spawn("auto_encrypt", async move {
            end.run_until_cancelled(client.run()).await;
        });
    }
}

async fn trust_roots(backend: &Backend, certificates: &Certificates) {
    let mut min_index = 0;
    let mut failures = 0;
    loop {
        let trusted = match agent_ca::roots(backend, ReadOptions { min_index, ..ReadOptions::STALE }).await {
            Ok(reply) => certificates.trust(&reply.answer).map(|()| reply.index).map_err(Failure::from),
            Err(error) => Err(error.into()),
        };
        match trusted {
            Ok(index) => (min_index, failures) = (index, 0),
            Err(Failure::Backend(error)) if matches!(error.origin(), agent_backend::Error::NoLeader) => {
                sleep(FIRST_PAUSE).await
            }
            Err(error) => {
                error!(target: "agent.server.connect", %error, "failed to read the roots of the CA, trying again");
                (min_index, failures) = (0, failures + 1);
                sleep(backoff(FIRST_PAUSE, PAUSE_MAX, failures)).await;
            }
        }
    }
}

/// Whether an error is an ACL denial. It is matched by text, because Consul's RPC has errors only as texts.
fn is_denial(error: &str) -> bool {
    ["Permission denied", "ACL not found"].iter().any(|text| error.contains(text))
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Request(#[from] ca::Error),
    #[error(transparent)]
    Call(#[from] agent_rpc::Error),
    #[error(transparent)]
    Backend(#[from] agent_backend::Error),
    /// The server refused the request, for the reason in its own words.
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error(transparent)]
    Install(#[from] LoadError),
}

/// The reason to request a certificate.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trigger {
    /// The certificate is missing, old, or no longer from the active root.
    Due,
    /// No server answers, possibly because all of them refuse the certificate.
    Unanswered,
}

struct Client {
    subject: Subject,
    dns_names: Vec<String>,
    addresses: Vec<IpAddr>,
    /// The file that keeps the certificate across restarts; `None` with `-dev`.
    file: Option<PathBuf>,
    pool: agent_rpc::Pool,
    lan: Gossip,
    backend: Backend,
    certificates: Certificates,
}

impl Client {
    /// Installs the certificate saved by an earlier run, which serves until a new one is signed. A file that is
    /// missing, damaged or expired is ignored.
    fn install_saved(&self) {
        let saved = self
            .file
            .as_ref()
            .and_then(|file| serde_json::from_slice::<SignedResponse>(&std::fs::read(file).ok()?).ok());
        // Drop the manually configured CA certificates from the saved response: a new process trusts only those that
        // its own configuration names.
        let saved = saved.map(|saved| SignedResponse { manual_roots: Vec::new(), ..saved });
        if let Some(saved) =
            saved.filter(|saved| saved.issued_cert.valid_before.micros() > Some(clock::wall().micros()))
            && let Err(error) = self.certificates.install(&saved)
        {
            warn!(target: "agent.auto_config", file = FILE, %error, "the saved certificate is not used");
        }
    }

    async fn run(&self) {
        let mut signed = self.obtain(Trigger::Due).await;
        info!(target: "agent.auto_config", "automatically upgraded to TLS");
        loop {
            signed = self.renew(&signed).await;
            info!(target: "agent.auto_config", until = signed.issued_cert.valid_before.0, "renewed the certificate");
        }
    }

    /// Waits until the certificate needs a successor, and returns that. It stops asking once a server accepts the
    /// present one again.
    async fn renew(&self, signed: &SignedResponse) -> SignedResponse {
        let due = ca::renewal_time(&signed.issued_cert, clock::wall());
        let root = &signed.roots.active_root_id;
        loop {
            let trigger = self.next_trigger(root, due).await;
            tokio::select! {
                renewed = self.obtain(trigger) => return renewed,
                () = self.until_accepted(root), if trigger == Trigger::Unanswered => {
                    conditions::clear(Kind::AgentToken, CONDITION_SUBJECT);
                }
            }
        }
    }

    /// Requests a certificate with the agent's own token, and retries until a server has signed one.
    async fn obtain(&self, trigger: Trigger) -> SignedResponse {
        let mut tokens = self.backend.agent_tokens().subscribe();
        let mut retry_at = clock::now();
        let mut failures = 0;
        let mut offers = self.backend.accept_token_offers();
        loop {
            // An offer that has arrived during the last request stays queued, unless there is no server to wait for.
            if self.servers().is_empty() {
                drop(offers);
                self.until_servers().await;
                offers = self.backend.accept_token_offers();
            }
            if trigger == Trigger::Unanswered {
                // Servers that have just returned get the time to accept the present certificate.
                retry_at = retry_at.max(clock::now() + OUTAGE_PAUSE.mul_f64(2.0 + random_share()));
            }
            loop {
                tokio::select! {
                    () = sleep(retry_at.since(clock::now())) => break,
                    Ok(()) = tokens.changed() => break,
                    Some(offer) = offers.recv() => self.request_with(offer).await,
                }
            }
            let Some(&address) = self.servers().first() else { continue };
            match self.request(address, &self.backend.with_agent_token().secret()).await {
                Ok(signed) => {
                    conditions::clear(Kind::AgentToken, CONDITION_SUBJECT);
                    return signed;
                }
                Err(failure) => report(&failure, address, trigger),
            }
            failures += 1;
            retry_at = clock::now() + backoff(FIRST_PAUSE, PAUSE_MAX, failures).mul_f64(0.5 + random_share() / 2.0);
        }
    }

    async fn request_with(&self, offer: TokenOffer) {
        for address in self.servers().into_iter().take(OFFER_ATTEMPTS_MAX) {
            let Err(error) = self.request(address, &offer.secret).await else {
                return info!(target: "agent.auto_config", "got a certificate with the token of a request");
            };
            debug!(target: "agent.auto_config", addr = %address, %error, "no certificate for the token of a request");
            if !matches!(error, Failure::Call(_)) {
                return;
            }
        }
    }

    async fn until_servers(&self) {
        let mut members = self.lan.members();
        let mut identity = self.lan.identity();
        while self.servers().is_empty() {
            tokio::select! {
                Ok(()) = members.changed() => {}
                Ok(()) = identity.changed() => {}
                else => std::future::pending::<()>().await,
            }
        }
    }

    /// Returns the addresses of the live servers, starting with a random one. There are none while this client holds
    /// off from another cluster, which may run on those addresses and must not get its token.
    fn servers(&self) -> Vec<SocketAddr> {
        if matches!(self.lan.identity().borrow().decision, Decision::Wait | Decision::Refuse(_)) {
            return Vec::new();
        }
        let members = self.lan.members().borrow().clone();
        let servers = members.iter().filter_map(ConsulServer::from_member).filter(ConsulServer::is_alive);
        let mut addresses: Vec<_> = servers.filter_map(|server| server.rpc_socket()).collect();
        let first = (random_share() * addresses.len() as f64) as usize;
        addresses.rotate_left(first);
        addresses
    }

    async fn request(&self, address: SocketAddr, token: &str) -> Result<SignedResponse, Failure> {
        let (request, key) = ca::request(&self.subject, &self.dns_names, &self.addresses)?;
        let arguments = StructWriter::default().field("Datacenter", &self.subject.datacenter).field("CSR", &request);
        let cluster_id = self.pool.cluster_id().map(|id| id.to_string()).unwrap_or_default();
        let arguments = arguments.field("Token", token).field("ClusterID", &cluster_id);
        let answer = self.pool.request_certificate(address, arguments.finish()).await?;
        if !answer.error.is_empty() {
            return Err(Failure::Refused(answer.error));
        }
        let mut signed: SignedResponse = decode(&answer.body)?;
        signed.issued_cert.private_key_pem = key;
        signed.roots = signed.roots.public();
        self.certificates.install(&signed)?;
        self.backend.reset_backoff();
        if let Some(file) = self.file.clone() {
            let content = serde_json::json!(signed).to_string();
            if let Ok(Err(error)) =
                tokio::task::spawn_blocking(move || atomic_file::replace(&file, content.as_bytes())).await
            {
                warn!(target: "agent.auto_config", file = FILE, %error, "failed to save the certificate: a restart needs a server");
            }
        }
        Ok(signed)
    }

    /// Watches the CA's roots for a certificate of `root`, until `due` at the latest.
    async fn next_trigger(&self, root: &str, due: WallTime) -> Trigger {
        let left = || Duration::from_micros(u64::try_from(due.micros() - clock::wall().micros()).unwrap_or(0));
        let mut min_index = 0;
        while !left().is_zero() {
            // Only a read that does not block fails soon, so one follows each sign of trouble.
            let is_blocking = min_index > 0;
            let read = tokio::select! {
                read = timeout(left(), self.is_rotated(root, &mut min_index, left().min(WAIT_MAX))) => read.ok(),
                () = self.backend.until_unanswered(), if is_blocking => None,
            };
            match read {
                Some(Ok(false)) => continue,
                Some(Ok(true)) => {
                    sleep(ROTATION_SPREAD.min(left()).mul_f64(random_share())).await;
                    break;
                }
                Some(Err(error)) if error.is_outage() && !is_blocking => return Trigger::Unanswered,
                Some(Err(error)) => {
                    debug!(target: "agent.auto_config", %error, "failed to read the roots of the CA");
                    sleep(PAUSE_MAX.min(left()).mul_f64(random_share())).await;
                }
                None => {}
            }
            min_index = 0;
        }
        Trigger::Due
    }

    /// Returns once a server answers, and still has `root` as the active one.
    async fn until_accepted(&self, root: &str) {
        while !matches!(self.is_rotated(root, &mut 0, Duration::ZERO).await, Ok(false)) {
            sleep(OUTAGE_PAUSE).await;
        }
    }

    /// Waits for a change of the CA's roots after `index`, and returns whether a root other than `root` is now active.
    async fn is_rotated(&self, root: &str, index: &mut u64, wait: Duration) -> Result<bool, agent_backend::Error> {
        let reply =
            agent_ca::roots(&self.backend, ReadOptions { min_index: *index, wait, ..ReadOptions::STALE }).await?;
        *index = reply.index;
        // Confirm the rotation with the leader. The stale read may come from a follower that does not yet know the root
        // with which the leader signed this certificate.
        Ok(reply.answer.active_root_id != root
            && agent_ca::roots(&self.backend, ReadOptions::default()).await?.answer.active_root_id != root)
    }
}

fn report(failure: &Failure, address: SocketAddr, trigger: Trigger) {
    metrics::counter!("quorate.tls.auto_encrypt_failed").increment(1);
    let is_explained = match failure {
        Failure::Refused(error) if is_denial(error) => {
            let evidence = || format!("the servers refuse to sign its certificate: {error}");
            conditions::set(Kind::AgentToken, CONDITION_SUBJECT, evidence);
            true
        }
        // An outage has a condition of its own.
        Failure::Call(_) => trigger == Trigger::Unanswered,
        _ => false,
    };
    if is_explained {
        error!(name: EXPLAINED, target: "agent.auto_config", addr = %address, error = %failure, "AutoEncrypt.Sign RPC failed");
    } else {
        error!(target: "agent.auto_config", addr = %address, error = %failure, "AutoEncrypt.Sign RPC failed");
    }
}

/// Returns a random number from 0 up to 1.
fn random_share() -> f64 {
    rand::RngExt::random(&mut rand::make_rng::<rand::rngs::SmallRng>())
}
