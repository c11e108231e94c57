//! The command `watch`: prints a part of the state once, or runs a child for each change.

use std::process::Stdio;
use std::time::Duration;

use agent_config::watch::{Plan, Request, Response, ResponseError, refuse_unknown};
use agent_watch::Progress;
use serde_json::{Map, Value};
use shared_api::query;
use shared_client::Client;
use shared_go::flags::{Flag, Kind};
use tokio::time::{sleep, timeout};

use super::child::{Child, Signals};
use super::stdout::print_error;
use super::{Call, Command, Output, Target, failure};

pub(super) const WATCH: Command = Command {
    path: "watch",
    synopsis: "Watches for changes of keys, services, nodes, checks or events",
    arguments: "[options] [child...]",
    description: "  Watches a part of the state. With a child, runs it at once and then for each\n  \
            change, until interrupted. It reads the current value as JSON from standard\n  \
            input, and the index from CONSUL_INDEX. Without a child, prints the value\n  once.\n\n      \
            $ {program} watch -type=service -service=web ./update-proxy",
    flags: &[
        Flag::new("filter", Kind::String, "Filter expression. For the types services, nodes, service and checks."),
        Flag::new("key", Kind::String, "Key to watch. For the type key."),
        Flag::new("name", Kind::String, "Name of the events to watch. For the type event; the default is all."),
        Flag::new("passingonly", Kind::String, "Only instances that pass all checks. For the type service.")
            .value("true|false"),
        Flag::new("prefix", Kind::String, "Prefix of the keys to watch. For the type keyprefix."),
        Flag::new("service", Kind::String, "Service to watch. For the types service and checks."),
        Flag::new(
            "shell",
            Kind::Bool,
            "Run the child with the shell in SHELL, or /bin/sh. This is the default; -shell=false runs it directly.",
        ),
        Flag::new("state", Kind::String, "State of the checks to watch. For the type checks; the default is any."),
        Flag::new("tag", Kind::List, "Tag that the instances must have. For the type service. Can be repeated."),
        Flag::new("type", Kind::String, "Type: key, keyprefix, services, nodes, service, checks or event."),
    ],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(watch(call).await) }),
};

/// How long a child has to end after a signal.
const END_TIME: Duration = Duration::from_secs(5);
/// The time limit for a response. An agent holds a blocking query for up to 10 minutes plus a sixteenth of that as
/// jitter.
const RESPONSE_TIME: Duration = Duration::from_secs(660);

/// Why a request of the watch returned no value. The request is retried after a pause.
#[derive(Debug, thiserror::Error)]
enum ReadError {
    #[error(transparent)]
    Request(#[from] shared_client::Error),
    #[error(transparent)]
    Response(#[from] ResponseError),
}

async fn watch(call: &Call) -> Result<Output, Output> {
    let plan = plan(call)?;
    let client = call.client()?;
    // Check that the agent is reachable, with a request that needs no permission. Status 500 is accepted, so that the
    // watch waits for an agent that has no servers yet.
    if let Err(error) = client.get("/v1/status/leader").send().await
        && error.status() != Some(500)
    {
        return Err(failure("Error querying Consul agent")(error));
    }
    let words = call.flags.rest();
    let mut signals = Signals::listen()?;
    let mut progress = Progress::default();
    loop {
        let (index, value) = tokio::select! {
            next = next(&client, &plan, &mut progress) => next,
            _ = signals.next() => return Ok(Output::default()),
        };
        if words.is_empty() {
            return print_value(&value);
        }
        let has_shell = call.flags.given_bool("shell").unwrap_or(true);
        let mut child = Child::start(words, has_shell, ("CONSUL_INDEX", &index.to_string()), Stdio::piped())
            .map_err(|error| Output::failure(format!("Error starting handler: {error}")))?;
        let ended = async {
            child.write(&value).await;
            child.ended().await
        };
        tokio::select! {
            ended = ended => {
                ended.map_err(|error| Output::failure(format!("Error executing handler: {error}")))?;
            }
            signal = signals.next() => {
                child.signal(signal);
                let _ = timeout(END_TIME, child.ended()).await;
                return Ok(Output::default());
            }
        }
    }
}

fn plan(call: &Call) -> Result<Plan, Output> {
    let mut parameters = Map::new();
    for name in ["type", "datacenter", "filter", "key", "prefix", "service", "state", "name"] {
        let text = call.flags.text(name);
        if !text.is_empty() {
            parameters.insert(name.to_owned(), text.into());
        }
    }
    match parameters.get("type").and_then(Value::as_str) {
        None => return Err(Output::failure(format!("Watch type must be specified\n\n{}", call.help()))),
        Some(kind) if kind == "agent_service" || kind.starts_with("connect_") => {
            return Err(Output::failure(format!("Type {kind} is not supported in the CLI tool")));
        }
        _ => {}
    }
    let tags = call.flags.list("tag");
    if !tags.is_empty() {
        parameters.insert("tag".to_owned(), tags.into());
    }
    if call.flags.is_on("stale") {
        parameters.insert("stale".to_owned(), true.into());
    }
    match call.flags.text("passingonly") {
        "" => {}
        text => {
            let is_on = shared_go::strconv::parse_bool(text)
                .map_err(|error| Output::failure(format!("Failed to parse passingonly flag: {error}")))?;
            parameters.insert("passingonly".to_owned(), is_on.into());
        }
    }
    let plan = Plan::parse(&mut parameters).map_err(Output::from_error)?;
    refuse_unknown(&parameters).map_err(Output::from_error)?;
    Ok(plan)
}

/// Waits for a new value. Reports errors and tries again.
async fn next(client: &Client, plan: &Plan, progress: &mut Progress) -> (u64, bytes::Bytes) {
    loop {
        let response = get(client, plan.request(progress.index())).await;
        let index = response.as_ref().map_or(0, |response| response.index);
        match response.and_then(|response| Ok(progress.accept(plan, &response)?)) {
            Ok(Some(value)) => return (index, value),
            Ok(None) => {}
            Err(error) => {
                let pause = progress.fail();
                let retry = shared_go::duration::format(pause);
                print_error(&format!("Watch errored: type={} error={:?} retry={retry}", plan.name, error.to_string()));
                sleep(pause).await;
            }
        }
    }
}

async fn get(client: &Client, Request { path, parameters }: Request) -> Result<Response, ReadError> {
    let request = parameters.iter().fold(client.get(&path), |request, (name, value)| request.query(name, value));
    let answer = request.within(RESPONSE_TIME).send_any().await?;
    let index = answer.header(query::INDEX).and_then(|index| index.parse().ok()).unwrap_or(0);
    let status = answer.status();
    let body = answer.bytes().await?;
    Ok(Response { status, index, body: body.into() })
}

/// Prints the value with an indentation of four spaces.
fn print_value(value: &[u8]) -> Result<Output, Output> {
    let value: Value = serde_json::from_slice(value).expect("it was encoded by the watch");
    let text = shared_go::json::encode(&value, true);
    text.map(Output::success).map_err(|error| Output::failure(format!("Error encoding output: {error}")))
}
