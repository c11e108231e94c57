//! The commands `connect ca`.

use serde::Serialize;
use serde_json::Value;
use serde_json::ser::PrettyFormatter;
use shared_go::flags::{Flag, Kind};

use super::{Call, Command, Entry, Group, Output, Target, argument, failure};

const PATH: &str = "/v1/connect/ca/configuration";

pub(super) const GROUP: Group = Group {
    path: "connect",
    synopsis: "Manages the built-in CA",
    arguments: "[options]",
    description: "  Of Consul's service mesh there is the CA, and no proxy.",
    commands: &[Entry::Group(&Group {
        path: "connect ca",
        synopsis: "Manages the built-in CA",
        arguments: "[options]",
        description: "  Manages the CA that signs the certificates of services and of auto_encrypt.",
        commands: &[Entry::Command(&GET), Entry::Command(&SET)],
    })],
};

const GET: Command = Command {
    path: "connect ca get-config",
    synopsis: "Shows the configuration of the CA",
    arguments: "[options]",
    description: "  Prints the configuration as JSON. A private key in it is hidden.",
    flags: &[],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(get(call).await) }),
};

const SET: Command = Command {
    path: "connect ca set-config",
    synopsis: "Changes the configuration of the CA",
    arguments: "[options]",
    description: "  Replaces the configuration. Another PrivateKey, RootCert or PrivateKeyBits\n  rotates the root.",
    flags: &[
        Flag::new("config-file", Kind::String, "File with the configuration, as get-config prints it."),
        Flag::new(
            "force-without-cross-signing",
            Kind::Bool,
            "Rotate without a signature of the old root on the new one.",
        ),
    ],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(set(call).await) }),
};

async fn get(call: &Call) -> Result<Output, Output> {
    call.no_arguments()?;
    let client = call.client()?;
    let config: Value =
        call.scoped(client.get(PATH)).json().await.map_err(failure("Error querying CA configuration"))?;
    let mut text = Vec::new();
    let mut out = serde_json::Serializer::with_formatter(&mut text, PrettyFormatter::with_indent(b"\t"));
    config.serialize(&mut out).map_err(Output::from_error)?;
    text.push(b'\n');
    Ok(Output::success(text))
}

async fn set(call: &Call) -> Result<Output, Output> {
    call.no_arguments()?;
    let file = Some(call.flags.text("config-file")).filter(|file| !file.is_empty());
    let file = file.ok_or_else(|| Output::failure("The -config-file flag is required"))?;
    let config = serde_json::from_str(&argument::load_text(&format!("@{file}"), "Error reading config file")?);
    let mut config: serde_json::Map<_, _> =
        config.map_err(|error| Output::failure(format!("Error parsing config file: {error}")))?;
    if call.flags.is_on("force-without-cross-signing") {
        config.insert("ForceWithoutCrossSigning".to_owned(), true.into());
    }
    let client = call.client()?;
    let request = call.scoped_to_datacenter(client.put(PATH)).json_body(&config);
    request.send().await.map_err(failure("Error setting CA configuration"))?;
    Ok(Output::success("Configuration updated!\n"))
}
