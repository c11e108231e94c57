//! Runs each verb of the console as a simulated process, and searches what it prints and the files that it writes.

use std::fs;

use agent_launcher::scratch;
use console_verbs::cli::{self, Verb};

use super::cluster::Cluster;
use super::responses::Response;
use crate::leaks::files;
use crate::simulated_verb;

/// The verbs that also show the agent's log or conditions.
const WITH_LOG: [&str; 3] = ["doctor", "events", "report"];

pub(super) fn run_all(cluster: &Cluster, token: &str) -> Vec<Response> {
    let home = scratch();
    let directory = home.path().to_str().expect("UTF-8");
    let address = cluster.client().http();
    let environment = [("CONSUL_HTTP_ADDR", &*address), ("CONSUL_HTTP_TOKEN", token), ("HOME", directory)];
    let own = super::cluster::send(cluster.client(), token, "GET /v1/acl/token/self", "").json();
    let accessor = own["AccessorID"].as_str().expect("an accessor");
    let mut responses = Vec::new();
    for verb in cli::verbs() {
        let Some(arguments) = arguments(&verb, directory, accessor) else { continue };
        let line = format!("{} {arguments}", verb.name);
        let mut text = run(&line, &environment);
        if verb.flags.contains(&"json") {
            text += &run(&format!("{line} --json"), &environment);
        }
        if verb.name == "export" {
            let exported = files(&home.path().join("export"));
            text.extend(
                exported.iter().map(|file| format!("{file:?} {}\n", fs::read_to_string(file).unwrap_or_default())),
            );
        }
        let (text, log) = if WITH_LOG.contains(&verb.name) { ("", &*text) } else { (&*text, "") };
        responses.push(Response::new(&format!("console {}", verb.name), &line, text, log));
    }
    responses
}

/// The arguments with which a verb does its work. `None` for the verbs that need a terminal, signals or child processes,
/// which the simulation lacks: `leaks.rs` has the real program for those.
fn arguments(verb: &Verb, directory: &str, accessor: &str) -> Option<String> {
    Some(match (verb.name, verb.arguments) {
        ("open" | "demo" | "agent" | "record" | "replay" | "restart" | "migrate" | "backup", _) => return None,
        ("wait", _) => "--leader --timeout 5s".to_owned(),
        (_, "") => String::new(),
        (_, "[FILE]") => "-".to_owned(),
        (_, "KIND") => "members".to_owned(),
        (_, "DIR") => format!("{directory}/export"),
        (_, "[SERVICE]") => "a-qzservicea".to_owned(),
        (_, "ACCESSOR WHAT") => format!("{accessor} key:read a-qzkeya"),
        (_, "[NODE...]") => "c-client a-qznodea".to_owned(),
        (_, "PERMISSION") => "key:read a-qzkeya".to_owned(),
        (_, "NAME [TYPE]") => "a-qzservicea.service.consul".to_owned(),
        (_, "[FOLDER/] TEXT") => "qz".to_owned(),
        (_, "FOLDER OTHER") => "/ dc:dc1".to_owned(),
        (_, "SHELL") => "bash".to_owned(),
        (name, arguments) => panic!("add arguments for: console {name} {arguments}"),
    })
}

/// Returns both outputs of a verb.
fn run(line: &str, environment: &[(&str, &str)]) -> String {
    let (_, text) = simulated_verb::run(environment, &Vec::from_iter(line.split_whitespace()));
    text
}
