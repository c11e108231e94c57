//! The command line: selects the command or the agent, runs it and prints its output.
//!
//! Called by `main` and by the agent that is bundled with the console. `commands` parses the flags.

use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::process::ExitCode;

use agent_commands::{
    COMMANDS, CONSUL_PROGRAM, Entry, Output, SUPERVISE, is_connection_flag, list, print, print_error, version_text,
};

use crate::agent::signals::{self, Subscribe};

/// The first argument with which `lock` starts the running program again. Each `main` passes it to [`main`].
pub const SUPERVISOR: &str = SUPERVISE.path;

/// The exit code for an unknown command, as in shells and in Consul.
const UNKNOWN_COMMAND: u8 = 127;

const MESH: &str = "the service mesh";

/// The commands of Consul that are out of scope, and what each is for.
const UNSUPPORTED: &[(&str, &str)] = &[
    ("config", MESH),
    ("connect envoy", MESH),
    ("connect expose", MESH),
    ("connect proxy", MESH),
    ("connect redirect-traffic", MESH),
    ("debug", "Go's profiler"),
    ("intention", MESH),
    ("operator feature", "feature gates"),
    ("operator utilization", "the license reports of Consul Enterprise"),
    ("peering", "cluster peering"),
    ("resource", MESH),
    ("services export", "cluster peering"),
    ("services exported-services", "cluster peering"),
    ("troubleshoot proxy", MESH),
    ("troubleshoot upstreams", MESH),
];

/// Consul's error text for flags that precede the subcommand.
const FLAGS_FIRST: &str =
    "Invalid flags before the subcommand. If these flags are for the subcommand, please put them after the subcommand.";

/// The program's name in its output: `consul` if it was started by a path with that name, and otherwise `agent`.
pub fn program_name(started_as: &OsStr) -> &'static str {
    if Path::new(started_as).ends_with(CONSUL_PROGRAM) { CONSUL_PROGRAM } else { "agent" }
}

/// Runs the program and returns its exit code. `program` is its name in usage texts.
/// Without a command, or with the command `agent`, it runs the agent.
pub fn main(program: &str, arguments: Vec<OsString>) -> ExitCode {
    crate::panic_hook::install();
    ExitCode::from(run(program, arguments, &signals::of_process))
}

/// Like [`main`], for an agent that gets its signals from the caller.
pub fn run(program: &str, arguments: Vec<OsString>, signals: Subscribe) -> u8 {
    let words: Vec<String> = match arguments.into_iter().map(OsString::into_string).collect() {
        Ok(words) => words,
        // Refuse an argument that is not UTF-8, because a lossy conversion could write to another key or directory.
        Err(word) => return refuse(&format!("argument is not valid UTF-8: {}", word.to_string_lossy()).into()),
    };
    let output = match parse(program, &words) {
        Choice::Agent(arguments) => {
            return crate::agent::run(arguments, signals).unwrap_or_else(|refusal| refuse(&refusal));
        }
        Choice::Output(output) => output,
        Choice::Command(command, arguments) => match tokio::runtime::Builder::new_current_thread().enable_all().build()
        {
            Ok(runtime) => runtime.block_on(command.run(program, arguments, crate::raft_data::run)),
            Err(error) => Output::failure(format!("start the runtime: {error}")),
        },
    };
    finish(&output)
}

enum Choice<'a> {
    Agent(&'a [String]),
    Command(&'static agent_commands::Command, &'a [String]),
    Output(Output),
}

/// Commands whose last words are another program with its arguments.
const RUN_A_CHILD: [&str; 3] = ["exec", "lock", "watch"];

/// Finds the command. As in Consul, `-h`, `-help` and `--help` print its help anywhere before `--`; so does
/// `help COMMAND`.
fn parse<'a>(program: &str, words: &'a [String]) -> Choice<'a> {
    let (words, is_help_first) = match words.split_first() {
        Some((first, rest)) if is_help(first) || first == "help" => (rest, true),
        _ => (words, false),
    };
    if is_help_first && words.first().is_none_or(|word| word.starts_with('-')) {
        return Choice::Output(Output::success(usage(program)));
    }
    let wants_help = is_help_first || words.iter().take_while(|word| *word != "--").any(|word| is_help(word));
    let agent = |arguments| {
        if wants_help { Choice::Output(Output::success(agent_config::help())) } else { Choice::Agent(arguments) }
    };
    let Some(first) = words.first() else { return agent(words) };
    match first.as_str() {
        "agent" => return agent(&words[1..]),
        SUPERVISOR => return Choice::Command(&SUPERVISE, &words[1..]),
        "-v" | "-version" | "--version" => return Choice::Output(Output::success(version_text(program))),
        word if is_connection_flag(word) => return Choice::Output(Output::failure(FLAGS_FIRST)),
        word if word.starts_with('-') => return agent(words),
        _ => {}
    }
    let is_called =
        |path: &str| path.split(' ').enumerate().all(|(at, name)| words.get(at).is_some_and(|it| it == name));
    if let Some((path, feature)) = UNSUPPORTED.iter().find(|(path, _)| is_called(path)) {
        let text = format!("The command {path:?} of Consul is for {feature}, which Quorate does not support.");
        return Choice::Output(if wants_help { Output::success(text + "\n") } else { Output::failure(text) });
    }
    let mut known = COMMANDS;
    let mut group = None;
    for (at, word) in words.iter().enumerate() {
        match known.iter().find(|one| one.name() == word) {
            // For a command that runs a child, leave `-h` to the flag parser: after the child's name the word belongs
            // to the child.
            Some(Entry::Command(command)) if is_help_first || (wants_help && !RUN_A_CHILD.contains(&command.path)) => {
                return Choice::Output(Output::success(command.help(program)));
            }
            Some(Entry::Command(command)) => return Choice::Command(command, &words[at + 1..]),
            Some(Entry::Group(inner)) => {
                group = Some(inner);
                known = inner.commands;
            }
            None => break,
        }
    }
    Choice::Output(match group {
        Some(group) if wants_help => Output::success(group.help(program)),
        Some(group) => Output::failure(group.help(program)),
        None => Output { code: UNKNOWN_COMMAND, stderr: usage(program), ..Output::default() },
    })
}

fn is_help(word: &str) -> bool {
    matches!(word, "-h" | "-help" | "--help")
}

/// The help text with the list of commands.
fn usage(program: &str) -> String {
    format!(
        "Usage: {program} [--version] [--help] <command> [<args>]\n\n  \
         Quorate's agent and its commands: service discovery, health checks and a\n  \
         key-value store, compatible with Consul.\n\n  \
         Without a command it runs an agent; \"{program} agent -help\" lists its options.\n  \
         To try it, start one server that keeps nothing on disk:\n\n      \
         $ {program} -dev\n\n\
         Available commands are:\n{}",
        list(COMMANDS)
    )
}

fn refuse(refusal: &crate::agent::Refusal) -> u8 {
    print_error(&refusal.text);
    refusal.code
}

/// Prints the output and returns the exit code.
fn finish(output: &Output) -> u8 {
    let printed = print(&output.stdout);
    if !output.stderr.is_empty() {
        print_error(&output.stderr);
    }
    // A reader that closed the pipe has what it needs. Any other error means that output is missing.
    match printed {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe && output.code == 0 => 1,
        _ => output.code,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Describes what a command line runs or prints.
    fn parsed(line: &str) -> String {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        match parse("agent", &words) {
            Choice::Agent(rest) => format!("agent {}", rest.join(" ")),
            Choice::Command(command, rest) => format!("command {}: {}", command.path, rest.join(" ")),
            Choice::Output(Output { stdout, stderr, code }) => {
                let first = |text: &str| text.lines().next().unwrap_or_default().to_owned();
                format!("{code} {}{}", first(&String::from_utf8_lossy(&stdout)), first(&stderr))
            }
        }
    }

    #[track_caller]
    fn check(line: &str, expected: &str) {
        assert_eq!(parsed(line).trim_end(), expected, "{line}");
    }

    #[test]
    fn without_a_command_the_agent_runs() {
        check("", "agent");
        check("-server -data-dir d", "agent -server -data-dir d");
        check("agent -server", "agent -server");
        check("-server -h", "0 Usage: agent agent [options]");
        check("agent --help", "0 Usage: agent agent [options]");
    }

    #[test]
    fn the_help_says_what_the_program_is_and_how_to_try_it() {
        let help = usage("agent");
        assert!(help.contains("service discovery") && help.contains("$ agent -dev\n"), "{help}");
    }

    #[test]
    fn a_command_can_have_several_words() {
        check("members -wan x", "command members: -wan x");
        check("operator raft list-peers -stale", "command operator raft list-peers: -stale");
        check("kv put -- -h", "command kv put: -- -h");
        check("kv get a -h", "0 Usage: agent kv get [options] [KEY_OR_PREFIX]");
    }

    #[test]
    fn help_can_be_requested_before_and_after_a_command() {
        let members = "0 Usage: agent members [options]";
        let get = "0 Usage: agent kv get [options] [KEY_OR_PREFIX]";
        for help in ["-h", "-help", "--help", "help"] {
            check(&format!("{help} members"), members);
            check(&format!("{help} kv get"), get);
            check(&format!("{help} agent"), "0 Usage: agent agent [options]");
            check(&format!("{help} nope"), "127 Usage: agent [--version] [--help] <command> [<args>]");
            check(help, "0 Usage: agent [--version] [--help] <command> [<args>]");
        }
        check("members -h", members);
        check("kv -h get", "0 Usage: agent kv <subcommand> [options]");
    }

    #[test]
    fn an_unsupported_command_of_consul_is_reported() {
        let text = r#"The command "intention" of Consul is for the service mesh, which Quorate does not support."#;
        check("connect envoy -x", &format!("1 {}", text.replace("intention", "connect envoy")));
        let gates = text.replace("intention", "operator feature").replace(MESH, "feature gates");
        check("operator feature list", &format!("1 {gates}"));
        check("intention -deny x", &format!("1 {text}"));
        check("intention -h", &format!("0 {text}"));
        check("--help intention", &format!("0 {text}"));
        assert!(UNSUPPORTED.iter().all(|(name, _)| COMMANDS.iter().all(|command| command.name() != *name)));
    }

    #[test]
    fn flags_before_their_command_are_refused() {
        check("-http-addr=10.0.0.1:8500 members", &format!("1 {FLAGS_FIRST}"));
        check("-token x kv get a", &format!("1 {FLAGS_FIRST}"));
    }

    #[test]
    fn unknown_and_incomplete_commands_exit_like_consul() {
        check("nope", "127 Usage: agent [--version] [--help] <command> [<args>]");
        check("--help", "0 Usage: agent [--version] [--help] <command> [<args>]");
        check("kv", "1 Usage: agent kv <subcommand> [options]");
        check("kv nope", "1 Usage: agent kv <subcommand> [options]");
        check("operator raft -stale", "1 Usage: agent operator raft <subcommand> [options]");
        check("operator raft -h", "0 Usage: agent operator raft <subcommand> [options]");
        assert!(parsed("-version").starts_with("0 Quorate v"), "{}", parsed("-version"));
    }
}
