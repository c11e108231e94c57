//! Tests of accepted and refused logins, with providers on loopback.

use std::sync::Arc;

use agent_runtime::tasks::Tasks;
use axum::extract::Request;
use axum::http::StatusCode;
use parking_lot::Mutex;
use serde_json::json;
use shared_api::login::BindingRule;

use super::testing::Issuer;
use super::*;

const CA: &str = include_str!("../../../../shared/x509/tests/certificates/authority.pem");
/// A time in 2096.
const FAR: u64 = 4_000_000_000;

fn validator(kind: &str, config: &Value) -> Result<Validator, MethodError> {
    Validator::new(&serde_json::from_value(json!({"Type": kind, "Config": config})).expect("a method"))
}

fn rule(selector: &str, bind_type: &str, name: &str) -> BindingRule {
    BindingRule {
        selector: selector.into(),
        bind_type: bind_type.into(),
        bind_name: name.into(),
        ..BindingRule::default()
    }
}

async fn refusal(validator: &Validator, token: &str) -> String {
    validator.verify(token).await.err().map(|error| error.to_string()).unwrap_or_default()
}

/// A provider that answers each path with a configured text. The text `hang` makes it never answer, and a number
/// is the status of an empty answer.
#[derive(Clone, Default)]
pub(crate) struct Server {
    answers: Arc<Mutex<Value>>,
    /// The path and the headers of each request.
    pub requests: Arc<Mutex<Vec<String>>>,
}

impl Server {
    pub(crate) async fn start() -> (Self, String) {
        let server = Self::default();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let shared = server.clone();
        let answer = async move |request: Request| {
            shared.requests.lock().push(format!("{} {:?}", request.uri(), request.headers()));
            let answer = shared.answers.lock()[request.uri().path()].clone();
            match answer {
                Value::String(text) if text == "hang" => std::future::pending().await,
                Value::Number(status) => {
                    Err((status.to_string().parse::<StatusCode>().expect("a status"), [("location", "/moved")]))
                }
                Value::String(text) => Ok(text),
                other => Ok(other.to_string()),
            }
        };
        let serving = axum::serve(listener, axum::Router::new().fallback(answer)).into_future();
        Tasks::default().spawn("provider", async { serving.await.expect("served") });
        (server, url)
    }

    pub(crate) fn set(&self, path: &str, answer: Value) {
        self.answers.lock()[path] = answer;
    }
}

#[tokio::test]
async fn a_token_needs_the_key_the_algorithm_the_issuer_the_audience_and_its_time() {
    let issuer = Issuer::new("a");
    let now = agent_runtime::clock::wall().micros() / 1_000_000;
    let config = json!({"JWTValidationPubKeys": [CA, issuer.pem()], "BoundIssuer": "me", "BoundAudiences": "us"});
    let validator = validator("jwt", &config).expect("valid");
    let with = |name: &str, value: Value| {
        let mut claims = json!({"iss": "me", "aud": ["them", "us"]});
        claims[name] = value;
        claims
    };
    let good = || with("a", json!(1));
    let unsigned = issuer.sign_as("none", good());
    for (token, expected) in [
        (issuer.sign(good()), ""),
        (issuer.sign(with("exp", json!(now - 50))), ""),
        (issuer.sign(with("exp", json!(now - 70))), "token is expired (exp)"),
        (issuer.sign(with("exp", json!("never"))), "a time is no number"),
        (issuer.sign(with("iat", json!(now - 400))), "token is expired (exp)"),
        (issuer.sign(with("iat", Value::Null)), "no issue time"),
        (issuer.sign(with("nbf", json!(now + 400))), "not valid yet (nbf)"),
        (issuer.sign(with("iss", json!("you"))), "invalid issuer claim (iss)"),
        (issuer.sign(with("aud", json!("them"))), "does not match any bound audience"),
        (issuer.sign(with("aud", Value::Null)), "does not match any bound audience"),
        (Issuer::new("a").sign(good()), "no known key"),
        (issuer.sign_as("RS256", good()), "no known key"),
        (issuer.sign_as("HS256", good()), "its algorithm is not one of RS256, "),
        (unsigned[..=unsigned.rfind('.').expect("a signature")].to_owned(), "its algorithm is not one of"),
        ("a.b.c".to_owned(), "no signed JWT"),
    ] {
        let found = refusal(&validator, &token).await;
        assert!(found.contains(expected) && found.is_empty() == expected.is_empty(), "{expected}: {found}");
    }
}

#[test]
fn a_method_is_refused_with_its_fault() {
    let key = Issuer::new("a").pem();
    for (kind, config, expected) in [
        ("oidc", json!({}), "Type should be one of"),
        ("jwt", json!({}), "exactly one of"),
        ("jwt", json!({"JWTValidationPubKeys": key, "JWKSURL": "http://a"}), "exactly one of"),
        ("jwt", json!({"JWTValidationPubKeys": [key, "x"]}), "JWTValidationPubKeys[1]"),
        ("jwt", json!({"JWTValidationPubKeys": key, "BoundAudience": "a"}), "no key \"BoundAudience\""),
        ("jwt", json!({"JWTValidationPubKeys": key, "JWTSupportedAlgs": ["HS256"]}), "algorithm: HS256"),
        ("jwt", json!({"JWTValidationPubKeys": key, "ClaimMappings": {"a": "x", "b": "x"}}), "multiple mappings"),
        ("jwt", json!({"JWKSURL": "file:///keys"}), "error checking JWKSURL: it is no URL"),
        ("kubernetes", json!({"Host": "k", "CACert": "x"}), "not in PEM"),
        ("kubernetes", json!({"Host": "k", "CACert": CA, "ServiceAccountJWT": "x"}), "not a valid JWT"),
    ] {
        let error = validator(kind, &config).err().expect(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn claims_are_data_in_selectors_and_names() {
    let issuer = Issuer::new("a");
    let mappings = json!({"job": "job", "/deep/n": "n", "team": "team", "trick": "trick"});
    let config =
        json!({"JWTValidationPubKeys": issuer.pem(), "ClaimMappings": mappings, "ListClaimMappings": {"g": "groups"}});
    let validator = validator("jwt", &config).expect("valid");
    let token = issuer.sign(json!({"job": "Web", "deep": {"n": 7}, "g": ["ops"], "trick": "${value.job}"}));
    let claims = validator.verify(&token).await.expect("verified");
    let bind = |rule: BindingRule| validator.bind(&rule, &claims).map_err(|error| error.to_string());
    let matching = rule("ops in list.groups and job in value", "service", "${value.job}-${ value.n }");
    assert_eq!(bind(matching), Ok(Some(Binding::Service("web-7".into()))));
    for selector in ["value.team matches `.*`", "team in value", "value.job == web", "broken ("] {
        assert_eq!(bind(rule(selector, "role", "admin")), Ok(None), "{selector}");
    }
    for name in ["${value.trick}", "${value.team}"] {
        assert!(bind(rule("", "node", name)).is_err_and(|error| error.contains("is invalid")), "{name}");
    }
    let mut templated = rule("", "templated-policy", "builtin/node");
    assert!(matches!(validator.check_rule(&templated), Err(RuleError::BindName)));
    templated.bind_vars = serde_json::from_value(json!({"Name": "${value.job}"})).expect("variables");
    assert_eq!(bind(templated), Ok(Some(Binding::TemplatedPolicy("builtin/node".into(), "web".into()))));
    let error = validator.check_rule(&rule("", "role", "${value.zz}")).expect_err("unknown").to_string();
    assert!(error.ends_with("1:3: unknown variable accessed: value.zz"), "{error}");
}

#[tokio::test]
async fn keys_are_fetched_again_for_an_unknown_one_and_once_for_many_logins() {
    let (server, url) = Server::start().await;
    let old = Issuer::new("old");
    let new = Issuer::new("new");
    server.set("/.well-known/openid-configuration", json!({"issuer": url, "jwks_uri": format!("{url}/keys")}));
    server.set("/keys", json!({"keys": [{"kty": "oct"}, old.jwk()]}));
    let validator =
        Arc::new(validator("jwt", &json!({"OIDCDiscoveryURL": url, "JWTSupportedAlgs": "ES256"})).expect("valid"));
    validator.check().await.expect("the keys");
    assert_eq!(refusal(&validator, &old.sign(json!({"exp": FAR, "iss": url, "aud": "any"}))).await, "");
    assert!(refusal(&validator, &old.sign(json!({"exp": FAR, "iss": "other"}))).await.contains("(iss)"));
    assert_eq!(refusal(&validator, &old.sign(json!({"iss": url, "exp": FAR, "iat": null}))).await, "");
    for exp in [Value::Null, json!(0), json!(-1)] {
        assert!(refusal(&validator, &old.sign(json!({"iss": url, "exp": exp}))).await.contains("(exp)"), "{exp}");
    }
    server.set("/keys", json!({"keys": [new.jwk()]}));
    let mut logins = tokio::task::JoinSet::new();
    for _ in 0..20 {
        let validator = Arc::clone(&validator);
        let token = new.sign(json!({"exp": FAR, "iss": url}));
        logins.spawn(async move { refusal(&validator, &token).await });
    }
    assert_eq!(logins.join_all().await.concat(), "");
    assert!(server.requests.lock().iter().filter(|line| line.starts_with("/keys")).count() <= 3);
    assert!(
        refusal(&validator, &old.sign(json!({"exp": FAR, "iss": url})))
            .await
            .ends_with("failed to verify id token signature")
    );
}

#[tokio::test]
async fn a_provider_that_hangs_or_answers_garbage_stops_no_login_with_a_known_key() {
    let (server, url) = Server::start().await;
    let known = Issuer::new("known");
    server.set("/", json!({"keys": [known.jwk()]}));
    let validator = validator("jwt", &json!({"JWKSURL": url})).expect("valid");
    validator.check().await.expect("the keys");
    for (answer, expected) in [
        ("hang", "no answer within"),
        ("<html>", "no JSON"),
        ("{}", "no set of"),
        (&" ".repeat(2 << 20), "longer than"),
    ] {
        server.set("/", answer.into());
        let found = refusal(&validator, &Issuer::new("other").sign(json!({}))).await;
        assert!(found.contains(expected), "{found}");
        assert_eq!(refusal(&validator, &known.sign(json!({}))).await, "");
    }
}

/// `assets/stack` has the logins with a real API server, which does not give these answers.
#[tokio::test]
async fn a_token_review_that_proves_no_service_account_is_refused() {
    let (server, url) = Server::start().await;
    let token = Issuer::new("a").sign(json!({}));
    let reviewer = Issuer::new("b").sign(json!({}));
    let validator =
        validator("kubernetes", &json!({"Host": url, "CACert": CA, "ServiceAccountJWT": reviewer})).expect("valid");
    let user = json!({"username": "system:serviceaccount:shop:app"});
    let revoked = json!({"authenticated": true, "user": user, "error": format!("revoked:\n{token}")});
    for (status, expected) in [
        (json!({"user": user}), "not valid"),
        (revoked, "lookup failed: revoked: <hidden>.<hidden>.<hidden>"),
        (json!({"authenticated": true, "user": {"username": "admin"}}), "not a service account"),
    ] {
        server.set("/apis/authentication.k8s.io/v1/tokenreviews", json!({"status": status}));
        assert!(refusal(&validator, &token).await.ends_with(expected), "{expected}");
    }
}

#[test]
fn the_keys_of_an_https_issuer_are_not_fetched_over_http() {
    let issuer = fetch::url("https://localhost").expect("a URL");
    assert_eq!(fetch::jwks_url(&issuer, "HTTP://localhost/keys"), Err(FetchError::Downgrade));
    assert!(fetch::jwks_url(&issuer, "https://localhost/keys").is_ok());
}

#[test]
fn a_jwk_for_encryption_verifies_nothing() {
    for (field, value, expected) in [
        ("use", json!("sig"), true),
        ("use", json!("enc"), false),
        ("key_ops", json!(["verify"]), true),
        ("key_ops", json!(["encrypt", "wrapKey"]), false),
        ("alg", json!("ES256"), true),
        ("alg", json!("ECDH-ES"), false),
    ] {
        let mut jwk = Issuer::new("a").jwk();
        jwk[field] = value;
        assert_eq!(jws::Key::from_jwk(&jwk).is_some(), expected, "{jwk}");
    }
}

#[tokio::test]
async fn a_damaged_key_is_refused_when_its_method_is_written() {
    let issuer = Issuer::new("a");
    let mut cut = issuer.pem();
    cut.replace_range(80..84, "");
    for key in [&cut, include_str!("../../../../shared/x509/tests/certificates/rsa-1024.pem")] {
        let stored = validator("jwt", &json!({"JWTValidationPubKeys": [issuer.pem(), key]})).expect("read");
        assert!(matches!(stored.check().await, Err(MethodError::UnusableKey(1))));
        assert_eq!(refusal(&stored, &issuer.sign(json!({}))).await, "");
    }
}

#[tokio::test]
async fn mappings_and_claims_are_read_as_loosely_as_by_consul() {
    let issuer = Issuer::new("a");
    let empty = json!({"JWTValidationPubKeys": issuer.pem(), "ListClaimMappings": [], "BoundAudiences": {}});
    assert!(validator("jwt", &empty).is_ok());
    let values = json!([{"id": "id"}, {"half": "half"}]);
    let config =
        json!({"JWTValidationPubKeys": issuer.pem(), "ClaimMappings": values, "ListClaimMappings": {"l": "l"}});
    let token = issuer.sign(json!({"id": 1_234_567_890.0, "half": 1.5, "l": ["", 2e3]}));
    let claims = validator("jwt", &config).expect("valid").verify(&token).await.expect("verified");
    assert_eq!(claims.0, json!({"value": {"id": "1234567890", "half": "1.5"}, "list": {"l": ["2000"]}}));
}

#[test]
fn the_slash_of_a_policy_comes_from_the_rule_and_never_from_a_claim() {
    let validator = validator("jwt", &json!({"JWTValidationPubKeys": CA, "ClaimMappings": {"a": "a"}})).expect("valid");
    let bind = |name, claim| validator.bind(&rule("", "policy", name), &Claims(json!({"value": {"a": claim}}))).ok();
    assert_eq!(bind("team/${value.a}", "read"), Some(Some(Binding::Policy("team/read".into()))));
    assert_eq!(bind("${value.a}", "team/read"), None);
    assert_eq!(bind("${value.a}", "builtin/global-read-only"), None);
}
