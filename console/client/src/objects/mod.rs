//! Reads, writes and deletes one object of any [`ObjectType`].
//!
//! Quorate's servers have check-and-set for ACL objects and prepared queries, and Consul's for config entries and
//! intentions. Every write also follows a consistent read, which detects a conflicting change where the servers cannot,
//! unless that change happens between the two requests.
//!
//! The editor and `console apply` both write through this module. A stored secret is hidden from the model, and put
//! back into the document before a write.

mod catalog;
mod intention;

use std::time::Duration;

use console_plan::document::{Fields, ObjectType, secrets, text_of};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde_json::Value;
use shared_client::{Client, Error, Request};

use crate::base::write_error::WriteError;

pub(crate) use catalog::{Registry, deregister_instance, register_at_agent};

/// The timeout of one request. It is long because servers hold a request during an election.
const TIME_LIMIT: Duration = Duration::from_secs(30);

/// Reads an object consistently, with its secrets. Returns `None` if the object does not exist.
pub fn read<'a>(client: &'a Client, object: ObjectType, id: &'a str) -> BoxFuture<'a, Result<Option<Fields>, Error>> {
    async move {
        match object {
            ObjectType::Node => catalog::read_node(client, id).await,
            ObjectType::Instance => catalog::read_instance(client, id).await,
            ObjectType::Intention => intention::read(client, id).await,
            ObjectType::Session => read_path(client, &format!("/v1/session/info/{id}")).await,
            _ => match read_path(client, &path(object, id)).await {
                // Consul: a missing policy or token gets the same response as a caller whose own token is unknown.
                Err(Error::Status { code: 403, body }) if body.contains("ACL not found") => {
                    client.get("/v1/acl/token/self").within(TIME_LIMIT).send().await.map(|_| None)
                }
                found => found,
            },
        }
    }
    .boxed()
}

/// Creates an object, and never replaces an existing one. Returns the response, which has the ID that the servers have
/// chosen.
pub fn create<'a>(
    client: &'a Client,
    object: ObjectType,
    document: &'a Fields,
) -> BoxFuture<'a, Result<Fields, WriteError>> {
    async move {
        let (document, _) = prepare(client, object, None, document).await?;
        let request = match object {
            ObjectType::Node => catalog::register_node(client, document, None),
            ObjectType::Instance => catalog::register_instance(client, document).await?,
            ObjectType::Intention => intention::change(client, None, Some(&document)).await?,
            ObjectType::ConfigEntry => client.put(object.path()).query("cas", 0).json_body(&document),
            // The same request would replace an auth method with this name.
            ObjectType::AuthMethod => {
                let exists = || WriteError::Exists(object, text_of(&document, "Name").to_owned());
                let created = send_if(object, 0, || client.put(object.path()).json_body(&document)).await;
                return created.map_err(|error| if matches!(error, WriteError::Changed(_)) { exists() } else { error });
            }
            ObjectType::Query => client.post(object.path()).json_body(&document),
            _ => client.put(object.path()).json_body(&document),
        };
        send(object, request).await
    }
    .boxed()
}

/// Replaces the object if it still has this index. A hidden secret of the document keeps its stored value.
pub fn replace<'a>(
    client: &'a Client,
    object: ObjectType,
    id: &'a str,
    index: u64,
    document: &'a Fields,
) -> BoxFuture<'a, Result<Fields, WriteError>> {
    async move {
        let (document, stored) = prepare(client, object, Some((id, index)), document).await?;
        let request = match object {
            ObjectType::Node => catalog::register_node(client, document, stored.as_ref()),
            ObjectType::Instance => catalog::register_instance(client, document).await?,
            ObjectType::Intention => intention::change(client, stored.as_ref(), Some(&document)).await?,
            ObjectType::ConfigEntry => client.put(object.path()).query("cas", index).json_body(&document),
            _ => return send_if(object, index, || client.put(&path(object, id)).json_body(&document)).await,
        };
        send(object, request).await
    }
    .boxed()
}

/// Deletes an object. If an index is given, the object must still have it. Nodes and instances are deleted in the
/// catalog.
pub fn delete<'a>(
    client: &'a Client,
    object: ObjectType,
    id: &'a str,
    index: Option<u64>,
) -> BoxFuture<'a, Result<(), WriteError>> {
    async move {
        if let Some(index) = index {
            read_unchanged(client, object, id, index).await?;
        }
        let request = match object {
            ObjectType::Node => catalog::deregister(client, id, ""),
            ObjectType::Instance => {
                let (node, id) = console_plan::document::node_and_id(id);
                catalog::deregister(client, &node, id)
            }
            ObjectType::Intention => {
                intention::change(client, intention::read(client, id).await?.as_ref(), None).await?
            }
            ObjectType::Session => client.put(&format!("/v1/session/destroy/{id}")),
            _ if let Some(index) = index => {
                return send_if(object, index, || client.delete(&path(object, id))).await.map(drop);
            }
            _ => client.delete(&path(object, id)),
        };
        send(object, request).await.map(drop)
    }
    .boxed()
}

fn path(object: ObjectType, id: &str) -> String {
    format!("{}/{id}", object.path())
}

async fn read_path(client: &Client, path: &str) -> Result<Option<Fields>, Error> {
    let response = client.get(path).query("consistent", "").within(TIME_LIMIT).json_if_found().await?;
    Ok(match response {
        // The API returns a prepared query or a session as a list with one item.
        Some(Value::Array(list)) => list.into_iter().next().and_then(into_fields),
        other => other.and_then(into_fields),
    })
}

async fn read_unchanged(client: &Client, object: ObjectType, id: &str, index: u64) -> Result<Fields, WriteError> {
    let stored = read(client, object, id).await?.ok_or(WriteError::Gone(object))?;
    if console_plan::document::index(&stored) == index { Ok(stored) } else { Err(WriteError::Changed(object)) }
}

/// Checks that the stored object has the expected ID and index, or that none exists if the write creates one. Returns
/// the document with its secrets restored, and the stored version.
async fn prepare(
    client: &Client,
    object: ObjectType,
    replaced: Option<(&str, u64)>,
    document: &Fields,
) -> Result<(Fields, Option<Fields>), WriteError> {
    let stored = match (replaced, object.id_in(document)) {
        (Some((id, index)), _) => Some(read_unchanged(client, object, id, index).await?),
        // Refuse an existing name, because the API would silently replace that object.
        (None, Some(id)) if read(client, object, &id).await?.is_some() => return Err(WriteError::Exists(object, id)),
        (None, _) => None,
    };
    let mut document = document.clone();
    secrets::restore(&mut document, stored.as_ref())?;
    Ok((document, stored))
}

/// Sends a write that applies only while the object has this index, if the servers can compare it. Consul's agents and
/// those of 0.7.0 ignore the parameter. Ours answer 501 in front of such servers, and then get the plain request.
async fn send_if<'a>(object: ObjectType, index: u64, request: impl Fn() -> Request<'a>) -> Result<Fields, WriteError> {
    match send(object, request().query("cas", index)).await {
        Err(WriteError::Request(Error::Status { code: 409, .. })) => Err(WriteError::Changed(object)),
        Err(WriteError::Request(Error::Status { code: 501, .. })) => send(object, request()).await,
        sent => sent,
    }
}

async fn send(object: ObjectType, request: Request<'_>) -> Result<Fields, WriteError> {
    let body = request.within(TIME_LIMIT).send().await?.bytes().await?;
    // Some endpoints respond without a body.
    match serde_json::from_slice(&body).unwrap_or_default() {
        Value::Bool(false) => Err(WriteError::Changed(object)),
        response => Ok(into_fields(response).unwrap_or_default()),
    }
}

fn into_fields(value: Value) -> Option<Fields> {
    if let Value::Object(fields) = value { Some(fields) } else { None }
}
