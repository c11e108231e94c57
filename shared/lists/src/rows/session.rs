//! The fields of a session, and of a lock.

use crate::field::{Field, Kind, Row, RowField};
use crate::value::Value;

#[derive(Clone, Debug, Default)]
pub struct SessionRow<'a> {
    pub id: &'a str,
    pub name: &'a str,
    pub node: &'a str,
    pub ttl: &'a str,
    pub behavior: &'a str,
    /// The IDs of the checks that the session depends on.
    pub checks: Vec<&'a str>,
    /// The keys that the session holds. `None` if they are not known.
    pub keys: Option<Vec<&'a str>>,
    pub create_index: u64,
}

impl<'a> SessionRow<'a> {
    pub const NAME: RowField<'a, Self> = RowField::new(Field::text(&["name", "session"]), |row| row.name.into());
    pub const NODE: RowField<'a, Self> = RowField::new(Field::text(&["node"]), |row| row.node.into());
    pub const LOCK_COUNT: RowField<'a, Self> =
        RowField::new(Field::number(&["locks"]), |row| Value::known(row.keys.as_ref().map(Vec::len), Value::count));
    pub const KEYS: RowField<'a, Self> =
        RowField::new(Field::text(&["locks", "lock", "key"]), |row| Value::known(row.keys.clone(), Value::Names));
    pub const TTL: RowField<'a, Self> = RowField::new(Field::new(Kind::Duration, &["ttl"]), |row| {
        if row.ttl.is_empty() { Value::Empty } else { Value::Span(row.ttl) }
    });
    pub const BEHAVIOR: RowField<'a, Self> = RowField::new(Field::text(&["behavior"]), |row| row.behavior.into());
    pub const CHECKS: RowField<'a, Self> =
        RowField::new(Field::text(&["check", "checks"]), |row| Value::Names(row.checks.clone()));
    pub const ID: RowField<'a, Self> = RowField::new(Field::text(&["id", "session"]), |row| row.id.into());
}

impl<'a> Row<'a> for SessionRow<'a> {
    const FIELDS: &'a [RowField<'a, Self>] = &[
        Self::NAME,
        Self::NODE,
        Self::LOCK_COUNT,
        Self::KEYS,
        Self::TTL,
        Self::BEHAVIOR,
        Self::CHECKS,
        Self::ID,
        RowField::new(Field::number(&["created"]).unsearched(), |row| Value::Count(row.create_index)),
    ];
    const ORDER: &'static str = "name";
}

#[derive(Clone, Copy, Debug, Default)]
pub struct LockRow<'a> {
    pub key: &'a str,
    pub session_id: &'a str,
    /// The name of the session. `None` if the session is not known.
    pub session_name: Option<&'a str>,
    pub node: Option<&'a str>,
}

impl<'a> LockRow<'a> {
    pub const KEY: RowField<'a, Self> = RowField::new(Field::text(&["key"]), |row| row.key.into());
    pub const SESSION_NAME: RowField<'a, Self> =
        RowField::new(Field::text(&["name", "session", "holder"]), |row| Value::known(row.session_name, Value::from));
    pub const SESSION_ID: RowField<'a, Self> =
        RowField::new(Field::text(&["session", "id"]), |row| row.session_id.into());
    pub const NODE: RowField<'a, Self> =
        RowField::new(Field::text(&["node"]), |row| Value::known(row.node, Value::from));
}

impl<'a> Row<'a> for LockRow<'a> {
    const FIELDS: &'a [RowField<'a, Self>] = &[Self::KEY, Self::SESSION_NAME, Self::SESSION_ID, Self::NODE];
    const ORDER: &'static str = "key";
}
