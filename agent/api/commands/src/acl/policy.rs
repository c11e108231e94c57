//! The commands `acl policy`.

use serde_json::{Value, json};
use shared_api::acl::Policy;
use shared_go::flags::{Flag, Kind};

use super::flags::{NO_MERGE, given_or, new_name, require_id_or_name};
use super::output::{FORMAT, Format, META, POLICY, policy_list, policy_text};
use super::requests::{self, Selected};
use super::selection::Kind as Of;
use crate::{Call, Command, Entry, Group, Output, Target, argument, failure};

pub(super) const GROUP: Group = Group {
    path: "acl policy",
    synopsis: "Manages policies",
    arguments: "[options] [args]",
    description: "  Manages policies: named sets of rules, which tokens and roles refer to.",
    commands: &[
        Entry::Command(&CREATE),
        Entry::Command(&DELETE),
        Entry::Command(&LIST),
        Entry::Command(&READ),
        Entry::Command(&UPDATE),
    ],
};

const ID: Flag = Flag::new("id", Kind::String, "ID of the policy, or its unique beginning.");
const NAME: Flag = Flag::new("name", Kind::String, "Name of the policy.");
const DESCRIPTION: Flag = Flag::new("description", Kind::String, "Description of the policy.");
const RULES: Flag = Flag::new("rules", Kind::String, "The rules, or @FILE, or - for standard input.");
const VALID_DATACENTER: Flag = Flag::new(
    "valid-datacenter",
    Kind::List,
    "Datacenter in which the policy is valid. Can be given several times. The default is all.",
);

const CREATE: Command = Command {
    path: "acl policy create",
    synopsis: "Creates a policy",
    arguments: "-name NAME [options]",
    description: "  Creates a policy:\n\n      \
            $ {program} acl policy create -name readers -rules @rules.hcl",
    flags: &[DESCRIPTION, FORMAT, META, NAME, RULES, VALID_DATACENTER],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(create(call).await) }),
};

const DELETE: Command = Command {
    path: "acl policy delete",
    synopsis: "Deletes a policy",
    arguments: "[options] -id POLICY",
    description: "  Deletes a policy. Tokens and roles that refer to it lose what it grants.",
    flags: &[ID, NAME],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(delete(call).await) }),
};

const LIST: Command = Command {
    path: "acl policy list",
    synopsis: "Lists policies",
    arguments: "[options]",
    description: "  Lists all policies without their rules.",
    flags: &[FORMAT, META],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(list(call).await) }),
};

const READ: Command = Command {
    path: "acl policy read",
    synopsis: "Shows a policy",
    arguments: "[options] -id POLICY",
    description: "  Shows a policy with its rules.",
    flags: &[FORMAT, ID, META, NAME],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(read(call).await) }),
};

const UPDATE: Command = Command {
    path: "acl policy update",
    synopsis: "Changes a policy",
    arguments: "[options]",
    description: "  Changes what is given and keeps the rest. With -id, -name is the new name.",
    flags: &[DESCRIPTION, FORMAT, ID, META, NAME, NO_MERGE, RULES, VALID_DATACENTER],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(update(call).await) }),
};

/// The text of `-rules`.
fn rules(call: &Call) -> Result<String, Output> {
    argument::load_text(call.flags.text("rules"), "Error loading rules")
}

async fn create(call: &Call) -> Result<Output, Output> {
    let name = new_name(call)?;
    let format = Format::of(call)?;
    let body = json!({
        "Name": name,
        "Description": call.flags.text("description"),
        "Rules": rules(call)?,
        "Datacenters": call.flags.list("valid-datacenter"),
    });
    let client = call.client()?;
    let policy = requests::put(call, &client, "/v1/acl/policy", &body, "Failed to create new policy").await?;
    format.print(call, policy, &POLICY, policy_text)
}

async fn list(call: &Call) -> Result<Output, Output> {
    requests::list(call, Of::Policy, &POLICY, policy_list).await
}

async fn delete(call: &Call) -> Result<Output, Output> {
    require_id_or_name(call)?;
    requests::delete(call, Of::Policy).await
}

async fn read(call: &Call) -> Result<Output, Output> {
    require_id_or_name(call)?;
    let Selected { format, client, id, path } = requests::select(call, Of::Policy).await?;
    let policy = call.scoped(client.get(&path)).json::<Value>().await;
    format.print(call, policy.map_err(failure(&format!("Error reading policy {id:?}")))?, &POLICY, policy_text)
}

async fn update(call: &Call) -> Result<Output, Output> {
    require_id_or_name(call)?;
    let Selected { format, client, id, path } = requests::select(call, Of::Policy).await?;
    let present = if call.flags.is_on("no-merge") {
        Policy::default()
    } else {
        let policy = call.scoped(client.get(&path)).json().await;
        policy.map_err(failure("Error when retrieving current policy"))?
    };
    let datacenters = match call.flags.list("valid-datacenter") {
        [] => present.datacenters,
        given => given.to_vec(),
    };
    let rules = if call.flags.is_given("rules") { rules(call)? } else { present.rules };
    let body = json!({
        "ID": id,
        "Name": given_or(call, "name", present.name),
        "Description": given_or(call, "description", present.description),
        "Rules": rules,
        "Datacenters": datacenters,
    });
    let policy = requests::put(call, &client, &path, &body, &format!("Error updating policy {id:?}")).await?;
    format.print(call, policy, &POLICY, policy_text)
}
