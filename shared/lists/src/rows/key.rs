//! The fields of a key or a folder, as the folder above lists it.

use crate::field::{Field, Row, RowField};
use crate::value::Value;

#[derive(Clone, Copy, Debug, Default)]
pub struct KeyRow<'a> {
    pub folder: &'a str,
    /// The whole key. That of a folder ends in `/`.
    pub key: &'a str,
    /// `None` for a folder, and if only the names are known.
    pub entry: Option<Entry>,
}

#[derive(Clone, Copy, Debug)]
pub struct Entry {
    pub bytes: u64,
    pub flags: u64,
    pub modify_index: u64,
}

impl<'a> KeyRow<'a> {
    /// The key without its folder. The key that is the folder itself keeps its whole name.
    pub const NAME: RowField<'a, Self> = RowField::new(Field::text(&["name", "key"]), |row| {
        row.key.strip_prefix(row.folder).filter(|name| !name.is_empty()).unwrap_or(row.key).into()
    });
    pub const SIZE: RowField<'a, Self> = RowField::new(Field::number(&["size"]).unsearched(), |row| {
        row.entry.map_or(Value::Empty, |it| Value::Bytes(it.bytes))
    });
    pub const CHANGED: RowField<'a, Self> = RowField::new(Field::number(&["changed"]).unsearched(), |row| {
        row.entry.map_or(Value::Empty, |it| Value::Count(it.modify_index))
    });
    pub const FLAGS: RowField<'a, Self> = RowField::new(Field::number(&["flags"]).unsearched(), |row| {
        row.entry.map_or(Value::Empty, |it| Value::Count(it.flags))
    });
}

impl<'a> Row<'a> for KeyRow<'a> {
    const FIELDS: &'a [RowField<'a, Self>] = &[Self::NAME, Self::SIZE, Self::CHANGED, Self::FLAGS];
    /// Keys come in the order of their names.
    const ORDER: &'static str = "";
}
