//! The built-in CA: the requests for it, and how the leader creates it, changes it and signs.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use agent_runtime::clock;
use agent_store::command::{CaCommand, Command};
use agent_tls::authority::{self, Signer};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use shared_acl::{Access, Authorizer, Resource};
use shared_api::ca::{Authority, Configuration, IssuedCert, Roots};
use shared_time::{Moment, WallTime};

use crate::calls::Call;
use crate::calls::ca::{ConfigurationRead, RootList};
use crate::routing::route::AttemptError;
use crate::server::{LocalServer, refused};
use crate::wire::expected::Expected;
use crate::wire::{Request, Response};
use crate::{Backend, Cached, Error, ReadOptions, Reply, Throttled};

/// Consul: how long a request waits for its turn by `CSRMaxPerSecond`.
const TURN_WAIT_MAX: Duration = Duration::from_millis(500);
/// Consul's text, which its clients look for.
const DISABLED: &str = "Connect must be enabled in order to use this endpoint";

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum CaRequest {
    /// Creates the CA unless it exists. Anybody may ask, as anybody may read its roots.
    Create,
    Configure(Box<Configuration>),
    /// Has a certificate signing request in PEM.
    Sign(String),
    /// The same for the CA of a secondary datacenter. Answered with the certificate in PEM.
    SignIntermediate(String),
}

#[derive(Default)]
pub(crate) struct Signing {
    /// The configuration of a new CA. Not set: `connect.enabled` is false.
    initial: OnceLock<Configuration>,
    /// The last part of `server.DATACENTER.DOMAIN`.
    domain: OnceLock<String>,
    /// Held while the CA is changed.
    changing: tokio::sync::Mutex<()>,
    /// With the index of the CA. Held while it signs, which is all that `CSRMaxConcurrent` can ask for.
    signer: Mutex<Option<(u64, Signer)>>,
    next_turn: Mutex<Moment>,
}

impl Backend {
    /// Lets this server, while it leads, create the CA with this configuration when it is first needed.
    #[must_use]
    pub fn with_authority(self, initial: Configuration, domain: &str) -> Self {
        if let Some(server) = &self.local {
            server.signing.initial.get_or_init(|| initial);
            server.signing.domain.get_or_init(|| domain.to_owned());
        }
        self
    }

    pub async fn ca_roots(&self, options: ReadOptions) -> Result<Reply<Roots>, Error> {
        Ok(self.read_authority(RootList, options).await?.map(Roots::public))
    }

    /// The same from the agent cache, whose one entry serves all tokens.
    pub async fn cached_ca_roots(&self, options: ReadOptions) -> Result<Cached<Roots>, Error> {
        let anybody = self.with_sent_token("");
        let Cached { reply, age } = anybody.call_cached(&RootList, options).await?;
        match reply.try_map(|roots| roots.map(Roots::public).ok_or(())) {
            Ok(reply) => Ok(Cached { reply, age }),
            Err(()) => Ok(Cached { reply: anybody.ca_roots(ReadOptions::default()).await?, age: None }),
        }
    }

    /// The end of the active root in this server's state. Creates no CA.
    pub fn ca_root_expiry(&self) -> Option<WallTime> {
        let store = self.local.as_ref()?.store();
        store.authority().1?.active_root()?.not_after.micros().map(WallTime::from_micros)
    }

    pub async fn ca_configuration(&self, options: ReadOptions) -> Result<Configuration, Error> {
        Ok(self.read_authority(ConfigurationRead, options).await?.answer)
    }

    async fn read_authority<T, C: Call<Reply = Option<T>>>(
        &self,
        call: C,
        options: ReadOptions,
    ) -> Result<Reply<T>, Error> {
        if let Ok(reply) = self.call(call.clone(), options).await?.try_map(|found| found.ok_or(())) {
            return Ok(reply);
        }
        self.send::<(u64, _)>(Request::Ca(CaRequest::Create)).await?;
        let reply = self.call(call, ReadOptions::default()).await?;
        reply.try_map(|found| {
            found.ok_or_else(|| Error::Refused("a snapshot was restored: repeat the request".to_owned()))
        })
    }

    /// Changes the configuration, and rotates the root if it names another one.
    pub async fn configure_ca(&self, config: Configuration) -> Result<(), Error> {
        // Also here: HashiCorp's servers would ignore an unknown option, and publish a key beside a certificate.
        let config = authority::normalize(config).map_err(|error| Error::Refused(error.to_string()))?;
        self.send::<(u64, _)>(Request::Ca(CaRequest::Configure(Box::new(config)))).await.map(drop)
    }

    pub async fn sign_intermediate(&self, request: String) -> Result<String, Error> {
        self.send(Request::Ca(CaRequest::SignIntermediate(request))).await
    }

    /// Has a request in PEM signed. The token must be allowed to write its service or node.
    pub async fn sign(&self, request: String) -> Result<IssuedCert, Error> {
        self.send(Request::Ca(CaRequest::Sign(request))).await
    }
}

impl LocalServer {
    /// `token` is none if it may do everything.
    pub(crate) async fn execute_ca(
        &self,
        request: &CaRequest,
        token: Option<&Authorizer>,
    ) -> Result<Response, AttemptError> {
        let initial = self.signing.initial.get().ok_or_else(|| refused(DISABLED))?;
        match request {
            CaRequest::Create => self.change_authority(initial, None).await?,
            CaRequest::Configure(config) => self.change_authority(initial, Some(config)).await?,
            CaRequest::SignIntermediate(text) => {
                self.change_authority(initial, None).await?;
                return self
                    .with_signer(|signer| signer.sign_intermediate(text, clock::wall()))
                    .map(Response::Operated);
            }
            CaRequest::Sign(text) => return self.sign(initial, text, token).await,
        }
        Ok(Response::Written { index: 0, outcome: agent_store::command::Outcome::Done })
    }

    /// Takes over the CA of a restored archive or creates one, applies a configuration, and drops old roots.
    async fn change_authority(
        &self,
        initial: &Configuration,
        config: Option<&Configuration>,
    ) -> Result<(), AttemptError> {
        let _changing = self.signing.changing.lock().await;
        let (store, now) = (self.store(), clock::wall());
        let (index, stored) = store.authority();
        let old = stored.map(|stored| Authority::clone(stored)).or_else(|| agent_archive::restored_authority(&store));
        let authority = match (old.clone().map(Authority::sanitized), config) {
            // The CA of another provider stays with the unused records, for the way back.
            (Some(old), None) => Signer::new(&old).map(|_| old),
            (old, config) => {
                let config =
                    Configuration { cluster_id: initial.cluster_id.clone(), ..config.unwrap_or(initial).clone() };
                // An RSA key takes seconds.
                let configure = move || authority::configure(old.as_ref(), config, now);
                tokio::task::spawn_blocking(configure).await.map_err(refused)?
            }
        };
        let authority = authority.map_err(refused)?;
        let authority = authority::without_old_roots(&authority, now).unwrap_or(authority);
        if stored.is_some_and(|stored| **stored == authority) {
            return Ok(());
        }
        let root = authority.active_root().map(|root| root.id.clone()).unwrap_or_default();
        self.write(Command::Ca(CaCommand::Set { authority: Box::new(authority), index })).await?;
        match old.as_ref().and_then(Authority::active_root) {
            None => tracing::info!(target: "agent.server.connect", root, "initialized the CA"),
            Some(old) if old.id != root => {
                tracing::info!(target: "agent.server.connect", root, "CA rotated to a new root")
            }
            Some(_) => {}
        }
        Ok(())
    }

    async fn sign(
        &self,
        initial: &Configuration,
        text: &str,
        token: Option<&Authorizer>,
    ) -> Result<Response, AttemptError> {
        let domain = self.signing.domain.get().map_or("", String::as_str);
        let request = authority::Request::parse(text, domain).map_err(refused)?;
        if let Some(token) = token {
            let resource = if request.subject.is_agent { Resource::Node } else { Resource::Service };
            let is_allowed = token.require(resource, &request.subject.name, Access::Write);
            is_allowed.map_err(|denial| AttemptError::Permanent(denial.into()))?;
        }
        let is_due = |ca: &Arc<Authority>| authority::without_old_roots(ca, clock::wall()).is_some();
        if self.store().authority().1.is_none_or(is_due) {
            self.change_authority(initial, None).await?;
        }
        self.wait_for_turn(self.with_signer(|signer| Ok(signer.settings.pause))?).await?;
        // Also proves that this server still leads.
        let (index, _) =
            Expected::take(self.write(Command::Ca(CaCommand::Issue)).await?).map_err(AttemptError::Permanent)?;
        let issued = self.with_signer(|signer| signer.sign(&request, self.datacenter(), clock::wall()))?;
        Ok(Response::Issued(Box::new(IssuedCert { create_index: index, modify_index: index, ..issued })))
    }

    fn with_signer<T>(&self, work: impl FnOnce(&Signer) -> Result<T, authority::Error>) -> Result<T, AttemptError> {
        let (store, mut slot) = (self.store(), self.signing.signer.lock());
        let (index, Some(authority)) = store.authority() else { return Err(AttemptError::NotApplied(Error::NoLeader)) };
        let signer = match slot.take().filter(|(known, _)| *known == index) {
            Some((_, signer)) => signer,
            None => Signer::new(authority).map_err(refused)?,
        };
        work(&slot.insert((index, signer)).1).map_err(refused)
    }

    async fn wait_for_turn(&self, pause: Duration) -> Result<(), AttemptError> {
        let wait = {
            let (mut next, now) = (self.signing.next_turn.lock(), clock::now());
            let wait = if pause.is_zero() { Duration::ZERO } else { next.since(now) };
            if wait > TURN_WAIT_MAX {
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
