//! The commands `acl auth-method`.

use serde_json::{Value, json};
use shared_api::login::AuthMethod;
use shared_api::options::Options;
use shared_go::duration;
use shared_go::flags::{Flag, Kind};

use super::flags::{NO_MERGE, given_or, require};
use super::output::{AUTH_METHOD, FORMAT, Format, Lines, META};
use super::requests;
use super::selection::Kind as Of;
use crate::{Call, Command, Entry, Group, Output, Target, argument};

pub(super) const GROUP: Group = Group {
    path: "acl auth-method",
    synopsis: "Manages auth methods",
    arguments: "[options] [args]",
    description: "  Manages auth methods, which verify the JWTs of logins. Binding rules decide\n  what the token of a login may do.",
    commands: &[
        Entry::Command(&CREATE),
        Entry::Command(&DELETE),
        Entry::Command(&LIST),
        Entry::Command(&READ),
        Entry::Command(&UPDATE),
    ],
};

const NAME: Flag = Flag::new("name", Kind::String, "Name of the auth method.");
const CONFIG: Flag =
    Flag::new("config", Kind::String, "Configuration in JSON. @FILE names a file, and - standard input.");
const DESCRIPTION: Flag = Flag::new("description", Kind::String, "Description of the auth method.");
const DISPLAY_NAME: Flag = Flag::new("display-name", Kind::String, "Name for user interfaces.");
const CA_CERT: Flag =
    Flag::new("kubernetes-ca-cert", Kind::String, "CA of the Kubernetes API in PEM. @FILE names a file.");
const HOST: Flag = Flag::new("kubernetes-host", Kind::String, "Address of the Kubernetes API.");
const JWT: Flag =
    Flag::new("kubernetes-service-account-jwt", Kind::String, "Token with which servers ask the Kubernetes API.");
const TTL: Flag =
    Flag::new("max-token-ttl", Kind::Duration, "How long its tokens are valid, at least 1m. The default is forever.");
const LOCALITY: Flag = Flag::new("token-locality", Kind::String, "local, the default, or global.");
const NAME_FORMAT: Flag = Flag::new(
    "token-name-format",
    Kind::String,
    "Names its tokens. May have ${auth_method_type}, ${auth_method_name} and ${value.NAME}.",
);

const CREATE: Command = Command {
    path: "acl auth-method create",
    synopsis: "Creates an auth method",
    arguments: "-name NAME -type TYPE [options]",
    description: "  Creates an auth method:\n\n      $ {program} acl auth-method create -name nomad -type jwt -config @nomad.json",
    flags: &[
        CONFIG,
        DESCRIPTION,
        DISPLAY_NAME,
        FORMAT,
        CA_CERT,
        HOST,
        JWT,
        TTL,
        META,
        NAME,
        LOCALITY,
        NAME_FORMAT,
        Flag::new("type", Kind::String, "aws-iam, jwt or kubernetes."),
    ],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(create(call).await) }),
};

const DELETE: Command = Command {
    path: "acl auth-method delete",
    synopsis: "Deletes an auth method",
    arguments: "-name NAME [options]",
    description: "  Deletes an auth method, its binding rules, and all tokens of its logins.",
    flags: &[NAME],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(delete(call).await) }),
};

const LIST: Command = Command {
    path: "acl auth-method list",
    synopsis: "Lists auth methods",
    arguments: "[options]",
    description: "  Lists all auth methods without their configuration.",
    flags: &[FORMAT, META],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(list(call).await) }),
};

const READ: Command = Command {
    path: "acl auth-method read",
    synopsis: "Shows an auth method",
    arguments: "-name NAME [options]",
    description: "  Shows an auth method with its configuration.",
    flags: &[FORMAT, META, NAME],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(read(call).await) }),
};

const UPDATE: Command = Command {
    path: "acl auth-method update",
    synopsis: "Changes an auth method",
    arguments: "-name NAME [options]",
    description: "  Changes what is given, and keeps the rest.",
    flags: &[
        CONFIG,
        DESCRIPTION,
        DISPLAY_NAME,
        FORMAT,
        CA_CERT,
        HOST,
        JWT,
        TTL,
        META,
        NAME,
        NO_MERGE,
        LOCALITY,
        NAME_FORMAT,
    ],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(update(call).await) }),
};

async fn find(call: &Call) -> Result<Value, Output> {
    require(call.flags.text("name"), "name")?;
    requests::find(call, Of::AuthMethod).await
}

/// Applies the command's flags to the auth method `old`, and sends the result to the agent.
async fn save(call: &Call, old: AuthMethod, context: &str) -> Result<Output, Output> {
    let format = Format::of(call)?;
    let kubernetes = [
        ("kubernetes-host", "Host"),
        ("kubernetes-ca-cert", "CACert"),
        ("kubernetes-service-account-jwt", "ServiceAccountJWT"),
    ];
    let given: Vec<_> = kubernetes.into_iter().filter(|(flag, _)| !call.flags.text(flag).is_empty()).collect();
    let mut config = match call.flags.text("config") {
        "" => old.config.unwrap_or_default(),
        _ if !given.is_empty() => {
            return Err(Output::failure("Cannot use command line arguments with '-config' flags"));
        }
        text => serde_json::from_str::<Options>(&argument::load_text(text, "Error loading configuration file")?)
            .map_err(|error| Output::failure(format!("Error parsing JSON configuration file: {error}")))?,
    };
    for (flag, key) in given {
        let value = argument::load_text(call.flags.text(flag), &format!("Invalid '-{flag}' value"))?;
        config.0.insert(key.to_owned(), value.into());
    }
    let mut body = json!(AuthMethod {
        display_name: given_or(call, "display-name", old.display_name),
        description: given_or(call, "description", old.description),
        token_locality: given_or(call, "token-locality", old.token_locality),
        token_name_format: given_or(call, "token-name-format", old.token_name_format),
        config: Some(config),
        ..old
    });
    if let Some(ttl) = call.flags.given_text("max-token-ttl") {
        body["MaxTokenTTL"] = ttl.into();
    }
    let saved = requests::put(call, &call.client()?, "/v1/acl/auth-method", &body, context).await?;
    format.print(call, saved, &AUTH_METHOD, text)
}

async fn create(call: &Call) -> Result<Output, Output> {
    let kind = call.required("type")?.to_owned();
    let name = call.required("name")?.to_owned();
    save(call, AuthMethod { name, kind, ..AuthMethod::default() }, "Failed to create new auth method").await
}

async fn update(call: &Call) -> Result<Output, Output> {
    let old: AuthMethod = serde_json::from_value(find(call).await?).map_err(Output::from_error)?;
    let context = format!("Error updating auth method {:?}", old.name);
    if call.flags.is_on("no-merge") {
        save(call, AuthMethod { name: old.name, kind: old.kind, ..AuthMethod::default() }, &context).await
    } else {
        save(call, old, &context).await
    }
}

async fn read(call: &Call) -> Result<Output, Output> {
    Format::of(call)?.print(call, find(call).await?, &AUTH_METHOD, text)
}

async fn list(call: &Call) -> Result<Output, Output> {
    requests::list::<Vec<AuthMethod>>(call, Of::AuthMethod, &AUTH_METHOD, |all, has_meta| {
        let entry =
            |method: &AuthMethod| format!("{}:\n{}", method.name, lines(Lines::new("   ", 14), method, has_meta));
        all.iter().map(entry).collect()
    })
    .await
}

async fn delete(call: &Call) -> Result<Output, Output> {
    require(call.flags.text("name"), "name")?;
    requests::delete(call, Of::AuthMethod).await
}

fn text(method: &AuthMethod, has_meta: bool) -> String {
    let mut first = Lines::new("", 15);
    first.add("Name:", &method.name);
    format!("{}Config:\n{:#}", lines(first, method, has_meta), json!(method.config))
}

fn lines(mut lines: Lines, method: &AuthMethod, has_meta: bool) -> String {
    lines.add("Type:", &method.kind);
    lines.add_if_filled("DisplayName:", &method.display_name);
    lines.add("Description:", &method.description);
    if method.max_token_ttl > 0 {
        lines.add("MaxTokenTTL:", duration::format(duration::from_nanos(method.max_token_ttl)));
    }
    lines.add_if_filled("TokenLocality:", &method.token_locality);
    lines.add_if_filled("TokenNameFormat: ", &method.token_name_format);
    if has_meta {
        lines.indexes(method.create_index, method.modify_index);
    }
    lines.text
}
