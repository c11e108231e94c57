//! The requests of `lock` and `exec` to the agent, in the datacenter of `-datacenter`.

use std::time::Duration;

use shared_api::kv::KvPair;
use shared_client::blocking::Watch;
use shared_client::{Client, Error, Request};

use super::Call;

/// How long the agent may hold a blocking query.
const WAIT: Duration = Duration::from_secs(60);
/// The pause before a request is repeated.
pub(super) const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub(super) struct Requests<'a> {
    pub(super) call: &'a Call,
    pub(super) client: &'a Client,
}

/// The keys to read: one key, or all keys below a prefix.
#[derive(Clone, Copy)]
pub(super) enum Scope {
    Key,
    Tree,
}

impl Requests<'_> {
    pub(super) fn get(&self, path: &str) -> Request<'_> {
        self.call.scoped_to_datacenter(self.client.get(path))
    }

    pub(super) fn put(&self, path: &str) -> Request<'_> {
        self.call.scoped_to_datacenter(self.client.put(path))
    }

    pub(super) fn delete(&self, path: &str) -> Request<'_> {
        self.call.scoped_to_datacenter(self.client.delete(path))
    }

    /// Starts a series of blocking reads, in which each read after the first waits for a change.
    pub(super) fn watch() -> Watch {
        Watch::new(WAIT)
    }

    /// Reads the next state of a key or tree, as the leader knows it.
    pub(super) async fn read(&self, key: &str, scope: Scope, watch: &mut Watch) -> Result<Vec<KvPair>, Error> {
        let request = self.get(&format!("/v1/kv/{key}")).query("consistent", "").within(watch.limit());
        let request = request.query_some("recurse", matches!(scope, Scope::Tree).then_some(""));
        let wait = watch.index().map(|_| watch.wait());
        let answer = request.query_some("index", watch.index()).query_some("wait", wait).send_any().await?;
        watch.accept(answer.index());
        match answer.status() {
            200 => answer.json().await,
            404 => Ok(Vec::new()),
            _ => Err(answer.into_error().await),
        }
    }

    /// As [`Self::read`], and repeats the request while the agent cannot answer it.
    pub(super) async fn read_patiently(
        &self,
        key: &str,
        scope: Scope,
        watch: &mut Watch,
    ) -> Result<Vec<KvPair>, Error> {
        loop {
            match self.read(key, scope, watch).await {
                Err(error) if is_temporary(&error) => {
                    watch.reset();
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                result => return result,
            }
        }
    }

    /// Watches the key or tree until `is_held` returns false, or until its state is still unknown after `retries`
    /// retries.
    pub(super) async fn lost(&self, key: &str, scope: Scope, mut retries: u64, is_held: impl Fn(&[KvPair]) -> bool) {
        let retries_max = retries;
        let mut watch = Self::watch();
        loop {
            match self.read(key, scope, &mut watch).await {
                Ok(entries) if is_held(&entries) => retries = retries_max,
                Ok(_) => return,
                Err(error) if retries > 0 && is_temporary(&error) => {
                    retries -= 1;
                    watch.reset();
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                Err(_) => return,
            }
        }
    }
}

/// Sends a conditional write and returns whether it had an effect.
pub(super) async fn is_done(request: Request<'_>) -> Result<bool, Error> {
    Ok(request.send().await?.text().await?.trim() == "true")
}

/// Whether the agent may answer the same request later.
pub(super) fn is_temporary(error: &Error) -> bool {
    error.failure().is_some() || error.status().is_some_and(|status| status >= 500)
}

/// Appends a name to a prefix. Empty segments are left out.
pub(super) fn join(prefix: &str, name: &str) -> String {
    let segments: Vec<&str> = prefix.split('/').chain([name]).filter(|segment| !segment.is_empty()).collect();
    segments.join("/")
}
