//! The part of the cluster that may contain values, secrets or the names of keys. The history never copies it.

use super::changes::Changes;
use super::inquiry::Inquiry;
use super::keys::KeyValues;
use super::node_log::NodeLog;
use crate::messages::field::Field;
use crate::messages::lookup::Lookup;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Private {
    pub keys: KeyValues,
    pub changes: Changes,
    pub node_log: NodeLog,
    pub inquiry: Inquiry,
    /// The lookup for the open overlay, and its result once that has arrived.
    pub lookup: Option<(Lookup, Option<Vec<Field>>)>,
}
