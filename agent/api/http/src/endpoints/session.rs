//! `/v1/session/…`: creates, lists, renews and destroys sessions.

use std::sync::Arc;
use std::time::Duration;

use agent_backend::Call;
use agent_backend::calls::session::{NodeSessions, SessionGet, SessionList};
use agent_backend::operations::session::RenewSession;
use agent_store::SERF_HEALTH;
use agent_store::command::{SessionBehavior, SessionCommand, SessionFields};
use agent_store::query::Session;
use axum::response::Response;
use shared_acl::{Access, Authorizer, Resource};
use shared_api::session::{self as api, Created, ServiceCheck};
use shared_go::unmarshal::{self, Decoding, Fields, GoType, Struct, TEXT, TEXT_LIST, field};
use uuid::Uuid;

use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::ApiRequest;
use crate::handler::response::{self, QueryMeta};

const LOCK_DELAY: Duration = Duration::from_secs(15);
/// Consul reads a lock delay below this number as seconds, and any other as nanoseconds.
const NANOSECONDS_MIN: i64 = 1000;

static SESSION: Struct = Struct {
    name: "",
    go_type: "struct { LockDelay interface {}; *structs.Alias }",
    decoding: Decoding::Lenient,
    fields: &[
        field("Name", TEXT),
        field("Node", TEXT),
        field("LockDelay", GoType::Duration),
        field("Behavior", GoType::Text("structs.SessionBehavior")),
        field("TTL", TEXT),
        field("NodeChecks", TEXT_LIST),
        field("ServiceChecks", GoType::List("[]structs.ServiceCheck", &GoType::Struct(&SERVICE_CHECK))),
        field("Checks", GoType::List("[]types.CheckID", &TEXT)),
    ],
};

static SERVICE_CHECK: Struct = Struct {
    name: "ServiceCheck",
    go_type: "structs.ServiceCheck",
    decoding: Decoding::Lenient,
    fields: &[field("ID", TEXT), field("Namespace", TEXT)],
};

pub(super) async fn create(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    let body = request.take_json().await?;
    let fields = match &*body {
        b"" => Fields::default(),
        body => unmarshal::parse(body, &SESSION).map_err(Error::from)?,
    };
    let node = node_of(&fields, &request.context.node.name).map_err(|error| request.as_leader_error(error))?;
    let session = match session(&fields, &node) {
        Ok(session) => session,
        Err(error) => {
            let may = |token: &Authorizer| token.require(Resource::Session, &node, Access::Write);
            return Err(request.invalid_contents(error, may).await.into());
        }
    };
    let id = session.id;
    let id = request.backend.apply(SessionCommand::Create(Box::new(session))).await?.unwrap_or(id);
    response::json(&request, &Created { id: id.to_string() })
}

/// The node of a new session: this agent's, unless the body names one.
fn node_of(fields: &Fields, own_node: &str) -> Result<String, Error> {
    match fields.get("Node").map_or(own_node, |_| fields.str("Node")) {
        "" => Err(Error::RejectedByServer("Must provide Node".to_owned())),
        node => Ok(node.to_owned()),
    }
}

fn session(fields: &Fields, node: &str) -> Result<SessionFields, Error> {
    let behavior = match &*fields.text("Behavior") {
        "" | "release" => SessionBehavior::Release,
        "delete" => SessionBehavior::Delete,
        other => return Err(Error::RejectedByServer(format!("Invalid Behavior setting '{other}'"))),
    };
    let lock_delay = match fields.number("LockDelay") {
        _ if fields.get("LockDelay").is_none() => LOCK_DELAY,
        delay @ 0..NANOSECONDS_MIN => Duration::from_secs(delay.unsigned_abs()),
        delay => Duration::from_nanos(u64::try_from(delay).unwrap_or(0)),
    };
    let service_check = |check: &Fields| ServiceCheck { id: check.text("ID"), namespace: check.text("Namespace") };
    let (node_checks, checks) = node_checks(fields);
    Ok(SessionFields {
        id: Uuid::new_v4(),
        name: fields.text("Name"),
        node: node.to_owned(),
        lock_delay,
        behavior,
        ttl: fields.text("TTL"),
        node_checks,
        service_checks: fields
            .get("ServiceChecks")
            .map(|_| fields.objects("ServiceChecks").iter().map(service_check).collect()),
        checks,
    })
}

/// Returns a session's `NodeChecks`, and its older field `Checks` if that applies too. Consul: both default to
/// `serfHealth`, and setting either to an empty list also removes the default of the other field.
fn node_checks(fields: &Fields) -> (Option<Vec<String>>, Option<Vec<String>>) {
    let default = vec![SERF_HEALTH.to_owned()];
    let given = |name| {
        if fields.is_null(name) {
            None
        } else {
            Some(fields.optional_text_list(name).unwrap_or_else(|| default.clone()))
        }
    };
    let node_checks = given("NodeChecks");
    let checks = given("Checks").unwrap_or_default();
    if checks.is_empty() {
        (Some(Vec::new()), None)
    } else if node_checks.as_ref().is_none_or(Vec::is_empty) || checks == default {
        (node_checks, None)
    } else {
        (node_checks, Some(checks))
    }
}

pub(super) async fn destroy(request: ApiRequest) -> Result<Response, ErrorResponse> {
    request.require_tail("session")?;
    let id = agent_backend::id::session(&request.tail);
    request.backend.apply(SessionCommand::Destroy { id }).await?;
    response::json(&request, &true)
}

pub(super) async fn renew(request: ApiRequest) -> Result<Response, ErrorResponse> {
    request.require_tail("session")?;
    let id = agent_backend::id::session(&request.tail);
    match request.backend.perform(RenewSession(id)).await? {
        Some(session) => response::json(&request, &[api::Session::from(&*session)]),
        None => Err(Error::UnknownSession(request.tail.clone()).into()),
    }
}

pub(super) async fn info(request: ApiRequest) -> Result<Response, ErrorResponse> {
    request.read_params()?;
    request.require_tail("session")?;
    let id = agent_backend::id::session(&request.tail);
    list_of(&request, SessionGet { id }).await
}

pub(super) async fn list(request: ApiRequest) -> Result<Response, ErrorResponse> {
    list_of(&request, SessionList).await
}

pub(super) async fn node(request: ApiRequest) -> Result<Response, ErrorResponse> {
    request.read_params()?;
    let node = request.require_tail("node name")?;
    list_of(&request, NodeSessions { node }).await
}

async fn list_of<C: Call<Reply: IntoIterator<Item = Arc<Session>>>>(
    request: &ApiRequest,
    call: C,
) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let reply = request.read(call, params).await.map_err(ErrorResponse::with_query_meta)?;
    let meta = QueryMeta::new(&reply);
    let sessions: Vec<_> = reply.answer.into_iter().map(|session| api::Session::from(&*session)).collect();
    response::json_with_meta(request, meta, &sessions)
}

#[cfg(test)]
mod tests {
    use agent_store::query;
    use serde_json::{Value, json};

    use super::*;

    /// The expected values are those of Consul 1.8.7.
    #[test]
    fn fields_have_consuls_defaults() {
        let check = |body: &str, changed: Value| {
            let fields = unmarshal::parse(body.as_bytes(), &SESSION).expect("a valid body");
            let node = node_of(&fields, "one").expect("a node");
            let fields = SessionFields { id: Uuid::nil(), ..session(&fields, &node).expect("a session") };
            let session = api::Session::from(&query::Session { fields, ..query::Session::default() });
            let mut expected = json!({
                "ID": Uuid::nil(), "Name": "", "Node": "one", "LockDelay": 15_000_000_000_i64, "Behavior": "release",
                "TTL": "", "NodeChecks": ["serfHealth"], "ServiceChecks": null, "CreateIndex": 0, "ModifyIndex": 0,
            });
            for (name, value) in changed.as_object().expect("fields") {
                expected[name] = value.clone();
            }
            assert_eq!(json!(session), expected, "{body}");
        };
        check("null", json!({}));
        check(r#"{"Bogus":1,"ID":"mine","ttl":"20s","Node":"two"}"#, json!({"TTL": "20s", "Node": "two"}));
        for (given, nanoseconds) in [
            ("0", 0_i64),
            ("1.5", 1_000_000_000),
            ("999", 999_000_000_000),
            ("1000", 1000),
            (r#""61s""#, 61_000_000_000),
            (r#""0s""#, 0),
        ] {
            check(&format!(r#"{{"LockDelay":{given}}}"#), json!({"LockDelay": nanoseconds}));
        }
        for empty in
            [r#"{"NodeChecks":[]}"#, r#"{"Checks":[]}"#, r#"{"Checks":null}"#, r#"{"Checks":[],"NodeChecks":["a"]}"#]
        {
            check(empty, json!({"NodeChecks": []}));
        }
        check(r#"{"NodeChecks":null}"#, json!({"NodeChecks": null}));
        check(r#"{"NodeChecks":["a"],"Checks":["serfHealth"]}"#, json!({"NodeChecks": ["a"]}));
        check(r#"{"Checks":["a"]}"#, json!({"Checks": ["a"]}));
        check(r#"{"ServiceChecks":[]}"#, json!({"ServiceChecks": []}));
        check(r#"{"ServiceChecks":[{"ID":"a","x":1}]}"#, json!({"ServiceChecks": [{"ID": "a", "Namespace": ""}]}));
    }

    #[test]
    fn invalid_fields_are_refused() {
        let check = |body: &str, expected: &str| {
            let fields = unmarshal::parse(body.as_bytes(), &SESSION).expect("a valid body");
            let session = node_of(&fields, "one").and_then(|node| session(&fields, &node));
            assert_eq!(session.map_err(|error| error.to_string()), Err(expected.to_owned()), "{body}");
        };
        check(r#"{"Behavior":"keep"}"#, "Invalid Behavior setting 'keep'");
        check(r#"{"Node":"","Behavior":"keep"}"#, "Must provide Node");
    }
}
