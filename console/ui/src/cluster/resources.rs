//! The lists of the kinds whose rows are the response of one endpoint.

use std::collections::BTreeMap;
use std::fmt::Debug;

use crate::messages::KindId;
use crate::messages::list_response::ListResponse;
use crate::table::table_state::TableState;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ResourceList {
    pub(crate) response: Option<ListResponse>,
    pub(crate) table: TableState<String>,
}

/// The lists of the kinds with a request. Those of other kinds stay empty.
#[derive(Clone, Debug, PartialEq)]
pub struct Resources(pub(crate) BTreeMap<KindId, ResourceList>);

impl Default for Resources {
    fn default() -> Self {
        Self(KindId::ALL.iter().map(|kind| (*kind, ResourceList::default())).collect())
    }
}

impl Resources {
    pub(crate) fn set(&mut self, response: ListResponse) {
        let list = self.0.entry(response.kind).or_default();
        list.response = Some(response);
        // Invalidate all lists, because a column of one may show the rows of another.
        self.0.values_mut().for_each(|list| list.table.invalidate());
    }

    pub(crate) fn is_known(&self, kind: KindId) -> bool {
        self.0[&kind].response.is_some()
    }
}
