//! Writes and deletes tokens and policies.
//!
//! Consul has no check-and-set for them. A consistent read just before the write finds all changes but those of the
//! moment between the two requests.

use console_ui::job::NewSecret;
use console_ui::subjects::access::actions::write_token::TokenDraft;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use shared_api::acl::Policy;
use shared_client::Client;
use shared_cluster::dependents::AclObject;
use shared_i18n::t;

use super::{CHANGE_TIMEOUT, JobError};

#[derive(Deserialize)]
struct CreatedToken {
    #[serde(rename = "AccessorID")]
    accessor: String,
    #[serde(rename = "SecretID")]
    secret: NewSecret,
}

async fn read<T: DeserializeOwned>(client: &Client, path: &str) -> Result<T, JobError> {
    Ok(client.get(path).query("consistent", "").within(CHANGE_TIMEOUT).json().await?)
}

pub(super) async fn read_policy(client: &Client, id: &str) -> Result<Policy, JobError> {
    read(client, &format!("/v1/acl/policy/{id}")).await
}

pub(super) async fn write_policy(client: &Client, policy: &Policy) -> Result<String, JobError> {
    let Policy { id, name, description, rules, datacenters, .. } = policy;
    if !id.is_empty() && read_policy(client, id).await?.modify_index != policy.modify_index {
        return Err(JobError::Refused(t!("not written: somebody else has changed the policy meanwhile").to_owned()));
    }
    let path = if id.is_empty() { "/v1/acl/policy".to_owned() } else { format!("/v1/acl/policy/{id}") };
    let body = json!({ "Name": name, "Description": description, "Rules": rules, "Datacenters": datacenters });
    client.put(&path).json_body(&body).within(CHANGE_TIMEOUT).send().await?;
    Ok(t!("the policy {name} is written", name))
}

pub(super) async fn create_token(client: &Client, draft: &TokenDraft) -> Result<(String, NewSecret), JobError> {
    let request = client.put("/v1/acl/token").json_body(draft).within(CHANGE_TIMEOUT);
    let CreatedToken { accessor, secret } = request.json().await?;
    Ok((t!("created, with accessor {accessor}", accessor), secret))
}

/// Keeps the fields that the draft lacks, also those of later versions.
pub(super) async fn edit_token(
    client: &Client,
    accessor: &str,
    index: u64,
    draft: &TokenDraft,
) -> Result<String, JobError> {
    let path = format!("/v1/acl/token/{accessor}");
    let mut token: Map<String, Value> = read(client, &path).await?;
    if token.get("ModifyIndex") != Some(&json!(index)) {
        let text = t!("not written: somebody else has changed the token meanwhile; open it again from the list");
        return Err(JobError::Refused(text.to_owned()));
    }
    token.remove("SecretID");
    if let Value::Object(fields) = json!(draft) {
        token.extend(fields);
    }
    client.put(&path).json_body(&token).within(CHANGE_TIMEOUT).send().await?;
    Ok(t!("the token is written").to_owned())
}

pub(super) async fn delete(client: &Client, object: &AclObject) -> Result<&'static str, JobError> {
    let path = match object {
        AclObject::Token(accessor) => format!("/v1/acl/token/{accessor}"),
        AclObject::Policy(id) => format!("/v1/acl/policy/{id}"),
        AclObject::Role(id) => format!("/v1/acl/role/{id}"),
    };
    client.delete(&path).within(CHANGE_TIMEOUT).send().await?;
    Ok(t!("deleted"))
}
