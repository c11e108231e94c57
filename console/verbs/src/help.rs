//! The help of the program, and that of each verb.

use console_config::flags::{FLAGS, Flag, SCREEN};
use console_ui::text::text_width;

use crate::cli::{Group, Verb, verbs};

const COLUMNS: usize = 80;
/// The column at which the description of a verb or a flag begins.
const INDENT: usize = 26;

pub(crate) fn of_program() -> String {
    let groups: String = Group::LISTED.into_iter().map(|group| format!("{group:?}:\n{}", verb_rows(group))).collect();
    format!(
        "console: a live view of a Consul-compatible cluster\n\n\
         usage: console [SUBCOMMAND] [--addr HOST:PORT] [--token-file FILE] [flags]\n\n\
         {groups}\n\
         console SUBCOMMAND --help has the flags and the exit codes of a subcommand.\n"
    )
}

pub(crate) fn of_verb(verb: &Verb) -> String {
    let lines: Vec<String> = verb.help.lines().flat_map(|line| text_width::wrap(line, COLUMNS)).collect();
    let mut sections = vec![format!("usage: {}\n\n{}\n", usage(verb), lines.join("\n"))];
    if verb.name == "get" {
        sections.push(format!("Kinds, each with its own --help:\n{}", verb_rows(Group::Lists)));
    }
    sections.push(FLAGS.iter().filter_map(|flag| flag_row(flag, verb)).collect());
    if verb.flags.contains(&"addr") && verb.name != SCREEN {
        sections.push(format!("console {SCREEN} --help has the flags for token, TLS, context and datacenter.\n"));
    }
    sections.retain(|section| !section.is_empty());
    sections.join("\n")
}

pub(crate) fn usage(verb: &Verb) -> String {
    let get = if verb.group == Group::Lists { "get " } else { "" };
    format!("console {get}{} {}", verb.name, verb.arguments).trim_end().to_owned()
}

fn verb_rows(group: Group) -> String {
    group.verbs().map(|verb| row(format!("{} {}", verb.name, verb.arguments), [verb.summary()])).collect()
}

/// The row of a flag in the help of a verb, if it has one. A line of a flag's help may begin with the verb that it is
/// about: `wait: until there is a leader`.
fn flag_row(flag: &Flag, verb: &Verb) -> Option<String> {
    let own_line = |line: &'static str| match line.split_once(": ") {
        Some((name, rest)) if verbs().any(|verb| verb.name == name) => (name == verb.name).then_some(rest),
        _ => verb.flags.contains(&flag.name).then_some(line),
    };
    let head = format!("--{} {}", flag.name, flag.value.unwrap_or_default());
    Some(row(head, flag.help.lines().filter_map(own_line))).filter(|row| !row.is_empty())
}

fn row(mut head: String, lines: impl IntoIterator<Item = &'static str>) -> String {
    let lines = lines.into_iter().flat_map(|line| text_width::wrap(line, COLUMNS - INDENT));
    lines.map(|line| format!("  {:width$}{}\n", std::mem::take(&mut head), line.trim(), width = INDENT - 2)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_help_fits_40_lines_of_80_columns() {
        for help in verbs().map(|verb| of_verb(&verb)).chain([of_program()]) {
            assert!(help.lines().count() <= 40, "{help}");
            assert!(help.lines().all(|line| line.len() <= 80), "{help}");
        }
    }

    #[test]
    fn the_flags_of_a_verb_come_before_those_of_the_connection() {
        for (name, flag) in [(SCREEN, "--read-only"), ("wait", "--timeout"), ("apply", "--plan")] {
            let help = of_verb(&verbs().find(|verb| verb.name == name).expect("a verb"));
            let (own, _) = help.split_once("\n  --addr ").expect("the first flag of the connection");
            assert!(own.contains(&format!("\n  {flag} ")) && !own.contains("--ca-file"), "{help}");
        }
    }

    #[test]
    fn every_flag_is_in_the_help_of_its_own_verbs() {
        let has = |verb: &Verb, name: &str| of_verb(verb).contains(&format!("\n  --{name} "));
        for verb in verbs() {
            assert!(verb.flags.iter().all(|name| has(&verb, name)), "{}", verb.name);
            assert_eq!(has(&verb, "can-lose"), verb.name == "wait", "{}", verb.name);
            assert_eq!(of_verb(&verb).contains("one step takes"), verb.name == "restart", "{}", verb.name);
        }
        for flag in FLAGS {
            assert!(verbs().any(|verb| has(&verb, flag.name)), "{}", flag.name);
        }
    }
}
