//! `provider=aliyun`: instances of Alibaba Cloud with a tag.

use agent_runtime::clock;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ring::hmac;
use serde_json::Value;
use uuid::Uuid;

use super::candidate::Candidate;
use super::context::Context;
use super::error::Error;
use super::http::{Request, items, string};
use super::instance_role::{Credentials, RoleService, Session};

/// The page size to request. The API allows at most 100.
const PAGE: u64 = 100;
const UNESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

const ROLES: RoleService = RoleService {
    name: "ram",
    fields: ["/AccessKeyId", "/AccessKeySecret", "/SecurityToken"],
    session: Some(Session {
        token_header: "x-aliyun-ecs-metadata-token",
        ttl_header: "x-aliyun-ecs-metadata-token-ttl-seconds",
    }),
    advice: "give this instance a RAM role, or set access_key_id and access_key_secret",
};

pub(super) async fn find(context: &Context<'_>) -> Result<Vec<Candidate>, Error> {
    let endpoint = context.url("endpoint", "https")?;
    let region = context.need("region")?;
    let key = context.need("tag_key")?;
    let value = context.need("tag_value")?;
    let credentials = ROLES.find(context).await?;
    let request = |page: &u64| {
        let now = Timestamp::from_microsecond(clock::wall().micros()).unwrap_or(Timestamp::UNIX_EPOCH);
        let size = PAGE.to_string();
        let page = page.to_string();
        let time = now.strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
        let nonce = Uuid::new_v4().to_string();
        let pairs = [
            ("Action", "DescribeInstances"),
            ("RegionId", region),
            ("Status", "Running"),
            ("Tag.1.Key", key),
            ("Tag.1.Value", value),
            ("PageSize", &size),
            ("PageNumber", &page),
            ("Format", "JSON"),
            ("Version", "2014-05-26"),
            ("Timestamp", &time),
            ("SignatureNonce", &nonce),
        ];
        Request::get("ecs DescribeInstances", format!("{endpoint}/?{}", signed(&credentials, &pairs)))
            .advice("the key needs ecs:DescribeInstances")
    };
    context
        .http
        .pages(1, request, |page, answer| {
            let json = answer.json()?;
            let has_more = json["TotalCount"].as_u64().is_some_and(|total| total > page * PAGE);
            Ok((read_instances(&json), has_more.then_some(page + 1)))
        })
        .await
}

/// The query string with a signature of version 1.
fn signed(credentials: &Credentials, pairs: &[(&str, &str)]) -> String {
    let mut pairs = pairs.to_vec();
    pairs.extend([
        ("AccessKeyId", &*credentials.key_id),
        ("SignatureMethod", "HMAC-SHA1"),
        ("SignatureVersion", "1.0"),
    ]);
    pairs.extend(credentials.token.as_deref().map(|token| ("SecurityToken", token)));
    pairs.sort_unstable();
    let escape = |text: &str| utf8_percent_encode(text, UNESCAPED).to_string();
    let query =
        pairs.iter().map(|(name, value)| format!("{}={}", escape(name), escape(value))).collect::<Vec<_>>().join("&");
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, format!("{}&", credentials.secret).as_bytes());
    let signature = hmac::sign(&key, format!("GET&%2F&{}", escape(&query)).as_bytes());
    format!("{query}&Signature={}", escape(&STANDARD.encode(signature)))
}

fn read_instances(json: &Value) -> Vec<Candidate> {
    let addresses = |instance| match string(instance, "/InstanceNetworkType").as_deref() {
        Some("classic") => items(instance, "/InnerIpAddress/IpAddress"),
        _ => items(instance, "/VpcAttributes/PrivateIpAddress/IpAddress"),
    };
    let candidate = |instance| Candidate::at(addresses(instance).iter().filter_map(|address| string(address, "")));
    items(json, "/Instances/Instance").iter().map(candidate).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The input and the expected signature are from the example in Alibaba Cloud's API reference.
    #[test]
    fn signature_is_that_of_the_published_example() {
        let credentials = Credentials { key_id: "testid".to_owned(), secret: "testsecret".to_owned(), token: None };
        let pairs = [
            ("Timestamp", "2016-02-23T12:46:24Z"),
            ("Format", "XML"),
            ("Action", "DescribeRegions"),
            ("SignatureNonce", "3ee8c1b8-83d3-44af-a94f-4e0ad82fd6cf"),
            ("Version", "2014-05-26"),
        ];
        let query = signed(&credentials, &pairs);
        assert!(query.ends_with("&Signature=OLeaidS1JvxuMvnyHOwuJ%2BuX5qY%3D"), "{query}");
    }
}
