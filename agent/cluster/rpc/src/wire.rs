//! PURE: the wire format of RPC connections.
//! ```text
//! hello    0x40 | lowest version u8 | highest version u8 | priority u8
//! welcome  0x40 | version u8 (0: none in common) | lowest u8 | highest u8
//! frame    length u32 (of the rest) | kind u8 | id u64 | body
//! ```

use agent_runtime::bulk;
use bytes::buf::Chain;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio_util::codec::Decoder;

use super::{Priority, Refusal, RefusalCode, Stamp};

/// The first byte of a connection.
pub(super) const PROTOCOL: u8 = 0x40;
/// The version of release 0.7.0.
pub(super) const VERSION_LOWEST: u8 = 3;
/// The first version in which a write has a [`Stamp`].
pub(super) const VERSION_STAMPS: u8 = 5;
pub(super) const VERSION_HIGHEST: u8 = 5;
pub(super) const HELLO_BYTES: usize = 4;

/// The largest payload of a request. Holds the largest command of the Raft log.
pub const FRAME_BYTES_MAX: usize = 64 << 20;
/// The size limit of a reply, and so of a list of keys that is read through another agent.
pub(super) const REPLY_BYTES_MAX: usize = 2 << 30;
/// The header of a request: kind, ID, service and time left.
const REQUEST_HEAD_BYTES: usize = 14;
const STAMP_BYTES: usize = 16;
const HEAD_BYTES_MAX: usize = REQUEST_HEAD_BYTES + STAMP_BYTES;
const HEAD_BYTES_MIN: usize = 9;
const REFUSAL_TEXT_BYTES_MAX: usize = 1_024;
/// The most memory reserved for a frame before its bytes arrive, since the length may be forged.
const RESERVED_BYTES_MAX: usize = 256 << 10;

/// A longer frame is sent in parts of this size.
pub(super) const PART_BYTES: usize = 16 << 10;
pub(super) const LANES: usize = 10;
/// The longest frame of the first lane. Each further lane takes four times as much, and the last one all others.
const FIRST_LANE_BYTES: usize = 1 << 10;

/// A read buffer is kept for the next message unless it has held a larger one than this.
const KEPT_BYTES_MAX: usize = 1 << 20;
const NEW_BUFFER_BYTES: usize = 8 << 10;

// The kinds of frames, with their bodies.
/// `service u8 | time left in ms u32 | payload`
const REQUEST: u8 = 0;
/// `payload`
const REPLY: u8 = 1;
/// `code u8 | text`
const REFUSAL: u8 = 2;
/// Empty: the caller has given up.
const CANCEL: u8 = 3;
/// The next bytes of a large frame, or none if the frame is given up. The ID is its lane.
const PART: u8 = 4;
/// Empty: the time of the request has passed, and its handler was dropped.
const EXPIRED: u8 = 5;
/// `grace in ms u32`: the caller of a write is gone. Only version 4 sends it.
const ABANDON: u8 = 6;
/// `service u8 | time left in ms u32 | sent at, in µs i64 | waited, in µs u64 | payload`
const STAMPED_REQUEST: u8 = 7;
/// Empty: asks the sender of a stamped request for its clock.
const ASK_CLOCK: u8 = 8;
/// `clock in µs i64`
const CLOCK: u8 = 9;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Frame {
    Request { id: u64, service: u8, left_ms: u32, stamp: Option<Stamp>, payload: Bytes },
    Reply { id: u64, payload: Bytes },
    Refusal { id: u64, refusal: Refusal },
    Cancel { id: u64 },
    Expired { id: u64 },
    Abandon { id: u64, grace_ms: u32 },
    AskClock { id: u64 },
    Clock { id: u64, micros: i64 },
}

/// The lane of a frame of this length.
pub(super) fn lane_of(length: usize) -> usize {
    (0..LANES).find(|lane| length <= FIRST_LANE_BYTES << (2 * lane)).unwrap_or(LANES - 1)
}

/// An invalid frame. The connection must be closed, since the start of the next frame is unknown.
#[derive(Debug, thiserror::Error)]
pub(super) enum WireError {
    #[error("invalid frame length {0}")]
    Length(usize),
    #[error("unknown frame kind {0}")]
    Kind(u8),
    #[error("incomplete frame")]
    Short,
    #[error("a part does not fit its lane")]
    Lane,
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

#[derive(Debug)]
pub(super) struct Codec {
    payload_bytes_max: usize,
    /// The frame of each lane whose parts are arriving.
    lanes: [BytesMut; LANES],
}

impl Codec {
    /// The codec that reads requests.
    pub(super) fn server() -> Self {
        Self { payload_bytes_max: FRAME_BYTES_MAX, lanes: Default::default() }
    }

    /// The codec that reads replies.
    pub(super) fn client() -> Self {
        Self { payload_bytes_max: REPLY_BYTES_MAX, lanes: Default::default() }
    }

    /// Adds a part to its lane, and returns the frame that it completes.
    fn assemble(&mut self, mut part: Bytes) -> Result<Option<Frame>, WireError> {
        part.advance(1);
        let lane = usize::try_from(part.get_u64()).map_err(|_| WireError::Lane)?;
        let bytes = self.lanes.get_mut(lane).ok_or(WireError::Lane)?;
        if part.is_empty() {
            *bytes = BytesMut::new();
        }
        bytes.extend_from_slice(&part);
        let Some(length) = announced_length(bytes, self.payload_bytes_max)? else { return Ok(None) };
        // With one frame of each lane, all incomplete frames take little more memory than the largest.
        if lane_of(length) != lane || bytes.len() > 4 + length {
            return Err(WireError::Lane);
        }
        if !is_complete(bytes, length) {
            return Ok(None);
        }
        frame(std::mem::take(bytes).freeze().slice(4..)).map(Some)
    }
}

impl Decoder for Codec {
    type Item = Frame;
    type Error = WireError;

    fn decode(&mut self, bytes: &mut BytesMut) -> Result<Option<Frame>, WireError> {
        while let Some(length) = announced_length(bytes, self.payload_bytes_max)?
            && is_complete(bytes, length)
        {
            bytes.advance(4);
            let message = take_message(bytes, length);
            let whole = if message[0] == PART { self.assemble(message)? } else { Some(frame(message)?) };
            if whole.is_some() {
                return Ok(whole);
            }
        }
        Ok(None)
    }
}

fn announced_length(bytes: &[u8], payload_bytes_max: usize) -> Result<Option<usize>, WireError> {
    let Some(mut length) = bytes.get(..4) else { return Ok(None) };
    let length = length.get_u32() as usize;
    if !(HEAD_BYTES_MIN..=payload_bytes_max + HEAD_BYTES_MAX).contains(&length) {
        return Err(WireError::Length(length));
    }
    Ok(Some(length))
}

/// Whether the frame of this length has arrived. If not, makes room for more of it.
fn is_complete(bytes: &mut BytesMut, length: usize) -> bool {
    let missing = (4 + length).saturating_sub(bytes.len());
    make_room(bytes, missing.min(RESERVED_BYTES_MAX));
    missing == 0
}

/// Reserves `more` in a read buffer, which may have to copy a large one.
pub(super) fn make_room(bytes: &mut BytesMut, more: usize) {
    let copied = if bytes.capacity() - bytes.len() < more { bytes.len() } else { 0 };
    bulk::run_now(copied, || bytes.reserve(more));
}

/// Takes a message from the front of a connection's read buffer. After a large one the buffer is replaced, since it
/// would keep that memory for as long as the connection lives.
pub(super) fn take_message(buffer: &mut BytesMut, length: usize) -> Bytes {
    let message = buffer.split_to(length).freeze();
    if length > KEPT_BYTES_MAX {
        let mut rest = BytesMut::with_capacity(buffer.len().max(NEW_BUFFER_BYTES));
        rest.extend_from_slice(buffer);
        *buffer = rest;
    }
    message
}

fn frame(mut bytes: Bytes) -> Result<Frame, WireError> {
    let short = |_| WireError::Short;
    let kind = bytes.try_get_u8().map_err(short)?;
    let id = bytes.try_get_u64().map_err(short)?;
    match kind {
        REQUEST | STAMPED_REQUEST => {
            let service = bytes.try_get_u8().map_err(short)?;
            let left_ms = bytes.try_get_u32().map_err(short)?;
            let stamp = (kind == STAMPED_REQUEST).then(|| read_stamp(&mut bytes)).transpose().map_err(short)?;
            Ok(Frame::Request { id, service, left_ms, stamp, payload: bytes })
        }
        REPLY => Ok(Frame::Reply { id, payload: bytes }),
        REFUSAL => {
            let code = code_of(bytes.try_get_u8().map_err(short)?);
            bytes.truncate(REFUSAL_TEXT_BYTES_MAX);
            Ok(Frame::Refusal { id, refusal: Refusal::new(code, String::from_utf8_lossy(&bytes)) })
        }
        CANCEL => Ok(Frame::Cancel { id }),
        EXPIRED => Ok(Frame::Expired { id }),
        ABANDON => Ok(Frame::Abandon { id, grace_ms: bytes.try_get_u32().map_err(short)? }),
        ASK_CLOCK => Ok(Frame::AskClock { id }),
        CLOCK => Ok(Frame::Clock { id, micros: bytes.try_get_i64().map_err(short)? }),
        other => Err(WireError::Kind(other)),
    }
}

fn read_stamp(bytes: &mut Bytes) -> Result<Stamp, bytes::TryGetError> {
    Ok(Stamp { sent_micros: bytes.try_get_i64()?, waited_micros: bytes.try_get_u64()? })
}

impl Frame {
    pub(super) fn id(&self) -> u64 {
        let (Self::Request { id, .. }
        | Self::Reply { id, .. }
        | Self::Refusal { id, .. }
        | Self::Cancel { id }
        | Self::Expired { id }
        | Self::AskClock { id }
        | Self::Clock { id, .. }
        | Self::Abandon { id, .. }) = self;
        *id
    }

    /// The length as the frame announces it.
    pub(super) fn length(&self) -> usize {
        match self {
            Self::Request { stamp: None, payload, .. } => REQUEST_HEAD_BYTES + payload.len(),
            Self::Request { stamp: Some(_), payload, .. } => HEAD_BYTES_MAX + payload.len(),
            Self::Reply { payload, .. } => HEAD_BYTES_MIN + payload.len(),
            Self::Refusal { refusal, .. } => HEAD_BYTES_MIN + 1 + refusal.text.len().min(REFUSAL_TEXT_BYTES_MAX),
            Self::Cancel { .. } | Self::Expired { .. } | Self::AskClock { .. } => HEAD_BYTES_MIN,
            Self::Clock { .. } => HEAD_BYTES_MIN + 8,
            Self::Abandon { .. } => HEAD_BYTES_MIN + 4,
        }
    }

    pub(super) fn write(self, into: &mut BytesMut) {
        let payload = self.write_up_to_payload(into);
        into.put_slice(&payload);
    }

    /// Encodes the frame without copying its payload.
    pub(super) fn into_bytes(self) -> Chain<Bytes, Bytes> {
        let mut head = BytesMut::new();
        let payload = self.write_up_to_payload(&mut head);
        head.freeze().chain(payload)
    }

    fn write_up_to_payload(self, into: &mut BytesMut) -> Bytes {
        let length = self.length();
        match self {
            Self::Request { id, service, left_ms, stamp, payload } => {
                write_head(length, if stamp.is_some() { STAMPED_REQUEST } else { REQUEST }, id, into);
                into.put_u8(service);
                into.put_u32(left_ms);
                if let Some(Stamp { sent_micros, waited_micros }) = stamp {
                    into.put_i64(sent_micros);
                    into.put_u64(waited_micros);
                }
                return payload;
            }
            Self::Reply { id, payload } => {
                write_head(length, REPLY, id, into);
                return payload;
            }
            Self::Refusal { id, refusal } => {
                write_head(length, REFUSAL, id, into);
                into.put_u8(byte_of(refusal.code));
                into.put(refusal.text.as_bytes().take(REFUSAL_TEXT_BYTES_MAX));
            }
            Self::Cancel { id } => write_head(length, CANCEL, id, into),
            Self::Expired { id } => write_head(length, EXPIRED, id, into),
            Self::Abandon { id, grace_ms } => {
                write_head(length, ABANDON, id, into);
                into.put_u32(grace_ms);
            }
            Self::AskClock { id } => write_head(length, ASK_CLOCK, id, into),
            Self::Clock { id, micros } => {
                write_head(length, CLOCK, id, into);
                into.put_i64(micros);
            }
        }
        Bytes::new()
    }
}

/// Begins a part that carries `bytes` of a frame.
pub(super) fn write_part_head(lane: usize, bytes: usize, into: &mut BytesMut) {
    write_head(HEAD_BYTES_MIN + bytes, PART, lane as u64, into);
}

/// Senders refuse a payload long before its length would overflow.
fn write_head(length: usize, kind: u8, id: u64, into: &mut BytesMut) {
    into.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    into.put_u8(kind);
    into.put_u64(id);
}

const CODES: [(u8, RefusalCode); 8] = [
    (1, RefusalCode::NoService),
    (2, RefusalCode::Busy),
    (3, RefusalCode::Malformed),
    (4, RefusalCode::TooLarge),
    (5, RefusalCode::Stopping),
    (6, RefusalCode::WrongServer),
    (7, RefusalCode::Failed),
    (8, RefusalCode::Conflict),
];

fn code_of(byte: u8) -> RefusalCode {
    CODES.iter().find(|(number, _)| *number == byte).map_or(RefusalCode::Other(byte), |(_, code)| *code)
}

fn byte_of(code: RefusalCode) -> u8 {
    match code {
        RefusalCode::Other(byte) => byte,
        known => CODES.iter().find(|(_, code)| *code == known).map_or(0, |(number, _)| *number),
    }
}

/// The first message of a client.
pub(super) fn hello(priority: Priority) -> [u8; HELLO_BYTES] {
    [PROTOCOL, VERSION_LOWEST, VERSION_HIGHEST, priority as u8]
}

/// Parses a hello without its first byte. Returns the highest common version and the priority.
pub(super) fn read_hello([lowest, highest, priority]: [u8; 3]) -> Option<(u8, Priority)> {
    let version = highest.min(VERSION_HIGHEST);
    (version >= lowest.max(VERSION_LOWEST)).then_some(version).zip(Priority::of(priority))
}

/// The response to a hello. `version` 0: none in common.
pub(super) fn welcome(version: u8) -> [u8; HELLO_BYTES] {
    [PROTOCOL, version, VERSION_LOWEST, VERSION_HIGHEST]
}

/// The response to a hello without TLS, of a server that demands TLS.
pub(super) const TLS_DEMANDED: [u8; HELLO_BYTES] = [PROTOCOL, 0, 0, 0];

/// Why the response to a hello leaves no protocol to speak.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WelcomeError {
    #[error("it answered with byte {0:#04x}, which is not the protocol of Quorate agents")]
    OtherProtocol(u8),
    #[error(
        "it runs a release before 0.7.0: upgrade all agents to 0.7.0 first, or stop all agents and start them with \
         this release"
    )]
    TooOld,
    #[error(
        "it supports versions {lowest} to {highest} of the RPC protocol, this agent {VERSION_LOWEST} to \
         {VERSION_HIGHEST}: upgrade the older one"
    )]
    NoCommonVersion { lowest: u8, highest: u8 },
}

impl WelcomeError {
    /// The error for a peer that supports only these versions.
    pub(super) fn of_versions(lowest: u8, highest: u8) -> Self {
        if highest < VERSION_LOWEST { Self::TooOld } else { Self::NoCommonVersion { lowest, highest } }
    }
}

/// The negotiated version.
pub(super) fn read_welcome([protocol, version, lowest, highest]: [u8; HELLO_BYTES]) -> Result<u8, WelcomeError> {
    if protocol != PROTOCOL {
        return Err(WelcomeError::OtherProtocol(protocol));
    }
    match version {
        VERSION_LOWEST..=VERSION_HIGHEST => Ok(version),
        _ => Err(WelcomeError::of_versions(lowest, highest)),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[track_caller]
    fn check_golden(frame: Frame, golden: &[u8]) {
        let mut bytes = BytesMut::new();
        frame.clone().write(&mut bytes);
        assert_eq!(&bytes[..], golden);
        assert_eq!(Codec::server().decode(&mut bytes).expect("decoded"), Some(frame));
        assert!(bytes.is_empty());
    }

    #[test]
    fn frames_have_golden_bytes() {
        let payload = Bytes::from_static(b"xy");
        check_golden(
            Frame::Request { id: 0x0102, service: 2, left_ms: 0x0304, stamp: None, payload: payload.clone() },
            b"\0\0\0\x10\0\0\0\0\0\0\0\x01\x02\x02\0\0\x03\x04xy",
        );
        check_golden(Frame::Reply { id: 7, payload }, b"\0\0\0\x0b\x01\0\0\0\0\0\0\0\x07xy");
        let refusal = Refusal::new(RefusalCode::Busy, "no");
        check_golden(Frame::Refusal { id: 7, refusal }, b"\0\0\0\x0c\x02\0\0\0\0\0\0\0\x07\x02no");
        check_golden(Frame::Cancel { id: 7 }, b"\0\0\0\x09\x03\0\0\0\0\0\0\0\x07");
        check_golden(Frame::Expired { id: 7 }, b"\0\0\0\x09\x05\0\0\0\0\0\0\0\x07");
        check_golden(Frame::Abandon { id: 7, grace_ms: 0x0102 }, b"\0\0\0\x0d\x06\0\0\0\0\0\0\0\x07\0\0\x01\x02");
        check_golden(Frame::AskClock { id: 7 }, b"\0\0\0\x09\x08\0\0\0\0\0\0\0\x07");
        check_golden(Frame::Clock { id: 7, micros: 2 }, b"\0\0\0\x11\x09\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0\x02");
        let stamp = Some(Stamp { sent_micros: 3, waited_micros: 4 });
        check_golden(
            Frame::Request { id: 7, service: 1, left_ms: 2, stamp, payload: "x".into() },
            b"\0\0\0\x1f\x07\0\0\0\0\0\0\0\x07\x01\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x04x",
        );
    }

    #[test]
    fn parts_form_one_frame_of_their_lane() {
        let check = |lane: u8, parts: &[&[u8]], expected: &str| {
            let mut bytes = BytesMut::new();
            for part in parts {
                bytes.extend([0, 0, 0, 9 + part.len() as u8, 4, 0, 0, 0, 0, 0, 0, 0, lane]);
                bytes.extend_from_slice(part);
            }
            assert_eq!(format!("{:?}", Codec::server().decode(&mut bytes)), expected, "{lane}: {parts:?}");
        };
        check(0, &[b"\0\0", b"\0\x09\x03\0\0\0", b"\0\0\0\0\x07"], "Ok(Some(Cancel { id: 7 }))");
        check(5, &[b"\0\x10\0\0"], "Ok(None)");
        check(4, &[b"\0\x10\0\0"], "Err(Lane)");
        check(10, &[b""], "Err(Lane)");
        check(0, &[b"\0\0\0\x09\x03\0\0\0\0\0\0\0\x07!"], "Err(Lane)");
        check(0, &[b"\0\0\0\x09\x04\0\0\0\0\0\0\0\0"], "Err(Kind(4))");
        check(9, &[b"\x08\0\0\0"], "Err(Length(134217728))");
    }

    #[test]
    fn the_read_buffer_does_not_keep_the_memory_of_a_large_message() {
        for (length, is_released) in [(KEPT_BYTES_MAX, false), (KEPT_BYTES_MAX + 1, true)] {
            let mut buffer = BytesMut::zeroed(length);
            buffer.extend_from_slice(b"next");
            let message = take_message(&mut buffer, length);
            assert_eq!((message.len(), message.is_unique(), &buffer[..]), (length, is_released, &b"next"[..]));
        }
    }

    #[test]
    fn a_hello_negotiates_the_highest_common_version() {
        assert_eq!(hello(Priority::Bulk), [0x40, 3, 5, 1]);
        assert_eq!(read_hello([1, 9, 0]), Some((5, Priority::Urgent)));
        assert_eq!(read_hello([3, 4, 0]), Some((4, Priority::Urgent)), "the hello of 0.8.0");
        assert_eq!(read_hello([1, 3, 0]), Some((3, Priority::Urgent)), "the hello of 0.7.0");
        assert_eq!(read_hello([1, 2, 0]), None);
        assert_eq!(read_hello([6, 9, 0]), None);
        assert_eq!(read_hello([3, 4, 9]), None);
        assert_eq!(read_hello([9, 3, 0]), None);
        assert_eq!(read_welcome([0x40, 3, 1, 3]), Ok(3), "the welcome of 0.7.0");
        assert_eq!(read_welcome([0x40, 0, 1, 2]), Err(WelcomeError::TooOld));
        assert!(read_welcome([0x40, 0, 6, 7]).is_err_and(|error| error.to_string().contains("versions 6 to 7")));
        assert!(read_welcome(*b"HTTP").is_err_and(|error| error.to_string().contains("0x48")));
    }

    #[test]
    fn a_length_beyond_the_limit_is_refused_before_its_bytes_arrive() {
        let mut bytes = BytesMut::from(&b"\xff\xff\xff\xff"[..]);
        assert!(matches!(Codec::server().decode(&mut bytes), Err(WireError::Length(_))));
        let mut bytes = BytesMut::from(&b"\0\0\0\x08"[..]);
        assert!(matches!(Codec::server().decode(&mut bytes), Err(WireError::Length(8))));
        let mut reply = BytesMut::from(&b"\x08\0\0\0"[..]);
        assert!(matches!(Codec::client().decode(&mut reply), Ok(None)));
        assert!(matches!(Codec::server().decode(&mut reply), Err(WireError::Length(_))));
        let mut large = BytesMut::from(&b"\x03\0\0\0"[..]);
        assert!(matches!(Codec::server().decode(&mut large), Ok(None)));
        assert!(
            large.capacity() < 2 * RESERVED_BYTES_MAX,
            "memory was reserved for a forged length: {}",
            large.capacity()
        );
    }

    proptest! {
        #[test]
        fn random_bytes_do_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            let mut framed = BytesMut::new();
            framed.put_u32(u32::try_from(bytes.len()).expect("short"));
            framed.put_slice(&bytes);
            if let Ok(Some(frame)) = Codec::server().decode(&mut framed) {
                let mut again = BytesMut::new();
                frame.clone().write(&mut again);
                prop_assert_eq!(Codec::server().decode(&mut again).expect("decoded"), Some(frame));
            }
        }
    }
}
