//! The help of the program, and that of each verb.

use std::fmt::Write;

use console_config::flags::{FLAGS, Flag};

use crate::cli::{Verb, verbs};

pub(crate) fn of_program() -> String {
    let mut text = "console: a live view of a Consul-compatible cluster\n\n".to_owned();
    for (at, verb) in verbs().enumerate() {
        let head = if at == 0 { "usage:" } else { "" };
        let _ = writeln!(text, "{head:6} {:29}  {}", usage(&verb), verb.summary());
    }
    let flags = flag_lines(&FLAGS.iter().collect::<Vec<_>>(), Some);
    format!(
        "{text}\n{flags}\n\
         console VERB --help has the flags and the exit codes of one verb.\n\
         CONSUL_HTTP_SSL, CONSUL_HTTP_SSL_VERIFY and CONSUL_HTTP_AUTH work as with consul.\n\
         Press ? in the console for its keys. Closing it does not affect the cluster.\n"
    )
}

pub(crate) fn of_verb(verb: &Verb) -> String {
    let mut text = format!("usage: {}\n{}\n", usage(verb), verb.help);
    let is_own = |flag: &&Flag| {
        verb.flags.contains(&flag.name) || flag.help.lines().filter_map(split_verb).any(|(name, _)| name == verb.name)
    };
    let flags: Vec<&Flag> = FLAGS.iter().filter(is_own).collect();
    let own_line = |line| split_verb(line).map_or(Some(line), |(name, rest)| (name == verb.name).then_some(rest));
    if !flags.is_empty() {
        let _ = write!(text, "\n{}", flag_lines(&flags, own_line));
    }
    if verb.flags.contains(&"addr") {
        text.push_str("\nconsole --help has the flags for token, TLS, context and datacenter.\n");
    }
    text
}

fn usage(verb: &Verb) -> String {
    let words: Vec<&str> = ["console", verb.name, verb.arguments].into_iter().filter(|word| !word.is_empty()).collect();
    words.join(" ")
}

/// Splits a line of a flag's help that is about one verb: `wait: until there is a leader`.
fn split_verb(line: &str) -> Option<(&str, &str)> {
    line.split_once(": ").filter(|(name, _)| verbs().any(|verb| verb.name == *name))
}

fn flag_lines(flags: &[&Flag], shown: impl Fn(&'static str) -> Option<&'static str>) -> String {
    let usage = |flag: &Flag| format!("--{} {}", flag.name, flag.value.unwrap_or_default());
    let width = flags.iter().map(|flag| usage(flag).len()).max().unwrap_or(0);
    let mut text = String::new();
    for flag in flags {
        let mut head = usage(flag);
        for line in flag.help.lines().filter_map(&shown) {
            let _ = writeln!(text, "  {head:width$}  {line}");
            head.clear();
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_of_a_verb_fits_a_screen_and_has_only_its_own_flags() {
        for verb in verbs() {
            let help = of_verb(&verb);
            assert!(help.lines().count() < 24, "{help}");
            assert!(verb.flags.iter().all(|name| help.contains(&format!("  --{name} "))), "{help}");
            assert_eq!(help.contains("  --can-lose"), verb.name == "wait", "{help}");
            assert_eq!(help.contains("one step takes"), verb.name == "restart", "{help}");
        }
    }
}
