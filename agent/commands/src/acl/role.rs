//! The commands `acl role`.

use serde_json::Value;
use shared_api::acl::Role;
use shared_go::flags::{Flag, Kind};

use super::output::{FORMAT, Format, META, ROLE, role_list, role_text};
use super::selection::{
    Grants, Kind as Of, complete_id, has_any, merge_links, merge_nodes, merge_services, selected_id,
};
use super::{NODE_IDENTITY, POLICY_ID, POLICY_NAME, SERVICE_IDENTITY};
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
    flags: &[DESCRIPTION, FORMAT, META, NAME, NODE_IDENTITY, POLICY_ID, POLICY_NAME, SERVICE_IDENTITY],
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
        Flag::new("no-merge", Kind::Bool, "Remove what is not given."),
        NODE_IDENTITY,
        POLICY_ID,
        POLICY_NAME,
        SERVICE_IDENTITY,
    ],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(update(call).await) }),
};

async fn create(call: &Call) -> Result<Output, Output> {
    let name = call.flags.text("name");
    if name.is_empty() {
        return Err(Output::failure(format!("Missing require '-name' flag\n{}", call.help())));
    }
    if !has_any(call, &["policy-name", "policy-id", "service-identity", "node-identity"]) {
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
    let request = call.scoped_to_datacenter(client.put("/v1/acl/role")).json_body(&body);
    let role = request.json::<Value>().await.map_err(failure("Failed to create new role"))?;
    format.print(call, role, &ROLE, role_text)
}

async fn delete(call: &Call) -> Result<Output, Output> {
    if call.flags.text("id").is_empty() && call.flags.text("name").is_empty() {
        return Err(Output::failure("Must specify the -id or -name parameters"));
    }
    let client = call.client()?;
    let id = selected_id(call, &client, Of::Role).await?;
    let request = call.scoped_to_datacenter(client.delete(&format!("/v1/acl/role/{id}")));
    request.send().await.map_err(failure(&format!("Error deleting role {id:?}")))?;
    Ok(Output::success(format!("Role {id:?} deleted successfully\n")))
}

async fn list(call: &Call) -> Result<Output, Output> {
    let format = Format::of(call)?;
    let client = call.client()?;
    let request = call.scoped(client.get("/v1/acl/roles"));
    let roles = request.json::<Value>().await.map_err(failure("Failed to retrieve the role list"))?;
    format.print::<Vec<Role>>(call, roles, &ROLE, role_list)
}

async fn read(call: &Call) -> Result<Output, Output> {
    let (start, name) = (call.flags.text("id"), call.flags.text("name"));
    if start.is_empty() && name.is_empty() {
        return Err(Output::failure("Must specify either the -id or -name parameters"));
    }
    let format = Format::of(call)?;
    let client = call.client()?;
    let (path, what) = match start {
        "" => (format!("/v1/acl/role/name/{name}"), format!("name {name:?}")),
        start => {
            let id = role_id(call, &client, start).await?;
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
    if call.flags.text("id").is_empty() {
        return Err(Output::failure("Cannot update a role without specifying the -id parameter"));
    }
    let format = Format::of(call)?;
    let client = call.client()?;
    let id = role_id(call, &client, call.flags.text("id")).await?;
    let path = format!("/v1/acl/role/{id}");
    let mut role = match call.flags.is_on("no-merge") {
        true => Role::default(),
        false => {
            let role = call.scoped(client.get(&path)).json_if_found().await;
            let role: Option<Role> = role.map_err(failure("Error when retrieving current role"))?;
            role.ok_or_else(|| Output::failure(format!("Role not found with ID {id:?}")))?
        }
    };
    let given = Grants::of(call, &client).await?;
    merge_links(&mut role.policies, given.policies);
    merge_services(&mut role.service_identities, given.service_identities);
    merge_nodes(&mut role.node_identities, given.node_identities);
    let Role { name, description, policies, service_identities, node_identities, .. } = role;
    let text = |flag: &str, present: String| match call.flags.text(flag) {
        "" => present,
        given => given.to_owned(),
    };
    let mut body = Grants { policies, service_identities, node_identities }.fields();
    body["Name"] = text("name", name).into();
    body["Description"] = text("description", description).into();
    let request = call.scoped_to_datacenter(client.put(&path)).json_body(&body);
    let role = request.json::<Value>().await.map_err(failure(&format!("Error updating role {id:?}")))?;
    format.print(call, role, &ROLE, role_text)
}

async fn role_id(call: &Call, client: &shared_client::Client, start: &str) -> Result<String, Output> {
    let id = complete_id(call, client, Of::Role, start).await;
    id.map_err(|error| Output::failure(format!("Error determining role ID: {error}")))
}
