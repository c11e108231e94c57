//! Logins against a mock on loopback, which is both endpoints of each method and the URL of each token.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::mock::{CALLER, MockAws, ROLE};
use super::*;

const BODY: &str = "Action=GetCallerIdentity&Version=2011-06-15";

fn merged(mut base: Value, changes: &Value) -> Value {
    base.as_object_mut().expect("a map").extend(changes.as_object().expect("a map").clone());
    base
}

fn method(aws: &MockAws, changes: &Value) -> Result<AwsIam, MethodError> {
    let config = json!({
        "BoundIAMPrincipalARNs": ["arn:aws:iam::123:role/apps/*"], "EnableIAMEntityDetails": true,
        "ServerIDHeaderValue": "prod", "STSEndpoint": aws.url(), "IAMEndpoint": aws.url(),
    });
    AwsIam::new(&serde_json::from_value(merged(config, changes)).expect("options"))
}

fn authorization(signed: &str) -> Value {
    json!({"Authorization": [format!("AWS4-HMAC-SHA256 Credential=a/b, SignedHeaders={signed}, Signature=0")]})
}

fn token(aws: &MockAws, body: &str, headers: &Value) -> String {
    let common = json!({"Content-Type": ["application/x-www-form-urlencoded"], "X-Consul-Iam-Serverid": ["prod"]});
    let common = merged(common, &authorization("host;x-consul-iam-serverid"));
    let entity = json!({
        "X-Consul-Iam-Getentity-Method": ["POST"],
        "X-Consul-Iam-Getentity-Url": [aws.url()],
        "X-Consul-Iam-Getentity-Headers": [common.to_string()],
        "X-Consul-Iam-Getentity-Body": ["Action=GetRole&RoleName=web"],
    });
    let headers = merged(merged(common, &entity), headers).to_string();
    let token = json!({
        "iam_http_request_method": "POST", "iam_request_url": STANDARD.encode(aws.url()),
        "iam_request_headers": STANDARD.encode(headers), "iam_request_body": STANDARD.encode(body),
    });
    token.to_string()
}

async fn log_in(aws: &MockAws, config: &Value, body: &str, headers: &Value) -> Result<Value, LoginError> {
    method(aws, config).expect("valid").verify(&token(aws, body, headers)).await
}

#[tokio::test]
async fn only_listed_tags_and_headers_are_passed_on() {
    let aws = MockAws::start().expect("a port");
    let config = json!({"IAMEntityTags": ["team", "absent"], "AllowedSTSHeaderValues": ["X-Amz-Extra"]});
    let headers = json!({"X-Amz-Extra": ["kept"], "Host": ["dropped"], "X-Forwarded-Host": ["dropped"]});
    let expected = json!({
        "entity_name": "web", "entity_id": "AROA1", "account_id": "123", "entity_path": "/apps/",
        "entity_tags": {"team": "shop", "absent": ""},
    });
    assert_eq!(log_in(&aws, &config, BODY, &headers).await.expect("trusted"), expected);
    let sent = aws.requests().concat();
    assert!(sent.contains("kept") && !sent.contains("dropped"), "{sent}");
}

#[tokio::test]
async fn a_user_has_a_path_only_with_entity_details() {
    let caller = CALLER.replace("sts::123:assumed-role/web/i-1", "iam::123:user/apps/web");
    let aws = MockAws::answering(200, caller, ROLE.replace("Role", "User").replace("role", "user")).expect("a port");
    let headers = json!({"X-Consul-Iam-Getentity-Body": ["Action=GetUser&UserName=web"]});
    for (bound, has_details, is_trusted) in [
        ("123:user/web", false, true),
        ("123:user/we", false, false),
        ("123:role/web", false, false),
        ("124:user/web", false, false),
        ("123:user/web", true, false),
        ("123:user/apps/web", true, true),
        ("123:user/ops/*", true, false),
    ] {
        let arn = format!("arn:aws:iam::{bound}");
        let config = json!({"BoundIAMPrincipalARNs": [arn], "EnableIAMEntityDetails": has_details});
        assert_eq!(log_in(&aws, &config, BODY, &headers).await.is_ok(), is_trusted, "{config}");
    }
}

#[tokio::test]
async fn a_request_that_breaks_a_rule_is_not_sent() {
    for (body, headers, expected, requests) in [
        ("Action=AssumeRole", json!({}), "nothing else", 0),
        ("Version=1", json!({}), "nothing else", 0),
        ("Action=GetCallerIdentity&Other=1", json!({}), "nothing else", 0),
        ("Action=GetCallerIdentity&Version=1;Action=AssumeRole", json!({}), "nothing else", 0),
        (BODY, json!({"Content-Type": ["application/json"]}), "nothing else", 0),
        (BODY, json!({"X-Amz-Target": ["a"]}), "x-amz-target", 0),
        (BODY, json!({"X-Consul-Iam-Serverid": ["test"]}), "ServerID", 0),
        (BODY, json!({"x-consul-iam-serverid": ["prod"]}), "no signed POST", 0),
        (BODY, authorization("host"), "ServerID", 0),
        (BODY, authorization("x-consul-iam-serverid, SignedHeaders=host"), "no signed POST", 0),
        (BODY, json!({"X-Consul-Iam-Getentity-Method": ["GET"]}), "-aws-include-entity", 1),
        (BODY, json!({"X-Consul-Iam-Getentity-Url": ["data:,"]}), "the URL for iam", 1),
        (BODY, json!({"X-Consul-Iam-Getentity-Body": ["Action=GetRole&UserName=web"]}), "nothing else", 1),
    ] {
        let aws = MockAws::start().expect("a port");
        let error = log_in(&aws, &json!({}), body, &headers).await.expect_err(expected).to_string();
        assert!(error.contains(expected), "{body} {headers}: {error}");
        assert_eq!(aws.requests().len(), requests, "{body} {headers}");
    }
}

#[tokio::test]
async fn an_answer_that_proves_nothing_is_refused() {
    for (status, caller, expected, requests) in [
        (307, CALLER.to_owned(), "status 307", 1),
        (403, CALLER.to_owned(), "status 403", 1),
        (503, CALLER.to_owned(), "status 503", 3),
        (200, format!("<Other>{CALLER}</Other>"), "parsing STS", 1),
        (200, CALLER.replace("assumed-role", "federated-user"), "parsing STS", 1),
        (200, CALLER.replace("AROA1", "AROA2"), "id mismatch", 2),
    ] {
        let aws = MockAws::answering(status, caller, ROLE.to_owned()).expect("a port");
        let error = log_in(&aws, &json!({"MaxRetries": 2}), BODY, &json!({})).await.expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
        assert_eq!(aws.requests().len(), requests, "{error}");
    }
}

#[test]
fn a_method_is_refused_with_its_fault() {
    let aws = MockAws::start().expect("a port");
    for (changes, expected) in [
        (json!({"BoundIAMPrincipalARNs": []}), "is required"),
        (json!({"BoundIAMPrincipalARNs": ["*"]}), "invalid principal ARN"),
        (json!({"BoundIAMPrincipalARNs": ["arn:aws:iam::*:role/a"]}), "invalid principal ARN"),
        (json!({"EnableIAMEntityDetails": false}), "to use wildcards"),
        (json!({"STSEndpoint": "sts"}), "STSEndpoint"),
        (json!({"STSRegion": "eu-west-1"}), "no key"),
    ] {
        let error = method(&aws, &changes).err().expect(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
}

/// The test only validates these URLs, and sends nothing to them.
#[test]
fn a_token_cannot_choose_who_answers() {
    let endpoint = Url::parse("https://proxy.example").expect("a URL");
    for (text, is_accepted) in [
        ("https://sts.amazonaws.com", true),
        ("https://sts.eu-west-1.amazonaws.com/", true),
        ("https://sts-fips.us-gov-west-1.amazonaws.com/", true),
        ("http://sts.amazonaws.com/", false),
        ("https://iam.amazonaws.com/", false),
        ("https://sts.amazonaws.com:8443/", false),
        ("https://sts.amazonaws.com/?Action=AssumeRole", false),
        ("https://sts.amazonaws.com@other.example/", false),
        ("https://sts.other.example/.amazonaws.com/", false),
        ("https://sts.example.s3.amazonaws.com/", false),
        ("https://sts.s3-external-1.amazonaws.com/", false),
        ("https://proxy.example/path", false),
        ("https://proxy.example/?Action=AssumeRole", false),
    ] {
        let url = Url::parse(text).expect("a URL");
        let direct = request::destination(&url, "sts", None).ok();
        assert_eq!(direct.as_ref(), is_accepted.then_some(&url), "{text}");
        let proxied = request::destination(&url, "sts", Some(&endpoint)).ok();
        assert_eq!(proxied.as_ref(), is_accepted.then_some(&endpoint), "{text}");
    }
}
