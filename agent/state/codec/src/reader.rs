//! Reads MessagePack token by token. Nothing here has a type parameter, so it is compiled once for all records.

use rmp::Marker;

use crate::error::{Cause, DecodeError};

/// The deepest nesting of lists and maps, which protects the stack. The deepest real message has about 20 levels.
const DEPTH_MAX: u8 = 64;

pub(crate) type Result<T> = std::result::Result<T, DecodeError>;

/// A scalar, or the head of a list or map with the number of its entries.
#[derive(Clone, Copy)]
pub(crate) enum Token<'de> {
    Nil,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    Float(f64),
    /// A string as bytes, since Go's strings need not be UTF-8.
    String(&'de [u8]),
    Binary(&'de [u8]),
    List(u32),
    Map(u32),
}

impl Token<'_> {
    #[cold]
    pub(crate) fn mismatch(self, expected: &'static str) -> DecodeError {
        let found = match self {
            Self::Nil => "nil",
            Self::Bool(_) => "a boolean",
            Self::Signed(..0) => "a negative integer",
            Self::Unsigned(_) | Self::Signed(_) => "an integer",
            Self::Float(_) => "a float",
            Self::String(_) => "a string",
            Self::Binary(_) => "bytes",
            Self::List(_) => "a list",
            Self::Map(_) => "a map",
        };
        Cause::Type { found, expected }.into()
    }
}

pub(crate) struct Reader<'de> {
    rest: &'de [u8],
    depth: u8,
}

impl<'de> Reader<'de> {
    pub(crate) fn new(bytes: &'de [u8]) -> Self {
        Self { rest: bytes, depth: 0 }
    }

    /// Reads the next token. It is inlined, so that each caller keeps only the arms for its type, and no token is built
    /// in memory.
    #[inline(always)]
    fn inlined_token(&mut self) -> Result<Token<'de>> {
        let [marker] = self.array()?;
        Ok(match Marker::from_u8(marker) {
            Marker::Null => Token::Nil,
            Marker::True => Token::Bool(true),
            Marker::False => Token::Bool(false),
            Marker::FixPos(value) => Token::Unsigned(value.into()),
            Marker::U8 => Token::Unsigned(self.big_endian(1)?.into()),
            Marker::U16 => Token::Unsigned(self.big_endian(2)?.into()),
            Marker::U32 => Token::Unsigned(self.big_endian(4)?.into()),
            Marker::U64 => Token::Unsigned(u64::from_be_bytes(self.array()?)),
            Marker::FixNeg(value) => Token::Signed(value.into()),
            Marker::I8 => Token::Signed(i8::from_be_bytes(self.array()?).into()),
            Marker::I16 => Token::Signed(i16::from_be_bytes(self.array()?).into()),
            Marker::I32 => Token::Signed(i32::from_be_bytes(self.array()?).into()),
            Marker::I64 => Token::Signed(i64::from_be_bytes(self.array()?)),
            Marker::F32 => Token::Float(f32::from_be_bytes(self.array()?).into()),
            Marker::F64 => Token::Float(f64::from_be_bytes(self.array()?)),
            Marker::FixStr(length) => Token::String(self.take(length.into())?),
            Marker::Str8 => Token::String(self.length_prefixed(1)?),
            Marker::Str16 => Token::String(self.length_prefixed(2)?),
            Marker::Str32 => Token::String(self.length_prefixed(4)?),
            Marker::Bin8 => Token::Binary(self.length_prefixed(1)?),
            Marker::Bin16 => Token::Binary(self.length_prefixed(2)?),
            Marker::Bin32 => Token::Binary(self.length_prefixed(4)?),
            Marker::FixArray(count) => Token::List(count.into()),
            Marker::Array16 => Token::List(self.big_endian(2)?),
            Marker::Array32 => Token::List(self.big_endian(4)?),
            Marker::FixMap(count) => Token::Map(count.into()),
            Marker::Map16 => Token::Map(self.big_endian(2)?),
            Marker::Map32 => Token::Map(self.big_endian(4)?),
            // The remaining markers are MessagePack's extension types and a reserved byte, which neither Consul nor
            // this codec writes.
            _ => return Err(Cause::UnsupportedType(marker).into()),
        })
    }

    pub(crate) fn token(&mut self) -> Result<Token<'de>> {
        self.inlined_token()
    }

    /// Takes the next value if it is nil.
    pub(crate) fn nil(&mut self) -> bool {
        let is_nil = self.peek() == Some(Marker::Null);
        if is_nil {
            self.rest = &self.rest[1..];
        }
        is_nil
    }

    pub(crate) fn is_at_map(&self) -> bool {
        matches!(self.peek(), Some(Marker::FixMap(_) | Marker::Map16 | Marker::Map32))
    }

    pub(crate) fn bool(&mut self) -> Result<bool> {
        match self.token()? {
            Token::Bool(value) => Ok(value),
            other => Err(other.mismatch("a boolean")),
        }
    }

    pub(crate) fn unsigned(&mut self) -> Result<u64> {
        match self.inlined_token()? {
            Token::Unsigned(value) => Ok(value),
            Token::Signed(value @ 0..) => Ok(value.unsigned_abs()),
            other => Err(other.mismatch("an unsigned integer")),
        }
    }

    pub(crate) fn signed(&mut self) -> Result<i64> {
        match self.token()? {
            Token::Signed(value) => Ok(value),
            Token::Unsigned(value) if let Ok(value) = value.try_into() => Ok(value),
            other => Err(other.mismatch("a signed integer of 64 bits")),
        }
    }

    pub(crate) fn float(&mut self) -> Result<f64> {
        match self.token()? {
            Token::Float(value) => Ok(value),
            Token::Unsigned(value) => Ok(value as f64),
            Token::Signed(value) => Ok(value as f64),
            other => Err(other.mismatch("a number")),
        }
    }

    /// Reads a string or bytes, which are one type in the old specification that Consul follows.
    pub(crate) fn bytes(&mut self) -> Result<&'de [u8]> {
        match self.inlined_token()? {
            Token::String(bytes) | Token::Binary(bytes) => Ok(bytes),
            other => Err(other.mismatch("a string")),
        }
    }

    /// Reads the name of a field or variant. A name that is not UTF-8 becomes U+FFFD, which no type knows.
    pub(crate) fn name(&mut self) -> Result<&'de str> {
        Ok(std::str::from_utf8(self.bytes()?).unwrap_or("\u{fffd}"))
    }

    /// Enters a map, and returns the number of its entries.
    pub(crate) fn enter_map(&mut self) -> Result<u32> {
        match self.inlined_token()? {
            Token::Map(count) => self.enter(count),
            other => Err(other.mismatch("a map")),
        }
    }

    /// Enters the list or map whose head was read. Refuses a forged `count` before anything is allocated for it.
    pub(crate) fn enter(&mut self, count: u32) -> Result<u32> {
        if self.depth == DEPTH_MAX {
            return Err(Cause::Depth.into());
        }
        if count as usize > self.rest.len() {
            return Err(Cause::Incomplete.into());
        }
        self.depth += 1;
        Ok(count)
    }

    pub(crate) fn leave(&mut self, unread: u32) -> Result<()> {
        self.depth -= 1;
        if unread == 0 { Ok(()) } else { Err(Cause::Surplus(unread).into()) }
    }

    /// The bytes of the next value.
    pub(crate) fn raw(&mut self) -> Result<&'de [u8]> {
        let start = self.rest;
        let mut missing: u64 = 1;
        while missing > 0 {
            let contents = match self.inlined_token()? {
                Token::List(count) => u64::from(count),
                Token::Map(count) => 2 * u64::from(count),
                _ => 0,
            };
            missing = (missing - 1).saturating_add(contents);
        }
        Ok(&start[..start.len() - self.rest.len()])
    }

    /// Skips the next value, and fails if its nesting, added to the `levels` around it, exceeds `DEPTH_MAX`.
    pub(crate) fn check_depth(&mut self, levels: u8) -> Result<()> {
        let contents = match self.inlined_token()? {
            Token::List(count) => u64::from(count),
            Token::Map(count) => 2 * u64::from(count),
            _ => return Ok(()),
        };
        if levels == DEPTH_MAX {
            return Err(Cause::Depth.into());
        }
        (0..contents).try_for_each(|_| self.check_depth(levels + 1))
    }

    fn peek(&self) -> Option<Marker> {
        self.rest.first().copied().map(Marker::from_u8)
    }

    fn length_prefixed(&mut self, width: usize) -> Result<&'de [u8]> {
        let length = self.big_endian(width)?;
        self.take(length as usize)
    }

    fn big_endian(&mut self, width: usize) -> Result<u32> {
        Ok(self.take(width)?.iter().fold(0, |number, byte| number << 8 | u32::from(*byte)))
    }

    fn take(&mut self, length: usize) -> Result<&'de [u8]> {
        self.rest.split_off(..length).ok_or_else(|| Cause::Incomplete.into())
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        Ok(self.take(N)?.try_into().expect("N bytes were taken"))
    }
}
