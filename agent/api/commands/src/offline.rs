//! The commands `version`, `validate` and `keygen`, which need no agent.
//!
//! `agent` is only here for the list of commands. `cli` runs it.

use std::path::Path;

use agent_config::{API_VERSION, BUILD_DATE, VERSION};
use agent_tls::Certificates;
use base64::Engine;
use rand::TryRng;
use serde_json::json;
use shared_go::flags::{Flag, Kind};

use super::{Call, Command, Output, Target, service_user};

/// The name of a link or copy through which this program stands in for Consul's.
pub const CONSUL_PROGRAM: &str = "consul";

pub(super) const AGENT: Command = Command {
    path: "agent",
    synopsis: "Runs an agent",
    arguments: "[options]",
    description: "",
    flags: &[],
    target: Target::Offline,
    run: |_| Box::pin(async { Output::default() }),
};

pub(super) const KEYGEN: Command = Command {
    path: "keygen",
    synopsis: "Generates a gossip encryption key",
    arguments: "",
    description: "  Generates a key of 32 bytes for the encryption of gossip, in the format of the\n  setting encrypt.",
    flags: &[],
    target: Target::Offline,
    run: |_| Box::pin(async { keygen() }),
};

pub(super) const VALIDATE: Command = Command {
    path: "validate",
    synopsis: "Checks configuration files and directories",
    arguments: "[options] FILE_OR_DIRECTORY...",
    description: "  Checks configuration files and directories as an agent would load them, and\n  \
            prints all errors. No agent is started.\n\n  \
            Exits with 0 if an agent could start with them, otherwise with 1.",
    flags: &[
        Flag::new("config-format", Kind::String, "Format of all files, whatever their names: hcl or json."),
        Flag::new("quiet", Kind::Bool, "Print nothing if the configuration is valid."),
    ],
    target: Target::Offline,
    run: |call| Box::pin(async move { validate(call) }),
};

pub(super) const VERSION_COMMAND: Command = Command {
    path: "version",
    synopsis: "Prints the version",
    arguments: "[options]",
    description: "",
    flags: &[Flag::new("format", Kind::String, "Output format: pretty or json.").value("format").default("pretty")],
    target: Target::Offline,
    run: |call| Box::pin(async move { version(call) }),
};

/// The output of `version` and `--version`. Under Consul's name, the first line is Consul's, which scripts parse.
pub fn version_text(program: &str) -> String {
    let versions = if program == CONSUL_PROGRAM {
        format!("Consul v{API_VERSION}\nQuorate v{VERSION}")
    } else {
        format!("Quorate v{VERSION} (Consul v{API_VERSION} API)")
    };
    format!(
        "{versions}\nProtocol 2 spoken by default, understands 2 to 3 (agent will automatically use protocol >2 when \
         speaking to compatible agents)\n\n"
    )
}

fn version(call: &Call) -> Output {
    match call.flags.text("format") {
        "pretty" => Output::success(version_text(&call.program)),
        "json" => {
            // Consul indents by three spaces. Version is the supported API version.
            let fields = json!({
                "Version": API_VERSION,
                "Revision": "",
                "Prerelease": "",
                "BuildDate": BUILD_DATE,
                "RPC": { "Default": 2, "Min": 2, "Max": 3 },
                "Quorate": VERSION,
            });
            let mut text = Vec::new();
            let style = serde_json::ser::PrettyFormatter::with_indent(b"   ");
            let mut writer = serde_json::Serializer::with_formatter(&mut text, style);
            serde::Serialize::serialize(&fields, &mut writer).expect("plain data, written to memory");
            text.push(b'\n');
            Output::success(text)
        }
        other => Output::failure(format!("Unknown format: {other}")),
    }
}

fn keygen() -> Output {
    Output::from_result(gossip_key().map(|key| Output::success(key + "\n")))
}

/// A new gossip encryption key in base64.
pub(super) fn gossip_key() -> Result<String, Output> {
    let mut key = [0_u8; 32];
    rand::rngs::SysRng
        .try_fill_bytes(&mut key)
        .map_err(|error| Output::failure(format!("Error reading random data: {error}")))?;
    Ok(base64::engine::general_purpose::STANDARD.encode(key))
}

fn validate(call: &Call) -> Output {
    let paths = call.flags.rest();
    if paths.is_empty() {
        return Output::failure("Must specify at least one config file or directory");
    }
    let format = call.flags.given_text("config-format");
    match agent_config::validate(paths, format, &agent_config::host()) {
        Ok(_) if call.flags.is_on("quiet") => Output::default(),
        Ok(loaded) => {
            let notices = loaded.notices.iter().map(ToString::to_string);
            let mut warnings: Vec<String> = agent_config::messages(&loaded).into_iter().chain(notices).collect();
            warnings.extend(service_warning(paths, format));
            Output { stdout: b"Configuration is valid!\n".to_vec(), stderr: warnings.join("\n"), code: 0 }
        }
        Err(agent_config::Errors::Refused(refusal)) => {
            Output::failure(format!("Config validation failed: {}", refusal.messages().join("\n")))
        }
        Err(other) => Output::failure(other.to_string()),
    }
}

/// Loads the service's configuration and its certificates as the service's user, and describes a failure.
/// It is only a warning, because a drop-in may give the service another user.
fn service_warning(paths: &[String], format: Option<&str>) -> Option<String> {
    let user = paths.iter().find_map(|path| service_user::reading(Path::new(path)))?;
    let failure =
        service_user::run_as(Some(&user), || match agent_config::validate(paths, format, &agent_config::host()) {
            Ok(loaded) => Certificates::open(&loaded.config.tls).err().map(|error| error.to_string()),
            Err(errors) => Some(errors.plain()),
        })
        .ok()??;
    let name = user.name;
    Some(format!(
        "The service would not start as its user {name}: {failure}\n\
         If that user may not read the file, run: chown {name}: FILE"
    ))
}
