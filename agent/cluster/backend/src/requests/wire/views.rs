//! PURE: the gRPC messages of a view's subscription, in MessagePack.
//!
//! Consul's events cannot reproduce the reply of a blocking query. They tell neither that ACLs have filtered it nor that
//! the server has no leader, and they lose the difference between absent and empty.

use std::io::{self, Read, Write};

use agent_rpc::FRAME_BYTES_MAX;
use agent_rpc::payload::{self, DecodeError};
use agent_store::query::InstanceHealth;
use bytes::{Bytes, BytesMut};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde::{Deserialize, Serialize};

use crate::requests::Reply;
use crate::requests::calls::health::HealthQuery;

/// The gRPC method.
pub const SUBSCRIBE_VIEW: &str = "/quorate.Health/Subscribe";
/// The header of a gRPC frame: one byte that tells whether the message is compressed, and four of length.
const HEADER_BYTES: usize = 5;
/// Updates above this size are compressed, once for all subscribers. That pays because the instances of a service are
/// much alike.
const PLAIN_BYTES_MAX: usize = 8 << 10;

#[derive(Debug, thiserror::Error)]
pub enum MessageError {
    #[error("the update is larger than {FRAME_BYTES_MAX} bytes")]
    TooLarge,
    #[error("the update is not valid gzip")]
    Gzip(#[from] io::Error),
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error("the update keeps instances that the view does not have")]
    UnknownInstances,
}

#[derive(Serialize, Deserialize)]
pub struct ViewRequest {
    pub query: HealthQuery,
    /// The secret of the token. Empty: the anonymous token.
    pub token: String,
    /// The datacenter of the client, which must be that of the server.
    pub datacenter: String,
}

impl ViewRequest {
    pub fn to_frame(&self) -> Bytes {
        frame(false, &payload::encode(self))
    }

    pub fn decode(message: &[u8]) -> Option<Self> {
        payload::decode_untrusted(message).ok()
    }
}

/// The next reply, as it differs from the last one. The first update follows an empty reply.
#[derive(Default, Serialize, Deserialize)]
pub struct ViewUpdate {
    pub index: u64,
    pub known_leader: bool,
    pub last_contact_ms: u64,
    pub is_filtered: bool,
    /// The edits that build the next reply, in the order of its instances.
    pub edits: Vec<Edit>,
}

#[derive(Serialize, Deserialize)]
pub enum Edit {
    /// The instances of the last reply from the first position up to the second, which is excluded.
    Keep(usize, usize),
    Insert(InstanceHealth),
}

impl ViewUpdate {
    pub fn to_frame(&self) -> Bytes {
        let message = payload::encode(self);
        if message.len() <= PLAIN_BYTES_MAX {
            return frame(false, &message);
        }
        let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
        // Writing to a vector cannot fail.
        frame(true, &gzip.write_all(&message).and_then(|()| gzip.finish()).expect("written to memory"))
    }

    /// Removes the first frame from `received`. None: it is incomplete.
    pub fn take(received: &mut BytesMut) -> Result<Option<Self>, MessageError> {
        let Some(&[compression, ref length @ ..]) = received.first_chunk::<HEADER_BYTES>() else { return Ok(None) };
        let length = u32::from_be_bytes(*length) as usize;
        if length > FRAME_BYTES_MAX {
            return Err(MessageError::TooLarge);
        }
        if received.len() < HEADER_BYTES + length {
            return Ok(None);
        }
        let message = &received.split_to(HEADER_BYTES + length)[HEADER_BYTES..];
        if compression == 0 {
            return Ok(Some(payload::decode(message)?));
        }
        let mut plain = Vec::new();
        if GzDecoder::new(message).take(FRAME_BYTES_MAX as u64 + 1).read_to_end(&mut plain)? > FRAME_BYTES_MAX {
            return Err(MessageError::TooLarge);
        }
        Ok(Some(payload::decode(&plain)?))
    }

    /// Builds the next reply from the rows of the last one. `to_row` converts a new instance.
    pub fn apply<T: Clone>(
        self,
        before: &[T],
        to_row: impl Fn(InstanceHealth) -> T,
    ) -> Result<Reply<Vec<T>>, MessageError> {
        let Self { index, known_leader, last_contact_ms, is_filtered, edits } = self;
        let mut answer = Vec::with_capacity(before.len());
        let mut unused = before.len();
        for edit in edits {
            match edit {
                Edit::Keep(start, end) => {
                    let kept = before.get(start..end).ok_or(MessageError::UnknownInstances)?;
                    unused = unused.checked_sub(kept.len()).ok_or(MessageError::UnknownInstances)?;
                    answer.extend_from_slice(kept);
                }
                Edit::Insert(instance) => answer.push(to_row(instance)),
            }
        }
        Ok(Reply { index, answer, known_leader, last_contact_ms, is_filtered, etag: None })
    }
}

fn frame(is_compressed: bool, message: &[u8]) -> Bytes {
    let length = u32::try_from(message.len()).unwrap_or(u32::MAX).to_be_bytes();
    [&[u8::from(is_compressed)][..], &length, message].concat().into()
}
