//! `console.toml`: keys, commands, alerts, colours, polling periods and contexts. A bad file is reported with its line.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use color_eyre::eyre::{Result, WrapErr, bail, eyre};
use console_client::base::secret::Secret;
use console_client::base::settings::Contexts;
use console_client::reach::consent;
use console_ui::keymap::{commands, key_name};
use console_ui::messages::Source;
use console_ui::model::alert_settings::AlertSettings;
use console_ui::model::consent::Consents;
use console_ui::model::kind::{ObjectKind, lists};
use console_ui::model::screens::SCREENS;
use console_ui::model::{Model, Preferences};
use console_ui::widget::capabilities::MarkColors;
use serde::Deserialize;
use shared_client::Settings;
use shared_cluster::mark::Mark;
use shared_files::input::{SETTINGS_BYTES_MAX, read_settings};
use shared_files::memory;
use shared_text::encoding;
use toml::Spanned;

use crate::options::with_port;
use crate::user_commands::CommandEntry;

/// The default configuration with its explanations, which `console config` prints.
pub const DEFAULTS: &str = include_str!("defaults.toml");
/// The endpoints whose polling period can be configured, by their names in `console.toml`.
const POLLED: [(&str, Source); 7] = [
    ("leader", Source::Leader),
    ("members", Source::Members),
    ("autopilot", Source::Autopilot),
    ("stats", Source::Stats),
    ("raft-configuration", Source::RaftConfiguration),
    ("metrics", Source::Metrics),
    ("coordinates", Source::Coordinates),
];
/// The marks whose colour can be configured, by their names in `console.toml`.
const MARKS: [(&str, Mark); 8] = [
    ("good", Mark::Good),
    ("leader", Mark::Leader),
    ("candidate", Mark::Candidate),
    ("suspect", Mark::Suspect),
    ("warning", Mark::Warning),
    ("failed", Mark::Failed),
    ("left", Mark::Quiet),
    ("unknown", Mark::Unknown),
];
/// Shortest and longest polling period in seconds.
const PERIODS: Range<f64> = 0.5..3_600.0;

/// The validated content of `console.toml`.
#[derive(Clone, Debug, Default)]
pub struct Configuration {
    pub read_only: bool,
    pub preferences: Preferences,
    pub colors: MarkColors,
    pub periods: BTreeMap<Source, Duration>,
    contexts: BTreeMap<String, Context>,
    /// Why `console.toml` was ignored in favour of the defaults, if it was.
    pub fault: Option<String>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct File {
    read_only: bool,
    mouse: bool,
    context: Option<Spanned<String>>,
    keys: BTreeMap<String, Spanned<String>>,
    commands: BTreeMap<Spanned<String>, CommandEntry>,
    alerts: AlertSettings,
    colors: BTreeMap<String, Spanned<u8>>,
    periods: BTreeMap<String, Spanned<f64>>,
    columns: BTreeMap<String, Spanned<Vec<String>>>,
    contexts: BTreeMap<String, Context>,
}

/// A named cluster of `console.toml`, with the settings to reach its agents.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Context {
    pub addresses: Vec<String>,
    pub token: Option<Secret>,
    /// A file with the token. It takes precedence over `token`.
    pub token_file: Option<PathBuf>,
    pub ca_file: Option<PathBuf>,
    /// A directory of CA certificates.
    pub ca_path: Option<PathBuf>,
    pub client_cert: Option<PathBuf>,
    pub client_key: Option<PathBuf>,
    pub tls_server_name: Option<String>,
    pub read_only: bool,
    /// `true` allows the token and ssh for members that TLS or ssh proves, and `false` refuses them for all.
    pub trust_members: Option<bool>,
}

impl Context {
    /// The settings for the agents of this context. Nothing comes from the environment, because a token there may
    /// belong to another cluster.
    pub fn settings(&self) -> Settings {
        Settings {
            token: self.token.as_ref().map(|token| token.reveal().to_owned()),
            token_file: self.token_file.as_deref().map(expand_home),
            ca_file: self.ca_file.as_deref().map(expand_home),
            ca_path: self.ca_path.as_deref().map(expand_home),
            client_cert: self.client_cert.as_deref().map(expand_home),
            client_key: self.client_key.as_deref().map(expand_home),
            tls_server_name: self.tls_server_name.clone(),
            ..Settings::default()
        }
    }
}

/// Replaces a leading `~`, which only a shell would do otherwise.
fn expand_home(path: &Path) -> PathBuf {
    match (path.strip_prefix("~"), directories::BaseDirs::new()) {
        (Ok(rest), Some(dirs)) => dirs.home_dir().join(rest),
        _ => path.to_owned(),
    }
}

/// Why `console.toml` cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error(transparent)]
    Read(std::io::Error),
    #[error(transparent)]
    Encoding(encoding::Error),
    #[error("line {line}: {fault}")]
    At { line: usize, fault: Fault },
    #[error(transparent)]
    Whole(Fault),
}

/// A mistake in `console.toml`.
#[derive(Debug, thiserror::Error)]
pub enum Fault {
    #[error("{}", .0.message().lines().next().unwrap_or_default())]
    Toml(Box<toml::de::Error>),
    #[error("key \"C-c\": C-c always quits")]
    ReservedKey,
    #[error("key {0:?}: a key is written like F5, C-f, space or x")]
    InvalidKey(String),
    #[error("{0:?} is no command of the palette; `none` turns a key off")]
    UnknownCommand(String),
    #[error("command {0:?} needs a name of one word that the console does not have")]
    CommandName(String),
    #[error("command {0:?} needs at least one of `kinds`, and a text in `run`")]
    EmptyCommand(String),
    #[error("key {key:?} already runs {by} on these rows")]
    TakenKey { key: String, by: String },
    #[error("unknown name {name:?}; there are {}", .known.join(", "))]
    UnknownName { name: String, known: Vec<&'static str> },
    #[error("a period has {} to {} seconds", PERIODS.start, PERIODS.end)]
    Period,
    #[error("{list} has no column {column:?}")]
    UnknownColumn { list: String, column: String },
    #[error("context {0:?} needs addresses = [\"HOST:8500\"]")]
    ContextWithoutAddresses(String),
    #[error("there is no context {0:?}")]
    UnknownContext(String),
}

impl Configuration {
    /// Reads the file at `path`, or else the user's default file. A missing file is an error only if `path` names it.
    pub fn load(path: Option<&Path>) -> Result<Self> {
        let Some(place) = path.map(Path::to_owned).or_else(default_path) else { return Ok(Self::default()) };
        let is_optional = path.is_none() && !place.is_symlink();
        let parsed = match read_settings(&place, SETTINGS_BYTES_MAX) {
            Ok(bytes) => Self::from_bytes(&bytes),
            Err(error) if error.kind() == ErrorKind::NotFound && is_optional => return Ok(Self::default()),
            Err(_) if is_optional && is_in_foreign_home(&place) => return Ok(Self::default()),
            Err(error) if path.is_some() => return Err(eyre!("read {}: {error}", place.display())),
            Err(error) => Err(FileError::Read(error)),
        };
        parsed.wrap_err_with(|| place.display().to_string())
    }

    fn from_bytes(bytes: &[u8]) -> Result<Self, FileError> {
        let text = encoding::decode(bytes).map_err(FileError::Encoding)?;
        memory::require_for_tree(text.as_bytes()).map_err(FileError::Read)?;
        Self::parse(&text)
    }

    /// Reads the configuration for the screen. A faulty file gives the defaults in read-only mode, and the screen shows
    /// the fault.
    pub fn load_or_default(path: Option<&Path>) -> Result<Self> {
        match Self::load(path) {
            Err(error) if error.is::<FileError>() => Ok(Self {
                // Be read-only, because the faulty file may have asked for that.
                read_only: true,
                fault: Some(format!("{error:#}; the defaults are used, read-only")),
                ..Self::default()
            }),
            loaded => loaded,
        }
    }

    pub fn parse(text: &str) -> Result<Self, FileError> {
        let at = |span: Range<usize>, fault| FileError::At { line: line(text, span.start), fault };
        let file: File = toml::from_str(text).map_err(|error| match error.span() {
            Some(span) => at(span, Fault::Toml(Box::new(error))),
            None => FileError::Whole(Fault::Toml(Box::new(error))),
        })?;
        let mut keys = Vec::new();
        for (key, command) in &file.keys {
            check_key(key).map_err(|why| at(command.span(), why))?;
            let action = match command.get_ref().as_str() {
                "none" => None,
                name => Some(
                    commands::action_named(name)
                        .ok_or_else(|| at(command.span(), Fault::UnknownCommand(name.to_owned())))?,
                ),
            };
            keys.push((key.clone(), action));
        }
        let mut commands = Vec::new();
        for (name, entry) in file.commands {
            commands.push(entry.check(name.get_ref().clone(), &commands).map_err(|why| at(name.span(), why))?);
        }
        let mut periods = BTreeMap::new();
        for (name, seconds) in &file.periods {
            let source = find(&POLLED, name).map_err(|why| at(seconds.span(), why))?;
            if !PERIODS.contains(seconds.get_ref()) {
                return Err(at(seconds.span(), Fault::Period));
            }
            periods.insert(source, Duration::from_secs_f64(*seconds.get_ref()));
        }
        let mut columns = Vec::new();
        let with_tab = SCREENS.iter().flat_map(|row| ObjectKind::on(row.screen));
        let with_list = with_tab.filter(|kind| kind.list.is_some() && kind.original() == *kind);
        let kinds: Vec<_> = with_list.map(|kind| (kind.name(), kind)).collect();
        for (name, names) in &file.columns {
            let kind = find(&kinds, name).map_err(|why| at(names.span(), why))?;
            lists::choose_columns(&mut Model::default(), kind, names.get_ref()).map_err(|column| {
                at(names.span(), Fault::UnknownColumn { list: name.clone(), column: column.to_owned() })
            })?;
            columns.push((kind, names.get_ref().clone()));
        }
        let mut colors = MarkColors::default();
        for (name, color) in &file.colors {
            colors.set(find(&MARKS, name).map_err(|why| at(color.span(), why))?, *color.get_ref());
        }
        if let Some((name, _)) = file.contexts.iter().find(|(_, context)| context.addresses.is_empty()) {
            let start = text.find(&format!("contexts.{name}")).unwrap_or(0);
            return Err(at(start..start, Fault::ContextWithoutAddresses(name.clone())));
        }
        if let Some(name) = file.context.as_ref().filter(|name| !file.contexts.contains_key(name.get_ref())) {
            return Err(at(name.span(), Fault::UnknownContext(name.get_ref().clone())));
        }
        let contexts = file.contexts.keys().cloned().collect();
        let context = file.context.map(Spanned::into_inner);
        let preferences = Preferences {
            mouse: file.mouse,
            keys,
            commands,
            alerts: file.alerts,
            columns,
            contexts,
            context,
            ..Preferences::default()
        };
        let read_only = file.read_only;
        let contexts = file.contexts;
        Ok(Self { read_only, preferences, colors, periods, contexts, fault: None })
    }

    pub fn contexts(&self) -> Contexts {
        let first_agent = |context: &Context| context.settings().given([with_port(context.addresses.first()?)]).pop();
        self.contexts.iter().filter_map(|(name, context)| Some((name.clone(), first_agent(context)?))).collect()
    }

    /// The configured and the remembered consents for the cluster of these agents.
    pub fn consents(&self, context: Option<&str>, agents: &[Settings]) -> Consents {
        let file = console_recording::own_directory().map(|directory| directory.with_file_name("consent.json"));
        let store = file.map(|file| consent::store(file, context.map(str::to_owned), agents));
        Consents {
            configured: context.and_then(|name| self.contexts.get(name)?.trust_members),
            answers: store.as_ref().map(consent::load).unwrap_or_default(),
            store,
            unsaved: None,
        }
    }

    pub fn context(&self, name: &str) -> Result<&Context> {
        let Some(context) = self.contexts.get(name) else {
            let known: Vec<&str> = self.contexts.keys().map(String::as_str).collect();
            match (&self.fault, known.as_slice()) {
                (Some(fault), _) => bail!("{fault}"),
                (None, []) => bail!("there is no context {name:?}: console.toml has none; see `console config`"),
                (None, known) => bail!("there is no context {name:?}; there are {}", known.join(", ")),
            }
        };
        Ok(context)
    }
}

fn default_path() -> Option<PathBuf> {
    Some(directories::ProjectDirs::from("", "", "quorate")?.config_dir().join("console.toml"))
}

/// Whether this user may not enter the home directory of the default file, as a service whose home has changed owners.
fn is_in_foreign_home(default_path: &Path) -> bool {
    let config_home = default_path.ancestors().nth(2);
    config_home.is_some_and(|it| it.metadata().is_err_and(|error| error.kind() == ErrorKind::PermissionDenied))
}

fn line(text: &str, at: usize) -> usize {
    text.bytes().take(at).filter(|byte| *byte == b'\n').count() + 1
}

pub(crate) fn check_key(key: &str) -> Result<(), Fault> {
    if key == "C-c" {
        return Err(Fault::ReservedKey);
    }
    if key_name::is_name(key) { Ok(()) } else { Err(Fault::InvalidKey(key.to_owned())) }
}

pub(crate) fn find<T: Copy>(table: &[(&'static str, T)], name: &str) -> Result<T, Fault> {
    let found = table.iter().find(|(known, _)| *known == name).map(|(_, value)| *value);
    found.ok_or_else(|| Fault::UnknownName {
        name: name.to_owned(),
        known: table.iter().map(|(known, _)| *known).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use console_ui::messages::{Action, Screen};

    #[track_caller]
    fn check_fault(text: &str, expected: &str) {
        let fault = Configuration::parse(text).err().map(|error| error.to_string()).unwrap_or_default();
        assert!(fault.starts_with(expected), "{text}: {fault}");
    }

    #[test]
    fn faults_name_their_line() {
        check_fault("read_only = true\nmouse = maybe\n", "line 2: ");
        check_fault("\n\ncolour = 3", "line 3: unknown field `colour`");
        check_fault("[keys]\r\nF5 = \"refresh\"\r\nF6 = \"fly\"\r\n", "line 3: \"fly\" is no command of the palette");
        check_fault("[keys]\nctrl-x = \"quit\"", "line 2: key \"ctrl-x\": a key is written like F5");
        check_fault("[periods]\nmembers = 0.0", "line 2: a period has 0.5 to 3600 seconds");
        check_fault("[periods]\nweather = 3", "line 2: unknown name \"weather\"; there are leader, members");
        check_fault("[columns]\nmembers = [\"node\", \"age\"]", "line 2: members has no column \"age\"");
        check_fault("[alerts]\nby = ['siren']", "line 2: unknown variant `siren`");
        let command =
            |name: &str, kinds: &str| format!("[commands.{name}]\nkinds = [{kinds}]\nrun = 'true'\nkey = 'F2'\n");
        check_fault(&command("a", "'pods'"), "line 1: unknown name \"pods\"; there are ");
        check_fault(&command("a", ""), "line 1: command \"a\" needs at least one");
        check_fault(&command("leave", "'members'"), "line 1: command \"leave\" needs a name");
        check_fault(&(command("a", "'members'") + &command("b", "'members'")), "line 5: key \"F2\" already runs a");
        check_fault("[colors]\ngood = 300", "line 2: ");
        check_fault("[contexts.prod]\nread_only = true", "line 1: context \"prod\" needs addresses");
        check_fault("context = \"x\"", "line 1: there is no context \"x\"");
    }

    #[test]
    fn file_sets_keys_colours_periods_and_contexts() {
        let text = "context = \"prod\"\n[keys]\nF2 = \"members\"\nX = \"none\"\n[colors]\ngood = 2\n[periods]\nmembers = 2.5\n\
                    [contexts.prod]\naddresses = [\"10.0.0.1\"]\ntoken = \"secret\"\ntoken_file = \"/run/token\"\nca_path = \"/run/ca\"\nread_only = true\n";
        let configuration = Configuration::parse(text).expect("a good file");
        let keys = [("F2".to_owned(), Some(Action::Show(Screen::Members))), ("X".to_owned(), None)];
        assert_eq!(configuration.preferences.keys, keys);
        assert_eq!(configuration.periods[&Source::Members], Duration::from_millis(2_500));
        assert_eq!(configuration.colors.get(Mark::Good), Some(2));
        let context = configuration.context("prod").expect("it is there");
        let settings = context.settings();
        assert_eq!(settings.token_file.as_deref(), Some(Path::new("/run/token")));
        assert_eq!(
            (settings.token.as_deref(), settings.ca_path.as_deref()),
            (Some("secret"), Some(Path::new("/run/ca")))
        );
        assert_eq!(configuration.contexts()["prod"], settings.given(["10.0.0.1:8500".to_owned()])[0]);
        assert!(!format!("{configuration:?}").contains("secret"));
        let error = configuration.context("x").expect_err("it is not there");
        assert_eq!(error.to_string(), "there is no context \"x\"; there are prod");
    }

    /// In the printed file, settings are commented out with one `#` and explanations with two, so removing `# ` enables
    /// all settings.
    #[test]
    fn printed_defaults_are_a_good_file() {
        assert!(Configuration::parse(DEFAULTS).is_ok());
        let settings: String =
            DEFAULTS.lines().map(|line| format!("{}\n", line.strip_prefix("# ").unwrap_or(line))).collect();
        let configuration = Configuration::parse(&settings).unwrap_or_else(|why| panic!("{why}\n{settings}"));
        assert!(MARKS.iter().all(|(_, mark)| configuration.colors.get(*mark).is_some()), "every mark is listed");
        assert_eq!(configuration.periods.len(), POLLED.len(), "every period is listed");
    }

    #[test]
    fn bad_file_makes_the_console_read_only() {
        let path = std::env::temp_dir().join(format!("console-{}.toml", std::process::id()));
        let load = |content: &[u8]| {
            std::fs::write(&path, content).expect("write it");
            Configuration::load_or_default(Some(&path)).expect("it is there")
        };
        let wide: Vec<u8> = "\u{feff}mouse = true".encode_utf16().flat_map(u16::to_le_bytes).collect();
        let refused = load(b"# caf\xe9");
        let marked = load(&wide);
        std::fs::remove_file(&path).expect("remove it");
        assert!(refused.read_only);
        let fault = refused.fault.unwrap_or_default();
        assert!(fault.contains("(line 1): save it as UTF-8; the defaults are used, read-only"), "{fault}");
        assert!(marked.preferences.mouse && !marked.read_only, "{:?}", marked.fault);
        assert!(Configuration::load_or_default(Some(&path)).is_err(), "a file that was named must exist");
    }
}
