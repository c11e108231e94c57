//! The requests that are alike for tokens, policies and roles.

use serde_json::Value;
use shared_api::acl::{PolicyStub, Role, Token};
use shared_client::Client;

use super::output::{self, Format};
use super::selection::{Kind, selected_id};
use crate::{Call, Output, failure};

/// Prints all objects of a kind.
pub(super) async fn list(call: &Call, kind: Kind) -> Result<Output, Output> {
    let format = Format::of(call)?;
    let client = call.client()?;
    let (path, _) = kind.list();
    let all = call.scoped(client.get(path)).json::<Value>().await;
    let all = all.map_err(failure(&format!("Failed to retrieve the {} list", kind.name())))?;
    match kind {
        Kind::Token => format.print::<Vec<Token>>(call, all, &output::LISTED_TOKEN, output::token_list),
        Kind::Policy => format.print::<Vec<PolicyStub>>(call, all, &output::POLICY, output::policy_list),
        Kind::Role => format.print::<Vec<Role>>(call, all, &output::ROLE, output::role_list),
    }
}

/// Deletes the object that `-id` or `-name` selects.
pub(super) async fn delete(call: &Call, kind: Kind) -> Result<Output, Output> {
    let client = call.client()?;
    let id = selected_id(call, &client, kind).await?;
    let request = call.scoped_to_datacenter(client.delete(&format!("/v1/acl/{}/{id}", kind.name())));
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
