//! The commands `acl templated-policy`, and the flags that give a token or role templated policies.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use shared_api::acl::{PolicyTemplate, TemplateVariables, TemplatedPolicy};
use shared_go::flags::{Flag, Kind};
use shared_go::json;

use super::flags::VAR;
use super::output::{FORMAT, Format, Lines, POLICY, policy_text};
use crate::{Call, Command, Entry, Group, Output, Target, argument, failure};

pub(super) const GROUP: Group = Group {
    path: "acl templated-policy",
    synopsis: "Shows the templates of policies",
    arguments: "[options] [args]",
    description: "  Shows the built-in templates. Tokens and roles get one by -templated-policy.",
    commands: &[Entry::Command(&LIST), Entry::Command(&PREVIEW), Entry::Command(&READ)],
};

const NAME: Flag = Flag::new("name", Kind::String, "Name of the template, such as builtin/node.");

const LIST: Command = Command {
    path: "acl templated-policy list",
    synopsis: "Lists the templates",
    arguments: "[options]",
    description: "  Lists the names of the templates.",
    flags: &[FORMAT],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(list(call).await) }),
};

const PREVIEW: Command = Command {
    path: "acl templated-policy preview",
    synopsis: "Shows the policy that a template makes",
    arguments: "-name NAME [options]",
    description: "  Shows the policy that a template makes of its variable:\n\n      \
            $ {program} acl templated-policy preview -name builtin/node -var name:web-1",
    flags: &[Flag::new("file", Kind::String, "File with one templated policy, instead of -name."), FORMAT, NAME, VAR],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(preview(call).await) }),
};

const READ: Command = Command {
    path: "acl templated-policy read",
    synopsis: "Shows a template",
    arguments: "-name NAME [options]",
    description: "  Shows a template and its variables.",
    flags: &[FORMAT, Flag::new("meta", Kind::Bool, "Also show its schema and rules."), NAME],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(read(call).await) }),
};

fn print_json(value: &impl serde::Serialize) -> Result<Output, Output> {
    json::encode(value, true).map(Output::success).map_err(Output::from_error)
}

async fn list(call: &Call) -> Result<Output, Output> {
    let format = Format::of(call)?;
    let client = call.client()?;
    let all = call.scoped(client.get("/v1/acl/templated-policies")).json::<BTreeMap<String, PolicyTemplate>>().await;
    let all = all.map_err(failure("Failed to retrieve the templated policies list"))?;
    if format == Format::Json {
        print_json(&all)
    } else {
        Ok(Output::success(all.keys().map(|name| format!("{name}\n")).collect::<String>()))
    }
}

async fn read(call: &Call) -> Result<Output, Output> {
    let format = Format::of(call)?;
    let name = call.required("name")?;
    let client = call.client()?;
    let found =
        call.scoped(client.get(&format!("/v1/acl/templated-policy/name/{name}"))).json::<PolicyTemplate>().await;
    let template = found.map_err(failure(&format!("Error reading templated policy {name:?}")))?;
    if format == Format::Json {
        return print_json(&template);
    }
    let mut lines = Lines::new("", 17);
    lines.add("Name:", &template.template_name);
    lines.add("Description:", &template.description);
    lines.add("Input variables:", if template.schema.is_empty() { "None" } else { "name, which is required" });
    if call.flags.is_on("meta") {
        if !template.schema.is_empty() {
            lines.text += &format!("Schema:\n{}\n\n", template.schema);
        }
        lines.text += &format!("Raw Template:\n{}", template.template);
    }
    Ok(Output::success(lines.text))
}

async fn preview(call: &Call) -> Result<Output, Output> {
    let format = Format::of(call)?;
    let [policy] = &from_flags(call, "name", "file")?[..] else {
        return Err(Output::failure("Specify one templated policy, by -name or -file"));
    };
    let name = &policy.template_name;
    let client = call.client()?;
    let body = json!({"Name": policy.name()});
    let request =
        call.scoped_to_datacenter(client.post(&format!("/v1/acl/templated-policy/preview/{name}"))).json_body(&body);
    format.print(
        call,
        request.json().await.map_err(failure("Failed to generate the templated policy preview"))?,
        &POLICY,
        policy_text,
    )
}

/// Parses the variables of a templated policy, and returns the value of `name`, the only variable that exists. Returns
/// an empty string if no variable is given.
pub(super) fn variable(given: &[String], separator: char, flag: &str) -> Result<String, Output> {
    match given.iter().map(|text| text.split_once(separator)).collect::<Vec<_>>()[..] {
        [] => Ok(String::new()),
        [Some((key, value))] if key.eq_ignore_ascii_case("name") => Ok(value.to_owned()),
        _ => Err(Output::failure(format!("Malformed -{flag} argument: give it once, as name{separator}VALUE"))),
    }
}

/// The templated policies of the flags `PREFIXtemplated-policy`, `-var` and `PREFIXtemplated-policy-file`.
pub(super) fn given(call: &Call, prefix: &str) -> Result<Vec<TemplatedPolicy>, Output> {
    from_flags(call, &format!("{prefix}templated-policy"), &format!("{prefix}templated-policy-file"))
}

fn from_flags(call: &Call, name_flag: &str, file_flag: &str) -> Result<Vec<TemplatedPolicy>, Output> {
    let policy = |template: &str, name: &str| TemplatedPolicy {
        template_name: template.to_owned(),
        template_variables: (!name.is_empty()).then(|| TemplateVariables { name: name.to_owned() }),
        ..TemplatedPolicy::default()
    };
    let mut all = Vec::new();
    if let Some(template) = call.flags.given_text(name_flag) {
        all.push(policy(template, &variable(call.flags.list("var"), ':', "var")?));
    }
    let Some(file) = call.flags.given_text(file_flag) else { return Ok(all) };
    let text = argument::load_text(&format!("@{file}"), "Error reading the templated policies")?;
    let parsed =
        if text.trim_start().starts_with('{') { shared_hcl::parse_json(&text) } else { shared_hcl::parse(&text) };
    let parsed = Value::Object(parsed.map_err(|error| Output::failure(format!("Error parsing {file}: {error}")))?);
    for (_, templates) in fields(&parsed).filter(|(key, _)| key.eq_ignore_ascii_case("TemplatedPolicy")) {
        for (template, variables) in fields(templates) {
            let name =
                |one| fields(one).find(|(key, _)| key.eq_ignore_ascii_case("name")).and_then(|(_, it)| it.as_str());
            all.extend(blocks(variables).iter().map(|one| policy(template, name(one).unwrap_or_default())));
        }
    }
    if all.is_empty() { Err(Output::failure(format!("{file} has no block TemplatedPolicy"))) } else { Ok(all) }
}

/// Returns the HCL blocks in a value. The parser gives a list for a repeated block, and a plain object for a single
/// one.
fn blocks(value: &Value) -> &[Value] {
    value.as_array().filter(|list| !list.is_empty()).map_or(std::slice::from_ref(value), Vec::as_slice)
}

fn fields(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    blocks(value).iter().filter_map(Value::as_object).flatten()
}
