//! Keeps the tables of `assets/docs/configuration.md` equal to those of keys, flags and providers.

use std::collections::BTreeMap;

use super::agent_flags::{OTHER_FLAGS, SETTING_FLAGS};
use super::definition_schema::{CHECK, LOCALITY, NAMED_PORT, SERVICE, TAGGED_ADDRESS, WEIGHTS};
use super::join_provider::{self, Argument, PROVIDERS, Provider};
use super::key::{Key, Kind, Support};
use super::table::KEYS;

const KEY_HEAD: &str = "| key | type or default | meaning |\n|---|---|---|\n";

/// The tables of a service definition, each with the prefix of its keys.
const SERVICE_TABLES: &[(&str, &[Key])] = &[
    ("", SERVICE),
    ("locality.", LOCALITY),
    ("ports[].", NAMED_PORT),
    ("tagged_addresses.TAG.", TAGGED_ADDRESS),
    ("weights.", WEIGHTS),
];

#[test]
fn the_page_has_each_key_flag_and_provider() {
    let sections = [
        ("reload", reloadable_keys()),
        ("keys", agent_keys()),
        ("tls", tls_blocks()),
        ("service", definition_keys(SERVICE_TABLES)),
        ("check", definition_keys(&[("", &CHECK)])),
        ("providers", PROVIDERS.iter().map(provider).collect::<Vec<_>>().join("\n")),
        ("flags", grouped("flags", "meaning", OTHER_FLAGS.iter().map(|it| (code(&format!("-{}", it.name)), it.help)))),
        ("without effect", grouped("keys", "reason", KEYS.iter().filter_map(|it| Some((names(it), no_effect(it)?))))),
        ("refused", grouped("keys", "reason", KEYS.iter().filter_map(|it| Some((names(it), refusal(it)?))))),
    ];
    shared_testing::assert_sections("configuration.md", &sections);
}

#[test]
fn keys_are_sorted_and_their_defaults_have_their_type() {
    assert!(KEYS.is_sorted_by_key(|key| key.path), "sort the rows of agent/node/config/src/table.rs by path");
    for key in KEYS {
        for default in [key.default_value(false), key.default_value(true)].into_iter().filter(|text| !text.is_empty()) {
            let is_valid = match key.kind {
                Kind::Bool => default.parse::<bool>().is_ok(),
                Kind::Int => default.parse::<i32>().is_ok(),
                Kind::Uint | Kind::Uint32 | Kind::Uint64 => default.parse::<u32>().is_ok(),
                Kind::Duration => shared_go::duration::parse(default).is_ok(),
                Kind::Address | Kind::Addresses => default.parse::<std::net::IpAddr>().is_ok(),
                Kind::Text => true,
                Kind::Float | Kind::Hosts | Kind::TextList | Kind::TextMap | Kind::Block | Kind::Blocks => false,
            };
            assert!(is_valid, "{}: {default} is not a default for {:?}", key.path, key.kind);
        }
    }
}

fn working_keys() -> impl Iterator<Item = &'static Key> {
    KEYS.iter().filter(|key| key.support == Support::Full)
}

/// Lists a block of several keys that are all reloadable as `block.*`, and leaves old names out.
fn reloadable_keys() -> String {
    let is_reloadable = |block: &&str| {
        let keys: Vec<_> = working_keys().filter(|key| key.path.starts_with(block)).collect();
        keys.len() > 1 && keys.iter().all(|key| key.is_reloadable)
    };
    let name = |key: &Key| {
        let mut blocks = key.path.match_indices('.').map(|(dot, _)| &key.path[..=dot]);
        blocks.find(is_reloadable).map_or_else(|| code(key.path), |block| code(&format!("{block}*")))
    };
    let mut names: Vec<_> = KEYS.iter().filter(|key| key.is_reloadable && new_name(key).is_none()).map(name).collect();
    names.dedup();
    names.join(", ") + "\n"
}

fn agent_keys() -> String {
    let row = |key: &Key| {
        let old_keys = working_keys().filter(|old| new_name(old) == Some(key.path));
        let old_names: String = old_keys.map(|old| format!(" Old name: {}.", names(old))).collect();
        format!("| {} | {} | {}{old_names} |\n", names(key), type_or_default(key), key.meaning)
    };
    let keys = working_keys().filter(|key| new_name(key).is_none() && tls_block(key).is_none());
    KEY_HEAD.to_owned() + &keys.map(row).collect::<String>()
}

/// Returns the path of the key for which `key` is only an old name.
fn new_name(key: &Key) -> Option<&'static str> {
    let name = key.meaning.strip_prefix("Old name of ")?.strip_suffix('.')?;
    working_keys().map(|key| key.path).find(|path| *path == name)
}

/// Returns the block and the name of a key in `tls` that overrides a more general key of that name.
fn tls_block(key: &Key) -> Option<(&'static str, &'static str)> {
    let (block, name) = key.path.rsplit_once('.').filter(|(block, _)| block.starts_with("tls."))?;
    let general = [name.to_owned(), format!("tls.defaults.{name}")];
    let overrides = |other: &Key| other.path != key.path && general.iter().any(|path| path == other.path);
    working_keys().any(overrides).then_some((block, name))
}

fn tls_blocks() -> String {
    grouped("keys", "block", working_keys().filter_map(tls_block).map(|(block, name)| (code(name), code(block))))
}

fn definition_keys(tables: &[(&str, &[Key])]) -> String {
    let mut rows = KEY_HEAD.to_owned();
    let mut unsupported = Vec::new();
    for (prefix, key) in tables.iter().flat_map(|(prefix, table)| table.iter().map(move |key| (prefix, key))) {
        let name = code(&format!("{prefix}{}", key.path));
        match (no_effect(key), refusal(key)) {
            (Some(why), _) => unsupported.push((name, format!("no effect: {why}"))),
            (_, Some(why)) => unsupported.push((name, format!("refused: {why}"))),
            _ => rows += &format!("| {name} | {} | {} |\n", type_or_default(key), key.meaning),
        }
    }
    format!("{rows}\n{}", grouped("unsupported keys", "result", unsupported.into_iter()))
}

fn no_effect(key: &Key) -> Option<&'static str> {
    match key.support {
        Support::Unneeded(why) | Support::Ignored(why) => Some(why),
        Support::Enterprise => Some("it belongs to Consul Enterprise"),
        Support::Deprecated => Some("it is deprecated in Consul"),
        Support::Full | Support::Refused(_) => None,
    }
}

fn refusal(key: &Key) -> Option<&'static str> {
    if let Support::Refused(why) = key.support { Some(why) } else { None }
}

/// Returns the path of a key, followed by its flag.
fn names(key: &Key) -> String {
    match SETTING_FLAGS.iter().find(|(_, path)| *path == key.path) {
        Some((flag, _)) => format!("`{}` (`-{flag}`)", key.path),
        None => code(key.path),
    }
}

/// Names the type unless the default shows it, as `false` or `30s` does.
fn type_or_default(key: &Key) -> String {
    let value = |text: &str| match text.strip_prefix('(').and_then(|rest| rest.strip_suffix(')')) {
        Some(description) => description.to_owned(),
        None => code(text),
    };
    let shows_type = !key.default_value(false).is_empty() && !key.kind.depends_on_interfaces();
    let parts = [
        (!shows_type).then(|| type_name(key.kind).to_owned()),
        (!key.default.is_empty()).then(|| value(key.default)),
        key.dev_default.map(|default| format!("with `-dev` {}", value(default))),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

fn type_name(kind: Kind) -> &'static str {
    match kind {
        Kind::Bool => "boolean",
        Kind::Int | Kind::Uint | Kind::Uint32 | Kind::Uint64 => "integer",
        Kind::Float => "number",
        Kind::Text => "string",
        Kind::Duration => "duration",
        Kind::Address => "address",
        Kind::Addresses => "addresses",
        Kind::Hosts => "list of addresses",
        Kind::TextList => "list of strings",
        Kind::TextMap => "map of strings",
        Kind::Block => "block",
        Kind::Blocks => "list of blocks",
    }
}

fn provider(provider: &Provider) -> String {
    let arguments: String = provider.arguments.iter().map(argument).collect();
    format!("### `provider={}`: {}\n\n{arguments}", provider.name, provider.title)
}

fn argument(argument: &Argument) -> String {
    let names: Vec<_> = [argument.name, argument.alias].into_iter().filter(|name| !name.is_empty()).map(code).collect();
    let mut notes: Vec<_> = argument.variables.iter().map(|name| code(&format!("${name}"))).collect();
    notes.extend(argument.is_required.then(|| "required".to_owned()));
    notes.extend((!argument.default.is_empty()).then(|| code(argument.default)));
    let notes = if notes.is_empty() { String::new() } else { format!(" ({})", notes.join(", ")) };
    let values = match argument.kind {
        join_provider::Kind::OneOf(values) => format!(" One of `{}`.", values.join("`, `")),
        _ => String::new(),
    };
    format!("- {}{notes}: {}{values}\n", names.join(" or "), argument.meaning)
}

/// Returns a table with one row for all names that have the same text.
fn grouped<Text: Ord + std::fmt::Display>(
    left: &str,
    right: &str,
    rows: impl Iterator<Item = (String, Text)>,
) -> String {
    let mut groups: BTreeMap<Text, Vec<String>> = BTreeMap::new();
    for (name, text) in rows {
        groups.entry(text).or_default().push(name);
    }
    let mut lines: Vec<_> = groups.iter().map(|(text, names)| format!("| {} | {text} |\n", names.join(", "))).collect();
    lines.sort();
    format!("| {left} | {right} |\n|---|---|\n{}", lines.concat())
}

fn code(text: &str) -> String {
    format!("`{text}`")
}
