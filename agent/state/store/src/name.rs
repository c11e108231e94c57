//! Names as table keys. Consul looks up nodes, services and checks without regard to case.

use std::sync::Arc;

/// A name in lower case, as the key of a table.
pub(super) type Name = Arc<str>;

/// The lower-case form of a name, by which tables and topics know it.
pub fn fold(name: &str) -> String {
    name.to_lowercase()
}

/// Whether two names are equal without regard to case. Allocates for names beyond ASCII only.
pub fn is_same(one: &str, other: &str) -> bool {
    one.eq_ignore_ascii_case(other) || !(one.is_ascii() && other.is_ascii()) && fold(one) == fold(other)
}
