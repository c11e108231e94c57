//! The bearer token for the auth method `aws-iam`: signed requests that a server sends to AWS.

use std::collections::BTreeMap;

use agent_config::ProviderEntry;
use agent_runtime::clock;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::future::BoxFuture;
use roxmltree::{Document, Node};
use serde_json::json;

use super::{Signer, children, credentials, endpoint};
use crate::providers::context::{Context, Environment, with_scheme};
use crate::providers::error::Error;
use crate::providers::http::Request;

const ADVICE: &str = "attach a role, or set -aws-access-key-id and -aws-secret-access-key";
const CALL: &str = "sts GetCallerIdentity";

/// The flags `-aws-…` of the command `login`. An empty text counts as not given.
#[derive(Default, PartialEq, Eq)]
pub struct AwsLogin<'a> {
    pub access_key_id: &'a str,
    pub secret_access_key: &'a str,
    pub session_token: &'a str,
    pub region: &'a str,
    pub sts_endpoint: &'a str,
    pub iam_endpoint: &'a str,
    pub server_id: &'a str,
    pub includes_entity: bool,
}

/// Why no bearer token was made, with its causes and without secrets.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct AwsLoginError(String);

impl AwsLogin<'_> {
    pub fn bearer_token(&self) -> BoxFuture<'_, Result<String, AwsLoginError>> {
        Box::pin(async move {
            let unknown = || AwsLoginError(Error::UnknownProvider("aws").to_string());
            let entry = ProviderEntry::without_arguments("aws").ok_or_else(unknown)?;
            let environment = self.environment();
            let context = Context::new(&entry, &environment);
            self.sign(&context).await.map_err(|error| AwsLoginError(context.describe(&error)))
        })
    }

    /// Returns the environment of the process, in which each given flag replaces its variable.
    fn environment(&self) -> Environment {
        let mut environment = Environment::of_process();
        if !self.access_key_id.is_empty() {
            environment.set("AWS_ACCESS_KEY_ID", self.access_key_id);
            environment.set("AWS_SECRET_ACCESS_KEY", self.secret_access_key);
            environment.set("AWS_SESSION_TOKEN", self.session_token);
        }
        if !self.region.is_empty() {
            environment.set("AWS_REGION", self.region);
        }
        if !self.sts_endpoint.is_empty() {
            environment.set("AWS_ENDPOINT_URL", self.sts_endpoint);
        }
        environment
    }

    async fn sign(&self, context: &Context<'_>) -> Result<String, Error> {
        let region = match context.get("region") {
            Some(region) => region.to_owned(),
            None => credentials::profile_region(context).await?.ok_or(Error::AwsNoLoginRegion)?,
        };
        let signer = Signer { credentials: credentials::find(context, &region, ADVICE).await?, region };
        let url = endpoint(context, "sts", &signer.region);
        let mut request = Request::form(CALL, url, &[("Action", "GetCallerIdentity"), ("Version", "2011-06-15")]);
        if self.includes_entity {
            let caller = context.http.send(|| signer.sign("sts", request.clone(), clock::wall())).await?;
            let entity = self.entity_request(&signer, &caller.text());
            let entity = entity.ok_or(Error::IncompleteResponse { call: CALL, field: "ARN of a role or user" })?;
            request = request
                .header("x-consul-iam-getentity-method", "POST")
                .header("x-consul-iam-getentity-headers", headers_json(&entity))
                .header("x-consul-iam-getentity-url", entity.url)
                .header("x-consul-iam-getentity-body", entity.body);
        }
        let request = signer.sign("sts", self.with_server_id(request), clock::wall());
        let token = json!({
            "iam_http_request_method": "POST",
            "iam_request_headers": STANDARD.encode(headers_json(&request)),
            "iam_request_url": STANDARD.encode(request.url),
            "iam_request_body": STANDARD.encode(request.body),
        });
        Ok(token.to_string())
    }

    /// The signed request for the role or user that an answer of STS names.
    fn entity_request(&self, signer: &Signer, caller_xml: &str) -> Option<Request> {
        let document = Document::parse(caller_xml).ok()?;
        let arns = children(document.root_element(), &["GetCallerIdentityResult", "Arn"]);
        let resource = arns.first().and_then(Node::text)?.rsplit(':').next()?;
        let segments: Vec<&str> = resource.split('/').collect();
        let version = ("Version", "2010-05-08");
        let pairs = match segments[..] {
            ["assumed-role", name, _] | ["role", .., name] => [("Action", "GetRole"), ("RoleName", name), version],
            ["user", .., name] => [("Action", "GetUser"), ("UserName", name), version],
            _ => return None,
        };
        let (host, region) = iam_host_and_region(&signer.region);
        let url = if self.iam_endpoint.is_empty() { host } else { self.iam_endpoint };
        let request = Request::form("iam", with_scheme(url, "https") + "/", &pairs);
        let signer = Signer { credentials: signer.credentials.clone(), region: region.to_owned() };
        Some(signer.sign("iam", self.with_server_id(request), clock::wall()))
    }

    fn with_server_id(&self, request: Request) -> Request {
        if self.server_id.is_empty() { request } else { request.header("x-consul-iam-serverid", self.server_id) }
    }
}

/// Returns IAM's host and the region to sign for. All regions of an AWS partition share one IAM host.
fn iam_host_and_region(region: &str) -> (&'static str, &'static str) {
    if region.starts_with("cn-") {
        ("iam.cn-north-1.amazonaws.com.cn", "cn-north-1")
    } else if region.starts_with("us-gov-") {
        ("iam.us-gov.amazonaws.com", "us-gov-west-1")
    } else {
        ("iam.amazonaws.com", "us-east-1")
    }
}

fn headers_json(request: &Request) -> String {
    let headers: BTreeMap<_, _> = request.headers.iter().map(|(name, value)| (capitalized(name), [value])).collect();
    json!(headers).to_string()
}

/// Converts a header name to Go's spelling, such as `X-Amz-Date`, the only one that Consul's servers recognise.
fn capitalized(name: &str) -> String {
    name.split_inclusive('-').map(|word| word[..1].to_ascii_uppercase() + &word[1..]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::providers::instance_role::Credentials;

    /// AWS refuses another region in the signature, but moto does not. The test sends nothing.
    #[test]
    fn requests_to_iam_are_signed_for_the_region_of_the_partition() {
        let credentials = Credentials { key_id: "a".to_owned(), secret: "b".to_owned(), token: None };
        let signer = Signer { credentials, region: "eu-west-1".to_owned() };
        let caller = "<R><GetCallerIdentityResult><Arn>arn:aws:iam::1:user/a</Arn></GetCallerIdentityResult></R>";
        let headers = headers_json(&AwsLogin::default().entity_request(&signer, caller).expect("a user"));
        assert!(headers.contains("/us-east-1/iam/"), "{headers}");
    }
}
