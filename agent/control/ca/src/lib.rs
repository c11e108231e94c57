//! The built-in CA, which is created when it is first needed. These functions work on any agent; `handler` runs on the
//! leader.

mod handler;
mod leaf_certificates;

use std::fmt::Debug;

use agent_backend::calls::ca::{ConfigurationRead, RootList};
use agent_backend::operations::ca::{ConfigureCa, CreateCa};
use agent_backend::{Backend, Call, Error, ReadOptions, Reply};
use agent_tls::ca;
use futures_util::future::BoxFuture;
use shared_api::ca::{Configuration, Roots};
use shared_time::WallTime;

pub use self::handler::install;
pub use self::leaf_certificates::LeafCertificates;

/// The error for a request that needs the service mesh. Its text depends on `connect.enabled`.
#[derive(Clone, Copy, Debug, Default, thiserror::Error)]
pub enum NoMesh {
    /// Connect is disabled. The text is Consul's, because clients match it.
    #[default]
    #[error("Connect must be enabled in order to use this endpoint, and Quorate does not support the service mesh")]
    Disabled,
    #[error("Quorate does not support the service mesh: connect.enabled only switches its CA on")]
    Enabled,
}

pub fn roots(backend: &Backend, options: ReadOptions) -> BoxFuture<'_, Result<Reply<Roots>, Error>> {
    Box::pin(async move { Ok(read_or_create(backend, RootList, options).await?.map(Roots::public)) })
}

/// Returns the CA roots from this server's local state, even if the server may not answer reads from that state yet.
pub fn stored_roots(backend: &Backend) -> Option<Roots> {
    let store = backend.local_server()?.store();
    let own = store.authority().1.map(|authority| authority.public_roots());
    own.or_else(|| Some(agent_archive::restored_authority(&store)?.public_roots()))
}

/// Returns when the active root in this server's state expires. Creates no CA.
pub fn root_expiry(backend: &Backend) -> Option<WallTime> {
    let store = backend.local_server()?.store();
    store.authority().1?.active_root()?.not_after.micros().map(WallTime::from_micros)
}

pub fn configuration(backend: &Backend, options: ReadOptions) -> BoxFuture<'_, Result<Configuration, Error>> {
    Box::pin(async move { Ok(read_or_create(backend, ConfigurationRead, options).await?.answer) })
}

async fn read_or_create<T, C: Call<Reply = Option<T>>>(
    backend: &Backend,
    call: C,
    options: ReadOptions,
) -> Result<Reply<T>, Error> {
    if let Ok(reply) = backend.call(call.clone(), options).await?.try_map(|found| found.ok_or(())) {
        return Ok(reply);
    }
    backend.perform(CreateCa).await?;
    let reply = backend.call(call, ReadOptions::default()).await?;
    reply.try_map(|found| found.ok_or_else(|| Error::Refused("a snapshot was restored: retry the request".to_owned())))
}

/// Changes the CA's configuration, and rotates the root certificate if the new configuration calls for a different one.
pub fn configure(backend: &Backend, config: Configuration) -> BoxFuture<'_, Result<(), Error>> {
    Box::pin(async move {
        // Validate here as well as on the leader: Consul's servers would ignore an unknown option, and would publish a
        // key that is given beside a certificate.
        let config = ca::normalize(config).map_err(|error| Error::Refused(error.to_string()))?;
        backend.perform(ConfigureCa(config)).await
    })
}
