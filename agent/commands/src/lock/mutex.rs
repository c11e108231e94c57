//! A lock with one holder: a key that the holder's session has acquired.

use shared_api::kv::KvPair;
use shared_client::Error;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::CleanUpError;
use crate::requests::{RETRY_PAUSE, Requests, Scope, is_done, is_temporary, join};

/// Consul: marks the key of a lock.
const FLAGS: u64 = 0x2ddc_cbc0_58a5_0c18;
const CONFLICT: &str = "Existing key does not match lock use";

pub(super) struct Mutex<'a> {
    requests: &'a Requests<'a>,
    pub(super) key: String,
}

impl<'a> Mutex<'a> {
    pub(super) fn new(requests: &'a Requests<'a>, prefix: &str) -> Self {
        Self { requests, key: join(prefix, ".lock") }
    }

    pub(super) async fn acquire(&self, session: &str, taken: &Notify) -> Result<(), String> {
        let mut watch = Requests::watch();
        let mut was_refused = false;
        loop {
            let entries = self.requests.read_patiently(&self.key, Scope::Key, &mut watch).await;
            let entries = entries.map_err(|error| format!("failed to read lock: {error}"))?;
            match entries.first() {
                Some(entry) if entry.flags != FLAGS => return Err(CONFLICT.to_owned()),
                Some(KvPair { session: Some(holder), .. }) if holder == session => return Ok(()),
                Some(KvPair { session: Some(_), .. }) => {
                    was_refused = false;
                    taken.notify_one();
                    continue;
                }
                _ => {}
            }
            // Refused although it is free: the lock delay is not over.
            if was_refused {
                taken.notify_one();
                sleep(RETRY_PAUSE).await;
            }
            match self.write("acquire", session).await {
                Ok(true) => return Ok(()),
                Err(error) if !is_temporary(&error) => return Err(format!("failed to acquire lock: {error}")),
                _ => was_refused = true,
            }
            watch.reset();
        }
    }

    async fn write(&self, operation: &str, session: &str) -> Result<bool, Error> {
        let request = self.requests.put(&format!("/v1/kv/{}", self.key));
        is_done(request.query(operation, session).query("flags", FLAGS)).await
    }

    pub(super) async fn lost(&self, session: &str, retries: u64) {
        let is_held =
            |entries: &[KvPair]| entries.first().is_some_and(|entry| entry.session.as_deref() == Some(session));
        self.requests.lost(&self.key, Scope::Key, retries, is_held).await;
    }

    pub(super) async fn release(&self, session: &str) -> Result<(), String> {
        let released = self.write("release", session).await;
        released.map(drop).map_err(|error| format!("failed to release lock: {error}"))
    }

    pub(super) async fn clean_up(&self) -> Result<(), CleanUpError> {
        let failed = |what: &str, error: Error| CleanUpError::Failed(format!("failed to {what} lock: {error}"));
        let entries = self.requests.read(&self.key, Scope::Key, &mut Requests::watch()).await;
        let Some(entry) = entries.map_err(|error| failed("read", error))?.pop() else { return Ok(()) };
        if entry.flags != FLAGS {
            return Err(CleanUpError::Failed(CONFLICT.to_owned()));
        }
        if entry.session.is_some() {
            return Err(CleanUpError::InUse);
        }
        let request = self.requests.delete(&format!("/v1/kv/{}", self.key)).query("cas", entry.modify_index);
        let is_removed = is_done(request).await.map_err(|error| failed("remove", error))?;
        if is_removed { Ok(()) } else { Err(CleanUpError::InUse) }
    }
}
