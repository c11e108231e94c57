//! The rows of any kind whose list is the response of one endpoint.

use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::KindId;
use crate::model::kind::ObjectKind;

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
