//! A command with its bytes, for forwarding, log and replication.

use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use agent_codec::{DecodeError, Raw};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Command;

/// A command that is encoded at most once, and by this package alone. Clones share it.
///
/// In a message of `agent_codec` it has the bytes of the [`Command`].
#[derive(Clone)]
pub struct EncodedCommand(Arc<Inner>);

struct Inner {
    command: Command,
    bytes: OnceLock<Box<[u8]>>,
}

impl EncodedCommand {
    pub fn into_command(self) -> Command {
        Arc::try_unwrap(self.0).map_or_else(|shared| shared.command.clone(), |inner| inner.command)
    }

    /// Fails if the command is nested so deeply that servers could not decode it. Options and unknown fields have
    /// whatever depth a user gave them.
    pub fn check_depth(&self) -> Result<(), DecodeError> {
        agent_codec::check_depth(self.bytes())
    }

    #[inline(never)]
    fn bytes(&self) -> &[u8] {
        self.0.bytes.get_or_init(|| agent_codec::encode(&self.0.command).into())
    }

    #[inline(never)]
    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Ok(Self(Arc::new(Inner { command: agent_codec::decode(bytes)?, bytes: OnceLock::from(Box::from(bytes)) })))
    }
}

impl From<Command> for EncodedCommand {
    fn from(command: Command) -> Self {
        Self(Arc::new(Inner { command, bytes: OnceLock::new() }))
    }
}

impl Deref for EncodedCommand {
    type Target = Command;

    fn deref(&self) -> &Command {
        &self.0.command
    }
}

impl PartialEq for EncodedCommand {
    fn eq(&self, other: &Self) -> bool {
        self.0.command == other.0.command
    }
}

impl Eq for EncodedCommand {}

impl fmt::Debug for EncodedCommand {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.command.fmt(out)
    }
}

impl Serialize for EncodedCommand {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        Raw(self.bytes()).serialize(out)
    }
}

impl<'de> Deserialize<'de> for EncodedCommand {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        Self::decode(Raw::deserialize(input)?.0).map_err(serde::de::Error::custom)
    }
}
