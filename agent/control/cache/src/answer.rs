//! An answer as the agent cache keeps it: a list of rows, which are encoded as they travel between agents.

use std::sync::Arc;

use agent_backend::Error;
use agent_backend::rows::{RowKey, list_head};
use agent_rpc::payload;
use bytes::Bytes;
use serde::de::DeserializeOwned;

pub struct Row {
    pub(crate) id: u64,
    pub(crate) bytes: Box<[u8]>,
}

/// An answer that is no list has one row. Clones share the rows.
#[derive(Clone)]
pub struct Answer {
    /// A hash of the rows' IDs, which is the same for all servers and tokens.
    pub(crate) id: u64,
    pub(crate) rows: Arc<[Arc<Row>]>,
    pub(crate) is_list: bool,
}

impl Row {
    pub(crate) fn new(key: RowKey, bytes: &[u8]) -> Arc<Self> {
        Arc::new(Self { id: key.id_of(bytes), bytes: bytes.into() })
    }

    /// Decodes a list that has only this row.
    pub fn decode_as_list<T: DeserializeOwned>(&self) -> Result<T, Error> {
        decode(&[&list_head(1), &*self.bytes].concat())
    }
}

impl Answer {
    pub(crate) fn new(key: RowKey, rows: Vec<Arc<Row>>, is_list: bool) -> Self {
        let ids: Vec<u8> = rows.iter().flat_map(|row| row.id.to_be_bytes()).collect();
        Self { id: key.id_of(&ids), rows: rows.into(), is_list }
    }

    /// The rows, if the answer is a list.
    pub fn rows(&self) -> Option<&[Arc<Row>]> {
        self.is_list.then_some(&*self.rows)
    }

    /// The size of the encoded answer.
    pub fn weight(&self) -> usize {
        self.rows.iter().map(|row| row.bytes.len()).sum()
    }

    pub fn to_bytes(&self) -> Bytes {
        let head = list_head(self.rows.len());
        let parts = self.is_list.then_some(&head[..]).into_iter().chain(self.rows.iter().map(|row| &*row.bytes));
        parts.collect::<Vec<_>>().concat().into()
    }

    pub fn decode<T: DeserializeOwned>(&self) -> Result<T, Error> {
        decode(&self.to_bytes())
    }
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    payload::decode(bytes).map_err(|error| Error::Unreachable(format!("decode an answer of the servers: {error}")))
}
