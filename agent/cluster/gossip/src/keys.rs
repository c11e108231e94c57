//! The encryption keys of a running pool: changes this member's keyring when a key query asks for it, and sends such
//! queries to all members.
//!
//! `keyring` encrypts with the keys, `keyring_file` stores them, `agent_swim::key_query` has the encoding.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use agent_swim::key_query::{KeyAction, KeyReply, key_query};
use agent_swim::query::QueryResult;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use super::keyring::{KEYS_MAX, Key, KeySizeError, Keyring};
use super::log_lines::{self, Scope};
use super::serf_events::QueryError;
use super::{Gossip, QueryParams, keyring_file};

/// Limit on the encoded keys in a response. The whole response may have 1024 bytes.
const REPLY_BYTES_MAX: usize = 700;

/// This member's keys in memory and on disk.
pub(super) struct KeyOperations {
    keyring: Arc<Keyring>,
    file: Option<PathBuf>,
    scope: Scope,
    /// Held during a change, so that the file matches the keys in use.
    change_lock: Mutex<()>,
}

impl KeyOperations {
    pub(super) fn new(keyring: Arc<Keyring>, file: Option<PathBuf>, scope: Scope) -> Self {
        Self { keyring, file, scope, change_lock: Mutex::new(()) }
    }

    /// Carries out a key query and returns the response. Blocks on the disk.
    pub(super) fn handle(&self, action: KeyAction, key: &[u8]) -> KeyReply {
        let _guard = self.change_lock.lock();
        if action == KeyAction::List {
            return self.list();
        }
        if !self.keyring.is_on() {
            log_lines::key_query_failed(self.scope, NOTHING_TO_MODIFY);
            return failure(NOTHING_TO_MODIFY);
        }
        log_lines::key_query_received(self.scope, action);
        let keys = self.keyring.keys();
        let outcome = apply(&keys, action, key).and_then(|changed| match changed {
            Some(changed) => self.replace(changed),
            None => Ok(()),
        });
        match outcome {
            Ok(()) => KeyReply { succeeded: true, ..KeyReply::default() },
            Err(error) => {
                let reason = error.to_string();
                log_lines::key_query_failed(self.scope, &reason);
                failure(&reason)
            }
        }
    }

    /// Replaces the keys. The file is written first, since a key that is in use must survive a restart.
    fn replace(&self, keys: Vec<Key>) -> Result<(), ChangeError> {
        if let Some(file) = &self.file {
            keyring_file::save(file, &keys).map_err(ChangeError::Save)?;
        }
        self.keyring.replace(keys);
        Ok(())
    }

    fn list(&self) -> KeyReply {
        let keys = self.keyring.keys();
        let Some(first) = keys.first() else {
            return failure("Keyring is empty (encryption not enabled)");
        };
        let mut reply = KeyReply {
            succeeded: true,
            message: String::new(),
            keys: keys.iter().map(keyring_file::to_text).collect(),
            primary: keyring_file::to_text(first),
        };
        let all = reply.keys.len();
        while reply.to_bytes().len() > REPLY_BYTES_MAX && reply.keys.pop().is_some() {
            let shown = reply.keys.len();
            reply.message = format!("truncated key list response, showing first {shown} of {all} keys");
        }
        reply
    }
}

const NOTHING_TO_MODIFY: &str = "No keyring to modify (encryption not enabled)";

fn failure(message: &str) -> KeyReply {
    KeyReply { message: message.to_owned(), ..KeyReply::default() }
}

/// Why the keys stay as they are. The texts are memberlist's.
#[derive(Debug, thiserror::Error)]
enum ChangeError {
    #[error(transparent)]
    Size(#[from] KeySizeError),
    #[error("the keyring holds {KEYS_MAX} keys already, remove one first")]
    Full,
    #[error("Requested key is not in the keyring")]
    Unknown,
    #[error("Removing the primary key is not allowed")]
    Primary,
    #[error("{0}{source}", source = std::error::Error::source(.0).map(|source| format!(": {source}")).unwrap_or_default())]
    Save(keyring_file::KeyringError),
}

/// Applies the action to a list of keys; none when nothing changes.
fn apply(keys: &[Key], action: KeyAction, bytes: &[u8]) -> Result<Option<Vec<Key>>, ChangeError> {
    let at = keys.iter().position(|key| key.as_bytes() == bytes);
    let mut keys = keys.to_vec();
    match (action, at) {
        (KeyAction::List, _) | (KeyAction::Install, Some(_)) | (KeyAction::Use, Some(0)) => return Ok(None),
        (KeyAction::Install, None) => {
            let key = Key::new(bytes)?;
            if keys.len() >= KEYS_MAX {
                return Err(ChangeError::Full);
            }
            keys.push(key);
        }
        (KeyAction::Use, None) => return Err(ChangeError::Unknown),
        (KeyAction::Use, Some(at)) => {
            let key = keys.remove(at);
            keys.insert(0, key);
        }
        (KeyAction::Remove, Some(0)) => return Err(ChangeError::Primary),
        (KeyAction::Remove, None) => return Ok(None),
        (KeyAction::Remove, Some(at)) => {
            keys.remove(at);
        }
    }
    Ok(Some(keys))
}

/// The responses of all members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyReport {
    /// Live members when the query was sent.
    pub nodes: usize,
    pub responses: usize,
    pub failures: usize,
    /// Errors and remarks by member name.
    pub messages: BTreeMap<String, String>,
    /// Number of members that have each key, by its base64 form.
    pub keys: BTreeMap<String, usize>,
    /// Number of members that encrypt with each key. Older versions of serf do not send it.
    pub primary_keys: BTreeMap<String, usize>,
}

impl KeyReport {
    fn new(result: QueryResult) -> Self {
        let mut report = Self { nodes: result.nodes, responses: result.responses.len(), ..Self::default() };
        for (name, payload) in result.responses {
            let Some(reply) = KeyReply::read(&payload) else {
                report.failures += 1;
                report.messages.insert(name.to_string(), format!("Invalid key query response type: {payload:?}"));
                continue;
            };
            report.failures += usize::from(!reply.succeeded);
            if !reply.succeeded || !reply.message.is_empty() {
                report.messages.insert(name.to_string(), reply.message);
            }
            for key in reply.keys {
                *report.keys.entry(key).or_default() += 1;
            }
            if !reply.primary.is_empty() {
                *report.primary_keys.entry(reply.primary).or_default() += 1;
            }
        }
        report
    }

    /// Serf's error text; none when all members succeeded.
    pub fn error_text(&self) -> Option<String> {
        let nodes = self.nodes;
        match (self.failures, self.responses) {
            (0, responses) if responses == nodes => None,
            (0, responses) => Some(format!("{responses}/{nodes} nodes reported success")),
            (failures, _) => Some(format!("{failures}/{nodes} nodes reported failure")),
        }
    }
}

/// Why a key query was not sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    #[error(transparent)]
    NotBase64(#[from] shared_go::base64::Error),
    #[error("{0}")]
    Query(#[from] QueryError),
}

impl Gossip {
    /// Applies the action on every member of the pool. `key` is in base64, and empty for a list.
    pub fn keys<'a>(
        &'a self,
        action: KeyAction,
        key: &'a str,
        relay_factor: u8,
    ) -> BoxFuture<'a, Result<KeyReport, KeyError>> {
        Box::pin(async move {
            let key = shared_go::base64::decode(key.as_bytes())?;
            let params: QueryParams = key_query(action, &key, relay_factor);
            Ok(KeyReport::new(self.query(params).await?))
        })
    }
}

#[cfg(test)]
mod tests {
    use shared_events::Pool;

    use super::*;

    fn ring(bytes: &[u8]) -> Vec<Key> {
        bytes.iter().map(|byte| Key::new(&[*byte; 16]).expect("a key's size")).collect()
    }

    #[track_caller]
    fn check(before: &[u8], action: KeyAction, key: &[u8], expected: Result<Option<&[u8]>, &str>) {
        let expected = expected.map(|ring_of| ring_of.map(ring)).map_err(str::to_owned);
        assert_eq!(apply(&ring(before), action, key).map_err(|error| error.to_string()), expected, "{action:?}");
    }

    #[test]
    fn keyring_changes_like_memberlists() {
        check(&[1], KeyAction::Install, &[2; 16], Ok(Some(&[1, 2])));
        check(&[1, 2], KeyAction::Install, &[2; 16], Ok(None));
        check(&[1], KeyAction::Install, &[2; 15], Err("key size must be 16, 24 or 32 bytes"));
        check(&[1, 2], KeyAction::Use, &[2; 16], Ok(Some(&[2, 1])));
        check(&[1, 2], KeyAction::Use, &[3; 16], Err("Requested key is not in the keyring"));
        check(&[1, 2], KeyAction::Remove, &[2; 16], Ok(Some(&[1])));
        check(&[1, 2], KeyAction::Remove, &[3; 16], Ok(None));
        check(&[1, 2], KeyAction::Remove, &[1; 16], Err("Removing the primary key is not allowed"));
        let full: Vec<u8> = (0..KEYS_MAX as u8).collect();
        check(&full, KeyAction::Install, &[255; 16], Err("the keyring holds 200 keys already, remove one first"));
    }

    #[test]
    fn keyring_file_matches_the_keys_in_use() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("local.keyring");
        let keyring = Keyring::new(ring(&[1]), true, true);
        let key_operations = KeyOperations::new(Arc::clone(&keyring), Some(file.clone()), Scope::new(Pool::Lan, true));
        assert!(key_operations.handle(KeyAction::Install, &[2; 16]).succeeded);
        assert!(key_operations.handle(KeyAction::Use, &[2; 16]).succeeded);
        assert_eq!(*keyring.keys(), ring(&[2, 1]));
        assert_eq!(keyring_file::open(&file, None).expect("the file"), ring(&[2, 1]));
        let listed = key_operations.handle(KeyAction::List, &[]);
        assert_eq!(listed.keys, ["AgICAgICAgICAgICAgICAg==", "AQEBAQEBAQEBAQEBAQEBAQ=="]);
        assert_eq!(listed.primary, listed.keys[0]);
    }

    #[test]
    fn failed_write_leaves_the_keys_unchanged() {
        let dir = tempfile::tempdir().expect("a directory");
        let keyring = Keyring::new(ring(&[1]), true, true);
        let in_the_way = dir.path().join("file");
        std::fs::write(&in_the_way, "x").expect("a file");
        let key_operations =
            KeyOperations::new(Arc::clone(&keyring), Some(in_the_way.join("ring")), Scope::new(Pool::Lan, true));
        let reply = key_operations.handle(KeyAction::Install, &[2; 16]);
        assert!(!reply.succeeded && reply.message.starts_with("write keyring"), "{reply:?}");
        assert_eq!(*keyring.keys(), ring(&[1]));
    }

    #[test]
    fn key_changes_without_encryption_are_refused() {
        let key_operations =
            KeyOperations::new(Keyring::new(Vec::new(), true, true), None, Scope::new(Pool::Lan, true));
        assert_eq!(key_operations.handle(KeyAction::Install, &[2; 16]), failure(NOTHING_TO_MODIFY));
        assert_eq!(key_operations.handle(KeyAction::List, &[]), failure("Keyring is empty (encryption not enabled)"));
    }

    #[test]
    fn long_key_list_is_truncated_with_a_message() {
        let keys = (0..16).map(|byte| Key::new(&[byte; 32]).expect("a key's size")).collect();
        let key_operations = KeyOperations::new(Keyring::new(keys, true, true), None, Scope::new(Pool::Lan, true));
        let reply = key_operations.handle(KeyAction::List, &[]);
        assert!(reply.to_bytes().len() <= REPLY_BYTES_MAX);
        let shown = reply.keys.len();
        assert_eq!(reply.message, format!("truncated key list response, showing first {shown} of 16 keys"));
    }

    #[test]
    fn key_report_counts_keys_and_failures() {
        let reply = |succeeded, message: &str, keys: &[&str]| {
            let keys = keys.iter().map(|key| (*key).to_owned()).collect();
            KeyReply { succeeded, message: message.to_owned(), keys, primary: String::new() }.to_bytes()
        };
        let responses = vec![("a".into(), reply(true, "", &["x", "y"])), ("b".into(), reply(true, "", &["x"]))];
        let report = KeyReport::new(QueryResult { nodes: 3, acks: Vec::new(), responses });
        assert_eq!(report.keys, BTreeMap::from([("x".to_owned(), 2), ("y".to_owned(), 1)]));
        assert_eq!(report.error_text().as_deref(), Some("2/3 nodes reported success"));
        let responses = vec![("a".into(), reply(false, "no", &[])), ("b".into(), vec![1])];
        let report = KeyReport::new(QueryResult { nodes: 2, acks: Vec::new(), responses });
        assert_eq!(report.error_text().as_deref(), Some("2/2 nodes reported failure"));
        assert_eq!(report.messages["a"], "no");
    }
}
