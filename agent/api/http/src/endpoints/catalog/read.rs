//! The reads of the catalog and health endpoints, from the parameters to the response body.
//!
//! [`ApiRequest::read_rows`] applies `?filter` and `?near`, and lets the endpoint render the rows. Bodies
//! that do not depend on distances come from the agent cache.

use std::fmt::Write;

use agent_backend::calls::catalog::ServiceNodes;
use agent_backend::calls::health::ServiceHealth;
use agent_backend::calls::{FilterHint, Read};
use agent_backend::views::VIEW_AGE_MAX;
use agent_backend::{Call, Reuse};
use agent_cache::{Answer, Cached, Encoded, Query, Renderings, Row, SharedRow, Viewed};
use agent_filter::{Filter, Schema};
use agent_gossip::Distances;
use agent_runtime::bulk;
use agent_store::query::NodeMeta;
use axum::response::Response;
use futures_util::FutureExt;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::endpoints::coordinate;
use crate::handler::error::{Error, ErrorResponse};
use crate::handler::layout::Layout;
use crate::handler::request::{ApiRequest, ConsistencyMode, ReadParams};
use crate::handler::response::{self, QueryMeta};

/// How the response to a read of the catalog is rendered.
pub(super) struct CatalogRead<'a, C: Call> {
    /// Distinguishes the endpoints that render the same call differently. Part of the cache key.
    pub(super) view: &'a str,
    pub(super) call: C,
    /// The schema of the rows that `?filter` applies to; `None` if the endpoint has no filter.
    pub(super) schema: Option<&'static Schema>,
    pub(super) render: &'a Render<'a, C::Reply>,
}

type Render<'a, T> = dyn Fn(T, &RowRenderer) -> Result<Encoded, Error> + Sync + 'a;

/// Renders rows with the request's filter, order and indentation.
#[derive(Default)]
pub(super) struct RowRenderer {
    filter: Option<Filter>,
    near: Option<Distances>,
    layout: Layout,
    /// The last response to the same request, from which the bytes of unchanged rows are copied.
    last: Encoded,
}

impl RowRenderer {
    fn after(self, last: Option<&Encoded>) -> Self {
        Self { last: last.cloned().unwrap_or_default(), ..self }
    }

    /// Sorts by distance if `?near` is given.
    pub(super) fn sort<T>(&self, rows: &mut [T], node: impl Fn(&T) -> &str) {
        if let Some(near) = &self.near {
            near.sort(rows, node);
        }
    }

    pub(super) fn has_filter(&self) -> bool {
        self.filter.is_some()
    }

    pub(super) fn matches(&self, row: &dyn agent_filter::Row) -> bool {
        self.filter.as_ref().is_none_or(|filter| filter.matches(row))
    }

    /// Converts and encodes the rows that match the filter.
    pub(super) fn rows<T: agent_filter::Row, R: Serialize>(
        &self,
        rows: &[T],
        convert: fn(&T) -> R,
    ) -> Result<Encoded, Error> {
        self.json(&Vec::from_iter(rows.iter().filter(|row| self.matches(*row)).map(convert)))
    }

    /// Like [`Self::rows`], but copies the bytes of unchanged rows from the last response, and converts and encodes
    /// only the other rows.
    pub(super) fn shared_rows<T: SharedRow + agent_filter::Row, R: Serialize>(
        &self,
        mut rows: Vec<T>,
        convert: fn(&T) -> R,
    ) -> Result<Encoded, Error> {
        rows.retain(|row| self.matches(row));
        self.list(&self.last, rows, |row| self.json(&[convert(row)][..]))
    }

    /// Renders an answer of the agent cache. Of a list, only the rows that `last` lacks are decoded.
    fn kept_rows<T: DeserializeOwned>(
        &self,
        answer: &Answer,
        last: Option<&Encoded>,
        render: &Render<'_, T>,
    ) -> Result<Encoded, Error> {
        let Some(rows) = answer.rows().filter(|_| self.near.is_none()) else { return render(answer.decode()?, self) };
        self.list(last.unwrap_or(&self.last), rows.iter().map(|row| &**row), |row: &&Row| {
            render(row.decode_as_list()?, self)
        })
    }

    /// Joins rows to a list. `render_alone` renders a list with only that row, so that the row gets the indentation of
    /// an element, or an empty list if the row is left out.
    fn list<T: SharedRow>(
        &self,
        last: &Encoded,
        rows: impl IntoIterator<Item = T>,
        render_alone: impl Fn(&T) -> Result<Encoded, Error>,
    ) -> Result<Encoded, Error> {
        let close = self.layout.list_end();
        let encode = |row: &T| {
            let list = render_alone(row)?.bytes();
            let is_empty = list.starts_with(b"[]");
            Ok::<_, Error>(if is_empty { Vec::new() } else { list[1..list.len() - close.len()].to_vec() })
        };
        let list = last.next(rows, [b"[", b",", close], encode)?;
        Ok(if list.count == 0 { list.replaced(self.json::<[()]>(&[])?.bytes().into()) } else { list })
    }

    pub(super) fn json<T: Serialize + ?Sized>(&self, value: &T) -> Result<Encoded, Error> {
        Ok(self.layout.encode(value)?.into())
    }
}

/// Parameters that change the rendered rows and are not part of the query.
const RENDER_PARAMS: &[&str] = &["filter", "passing", "tag"];
/// The initial capacity of the name of a variant, enough for the usual one.
const KEY_BYTES_EXPECTED: usize = 96;

impl ApiRequest {
    /// Compiles `?filter`, and finds the distances for `?near`.
    pub(super) async fn renderer<C: Call>(
        &self,
        call: &C,
        params: ReadParams,
        schema: Option<&'static Schema>,
    ) -> Result<RowRenderer, ErrorResponse> {
        let filter = schema.zip(self.params.non_empty("filter")).map(|(schema, text)| Filter::compile(text, schema));
        let filter = match filter.transpose() {
            Ok(filter) => filter,
            Err(error) => {
                // In Consul only a server finds an invalid filter, so make the read anyway and report its errors first.
                // A refused token is the exception: the server checks the token after the filter, unless the read is
                // for the instances of a service.
                let is_of_service = [ServiceNodes::METHOD, ServiceHealth::METHOD].contains(&C::METHOD);
                let read = self.read_catalog(call.clone(), ReadParams { index: 0, ..params }).boxed().await;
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
        Ok(RowRenderer { filter, near, layout: self.layout(), last: Encoded::default() })
    }

    pub(super) async fn read_rows<C: Call>(
        &self,
        mut params: ReadParams,
        read: CatalogRead<'_, C>,
    ) -> Result<Response, ErrorResponse> {
        let CatalogRead { view, call, schema, render } = read;
        let renderer = self.renderer(&call, params, schema).await?;
        // A response sorted by `?near` is not cached, because distances change without a change of the index.
        if renderer.near.is_some() {
            let (meta, answer) = self.read_catalog(call, params).boxed().await?;
            return Ok(response::json_bytes(meta, render(answer, &renderer)?.bytes(), false));
        }
        let is_gzip = response::accepts_gzip(&self.headers);
        let variant = self.variant(view, is_gzip);
        let render = |answer, last: Option<&Encoded>| compressed_if(is_gzip, render(answer, &renderer.after(last))?);
        let query = self.context.discovery.cache.query(&self.backend, &call);
        // A blocking query is not made conditional on the ETags of cached responses: it mostly ends with a new answer,
        // and would keep the old responses in memory while it waits.
        let known = if params.index == 0 { query.renderings(&variant) } else { Renderings::default() };
        let etags = known.etags();
        let reply = self.read_lazy(&call, &mut params, Reuse::of_cache(&etags)).await;
        let reply = reply.map_err(ErrorResponse::with_query_meta)?;
        let meta = QueryMeta::with_consistency(&reply, params.consistency);
        let body = query.render(&variant, &known, reply, render).await?;
        Ok(response::json_bytes(meta, body.bytes(), is_gzip))
    }

    /// Names all that a rendering depends on, except the query and the token.
    fn variant(&self, view: &str, is_gzip: bool) -> String {
        let mut key = String::with_capacity(KEY_BYTES_EXPECTED);
        let _ = write!(key, "{view} {:?} {is_gzip}", self.layout());
        for (name, value) in self.params.pairs().iter().filter(|(name, _)| RENDER_PARAMS.contains(&name.as_str())) {
            let _ = write!(key, " {name}={value:?}");
        }
        key
    }

    /// Like [`Self::read_rows`], through the agent cache: on a client, or if the request has `?cached`. The endpoint
    /// must render each row of a list without regard to the others.
    pub(super) async fn read_cacheable_rows<C: Call>(
        &self,
        params: ReadParams,
        read: CatalogRead<'_, C>,
    ) -> Result<Response, ErrorResponse> {
        if self.backend.is_server() && !self.is_cached() {
            return self.read_rows(params, read).await;
        }
        self.read_through_cache(params, read).boxed().await
    }

    async fn read_through_cache<C: Call>(
        &self,
        mut params: ReadParams,
        read: CatalogRead<'_, C>,
    ) -> Result<Response, ErrorResponse> {
        let renderer = self.renderer(&read.call, params, read.schema).await?;
        let query = self.context.discovery.cache.query(&self.backend, &read.call);
        let cached = self.answer(&query, &read.call, &mut params).await.map_err(ErrorResponse::with_query_meta)?;
        let Cached { reply, age, is_streamed } = cached;
        let is_gzip = response::accepts_gzip(&self.headers);
        // A server renders the same request from its own rows too.
        let variant = self.variant(read.view, is_gzip) + " cached";
        // A rendering sorted by `?near` is not shared, because distances change without a change of the answer.
        let etag = if renderer.near.is_some() { None } else { reply.etag };
        let render = |last: Option<&Encoded>| {
            let body = || compressed_if(is_gzip, renderer.kept_rows(&reply.answer, last, read.render)?);
            bulk::run_now(reply.answer.weight(), body)
        };
        let body = query.rendered_or(&variant, reply.index, etag, render).boxed().await?;
        let meta = QueryMeta::with_consistency(&reply, params.consistency).streamed_if(is_streamed);
        let response = response::json_bytes(meta, body.bytes(), is_gzip);
        Ok(if self.is_cached() { response::from_cache(response, age) } else { response })
    }

    /// Gets the answer from the agent cache, from a view, or else from the servers. `params` become those of the reply.
    async fn answer<C: Call>(&self, query: &Query, call: &C, params: &mut ReadParams) -> Result<Cached<Answer>, Error> {
        if self.is_cached() {
            let reading = query.cached(&self.backend, call, params.to_options());
            return Ok(self.stop.run_until_cancelled(reading).await.ok_or(Error::ShuttingDown)??);
        }
        if self.may_stream(*params) {
            match self.stop.run_until_cancelled(query.block_on_view(&self.backend, call, params.to_options())).await {
                Some(Viewed::Answer(reply)) => return Ok(Cached { reply, age: None, is_streamed: true }),
                Some(Viewed::AskServers { wait }) => params.wait = wait,
                None => {}
            }
        }
        let read = query.begin_read();
        let reply = self.read_lazy(call, params, read.reuse()).await?;
        Ok(Cached::new(read.complete(reply).await?, None))
    }

    /// Whether a view may answer this blocking query. Consul has the same conditions for its streaming backend, but
    /// ignores `?consistent` and `?max_stale`.
    fn may_stream(&self, params: ReadParams) -> bool {
        params.index > 0
            && (params.max_stale.is_zero() || params.max_stale >= VIEW_AGE_MAX)
            && params.consistency != ConsistencyMode::Consistent
            && self.params.non_empty("near").is_none()
            && !self.params.has("merge-central-config")
    }

    /// The expression of `?filter`, on a client. A server has all rows at hand, and shares them among all filters.
    pub(super) fn filter_hint(&self) -> FilterHint {
        let expression = self.params.get("filter").filter(|_| !self.backend.is_server());
        FilterHint(expression.unwrap_or_default().to_owned())
    }

    /// The pairs of all `?node-meta=name:value`.
    pub(super) fn node_meta(&self) -> NodeMeta {
        let pair = |text: &str| {
            let (name, value) = text.split_once(':').unwrap_or((text, ""));
            (name.to_owned(), value.to_owned())
        };
        self.params.all("node-meta").map(pair).collect()
    }

    /// Reads from the catalog without a cache. Errors have the query headers.
    pub(crate) async fn read_catalog<C: Call>(
        &self,
        call: C,
        mut params: ReadParams,
    ) -> Result<(QueryMeta, C::Reply), ErrorResponse> {
        let reply = self.read_lazy(&call, &mut params, Reuse::NOTHING).await.map_err(ErrorResponse::with_query_meta)?;
        let reply = reply.evaluate().await.map_err(Error::from)?;
        Ok((QueryMeta::with_consistency(&reply, params.consistency), reply.answer))
    }
}

fn compressed_if(is_gzip: bool, body: Encoded) -> Result<Encoded, Error> {
    if !is_gzip {
        return Ok(body);
    }
    response::compress(&body.bytes()).map(|bytes| body.replaced(bytes.into())).ok_or(Error::Compress)
}
