//! The flags of the agent. Most of them set a key of the configuration, whose row gives their type and help text.
//!
//! Called by `load`. Files and flags end up in the same [`Settings`], so both are checked by the same code.

use std::sync::LazyLock;

use serde_json::{Map, Value};
use shared_go::flags::{self, Flag};

use super::errors::Errors;
use super::key::{Kind, Support};
use super::lookup;
use super::settings::Settings;

/// Flags that set a key: name and key.
pub(super) const SETTING_FLAGS: &[(&str, &str)] = &[
    ("advertise", "advertise_addr"),
    ("advertise-wan", "advertise_addr_wan"),
    ("allow-write-http-from", "http_config.allow_write_http_from"),
    ("alt-domain", "alt_domain"),
    ("auto-reload-config", "auto_reload_config"),
    ("bind", "bind_addr"),
    ("bootstrap", "bootstrap"),
    ("bootstrap-expect", "bootstrap_expect"),
    ("bootstrap-snapshot", "bootstrap_snapshot"),
    ("check_output_max_size", "check_output_max_size"),
    ("client", "client_addr"),
    ("data-dir", "data_dir"),
    ("datacenter", "datacenter"),
    ("default-query-time", "default_query_time"),
    ("disable-host-node-id", "disable_host_node_id"),
    ("disable-keyring-file", "disable_keyring_file"),
    ("dns-port", "ports.dns"),
    ("domain", "domain"),
    ("enable-local-script-checks", "enable_local_script_checks"),
    ("enable-script-checks", "enable_script_checks"),
    ("encrypt", "encrypt"),
    ("grpc-port", "ports.grpc"),
    ("grpc-tls-port", "ports.grpc_tls"),
    ("http-port", "ports.http"),
    ("https-port", "ports.https"),
    ("join", "start_join"),
    ("join-wan", "start_join_wan"),
    ("log-file", "log_file"),
    ("log-json", "log_json"),
    ("log-level", "log_level"),
    ("log-rotate-bytes", "log_rotate_bytes"),
    ("log-rotate-duration", "log_rotate_duration"),
    ("log-rotate-max-files", "log_rotate_max_files"),
    ("max-query-time", "max_query_time"),
    ("node", "node_name"),
    ("node-id", "node_id"),
    ("node-meta", "node_meta"),
    ("non-voting-server", "non_voting_server"),
    ("pid-file", "pid_file"),
    ("primary-gateway", "primary_gateways"),
    ("protocol", "protocol"),
    ("raft-protocol", "raft_protocol"),
    ("read-replica", "read_replica"),
    ("recursor", "recursors"),
    ("rejoin", "rejoin_after_leave"),
    ("retry-interval", "retry_interval"),
    ("retry-interval-wan", "retry_interval_wan"),
    ("retry-join", "retry_join"),
    ("retry-join-wan", "retry_join_wan"),
    ("retry-max", "retry_max"),
    ("retry-max-wan", "retry_max_wan"),
    ("segment", "segment"),
    ("serf-lan-allowed-cidrs", "serf_lan_allowed_cidrs"),
    ("serf-lan-bind", "serf_lan"),
    ("serf-lan-port", "ports.serf_lan"),
    ("serf-wan-allowed-cidrs", "serf_wan_allowed_cidrs"),
    ("serf-wan-bind", "serf_wan"),
    ("serf-wan-port", "ports.serf_wan"),
    ("server", "server"),
    ("server-port", "ports.server"),
    ("syslog", "enable_syslog"),
    ("ui", "ui"),
    ("ui-content-path", "ui_content_path"),
    ("ui-dir", "ui_dir"),
];

const ATLAS_HELP: &str = "No effect: Atlas has been shut down. Use -retry-join.";

/// Flags that set no key.
#[rustfmt::skip]
pub(super) const OTHER_FLAGS: &[Flag] = &[
    Flag::new("atlas", flags::Kind::String, ATLAS_HELP).value("value"),
    Flag::new("atlas-endpoint", flags::Kind::String, ATLAS_HELP).value("value"),
    Flag::new("atlas-join", flags::Kind::BoolValue, ATLAS_HELP),
    Flag::new("atlas-token", flags::Kind::String, ATLAS_HELP).value("value"),
    Flag::new("config-dir", flags::Kind::List,
        "Directory of configuration files; its .json and .hcl files are read sorted by name. Can be repeated."),
    Flag::new("config-file", flags::Kind::List, "Configuration file, .json or .hcl. Can be repeated."),
    Flag::new("config-format", flags::Kind::String,
        "Format of all configuration files, whatever their names: hcl or json."),
    Flag::new("dev", flags::Kind::BoolValue, "Starts a server that keeps all data in memory and listens on loopback."),
    Flag::new("hcl", flags::Kind::List, "Configuration text in HCL. Can be repeated."),
];

/// [`SETTING_FLAGS`] as a table for the parser.
static SETTING_TABLE: LazyLock<Vec<Flag>> = LazyLock::new(setting_flags);

fn setting_flags() -> Vec<Flag> {
    SETTING_FLAGS.iter().filter_map(|(name, path)| Some(setting_flag(name, lookup::key(path)?))).collect()
}

fn setting_flag(name: &'static str, key: &super::key::Key) -> Flag {
    let help = match key.support {
        Support::Full => key.meaning.to_owned(),
        Support::Enterprise | Support::Deprecated => "No effect: only Consul Enterprise has it.".to_owned(),
        Support::Unneeded(why) | Support::Ignored(why) => format!("No effect: {why}."),
        Support::Refused(why) => format!("Not supported: {why}."),
    };
    // Consul keeps durations as text and refuses invalid ones later, together with those of files.
    let (kind, value) = match key.kind {
        Kind::Bool => (flags::Kind::BoolValue, ""),
        Kind::Int | Kind::Uint | Kind::Uint32 | Kind::Uint64 => (flags::Kind::IntValue, "value"),
        Kind::TextList | Kind::Hosts => (flags::Kind::List, "value"),
        Kind::TextMap => (flags::Kind::List, "key:value"),
        Kind::Text | Kind::Duration | Kind::Address | Kind::Addresses | Kind::Float | Kind::Block | Kind::Blocks => {
            (flags::Kind::String, "value")
        }
    };
    let can_repeat = if kind == flags::Kind::List { " Can be repeated." } else { "" };
    // Only the help shows this default: `parse` ignores a flag that is not given.
    let default = Some(key.default_value(false)).filter(|default| *default != "false").unwrap_or_default();
    // Leaked once for each flag, because flag tables hold static texts.
    Flag::new(name, kind, format!("{help}{can_repeat}").leak()).value(value).default(default)
}

fn tables() -> [&'static [Flag]; 2] {
    [&SETTING_TABLE, OTHER_FLAGS]
}

/// The parsed flags.
#[derive(Debug, Default)]
pub(super) struct Flags {
    pub dev: bool,
    /// Files and directories in the order given.
    pub paths: Vec<String>,
    pub format: Option<String>,
    pub hcl: Vec<String>,
    pub settings: Settings,
    /// Names of the Atlas flags that were given.
    pub atlas: Vec<&'static str>,
}

/// Parses the agent's arguments.
pub(super) fn parse(arguments: &[String]) -> Result<Flags, Errors> {
    let parsed = flags::parse(&tables(), arguments).map_err(|error| match error {
        flags::Error::Help => Errors::Help(help()),
        error => Errors::Usage(format!("{error}\n{}", flags::usage(&tables()))),
    })?;
    if !parsed.rest().is_empty() {
        let text = format!("==> Unexpected extra arguments: [{}]\n", parsed.rest().join(" "));
        return Err(Errors::Usage(text));
    }
    let mut settings = Settings::default();
    for (name, path) in SETTING_FLAGS {
        if let (true, Some(key)) = (parsed.is_given(name), lookup::key(path)) {
            settings.merge(key, value(&parsed, name, key.kind), &format!("flag -{name}"));
        }
    }
    let atlas = OTHER_FLAGS.iter().map(|flag| flag.name).filter(|name| name.starts_with("atlas"));
    Ok(Flags {
        dev: parsed.is_on("dev"),
        paths: (parsed.in_order())
            .filter(|(name, _)| matches!(*name, "config-file" | "config-dir"))
            .map(|(_, path)| path.to_owned())
            .collect(),
        format: parsed.given_text("config-format").map(str::to_owned),
        hcl: parsed.list("hcl").to_vec(),
        atlas: atlas.filter(|name| parsed.is_given(name)).collect(),
        settings,
    })
}

/// The key that a flag sets, for a hint when a file uses the flag's name as a key.
pub(super) fn key_of_flag(name: &str) -> Option<&'static str> {
    let flag = SETTING_FLAGS.iter().find(|(flag, _)| flag.replace('-', "_") == name);
    flag.map(|(_, key)| *key)
}

/// The value of a flag that was given, as a file would have it.
fn value(parsed: &flags::Parsed, name: &str, kind: Kind) -> Value {
    match kind {
        Kind::Bool => Value::Bool(parsed.is_on(name)),
        Kind::Int | Kind::Uint | Kind::Uint32 | Kind::Uint64 => Value::from(parsed.given_int(name).unwrap_or(0)),
        Kind::TextList | Kind::Hosts => parsed.list(name).iter().cloned().map(Value::from).collect(),
        Kind::TextMap => {
            let pair = |text: &String| {
                let (key, value) = text.split_once(':').unwrap_or((text, ""));
                (key.to_owned(), Value::from(value))
            };
            Value::Object(parsed.list(name).iter().map(pair).collect::<Map<_, _>>())
        }
        Kind::Text | Kind::Duration | Kind::Address | Kind::Addresses | Kind::Float | Kind::Block | Kind::Blocks => {
            Value::from(parsed.text(name))
        }
    }
}

/// The output of `agent -h`.
pub fn help() -> String {
    format!(
        "Usage: agent agent [options]\n\n  Starts an agent and runs until an interrupt is received. The agent is\n  \
         one node of a cluster: a server with -server, otherwise a client.\n  \
         To try it, give -dev: that starts one server that keeps nothing on disk.\n\n{}",
        flags::options("Command Options", &tables()),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_setting_flag_has_a_key() {
        for (name, path) in SETTING_FLAGS {
            assert!(lookup::key(path).is_some(), "-{name} sets {path}, which has no row in config/table.rs");
        }
    }

    #[test]
    fn the_help_has_the_defaults_of_settings() {
        assert!(help().contains("The default is 8500."), "{}", help());
    }

    #[test]
    fn node_meta_is_split_at_its_first_colon() {
        let arguments = ["-node-meta", "a:b:c", "-node-meta=d"].map(str::to_owned);
        let settings = parse(&arguments).expect("valid flags").settings;
        let setting = settings.get("node_meta").expect("set");
        assert_eq!(setting.value, serde_json::json!({"a": "b:c", "d": ""}));
        assert_eq!(setting.source(), "flag -node-meta");
    }
}
