//! serde's `Deserializer` for [`Reader`]. It obeys the type hints, so only the method of a visitor that fits its type
//! is compiled. rmp-serde gives every visitor the dispatch on all types, which takes three times the code.

use serde::de::{DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor};

use crate::error::DecodeError;
use crate::reader::{Reader, Result, Token};

/// Implements methods that pass the result of one method of the reader to one method of the visitor.
macro_rules! scalars {
    ($($read:ident => $visit:ident: $($method:ident)*;)*) => {
        $($(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            visitor.$visit(self.$read()?)
        })*)*
    };
}

impl<'de> Deserializer<'de> for &mut Reader<'de> {
    type Error = DecodeError;

    scalars! {
        bool => visit_bool: deserialize_bool;
        unsigned => visit_u64: deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64;
        signed => visit_i64: deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64;
        float => visit_f64: deserialize_f32 deserialize_f64;
        name => visit_borrowed_str: deserialize_identifier;
    }

    // Bytes may have been written as a list of numbers.
    serde::forward_to_deserialize_any!(bytes byte_buf char unit);

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.token()? {
            Token::Nil => visitor.visit_unit(),
            Token::Bool(value) => visitor.visit_bool(value),
            Token::Unsigned(value) => visitor.visit_u64(value),
            Token::Signed(value) => visitor.visit_i64(value),
            Token::Float(value) => visitor.visit_f64(value),
            Token::String(bytes) => visit_string(bytes, visitor),
            Token::Binary(bytes) => visitor.visit_borrowed_bytes(bytes),
            Token::List(count) => visit_list(self.enter(count)?, self, visitor),
            Token::Map(count) => visit_map(self.enter(count)?, self, visitor),
        }
    }

    fn deserialize_u128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.token()? {
            Token::Binary(bytes) if let Ok(bytes) = bytes.try_into() => visitor.visit_u128(u128::from_be_bytes(bytes)),
            other => Err(other.mismatch("an integer of 16 bytes")),
        }
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visit_string(self.bytes()?, visitor)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.nil() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value> {
        match self.token()? {
            Token::Nil | Token::List(0) => visitor.visit_unit(),
            other => Err(other.mismatch("an empty list")),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, name: &'static str, visitor: V) -> Result<V::Value> {
        if name == crate::raw::NAME {
            visitor.visit_borrowed_bytes(self.raw()?)
        } else {
            visitor.visit_newtype_struct(self)
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.token()? {
            Token::List(count) => visit_list(self.enter(count)?, self, visitor),
            other => Err(other.mismatch("a list")),
        }
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(self, _: &'static str, _: usize, visitor: V) -> Result<V::Value> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visit_map(self.enter_map()?, self, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value> {
        visit_map(self.enter_map()?, self, visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value> {
        visitor.visit_enum(Variant::begin(self)?)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.raw()?;
        visitor.visit_unit()
    }
}

fn visit_string<'de, V: Visitor<'de>>(bytes: &'de [u8], visitor: V) -> Result<V::Value> {
    match std::str::from_utf8(bytes) {
        Ok(text) => visitor.visit_borrowed_str(text),
        Err(_) => visitor.visit_borrowed_bytes(bytes),
    }
}

fn visit_list<'de, V: Visitor<'de>>(mut unread: u32, reader: &mut Reader<'de>, visitor: V) -> Result<V::Value> {
    let value = visitor.visit_seq(Entries { reader, unread: &mut unread })?;
    reader.leave(unread)?;
    Ok(value)
}

fn visit_map<'de, V: Visitor<'de>>(mut unread: u32, reader: &mut Reader<'de>, visitor: V) -> Result<V::Value> {
    let value = visitor.visit_map(Entries { reader, unread: &mut unread })?;
    reader.leave(unread)?;
    Ok(value)
}

/// The entries of a list or map.
struct Entries<'a, 'de> {
    reader: &'a mut Reader<'de>,
    unread: &'a mut u32,
}

impl<'de> SeqAccess<'de> for Entries<'_, 'de> {
    type Error = DecodeError;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        if *self.unread == 0 {
            return Ok(None);
        }
        *self.unread -= 1;
        seed.deserialize(&mut *self.reader).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(*self.unread as usize)
    }
}

impl<'de> MapAccess<'de> for Entries<'_, 'de> {
    type Error = DecodeError;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        seed.deserialize(&mut *self.reader)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(*self.unread as usize)
    }
}

/// A variant is its name, or a map from its name to its contents.
struct Variant<'a, 'de> {
    reader: &'a mut Reader<'de>,
    has_contents: bool,
}

impl<'a, 'de> Variant<'a, 'de> {
    fn begin(reader: &'a mut Reader<'de>) -> Result<Self> {
        let has_contents = reader.is_at_map();
        if has_contents {
            let count = reader.enter_map()?;
            if count != 1 {
                return Err(Token::Map(count).mismatch("one variant"));
            }
        }
        Ok(Self { reader, has_contents })
    }

    fn contents<T>(self, read: impl FnOnce(&mut Reader<'de>) -> Result<T>) -> Result<T> {
        if !self.has_contents {
            return Err(Token::String(&[]).mismatch("a variant with contents"));
        }
        let value = read(self.reader);
        self.reader.leave(0)?;
        value
    }
}

impl<'de> EnumAccess<'de> for Variant<'_, 'de> {
    type Error = DecodeError;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self)> {
        Ok((seed.deserialize(&mut *self.reader)?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_, 'de> {
    type Error = DecodeError;

    fn unit_variant(self) -> Result<()> {
        if self.has_contents { self.newtype_variant() } else { Ok(()) }
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        self.contents(|reader| seed.deserialize(reader))
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value> {
        self.contents(|reader| reader.deserialize_seq(visitor))
    }

    fn struct_variant<V: Visitor<'de>>(self, _: &[&str], visitor: V) -> Result<V::Value> {
        self.contents(|reader| reader.deserialize_map(visitor))
    }
}
