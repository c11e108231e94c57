//! The part of the cluster that may contain values, secrets or the names of keys. The history never copies it.

use crate::kind::detail::Field;
use crate::lookup::Lookup;
use crate::subjects::answer::state::Inquiry;
use crate::subjects::changes::state::Changes;
use crate::subjects::events::node_log::NodeLog;
use crate::subjects::keys::state::KeyValues;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Private {
    pub keys: KeyValues,
    pub changes: Changes,
    pub node_log: NodeLog,
    pub inquiry: Inquiry,
    /// The lookup for the open overlay, and its result once that has arrived.
    pub lookup: Option<(Lookup, Option<Vec<Field>>)>,
}
