//! The requests that are alike for tokens, policies and roles.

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
    let all = call.scoped(client.get(path)).json::<Value>().await;
    let all = all.map_err(failure(&format!("Failed to retrieve the {} list", kind.name())))?;
    format.print(call, all, order, text)
}

/// Deletes the object that `-id` or `-name` selects.
pub(super) async fn delete(call: &Call, kind: Kind) -> Result<Output, Output> {
    let client = call.client()?;
    let id = selected_id(call, &client, kind).await?;
    let request = call.scoped_to_datacenter(client.delete(&format!("/v1/acl/{}/{id}", kind.name().replace(' ', "-"))));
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
