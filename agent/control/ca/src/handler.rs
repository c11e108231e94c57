//! Creates and changes the CA on the leader, and signs with it.

use std::sync::Arc;
use std::time::Duration;

use agent_backend::operations::Attempted;
use agent_backend::operations::ca::{ConfigureCa, CreateCa, SignIntermediate, SignLeaf};
use agent_backend::server::{Handler, Invocation, LocalServer};
use agent_backend::{AttemptError, Consistency, Error, Throttled};
use agent_runtime::clock;
use agent_store::command::{CaCommand, Command};
use agent_tls::ca::{self, Signer};
use parking_lot::Mutex;
use shared_acl::{Access, Authorizer, Resource};
use shared_api::ca::{Authority, Configuration, IssuedCert};
use shared_time::Moment;

/// The longest time that a signing request waits for the rate limit `CSRMaxPerSecond`, as in Consul.
const RATE_WAIT_MAX: Duration = Duration::from_millis(500);

struct Ca {
    /// The configuration of a new CA.
    initial: Configuration,
    /// The last part of `server.DATACENTER.DOMAIN`.
    domain: String,
    /// Held while the CA is changed.
    changing: tokio::sync::Mutex<()>,
    /// The signer, with the index of the CA that it was made for. The lock is held while signing, which satisfies any
    /// `CSRMaxConcurrent`.
    signer: Mutex<Option<(u64, Signer)>>,
    next_signature_at: Mutex<Moment>,
}

/// Lets a server, while it leads, create the CA with this configuration and sign with it.
pub fn install(server: &LocalServer, initial: Configuration, domain: &str) {
    let handler = CaHandler(Arc::new(Ca {
        initial,
        domain: domain.to_owned(),
        changing: tokio::sync::Mutex::default(),
        signer: Mutex::default(),
        next_signature_at: Mutex::default(),
    }));
    server.set_handler::<CreateCa>(handler.clone());
    server.set_handler::<ConfigureCa>(handler.clone());
    server.set_handler::<SignLeaf>(handler.clone());
    server.set_handler::<SignIntermediate>(handler);
}

#[derive(Clone)]
struct CaHandler(Arc<Ca>);

impl Handler<CreateCa> for CaHandler {
    async fn handle(&self, _: &CreateCa, invocation: Invocation<'_>) -> Attempted<CreateCa> {
        invocation.until_consistent(Consistency::Default).await?;
        self.0.update(invocation.server, None).await
    }
}

impl Handler<ConfigureCa> for CaHandler {
    async fn handle(&self, ConfigureCa(config): &ConfigureCa, invocation: Invocation<'_>) -> Attempted<ConfigureCa> {
        invocation.until_consistent(Consistency::Default).await?;
        self.0.update(invocation.server, Some(config)).await
    }
}

impl Handler<SignLeaf> for CaHandler {
    async fn handle(&self, SignLeaf(csr): &SignLeaf, invocation: Invocation<'_>) -> Attempted<SignLeaf> {
        invocation.until_consistent(Consistency::Default).await?;
        self.0.sign(invocation.server, csr, invocation.token).await
    }
}

impl Handler<SignIntermediate> for CaHandler {
    async fn handle(
        &self,
        SignIntermediate(csr): &SignIntermediate,
        invocation: Invocation<'_>,
    ) -> Attempted<SignIntermediate> {
        invocation.until_consistent(Consistency::Default).await?;
        self.0.update(invocation.server, None).await?;
        self.0.with_signer(invocation.server, |signer| signer.sign_intermediate(csr, clock::wall()))
    }
}

impl Ca {
    /// Takes over the CA of a restored archive or creates one, applies a configuration, and drops old roots.
    async fn update(&self, server: &LocalServer, config: Option<&Configuration>) -> Result<(), AttemptError> {
        let _changing = self.changing.lock().await;
        let store = server.store();
        let now = clock::wall();
        let (index, stored) = store.authority();
        let old = stored.map(|stored| Authority::clone(stored)).or_else(|| agent_archive::restored_authority(&store));
        let authority = match (old.clone().map(Authority::sanitized), config) {
            // Keep the existing CA, provided that this server can sign with it. A restored CA of another provider stays
            // among the snapshot records that Quorate keeps unused, so that a return to Consul still has it.
            (Some(old), None) => Signer::new(&old).map(|_| old),
            (old, config) => {
                let config = Configuration {
                    cluster_id: self.initial.cluster_id.clone(),
                    ..config.unwrap_or(&self.initial).clone()
                };
                // Run on a blocking thread, because generating an RSA key takes seconds.
                let configure = move || ca::configure(old.as_ref(), config, now);
                tokio::task::spawn_blocking(configure).await.map_err(AttemptError::refused)?
            }
        };
        let authority = authority.map_err(AttemptError::refused)?;
        let authority = ca::without_old_roots(&authority, now).unwrap_or(authority);
        if stored.is_some_and(|stored| **stored == authority) {
            return Ok(());
        }
        let root = authority.active_root().map(|root| root.id.clone()).unwrap_or_default();
        server.write(Command::Ca(CaCommand::Set { authority: Box::new(authority), index })).await?;
        match old.as_ref().and_then(Authority::active_root) {
            None => tracing::info!(target: "agent.server.connect", root, "initialized the CA"),
            Some(old) if old.id != root => {
                tracing::info!(target: "agent.server.connect", root, "CA rotated to a new root")
            }
            Some(_) => {}
        }
        Ok(())
    }

    async fn sign(&self, server: &LocalServer, text: &str, token: Option<&Authorizer>) -> Attempted<SignLeaf> {
        let request = ca::Request::parse(text, &self.domain).map_err(AttemptError::refused)?;
        if let Some(token) = token {
            let resource = if request.subject.is_agent { Resource::Node } else { Resource::Service };
            let is_allowed = token.require(resource, &request.subject.name, Access::Write);
            is_allowed.map_err(|denial| AttemptError::Permanent(denial.into()))?;
        }
        let is_due = |ca: &Arc<Authority>| ca::without_old_roots(ca, clock::wall()).is_some();
        if server.store().authority().1.is_none_or(is_due) {
            self.update(server, None).await?;
        }
        self.wait_for_rate_limit(self.with_signer(server, |signer| Ok(signer.settings.pause))?).await?;
        // Writing to the log yields the certificate's index, and also proves that this server still leads.
        let (index, _) = server.write(Command::Ca(CaCommand::Issue)).await?;
        let issued = self.with_signer(server, |signer| signer.sign(&request, server.datacenter(), clock::wall()))?;
        Ok(IssuedCert { create_index: index, modify_index: index, ..issued })
    }

    fn with_signer<T>(
        &self,
        server: &LocalServer,
        work: impl FnOnce(&Signer) -> Result<T, ca::Error>,
    ) -> Result<T, AttemptError> {
        let store = server.store();
        let mut slot = self.signer.lock();
        let (index, Some(authority)) = store.authority() else { return Err(AttemptError::NotApplied(Error::NoLeader)) };
        let signer = match slot.take().filter(|(known, _)| *known == index) {
            Some((_, signer)) => signer,
            None => Signer::new(authority).map_err(AttemptError::refused)?,
        };
        work(&slot.insert((index, signer)).1).map_err(AttemptError::refused)
    }

    async fn wait_for_rate_limit(&self, pause: Duration) -> Result<(), AttemptError> {
        let wait = {
            let mut next = self.next_signature_at.lock();
            let now = clock::now();
            let wait = if pause.is_zero() { Duration::ZERO } else { next.since(now) };
            if wait > RATE_WAIT_MAX {
                metrics::counter!("quorate.ca.over_limit").increment(1);
                return Err(AttemptError::Permanent(Throttled::Signing.into()));
            }
            *next = now + wait + pause;
            wait
        };
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
        Ok(())
    }
}
