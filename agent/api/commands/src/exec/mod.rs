//! The command `exec`: runs a command on other hosts, and prints their output.
//!
//! The command announces a job by an event. The agents answer with keys, which `answers` turns into lines.

mod answers;

use std::collections::BTreeSet;
use std::time::Duration;

use agent_runtime::clock;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use shared_api::remote_exec::{Announcement, Job};
use shared_client::Error;
use shared_client::blocking::Watch;
use shared_go::flags::{Flag, Kind};
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use self::answers::Answers;
use super::child::Signals;
use super::event::{check_filters, fire};
use super::requests::{Requests, is_done};
use super::session::{Session, TTL_LEASE};
use super::{Call, Command, Output, Target, failure, print};

pub(super) const EXEC: Command = Command {
    path: "exec",
    synopsis: "Runs a command on other nodes",
    arguments: "[options] [-|command...]",
    description: "  Runs a command on all nodes, or on those that the options select, and prints\n  \
            its output. With - it runs a script from standard input. Agents take part only\n  \
            if disable_remote_exec is false in their configuration.\n\n      \
            $ {program} exec -service=web uptime",
    flags: &[
        Flag::new("node", Kind::String, "Regular expression for node names."),
        Flag::new("prefix", Kind::String, "Prefix of the keys for job and answers.").default("_rexec"),
        Flag::new("service", Kind::String, "Regular expression for services of a node."),
        Flag::new(
            "shell",
            Kind::Bool,
            "Run the command with the shell. This is the default; -shell=false runs it directly.",
        ),
        Flag::new("tag", Kind::String, "Regular expression for tags of a service. Needs -service."),
        Flag::new("verbose", Kind::Bool, "Print each step."),
        Flag::new("wait", Kind::Duration, "How long to wait for further answers.").default("2s"),
        Flag::new("wait-repl", Kind::Duration, "How long to wait until the servers have the job.").default("200ms"),
    ],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(exec(call).await) }),
};

async fn exec(call: &Call) -> Result<Output, Output> {
    let job = job(call)?;
    check_filters(call)?;
    let client = call.client()?;
    let agent: Value = client.get("/v1/agent/self").json().await.map_err(failure("Error querying Consul agent"))?;
    let mut signals = Signals::listen()?;
    let requests = Requests { call, client: &client };
    let node = remote_server(&requests, &agent).await?;
    let session = Session::create(&requests, "Remote Exec", true, node.as_deref())
        .await
        .map_err(failure("Failed to create session"))?;
    say(call, &format!("Created remote execution session: {}", session.id));
    let result = tokio::select! {
        result = run(call, &requests, &session, &job) => result,
        () = session.lost(TTL_LEASE) => Err(Output::failure("The session has expired or was destroyed")),
        _ = signals.next() => Err(Output { code: 1, ..Output::default() }),
    };
    // Destroy the session before deleting its keys, so that no agent can write another key afterwards.
    let keys = format!("/v1/kv/{}/{}/", call.flags.text("prefix").trim_matches('/'), session.id);
    session.destroy().await;
    let _ = requests.delete(&keys).query("recurse", "").send().await;
    result
}

/// Returns the name of a server to own the session if `-datacenter` names a remote datacenter, where the local agent is
/// not a node. Returns `None` for the local datacenter.
async fn remote_server(requests: &Requests<'_>, agent: &Value) -> Result<Option<String>, Output> {
    const NOT_FOUND: &str = "Failed to find Consul server in remote datacenter";
    let datacenter = requests.call.flags.text("datacenter");
    if datacenter.is_empty() || agent["Config"]["Datacenter"] == datacenter {
        return Ok(None);
    }
    let servers = requests.get("/v1/health/service/consul").query("passing", "").json::<Value>();
    let node = servers.await.map_err(failure(NOT_FOUND))?[0]["Node"]["Node"].as_str().map(str::to_owned);
    node.map(Some).ok_or_else(|| Output::failure(NOT_FOUND))
}

fn say(call: &Call, text: &str) {
    if call.flags.is_on("verbose") {
        let _ = print(format!("{text}\n").as_bytes());
    }
}

fn job(call: &Call) -> Result<Job, Output> {
    let words = call.flags.rest();
    let has_shell = call.flags.given_bool("shell").unwrap_or(true);
    let mut job = Job { wait: u64::try_from(wait(call).as_nanos()).unwrap_or(u64::MAX), ..Job::default() };
    if words == ["-"] {
        if !has_shell {
            return Err(Output::failure("Cannot configure -shell=false when reading from stdin"));
        }
        let script = crate::argument::load("-").map_err(Output::from_error)?;
        job.script = STANDARD.encode(script);
    } else if has_shell {
        job.command = words.join(" ");
    } else {
        job.args = words.to_vec();
    }
    if job.command.is_empty() && job.args.is_empty() && job.script.is_empty() {
        return Err(Output::failure(format!("Must specify a command to execute\n\n{}", call.help())));
    }
    Ok(job)
}

/// The value of `-wait`.
fn wait(call: &Call) -> Duration {
    shared_go::duration::parse_signed(call.flags.text("wait")).unwrap_or_default()
}

async fn run(call: &Call, requests: &Requests<'_>, session: &Session<'_>, job: &Job) -> Result<Output, Output> {
    let started = clock::now();
    let id = Uuid::parse_str(&session.id).map_err(|error| Output::failure(format!("Invalid session ID: {error}")))?;
    let announcement = Announcement { prefix: call.flags.text("prefix").to_owned(), session: id };
    let key = announcement.job_key();
    let upload = requests.put(&format!("/v1/kv/{key}")).query("acquire", &session.id).json_body(job);
    if !is_done(upload).await.map_err(failure("Failed to create job file"))? {
        return Err(Output::failure(format!("Failed to create job file: failed to acquire key {key}")));
    }
    say(call, "Uploaded remote execution spec");
    sleep(shared_go::duration::parse_signed(call.flags.text("wait-repl")).unwrap_or_default()).await;
    let payload = serde_json::to_string(&announcement).expect("plain data");
    let event = fire(call, requests.client, "_rexec", payload).await.map_err(failure("Failed to fire event"))?;
    say(call, &format!("Fired remote execution event: {}", event.id));
    let answers = print_answers(call, requests, key.trim_end_matches("job")).await?;
    let _ = print(format!("{}\n", answers.summary()).as_bytes());
    say(call, &format!("Completed in {:.2} seconds", clock::now().since(started).as_secs_f64()));
    Ok(Output { code: if answers.are_good() { 0 } else { 2 }, ..Output::default() })
}

/// Prints the nodes' answers until no new answer has arrived for the time that `-wait` sets.
async fn print_answers(call: &Call, requests: &Requests<'_>, directory: &str) -> Result<Answers, Output> {
    let failed = |error: Error| Output::failure(format!("Failed to read results: {error}"));
    let mut answers = Answers::new(call.flags.is_on("verbose"));
    let mut known = BTreeSet::new();
    let mut watch = Watch::new(Duration::from_secs(60));
    loop {
        // Wait twice as long while some nodes are still running the command.
        let limit = wait(call) * if answers.are_complete() { 1 } else { 2 };
        let Ok(keys) = timeout(limit, new_keys(requests, directory, &known, &mut watch)).await else {
            return Ok(answers);
        };
        for key in keys.map_err(failed)? {
            let value = requests.get(&format!("/v1/kv/{key}")).query("raw", "").send().await.map_err(failed)?;
            let lines = answers.accept(&key[directory.len()..], &value.text().await.map_err(failed)?);
            let _ = print(lines.as_bytes());
            known.insert(key);
        }
    }
}

/// Waits for keys that are not in `known`. Keys that hold an exit code are returned last.
async fn new_keys(
    requests: &Requests<'_>,
    directory: &str,
    known: &BTreeSet<String>,
    watch: &mut Watch,
) -> Result<Vec<String>, Error> {
    loop {
        let request = requests.get(&format!("/v1/kv/{directory}")).query("keys", "").within(watch.limit());
        let wait = watch.index().map(|_| watch.wait());
        let answer = request.query_some("index", watch.index()).query_some("wait", wait).send().await?;
        watch.accept(answer.index());
        let mut keys: Vec<String> = answer.json().await?;
        keys.retain(|key| key.starts_with(directory) && !known.contains(key));
        if !keys.is_empty() {
            keys.sort_by_key(|key| key.ends_with("/exit"));
            return Ok(keys);
        }
    }
}
