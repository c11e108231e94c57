//! A lock with several holders. Each contender has a key of its own, which its session has acquired. The key `.lock`
//! lists the holders; it is changed by check-and-set. A holder without its own key is gone.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use shared_api::kv::KvPair;
use shared_api::kv::SEMAPHORE_FLAGS;
use shared_client::Error;
use tokio::sync::Notify;

use super::CleanUp;
use super::error::LockError;
use crate::requests::{Requests, Scope, is_done, is_temporary, join};

pub(super) struct Semaphore<'a> {
    requests: &'a Requests<'a>,
    /// The key prefix of the semaphore, with a trailing slash.
    prefix: String,
    limit: i64,
}

/// The JSON value of the semaphore's key `.lock`, in Consul's format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Slots {
    limit: i64,
    #[serde(default)]
    holders: BTreeMap<String, bool>,
}

impl Slots {
    /// Parses the semaphore's key `.lock` and drops the holders that no longer have a session. Also returns the key's
    /// modify index, which is 0 if the key does not exist.
    fn read(entries: &[KvPair], key: &str, limit: i64) -> Result<(Self, u64), LockError> {
        let Some(entry) = entries.iter().find(|entry| entry.key == key) else {
            return Ok((Self { limit, holders: BTreeMap::new() }, 0));
        };
        if entry.flags != SEMAPHORE_FLAGS {
            return Err(LockError::NotSemaphore);
        }
        let mut slots: Self = serde_json::from_slice(&entry.value).map_err(LockError::InvalidSemaphore)?;
        if slots.limit != limit {
            return Err(LockError::LimitConflict { stored: slots.limit, local: limit });
        }
        slots.holders.retain(|holder, _| entries.iter().any(|entry| entry.session.as_ref() == Some(holder)));
        Ok((slots, entry.modify_index))
    }

    fn has(&self, session: &str) -> bool {
        self.holders.contains_key(session)
    }

    fn is_full(&self) -> bool {
        i64::try_from(self.holders.len()).is_ok_and(|count| count >= self.limit)
    }
}

impl<'a> Semaphore<'a> {
    pub(super) fn new(requests: &'a Requests<'a>, prefix: &str, limit: i64) -> Self {
        Self { requests, prefix: join(prefix, "") + "/", limit }
    }

    fn key(&self) -> String {
        join(&self.prefix, ".lock")
    }

    fn slots(&self, entries: &[KvPair]) -> Result<(Slots, u64), LockError> {
        Slots::read(entries, &self.key(), self.limit)
    }

    pub(super) async fn acquire(&self, session: &str, taken: &Notify) -> Result<(), LockError> {
        let own_key = self.requests.put(&format!("/v1/kv/{}{session}", self.prefix));
        let made = is_done(own_key.query("acquire", session).query("flags", SEMAPHORE_FLAGS)).await;
        if !made.map_err(LockError::request("make contender entry"))? {
            return Err(LockError::ContenderLocked);
        }
        let mut watch = Requests::watch();
        loop {
            let entries = self.requests.read_patiently(&self.prefix, Scope::Tree, &mut watch).await;
            let (mut slots, index) = self.slots(&entries.map_err(LockError::request("read prefix"))?)?;
            if slots.has(session) {
                return Ok(());
            }
            if slots.is_full() {
                taken.notify_one();
                continue;
            }
            slots.holders.insert(session.to_owned(), true);
            match self.write(&slots, index).await {
                Ok(true) => return Ok(()),
                Err(cause) if !is_temporary(&cause) => return Err(LockError::Request { action: "update lock", cause }),
                // The check-and-set lost against another contender, or its outcome is unknown, so read the keys again
                // without blocking.
                _ => watch.reset(),
            }
        }
    }

    async fn write(&self, slots: &Slots, index: u64) -> Result<bool, Error> {
        let request =
            self.requests.put(&format!("/v1/kv/{}", self.key())).query("cas", index).query("flags", SEMAPHORE_FLAGS);
        is_done(request.body(serde_json::to_vec(slots).expect("plain data"))).await
    }

    pub(super) async fn lost(&self, session: &str, retries: u64) {
        let is_held = |entries: &[KvPair]| self.slots(entries).is_ok_and(|(slots, _)| slots.has(session));
        self.requests.lost(&self.prefix, Scope::Tree, retries, is_held).await;
    }

    pub(super) async fn release(&self, session: &str) -> Result<(), LockError> {
        loop {
            let entries = self.requests.read(&self.prefix, Scope::Tree, &mut Requests::watch()).await;
            let (mut slots, index) = self.slots(&entries.map_err(LockError::request("read prefix"))?)?;
            if slots.holders.remove(session).is_none() {
                break;
            }
            if self.write(&slots, index).await.map_err(LockError::request("update lock"))? {
                break;
            }
        }
        let removed = self.requests.delete(&format!("/v1/kv/{}{session}", self.prefix)).send().await;
        removed.map(drop).map_err(LockError::request("remove contender entry"))
    }

    pub(super) async fn clean_up(&self) -> Result<CleanUp, LockError> {
        let entries = self.requests.read(&self.prefix, Scope::Tree, &mut Requests::watch()).await;
        let entries = entries.map_err(LockError::request("read prefix"))?;
        let (slots, index) = self.slots(&entries)?;
        if index == 0 {
            return Ok(CleanUp::Done);
        }
        if !slots.holders.is_empty() {
            return Ok(CleanUp::InUse);
        }
        let request = self.requests.delete(&format!("/v1/kv/{}", self.key())).query("cas", index);
        let is_removed = is_done(request).await.map_err(LockError::request("remove semaphore"))?;
        Ok(if is_removed { CleanUp::Done } else { CleanUp::InUse })
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    fn entry(key: &str, session: Option<&str>, flags: u64, value: &str) -> KvPair {
        let value = value.to_owned().into();
        let key = key.to_owned();
        let session = session.map(str::to_owned);
        KvPair { lock_index: 0, key, flags, value, session, create_index: 1, modify_index: 7 }
    }

    #[test]
    fn holders_without_a_session_are_gone() {
        let lock = r#"{"Limit":2,"Holders":{"a":true,"dead":true}}"#;
        let entries = [entry("p/.lock", None, SEMAPHORE_FLAGS, lock), entry("p/a", Some("a"), SEMAPHORE_FLAGS, "")];
        let (slots, index) = Slots::read(&entries, "p/.lock", 2).expect("a semaphore");
        assert_eq!((slots.has("a"), slots.has("dead"), slots.is_full(), index), (true, false, false, 7));
        let (free, index) = Slots::read(&[], "p/.lock", 1).expect("no semaphore yet");
        assert_eq!((free.holders.len(), free.is_full(), index), (0, false, 0));
    }

    #[test]
    fn other_uses_of_the_key_are_refused_with_consuls_text() {
        let check = |flags, value, expected: &str| {
            let error = Slots::read(&[entry("p/.lock", None, flags, value)], "p/.lock", 3).expect_err("a conflict");
            assert_eq!(error.to_string(), expected);
        };
        check(5, "", "Existing key does not match semaphore use");
        check(SEMAPHORE_FLAGS, r#"{"Limit":2,"Holders":{}}"#, "semaphore limit conflict (lock: 2, local: 3)");
        check(SEMAPHORE_FLAGS, "", "lock decoding failed: EOF while parsing a value at line 1 column 0");
    }
}
