//! The command group `acl`, with `bootstrap`, `set-agent-token` and `translate-rules`. Each subgroup has its own file.

mod auth_method;
mod binding_rule;
mod flags;
mod output;
mod policy;
mod requests;
mod role;
mod selection;
mod template;
mod token;
mod token_update;

use serde_json::{Value, json};
use shared_acl::translate;

use self::output::{Format, token_text};
use super::{Call, Command, Entry, Group, Output, Target, argument, failure};

pub(super) const GROUP: Group = Group {
    path: "acl",
    synopsis: "Manages ACLs",
    arguments: "[options] [args]",
    description: "  Manages tokens, and the policies and roles that decide what they may do.\n\n  \
            Create the first token, and then one that may read all keys:\n\n      \
            $ {program} acl bootstrap\n\n      \
            $ {program} acl policy create -name readers -rules @rules.hcl\n\n      \
            $ {program} acl token create -policy-name readers",
    commands: &[
        Entry::Group(&auth_method::GROUP),
        Entry::Group(&binding_rule::GROUP),
        Entry::Command(&BOOTSTRAP),
        Entry::Group(&policy::GROUP),
        Entry::Group(&role::GROUP),
        Entry::Command(&SET_AGENT_TOKEN),
        Entry::Group(&template::GROUP),
        Entry::Group(&token::GROUP),
        Entry::Command(&TRANSLATE_RULES),
    ],
};

const BOOTSTRAP: Command = Command {
    path: "acl bootstrap",
    synopsis: "Creates the first token of a cluster",
    arguments: "[options] [FILE]",
    description: "  Creates the first token, which may do everything, and prints it. This works\n  \
            once. If all tokens are lost, write the reset index of the error into the\n  \
            file acl-bootstrap-reset in the data directory of the leader, and retry the\n  \
            command. FILE, or - for standard input, has the secret to use, a UUID.",
    flags: &[output::FORMAT],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(bootstrap(call).await) }),
};

const SET_AGENT_TOKEN: Command = Command {
    path: "acl set-agent-token",
    synopsis: "Sets a token that an agent uses itself",
    arguments: "[options] TYPE TOKEN",
    description: "  Sets a token that the agent uses itself:\n\n    \
            default        for requests without a token, and for services without one\n    \
            agent          to register its node and the checks of the node\n    \
            config_file_service_registration\n                   \
            for the services and checks of files that have none\n    \
            dns            for DNS queries\n    \
            recovery       or master: known to this agent alone, valid without servers\n    \
            replication    to copy the ACLs of the primary datacenter\n\n  \
            The agent forgets it with its process unless acl.enable_token_persistence\n  is set. TOKEN may be @FILE, or - for standard input.",
    flags: &[],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(set_agent_token(call).await) }),
};

const TRANSLATE_RULES: Command = Command {
    path: "acl translate-rules",
    synopsis: "Translates rules of before Consul 1.4",
    arguments: "TRANSLATE",
    description: "  Translates rules of before Consul 1.4, in which every name was a prefix. The\n  \
            argument has the rules, @FILE names a file, and - stands for standard input.\n\n      \
            $ {program} acl translate-rules 'key \"\" { policy = \"write\" }'",
    flags: &[],
    target: Target::Offline,
    run: |call| Box::pin(async move { Output::from_result(translate_rules(call)) }),
};

async fn bootstrap(call: &Call) -> Result<Output, Output> {
    let format = Format::of(call)?;
    let secret = match call.flags.rest() {
        [] => None,
        [file] => {
            let source = if file == "-" { file.clone() } else { format!("@{file}") };
            Some(argument::load_text(&source, "Error reading provided token")?.trim().to_owned())
        }
        more => return Err(Output::failure(format!("Error! Too many arguments: expected 1 got {}", more.len()))),
    };
    if secret.as_ref().is_some_and(String::is_empty) {
        return Err(Output::failure("Error reading provided token: it is empty"));
    }
    let client = call.client()?;
    let request = call.scoped_to_datacenter(client.put("/v1/acl/bootstrap"));
    let request =
        secret.iter().fold(request, |request, secret| request.json_body(&json!({ "BootstrapSecret": secret })));
    let token = request.json::<Value>().await.map_err(failure("Failed ACL bootstrapping"))?;
    format.print(call, token, &output::TOKEN, token_text)
}

async fn set_agent_token(call: &Call) -> Result<Output, Output> {
    let (kind, token) = match call.flags.rest() {
        [] => return Err(Output::failure("Error! Missing TYPE and TOKEN arguments")),
        [_] => return Err(Output::failure("Error! Missing TOKEN argument")),
        [kind, token] => (&**kind, token),
        more => {
            return Err(Output::failure(format!("Error! Too many arguments: expected 2 got {}", more.len())));
        }
    };
    let name = match kind {
        "master" | "recovery" => "agent_master",
        "default" | "agent" | "config_file_service_registration" | "dns" | "replication" => kind,
        _ => return Err(Output::failure("Unknown token type")),
    };
    let token = argument::load_text(token, "Error reading the token")?;
    let client = call.client()?;
    let request = client.put(&format!("/v1/agent/token/{name}")).json_body(&json!({ "Token": token.trim() }));
    request.send().await.map_err(failure(&format!("Failed to set ACL token {kind:?}")))?;
    Ok(Output::success(format!("ACL token {kind:?} set successfully\n")))
}

fn translate_rules(call: &Call) -> Result<Output, Output> {
    let rules = match call.flags.rest() {
        [] => return Err(Output::failure("Error! Missing TRANSLATE argument")),
        [rules] => argument::text(rules).map_err(|error| Output::failure(format!("Error! {error}")))?,
        more => {
            return Err(Output::failure(format!("Error! Too many arguments: expected 1 got {}", more.len())));
        }
    };
    let translated = translate(&rules);
    let failed = |error| Output::failure(format!("Error translating rules: Failed to parse rules: {error}"));
    Ok(Output::success(translated.map_err(failed)? + "\n"))
}
