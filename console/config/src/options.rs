//! Parses the command line's flags, in the notation of Consul's programs: `-x v`, `-x=v`, `--x`.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use color_eyre::eyre::{Report, Result, bail, eyre};
use console_client::base::secret::Secret;
use console_migration::Command;
use console_ui::messages::effect::Discover;
use console_ui::model::rollout::RestartOptions;
use console_ui::widget::capabilities::Colors;
use shared_client::Settings;
use shared_go::addr::host_port;
use shared_go::{flags, url};
use shared_i18n::Language;

use crate::flags::FLAGS;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Options {
    pub addresses: Vec<String>,
    pub token: Option<Secret>,
    pub token_file: Option<PathBuf>,
    pub ca_file: Option<PathBuf>,
    /// A directory of CA certificates.
    pub ca_path: Option<PathBuf>,
    pub client_cert: Option<PathBuf>,
    pub client_key: Option<PathBuf>,
    pub tls_server_name: Option<String>,
    pub colors: Option<Colors>,
    pub ascii: bool,
    pub language: Option<Language>,
    pub read_only: bool,
    pub mouse: bool,
    pub json: bool,
    /// The filter that selects the rows that a list verb prints.
    pub filter: Option<String>,
    /// The field by which a verb groups the rows.
    pub group: Option<String>,
    /// Print new events as they arrive.
    pub follow: bool,
    /// Whether the token may be sent to servers that only the member list names.
    pub send_token: bool,
    pub no_discover: bool,
    /// Whether the console may log in by ssh to the servers of the member list, as it does to the given host.
    pub ssh_servers: bool,
    /// The datacenter to show instead of that of the given agents.
    pub datacenter: Option<String>,
    /// The number of datacenters in the demo.
    pub datacenters: Option<u8>,
    /// The directory of the recording that the console writes, replays, or uses to show the past.
    pub recording: Option<String>,
    pub keep: Option<String>,
    pub size: Option<String>,
    /// The backup to open.
    pub snapshot: Option<PathBuf>,
    /// The time at which a replay starts.
    pub at: Option<String>,
    /// The number of voters that the cluster must be able to lose before `console wait` succeeds.
    pub can_lose: Option<usize>,
    pub leader: bool,
    pub service: Option<String>,
    pub instances: Option<usize>,
    /// The numbers of rows at which `console wait` succeeds.
    pub count: Option<RangeInclusive<usize>>,
    /// The filter that all those rows must match.
    pub all: Option<String>,
    /// Whether a wait may judge only the rows that the token reads.
    pub partial: bool,
    pub timeout: Option<Duration>,
    /// The command that restarts a server, or ships a backup.
    pub exec: Option<String>,
    pub trust_command: bool,
    /// The time between two backups.
    pub interval: Option<Duration>,
    /// The number of backups to keep.
    pub retain: Option<usize>,
    /// Only rehearse the migration.
    pub check: bool,
    pub migration: console_migration::Options,
    /// Whether a plan is applied without asking for confirmation.
    pub yes: bool,
    /// The kinds of objects and the folders of keys to export, plan or apply.
    pub kinds: Vec<String>,
    pub folders: Vec<String>,
    /// The patterns of the names that a directory manages, and of those that it leaves alone.
    pub only: Vec<String>,
    pub exclude: Vec<String>,
    /// The folder of keys that a directory is applied to.
    pub into: Option<String>,
    /// Whether a warning of a plan is an error.
    pub strict: bool,
    /// Whether a plan shows the values that may be secrets.
    pub reveal: bool,
    /// Whether a plan also deletes the objects that have no file.
    pub prune: bool,
    /// The ID of the only plan that may be applied.
    pub plan: Option<String>,
    /// How far a report reaches back.
    pub since: Option<Duration>,
    /// The flags on this command line that only some verbs obey, each with those verbs.
    pub restricted: Vec<(&'static str, &'static [&'static str])>,
    /// The configuration file.
    pub config: Option<PathBuf>,
    /// Name of a cluster in the configuration.
    pub context: Option<String>,
    /// Arguments without a flag, such as the nodes of `console impact`.
    pub arguments: Vec<String>,
    pub help: bool,
    pub version: bool,
}

/// Other names of flags, from Consul.
const SYNONYMS: [(&str, &str); 2] = [("http-addr", "addr"), ("h", "help")];

/// [`FLAGS`] and [`SYNONYMS`] for the parser.
static GO_FLAGS: LazyLock<Vec<flags::Flag>> = LazyLock::new(|| {
    let rows = FLAGS.iter().flat_map(|flag| {
        let kind = if flag.value.is_some() { flags::Kind::String } else { flags::Kind::Bool };
        let synonyms = SYNONYMS.iter().filter(|(_, known)| *known == flag.name).map(|(synonym, _)| *synonym);
        synonyms.chain([flag.name]).map(move |name| flags::Flag::new(name, kind, flag.help))
    });
    rows.collect()
});

/// Replaces the error texts of Go's flag parser by the console's own.
fn reword(error: flags::Error) -> Report {
    match error {
        flags::Error::Undefined(name) => eyre!("unknown flag --{name}"),
        flags::Error::NeedsArgument(name) => eyre!("--{name} needs a value"),
        flags::Error::BadBool { name, value, .. } => eyre!("--{name} must be true or false, not {value:?}"),
        other => eyre!("{other}"),
    }
}

impl Options {
    pub fn parse(arguments: &[String]) -> Result<Self> {
        let mut options = Self::default();
        let mut rest = arguments.to_vec();
        // Go's parser stops at the first argument. Flags may follow arguments here, so parsing continues after each
        // one.
        while !rest.is_empty() {
            let parsed = flags::parse(&[&GO_FLAGS], &rest).map_err(reword)?;
            for (name, value) in parsed.in_order() {
                let known = SYNONYMS.iter().find(|(synonym, _)| *synonym == name).map_or(name, |(_, known)| known);
                let flag =
                    FLAGS.iter().find(|flag| flag.name == known).expect("the parser's table is made from this one");
                (flag.set)(&mut options, value).map_err(|why| eyre!("--{name} {why}"))?;
                if !flag.verbs.is_empty() {
                    options.restricted.push((flag.name, flag.verbs));
                }
            }
            options.arguments.extend(parsed.rest().first().cloned());
            rest = parsed.rest().iter().skip(1).cloned().collect();
        }
        if options.no_discover && (options.send_token || options.ssh_servers) {
            let flag = if options.send_token { "--send-token" } else { "--ssh-servers" };
            bail!("{flag} is for the servers that --no-discover leaves out; remove one of the two");
        }
        options.check_rehearsal()?;
        Ok(options)
    }

    /// Fails if a given flag would be ignored: by a rehearsal, or by a migration that skips the rehearsal.
    fn check_rehearsal(&self) -> Result<()> {
        for (flag, _) in self.restricted.iter().filter(|(flag, _)| *flag != "check") {
            let is_for_rehearsal = matches!(*flag, "server-config" | "dns-addr");
            if self.check && !is_for_rehearsal {
                bail!("--check only rehearses, and has no use for --{flag}; remove one of the two");
            }
            if is_for_rehearsal && !self.migration.rehearses() {
                bail!("--{flag} is for the rehearsal, which --skip-check and --to consul leave out");
            }
        }
        Ok(())
    }

    pub(crate) fn set_command(&mut self, command: Command, template: &str) -> Result<()> {
        if template.trim().is_empty() {
            bail!("needs a shell command");
        }
        self.migration.commands.insert(command, template.to_owned());
        Ok(())
    }

    pub fn migration(&self) -> console_migration::Options {
        let beside_recording = || Some(console_recording::own_directory()?.with_file_name("migration"));
        let journal = self.migration.journal.clone().or_else(beside_recording);
        console_migration::Options { journal, step_limit: self.timeout, ..self.migration.clone() }
    }

    /// Fails if the verb would ignore a flag.
    pub fn check_verb(&self, verb: &str) -> Result<()> {
        match self.restricted.iter().find(|(_, verbs)| !verbs.contains(&verb)) {
            Some((flag, verbs)) => bail!("--{flag} is for console {}", verbs.join(", ")),
            None => Ok(()),
        }
    }

    /// The limit of a wait, or of a step of a restart.
    pub fn timeout(&self) -> Duration {
        self.timeout.unwrap_or(Duration::from_secs(300))
    }

    pub fn restart(&self) -> RestartOptions {
        let limit_us = u64::try_from(self.timeout().as_micros()).unwrap_or(u64::MAX);
        RestartOptions { command: self.exec.clone(), limit_us, trusts_command: self.trust_command }
    }

    pub fn discover(&self) -> Discover {
        if self.no_discover {
            Discover::Off
        } else if self.send_token || self.ssh_servers {
            Discover::WithToken
        } else {
            Discover::WithoutToken
        }
    }

    /// The agents to connect to: one for each `--addr`, or the one that `environment` names. Flags win over the
    /// environment.
    pub fn agents(&self, environment: Settings) -> Vec<Settings> {
        // A token or token file of the flags replaces both the token and the token file of the environment.
        let (token, token_file) = match (&self.token, &self.token_file) {
            (None, None) => (environment.token.clone(), environment.token_file.clone()),
            (token, file) => (token.as_ref().map(|token| token.reveal().to_owned()), file.clone()),
        };
        let (ca_file, ca_path) = match (&self.ca_file, &self.ca_path) {
            (None, None) => (environment.ca_file.clone(), environment.ca_path.clone()),
            (file, path) => (file.clone(), path.clone()),
        };
        let settings = Settings {
            token,
            token_file,
            ca_file,
            ca_path,
            client_cert: self.client_cert.clone().or(environment.client_cert.clone()),
            client_key: self.client_key.clone().or(environment.client_key.clone()),
            tls_server_name: self.tls_server_name.clone().or(environment.tls_server_name.clone()),
            ..environment
        };
        let addresses =
            if self.addresses.is_empty() { std::slice::from_ref(&settings.address) } else { &self.addresses };
        settings.given(addresses.iter().take(usize::from(u8::MAX)).map(|address| with_port(address)))
    }
}

/// Adds Consul's HTTP port to an address without a port. With a scheme, the scheme's port applies.
pub(crate) fn with_port(address: &str) -> String {
    let (scheme, host) = match address.split_once("://") {
        Some(("ssh", _)) => return address.to_owned(),
        Some((scheme, host)) => (format!("{scheme}://"), host),
        None => (String::new(), address),
    };
    let (host, rest) = host.split_at(host.find(['/', '?', '#']).unwrap_or(host.len()));
    let is_bare_v6 = host.matches(':').count() > 1 && !host.contains(['[', '@']);
    let has_no_port = if host.starts_with('[') { host.ends_with(']') } else { !host.contains(':') };
    if is_bare_v6 && ends_in_port(host) {
        url::with_brackets(address)
    } else if is_bare_v6 || (has_no_port && scheme.is_empty()) {
        format!("{scheme}{}{rest}", host_port(host, 8500))
    } else {
        address.to_owned()
    }
}

/// Whether an IPv6 address without brackets ends in a port. `fd00::1:2` is also a valid address without a port, so in
/// such a text only 8500 and 8501 count as ports.
fn ends_in_port(host: &str) -> bool {
    let Some(port) = url::split_port(host).1.and_then(|port| port.parse::<u16>().ok()) else { return false };
    matches!(port, 8500 | 8501) || host.parse::<std::net::Ipv6Addr>().is_err()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(line: &str, expected: std::result::Result<Options, &str>) {
        let arguments: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        let parsed = Options::parse(&arguments).map_err(|error| error.to_string());
        match (parsed, expected) {
            (Ok(parsed), Ok(expected)) => assert_eq!(parsed, expected, "{line}"),
            (Err(error), Err(part)) => assert!(error.contains(part), "{line}: {error}"),
            (parsed, expected) => panic!("{line}: {parsed:?} is not {expected:?}"),
        }
    }

    #[test]
    fn flags_are_parsed_in_the_notation_of_consul() {
        let none = Options::default;
        check("", Ok(none()));
        let addresses = vec!["a:1".to_owned(), "b:2".to_owned()];
        check("-addr a:1 --addr=b:2", Ok(Options { addresses, ..none() }));
        check("--ascii", Ok(Options { ascii: true, ..none() }));
        check("--color never", Ok(Options { colors: Some(Colors::None), ..none() }));
        check("--color pink", Err("--color must be auto"));
        check("--addr", Err("--addr needs a value"));
        check("--addr=", Err("--addr needs the HTTP address of an agent, such as 127.0.0.1:8500, not \"\""));
        check("--addr=http://", Err("not \"http://\""));
        check("--timeout 30", Err("--timeout must be a time with its unit"));
        check("--can-lose -1", Err("--can-lose must be a number"));
        check("--to etcd", Err("--to must be quorate or consul"));
        check("--stop=", Err("--stop needs a shell command"));
        check("--check --stop x", Err("has no use for --stop"));
        check("--skip-check --server-config x", Err("--server-config is for the rehearsal"));
        check("--colour x", Err("unknown flag --colour"));
        check(
            "srv-1 --json srv-2",
            Ok(Options { json: true, arguments: vec!["srv-1".into(), "srv-2".into()], ..none() }),
        );
    }

    #[test]
    fn flags_of_token_and_certificates_win_over_the_environment() {
        let arguments = ["--token-file=t", "--ca-path=d", "--client-key=k", "--addr=https://h:8501"].map(str::to_owned);
        let options = Options::parse(&arguments).expect("good flags");
        let path = |text: &str| Some(PathBuf::from(text));
        let environment = Settings {
            token: Some("secret".into()),
            ca_file: path("ca"),
            client_cert: path("c"),
            client_key: path("other"),
            ..Settings::default()
        };
        let expected = Settings {
            address: "https://h:8501".into(),
            token_file: path("t"),
            ca_path: path("d"),
            client_cert: path("c"),
            client_key: path("k"),
            ..Settings::default()
        };
        assert_eq!(options.agents(environment), expected.given([expected.address.clone()]));
        let options = Options::parse(&["--token=secret".to_owned()]).expect("a token");
        assert!(!format!("{options:?}").contains("secret"));
    }

    #[test]
    fn address_without_a_port_gets_the_default_port() {
        for (address, expected) in [
            ("h", "h:8500"),
            ("h:1", "h:1"),
            ("::1", "[::1]:8500"),
            ("fd00::1:2", "[fd00::1:2]:8500"),
            ("::1:8500#srv-2", "[::1]:8500#srv-2"),
            ("::1:18500", "[::1]:18500"),
            ("http://::1:8500", "http://[::1]:8500"),
            ("http://fd00::1:2", "http://[fd00::1:2]:8500"),
            ("http://fd00::a:b", "http://[fd00::a:b]:8500"),
            ("[::1]", "[::1]:8500"),
            ("[::1]:2", "[::1]:2"),
            ("https://h", "https://h"),
            ("h/consul", "h:8500/consul"),
            ("h#srv-2", "h:8500#srv-2"),
            ("https://me:secret@h:1/a:b", "https://me:secret@h:1/a:b"),
            ("ssh://me@fd00::2", "ssh://me@fd00::2"),
        ] {
            assert_eq!(with_port(address), expected);
        }
    }
}
