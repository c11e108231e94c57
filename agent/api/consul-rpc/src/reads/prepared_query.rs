//! Reads of prepared queries.

use std::sync::Arc;

use agent_backend::calls::prepared_query::{QueryGet, QueryList};
use agent_backend::id;
use agent_store::query::PreparedQuery;
use serde::Deserialize;
use shared_api::prepared_query as api;

use crate::Context;
use crate::incoming::{Answered, Incoming, Meta, MethodError};

pub(crate) async fn query_get(_: &Context, mut incoming: Incoming) -> Answered {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Args {
        #[serde(rename = "QueryID")]
        id: String,
    }
    let id = id::parse(&incoming.take_arguments::<Args>()?.id, "prepared query")?;
    let (meta, query) = incoming.read(QueryGet { id }).await?;
    Ok(encode_queries(meta, &[query.ok_or(MethodError::QueryNotFound)?]))
}

pub(crate) async fn query_list(_: &Context, incoming: Incoming) -> Answered {
    let (meta, queries) = incoming.read(QueryList).await?;
    Ok(encode_queries(meta, &queries))
}

fn encode_queries(meta: Meta, queries: &[Arc<PreparedQuery>]) -> Vec<u8> {
    meta.with("Queries", &queries.iter().map(|query| api::PreparedQuery::from(&**query)).collect::<Vec<_>>())
}
