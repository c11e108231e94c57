//! `/v1/query…`: creates, changes, lists, explains and executes prepared queries.

use agent_backend::calls::prepared_query::{QueryGet, QueryList};
use agent_definitions::service_schema::{ENTERPRISE, PEERING};
use agent_prepared_query::{Executed, Execution, PreparedQueries};
use agent_store::command::{PreparedQueryCommand, PreparedQueryFields};
use axum::http::Method;
use axum::response::Response;
use shared_acl::{Access, Authorizer, Denial, Resource};
use shared_api::prepared_query::{self as api, QueryDns, QueryExplanation, QueryResult};
use shared_api::session::Created;
use shared_go::unmarshal::{Decoding, Fields, GoType, INDEX, INT, Struct, TEXT, TEXT_LIST, TEXT_MAP, field};
use uuid::Uuid;

use super::convert;
use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::{ApiRequest, ReadParams};
use crate::handler::response::{self, QueryMeta};
use crate::handler::uuid_param;

static QUERY: Struct = Struct {
    name: "PreparedQuery",
    go_type: "structs.PreparedQuery",
    decoding: Decoding::Inline,
    fields: &[
        field("ID", TEXT),
        field("Name", TEXT),
        field("Session", TEXT),
        field("Token", TEXT),
        field("Template", GoType::Struct(&TEMPLATE)),
        field("Service", GoType::Struct(&SERVICE)),
        field("DNS", GoType::Struct(&DNS)),
        field("CreateIndex", INDEX),
        field("ModifyIndex", INDEX),
    ],
};

static TEMPLATE: Struct = Struct {
    name: "QueryTemplateOptions",
    go_type: "structs.QueryTemplateOptions",
    decoding: Decoding::Inline,
    fields: &[field("Type", TEXT), field("Regexp", TEXT), field("RemoveEmptyTags", GoType::Bool)],
};

static SERVICE: Struct = Struct {
    name: "ServiceQuery",
    go_type: "structs.ServiceQuery",
    decoding: Decoding::Inline,
    fields: &[
        field("Service", TEXT),
        field("Failover", GoType::Struct(&FAILOVER)),
        field("OnlyPassing", GoType::Bool),
        field("IgnoreCheckIDs", GoType::List("[]types.CheckID", &TEXT)),
        field("Near", TEXT),
        field("Tags", TEXT_LIST),
        field("NodeMeta", TEXT_MAP),
        field("ServiceMeta", TEXT_MAP),
        field("Connect", GoType::Bool),
        field("Peer", PEERING),
        field("SamenessGroup", ENTERPRISE),
        field("Namespace", ENTERPRISE),
        field("Partition", ENTERPRISE),
    ],
};

static FAILOVER: Struct = Struct {
    name: "QueryFailoverOptions",
    go_type: "structs.QueryFailoverOptions",
    decoding: Decoding::Inline,
    fields: &[
        field("NearestN", INT),
        field("Datacenters", TEXT_LIST),
        field("Targets", GoType::List("[]structs.QueryFailoverTarget", &GoType::Struct(&TARGET))),
    ],
};

static TARGET: Struct = Struct {
    name: "QueryFailoverTarget",
    go_type: "structs.QueryFailoverTarget",
    decoding: Decoding::Inline,
    fields: &[
        field("Datacenter", TEXT),
        field("Peer", PEERING),
        field("Namespace", ENTERPRISE),
        field("Partition", ENTERPRISE),
    ],
};

static DNS: Struct = Struct {
    name: "QueryDNSOptions",
    go_type: "structs.QueryDNSOptions",
    decoding: Decoding::Inline,
    fields: &[field("TTL", TEXT)],
};

/// `/v1/query`
pub(super) async fn queries(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    if request.method == Method::GET {
        return list(&request).await;
    }
    let fields = request.take_fields(&QUERY).await?;
    if !fields.text("ID").is_empty() {
        let reason = "ID must be empty when creating a new prepared query";
        return Err(request.as_leader_error(Error::RejectedByServer(reason.to_owned())).into());
    }
    let query = match define(&request, &fields, Uuid::new_v4()).await? {
        Ok(query) => query,
        Err(error) => return Err(invalid(&request, &fields, error).await.into()),
    };
    let id = query.id;
    let id = request.edit(PreparedQueryCommand::Create(Box::new(query))).await?.unwrap_or(id);
    response::json(&request, &Created { id: id.to_string() })
}

/// `/v1/query/ID`, `/v1/query/ID/execute` and `/v1/query/ID/explain`. The last two also accept a name instead of an ID.
pub(super) async fn query_by_id(request: ApiRequest) -> Result<Response, ErrorResponse> {
    for (suffix, is_execution) in [("/execute", true), ("/explain", false)] {
        let Some(id_or_name) = request.tail.strip_suffix(suffix).map(str::to_owned) else { continue };
        if request.method != Method::GET {
            return Err(not_allowed(&request, "GET"));
        }
        let params = ReadParams { index: 0, ..request.read_params()? };
        return if is_execution {
            execute(&request, &id_or_name, params).await
        } else {
            explain(&request, &id_or_name, params).await
        };
    }
    match request.method {
        Method::GET => info(&request).await,
        Method::PUT => update(request).await,
        Method::DELETE => delete(&request).await,
        _ => Err(not_allowed(&request, "GET,PUT,DELETE")),
    }
}

fn not_allowed(request: &ApiRequest, allowed: &'static str) -> ErrorResponse {
    Error::MethodNotAllowedHere { method: request.method.to_string(), allowed }.into()
}

async fn list(request: &ApiRequest) -> Result<Response, ErrorResponse> {
    let (meta, queries) = request.read_catalog(QueryList, request.read_params()?).await?;
    let queries: Vec<_> = queries.iter().map(|query| api::PreparedQuery::from(&**query)).collect();
    response::json_with_meta(request, meta, &queries)
}

async fn info(request: &ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let id = uuid_param::parse(&request.tail, "prepared query").map_err(|error| request.server_error(error))?;
    let (meta, query) = request.read_catalog(QueryGet { id }, params).await?;
    response::json_with_meta(request, meta, &[api::PreparedQuery::from(&*query.ok_or_else(|| not_found(request))?)])
}

fn not_found(request: &ApiRequest) -> Error {
    let text = agent_prepared_query::Error::NotFound.to_string();
    Error::QueryNotFound(request.as_leader_error(Error::RejectedByServer(text)).to_string())
}

/// Returns `error` for an invalid prepared query, or a denial if the token may not write queries with its name.
async fn invalid(request: &ApiRequest, fields: &Fields, error: Error) -> Error {
    request.invalid_contents(error, |token| may_write(token, fields.str("Name"))).await
}

fn may_write(token: &Authorizer, name: &str) -> Result<(), Denial> {
    if name.is_empty() { Ok(()) } else { token.require(Resource::Query, name, Access::Write) }
}

/// Like [`invalid`], for an update of an existing prepared query. Consul: the token must also be permitted to write the
/// stored query, and if no query has this ID, that is reported instead of `error`.
async fn invalid_update(request: &ApiRequest, id: Uuid, fields: &Fields, error: Error) -> Result<Error, ErrorResponse> {
    let stored = request.read(QueryGet { id }, request.read_params()?).await?.answer;
    let error = if stored.is_none() { Error::RejectedByServer(PreparedQueryCommand::missing(&id)) } else { error };
    let names = stored.iter().map(|query| query.fields.name.as_str()).chain([fields.str("Name")]);
    let may = |token: &Authorizer| names.into_iter().try_for_each(|name| may_write(token, name));
    Ok(request.invalid_contents(error, may).await)
}

/// Parses the ID in the path of a request that updates or deletes a prepared query. For a malformed ID, a token that
/// may not write the query in `fields` gets a denial instead of the parse error.
async fn id_to_change(request: &ApiRequest, fields: &Fields) -> Result<Uuid, Error> {
    match uuid_param::parse(&request.tail, "prepared query") {
        Ok(id) => Ok(id),
        Err(error) => {
            let error = Error::RejectedByServer(format!("Prepared Query lookup failed: {error}"));
            Err(invalid(request, fields, error).await)
        }
    }
}

async fn update(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    let fields = request.take_fields(&QUERY).await?;
    let id = id_to_change(&request, &fields).await?;
    let query = match define(&request, &fields, id).await? {
        Ok(query) => query,
        Err(error) => return Err(invalid_update(&request, id, &fields, error).await?.into()),
    };
    request.edit(PreparedQueryCommand::Update(Box::new(query))).await?;
    Ok(response::empty())
}

async fn delete(request: &ApiRequest) -> Result<Response, ErrorResponse> {
    request.edit(PreparedQueryCommand::Delete { id: id_to_change(request, &Fields::default()).await? }).await?;
    Ok(response::empty())
}

/// Converts a request body to a prepared query. The inner error says why the query is invalid.
async fn define(request: &ApiRequest, fields: &Fields, id: Uuid) -> Result<Result<PreparedQueryFields, Error>, Error> {
    let query = fields.clone().deserialize().map_err(|reason| Error::DecodeBody(reason.to_string()))?;
    let defined = agent_prepared_query::define(&request.backend, id, query).await;
    let defined = defined.map_err(|error| request.as_leader_error(error.into()))?;
    Ok(defined.map_err(|reason| Error::RejectedByServer(reason.to_string())))
}

impl From<agent_prepared_query::Error> for Error {
    fn from(error: agent_prepared_query::Error) -> Self {
        match error {
            agent_prepared_query::Error::NotFound => Self::QueryNotFound(error.to_string()),
            agent_prepared_query::Error::Backend(error) => Self::Backend(error),
            agent_prepared_query::Error::Rejected(text) => Self::RejectedByServer(text),
        }
    }
}

/// The response to a failed execution. Consul 1.8.7: all errors have the query headers, except that the query was not
/// found.
fn failure(request: &ApiRequest, error: agent_prepared_query::Error) -> ErrorResponse {
    match Error::from(error) {
        Error::QueryNotFound(_) => not_found(request).into(),
        error @ Error::RejectedByServer(_) => request.server_error(error),
        error => ErrorResponse::with_query_meta(error),
    }
}

/// The query headers of an execution. Consul: an execution is no blocking query, so its index is always 1.
fn meta(executed: &Executed, params: ReadParams) -> QueryMeta {
    QueryMeta::of_execution(executed.known_leader, executed.last_contact_ms, params.consistency)
        .filtered_if(executed.is_filtered)
}

fn prepared_queries(request: &ApiRequest) -> PreparedQueries {
    PreparedQueries { backend: request.backend.clone(), ..request.context.discovery.prepared_queries.clone() }
}

async fn explain(request: &ApiRequest, id_or_name: &str, mut params: ReadParams) -> Result<Response, ErrorResponse> {
    let queries = prepared_queries(request);
    let mut resolved = queries.resolve(id_or_name, params.to_options()).await;
    if resolved.as_ref().is_ok_and(|it| params.fall_back_to_leader(it.last_contact_ms)) {
        resolved = queries.resolve(id_or_name, params.to_options()).await;
    }
    let resolved = resolved.map_err(|error| failure(request, error))?;
    let is_allowed = request.require(Resource::Query, &resolved.query.fields.name, Access::Read).await;
    is_allowed.map_err(|error| request.as_leader_error(error))?;
    let meta = meta(&resolved, params);
    let query = api::PreparedQuery::from(&resolved.query);
    let body = QueryExplanation { query, meta: meta.in_body(params.consistency.as_str()) };
    response::json_with_meta(request, meta, &body)
}

async fn execute(request: &ApiRequest, id_or_name: &str, mut params: ReadParams) -> Result<Response, ErrorResponse> {
    // There is no service mesh, so no instance is part of it.
    let limit = limit(request).map(|limit| if wants_mesh(request) { 0 } else { limit })?;
    let execution = Execution {
        id_or_name,
        near: request.params.get("near").unwrap_or_default(),
        client: request.client_address(),
        options: params.to_options(),
    };
    let queries = prepared_queries(request);
    let mut age = None;
    let mut executed = if request.is_cached() {
        let cached =
            queries.execute_cached(&request.context.discovery.cache, execution, request.cache_control()?).await;
        cached.inspect(|cached| age = cached.age).map(|cached| cached.reply.answer)
    } else {
        queries.execute(execution).await
    };
    if executed.as_ref().is_ok_and(|it| params.fall_back_to_leader(it.last_contact_ms)) {
        age = None;
        executed = queries.execute(Execution { options: params.to_options(), ..execution }).await;
    }
    let executed = executed.map_err(|error| failure(request, error))?;
    let meta = meta(&executed, params);
    let fields = &executed.query.fields;
    let body = QueryResult {
        service: fields.service.service.clone(),
        nodes: executed.instances.iter().take(limit).map(convert::queried_entry).collect(),
        dns: QueryDns { ttl: fields.dns_ttl.clone() },
        datacenter: executed.datacenter.clone(),
        failovers: executed.failovers,
        meta: meta.in_body(params.consistency.as_str()),
    };
    let response = response::json_with_meta(request, meta, &body)?;
    Ok(if request.is_cached() { response::from_cache(response, age) } else { response })
}

fn wants_mesh(request: &ApiRequest) -> bool {
    request.params.get("connect").and_then(shared_go::strconv::to_bool) == Some(true)
}

/// The most instances in the answer. Consul: 0 and negative numbers mean no limit.
fn limit(request: &ApiRequest) -> Result<usize, Error> {
    let Some(text) = request.params.non_empty("limit") else { return Ok(usize::MAX) };
    let limit: i64 = text
        .parse()
        .map_err(|_| Error::RejectedByServer(format!("Bad limit: strconv.Atoi: parsing {text:?}: invalid syntax")))?;
    Ok(usize::try_from(limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX))
}
