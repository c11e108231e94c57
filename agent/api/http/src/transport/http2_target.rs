//! Escapes in the `:path` of HTTP/2 requests what `request_target` escapes in HTTP/1, such as the quotes of a `?filter=`
//! that was typed for curl. `http2` puts a [`PathEscaper`] between the connection and h2.
//!
//! Only a path that stays out of HPACK's dynamic table can be changed without decoding all headers. curl sends it so;
//! libraries escape their paths themselves.

use std::io;
use std::ops::Range;

use bytes::{Bytes, BytesMut};
use httlib_huffman::DecoderSpeed;
use tokio_util::codec::Decoder;

use super::request_target::escape;

/// The size of a frame's payload that HTTP/2 starts with, and that this server keeps.
const FRAME_BYTES_MAX: u32 = 16 << 10;
const PREFACE_BYTES: usize = 24;
const HEADER_BYTES: usize = 9;
const TYPE_HEADERS: u8 = 1;
const FLAG_PADDED: u8 = 0x08;
const FLAG_PRIORITY: u8 = 0x20;
const PRIORITY_BYTES: usize = 5;
/// The entries of HPACK's static table that are named `:path`.
const PATH_INDEXES: [usize; 2] = [4, 5];

/// Splits the bytes of a client into HTTP/2 frames, and rewrites those whose `:path` needs escapes.
#[derive(Default)]
pub(super) struct PathEscaper {
    has_preface: bool,
}

impl Decoder for PathEscaper {
    type Item = Bytes;
    type Error = io::Error;

    fn decode(&mut self, bytes: &mut BytesMut) -> io::Result<Option<Bytes>> {
        if !self.has_preface {
            self.has_preface = bytes.len() >= PREFACE_BYTES;
            return Ok(self.has_preface.then(|| bytes.split_to(PREFACE_BYTES).freeze()));
        }
        let Some(&[a, b, c, kind, ..]) = bytes.first_chunk::<HEADER_BYTES>() else { return Ok(None) };
        let length = u32::from_be_bytes([0, a, b, c]);
        if length > FRAME_BYTES_MAX {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "an HTTP/2 frame is too long"));
        }
        if bytes.len() < HEADER_BYTES + length as usize {
            return Ok(None);
        }
        let frame = bytes.split_to(HEADER_BYTES + length as usize).freeze();
        let escaped = if kind == TYPE_HEADERS { escape_path(&frame) } else { None };
        Ok(Some(escaped.map_or(frame, Bytes::from)))
    }
}

/// Returns the frame with its path escaped. None if it needs no change or permits none; h2 reports malformed frames.
fn escape_path(frame: &[u8]) -> Option<Vec<u8>> {
    let flags = *frame.get(4)?;
    let start = HEADER_BYTES
        + usize::from(flags & FLAG_PADDED != 0)
        + if flags & FLAG_PRIORITY != 0 { PRIORITY_BYTES } else { 0 };
    let (at, text) = Fields { frame, at: start }.find_path()?;
    let mut decoded = Vec::new();
    let path = if frame[at] & 0x80 == 0 {
        &frame[text.clone()]
    } else {
        httlib_huffman::decode(&frame[text.clone()], &mut decoded, DecoderSpeed::FiveBits).ok()?;
        &decoded
    };
    let escaped: Vec<u8> =
        path.iter().flat_map(|byte| escape(*byte).unwrap_or(std::slice::from_ref(byte))).copied().collect();
    if escaped.len() == path.len() {
        return None;
    }
    let mut out = frame[..at].to_vec();
    push_length(escaped.len(), &mut out);
    out.extend([&escaped, &frame[text.end..]].concat());
    let length = u32::try_from(out.len() - HEADER_BYTES).ok().filter(|length| *length <= FRAME_BYTES_MAX)?;
    out[..3].copy_from_slice(&length.to_be_bytes()[1..]);
    Some(out)
}

/// Writes the length of a string without Huffman coding (RFC 7541, section 5.1).
fn push_length(length: usize, out: &mut Vec<u8>) {
    out.push(length.min(0x7f) as u8);
    let Some(mut rest) = length.checked_sub(0x7f) else { return };
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

/// A position in the header fields of a frame (RFC 7541, section 6).
struct Fields<'a> {
    frame: &'a [u8],
    at: usize,
}

impl Fields<'_> {
    /// Finds a `:path` field that is not added to HPACK's dynamic table. Returns the offset of its string, including
    /// the length prefix, and the range of its text.
    fn find_path(mut self) -> Option<(usize, Range<usize>)> {
        loop {
            let (prefix_bits, is_literal) = match self.frame.get(self.at)?.leading_zeros() {
                0 => (7, false),
                1 => (6, true),
                2 => (5, false),
                _ => (4, true),
            };
            let name = self.integer(prefix_bits)?;
            if !is_literal {
                continue;
            }
            if name == 0 {
                self.string()?;
            }
            let value = (self.at, self.string()?);
            if prefix_bits == 4 && PATH_INDEXES.contains(&name) {
                return Some(value);
            }
        }
    }

    fn byte(&mut self) -> Option<usize> {
        self.at += 1;
        self.frame.get(self.at - 1).copied().map(usize::from)
    }

    fn integer(&mut self, prefix_bits: u32) -> Option<usize> {
        let prefix_max = (1 << prefix_bits) - 1;
        let mut value = self.byte()? & prefix_max;
        if value < prefix_max {
            return Some(value);
        }
        for shift in [0, 7, 14] {
            let byte = self.byte()?;
            value += (byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(value);
            }
        }
        None
    }

    fn string(&mut self) -> Option<Range<usize>> {
        let length = self.integer(7)?;
        self.at += length;
        (self.at <= self.frame.len()).then_some(self.at - length..self.at)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn frame(fields: &[&[u8]]) -> Vec<u8> {
        let block = fields.concat();
        [&(block.len() as u32).to_be_bytes()[1..], &[TYPE_HEADERS, 5, 0, 0, 0, 1], &block].concat()
    }

    fn plain(text: &str) -> Vec<u8> {
        let mut out = Vec::new();
        push_length(text.len(), &mut out);
        [&out, text.as_bytes()].concat()
    }

    fn huffman(text: &str) -> Vec<u8> {
        let mut coded = Vec::new();
        httlib_huffman::encode(text.as_bytes(), &mut coded).expect("encoded");
        [&[coded.len() as u8 | 0x80], &coded[..]].concat()
    }

    #[test]
    fn a_path_is_escaped_among_other_fields() {
        let long = format!("/{}", "x".repeat(300));
        let around = |path: &[u8]| {
            frame(&[&[0x82, 0x41], &huffman("a:1"), &[0x00], &plain("n"), &plain("\""), &[0x04], path, &[0x87]])
        };
        assert_eq!(escape_path(&around(&huffman("/?f=\"a\""))), Some(around(&plain("/?f=%22a%22"))));
        assert_eq!(escape_path(&around(&plain(&format!("{long}<")))), Some(around(&plain(&format!("{long}%3C")))));
        assert_eq!(escape_path(&around(&huffman("/?f=a"))), None);
    }

    #[test]
    fn a_path_that_enters_the_dynamic_table_stays() {
        assert_eq!(escape_path(&frame(&[&[0x44], &plain("/\"")])), None);
    }

    proptest! {
        #[test]
        fn any_frame_keeps_a_length_that_matches(flags: u8, name in 0_u8..0x50, rest: Vec<u8>) {
            let mut frame = frame(&[&[name], &rest]);
            frame[4] = flags;
            let frame = escape_path(&frame).unwrap_or(frame);
            prop_assert_eq!(u32::from_be_bytes([0, frame[0], frame[1], frame[2]]) as usize, frame.len() - HEADER_BYTES);
        }
    }
}
