//! The commands `acl role`.

use serde_json::Value;
use shared_api::acl::Role;
use shared_go::flags::{Flag, Kind};

use super::flags::{
    APPEND_TEMPLATED_POLICY, APPEND_TEMPLATED_POLICY_FILE, NO_MERGE, NODE_IDENTITY, POLICY_ID, POLICY_NAME,
    REPLACE_TEMPLATED_POLICY, REPLACE_TEMPLATED_POLICY_FILE, REPLACING, SERVICE_IDENTITY, TEMPLATED_POLICY,
    TEMPLATED_POLICY_FILE, VAR, given_or, has_any, new_name, require_for_update, require_id_or_name,
};
use super::output::{FORMAT, Format, META, ROLE, role_list, role_text};
use super::requests::{self, Selected};
use super::selection::{Grants, Kind as Of, selected_id};
use crate::{Call, Command, Entry, Group, Output, Target, failure};

pub(super) const GROUP: Group = Group {
    path: "acl role",
    synopsis: "Manages roles",
    arguments: "[options] [args]",
    description: "  Manages roles: policies and identities under one name, for several tokens.",
    commands: &[
        Entry::Command(&CREATE),
        Entry::Command(&DELETE),
        Entry::Command(&LIST),
        Entry::Command(&READ),
        Entry::Command(&UPDATE),
    ],
};

const ID: Flag = Flag::new("id", Kind::String, "ID of the role, or its unique beginning.");
const NAME: Flag = Flag::new("name", Kind::String, "Name of the role.");
const DESCRIPTION: Flag = Flag::new("description", Kind::String, "Description of the role.");

const CREATE: Command = Command {
    path: "acl role create",
    synopsis: "Creates a role",
    arguments: "-name NAME [options]",
    description: "  Creates a role. It needs at least one policy or identity:\n\n      \
            $ {program} acl role create -name web -policy-name readers",
    flags: &[
        DESCRIPTION,
        FORMAT,
        META,
        NAME,
        NODE_IDENTITY,
        POLICY_ID,
        POLICY_NAME,
        SERVICE_IDENTITY,
        TEMPLATED_POLICY,
        TEMPLATED_POLICY_FILE,
        VAR,
    ],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(create(call).await) }),
};

const DELETE: Command = Command {
    path: "acl role delete",
    synopsis: "Deletes a role",
    arguments: "[options] -id ROLE",
    description: "  Deletes a role. Tokens that refer to it lose what it grants.",
    flags: &[ID, NAME],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(delete(call).await) }),
};

const LIST: Command = Command {
    path: "acl role list",
    synopsis: "Lists roles",
    arguments: "[options]",
    description: "  Lists all roles.",
    flags: &[FORMAT, META],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(list(call).await) }),
};

const READ: Command = Command {
    path: "acl role read",
    synopsis: "Shows a role",
    arguments: "[options] -id ROLE",
    description: "  Shows a role.",
    flags: &[FORMAT, ID, META, NAME],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(read(call).await) }),
};

const UPDATE: Command = Command {
    path: "acl role update",
    synopsis: "Changes a role",
    arguments: "-id ROLE [options]",
    description: "  Changes what is given, adds policies and identities, and keeps the rest.",
    flags: &[
        DESCRIPTION,
        FORMAT,
        ID,
        META,
        Flag::new("name", Kind::String, "New name of the role."),
        NO_MERGE,
        NODE_IDENTITY,
        POLICY_ID,
        POLICY_NAME,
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

async fn create(call: &Call) -> Result<Output, Output> {
    let name = new_name(call)?;
    if !has_any(
        call,
        &["policy-name", "policy-id", "service-identity", "node-identity", "templated-policy", "templated-policy-file"],
    ) {
        return Err(Output::failure(
            "Cannot create a role without specifying -policy-name, -policy-id, -service-identity, or -node-identity at \
             least once",
        ));
    }
    let format = Format::of(call)?;
    let client = call.client()?;
    let mut body = Grants::of(call, &client).await?.fields();
    body["Name"] = name.into();
    body["Description"] = call.flags.text("description").into();
    let role = requests::put(call, &client, "/v1/acl/role", &body, "Failed to create new role").await?;
    format.print(call, role, &ROLE, role_text)
}

async fn list(call: &Call) -> Result<Output, Output> {
    requests::list(call, Of::Role, &ROLE, role_list).await
}

async fn delete(call: &Call) -> Result<Output, Output> {
    if call.flags.text("id").is_empty() && call.flags.text("name").is_empty() {
        return Err(Output::failure("Must specify the -id or -name parameters"));
    }
    requests::delete(call, Of::Role).await
}

async fn read(call: &Call) -> Result<Output, Output> {
    require_id_or_name(call)?;
    let name = call.flags.text("name");
    let format = Format::of(call)?;
    let client = call.client()?;
    let (path, what) = match call.flags.text("id") {
        "" => (format!("/v1/acl/role/name/{name}"), format!("name {name:?}")),
        _ => {
            let id = selected_id(call, &client, Of::Role).await?;
            (format!("/v1/acl/role/{id}"), format!("ID {id:?}"))
        }
    };
    let role = call.scoped(client.get(&path)).json_if_found::<Value>().await;
    match role.map_err(failure(&format!("Error reading role with {what}")))? {
        Some(role) => format.print(call, role, &ROLE, role_text),
        None => Err(Output::failure(format!("Role not found with {what}"))),
    }
}

async fn update(call: &Call) -> Result<Output, Output> {
    require_for_update(call.flags.text("id"), "id", "role")?;
    let Selected { format, client, id, path } = requests::select(call, Of::Role).await?;
    let role = if call.flags.is_on("no-merge") {
        Role::default()
    } else {
        let role = call.scoped(client.get(&path)).json_if_found().await;
        let role: Option<Role> = role.map_err(failure("Error when retrieving current role"))?;
        role.ok_or_else(|| Output::failure(format!("Role not found with ID {id:?}")))?
    };
    let Role { name, description, policies, service_identities, node_identities, templated_policies, .. } = role;
    let templated_policies = if has_any(call, &REPLACING) { Vec::new() } else { templated_policies };
    let mut grants = Grants { policies, service_identities, node_identities, templated_policies };
    grants.merge(Grants::of(call, &client).await?);
    let mut body = grants.fields();
    body["Name"] = given_or(call, "name", name).into();
    body["Description"] = given_or(call, "description", description).into();
    let role = requests::put(call, &client, &path, &body, &format!("Error updating role {id:?}")).await?;
    format.print(call, role, &ROLE, role_text)
}
