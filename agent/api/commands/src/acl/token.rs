//! The commands `acl token`, without `update`.

use serde_json::{Value, json};
use shared_go::flags::{Flag, Kind};

use super::flags::{
    ACCESSOR_ID, NODE_IDENTITY, POLICY_ID, POLICY_NAME, ROLE_ID, ROLE_NAME, SERVICE_IDENTITY, TEMPLATED_POLICY,
    TEMPLATED_POLICY_FILE, TOKEN_ID, VAR, has_any, require, require_for_update,
};
use super::output::{FORMAT, Format, LISTED_TOKEN, META, TOKEN, expanded_text, token_list, token_text};
use super::requests::{self, Selected};
use super::selection::{Grants, Kind as Of, given_id, links, selected_id};
use super::token_update::UPDATE;
use crate::{Call, Command, Entry, Group, Output, Target, failure};

pub(super) const GROUP: Group = Group {
    path: "acl token",
    synopsis: "Manages tokens",
    arguments: "[options] [args]",
    description: "  Manages tokens. The accessor ID names a token; the secret ID is what its owner\n  sends.",
    commands: &[
        Entry::Command(&CLONE),
        Entry::Command(&CREATE),
        Entry::Command(&DELETE),
        Entry::Command(&LIST),
        Entry::Command(&READ),
        Entry::Command(&UPDATE),
    ],
};

const CLONE: Command = Command {
    path: "acl token clone",
    synopsis: "Copies a token",
    arguments: "[options]",
    description: "  Creates a token that may do the same as another one.",
    flags: &[Flag::new("description", Kind::String, "Description of the new token."), FORMAT, ACCESSOR_ID, TOKEN_ID],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(clone(call).await) }),
};

const CREATE: Command = Command {
    path: "acl token create",
    synopsis: "Creates a token",
    arguments: "[options]",
    description: "  Creates a token. It needs at least one policy, role or identity:\n\n      \
            $ {program} acl token create -description \"web servers\" \\\n          \
            -policy-name readers -service-identity web",
    flags: &[
        Flag::new("accessor", Kind::String, "Accessor ID, a UUID. The default is a random one."),
        Flag::new("description", Kind::String, "Description of the token."),
        Flag::new("expires-ttl", Kind::Duration, "How long the token is valid, at least 1m. The default is forever."),
        FORMAT,
        Flag::new("local", Kind::Bool, "Make the token valid in this datacenter only."),
        META,
        NODE_IDENTITY,
        POLICY_ID,
        POLICY_NAME,
        ROLE_ID,
        ROLE_NAME,
        Flag::new("secret", Kind::String, "Secret ID, a UUID. The default is a random one."),
        SERVICE_IDENTITY,
        TEMPLATED_POLICY,
        TEMPLATED_POLICY_FILE,
        VAR,
    ],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(create(call).await) }),
};

const DELETE: Command = Command {
    path: "acl token delete",
    synopsis: "Deletes a token",
    arguments: "[options] -accessor-id TOKEN",
    description: "  Deletes a token. Agents may accept it for another 30 seconds (acl.token_ttl).",
    flags: &[ACCESSOR_ID, TOKEN_ID],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(delete(call).await) }),
};

const LIST: Command = Command {
    path: "acl token list",
    synopsis: "Lists tokens",
    arguments: "[options]",
    description: "  Lists all tokens. Their secrets are hidden without acl:write.",
    flags: &[FORMAT, META],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(list(call).await) }),
};

const READ: Command = Command {
    path: "acl token read",
    synopsis: "Shows a token",
    arguments: "[options] -accessor-id TOKEN",
    description: "  Shows a token with its secret.",
    flags: &[
        Flag::new("expanded", Kind::Bool, "Also show its roles, and the rules of all its policies."),
        FORMAT,
        ACCESSOR_ID,
        TOKEN_ID,
        META,
        Flag::new("self", Kind::Bool, "Show the token that the command sends. Needs no permission."),
    ],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(read(call).await) }),
};

async fn create(call: &Call) -> Result<Output, Output> {
    let contents = ["policy-name", "policy-id", "role-name", "role-id", "service-identity", "node-identity"];
    if !has_any(call, &contents) && !has_any(call, &["templated-policy", "templated-policy-file"]) {
        let names = contents[..5].iter().map(|name| format!("-{name}")).collect::<Vec<_>>().join(", ");
        let text = format!("Cannot create a token without specifying {names}, or -node-identity at least once");
        return Err(Output::failure(text));
    }
    let format = Format::of(call)?;
    let client = call.client()?;
    let mut body = Grants::of(call, &client).await?.fields();
    body["Roles"] = json!(links(call, &client, Of::Role).await?);
    body["Description"] = call.flags.text("description").into();
    body["AccessorID"] = call.flags.text("accessor").into();
    body["SecretID"] = call.flags.text("secret").into();
    body["Local"] = call.flags.is_on("local").into();
    if let Some(ttl) = call.flags.given_text("expires-ttl") {
        body["ExpirationTTL"] = ttl.into();
    }
    let token = requests::put(call, &client, "/v1/acl/token", &body, "Failed to create new token").await?;
    format.print(call, token, &TOKEN, token_text)
}

async fn clone(call: &Call) -> Result<Output, Output> {
    require_for_update(given_id(call), "accessor-id", "token")?;
    let Selected { format, client, path, .. } = requests::select(call, Of::Token).await?;
    let body = json!({ "Description": call.flags.text("description") });
    let token = requests::put(call, &client, &format!("{path}/clone"), &body, "Error cloning token").await?;
    format.print(call, token, &TOKEN, token_text)
}

async fn list(call: &Call) -> Result<Output, Output> {
    requests::list(call, Of::Token, &LISTED_TOKEN, token_list).await
}

async fn delete(call: &Call) -> Result<Output, Output> {
    require(given_id(call), "accessor-id")?;
    requests::delete(call, Of::Token).await
}

async fn read(call: &Call) -> Result<Output, Output> {
    let is_self = call.flags.is_on("self");
    if !is_self {
        require(given_id(call), "accessor-id")?;
    }
    let format = Format::of(call)?;
    let client = call.client()?;
    let (path, context) = if is_self {
        ("/v1/acl/token/self".to_owned(), "Error reading token".to_owned())
    } else {
        let id = selected_id(call, &client, Of::Token).await?;
        (format!("/v1/acl/token/{id}"), format!("Error reading token {id:?}"))
    };
    let token = call.scoped(client.get(&path)).json::<Value>().await.map_err(failure(&context))?;
    if call.flags.is_on("expanded") {
        let request = client.get(&format!("/v1/acl/token/{}", token["AccessorID"].as_str().unwrap_or_default()));
        let token = call.scoped(request).query("expanded", true).json().await.map_err(failure(&context))?;
        return format.print(call, token, &TOKEN, expanded_text);
    }
    format.print(call, token, &TOKEN, token_text)
}
