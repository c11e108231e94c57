//! serde's `Serializer`. It writes the bytes that rmp-serde does with named fields, and passes a [`Raw`](crate::Raw)
//! value through. It has no errors, so that no record's code has a path for them.

use std::fmt::Display;

use rmp::encode::{self, ByteBuf};
use serde::ser::{self, Serialize, Serializer};

#[derive(Debug, thiserror::Error)]
pub(crate) enum Infallible {}

impl ser::Error for Infallible {
    fn custom<T: Display>(message: T) -> Self {
        panic!("a record refuses to be encoded: {message}")
    }
}

type Result<T = ()> = std::result::Result<T, Infallible>;

pub(crate) struct Writer {
    out: ByteBuf,
    /// The next bytes are an encoded value, which is copied as it is.
    is_raw: bool,
}

impl Writer {
    pub(crate) fn after(bytes: Vec<u8>) -> Self {
        Self { out: bytes.into(), is_raw: false }
    }

    pub(crate) fn finish(self) -> Vec<u8> {
        self.out.into_vec()
    }

    fn head(&mut self, container: Container, count: usize) {
        let count = u32::try_from(count).expect("no value has 4 GiB");
        let Ok(_) = match container {
            Container::List => encode::write_array_len(&mut self.out, count),
            Container::Map => encode::write_map_len(&mut self.out, count),
        };
    }

    fn begin(&mut self, container: Container, count: Option<usize>) -> Entries<'_> {
        let missing_head = count.is_none().then(|| (container, self.out.as_slice().len()));
        if let Some(count) = count {
            self.head(container, count);
        }
        Entries { writer: self, missing_head, count: 0 }
    }

    fn begin_variant(&mut self, name: &str) -> Result {
        self.head(Container::Map, 1);
        self.serialize_str(name)
    }
}

#[derive(Clone, Copy)]
enum Container {
    List,
    Map,
}

/// Implements methods that pass their value to one function of rmp.
macro_rules! scalars {
    ($($write:ident: $($method:ident($type:ty))*;)*) => {
        $($(fn $method(self, value: $type) -> Result {
            let Ok(_) = encode::$write(&mut self.out, value.into());
            Ok(())
        })*)*
    };
}

impl<'a> Serializer for &'a mut Writer {
    type Ok = ();
    type Error = Infallible;
    type SerializeSeq = Entries<'a>;
    type SerializeMap = Entries<'a>;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    scalars! {
        write_bool: serialize_bool(bool);
        write_uint: serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64);
        write_sint: serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64);
        write_f32: serialize_f32(f32);
        write_f64: serialize_f64(f64);
        write_str: serialize_str(&str);
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn serialize_u128(self, value: u128) -> Result {
        self.serialize_bytes(&value.to_be_bytes())
    }

    fn serialize_char(self, value: char) -> Result {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    fn serialize_bytes(self, bytes: &[u8]) -> Result {
        if std::mem::take(&mut self.is_raw) {
            self.out.as_mut_vec().extend_from_slice(bytes);
        } else {
            let Ok(()) = encode::write_bin(&mut self.out, bytes);
        }
        Ok(())
    }

    fn serialize_none(self) -> Result {
        self.serialize_unit()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result {
        value.serialize(self)
    }

    fn serialize_unit(self) -> Result {
        let Ok(()) = encode::write_nil(&mut self.out);
        Ok(())
    }

    fn serialize_unit_struct(self, _: &str) -> Result {
        self.head(Container::List, 0);
        Ok(())
    }

    fn serialize_unit_variant(self, _: &str, _: u32, variant: &str) -> Result {
        self.serialize_str(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, name: &str, value: &T) -> Result {
        self.is_raw = name == crate::raw::NAME;
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(self, _: &str, _: u32, variant: &str, value: &T) -> Result {
        self.begin_variant(variant)?;
        value.serialize(self)
    }

    fn serialize_seq(self, count: Option<usize>) -> Result<Entries<'a>> {
        Ok(self.begin(Container::List, count))
    }

    fn serialize_map(self, count: Option<usize>) -> Result<Entries<'a>> {
        Ok(self.begin(Container::Map, count))
    }

    fn serialize_tuple(self, count: usize) -> Result<Self> {
        self.head(Container::List, count);
        Ok(self)
    }

    fn serialize_tuple_struct(self, _: &str, count: usize) -> Result<Self> {
        self.serialize_tuple(count)
    }

    fn serialize_tuple_variant(self, _: &str, _: u32, variant: &str, count: usize) -> Result<Self> {
        self.begin_variant(variant)?;
        self.serialize_tuple(count)
    }

    fn serialize_struct(self, _: &str, count: usize) -> Result<Self> {
        self.head(Container::Map, count);
        Ok(self)
    }

    fn serialize_struct_variant(self, name: &'static str, _: u32, variant: &str, count: usize) -> Result<Self> {
        self.begin_variant(variant)?;
        self.serialize_struct(name, count)
    }
}

/// Implements serde's traits for serializing tuples and structs. For a struct, the method also writes the field's name.
macro_rules! fields {
    ($($trait:ident::$method:ident($($name:ident)?);)*) => {
        $(impl ser::$trait for &mut Writer {
            type Ok = ();
            type Error = Infallible;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &str,)? value: &T) -> Result {
                $(self.serialize_str($name)?;)?
                value.serialize(&mut **self)
            }

            fn end(self) -> Result {
                Ok(())
            }
        })*
    };
}

fields! {
    SerializeTuple::serialize_element();
    SerializeTupleStruct::serialize_field();
    SerializeTupleVariant::serialize_field();
    SerializeStruct::serialize_field(name);
    SerializeStructVariant::serialize_field(name);
}

/// The entries of a list or map.
pub(crate) struct Entries<'a> {
    writer: &'a mut Writer,
    /// The kind of container and the offset at which its header must be inserted, if the number of entries is known
    /// only at the end.
    missing_head: Option<(Container, usize)>,
    count: usize,
}

impl ser::SerializeSeq for Entries<'_> {
    type Ok = ();
    type Error = Infallible;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result {
        self.count += 1;
        value.serialize(&mut *self.writer)
    }

    fn end(self) -> Result {
        if let Some((container, start)) = self.missing_head {
            let end = self.writer.out.as_slice().len();
            self.writer.head(container, self.count);
            let bytes = self.writer.out.as_mut_vec();
            let head_length = bytes.len() - end;
            bytes[start..].rotate_right(head_length);
        }
        Ok(())
    }
}

impl ser::SerializeMap for Entries<'_> {
    type Ok = ();
    type Error = Infallible;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result {
        ser::SerializeSeq::serialize_element(self, key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result {
        value.serialize(&mut *self.writer)
    }

    fn end(self) -> Result {
        ser::SerializeSeq::end(self)
    }
}
