//! The list of commands, and commands that need no agent.

use super::*;

/// Calls `visit` with each entry and its siblings.
fn visit_all(entries: &'static [Entry], visit: &mut dyn FnMut(&'static Entry, &'static [Entry])) {
    for entry in entries {
        visit(entry, entries);
        if let Entry::Group(group) = entry {
            visit_all(group.commands, visit);
        }
    }
}

#[test]
fn commands_are_sorted_and_have_a_help_text() {
    visit_all(COMMANDS, &mut |entry, siblings| {
        let names: Vec<&str> = siblings.iter().map(Entry::name).collect();
        assert!(names.is_sorted(), "{names:?}");
        let help = entry.help("agent");
        assert!(help.starts_with("Usage: agent "), "{help}");
        assert!(help.lines().all(|line| line.len() <= 80 && line.trim_end() == line), "{help}");
        assert!(!entry.synopsis().is_empty() && !help.contains("{program}"), "{help}");
    });
}

#[test]
fn the_flags_of_a_command_come_before_those_of_the_connection() {
    let help = members::MEMBERS.help("agent");
    let (own, connection) = help.split_once("HTTP API Options").expect("both sections");
    assert!(own.contains("\n  -detailed\n") && connection.contains("\n  -ca-file="), "{help}");
}

#[test]
fn no_flag_is_defined_twice() {
    visit_all(COMMANDS, &mut |entry, _| {
        if let Entry::Command(command) = entry {
            let tables = command.tables();
            let mut names: Vec<&str> = tables.iter().copied().flatten().map(|flag| flag.name).collect();
            names.sort_unstable();
            assert!(names.windows(2).all(|pair| pair[0] != pair[1]), "{}: {names:?}", command.path);
        }
    });
}

#[track_caller]
pub(crate) fn run(command: &'static Command, line: &str) -> Output {
    let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(command.run("agent", &words, |_, _, _| unreachable!("no test unpacks")))
}

/// Runs the command of this path without an agent. `FILE` in the arguments stands for the file.
fn run_on_file(path: &str, arguments: &str, file: &std::path::Path) -> Output {
    let mut output = Output::default();
    visit_all(COMMANDS, &mut |entry, _| {
        if let Entry::Command(command) = entry
            && command.path == path
        {
            let address = if command.target == Target::Offline { "" } else { "-http-addr=127.0.0.1:1" };
            output = run(command, &format!("{address} {arguments}").replace("FILE", &file.to_string_lossy()));
        }
    });
    output
}

#[track_caller]
fn refused(command: &'static Command, line: &str, first: &str) {
    let output = run(command, line);
    assert_eq!((output.stderr.lines().next(), output.code), (Some(first), 1), "{line}");
}

#[test]
fn the_version_in_json_has_a_build_date() {
    let output = run(&offline::VERSION_COMMAND, "-format=json");
    let fields: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(fields["BuildDate"], agent_config::BUILD_DATE);
}

#[test]
fn wrong_arguments_are_refused_before_any_request() {
    refused(&members::JOIN, "", "At least one address to join must be specified.");
    refused(&members::FORCE_LEAVE, "a b", "A single node name must be specified to force leave.");
    refused(&members::MEMBERS, "-nope", "flag provided but not defined: -nope");
    refused(&agent::LEAVE, "x y", "Error found unexpected args: [x y]");
    refused(&offline::VALIDATE, "", "Must specify at least one config file or directory");
    refused(&offline::VERSION_COMMAND, "-format=x", "Unknown format: x");
    refused(&rtt::RTT, "", "One or two node names must be specified");
    refused(&rtt::RTT, "a b c", "One or two node names must be specified");
    let client = "Error connecting to Consul agent: both client cert and client key must be provided";
    refused(&agent::INFO, "-client-cert=/nope", client);
}

#[test]
fn a_file_without_services_only_causes_a_warning() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("WEB.JSON").display().to_string();
    std::fs::write(&path, r#"{"service":{"name":"web"}}"#).expect("written");
    let dir = dir.path().display().to_string();
    for command in [&services::REGISTER, &services::DEREGISTER] {
        let err = format!(
            "Warning: no service is defined in {dir}\nskipping file {path}, extension must be .hcl or .json, or config \
             format must be set"
        );
        assert_eq!(run(command, &dir), Output::notice(err));
    }
}

#[test]
fn a_huge_file_is_refused_by_its_size() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    file.as_file().set_len(3 << 30).expect("a sparse file");
    for (path, arguments) in [
        ("kv put", "k @FILE"),
        ("kv import", "@FILE"),
        ("acl bootstrap", "FILE"),
        ("snapshot restore", "FILE"),
        ("acl policy create", "-name=p -rules=@FILE"),
        ("connect ca set-config", "-config-file=FILE"),
        ("login", "-method=m -token-sink-file=t -bearer-token-file=FILE"),
        ("tls cert create", "-client -ca=FILE"),
        ("info", "-token-file=FILE"),
        ("info", "-ca-file=FILE"),
        ("info", "-ca-path=FILE"),
    ] {
        let output = run_on_file(path, arguments, file.path());
        let reason = if path == "snapshot restore" { "3221225472 bytes" } else { "it is larger than the limit of" };
        assert!(output.stderr.contains(reason), "{path}: {output:?}");
    }
}

#[test]
fn rules_are_read_with_each_byte_order_mark() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let rules = r#"{"key": {"café": {"policy": "read"}}}"#;
    let marked = format!("\u{feff}{rules}\r\n");
    let wide = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect::<Vec<_>>();
    for content in [rules.into(), marked.clone().into_bytes(), wide(u16::to_le_bytes), wide(u16::to_be_bytes)] {
        std::fs::write(&file, content).expect("written");
        let output = run_on_file("acl translate-rules", "@FILE", file.path());
        assert_eq!(output, Output::success("key_prefix \"café\" {\n  policy = \"read\"\n}\n"));
    }
}

#[test]
fn a_file_with_malformed_bytes_is_refused_by_name() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, b"\ncaf\xe9").expect("written");
    let reason = format!("{}: it is not valid UTF-8 (line 2): save it as UTF-8", file.path().display());
    for (path, arguments) in [
        ("acl bootstrap", "FILE"),
        ("acl policy create", "-name=p -rules=@FILE"),
        ("acl set-agent-token", "agent @FILE"),
        ("acl translate-rules", "@FILE"),
        ("catalog nodes", "-filter=@FILE"),
        ("connect ca set-config", "-config-file=FILE"),
        ("info", "-token-file=FILE"),
        ("kv import", "@FILE"),
        ("login", "-method=m -token-sink-file=t -bearer-token-file=FILE"),
    ] {
        let output = run_on_file(path, arguments, file.path());
        assert!(output.stderr.contains(&reason), "{path}: {output:?}");
        assert_eq!(output.code, 1, "{path}");
    }
}

#[test]
fn generated_keys_have_32_bytes_and_differ() {
    let keys = [run(&offline::KEYGEN, ""), run(&offline::KEYGEN, "")];
    assert!(keys.iter().all(|key| key.stdout.len() == 45 && key.stdout.ends_with(b"=\n")), "{keys:?}");
    assert_ne!(keys[0], keys[1]);
}
