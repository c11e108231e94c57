//! Serf's internal queries that list and change the pool's encryption keys: names and payloads.
//!
//! `gossip::keys` sends them and carries them out; the state machine only delivers them.

use super::msgpack::{Reader, Writer};
use super::query::{INTERNAL_PREFIX, QueryParams};

/// First byte of a payload.
mod kind {
    pub(super) const KEY_REQUEST: u8 = 7;
    pub(super) const KEY_RESPONSE: u8 = 8;
}

/// Operation on the keyring of every member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyAction {
    Install,
    Use,
    Remove,
    List,
}

impl KeyAction {
    pub(super) fn from_name(name: &str) -> Option<Self> {
        match name {
            "install-key" => Some(Self::Install),
            "use-key" => Some(Self::Use),
            "remove-key" => Some(Self::Remove),
            "list-keys" => Some(Self::List),
            _ => None,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Install => "install-key",
            Self::Use => "use-key",
            Self::Remove => "remove-key",
            Self::List => "list-keys",
        }
    }
}

/// One member's response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyReply {
    pub succeeded: bool,
    /// The error, or a remark on a successful response.
    pub message: String,
    /// The installed keys in base64.
    pub keys: Vec<String>,
    /// The key that encrypts; empty from serf versions that do not send it.
    pub primary: String,
}

impl KeyReply {
    pub fn read(payload: &[u8]) -> Option<Self> {
        let (&kind::KEY_RESPONSE, body) = payload.split_first()? else { return None };
        let mut reply = Self::default();
        let outcome = Reader::new(body).fields(|r, key| {
            match key {
                b"Result" => reply.succeeded = r.boolean()?,
                b"Message" => reply.message = r.text()?.to_owned(),
                b"PrimaryKey" => reply.primary = r.text()?.to_owned(),
                b"Keys" => {
                    for _ in 0..r.array()? {
                        reply.keys.push(r.text()?.to_owned());
                    }
                }
                _ => r.skip()?,
            }
            Ok(())
        });
        outcome.ok().map(|()| reply)
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = vec![kind::KEY_RESPONSE];
        let mut writer = Writer(&mut out);
        writer.map(4);
        writer.field("Keys", |w| {
            if self.keys.is_empty() {
                return w.nil();
            }
            w.array(self.keys.len());
            self.keys.iter().for_each(|key| w.text(key));
        });
        writer.field("Message", |w| w.text(&self.message));
        writer.field("PrimaryKey", |w| w.text(&self.primary));
        writer.field("Result", |w| w.boolean(self.succeeded));
        out
    }
}

/// A query to all members. `key` is empty for [`KeyAction::List`].
pub fn key_query(action: KeyAction, key: &[u8], relay_factor: u8) -> QueryParams {
    let mut payload = vec![kind::KEY_REQUEST];
    let mut writer = Writer(&mut payload);
    writer.map(1);
    writer.field("Key", |w| w.bytes(key));
    let name = format!("{INTERNAL_PREFIX}{}", action.name());
    QueryParams { name, payload, relay_factor, until_all: true, ..QueryParams::default() }
}

pub(super) fn read_key(payload: &[u8]) -> Option<&[u8]> {
    let (_, body) = payload.split_first()?;
    let mut key = &[][..];
    let outcome =
        Reader::new(body).fields(|r, name| if name == b"Key" { r.bytes().map(|k| key = k) } else { r.skip() });
    outcome.ok().map(|()| key)
}
