//! Tokens that `agent login` does not make, and answers that moto does not give. `assets/stack` has the other logins.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::*;
use crate::tests::Server;

const BODY: &str = "Action=GetCallerIdentity&Version=2011-06-15";
const CALLER: &str = "<GetCallerIdentityResponse xmlns=\"urn:sts\"><GetCallerIdentityResult>\
    <Arn>arn:aws:sts::123:assumed-role/web/i-1</Arn><UserId>AROA1:i-1</UserId><Account>123</Account>\
    </GetCallerIdentityResult></GetCallerIdentityResponse>";
const ROLE: &str = "<GetRoleResponse><GetRoleResult><Role>\
    <Arn>arn:aws:iam::123:role/apps/web</Arn><RoleId>AROA1</RoleId><Path>/apps/</Path><Tags>\
    <member><Key>team</Key><Value>shop</Value></member><member><Key>cost</Key><Value>7</Value></member>\
    </Tags></Role></GetRoleResult></GetRoleResponse>";

fn merged(mut base: Value, changes: &Value) -> Value {
    base.as_object_mut().expect("a map").extend(changes.as_object().expect("a map").clone());
    base
}

fn method(url: &str, changes: &Value) -> Result<AwsIam, MethodError> {
    let config = json!({
        "BoundIAMPrincipalARNs": ["arn:aws:iam::123:role/apps/*"], "EnableIAMEntityDetails": true,
        "ServerIDHeaderValue": "prod", "STSEndpoint": format!("{url}/sts"), "IAMEndpoint": format!("{url}/iam"),
    });
    AwsIam::new(&serde_json::from_value(merged(config, changes)).expect("options"))
}

fn authorization(signed: &str) -> Value {
    json!({"Authorization": [format!("AWS4-HMAC-SHA256 Credential=a/b, SignedHeaders={signed}, Signature=0")]})
}

fn token(url: &str, body: &str, headers: &Value) -> String {
    let common = json!({"Content-Type": ["application/x-www-form-urlencoded"], "X-Consul-Iam-Serverid": ["prod"]});
    let common = merged(common, &authorization("host;x-consul-iam-serverid"));
    let entity = json!({
        "X-Consul-Iam-Getentity-Method": ["POST"],
        "X-Consul-Iam-Getentity-Url": [format!("{url}/iam")],
        "X-Consul-Iam-Getentity-Headers": [common.to_string()],
        "X-Consul-Iam-Getentity-Body": ["Action=GetRole&RoleName=web"],
    });
    let headers = merged(merged(common, &entity), headers).to_string();
    let token = json!({
        "iam_http_request_method": "POST", "iam_request_url": STANDARD.encode(format!("{url}/sts")),
        "iam_request_headers": STANDARD.encode(headers), "iam_request_body": STANDARD.encode(body),
    });
    token.to_string()
}

/// Logs in while STS answers with `caller`. Returns the result, and the requests to STS and IAM.
async fn log_in(
    caller: Value,
    config: &Value,
    body: &str,
    headers: &Value,
) -> (Result<Value, LoginError>, Vec<String>) {
    let (server, url) = Server::start().await;
    server.set("/sts", caller);
    server.set("/iam", ROLE.into());
    let claims = method(&url, config).expect("valid").verify(&token(&url, body, headers)).await;
    (claims, server.requests.lock().clone())
}

#[tokio::test]
async fn only_listed_tags_and_headers_are_passed_on() {
    let config = json!({"IAMEntityTags": ["team", "absent"], "AllowedSTSHeaderValues": ["X-Amz-Extra"]});
    let headers = json!({"X-Amz-Extra": ["kept"], "Host": ["dropped"], "X-Forwarded-Host": ["dropped"]});
    let expected = json!({
        "entity_name": "web", "entity_id": "AROA1", "account_id": "123", "entity_path": "/apps/",
        "entity_tags": {"team": "shop", "absent": ""},
    });
    let (claims, sent) = log_in(CALLER.into(), &config, BODY, &headers).await;
    assert_eq!(claims.expect("trusted"), expected);
    let sent = sent.concat();
    assert!(sent.contains("kept") && !sent.contains("dropped"), "{sent}");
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
        let (claims, sent) = log_in(CALLER.into(), &json!({}), body, &headers).await;
        let error = claims.expect_err(expected).to_string();
        assert!(error.contains(expected), "{body} {headers}: {error}");
        assert_eq!(sent.len(), requests, "{body} {headers}");
    }
}

#[tokio::test]
async fn an_answer_that_proves_nothing_is_refused() {
    for (caller, expected, requests) in [
        (json!(307), "status 307", 1),
        (json!(403), "status 403", 1),
        (json!(503), "status 503", 3),
        (json!(format!("<Other>{CALLER}</Other>")), "parsing STS", 1),
        (json!(CALLER.replace("assumed-role", "federated-user")), "parsing STS", 1),
        (json!(CALLER.replace("AROA1", "AROA2")), "id mismatch", 2),
    ] {
        let (claims, sent) = log_in(caller, &json!({"MaxRetries": 2}), BODY, &json!({})).await;
        let error = claims.expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
        assert_eq!(sent.len(), requests, "{error}");
    }
}

#[test]
fn a_method_is_refused_with_its_fault() {
    for (changes, expected) in [
        (json!({"BoundIAMPrincipalARNs": []}), "is required"),
        (json!({"BoundIAMPrincipalARNs": ["*"]}), "invalid principal ARN"),
        (json!({"BoundIAMPrincipalARNs": ["arn:aws:iam::*:role/a"]}), "invalid principal ARN"),
        (json!({"EnableIAMEntityDetails": false}), "to use wildcards"),
        (json!({"STSEndpoint": "sts"}), "STSEndpoint"),
        (json!({"STSRegion": "eu-west-1"}), "no key"),
    ] {
        let error = method("http://127.0.0.1:1", &changes).err().expect(expected).to_string();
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
