//! The command `event`: fires a user event.

use agent_filter::regex;
use serde_json::Value;
use shared_api::event::UserEvent;
use shared_client::{Client, Error};
use shared_go::flags::{Flag, Kind};

use super::{Call, Command, Output, Target, failure};

pub(super) const EVENT: Command = Command {
    path: "event",
    synopsis: "Fires a user event",
    arguments: "[options] [payload]",
    description: "  Fires a user event and sends it to all members of the pool. It has a name and\n  \
            optionally a payload of a few hundred bytes. Regular expressions for node\n  \
            names, services and service tags can restrict which nodes handle it.",
    flags: &[
        Flag::new("name", Kind::String, "Name of the event."),
        Flag::new("node", Kind::String, "Regular expression for node names."),
        Flag::new("service", Kind::String, "Regular expression for services of a node."),
        Flag::new("tag", Kind::String, "Regular expression for tags of a service. Needs -service."),
    ],
    target: Target::Agent,
    run: |call| Box::pin(async move { Output::from_result(event(call).await) }),
};

async fn event(call: &Call) -> Result<Output, Output> {
    let name = call.flags.text("name");
    if name.is_empty() {
        return Err(Output::failure(format!("Event name must be specified\n\n{}", call.help())));
    }
    check_filters(call)?;
    let payload = match call.flags.rest() {
        [] => "",
        [payload] => payload,
        _ => return Err(Output::failure(format!("Too many command line arguments.\n\n{}", call.help()))),
    };
    let client = call.client_or("Error connecting to Consul agent")?;
    let _: Value = client.get("/v1/agent/self").json().await.map_err(failure("Error querying Consul agent"))?;
    let fired = fire(call, &client, name, payload.to_owned()).await.map_err(failure("Error firing event"))?;
    Ok(Output::success(format!("Event ID: {}\n", fired.id)))
}

/// Checks the regular expressions of `-node`, `-service` and `-tag`.
pub(super) fn check_filters(call: &Call) -> Result<(), Output> {
    for flag in ["node", "service", "tag"] {
        regex::compile(call.flags.text(flag))
            .map_err(|reason| Output::failure(format!("Failed to compile {flag} filter regexp: {reason}")))?;
    }
    if !call.flags.text("tag").is_empty() && call.flags.text("service").is_empty() {
        return Err(Output::failure("Cannot provide tag filter without service filter."));
    }
    Ok(())
}

/// Fires an event for the nodes that the flags select.
pub(super) async fn fire(call: &Call, client: &Client, name: &str, payload: String) -> Result<UserEvent, Error> {
    let filter = |flag: &str| Some(call.flags.text(flag)).filter(|text| !text.is_empty());
    let request = call.scoped_to_datacenter(client.put(&format!("/v1/event/fire/{name}")));
    let request = request.query_some("node", filter("node")).query_some("service", filter("service"));
    request.query_some("tag", filter("tag")).body(payload).json().await
}
