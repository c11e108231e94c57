//! Finds AWS credentials where Amazon's own tools find them: arguments, environment, web identity (EKS), credentials
//! file, container (ECS and EKS), and the role of the instance.

use std::path::PathBuf;

use roxmltree::Document;
use serde_json::Value;
use shared_files::pipe::is_file_or_pipe;

use crate::providers::context::Context;
use crate::providers::error::Error;
use crate::providers::http::{Request, string};
use crate::providers::instance_role::{Credentials, Session};
use crate::providers::{file, instance_role};

/// The address at which the ECS agent serves the credentials of tasks.
const CONTAINER_URL: &str = "http://169.254.170.2";

const SESSION: Session =
    Session { token_header: "x-aws-ec2-metadata-token", ttl_header: "x-aws-ec2-metadata-token-ttl-seconds" };

pub(super) async fn find(context: &Context<'_>, region: &str, advice: &'static str) -> Result<Credentials, Error> {
    if let Some(found) = set(context)? {
        return Ok(found);
    }
    if let (Some(file), Some(role)) =
        (context.variable("AWS_WEB_IDENTITY_TOKEN_FILE"), context.variable("AWS_ROLE_ARN"))
    {
        return web_identity(context, region, file, role).await;
    }
    if let Some(found) = shared_file(context).await? {
        return Ok(found);
    }
    if let Some(url) = container_url(context) {
        return container(context, &url, advice).await;
    }
    if context.variable("AWS_EC2_METADATA_DISABLED").is_some_and(|text| text.eq_ignore_ascii_case("true")) {
        return Err(Error::AwsNoCredentials { advice });
    }
    let metadata = instance_metadata(context, advice).await?;
    let list = format!("{}/latest/meta-data/iam/security-credentials/", metadata.url);
    from_json(&instance_role::credentials(context, &list, &metadata.headers, advice).await?, advice)
}

/// Returns the credentials from the arguments, or else from the environment. The two are never mixed, since a session
/// token from one does not belong to a key from the other.
fn set(context: &Context<'_>) -> Result<Option<Credentials>, Error> {
    let is_written = context.written("access_key_id").or(context.written("secret_access_key")).is_some();
    let get = |name: &str| if is_written { context.written(name) } else { context.get(name) }.map(str::to_owned);
    match (get("access_key_id"), get("secret_access_key")) {
        (Some(key_id), Some(secret)) => Ok(Some(Credentials { key_id, secret, token: get("session_token") })),
        (None, None) => Ok(None),
        _ => Err(Error::AwsIncompleteKey),
    }
}

/// Gets credentials for the IAM role of a Kubernetes service account, in exchange for its web identity token.
async fn web_identity(context: &Context<'_>, region: &str, path: &str, role: &str) -> Result<Credentials, Error> {
    let token = file::read(path).await?;
    let url = super::endpoint(context, "sts", region);
    let pairs = [
        ("Action", "AssumeRoleWithWebIdentity"),
        ("Version", "2011-06-15"),
        ("RoleArn", role),
        ("RoleSessionName", context.variable("AWS_ROLE_SESSION_NAME").unwrap_or("retry-join")),
        ("WebIdentityToken", token.trim()),
    ];
    let request = || {
        Request::form("sts AssumeRoleWithWebIdentity", url.clone(), &pairs)
            .advice("the role must trust the service account of this pod")
    };
    let answer = context.http.send(request).await?.text();
    let invalid = || Error::IncompleteResponse { call: "sts AssumeRoleWithWebIdentity", field: "credentials" };
    let document = Document::parse(&answer).map_err(|_| invalid())?;
    let text = |name: &str| {
        let mut nodes = document.descendants().filter(|node| node.tag_name().name() == name);
        nodes.next().and_then(|node| node.text()).map(str::to_owned)
    };
    let (key_id, secret) = text("AccessKeyId").zip(text("SecretAccessKey")).ok_or_else(invalid)?;
    Ok(Credentials { key_id, secret, token: text("SessionToken") })
}

/// Reads the profile's credentials from the AWS credentials file, or else from the AWS configuration file. A file that
/// does not exist is skipped, as Amazon's tools do.
async fn shared_file(context: &Context<'_>) -> Result<Option<Credentials>, Error> {
    let profile = context.variable("AWS_PROFILE").unwrap_or("default");
    for (variable, default) in [("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials"), ("AWS_CONFIG_FILE", ".aws/config")]
    {
        if let Some(path) = find_file(context, variable, default)
            && let Some(found) = parse_file(&file::read(path).await?, profile)
        {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// Reads the profile's region from the AWS configuration file.
pub(super) async fn profile_region(context: &Context<'_>) -> Result<Option<String>, Error> {
    let profile = context.variable("AWS_PROFILE").unwrap_or("default");
    let Some(path) = find_file(context, "AWS_CONFIG_FILE", ".aws/config") else { return Ok(None) };
    Ok(setting(&file::read(path).await?, profile, "region"))
}

/// Returns the file that the variable names, or else the default one. Only a named one may be a pipe, whose read can wait
/// for ever.
fn find_file(context: &Context<'_>, variable: &str, default: &str) -> Option<PathBuf> {
    match context.variable(variable) {
        Some(named) => Some(PathBuf::from(named)).filter(|path| is_file_or_pipe(path)),
        None => context.in_home(default).filter(|path| path.is_file()),
    }
}

fn parse_file(text: &str, profile: &str) -> Option<Credentials> {
    let get = |name: &str| setting(text, profile, name);
    let (key_id, secret) = get("aws_access_key_id").zip(get("aws_secret_access_key"))?;
    Some(Credentials { key_id, secret, token: get("aws_session_token") })
}

/// Reads a setting of a profile from an INI file.
fn setting(text: &str, profile: &str, name: &str) -> Option<String> {
    // In the configuration file a section is `[profile NAME]`; in the credentials file it is `[NAME]`.
    let is_header = |line: &str| {
        let name = line.strip_prefix('[').and_then(|rest| rest.split_once(']')).map(|(name, _)| name.trim());
        name.is_some_and(|name| name.strip_prefix("profile ").unwrap_or(name).trim() == profile)
    };
    let lines = text.lines().map(str::trim).skip_while(|line| !is_header(line)).skip(1);
    let mut pairs = lines.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once('='));
    let found = pairs.find(|(key, _)| key.trim() == name);
    found.map(|(_, value)| value.trim().to_owned()).filter(|value| !value.is_empty())
}

fn container_url(context: &Context<'_>) -> Option<String> {
    let relative =
        context.variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI").map(|path| format!("{CONTAINER_URL}{path}"));
    relative.or_else(|| context.variable("AWS_CONTAINER_CREDENTIALS_FULL_URI").map(str::to_owned))
}

async fn container(context: &Context<'_>, url: &str, advice: &'static str) -> Result<Credentials, Error> {
    let token = match context.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
        Some(path) => Some(file::read(path).await?.trim().to_owned()),
        None => context.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN").map(str::to_owned),
    };
    let request = || {
        let request = Request::metadata(url.to_owned()).advice(advice);
        token.iter().fold(request, |request, token| request.header("authorization", token))
    };
    from_json(&context.http.send(request).await?.json()?, advice)
}

fn from_json(json: &Value, advice: &'static str) -> Result<Credentials, Error> {
    let (key_id, secret) = string(json, "/AccessKeyId")
        .zip(string(json, "/SecretAccessKey"))
        .ok_or(Error::NoCredentials { holder: "the metadata service", advice })?;
    Ok(Credentials { key_id, secret, token: string(json, "/Token") })
}

/// The metadata service of the instance, with the headers that its requests need.
pub(super) struct InstanceMetadata {
    pub url: String,
    pub headers: Vec<(&'static str, String)>,
}

pub(super) async fn instance_metadata(context: &Context<'_>, advice: &'static str) -> Result<InstanceMetadata, Error> {
    let url = context.url("metadata_endpoint", "http")?;
    let headers = SESSION.headers(context, &url, advice).await?;
    Ok(InstanceMetadata { url, headers })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profiles_are_read_from_the_credentials_file() {
        let text = "[default]\naws_access_key_id = a\naws_secret_access_key=b==\n\n[profile ops]\naws_access_key_id=c\n\
                    aws_secret_access_key=d\naws_session_token = e\n[sso]\nsso_session = x\n";
        let read = |profile: &str| parse_file(text, profile).map(|found| (found.key_id, found.secret, found.token));
        assert_eq!(read("default"), Some(("a".to_owned(), "b==".to_owned(), None)));
        assert_eq!(read("ops"), Some(("c".to_owned(), "d".to_owned(), Some("e".to_owned()))));
        assert_eq!((read("sso"), read("none")), (None, None));
    }

    /// The test only compares the URL, and sends nothing to it.
    #[test]
    fn container_credentials_come_from_the_address_of_the_ecs_agent() {
        assert_eq!(CONTAINER_URL, "http://169.254.170.2");
    }
}
