//! The steps that the commands for all kinds of ACL objects share: list, select, find, write and delete.

use serde::de::DeserializeOwned;
use serde_json::Value;
use shared_client::Client;

use super::output::{Format, Order};
use super::selection::{Kind, selected_id};
use crate::{Call, Output, failure};

/// Prints all objects of a kind.
pub(super) async fn list<T: DeserializeOwned>(
    call: &Call,
    kind: Kind,
    order: &Order,
    text: fn(&T, bool) -> String,
) -> Result<Output, Output> {
    let format = Format::of(call)?;
    let client = call.client()?;
    let (path, _) = kind.list();
    // Only `acl binding-rule list` has the flag `-method`.
    let request = call.scoped(client.get(path)).query_some("authmethod", call.flags.given_text("method"));
    let all = request.json::<Value>().await;
    let all = all.map_err(failure(&format!("Failed to retrieve the {} list", kind.name())))?;
    format.print(call, all, order, text)
}

/// The result of [`select`], for a command that works on one existing object.
pub(super) struct Selected {
    pub(super) format: Format,
    pub(super) client: Client,
    pub(super) id: String,
    /// The path of the object in the HTTP API.
    pub(super) path: String,
}

/// Checks `-format`, creates the client, and resolves `-id` or `-name` to an object.
pub(super) async fn select(call: &Call, kind: Kind) -> Result<Selected, Output> {
    let format = Format::of(call)?;
    let client = call.client()?;
    let id = selected_id(call, &client, kind).await?;
    Ok(Selected { format, client, path: kind.path(&id), id })
}

/// Reads the object that `-id` or `-name` selects, and fails if it does not exist.
pub(super) async fn find(call: &Call, kind: Kind) -> Result<Value, Output> {
    let client = call.client()?;
    let id = selected_id(call, &client, kind).await?;
    let found = call.scoped(client.get(&kind.path(&id))).json_if_found().await;
    let found = found.map_err(failure(&format!("Error reading {} {id:?}", kind.name())))?;
    let key = if kind == Kind::AuthMethod { "name" } else { "ID" };
    found.ok_or_else(|| Output::failure(format!("{} not found with {key} {id:?}", kind.title())))
}

/// Deletes the object that `-id` or `-name` selects.
pub(super) async fn delete(call: &Call, kind: Kind) -> Result<Output, Output> {
    let client = call.client()?;
    let id = selected_id(call, &client, kind).await?;
    let request = call.scoped_to_datacenter(client.delete(&kind.path(&id)));
    request.send().await.map_err(failure(&format!("Error deleting {} {id:?}", kind.name())))?;
    Ok(Output::success(format!("{} {id:?} deleted successfully\n", kind.title())))
}

/// Creates or changes an object, and returns it as it is stored. `context` begins the text of a failure.
pub(super) async fn put(
    call: &Call,
    client: &Client,
    path: &str,
    body: &Value,
    context: &str,
) -> Result<Value, Output> {
    call.scoped_to_datacenter(client.put(path)).json_body(body).json().await.map_err(failure(context))
}
