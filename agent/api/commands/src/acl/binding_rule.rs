//! The commands `acl binding-rule`.

use serde_json::{Value, json};
use shared_api::acl::TemplateVariables;
use shared_api::login::BindingRule;
use shared_go::flags::{Flag, Kind};

use super::flags::{NO_MERGE, given_or, require};
use super::output::{BINDING_RULE, FORMAT, Format, Lines, META};
use super::requests;
use super::selection::Kind as Of;
use crate::{Call, Command, Entry, Group, Output, Target};

pub(super) const GROUP: Group = Group {
    path: "acl binding-rule",
    synopsis: "Manages binding rules",
    arguments: "[options] [args]",
    description: "  Manages binding rules, which decide what the token of a login may do.",
    commands: &[
        Entry::Command(&CREATE),
        Entry::Command(&DELETE),
        Entry::Command(&LIST),
        Entry::Command(&READ),
        Entry::Command(&UPDATE),
    ],
};

const ID: Flag = Flag::new("id", Kind::String, "ID of the binding rule, or its unique beginning.");
const METHOD: Flag = Flag::new("method", Kind::String, "Name of the auth method.");
const BIND_NAME: Flag =
    Flag::new("bind-name", Kind::String, "Name of what is granted. May have claims: ${value.NAME}.");
const BIND_TYPE: Flag =
    Flag::new("bind-type", Kind::String, "What is granted: service, node, role, policy or templated-policy.")
        .default("service");
const BIND_VARS: Flag =
    Flag::new("bind-vars", Kind::List, "Variable of a templated policy: name=VALUE. May have claims.");
const DESCRIPTION: Flag = Flag::new("description", Kind::String, "Description of the binding rule.");
const SELECTOR: Flag =
    Flag::new("selector", Kind::String, "Expression that selects logins by their claims. The default is all.");

const CREATE: Command = Command {
    path: "acl binding-rule create",
    synopsis: "Creates a binding rule",
    arguments: "-method NAME [options]",
    description: "  Creates a binding rule:\n\n      \
            $ {program} acl binding-rule create -method nomad \\\n          \
            -selector '\"nomad_service\" in value' \\\n          \
            -bind-name '${value.nomad_service}'",
    flags: &[BIND_NAME, BIND_TYPE, BIND_VARS, DESCRIPTION, FORMAT, META, METHOD, SELECTOR],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(create(call).await) }),
};

const DELETE: Command = Command {
    path: "acl binding-rule delete",
    synopsis: "Deletes a binding rule",
    arguments: "-id ID [options]",
    description: "  Deletes a binding rule. The tokens of earlier logins keep what it has granted.",
    flags: &[ID],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(delete(call).await) }),
};

const LIST: Command = Command {
    path: "acl binding-rule list",
    synopsis: "Lists binding rules",
    arguments: "[options]",
    description: "  Lists all binding rules, or those of one auth method.",
    flags: &[FORMAT, META, METHOD],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(list(call).await) }),
};

const READ: Command = Command {
    path: "acl binding-rule read",
    synopsis: "Shows a binding rule",
    arguments: "-id ID [options]",
    description: "  Shows a binding rule.",
    flags: &[FORMAT, ID, META],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(read(call).await) }),
};

const UPDATE: Command = Command {
    path: "acl binding-rule update",
    synopsis: "Changes a binding rule",
    arguments: "-id ID [options]",
    description: "  Changes what is given, and keeps the rest.",
    flags: &[BIND_NAME, BIND_TYPE, BIND_VARS, DESCRIPTION, FORMAT, ID, META, NO_MERGE, SELECTOR],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(update(call).await) }),
};

async fn find(call: &Call) -> Result<Value, Output> {
    require(call.flags.text("id"), "id")?;
    requests::find(call, Of::BindingRule).await
}

/// Applies the command's flags to the binding rule `old`, and sends the result to the agent.
async fn save(call: &Call, old: BindingRule, context: &str) -> Result<Output, Output> {
    let format = Format::of(call)?;
    let bind_vars = match call.flags.list("bind-vars") {
        [] if call.flags.given_text("bind-type").is_some_and(|kind| kind != "templated-policy") => None,
        [] => old.bind_vars,
        given => Some(TemplateVariables { name: super::template::variable(given, '=', "bind-vars")? }),
    };
    let keeps_type = call.flags.given_text("bind-type").is_none() && !old.bind_type.is_empty();
    let rule = BindingRule {
        description: given_or(call, "description", old.description),
        // `-selector ""` clears the selector, so an empty value counts as given here.
        selector: call.flags.given_text("selector").map_or(old.selector, str::to_owned),
        bind_type: if keeps_type { old.bind_type } else { call.required("bind-type")?.to_owned() },
        bind_name: if old.bind_name.is_empty() {
            call.required("bind-name")?.to_owned()
        } else {
            given_or(call, "bind-name", old.bind_name)
        },
        bind_vars,
        ..old
    };
    let path = format!("/v1/acl/binding-rule/{}", rule.id);
    let saved = requests::put(call, &call.client()?, path.trim_end_matches('/'), &json!(rule), context).await?;
    format.print(call, saved, &BINDING_RULE, text)
}

async fn create(call: &Call) -> Result<Output, Output> {
    let rule = BindingRule { auth_method: call.required("method")?.to_owned(), ..BindingRule::default() };
    save(call, rule, "Failed to create new binding rule").await
}

async fn update(call: &Call) -> Result<Output, Output> {
    let old: BindingRule = serde_json::from_value(find(call).await?).map_err(Output::from_error)?;
    let context = format!("Error updating binding rule {:?}", old.id);
    if call.flags.is_on("no-merge") {
        save(call, BindingRule { id: old.id, auth_method: old.auth_method, ..BindingRule::default() }, &context).await
    } else {
        save(call, old, &context).await
    }
}

async fn read(call: &Call) -> Result<Output, Output> {
    Format::of(call)?.print(call, find(call).await?, &BINDING_RULE, text)
}

async fn list(call: &Call) -> Result<Output, Output> {
    requests::list::<Vec<BindingRule>>(call, Of::BindingRule, &BINDING_RULE, |all, has_meta| {
        all.iter().map(|rule| format!("{}:\n{}", rule.id, lines(Lines::new("   ", 14), rule, has_meta))).collect()
    })
    .await
}

async fn delete(call: &Call) -> Result<Output, Output> {
    require(call.flags.text("id"), "id")?;
    requests::delete(call, Of::BindingRule).await
}

fn text(rule: &BindingRule, has_meta: bool) -> String {
    let mut first = Lines::new("", 14);
    first.add("ID:", &rule.id);
    lines(first, rule, has_meta)
}

fn lines(mut lines: Lines, rule: &BindingRule, has_meta: bool) -> String {
    lines.add("AuthMethod:", &rule.auth_method);
    lines.add("Description:", &rule.description);
    lines.add("BindType:", &rule.bind_type);
    lines.add("BindName:", &rule.bind_name);
    lines.list("BindVars", rule.bind_vars.as_slice(), |variables| format!("- Name: {}", variables.name));
    lines.add("Selector:", &rule.selector);
    if has_meta {
        lines.indexes(rule.create_index, rule.modify_index);
    }
    lines.text
}
