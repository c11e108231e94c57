//! The command `acl token update`.

use serde_json::json;
use shared_api::acl::Token;
use shared_go::flags::{Flag, Kind};

use super::flags::{
    ACCESSOR_ID, APPEND_TEMPLATED_POLICY, APPEND_TEMPLATED_POLICY_FILE, NODE_IDENTITY, POLICY_ID, POLICY_NAME,
    REPLACE_TEMPLATED_POLICY, REPLACE_TEMPLATED_POLICY_FILE, REPLACING, ROLE_ID, ROLE_NAME, SERVICE_IDENTITY, TOKEN_ID,
    VAR, given_or, has_any, require_for_update,
};
use super::output::{FORMAT, META, TOKEN, token_text};
use super::requests::{self, Selected};
use super::selection::{Grants, Kind as Of, given_id, links, merge_links};
use crate::{Call, Command, Output, Target, failure};

pub(super) const UPDATE: Command = Command {
    path: "acl token update",
    synopsis: "Changes a token",
    arguments: "[options]",
    description: "  Replaces the policies or the roles of a token by the given ones, and with\n  \
            them its identities. The -append flags add instead, and keep the rest.",
    flags: &[
        Flag::new("append-node-identity", Kind::List, "As -node-identity, in addition to the present ones."),
        Flag::new("append-policy-id", Kind::List, "As -policy-id, in addition to the present ones."),
        Flag::new("append-policy-name", Kind::List, "As -policy-name, in addition to the present ones."),
        Flag::new("append-role-id", Kind::List, "As -role-id, in addition to the present ones."),
        Flag::new("append-role-name", Kind::List, "As -role-name, in addition to the present ones."),
        Flag::new("append-service-identity", Kind::List, "As -service-identity, in addition to the present ones."),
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
        APPEND_TEMPLATED_POLICY,
        APPEND_TEMPLATED_POLICY_FILE,
        REPLACE_TEMPLATED_POLICY,
        REPLACE_TEMPLATED_POLICY_FILE,
        VAR,
    ],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(update(call).await) }),
};

/// For each kind of grant, the `-merge-…` flag that keeps the token's existing grants, and the flags that replace them.
const KINDS: [(&str, &[&str]); 4] = [
    ("merge-policies", &["policy-id", "policy-name"]),
    ("merge-roles", &["role-id", "role-name"]),
    ("merge-service-identities", &["service-identity"]),
    ("merge-node-identities", &["node-identity"]),
];

/// Whether the token keeps its grants of each of the [`KINDS`]. Consul: an update that replaces grants of any kind also
/// drops the token's identities, unless it appends grants or has the `-merge-…` flag for those identities.
fn kept(call: &Call) -> Result<[bool; 4], Output> {
    let appends = |flags: &[&str]| flags.iter().any(|flag| has_any(call, &[&format!("append-{flag}")]));
    if let Some((_, flags)) = KINDS.iter().find(|(_, flags)| appends(flags) && has_any(call, flags)) {
        return Err(Output::failure(format!("Cannot combine -{0} and -append-{0}: use one of them", flags[0])));
    }
    let keeps_identities =
        KINDS.iter().any(|(_, flags)| appends(flags)) || KINDS.iter().all(|(_, flags)| !has_any(call, flags));
    Ok(KINDS.map(|(merge, flags)| {
        let is_kept_unless_given = keeps_identities || matches!(merge, "merge-policies" | "merge-roles");
        call.flags.is_on(merge) || is_kept_unless_given && !has_any(call, flags)
    }))
}

async fn update(call: &Call) -> Result<Output, Output> {
    require_for_update(given_id(call), "accessor-id", "token")?;
    let Selected { format, client, id, path } = requests::select(call, Of::Token).await?;
    let token = call.scoped(client.get(&path)).json::<Token>().await;
    let Token { description, policies, roles, service_identities, node_identities, templated_policies, local, .. } =
        token.map_err(failure("Error when retrieving current token"))?;
    let [keeps_policies, keeps_roles, keeps_services, keeps_nodes] = kept(call)?;
    let mut grants = Grants {
        policies: if keeps_policies { policies } else { Vec::new() },
        service_identities: if keeps_services { service_identities } else { Vec::new() },
        node_identities: if keeps_nodes { node_identities } else { Vec::new() },
        templated_policies: if has_any(call, &REPLACING) { Vec::new() } else { templated_policies },
    };
    grants.merge(Grants::of(call, &client).await?);
    let mut roles = if keeps_roles { roles } else { Vec::new() };
    merge_links(&mut roles, links(call, &client, Of::Role).await?);
    let mut body = grants.fields();
    body["Roles"] = json!(roles);
    body["Description"] = given_or(call, "description", description).into();
    body["Local"] = local.into();
    let token = requests::put(call, &client, &path, &body, &format!("Failed to update token {id}")).await?;
    format.print(call, token, &TOKEN, token_text)
}
