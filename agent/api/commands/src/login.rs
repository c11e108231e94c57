//! The commands `login` and `logout`.

use std::collections::BTreeMap;
use std::path::Path;

use agent_discovery::AwsLogin;
use agent_runtime::atomic_file;
use shared_api::acl::Token;
use shared_api::login::Login;
use shared_files::Access;
use shared_go::flags::{Flag, Kind};
use shared_go::os::OpenError;

use super::{Call, Command, Output, Target, argument, failure};

pub(super) const LOGIN: Command = Command {
    path: "login",
    synopsis: "Exchanges a bearer token for an ACL token",
    arguments: "[options]",
    description: "  Shows a JWT or an AWS identity to an auth method, and writes the secret of\n  the new token into a file. The command logout deletes the token.",
    flags: &[
        Flag::new("aws-access-key-id", Kind::String, "Access key. Default: from the environment, a profile or a role."),
        Flag::new("aws-auto-bearer-token", Kind::Bool, "Signs a bearer token for a method of type aws-iam."),
        Flag::new("aws-iam-endpoint", Kind::String, "URL of IAM, for -aws-include-entity."),
        Flag::new("aws-include-entity", Kind::Bool, "Needed if the method has EnableIAMEntityDetails."),
        Flag::new("aws-region", Kind::String, "Region of STS. Default: AWS_REGION, or that of the profile."),
        Flag::new("aws-secret-access-key", Kind::String, "Secret of the access key."),
        Flag::new("aws-server-id-header-value", Kind::String, "The ServerIDHeaderValue of the method."),
        Flag::new("aws-session-token", Kind::String, "Token of a temporary access key."),
        Flag::new("aws-sts-endpoint", Kind::String, "URL of STS. Default: that of the region."),
        Flag::new("bearer-token-file", Kind::String, "File with the JWT."),
        Flag::new("meta", Kind::List, "KEY=VALUE for the description of the token. Can be given several times."),
        Flag::new("method", Kind::String, "Name of the auth method."),
        Flag::new("token-sink-file", Kind::String, "File for the secret of the token, readable by its owner alone."),
        Flag::new("type", Kind::String, "Type of the auth method: aws-iam, jwt or kubernetes. Need not be given."),
    ],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(login(call).await) }),
};

pub(super) const LOGOUT: Command = Command {
    path: "logout",
    synopsis: "Deletes a token that a login has created",
    arguments: "[options]",
    description: "  Deletes the token that the command sends:\n\n      $ {program} logout -token-file consul.token",
    flags: &[],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(logout(call).await) }),
};

async fn login(call: &Call) -> Result<Output, Output> {
    call.no_arguments()?;
    let method = call.required("method")?;
    let sink = call.required("token-sink-file")?;
    if !["", "aws-iam", "jwt", "kubernetes"].contains(&call.flags.text("type")) {
        return Err(Output::failure("-type must be aws-iam, jwt or kubernetes"));
    }
    let bearer_token = bearer_token(call).await?;
    let pair = |text: &String| text.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()));
    let meta: Option<BTreeMap<_, _>> = call.flags.list("meta").iter().map(pair).collect();
    let meta = meta.ok_or_else(|| Output::failure("Missing \"=\" value in argument of -meta"))?;
    let client = call.client()?;
    let unwritable =
        |cause| Output::failure(format!("Error writing token to file sink: {}", OpenError::new(sink, cause)));
    // Create the token file's directory before logging in, so that a failure here does not lose a new token.
    if let Some(folder) = Path::new(sink).parent() {
        shared_files::create_directories(folder, Access::Everyone).map_err(unwritable)?;
    }
    let request = call.scoped_to_datacenter(client.post("/v1/acl/login"));
    let request = request.json_body(&Login { auth_method: method.to_owned(), bearer_token, meta });
    let token: Token = request.json().await.map_err(failure("Error logging in"))?;
    let written = atomic_file::replace(Path::new(sink), token.secret_id.unwrap_or_default().as_bytes());
    written.map_err(unwritable)?;
    Ok(Output::default())
}

async fn bearer_token(call: &Call) -> Result<String, Output> {
    let aws = AwsLogin {
        access_key_id: call.flags.text("aws-access-key-id"),
        secret_access_key: call.flags.text("aws-secret-access-key"),
        session_token: call.flags.text("aws-session-token"),
        region: call.flags.text("aws-region"),
        sts_endpoint: call.flags.text("aws-sts-endpoint"),
        iam_endpoint: call.flags.text("aws-iam-endpoint"),
        server_id: call.flags.text("aws-server-id-header-value"),
        includes_entity: call.flags.is_on("aws-include-entity"),
    };
    if call.flags.is_on("aws-auto-bearer-token") {
        return aws_bearer_token(call, &aws).await;
    }
    if aws != AwsLogin::default() {
        return Err(Output::failure("Missing '-aws-auto-bearer-token' flag"));
    }
    let file = call.required("bearer-token-file")?;
    let bearer_token = argument::load_text(&format!("@{file}"), "Error reading the bearer token")?.trim().to_owned();
    if bearer_token.is_empty() {
        return Err(Output::failure(format!("No bearer token found in {file}")));
    }
    Ok(bearer_token)
}

async fn aws_bearer_token(call: &Call, aws: &AwsLogin<'_>) -> Result<String, Output> {
    let has_key = !aws.access_key_id.is_empty();
    let has_secret = !aws.secret_access_key.is_empty();
    if has_key && !has_secret {
        return Err(Output::failure("Missing '-aws-secret-access-key' flag"));
    }
    if has_secret && !has_key {
        return Err(Output::failure("Missing '-aws-access-key-id' flag"));
    }
    if !has_key && !aws.session_token.is_empty() {
        return Err(Output::failure("Missing '-aws-access-key-id' and '-aws-secret-access-key' flags"));
    }
    if !call.flags.text("bearer-token-file").is_empty() {
        return Err(Output::failure("Cannot use '-bearer-token-file' flag with '-aws-auto-bearer-token'"));
    }
    aws.bearer_token().await.map_err(|error| Output::failure(format!("Error with aws-iam auth method: {error}")))
}

async fn logout(call: &Call) -> Result<Output, Output> {
    call.no_arguments()?;
    let client = call.client()?;
    call.scoped_to_datacenter(client.post("/v1/acl/logout")).send().await.map_err(failure("Error destroying token"))?;
    Ok(Output::default())
}
