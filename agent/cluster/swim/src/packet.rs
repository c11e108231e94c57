//! Framing of UDP packets: messages in a compound, optionally compressed, optionally with a CRC.
//!
//! `stream` uses the compression, too. Depth, number of messages and decompressed size are limited for each packet. The
//! keyring of `agent-gossip` encrypts and decrypts.

use std::borrow::Cow;

use weezl::{BitOrder, LzwStatus, decode, encode};

use super::codec::kind;
use super::msgpack::{DecodeError, Reader, Writer};

/// Limit on a packet before encryption, the same as memberlist's.
pub const PACKET_BYTES_MAX: usize = 1400;
/// Overhead of a compound, and of each message in it.
pub const COMPOUND_BYTES: usize = 2;
pub const COMPOUND_PART_BYTES: usize = 2;
/// The most messages in a compound, whose count is one byte.
pub const COMPOUND_PARTS_MAX: usize = 255;
/// Overhead of a CRC.
pub const CRC_BYTES: usize = 5;
/// Members of this protocol version or later accept a CRC.
pub const CRC_PROTOCOL: u8 = 5;

/// Limit on all decompressed bytes of one UDP packet together: sixteen packets of the maximum size.
const DECOMPRESSED_BYTES_MAX: usize = 1 << 20;
/// Limit on messages and frames of one packet. A valid one has at most a full compound in three frames.
const PACKET_MESSAGES_MAX: usize = 1024;
/// Limit on nested frames. A valid packet has three.
const DEPTH_MAX: u8 = 4;
/// The shortest input that is compressed. Anything shorter would not get smaller, because of the compression's own
/// header.
const COMPRESS_BYTES_MIN: usize = 100;
const LZW_CODE_BITS: u8 = 8;

/// Calls `visit` with each message in order. After an error, the messages before it have been visited.
pub fn unpack(bytes: &[u8], visit: &mut dyn FnMut(&[u8])) -> Result<(), DecodeError> {
    unpack_nested(bytes, 0, &mut UnpackBudget { bytes: DECOMPRESSED_BYTES_MAX, messages: PACKET_MESSAGES_MAX }, visit)
}

/// The remaining limits of one packet, shared by all its nested frames.
struct UnpackBudget {
    bytes: usize,
    messages: usize,
}

fn unpack_nested(
    bytes: &[u8],
    depth: u8,
    budget: &mut UnpackBudget,
    visit: &mut dyn FnMut(&[u8]),
) -> Result<(), DecodeError> {
    if depth > DEPTH_MAX || budget.messages == 0 {
        return Err(DecodeError::Malformed);
    }
    budget.messages -= 1;
    let (&first, body) = bytes.split_first().ok_or(DecodeError::Malformed)?;
    match first {
        kind::HAS_CRC => {
            let (sum, rest) = body.split_at_checked(4).ok_or(DecodeError::Malformed)?;
            if crc32fast::hash(rest).to_be_bytes() != sum {
                return Err(DecodeError::Malformed);
            }
            unpack_nested(rest, depth + 1, budget, visit)
        }
        kind::COMPRESS => {
            let plain = decompress(body, budget.bytes)?;
            budget.bytes -= plain.len();
            unpack_nested(&plain, depth + 1, budget, visit)
        }
        kind::COMPOUND => unpack_compound(body, depth, budget, visit),
        _ => {
            visit(bytes);
            Ok(())
        }
    }
}

fn unpack_compound(
    body: &[u8],
    depth: u8,
    budget: &mut UnpackBudget,
    visit: &mut dyn FnMut(&[u8]),
) -> Result<(), DecodeError> {
    let (&count, body) = body.split_first().ok_or(DecodeError::Malformed)?;
    let (lengths, mut parts) =
        body.split_at_checked(usize::from(count) * COMPOUND_PART_BYTES).ok_or(DecodeError::Malformed)?;
    for length in lengths.as_chunks::<COMPOUND_PART_BYTES>().0 {
        let length = usize::from(u16::from_be_bytes(*length));
        let (part, rest) = parts.split_at_checked(length).ok_or(DecodeError::Malformed)?;
        parts = rest;
        unpack_nested(part, depth + 1, budget, visit)?;
    }
    Ok(())
}

/// Builds a packet from messages that fit into one: a compound if there are several, compressed if that is smaller.
pub fn pack<P: AsRef<[u8]>>(parts: &[P], with_crc: bool) -> Vec<u8> {
    let bare: Cow<'_, [u8]> = match parts {
        [one] => Cow::Borrowed(one.as_ref()),
        several => Cow::Owned(compound(several)),
    };
    let body = compress(&bare).map_or(bare, Cow::Owned);
    if !with_crc {
        return body.into_owned();
    }
    let mut out = Vec::with_capacity(body.len() + CRC_BYTES);
    out.push(kind::HAS_CRC);
    out.extend(crc32fast::hash(&body).to_be_bytes());
    out.extend(&*body);
    out
}

fn compound<P: AsRef<[u8]>>(parts: &[P]) -> Vec<u8> {
    let parts = &parts[..parts.len().min(COMPOUND_PARTS_MAX)];
    let mut out = vec![kind::COMPOUND, parts.len() as u8];
    for part in parts {
        out.extend(u16::try_from(part.as_ref().len()).unwrap_or(u16::MAX).to_be_bytes());
    }
    for part in parts {
        out.extend(part.as_ref());
    }
    out
}

/// A compress message with these bytes; none when it would not be smaller.
pub(super) fn compress(bytes: &[u8]) -> Option<Vec<u8>> {
    if bytes.len() < COMPRESS_BYTES_MIN {
        return None;
    }
    let mut packed = Vec::with_capacity(bytes.len());
    let outcome = encode::Encoder::new(BitOrder::Lsb, LZW_CODE_BITS).into_vec(&mut packed).encode_all(bytes);
    outcome.status.ok()?;
    let mut out = Vec::with_capacity(packed.len() + 16);
    out.push(kind::COMPRESS);
    let mut writer = Writer(&mut out);
    writer.map(2);
    writer.field("Algo", |w| w.uint(0));
    writer.field("Buf", |w| w.bytes(&packed));
    (out.len() < bytes.len()).then_some(out)
}

/// Decompresses the body of a compress message. Fails above `limit` bytes.
pub(super) fn decompress(body: &[u8], limit: usize) -> Result<Vec<u8>, DecodeError> {
    let mut algorithm = 0u8;
    let mut packed = &[][..];
    Reader::new(body).fields(|r, key| {
        match key {
            b"Algo" => algorithm = r.uint()?,
            b"Buf" => packed = r.bytes()?,
            _ => r.skip()?,
        }
        Ok(())
    })?;
    if algorithm != 0 {
        return Err(DecodeError::Malformed);
    }
    let mut decoder = decode::Decoder::new(BitOrder::Lsb, LZW_CODE_BITS);
    let mut plain = Vec::with_capacity((packed.len() * 2).min(limit));
    let mut chunk = [0; 4096];
    loop {
        let step = decoder.decode_bytes(packed, &mut chunk);
        packed = &packed[step.consumed_in..];
        plain.extend(&chunk[..step.consumed_out]);
        if plain.len() > limit {
            return Err(DecodeError::Malformed);
        }
        match step.status {
            Ok(LzwStatus::Ok) => {}
            Ok(LzwStatus::Done) => return Ok(plain),
            // Go's reader requires the end code, too. Without it the input was truncated.
            Ok(LzwStatus::NoProgress) | Err(_) => return Err(DecodeError::Malformed),
        }
    }
}
