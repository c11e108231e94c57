//! Kinds whose rows are the response of one endpoint. Such kinds need no code in messages, model or client.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io::{BufReader, Read};
use std::marker::PhantomData;
use std::sync::Arc;

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use shared_cluster::mark::Mark;

use super::ObjectKind;
use super::column::Column;
use super::detail::Detail;
use super::json::JsonRequest;
use super::lists::{self, Rows};
use super::pane::PaneSpec;
use super::writable::Named;
use crate::lookup::Lookup;
use crate::model::Model;
use crate::model::table_state::TableState;
use crate::msg::KindId;
use crate::msg::Screen;
use crate::view::resource_pane;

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
        Named::new(self.id(), &self.detail().title)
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

impl ObjectKind {
    /// The definition that follows from a [`Resource`]. The kind is confidential unless its definition overrides that.
    pub(crate) const fn of_resource<R: Resource>(id: KindId, screen: Screen, words: fn() -> &'static str) -> Self {
        Self {
            request: Some(ListRequest {
                path: R::PATH,
                more_paths: R::MORE_PATHS,
                is_key_scan: R::IS_KEY_SCAN,
                permission: R::PERMISSION,
                needs_acls: R::NEEDS_ACLS,
                decode: |body| R::decode(body).map(|rows| ListResponse::new(R::kind().id, rows)),
                from_rows: |rows| Vec::<R>::deserialize(rows).map(|rows| ListResponse::new(R::kind().id, rows)),
            }),
            is_confidential: true,
            list: Some(&ResourceRows::<R>(PhantomData)),
            detail: |model| {
                let mut detail = selected::<R>(model)?.detail();
                detail.sections.iter_mut().for_each(|fields| fields.retain(|field| !field.value.is_empty()));
                Some(detail)
            },
            lookup: |model| {
                let id = selected::<R>(model)?.id().to_owned();
                R::kind().detail_request.map(|_| Lookup::Object { kind: R::kind().id, id })
            },
            json: |model| selected::<R>(model).map(R::json),
            row: |model| selected::<R>(model).map(R::copied),
            pane: PaneSpec {
                draw: |scene, area, buf| resource_pane::draw(scene, R::kind(), R::title_and_hint(), area, buf),
                // The lines that hold no rows: two borders and the header.
                overhead: |_, _| 3,
                keeps_selection: false,
                ..PaneSpec::DEFAULT
            },
            ..Self::new(id, screen, words)
        }
    }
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

/// A `Vec` of the rows of any kind.
trait AnyRows: Any + Debug + Send + Sync {
    fn count(&self) -> usize;
    fn to_json(&self) -> serde_json::Value;
}

impl<R: Debug + Serialize + Send + Sync + 'static> AnyRows for Vec<R> {
    fn count(&self) -> usize {
        self.len()
    }

    fn to_json(&self) -> serde_json::Value {
        serde_json::to_value(self).unwrap_or_default()
    }
}

/// All rows of one kind.
#[derive(Clone, Debug)]
pub struct ListResponse {
    pub(crate) kind: KindId,
    rows: Arc<dyn AnyRows>,
}

impl ListResponse {
    pub(crate) fn new<R: Debug + Serialize + Send + Sync + 'static>(kind: KindId, rows: Vec<R>) -> Self {
        Self { kind, rows: Arc::new(rows) }
    }

    /// The slice is empty if the rows are not of type `R`.
    pub(crate) fn rows<R: Any>(&self) -> &[R] {
        let rows: &dyn Any = &*self.rows;
        rows.downcast_ref::<Vec<R>>().map_or(&[], Vec::as_slice)
    }

    pub(crate) fn count(&self) -> usize {
        self.rows.count()
    }

    /// Gives mutable access to the rows. The slice is empty if they are not of type `R`, or if a clone of the response
    /// shares them.
    pub(crate) fn rows_mut<R: Any>(&mut self) -> &mut [R] {
        let Some(rows) = Arc::get_mut(&mut self.rows) else { return &mut [] };
        let rows: &mut dyn Any = rows;
        rows.downcast_mut::<Vec<R>>().map_or(&mut [], Vec::as_mut_slice)
    }
}

impl PartialEq for ListResponse {
    fn eq(&self, other: &Self) -> bool {
        self.kind == other.kind && self.rows.to_json() == other.rows.to_json()
    }
}

impl Serialize for ListResponse {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.kind, self.rows.to_json()).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for ListResponse {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (kind, rows) = <(KindId, serde_json::Value)>::deserialize(deserializer)?;
        let request = ObjectKind::of(kind).request.ok_or_else(|| Error::custom(format!("{kind:?} has no request")))?;
        (request.from_rows)(&rows).map_err(Error::custom)
    }
}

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

    pub(crate) fn rows<R: Resource>(&self) -> &[R] {
        self.0[&R::kind().id].response.as_ref().map_or(&[], ListResponse::rows)
    }

    pub(crate) fn forget_confidential(&mut self) {
        for (_, list) in self.0.iter_mut().filter(|(kind, _)| ObjectKind::of(**kind).is_confidential) {
            *list = ResourceList::default();
        }
    }
}

pub(crate) struct ResourceRows<R>(pub(crate) PhantomData<R>);

impl<R: Resource> Rows for ResourceRows<R> {
    type Row = R;
    type Key = String;

    const COLUMNS: &'static [Column<R>] = R::COLUMNS;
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
