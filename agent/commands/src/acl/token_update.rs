//! The command `acl token update`.

use serde_json::json;
use shared_api::acl::Token;
use shared_go::flags::{Flag, Kind};

use super::output::{FORMAT, Format, META, TOKEN, token_text};
use super::selection::{
    ACCESSOR_ID, Grants, Kind as Of, TOKEN_ID, given_id, given_or, links, merge_links, selected_id,
};
use super::{NODE_IDENTITY, POLICY_ID, POLICY_NAME, ROLE_ID, ROLE_NAME, SERVICE_IDENTITY, requests};
use crate::{Call, Command, Output, Target, failure};

pub(super) const UPDATE: Command = Command {
    path: "acl token update",
    synopsis: "Changes a token",
    arguments: "[options]",
    description: "  Replaces the policies, roles and identities of a token by the given ones. The\n  \
            -merge flags add them instead.",
    flags: &[
        Flag::new("description", Kind::String, "New description. The default is the present one."),
        FORMAT,
        ACCESSOR_ID,
        TOKEN_ID,
        Flag::new("merge-node-identities", Kind::Bool, "Keep the present node identities."),
        Flag::new("merge-policies", Kind::Bool, "Keep the present policies."),
        Flag::new("merge-roles", Kind::Bool, "Keep the present roles."),
        Flag::new("merge-service-identities", Kind::Bool, "Keep the present service identities."),
        META,
        NODE_IDENTITY,
        POLICY_ID,
        POLICY_NAME,
        ROLE_ID,
        ROLE_NAME,
        SERVICE_IDENTITY,
    ],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(update(call).await) }),
};

async fn update(call: &Call) -> Result<Output, Output> {
    if given_id(call).is_empty() {
        return Err(Output::failure("Cannot update a token without specifying the -id parameter"));
    }
    let format = Format::of(call)?;
    let client = call.client()?;
    let id = selected_id(call, &client, Of::Token).await?;
    let path = format!("/v1/acl/token/{id}");
    let token = call.scoped(client.get(&path)).json::<Token>().await;
    let Token { description, policies, roles, service_identities, node_identities, local, .. } =
        token.map_err(failure("Error when retrieving current token"))?;
    let kept = |flag: &str| call.flags.is_on(flag);
    let mut grants = Grants {
        policies: if kept("merge-policies") { policies } else { Vec::new() },
        service_identities: if kept("merge-service-identities") { service_identities } else { Vec::new() },
        node_identities: if kept("merge-node-identities") { node_identities } else { Vec::new() },
    };
    grants.merge(Grants::of(call, &client).await?);
    let mut roles = if kept("merge-roles") { roles } else { Vec::new() };
    merge_links(&mut roles, links(call, &client, Of::Role).await?);
    let mut body = grants.fields();
    body["Roles"] = json!(roles);
    body["Description"] = given_or(call, "description", description).into();
    body["Local"] = local.into();
    let token = requests::put(call, &client, &path, &body, &format!("Failed to update token {id}")).await?;
    format.print(call, token, &TOKEN, token_text)
}
