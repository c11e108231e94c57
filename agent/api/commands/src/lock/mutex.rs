//! A lock with one holder: a key that the holder's session has acquired.

use shared_api::kv::KvPair;
use shared_client::Error;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::CleanUp;
use super::error::LockError;
use crate::requests::{RETRY_PAUSE, Requests, Scope, is_done, is_temporary, join};

/// Consul: the value of a key's `Flags` that marks it as a lock.
const FLAGS: u64 = 0x2ddc_cbc0_58a5_0c18;

pub(super) struct Mutex<'a> {
    requests: &'a Requests<'a>,
    pub(super) key: String,
}

impl<'a> Mutex<'a> {
    pub(super) fn new(requests: &'a Requests<'a>, prefix: &str) -> Self {
        Self { requests, key: join(prefix, ".lock") }
    }

    pub(super) async fn acquire(&self, session: &str, taken: &Notify) -> Result<(), LockError> {
        let mut watch = Requests::watch();
        let mut was_refused = false;
        loop {
            let entries = self.requests.read_patiently(&self.key, Scope::Key, &mut watch).await;
            let entries = entries.map_err(LockError::request("read lock"))?;
            match entries.first() {
                Some(entry) if entry.flags != FLAGS => return Err(LockError::NotLock),
                Some(KvPair { session: Some(holder), .. }) if holder == session => return Ok(()),
                Some(KvPair { session: Some(_), .. }) => {
                    was_refused = false;
                    taken.notify_one();
                    continue;
                }
                _ => {}
            }
            // The servers refuse even a free lock while the lock delay of its last holder lasts, so pause before the
            // next attempt.
            if was_refused {
                taken.notify_one();
                sleep(RETRY_PAUSE).await;
            }
            match self.write("acquire", session).await {
                Ok(true) => return Ok(()),
                Err(cause) if !is_temporary(&cause) => {
                    return Err(LockError::Request { action: "acquire lock", cause });
                }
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

    pub(super) async fn release(&self, session: &str) -> Result<(), LockError> {
        let released = self.write("release", session).await;
        released.map(drop).map_err(LockError::request("release lock"))
    }

    pub(super) async fn clean_up(&self) -> Result<CleanUp, LockError> {
        let entries = self.requests.read(&self.key, Scope::Key, &mut Requests::watch()).await;
        let Some(entry) = entries.map_err(LockError::request("read lock"))?.pop() else { return Ok(CleanUp::Done) };
        if entry.flags != FLAGS {
            return Err(LockError::NotLock);
        }
        if entry.session.is_some() {
            return Ok(CleanUp::InUse);
        }
        let request = self.requests.delete(&format!("/v1/kv/{}", self.key)).query("cas", entry.modify_index);
        let is_removed = is_done(request).await.map_err(LockError::request("remove lock"))?;
        Ok(if is_removed { CleanUp::Done } else { CleanUp::InUse })
    }
}
