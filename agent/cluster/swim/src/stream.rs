//! Messages on TCP streams: one in each direction, a push/pull or a ping.
//!
//! [`Scan`] finds the end of a message while it arrives and reads each byte once. [`StreamMessage::read`] decodes it.
//! Sizes are limited here, because any host may connect.

use super::codec::{Alive, Message, State, kind, read_member, write_member};
use super::msgpack::{DecodeError, Reader, Writer};
use super::packet::{compress, decompress};

/// The size limit of a TCP message on the wire, before decompression.
pub const STREAM_BYTES_MAX: usize = 20 << 20;
/// Limit on a decompressed message.
const DECOMPRESSED_BYTES_MAX: usize = 40 << 20;
/// Limit on one member of a push/pull, and on any message other than a push/pull, user message or compressed one.
const VALUE_BYTES_MAX: usize = 64 << 10;
/// An error text is cut to this length.
const ERROR_BYTES_MAX: usize = 512;
/// Limit on members in one push/pull.
const MEMBERS_MAX: usize = 1 << 20;

/// A member's view of the whole pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PushPull<'a> {
    /// The sender joins the pool; otherwise it is anti-entropy.
    pub join: bool,
    pub members: Vec<(Alive<'a>, State)>,
    /// Serf's part, see `serf_codec`.
    pub user: &'a [u8],
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamMessage<'a> {
    PushPull(PushPull<'a>),
    /// Only a ping or an ack.
    Bare(Message<'a>),
    User(&'a [u8]),
    /// Error text from the peer.
    Error(&'a str),
}

impl<'a> StreamMessage<'a> {
    /// Decodes a complete message that [`decompress_message`] has returned.
    pub fn read(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let (&first, body) = bytes.split_first().ok_or(DecodeError::Malformed)?;
        match first {
            kind::PUSH_PULL => read_push_pull(body).map(Self::PushPull),
            kind::USER => {
                let mut reader = Reader::new(body);
                let length = read_user_header(&mut reader)?;
                reader.rest().get(..length).map(Self::User).ok_or(DecodeError::Malformed)
            }
            kind::ERROR => {
                let mut text = "";
                Reader::new(body).fields(|r, key| {
                    match key {
                        b"Error" => text = r.text()?,
                        _ => r.skip()?,
                    }
                    Ok(())
                })?;
                let end = text.floor_char_boundary(ERROR_BYTES_MAX);
                Ok(Self::Error(&text[..end]))
            }
            kind::PING | kind::ACK => Message::read(bytes).map(Self::Bare),
            _ => Err(DecodeError::Malformed),
        }
    }
}

/// Returns the message itself if it is not compressed.
pub fn decompress_message(bytes: Vec<u8>) -> Result<Vec<u8>, DecodeError> {
    match decompress_within(&bytes, DECOMPRESSED_BYTES_MAX)? {
        Some(decompressed) => Ok(decompressed),
        None => Ok(bytes),
    }
}

/// Decompresses a compressed message; none for others. Fails above `limit` bytes.
pub fn decompress_within(bytes: &[u8], limit: usize) -> Result<Option<Vec<u8>>, DecodeError> {
    match bytes.split_first() {
        Some((&kind::COMPRESS, body)) => decompress(body, limit).map(Some),
        _ => Ok(None),
    }
}

fn read_push_pull(body: &[u8]) -> Result<PushPull<'_>, DecodeError> {
    let mut reader = Reader::new(body);
    let header = Header::read(&mut reader)?;
    // The announced count is not trusted for the allocation: a member takes at least 40 bytes.
    let mut members = Vec::with_capacity(header.members.min(body.len() / 40));
    for _ in 0..header.members {
        members.push(read_member(&mut reader)?);
    }
    let user = reader.rest().get(..header.user_bytes).ok_or(DecodeError::Malformed)?;
    Ok(PushPull { join: header.join, members, user })
}

struct Header {
    members: usize,
    user_bytes: usize,
    join: bool,
}

impl Header {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut header = Self { members: 0, user_bytes: 0, join: false };
        reader.fields(|r, key| {
            match key {
                b"Nodes" => header.members = r.uint()?,
                b"UserStateLen" => header.user_bytes = r.uint()?,
                b"Join" => header.join = r.boolean()?,
                _ => r.skip()?,
            }
            Ok(())
        })?;
        if header.members > MEMBERS_MAX || header.user_bytes > STREAM_BYTES_MAX {
            return Err(DecodeError::Malformed);
        }
        Ok(header)
    }
}

fn read_user_header(reader: &mut Reader<'_>) -> Result<usize, DecodeError> {
    let mut length = 0;
    reader.fields(|r, key| {
        match key {
            b"UserMsgLen" => length = r.uint()?,
            _ => r.skip()?,
        }
        Ok(())
    })?;
    if length > STREAM_BYTES_MAX { Err(DecodeError::Malformed) } else { Ok(length) }
}

/// Encodes a push/pull, compressed if that is smaller.
pub fn push_pull<'a>(join: bool, members: impl ExactSizeIterator<Item = (Alive<'a>, State)>, user: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(64 + members.len() * 160 + user.len());
    out.push(kind::PUSH_PULL);
    let mut writer = Writer(&mut out);
    writer.map(3);
    writer.field("Join", |w| w.boolean(join));
    writer.field("Nodes", |w| w.uint(members.len() as u64));
    writer.field("UserStateLen", |w| w.uint(user.len() as u64));
    for (member, state) in members {
        write_member(&member, state, &mut out);
    }
    out.extend(user);
    compress(&out).unwrap_or(out)
}

/// Encodes an error for the peer.
pub fn error(text: &str) -> Vec<u8> {
    let mut out = vec![kind::ERROR];
    let mut writer = Writer(&mut out);
    writer.map(1);
    writer.field("Error", |w| w.text(text));
    out
}

/// The element that [`Scan`] expects next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ScanPhase {
    Start,
    Members {
        left: usize,
        user_bytes: usize,
    },
    Bytes {
        left: usize,
    },
    Value,
    /// A compressed message. It has only two fields, whatever their length, so scanning them again costs nothing.
    Compressed,
    Done,
}

/// Finds the end of a message while it arrives.
#[derive(Debug)]
pub struct Scan {
    at: usize,
    phase: ScanPhase,
}

impl Default for Scan {
    fn default() -> Self {
        Self { at: 0, phase: ScanPhase::Start }
    }
}

impl Scan {
    /// Scans all bytes received so far. Returns true if they are a complete message, and an error if they can never
    /// become one.
    pub fn is_whole(&mut self, bytes: &[u8]) -> Result<bool, DecodeError> {
        if bytes.len() > STREAM_BYTES_MAX {
            return Err(DecodeError::Malformed);
        }
        loop {
            match self.step(bytes) {
                Ok(ScanPhase::Done) => {
                    self.phase = ScanPhase::Done;
                    return Ok(true);
                }
                Ok(next) => self.phase = next,
                Err(DecodeError::Incomplete) => return Ok(false),
                Err(error) => return Err(error),
            }
        }
    }

    fn step(&mut self, bytes: &[u8]) -> Result<ScanPhase, DecodeError> {
        let rest = bytes.get(self.at..).ok_or(DecodeError::Incomplete)?;
        let (mut used, next);
        match self.phase {
            ScanPhase::Start => {
                let (&first, body) = rest.split_first().ok_or(DecodeError::Incomplete)?;
                let mut reader = Reader::new(body);
                used = 1;
                next = match first {
                    kind::PUSH_PULL => {
                        let header = Header::read(&mut reader)?;
                        ScanPhase::Members { left: header.members, user_bytes: header.user_bytes }
                    }
                    kind::USER => ScanPhase::Bytes { left: read_user_header(&mut reader)? },
                    kind::ENCRYPT => {
                        let length =
                            <[u8; 4]>::try_from(body.get(..4).ok_or(DecodeError::Incomplete)?).unwrap_or_default();
                        used += 4;
                        ScanPhase::Bytes { left: u32::from_be_bytes(length) as usize }
                    }
                    kind::COMPRESS => ScanPhase::Compressed,
                    kind::PING | kind::ACK | kind::ERROR => ScanPhase::Value,
                    _ => return Err(DecodeError::Malformed),
                };
                used += reader.at();
            }
            ScanPhase::Members { left: 0, user_bytes } => return Ok(ScanPhase::Bytes { left: user_bytes }),
            ScanPhase::Members { left, user_bytes } => {
                used = skip_value(rest)?;
                next = ScanPhase::Members { left: left - 1, user_bytes };
            }
            ScanPhase::Bytes { left } => {
                used = left;
                next = ScanPhase::Done;
                if rest.len() < left {
                    return Err(DecodeError::Incomplete);
                }
            }
            ScanPhase::Value => {
                used = skip_value(rest)?;
                next = ScanPhase::Done;
            }
            ScanPhase::Compressed => {
                let mut reader = Reader::new(rest);
                reader.fields(|r, key| match key {
                    b"Algo" => r.int().map(drop),
                    b"Buf" => r.raw().map(drop),
                    _ => Err(DecodeError::Malformed),
                })?;
                used = reader.at();
                next = ScanPhase::Done;
            }
            ScanPhase::Done => return Ok(ScanPhase::Done),
        }
        self.at += used;
        Ok(next)
    }
}

/// Length of the first value in `bytes`. An incomplete value is read again when more bytes have arrived, so its length
/// is limited.
fn skip_value(bytes: &[u8]) -> Result<usize, DecodeError> {
    let mut reader = Reader::new(bytes);
    match reader.skip() {
        Ok(()) => Ok(reader.at()),
        Err(DecodeError::Incomplete) if bytes.len() > VALUE_BYTES_MAX => Err(DecodeError::Malformed),
        Err(error) => Err(error),
    }
}
