//! Starts a user's command for the selected row, whose values become environment variables.
//!
//! Anybody who can register a service chooses such values. A value that a program could misread as more than data is
//! left out, and a command that names its variable does not run.

use std::collections::BTreeMap;
use std::error::Error;

use shared_api::address;
use shared_cluster::mark::Mark;
use shared_events::Pool;
use shared_i18n::t;
use shared_lists::value::Value;
use shared_text::format;

use super::task;
use crate::messages::Effect;
use crate::messages::user_command::{Invocation, UserCommand};
use crate::model::Model;
use crate::model::export;
use crate::model::place::StatusMessage;
use crate::observe::log_entries;
use crate::panes::status;
use crate::subjects::changes;

/// The beginning of each variable's name.
pub const PREFIX: &str = "QUORATE_";
/// The longest value that becomes a variable, since systems limit the size of the environment.
const VALUE_BYTES_MAX: usize = 4_096;
/// The characters that a value must not have on Windows, where `cmd` puts a variable into its command line before it
/// parses that line.
const SPECIAL_IN_CMD: [char; 10] = ['&', '|', '<', '>', '^', '"', '%', '!', '(', ')'];

pub(super) fn start(model: &mut Model, at: usize) -> Vec<Effect> {
    let Some(command) = model.setup.preferences.commands.get(at).cloned() else { return Vec::new() };
    let name = &command.name;
    if let Some(refusal) = command.refusal(model) {
        return status::reject(model, format!("{name} {refusal}"));
    }
    let agent = task::agent_with_token(model);
    let address = model.cluster.agents.get(usize::from(agent.0)).map_or("", |agent| &agent.address);
    let is_known_to_consul = !address::is_ssh(address) && address::gateway(address) == address;
    if command.gets_token && !is_known_to_consul {
        let text = t!("{name} was not run: Consul's tools would misread the address {address}", name, address);
        return status::reject(model, text);
    }
    let Some(mut variables) = variables(model, &command) else {
        return status::reject(model, t!("{name} needs a selected row", name));
    };
    for variable in named_in(&command.script) {
        let fault = variables.get(variable).map_or(Some(t!("has no value on this row")), |value| fault(value));
        if let Some(fault) = fault {
            let variable = format!("{PREFIX}{variable}");
            return status::reject(model, t!("{name} was not run: {variable} {fault}", name, variable, fault));
        }
    }
    variables.retain(|_, value| fault(value).is_none());
    vec![Effect::RunCommand(Invocation { command, variables, agent })]
}

/// Reports the exit code of a command, or why it did not start.
pub fn ended(model: &mut Model, name: &str, result: Result<i32, impl Error>) {
    let (mark, text) = match result {
        Ok(0) => (Mark::Good, t!("{name} exited", name)),
        Ok(code) => (Mark::Warning, t!("{name} exited with status {code}", name, code)),
        Err(error) => (Mark::Failed, format!("{name}: {error}")),
    };
    let now = model.cluster.now;
    log_entries::console(&mut model.cluster, now, mark, text.clone());
    model.place.status_message = Some(StatusMessage { at: now, mark, text });
}

/// Every column of the selected row, hidden ones too, and the place of the row.
fn variables(model: &Model, command: &UserCommand) -> Option<BTreeMap<String, String>> {
    let kind = model.focused();
    let cells = if let Some(change) = command.selected_change(model) {
        changes::kind::cells(model, change)
    } else {
        let list = kind.list?;
        let row = list.position(model).1.filter(|row| *row < list.len(model))?;
        list.headings().into_iter().enumerate().map(|(at, heading)| (heading, list.value(model, row, at))).collect()
    };
    let mut variables = BTreeMap::new();
    // If two columns give the same variable name, the first value counts.
    let mut set = |name: &str, value: &str| {
        let name = name.replace(|c: char| !c.is_ascii_alphanumeric(), "_").to_ascii_uppercase();
        variables.entry(name).or_insert_with(|| value.to_owned());
    };
    for (heading, value) in cells {
        let Some(name) = heading.field.names.first() else { continue };
        match value {
            Value::Unknown | Value::AgeOver(_) | Value::Inapplicable => {}
            Value::Address(host, 0) => set(name, host),
            Value::Address(host, port) => {
                set(name, host);
                set("port", &port.to_string());
            }
            Value::Count(count) => set(name, &count.to_string()),
            Value::Age(at) | Value::Clock(at) | Value::DateTime(at) => set(name, &at.to_string()),
            value => set(name, &export::exact_text(model, value)),
        }
    }
    if let Some(node) = kind.node(model) {
        set("node", &node);
        if let Some(member) = model.cluster.members.find(Pool::Lan, &node) {
            set("node_address", &member.state.address);
            set("address", &member.state.address);
        }
    }
    if let Some(instance) = (kind.location)(model).and_then(|location| location.instance) {
        set("service", &instance.name);
    }
    if let Some(datacenter) = &model.cluster.datacenter {
        set("datacenter", datacenter);
    }
    set("scope", (kind.scope.name)(model));
    Some(variables)
}

/// The variables that a script mentions, without [`PREFIX`].
fn named_in(script: &str) -> impl Iterator<Item = &str> {
    let words = script.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.filter_map(|word| word.strip_prefix(PREFIX)).filter(|name| !name.is_empty())
}

fn fault(value: &str) -> Option<&'static str> {
    let is_special = |c: char| format::is_unsafe(c) || cfg!(windows) && SPECIAL_IN_CMD.contains(&c);
    if value.trim_start().starts_with('-') {
        Some(t!("begins with -, like an option"))
    } else if value.contains(is_special) {
        Some(t!("has a special character"))
    } else if value.len() > VALUE_BYTES_MAX {
        Some(t!("is too long for a variable"))
    } else {
        None
    }
}
