//! The table of the command line's flags, and the parsers of their values.

use std::ops::RangeInclusive;
use std::time::Duration;

use color_eyre::eyre::{Result, bail, eyre};
use console_client::base::secret::Secret;
use console_migration::{Command, Program};
use console_ui::widget::capabilities::Colors;
use shared_api::address::ADDRESS_DEFAULT;
use shared_i18n::Language;

use crate::options::Options;

/// A row of [`FLAGS`].
#[derive(Clone, Copy, Debug)]
pub struct Flag {
    pub name: &'static str,
    /// Placeholder of the value; `None` for a switch.
    pub value: Option<&'static str>,
    pub help: &'static str,
    /// The verbs that obey this flag; empty for a flag that all verbs accept.
    pub(crate) verbs: &'static [&'static str],
    /// Stores the flag's value in the options. A switch gets a boolean in one of Go's spellings.
    pub(crate) set: fn(&mut Options, &str) -> Result<()>,
}

const fn flag(
    name: &'static str,
    value: &'static str,
    help: &'static str,
    set: fn(&mut Options, &str) -> Result<()>,
) -> Flag {
    Flag { name, value: Some(value), help, verbs: &[], set }
}

const fn switch(name: &'static str, help: &'static str, set: fn(&mut Options, &str) -> Result<()>) -> Flag {
    Flag { name, value: None, help, verbs: &[], set }
}

impl Flag {
    const fn only(self, verbs: &'static [&'static str]) -> Self {
        Self { verbs, ..self }
    }
}

/// Stores the value of a switch.
macro_rules! sets {
    ($($field:ident).+) => {
        |options, value| {
            options.$($field).+ = shared_go::strconv::to_bool(value) == Some(true);
            Ok(())
        }
    };
}

/// The verb that opens the screen. It runs if no verb is given.
pub const SCREEN: &str = "open";

/// The verbs that obey the flags of a migration: `migrate`, and the screen for its command `:migrate`.
const MIGRATING: &[&str] = &["migrate", SCREEN];

const PLANNING: &[&str] = &["plan", "apply"];
const WITH_FILES: &[&str] = &["export", "plan", "apply"];

/// All flags, in the order of the help. Help, completions and the parser use this table.
pub const FLAGS: &[Flag] = &[
    flag("datacenters", "N", "demo: run this many federated datacenters, 1 to 5  [1]", |options, value| {
        let count = value.parse().ok().filter(|count| (1..=5).contains(count));
        options.datacenters = Some(count.ok_or_else(|| eyre!("must be a number from 1 to 5, not {value:?}"))?);
        Ok(())
    })
    .only(&["demo"]),
    flag("color", "WHEN", "auto, always, never, 16 or 256  [auto]", |options, value| {
        options.colors = parse_colors(value)?;
        Ok(())
    }),
    switch("read-only", "disable all keys that change the cluster", sets!(read_only)),
    switch("mouse", "select and scroll with the mouse; shift selects text", sets!(mouse)),
    switch("ascii", "draw with ASCII characters only", sets!(ascii)),
    flag("language", "LANG", "en or zh  [$LC_ALL, $LC_MESSAGES, $LANG]", |options, value| {
        options.language = Some(match value {
            "en" => Language::English,
            "zh" => Language::Chinese,
            _ => bail!("must be en or zh, not {value:?}"),
        });
        Ok(())
    }),
    switch("json", "print as JSON", sets!(json)),
    flag("filter", "FILTER", "only the rows that match: text, !text, field=value, field~regex, or", |options, value| {
        if options.filter.replace(value.to_owned()).is_some() {
            bail!("is given twice; separate the conditions by spaces in one");
        }
        Ok(())
    }),
    flag("group", "FIELD", "one row for each value of a field, such as zone or meta.version", |options, value| {
        if options.group.replace(value.to_owned()).is_some() {
            bail!("is given twice; rows are grouped by one field");
        }
        Ok(())
    }),
    switch("follow", "go on with new events, one a line", sets!(follow)),
    flag("snapshot", "FILE", "browse a backup; with an address, compare it and restore keys", |options, value| {
        options.snapshot = Some(value.into());
        Ok(())
    })
    .only(&[SCREEN]),
    flag("recording", "DIR", "directory of the recording to write or to read", |options, value| {
        options.recording = Some(value.to_owned());
        Ok(())
    }),
    flag("keep", "AGE", "record: remove what is older, such as 12h or 7d  [7d]", |options, value| {
        options.keep = Some(value.to_owned());
        Ok(())
    }),
    flag(
        "size",
        "SIZE",
        "record: remove the oldest files above this size, such as 500M or 2G  [512M]",
        |options, value| {
            options.size = Some(value.to_owned());
            Ok(())
        },
    ),
    flag(
        "at",
        "TIME",
        "replay: start at 02:25, 2026-12-24T02:25, or 30m before the end  [the end]",
        |options, value| {
            options.at = Some(value.to_owned());
            Ok(())
        },
    ),
    flag("count", "N", "wait: until the filter admits at least N rows, N..M rows, or none  [1]", |options, value| {
        options.count = Some(parse_count_range(value)?);
        Ok(())
    })
    .only(&["wait"]),
    flag("all", "FILTER", "wait: until all those rows also match this filter", |options, value| {
        if options.all.replace(value.to_owned()).is_some() {
            bail!("is given twice; separate the conditions by spaces in one");
        }
        Ok(())
    })
    .only(&["wait"]),
    switch("partial", "wait: if rows are hidden or unknown, judge the others", sets!(partial)).only(&["wait"]),
    flag("can-lose", "N", "wait: until this many servers may fail", |options, value| {
        options.can_lose = Some(parse_count(value)?);
        Ok(())
    })
    .only(&["wait"]),
    switch("leader", "wait: until there is a leader", sets!(leader)).only(&["wait"]),
    flag("service", "NAME", "wait: until this service has a passing instance", |options, value| {
        options.service = Some(value.to_owned());
        Ok(())
    })
    .only(&["wait"]),
    flag("instances", "N", "wait: the number of passing instances  [1]", |options, value| {
        options.instances = Some(parse_count(value)?);
        Ok(())
    })
    .only(&["wait"]),
    flag(
        "timeout",
        "AGE",
        "wait: give up after this time, such as 90s or 10m  [5m]\nrestart: stop when one step takes this long  [5m]\n\
         migrate: give up when a command or a wait lasts this long  [1m]\nbackup: kill the command after this time  [5m]",
        |options, value| {
            options.timeout = Some(parse_duration(value)?);
            Ok(())
        },
    )
    .only(&["wait", "restart", "migrate", "backup", SCREEN]),
    flag(
        "exec",
        "COMMAND",
        "restart: the shell command that restarts the server {node} at {address}\n\
         backup: the shell command that ships the backup $QUORATE_FILE",
        |options, value| {
            if value.trim().is_empty() {
                bail!("needs a command, such as \"ssh {{node}} sudo systemctl restart consul\"");
            }
            options.exec = Some(value.to_owned());
            Ok(())
        },
    )
    .only(&["restart", "backup", SCREEN]),
    switch(
        "trust-command",
        "restart: if a restart cannot be observed, trust that the command has done it",
        sets!(trust_command),
    )
    .only(&["restart", SCREEN]),
    switch("check", "migrate: only rehearse, which changes nothing", sets!(check)).only(&["migrate"]),
    flag(
        "server-config",
        "PATH",
        "migrate: configuration directory or file of a server; repeat it for more",
        |options, value| {
            options.migration.server_configs.push(value.to_owned());
            Ok(())
        },
    )
    .only(MIGRATING),
    flag(
        "dns-addr",
        "IP:PORT",
        "migrate: DNS address of the agent, over TCP  [the one that it reports]",
        |options, value| {
            let address =
                value.parse().map_err(|_| eyre!("must be an address such as 10.0.0.1:8600, not {value:?}"))?;
            options.migration.dns_address = Some(address);
            Ok(())
        },
    )
    .only(MIGRATING),
    switch("skip-check", "migrate: begin without a rehearsal", sets!(migration.skips_rehearsal)).only(MIGRATING),
    flag("to", "PROGRAM", "migrate: quorate, or consul for the way back  [quorate]", |options, value| {
        options.migration.to = match value {
            "quorate" => Program::Quorate,
            "consul" => Program::Consul,
            _ => bail!("must be quorate or consul, not {value:?}"),
        };
        Ok(())
    })
    .only(MIGRATING),
    flag("trial", "COMMAND", "migrate: tries the start on {node} while the old server runs", |options, value| {
        options.set_command(Command::Trial, value)
    })
    .only(MIGRATING),
    flag("stop", "COMMAND", "migrate: stops the old server {node} at {address}, without a leave", |options, value| {
        options.set_command(Command::Stop, value)
    })
    .only(MIGRATING),
    flag("copy", "COMMAND", "migrate: copies the snapshot {file} to {node}", |options, value| {
        options.set_command(Command::Copy, value)
    })
    .only(MIGRATING),
    flag("start", "COMMAND", "migrate: starts the new server from that copy", |options, value| {
        options.set_command(Command::Start, value)
    })
    .only(MIGRATING),
    flag("undo-start", "COMMAND", "migrate: stops the new server after a failure", |options, value| {
        options.set_command(Command::UndoStart, value)
    })
    .only(MIGRATING),
    flag("undo-stop", "COMMAND", "migrate: starts the old server after a failure", |options, value| {
        options.set_command(Command::UndoStop, value)
    })
    .only(MIGRATING),
    switch("yes", "carry out the plan of migrate or apply without asking", sets!(yes)).only(&["migrate", "apply"]),
    switch("undo", "migrate: undo an unfinished run instead of resuming it", sets!(migration.undoes)).only(MIGRATING),
    flag(
        "journal",
        "DIR",
        "migrate: keeps progress and snapshot  [~/.local/state/quorate/migration]",
        |options, value| {
            options.migration.journal = Some(value.into());
            Ok(())
        },
    )
    .only(MIGRATING),
    flag("interval", "AGE", "backup: go on, and save one at this interval, such as 1h", |options, value| {
        options.interval = Some(parse_duration(value)?);
        Ok(())
    })
    .only(&["backup"]),
    flag("retain", "N", "backup: remove all but the newest N  [48 with --interval]", |options, value| {
        let count = value.parse().ok().filter(|count| *count > 0);
        options.retain = Some(count.ok_or_else(|| eyre!("must be a number from 1 on, not {value:?}"))?);
        Ok(())
    })
    .only(&["backup"]),
    flag("since", "AGE", "report: begin this long ago, such as 30m or 2d  [1h; 1d with --filter]", |options, value| {
        options.since = Some(parse_duration(value)?);
        Ok(())
    })
    .only(&["report"]),
    flag("kind", "KIND", "only keys, policies, roles, binding-rules or queries; repeat it for more", |options, value| {
        options.kinds.extend(value.split(',').map(str::to_owned));
        Ok(())
    })
    .only(WITH_FILES),
    flag("folder", "FOLDER", "only the keys with this prefix, and any --kind; repeat it for more", |options, value| {
        if value.is_empty() {
            bail!("needs a prefix of keys, or / for all");
        }
        options.folders.push(value.to_owned());
        Ok(())
    })
    .only(WITH_FILES),
    flag("only", "PATTERN", "export: manage only these names of a kind, such as policies/shop-*", |options, value| {
        options.only.push(value.to_owned());
        Ok(())
    })
    .only(&["export"]),
    flag("exclude", "PATTERN", "leave these objects alone, such as keys/*/password", |options, value| {
        options.exclude.push(value.to_owned());
        Ok(())
    })
    .only(WITH_FILES),
    flag("into", "FOLDER", "apply the keys of DIR under this prefix instead of their own", |options, value| {
        if value.is_empty() {
            bail!("needs a prefix of keys, or / for all");
        }
        options.into = Some(value.to_owned());
        Ok(())
    })
    .only(PLANNING),
    switch("strict", "fail if the plan has a warning", sets!(strict)).only(PLANNING),
    switch("reveal", "show the values in a plan that may be secrets", sets!(reveal)).only(PLANNING),
    switch("prune", "also delete objects without a file, in the scope of DIR", sets!(prune)).only(PLANNING),
    flag("plan", "ID", "apply: stop unless the plan is still the one that console plan printed", |options, value| {
        options.plan = Some(value.to_owned());
        Ok(())
    })
    .only(&["apply"]),
    // The flags of the connection come after those of each verb.
    flag(
        "addr",
        "HOST:PORT",
        "an agent  [$CONSUL_HTTP_ADDR, 127.0.0.1:8500]\n\
         also https://HOST/PATH, unix://PATH, ssh://USER@HOST\n\
         repeat it for agents that take over after a failure",
        |options, value| {
            options.addresses.push(parse_address(value)?);
            Ok(())
        },
    ),
    flag("token", "TOKEN", "ACL token  [$CONSUL_HTTP_TOKEN]", |options, value| {
        options.token = Some(Secret::new(value));
        Ok(())
    }),
    flag(
        "token-file",
        "FILE",
        "file with the token  [$CONSUL_HTTP_TOKEN_FILE]",
        |options, value| {
            options.token_file = Some(value.into());
            Ok(())
        },
    ),
    flag(
        "ca-file",
        "FILE",
        "CA certificates for https://  [$CONSUL_CACERT]",
        |options, value| {
            options.ca_file = Some(value.into());
            Ok(())
        },
    ),
    flag("ca-path", "DIR", "directory of CA certificates  [$CONSUL_CAPATH]", |options, value| {
        options.ca_path = Some(value.into());
        Ok(())
    }),
    flag("client-cert", "FILE", "certificate of this console  [$CONSUL_CLIENT_CERT]", |options, value| {
        options.client_cert = Some(value.into());
        Ok(())
    }),
    flag("client-key", "FILE", "key of that certificate  [$CONSUL_CLIENT_KEY]", |options, value| {
        options.client_key = Some(value.into());
        Ok(())
    }),
    flag(
        "tls-server-name",
        "NAME",
        "name in the agent certificate, if it is not the address  [$CONSUL_TLS_SERVER_NAME]",
        |options, value| {
            options.tls_server_name = Some(value.to_owned());
            Ok(())
        },
    ),
    flag("context", "NAME", "a cluster of console.toml, with addresses and token", |options, value| {
        options.context = Some(value.to_owned());
        Ok(())
    }),
    flag("config", "FILE", "the settings  [~/.config/quorate/console.toml]", |options, value| {
        options.config = Some(value.into());
        Ok(())
    }),
    flag("datacenter", "NAME", "this datacenter, at its servers or through the agent", |options, value| {
        options.datacenter = Some(value.to_owned());
        Ok(())
    }),
    switch("send-token", "also send the token to the agents of the member list", sets!(send_token)),
    switch("ssh-servers", "with ssh://, log in to the other servers too, and send them the token", sets!(ssh_servers)),
    switch("no-discover", "connect to the given addresses only", sets!(no_discover)),
    switch("version", "print the version", sets!(version)),
    switch("help", "print this help", sets!(help)),
];

fn parse_address(value: &str) -> Result<String> {
    let is_empty = value.trim().is_empty() || value.ends_with("://");
    if is_empty {
        bail!("needs the HTTP address of an agent, such as {ADDRESS_DEFAULT}, not {value:?}");
    }
    Ok(value.to_owned())
}

/// Parses `N` as at least N, `N..M` with both ends, and `none` or `0` as no row.
fn parse_count_range(value: &str) -> Result<RangeInclusive<usize>> {
    let range = match value.split_once("..") {
        Some((least, most)) => least.parse().ok().zip(most.parse().ok()).map(|(least, most)| least..=most),
        None if value == "none" => Some(0..=0),
        None => value.parse().ok().map(|least| if least == 0 { 0..=0 } else { least..=usize::MAX }),
    };
    range.filter(|range| !range.is_empty()).ok_or_else(|| eyre!("must be like 30, 28..30 or none, not {value:?}"))
}

fn parse_count(value: &str) -> Result<usize> {
    value.parse().map_err(|_| eyre!("must be a number from 0 on, not {value:?}"))
}

/// Parses a duration in Go's notation, or a number of days.
fn parse_duration(value: &str) -> Result<Duration> {
    let parsed = shared_go::duration::parse(value).ok().or_else(|| console_recording::parse_age(value).ok());
    parsed.ok_or_else(|| eyre!("must be a time with its unit, such as 90s, 10m or 2d, not {value:?}"))
}

fn parse_colors(value: &str) -> Result<Option<Colors>> {
    Ok(match value {
        "auto" => None,
        "never" => Some(Colors::None),
        "16" => Some(Colors::Sixteen),
        "always" | "256" => Some(Colors::Indexed),
        _ => bail!("must be auto, always, never, 16 or 256, not {value:?}"),
    })
}
