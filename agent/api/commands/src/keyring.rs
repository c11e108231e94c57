//! The command `keyring`: lists and changes the gossip encryption keys of a cluster.

use serde_json::json;
use shared_api::operator::KeyringResponse;
use shared_client::{Client, Request};
use shared_go::flags::{Flag, Kind};

use super::{Call, Command, Output, Target};

pub(super) const KEYRING: Command = Command {
    path: "keyring",
    synopsis: "Manages gossip encryption keys",
    arguments: "[options]",
    description: "  Lists and changes the gossip encryption keys of the LAN and the WAN pool. To\n  \
            replace the key of a running cluster, install the new key, use it, and then\n  \
            remove the old one.\n\n  \
            Exits with 0 if all members carried out the request, and with 1 if one failed\n  \
            or did not answer.",
    flags: &[
        Flag::new("install", Kind::String, "Add this key to the keyring of all members."),
        Flag::new("list", Kind::Bool, "List all keys and the number of members that have them."),
        Flag::new("list-primary", Kind::Bool, "List the keys that members use for encryption."),
        Flag::new("local-only", Kind::Bool, "Query only the LAN pool. Needs -list or -list-primary."),
        Flag::new("relay-factor", Kind::IntValue, "Number of other members that relay each answer, at most 5.")
            .value("int"),
        Flag::new("remove", Kind::String, "Remove this key from all members. The key in use cannot be removed."),
        Flag::new("use", Kind::String, "Use this installed key for encryption."),
    ],
    target: Target::Agent,
    run: |call| Box::pin(async move { Output::from_result(keyring(call).await) }),
};

const PATH: &str = "/v1/operator/keyring";

/// The requested action.
enum Action<'a> {
    List,
    ListPrimary,
    Install(&'a str),
    Use(&'a str),
    Remove(&'a str),
}

fn action(call: &Call) -> Result<Action<'_>, Output> {
    let text = |name: &str| Some(call.flags.text(name)).filter(|text| !text.is_empty());
    let mut wanted = Vec::new();
    wanted.extend(call.flags.is_on("list").then_some(Action::List));
    wanted.extend(call.flags.is_on("list-primary").then_some(Action::ListPrimary));
    wanted.extend(text("install").map(Action::Install));
    wanted.extend(text("use").map(Action::Use));
    wanted.extend(text("remove").map(Action::Remove));
    let only = wanted.pop().ok_or_else(|| Output::failure(call.help()))?;
    if wanted.is_empty() { Ok(only) } else { Err(Output::failure("Only a single action is allowed")) }
}

async fn keyring(call: &Call) -> Result<Output, Output> {
    let action = action(call)?;
    let relay_factor: i64 = call.flags.given_text("relay-factor").unwrap_or("0").parse().unwrap_or(-1);
    if !(0..=5).contains(&relay_factor) {
        return Err(Output::failure("Error parsing relay factor: Relay factor must be in range: [0, 5]"));
    }
    let is_list = matches!(action, Action::List | Action::ListPrimary);
    let local_only = call.flags.is_on("local-only");
    if local_only && !is_list {
        return Err(Output::failure("Error validating local-only: local-only can only be set for list requests"));
    }
    let client = call.client_or("Error connecting to Consul agent")?;
    let (action_text, request) = request(&client, &action);
    let request = request
        .query_some("relay-factor", (relay_factor > 0).then_some(relay_factor))
        .query_some("local-only", local_only.then_some("true"));
    let heading = format!("==> {action_text}\n");
    // Consul prints the action before its result.
    let failed = |error: shared_client::Error| Output {
        stdout: heading.clone().into(),
        ..Output::failure(format!("error: {error}"))
    };
    if !is_list {
        request.send().await.map_err(failed)?;
        return Ok(Output::success(heading));
    }
    let responses: Vec<KeyringResponse> = request.json().await.map_err(failed)?;
    Ok(Output::success(heading.clone() + &listed(&responses, matches!(action, Action::ListPrimary))))
}

fn request<'a>(client: &'a Client, action: &Action<'_>) -> (&'static str, Request<'a>) {
    let body = |key: &str| json!({ "Key": key });
    match action {
        Action::List => ("Gathering installed encryption keys...", client.get(PATH)),
        Action::ListPrimary => ("Gathering installed primary encryption keys...", client.get(PATH)),
        Action::Install(key) => ("Installing new gossip encryption key...", client.post(PATH).json_body(&body(key))),
        Action::Use(key) => ("Changing primary gossip encryption key...", client.put(PATH).json_body(&body(key))),
        Action::Remove(key) => ("Removing gossip encryption key...", client.delete(PATH).json_body(&body(key))),
    }
}

fn listed(responses: &[KeyringResponse], primary: bool) -> String {
    let mut text = String::new();
    for response in responses {
        let pool = match (response.wan, response.segment.as_str()) {
            (true, _) => "WAN".to_owned(),
            (false, "") => format!("{} (LAN)", response.datacenter),
            (false, segment) => format!("{} (LAN) [{segment}]", response.datacenter),
        };
        text += &format!("\n{pool}:\n");
        for (key, count) in if primary { &response.primary_keys } else { &response.keys } {
            text += &format!("  {key} [{count}/{}]\n", response.num_nodes);
        }
    }
    text
}
