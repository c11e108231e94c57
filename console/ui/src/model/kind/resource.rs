//! Kinds whose rows are the response of one endpoint. Such kinds need no code in messages, model or client.

use std::fmt::Debug;
use std::io::{BufReader, Read};
use std::marker::PhantomData;

use serde::Serialize;
use serde::de::DeserializeOwned;
use shared_cluster::mark::Mark;

use super::ObjectKind;
use super::column::Column;
use super::detail::Detail;
use super::lists::{self, Rows};
use super::row_filter::Definition;
use crate::cluster::resources::{ResourceList, Resources};
use crate::messages::json_request::JsonRequest;
use crate::messages::list_response::ListResponse;
use crate::messages::object::Named;
use crate::model::Model;
use crate::table::table_state::TableState;

/// A row in the response of a list endpoint. The type must have no field for a secret.
pub(crate) trait Resource: Debug + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The endpoint of the list, which is watched with a blocking query while the kind's screen is open.
    const PATH: &'static str;
    /// Endpoints with more rows, read after each response of the first. An agent may lack some of them.
    const MORE_PATHS: &'static [&'static str] = &[];
    /// Whether the rows are picked from all keys below the path, which the agent sends with their values.
    const IS_KEY_SCAN: bool = false;
    const PERMISSION: &'static str;
    /// Whether the endpoint fails in a cluster without ACLs.
    const NEEDS_ACLS: bool;
    /// The columns of the list. The first one sorts the rows until the user chooses another.
    const COLUMNS: &'static [Column<Self>];
    /// See [`Rows::DEFINITION`].
    const DEFINITION: Option<Definition<Self>> = None;

    fn kind() -> &'static ObjectKind;
    /// The title of the pane, and the hint in its border.
    fn title_and_hint() -> (&'static str, &'static str);
    fn id(&self) -> &str;
    /// The details of the row. Fields without a value are left out.
    fn detail(&self) -> Detail;
    /// The values of the row that the key `y` copies.
    fn copied(&self) -> Vec<String>;

    fn json(&self) -> JsonRequest {
        JsonRequest::new(Self::PATH).with("ID", self.id())
    }

    /// The ID and the name by which a dialog that changes this object refers to it.
    fn named(&self) -> Named {
        Named { index: self.index(), ..Named::new(self.id(), &self.detail().title) }
    }

    /// The row's `ModifyIndex`, for the kinds whose deletion has check-and-set.
    fn index(&self) -> Option<u64> {
        None
    }

    fn mark(&self, _: &Model) -> Option<Mark> {
        None
    }

    fn decode(body: &mut dyn Read) -> serde_json::Result<Vec<Self>> {
        decode_list(body)
    }
}

/// Decodes a JSON list, and takes null for an empty one, since Go encodes it so.
pub(crate) fn decode_list<T: DeserializeOwned>(body: &mut dyn Read) -> serde_json::Result<Vec<T>> {
    serde_json::from_reader(BufReader::new(body)).map(Option::unwrap_or_default)
}

/// The selected row, if its pane has the focus.
pub(crate) fn selected<R: Resource>(model: &Model) -> Option<&R> {
    if model.focused() == R::kind() { lists::selected::<ResourceRows<R>>(model) } else { None }
}

/// The constants of a [`Resource`], and the decoder of its response.
#[derive(Clone, Copy)]
pub struct ListRequest {
    pub path: &'static str,
    pub more_paths: &'static [&'static str],
    pub is_key_scan: bool,
    pub permission: &'static str,
    pub(crate) needs_acls: bool,
    pub decode: fn(&mut dyn Read) -> serde_json::Result<ListResponse>,
    /// Reads the rows of a serialized message, which may have another form than the response.
    pub(crate) from_rows: fn(&serde_json::Value) -> serde_json::Result<ListResponse>,
}

pub(crate) struct ResourceRows<R>(pub(crate) PhantomData<R>);

impl<R: Resource> Rows for ResourceRows<R> {
    type Row = R;
    type Key = String;

    const COLUMNS: &'static [Column<R>] = R::COLUMNS;
    const DEFINITION: Option<Definition<R>> = R::DEFINITION;
    const SORT: Option<usize> = Some(0);

    fn table(model: &Model) -> &TableState<String> {
        &model.cluster.resources.0[&R::kind().id].table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<String> {
        &mut model.cluster.resources.0.entry(R::kind().id).or_default().table
    }

    fn count(model: &Model) -> usize {
        model.cluster.resources.rows::<R>().len()
    }

    fn row(model: &Model, at: usize) -> Option<&R> {
        model.cluster.resources.rows().get(at)
    }

    fn key(row: &R) -> String {
        row.id().to_owned()
    }

    fn mark(model: &Model, row: &R) -> Option<Mark> {
        row.mark(model)
    }

    fn is(row: &R, key: &String) -> bool {
        row.id() == key
    }
}

impl Resources {
    pub(crate) fn rows<R: Resource>(&self) -> &[R] {
        self.0[&R::kind().id].response.as_ref().map_or(&[], ListResponse::rows)
    }

    pub(crate) fn forget_confidential(&mut self) {
        for (_, list) in self.0.iter_mut().filter(|(kind, _)| ObjectKind::of(**kind).is_confidential) {
            *list = ResourceList::default();
        }
    }
}
