//! The reads of the catalog and health endpoints, from the parameters to the response body.
//!
//! [`ApiRequest::read_rows`] applies `?node-meta`, `?filter` and `?near`, and lets the endpoint render the rows. Bodies
//! that do not depend on the client come from the [`response cache`](super::response_cache).

use std::collections::BTreeMap;

use agent_acl::{Access, Resource};
use agent_filter::{Filter, Schema};
use agent_gossip::Distances;
use agent_store::query::{Answer, Query};
use axum::response::Response;
use bytes::Bytes;
use futures_util::FutureExt;
use serde::Serialize;

use super::coordinate;
use super::error::{Error, ErrorResponse};
use super::go_json::encode;
use super::request::{ApiRequest, ReadParams};
use super::response::{self, QueryMeta};

/// A read of the catalog, and how its response is rendered.
pub(super) struct CatalogRead<'a> {
    /// Distinguishes the endpoints that render the same query differently. Part of the cache key.
    pub(super) view: &'static str,
    pub(super) query: Query,
    /// The rows that `?filter` applies to; none if the endpoint has no filter.
    pub(super) schema: Option<&'static Schema>,
    /// Whether `?node-meta` applies.
    pub(super) has_node_meta: bool,
    /// Returns none if the answer is of the wrong type.
    pub(super) render: &'a (dyn Fn(Answer, &RowRenderer) -> Option<Bytes> + Sync),
}

/// Renders rows with the request's filter, order and indentation.
#[derive(Default)]
pub(super) struct RowRenderer {
    filter: Option<Filter>,
    near: Option<Distances>,
    is_pretty: bool,
}

impl RowRenderer {
    /// Sorts by distance if `?near` is given.
    pub(super) fn sort<T>(&self, rows: &mut [T], node: impl Fn(&T) -> &str) {
        if let Some(near) = &self.near {
            near.sort(rows, node);
        }
    }

    pub(super) fn has_filter(&self) -> bool {
        self.filter.is_some()
    }

    pub(super) fn matches<R: Serialize>(&self, row: &R) -> bool {
        let Some(filter) = &self.filter else { return true };
        serde_json::to_value(row).is_ok_and(|row| filter.matches(&row))
    }

    /// Encodes the rows that match the filter.
    pub(super) fn rows<R: Serialize>(&self, rows: impl Iterator<Item = R>) -> Option<Bytes> {
        let rows: Vec<R> = rows.filter(|row| self.matches(row)).collect();
        self.json(&rows)
    }

    pub(super) fn json<T: Serialize + ?Sized>(&self, value: &T) -> Option<Bytes> {
        encode::encode(value, self.is_pretty).ok().map(Bytes::from)
    }
}

/// Parameters that change the rendered rows and are not part of the query.
const RENDER_PARAMS: &[&str] = &["filter", "passing", "tag"];

impl ApiRequest {
    pub(super) async fn read_rows(&self, params: ReadParams, read: CatalogRead<'_>) -> Result<Response, ErrorResponse> {
        let CatalogRead { view, mut query, schema, has_node_meta, render } = read;
        let meta = self.node_meta();
        if has_node_meta && !meta.is_empty() {
            query = Query::OnNodes { meta, of: Box::new(query) };
        }
        let filter = match (schema, self.params.non_empty("filter")) {
            (Some(schema), Some(text)) => Filter::compile(text, schema).map(Some),
            _ => Ok(None),
        };
        let filter = match filter {
            Ok(filter) => filter,
            Err(error) => {
                // Consul: a server reports this error, so errors of reaching the server come first. It looks at the
                // token later, except for the instances of a service.
                let is_of_service = matches!(query, Query::ServiceNodes { .. } | Query::ServiceHealth { .. });
                let read = self.read_catalog(query, ReadParams { index: 0, ..params }).boxed().await;
                return Err(match read {
                    Err(failure) if is_of_service || !failure.error.is_refused_token() => failure,
                    _ => self.server_error(Error::InvalidFilter(error)),
                });
            }
        };
        let near = match self.params.non_empty("near") {
            Some(_) => coordinate::near(self).boxed().await,
            None => None,
        };
        // Distances change without a change of the index, and a missing node has an index of its own.
        let is_cacheable = near.is_none() && !matches!(query, Query::Node { .. });
        let renderer = RowRenderer { filter, near, is_pretty: self.is_pretty() };
        if !is_cacheable {
            // A node that the token may not read keeps its index, so that a blocking query waits.
            let is_visible = match &query {
                Query::Node { node } => self.require(Resource::Node, node, Access::Read).await.is_ok(),
                _ => true,
            };
            let (meta, answer) = self.read_catalog(query, params).boxed().await?;
            let is_missing = is_visible && matches!(answer, Answer::Node(None));
            let meta = if is_missing { meta.for_missing_node() } else { meta };
            let body = render(answer, &renderer).ok_or(Error::WrongAnswerType)?;
            return Ok(response::json_bytes(meta, body, false));
        }
        let render_params: Vec<_> =
            self.params.pairs().iter().filter(|(name, _)| RENDER_PARAMS.contains(&name.as_str())).collect();
        let is_gzip = response::accepts_gzip(&self.headers);
        let key = format!("{view} {query:?} {render_params:?} {} {is_gzip}", renderer.is_pretty);
        let render = |answer| {
            let body = render(answer, &renderer)?;
            if is_gzip { response::compress(&body) } else { Some(body) }
        };
        let reply = match self.check_datacenter() {
            Ok(()) => self.read_lazy(query, params).await,
            Err(error) => Err(error),
        };
        let reply = reply.map_err(ErrorResponse::with_query_meta)?;
        let meta = QueryMeta::with_consistency(&reply, params.consistency);
        let body = self.context.responses.body(&key, reply, render).ok_or(Error::WrongAnswerType)?;
        Ok(response::json_bytes(meta, body, is_gzip))
    }

    /// The pairs of all `?node-meta=name:value`.
    fn node_meta(&self) -> BTreeMap<String, String> {
        let pair = |text: &str| {
            let (name, value) = text.split_once(':').unwrap_or((text, ""));
            (name.to_owned(), value.to_owned())
        };
        self.params.all("node-meta").map(pair).collect()
    }

    /// Reads from the catalog without a cache. Errors have the query headers.
    pub(super) async fn read_catalog(
        &self,
        query: Query,
        params: ReadParams,
    ) -> Result<(QueryMeta, Answer), ErrorResponse> {
        self.check_datacenter().map_err(ErrorResponse::with_query_meta)?;
        let reply = self.read(query, params).await.map_err(ErrorResponse::with_query_meta)?;
        Ok((QueryMeta::with_consistency(&reply, params.consistency), reply.answer))
    }

    /// An error that a Consul server reports, with the query headers.
    pub(super) fn server_error(&self, error: Error) -> ErrorResponse {
        ErrorResponse::with_query_meta(self.as_leader_error(error))
    }

    /// Consul: an agent that is not the leader forwards the request, and prefixes the leader's error.
    pub(super) fn as_leader_error(&self, error: Error) -> Error {
        if self.backend.is_leader() {
            return error;
        }
        let is_refused_token = error.is_refused_token();
        let error = match error {
            // Keeps its status.
            Error::Backend(error) if is_refused_token => error,
            error => agent_backend::Error::Refused(error.to_string()),
        };
        agent_backend::Error::Remote(Box::new(error)).into()
    }
}
