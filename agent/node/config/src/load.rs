//! Loads the configuration: flags and files in, a checked [`Config`] or every error out.
//!
//! The agent calls [`load`] on start and on each reload, the command `validate` calls [`validate`], and the commands
//! `services register` and `services deregister` call [`load_services`].

use std::fmt;
use std::path::Path;

use shared_go::unmarshal::is_zero;

use super::agent_flags::{self, Flags};
use super::convert::Format;
use super::document::{self, Document};
use super::errors::{Errors, Form, Refusal};
use super::files;
use super::key::Support;
use super::settings::Settings;
use super::stamps::{FileStamps, file_stamps};
use super::values::Values;
use super::{Checks, Config, Host, builder, contradictions, definition_parser, lookup};
use crate::service_definition::ServiceDefinition;

/// A valid configuration and what should be logged about it.
#[derive(Debug, Clone)]
pub struct Loaded {
    pub config: Config,
    /// The values set by files and flags, to compare with after a reload.
    pub settings: Settings,
    pub notices: Vec<Notice>,
    /// The files and directories that were named by flags.
    pub paths: Vec<String>,
    /// The state of the configuration files just before they were read, to detect later changes.
    pub stamps: FileStamps,
    /// `bootstrap_expect = 1` was set, for which Consul has its own warning.
    pub(super) expects_one: bool,
    /// Consul's own warnings: skipped files, deprecated keys, keys of Consul Enterprise.
    pub(super) consul_warnings: Vec<String>,
}

/// A line for the log of `agent`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Notice {
    /// True when something that was requested will not happen.
    pub is_warning: bool,
    pub text: String,
}

impl Notice {
    /// Whether this notice is a warning that the configuration asks for the service mesh, which is not implemented.
    pub fn is_about_mesh(&self) -> bool {
        self.is_warning && self.text.contains(super::table::NO_MESH)
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Loads the configuration from the agent's arguments (without program name and command) and the files they name.
pub fn load(arguments: &[String], host: &Host) -> Result<Loaded, Errors> {
    load_flags(agent_flags::parse(arguments)?, host)
}

/// Checks files and directories as [`load`] would. Script checks are allowed, since a flag of the agent may allow them.
pub fn validate(paths: &[String], format: Option<&str>, host: &Host) -> Result<Loaded, Errors> {
    let mut flags = Flags { paths: paths.to_vec(), format: format.map(str::to_owned), ..Flags::default() };
    if let Some(key) = lookup::key("enable_local_script_checks") {
        flags.settings.merge(key, true.into(), "validate");
    }
    let loaded = load_flags(flags, host)?;
    // Check the watches here too. `load` does not, because the agent reports a wrong watch only when it starts it, as
    // Consul does.
    let mut values = Values::new(&loaded.settings, host, false);
    for (index, watch) in loaded.config.watches.iter().enumerate() {
        if let Err(error) = crate::watch::parse(watch) {
            values.refuse_entry("watches", index, error.to_string(), Form::Bare);
        }
    }
    let refusal = Refusal { problems: values.problems, ..Refusal::default() };
    if refusal.is_empty() { Ok(loaded) } else { Err(Errors::Refused(refusal)) }
}

/// Merges the settings of files and directories, without checking that they form a complete configuration. Also returns
/// warnings about skipped and repaired files.
pub fn load_settings(paths: &[String]) -> Result<(Settings, Vec<String>), Errors> {
    merge_files(files::read(paths, None))
}

/// Returns the settings that a directory would have with one more file, in HCL.
pub fn load_settings_with(directory: &str, name: &str, text: &str) -> Result<Settings, Errors> {
    let mut files = files::read(&[directory.to_owned()], None);
    let name = Path::new(directory).join(name).display().to_string();
    let at = files.documents.partition_point(|document| document.name < name);
    files.documents.insert(at, Document { name, format: Format::Hcl, text: text.to_owned() });
    merge_files(files).map(|(settings, _skipped)| settings)
}

fn merge_files(files: files::Files) -> Result<(Settings, Vec<String>), Errors> {
    let mut refusal = Refusal::default();
    files.errors.iter().for_each(|error| refusal.add(error));
    let mut settings = Settings::default();
    for document in &files.documents {
        refusal.files.extend(document::merge(document, &mut settings));
    }
    if refusal.is_empty() {
        Ok((settings, [files.skipped, files.repaired].concat()))
    } else {
        Err(Errors::Refused(refusal))
    }
}

/// Loads the services that files and directories define, and a message for each skipped file and dropped setting.
/// Script checks are allowed: the agent that gets the registration decides.
pub fn load_services(paths: &[String]) -> Result<(Vec<ServiceDefinition>, Vec<String>), Errors> {
    let (settings, mut skipped) = load_settings(paths)?;
    let mut refusal = Refusal::default();
    let host = Host::default();
    let mut values = Values::new(&settings, &host, false);
    let checks = Checks { enable_local_script: true, ..builder::checks(&mut values) };
    let (services, _) = definition_parser::parse(&mut values, &checks);
    refusal.problems.append(&mut values.problems);
    skipped.extend(values.notices.into_iter().map(|notice| notice.text));
    if refusal.is_empty() { Ok((services, skipped)) } else { Err(Errors::Refused(refusal)) }
}

fn load_flags(flags: Flags, host: &Host) -> Result<Loaded, Errors> {
    let mut refusal = Refusal::default();
    let format = match flags.format.as_deref() {
        None | Some("") => None,
        Some("json") => Some(Format::Json),
        Some("hcl") => Some(Format::Hcl),
        Some(_) => {
            refusal.add("config: -config-format must be either 'hcl' or 'json'");
            None
        }
    };
    let stamps = file_stamps(&flags.paths);
    let files = files::read(&flags.paths, format);
    files.errors.iter().for_each(|error| refusal.add(error));
    let hcl_flags = flags.hcl.iter().enumerate().map(|(i, text)| {
        // Consul's name for the text of a -hcl flag.
        Document { name: format!("flags-{i}.hcl"), format: Format::Hcl, text: text.clone() }
    });
    let mut settings = Settings::default();
    for document in files.documents.into_iter().chain(hcl_flags) {
        refusal.files.extend(document::merge(&document, &mut settings));
    }
    // Stop here: what looks missing may be in a file that could not be read.
    if !refusal.is_empty() {
        return Err(Errors::Refused(Refusal { skipped: files.skipped, ..refusal }));
    }
    // Look for contradictions before merging the flags, which override files on purpose.
    let of_files = files.repaired.into_iter().chain(contradictions(&settings));
    let of_files = of_files.map(|text| Notice { is_warning: true, text });
    settings.merge_flags(&flags.settings);
    let (config, problems, warnings) = builder::build(&settings, flags.dev, host);
    if !problems.is_empty() {
        return Err(Errors::Refused(Refusal { problems, skipped: files.skipped, ..Refusal::default() }));
    }
    Ok(Loaded {
        config,
        expects_one: settings.get("bootstrap_expect").is_some_and(|setting| setting.value == 1),
        consul_warnings: files.skipped.into_iter().chain(consul_warnings(&settings)).collect(),
        notices: of_files.chain(warnings).chain(atlas_notice(&flags)).chain(support_notices(&settings)).collect(),
        settings,
        paths: flags.paths,
        stamps,
    })
}

/// Warnings for keys that have no effect in Consul either, with Consul's texts.
fn consul_warnings(settings: &Settings) -> Vec<String> {
    let warnings = settings.keys().filter_map(|(key, _)| match key.support {
        Support::Enterprise => {
            Some(format!("{:?} is a Consul Enterprise configuration and will have no effect", key.path))
        }
        _ if key.path == "acl_datacenter" => {
            let text = "The 'acl_datacenter' field is deprecated. Use the 'primary_datacenter' field instead.";
            Some(text.to_owned())
        }
        Support::Deprecated => Some(format!("config key {:?} is deprecated and should be removed", key.path)),
        _ => None,
    });
    warnings.collect()
}

fn has_or_have(count: usize) -> &'static str {
    if count == 1 { "has" } else { "have" }
}

fn atlas_notice(flags: &Flags) -> Option<Notice> {
    let names: Vec<String> = flags.atlas.iter().map(|name| format!("-{name}")).collect();
    let have = has_or_have(names.len());
    let text =
        format!("{} {have} no effect: Atlas has been shut down; list members with -retry-join", names.join(", "));
    (!names.is_empty()).then_some(Notice { is_warning: true, text })
}

/// Notices for keys without full support. Keys with the same reason share one.
fn support_notices(settings: &Settings) -> Vec<Notice> {
    let mut groups: Vec<(Support, Vec<&str>, Vec<String>)> = Vec::new();
    for (key, setting) in settings.keys().filter(|(_, setting)| !is_zero(&setting.value)) {
        if !matches!(key.support, Support::Unneeded(_) | Support::Ignored(_)) {
            continue;
        }
        let at = groups.iter().position(|(support, ..)| *support == key.support).unwrap_or(groups.len());
        if at == groups.len() {
            groups.push((key.support, Vec::new(), Vec::new()));
        }
        let (_, paths, sources) = &mut groups[at];
        paths.push(key.path);
        if !sources.contains(&setting.source()) {
            sources.push(setting.source());
        }
    }
    let notices = groups.into_iter().filter_map(|(support, paths, sources)| {
        let have = has_or_have(paths.len());
        let keys = paths.join(", ");
        let text = match support {
            Support::Unneeded(why) | Support::Ignored(why) => format!("{keys} {have} no effect: {why}"),
            Support::Full | Support::Enterprise | Support::Deprecated | Support::Refused(_) => return None,
        };
        let is_warning = matches!(support, Support::Ignored(_));
        Some(Notice { is_warning, text: format!("{text}: source={:?}", sources.join(", ")) })
    });
    notices.collect()
}

#[cfg(any(test, feature = "testing"))]
impl Config {
    /// A bootstrap server as `-dev` starts it.
    pub fn for_tests(node_name: &str) -> Self {
        let arguments = ["-dev", "-bootstrap", "-node", node_name].map(str::to_owned);
        load(&arguments, &Host::default()).expect("valid flags").config
    }
}
