//! PURE: the signed AWS requests in a bearer token. Anybody can write such a token, so it must not be able to choose
//! who answers or what is asked.

use std::collections::{BTreeMap, BTreeSet};

use reqwest::Url;
use reqwest::header::{HOST, HeaderMap, HeaderName, HeaderValue};
use serde_json::Value;

use super::AwsError;

const SERVER_ID: &str = "x-consul-iam-serverid";
const HEADERS_MAX: usize = 64;
/// The headers that Amazon's SDKs send or sign.
const ALLOWED_HEADERS: [&str; 12] = [
    "amz-sdk-invocation-id",
    "amz-sdk-request",
    "authorization",
    "content-type",
    "user-agent",
    "x-amz-algorithm",
    "x-amz-content-sha256",
    "x-amz-credential",
    "x-amz-date",
    "x-amz-security-token",
    "x-amz-signature",
    "x-amz-signedheaders",
];

pub(super) struct HeaderRules {
    /// The headers that are allowed in addition to [`ALLOWED_HEADERS`].
    pub(super) allowed: Vec<String>,
    pub(super) server_id: Option<String>,
}

impl HeaderRules {
    fn allows(&self, name: &str) -> bool {
        ALLOWED_HEADERS.contains(&name)
            || name.starts_with("x-consul-iam-")
            || self.allowed.iter().any(|allowed| allowed.eq_ignore_ascii_case(name))
    }
}

/// A POST request that has each header once.
pub(super) struct SignedRequest {
    pub(super) url: Url,
    headers: HeaderMap,
    pub(super) body: String,
}

impl SignedRequest {
    pub(super) fn from_token(token: &str) -> Option<Self> {
        let token: Value = serde_json::from_str(token).ok()?;
        let decoded =
            |key: &str| String::from_utf8(shared_go::base64::decode(token[key].as_str()?.as_bytes()).ok()?).ok();
        Self::parse(
            token["iam_http_request_method"].as_str()?,
            &decoded("iam_request_url")?,
            &decoded("iam_request_headers")?,
            &decoded("iam_request_body")?,
        )
    }

    /// Returns the request to IAM, which is embedded in the headers of this request to STS.
    pub(super) fn entity_request(&self) -> Option<Self> {
        let part = |name: &str| self.header(&format!("x-consul-iam-getentity-{name}"));
        Self::parse(part("method")?, part("url")?, part("headers")?, part("body")?)
    }

    fn parse(method: &str, url: &str, headers: &str, body: &str) -> Option<Self> {
        let given: BTreeMap<String, [String; 1]> = serde_json::from_str(headers).ok()?;
        if method != "POST" || given.len() > HEADERS_MAX {
            return None;
        }
        let mut headers = HeaderMap::new();
        for (name, [value]) in given {
            let earlier = headers.insert(HeaderName::try_from(name).ok()?, HeaderValue::try_from(value).ok()?);
            if earlier.is_some() {
                return None;
            }
        }
        Some(Self { url: Url::parse(url).ok()?, headers, body: body.to_owned() })
    }

    fn header(&self, name: &str) -> Option<&str> {
        std::str::from_utf8(self.headers.get(name)?.as_bytes()).ok()
    }

    /// Refuses a body with anything but the expected action. Other actions echo their input, which could then pass for
    /// an identity.
    pub(super) fn check_action(&self, action: &'static str, parameter: Option<&str>) -> Result<(), AwsError> {
        let mut keys = BTreeSet::new();
        for pair in self.body.split('&') {
            let (key, value) = pair.split_once('=').unwrap_or_default();
            let is_expected = match key {
                "Action" => value == action,
                "Version" => true,
                _ => Some(key) == parameter,
            };
            // Allow only plain characters, because some parsers also split parameters at a semicolon.
            let is_plain = value.chars().all(|c| c.is_ascii_alphanumeric() || "%+,.@_-".contains(c));
            if !is_expected || !is_plain || !keys.insert(key) {
                return Err(AwsError::Action(action));
            }
        }
        let is_complete = keys.contains("Action") && parameter.is_none_or(|key| keys.contains(key));
        let media_type = self.header("content-type").and_then(|value| value.split(';').next());
        let is_form = media_type == Some("application/x-www-form-urlencoded");
        if is_complete && is_form { Ok(()) } else { Err(AwsError::Action(action)) }
    }

    /// Drops the unknown headers that mean nothing to AWS, and refuses the others.
    pub(super) fn forwarded_headers(&self, rules: &HeaderRules) -> Result<HeaderMap, AwsError> {
        let signed = self.signed_headers().ok_or(AwsError::Malformed)?;
        let server_id = if signed.contains(&SERVER_ID) { self.header(SERVER_ID) } else { None };
        if rules.server_id.is_some() && server_id != rules.server_id.as_deref() {
            return Err(AwsError::ServerId);
        }
        let mut forwarded = HeaderMap::new();
        for (header, value) in &self.headers {
            let name = header.as_str();
            if matches!(name, "host" | "content-length" | "transfer-encoding") {
                continue;
            }
            if rules.allows(name) {
                forwarded.insert(header.clone(), value.clone());
            } else if name.starts_with("x-amz-") || signed.contains(&name) {
                return Err(AwsError::Header(name.to_owned()));
            }
        }
        // `Host` is part of the signature, so it is kept even when the request goes to the auth method's own endpoint.
        forwarded.insert(HOST, HeaderValue::from_str(self.url.authority()).map_err(|_| AwsError::Malformed)?);
        Ok(forwarded)
    }

    /// Returns the names of the signed headers, or `None` unless `Authorization` has exactly its three parts. With two
    /// lists of headers, AWS might read a different one than this function.
    fn signed_headers(&self) -> Option<Vec<&str>> {
        let parts = self.header("authorization")?.strip_prefix("AWS4-HMAC-SHA256 ")?;
        let parts: Vec<&str> = parts.split([',', '=', ' ', '\t']).filter(|part| !part.is_empty()).collect();
        let ["Credential", _, "SignedHeaders", names, "Signature", _] = parts[..] else { return None };
        Some(names.split(';').collect())
    }
}

/// Returns where to send a request that is signed for `url`. The URL is checked even with a configured endpoint, which
/// may route by `Host`.
pub(super) fn destination(url: &Url, service: &'static str, endpoint: Option<&Url>) -> Result<Url, AwsError> {
    if endpoint.is_some_and(|endpoint| endpoint.as_str().trim_end_matches('/') == url.as_str().trim_end_matches('/')) {
        return Ok(url.clone());
    }
    if is_of_aws(url, service) { Ok(endpoint.unwrap_or(url).clone()) } else { Err(AwsError::Url(service)) }
}

/// Whether the URL is a host of this AWS service. The suffix is not enough, because customers own names below
/// `amazonaws.com` too, such as the bucket `sts.example.s3.amazonaws.com`.
fn is_of_aws(url: &Url, service: &str) -> bool {
    let labels = url.as_str().strip_prefix("https://").and_then(|rest| rest.strip_suffix(".amazonaws.com/"));
    let Some(rest) = labels.and_then(|labels| labels.strip_prefix(service)) else { return false };
    let rest = rest.strip_prefix("-fips").unwrap_or(rest);
    rest.is_empty() || rest.strip_prefix('.').is_some_and(is_region)
}

fn is_region(label: &str) -> bool {
    let is_word = |word: &str| word.bytes().all(|byte| byte.is_ascii_lowercase());
    let parts: Vec<&str> = label.split('-').collect();
    match parts[..] {
        ["us", "gov"] => true,
        [area, direction, number] | [area, "gov", direction, number] => {
            area.len() == 2 && is_word(area) && is_word(direction) && number.bytes().all(|byte| byte.is_ascii_digit())
        }
        _ => false,
    }
}
