//! Keeps the commands of `assets/docs/commands.md` equal to the table of commands.

use shared_testing::{assert_sections, table};

use super::{COMMANDS, Command, Entry};

const CONSUL: &str = "https://developer.hashicorp.com/consul/commands";

/// The commands that today's Consul lacks, by the beginning of their path, with the page that describes them.
const OWN: &[(&str, &str)] = &[
    ("acl translate-rules", "compat.md#commands"),
    ("data", "operations.md"),
    ("kv history", "history.md"),
    ("kv restore", "history.md"),
    ("secure", "security.md"),
    ("snapshot unpack", "migrate.md"),
];

/// The groups whose commands share one page of Consul's reference.
const ONE_PAGE: &[&str] =
    &["connect ca", "operator autopilot", "operator raft", "operator usage", "tls ca", "tls cert"];

fn commands(entries: &'static [Entry]) -> Vec<&'static Command> {
    let of_entry = |entry: &Entry| match *entry {
        Entry::Command(command) => vec![command],
        Entry::Group(group) => commands(group.commands),
    };
    entries.iter().flat_map(of_entry).collect()
}

fn link(path: &str) -> String {
    if let Some((_, page)) = OWN.iter().find(|(own, _)| path.starts_with(own)) {
        return format!("[Quorate]({page})");
    }
    let group = path.rsplit_once(' ').map(|(group, _)| group);
    let page = group.filter(|group| ONE_PAGE.contains(group)).unwrap_or(path);
    format!("[Consul]({CONSUL}/{})", page.replace(' ', "/"))
}

#[test]
fn the_reference_has_each_command() {
    let row = |command: &Command| vec![format!("`{}`", command.path), command.synopsis.to_owned(), link(command.path)];
    let rows = commands(COMMANDS).into_iter().map(row);
    assert_sections("commands.md", &[("commands", table(&["command", "purpose", "described by"], rows))]);
}
