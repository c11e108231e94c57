//! The auth method `aws-iam`: the bearer token is a signed request, and AWS answers it with the identity of its signer.

mod request;
mod response;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use agent_filter::Schema::{self, Fields, Map, Text};
use reqwest::Url;
use serde_json::{Value, json};
use shared_api::options::Options;
use tokio::time::{sleep, timeout};

use self::request::{HeaderRules, SignedRequest};
use self::response::{Caller, Entity};
use super::fetch::{self, FetchError, Provider};
use super::{LoginError, MethodError, refuse_unknown};

pub(super) static SCHEMA: Schema = Fields(&[
    ("entity_name", Text),
    ("entity_id", Text),
    ("account_id", Text),
    ("entity_path", Text),
    ("entity_tags", Map(&Text)),
]);

const KEYS: [&str; 8] = [
    "AllowedSTSHeaderValues",
    "BoundIAMPrincipalARNs",
    "EnableIAMEntityDetails",
    "IAMEndpoint",
    "IAMEntityTags",
    "MaxRetries",
    "STSEndpoint",
    "ServerIDHeaderValue",
];
const FIRST_PAUSE: Duration = Duration::from_millis(if cfg!(test) { 1 } else { 500 });
/// The time limit for all requests to AWS of one login, regardless of `MaxRetries`.
const LOGIN_TIME_MAX: Duration = Duration::from_secs(15);

/// Why an AWS login is refused. No text contains the value of a header.
#[derive(Debug, thiserror::Error)]
pub enum AwsError {
    #[error("invalid token: it is no signed POST request to AWS")]
    Malformed,
    #[error("invalid token: the URL for {0} must be that of AWS or the endpoint of the auth method, without a query")]
    Url(&'static str),
    #[error("invalid token: the body of the request must be a form with {0} and nothing else")]
    Action(&'static str),
    #[error("invalid request header: {0:.64}: it is not in AllowedSTSHeaderValues")]
    Header(String),
    #[error("the header X-Consul-IAM-ServerID is missing, wrong or not signed: set -aws-server-id-header-value")]
    ServerId,
    #[error("the headers X-Consul-IAM-GetEntity-* are missing or invalid: set -aws-include-entity")]
    NoEntity,
    #[error("error making request to {0}: {1}")]
    Request(&'static str, FetchError),
    #[error("no answer from AWS within {LOGIN_TIME_MAX:?}")]
    TimedOut,
    #[error("error parsing {0} response: it does not describe one IAM role or user")]
    Response(&'static str),
    #[error("unique id mismatch in login token")]
    EntityMismatch,
    #[error("IAM principal {0} is not trusted")]
    Untrusted(String),
}

pub(super) struct AwsIam {
    principals: Vec<String>,
    has_entity_details: bool,
    tags: Vec<String>,
    header_rules: HeaderRules,
    retries_max: u32,
    sts: Service,
    iam: Service,
}

struct Service {
    /// The first label of the service's host names at AWS.
    name: &'static str,
    endpoint: Option<Url>,
    provider: Provider,
}

impl Service {
    fn new(name: &'static str, key: &'static str, options: &Options) -> Result<Self, MethodError> {
        let invalid = |error| MethodError::Checking(key, error);
        let endpoint = options.text(key)?.as_deref().map(fetch::url).transpose().map_err(invalid)?;
        let provider = Provider::without_redirects(endpoint.as_ref()).map_err(invalid)?;
        Ok(Self { name, endpoint, provider })
    }
}

impl AwsIam {
    pub(super) fn new(options: &Options) -> Result<Self, MethodError> {
        refuse_unknown(options, &KEYS)?;
        let has_entity_details = options.flag("EnableIAMEntityDetails")?;
        let principals = options.texts("BoundIAMPrincipalARNs")?;
        if principals.is_empty() {
            return Err(MethodError::Required("BoundIAMPrincipalARNs"));
        }
        for arn in &principals {
            check_principal(arn, has_entity_details)?;
        }
        let tags = options.texts("IAMEntityTags")?;
        if !tags.is_empty() && !has_entity_details {
            return Err(MethodError::NeedsEntityDetails("IAMEntityTags"));
        }
        Ok(Self {
            principals,
            has_entity_details,
            tags,
            header_rules: HeaderRules {
                allowed: options.texts("AllowedSTSHeaderValues")?,
                server_id: options.text("ServerIDHeaderValue")?,
            },
            retries_max: options.number("MaxRetries")?.unwrap_or_default() as u32,
            sts: Service::new("sts", "STSEndpoint", options)?,
            iam: Service::new("iam", "IAMEndpoint", options)?,
        })
    }

    pub(super) fn has_variable(&self, name: &str) -> bool {
        match name {
            "entity_name" | "entity_id" | "account_id" => true,
            "entity_path" => self.has_entity_details,
            _ => name.strip_prefix("entity_tags.").is_some_and(|name| self.tags.iter().any(|tag| tag == name)),
        }
    }

    pub(super) async fn verify(&self, token: &str) -> Result<Value, LoginError> {
        let _turn = self.sts.provider.turn().await.map_err(LoginError::Lookup)?;
        let claims = timeout(LOGIN_TIME_MAX, self.claims(token)).await;
        claims.unwrap_or(Err(AwsError::TimedOut)).map_err(LoginError::Aws)
    }

    async fn claims(&self, token: &str) -> Result<Value, AwsError> {
        let request = SignedRequest::from_token(token).ok_or(AwsError::Malformed)?;
        request.check_action("GetCallerIdentity", None)?;
        let caller = Caller::parse(&self.send(&self.sts, &request).await?).ok_or(AwsError::Response("STS"))?;
        let entity = if self.has_entity_details {
            self.entity(&request, &caller).await?
        } else {
            Entity { arn: caller.arn, ..Entity::default() }
        };
        if !self.trusts(&entity.arn) {
            return Err(AwsError::Untrusted(entity.arn));
        }
        let tags: BTreeMap<_, _> =
            self.tags.iter().map(|tag| (tag, entity.tags.get(tag).map_or("", String::as_str))).collect();
        Ok(json!({
            "entity_name": caller.name,
            "entity_id": caller.id,
            "account_id": caller.account,
            "entity_path": entity.path,
            "entity_tags": tags,
        }))
    }

    async fn entity(&self, outer: &SignedRequest, caller: &Caller) -> Result<Entity, AwsError> {
        let request = outer.entity_request().ok_or(AwsError::NoEntity)?;
        request.check_action(caller.kind.action, Some(caller.kind.name_parameter))?;
        let xml = self.send(&self.iam, &request).await?;
        let entity = Entity::parse(&xml, caller.kind).ok_or(AwsError::Response("IAM"))?;
        // The IAM entity must be the caller: only STS proves who signed, and a caller may be allowed to read any role.
        if entity.id != caller.id {
            return Err(AwsError::EntityMismatch);
        }
        Ok(entity)
    }

    fn trusts(&self, arn: &str) -> bool {
        self.principals.iter().any(|bound| match bound.strip_suffix('*') {
            Some(prefix) => arn.starts_with(prefix),
            None => bound == arn,
        })
    }

    async fn send(&self, service: &Service, request: &SignedRequest) -> Result<String, AwsError> {
        let url = request::destination(&request.url, service.name, service.endpoint.as_ref())?;
        let headers = request.forwarded_headers(&self.header_rules)?;
        let mut retries = 0;
        let mut pause = FIRST_PAUSE;
        loop {
            let attempt = service.provider.client.post(url.clone()).headers(headers.clone()).body(request.body.clone());
            let error = match fetch::bytes(attempt).await {
                Ok(body) => return Ok(String::from_utf8_lossy(&body).into_owned()),
                Err(error) => error,
            };
            let is_transient =
                matches!(error, FetchError::Unreachable(_) | FetchError::TimedOut | FetchError::Status(429 | 500..));
            if !is_transient || retries == self.retries_max {
                return Err(AwsError::Request(service.name, error));
            }
            sleep(pause).await;
            pause *= 2;
            retries += 1;
        }
    }
}

fn check_principal(arn: &str, has_entity_details: bool) -> Result<(), MethodError> {
    if arn.contains('*') && !has_entity_details {
        return Err(MethodError::NeedsEntityDetails("wildcards in BoundIAMPrincipalARNs"));
    }
    let has_inner_wildcard = arn.strip_suffix('*').unwrap_or(arn).contains('*');
    let parts: Vec<&str> = arn.splitn(6, ':').collect();
    if has_inner_wildcard || !matches!(parts[..], ["arn", _, "iam" | "sts", _, _, _]) {
        return Err(MethodError::Principal(arn.to_owned()));
    }
    Ok(())
}
