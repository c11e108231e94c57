//! `provider=gce`: instances of Google Compute Engine with a network tag or a label.

use agent_runtime::clock;
use serde_json::{Value, json};
use shared_go::quote::Quoted;

use super::candidate::{Candidate, Skip};
use super::context::Context;
use super::error::Error;
use super::http::{Request, items, query, string};
use super::{file, jwt};

const SCOPE: &str = "https://www.googleapis.com/auth/compute.readonly";
/// Google's endpoint that issues access tokens for a user's credentials.
const TOKEN_URL: &str = "https://oauth2.googleapis.com/token";
/// The page size to request. The API allows at most 500.
const PAGE: &str = "200";
/// The fields to request of each page. They are limited because the metadata of a single instance may have 512 KiB.
const FIELDS: &str = "nextPageToken,items/*/instances(tags/items,networkInterfaces/networkIP)";

/// Why a credentials file cannot be used.
#[derive(Debug, thiserror::Error)]
enum KeyError {
    #[error("{0} is missing")]
    MissingField(&'static str),
    #[error("credentials of the type {0:?} are not supported: use the key of a service account")]
    UnsupportedType(String),
    #[error("private_key is not an RSA key in PEM")]
    NotRsa,
    #[error("cannot sign with private_key")]
    Sign,
}

pub(super) async fn find(context: &Context<'_>) -> Result<Vec<Candidate>, Error> {
    let token = token(context).await?;
    let project = match context.get("project_name") {
        Some(project) => project.to_owned(),
        None => {
            let advice = "set project_name=…, unless this is an instance of Google Compute Engine";
            context.http.send(|| metadata(context, "project/project-id").advice(advice)).await?.text()
        }
    };
    let endpoint = context.url("endpoint", "https")?;
    let zones = context.get("zone_pattern").map(|pattern| regex_lite::Regex::new(&format!("^(?:{pattern})$")));
    let zones = zones.transpose().map_err(Error::GceZonePattern)?;
    let tag = context.get("tag_value");
    // The API can filter by labels. Network tags are matched here instead.
    let label = context.get("label_key").map(|key| format!("labels.{key} = {}", Quoted(context.text("label_value"))));
    let request = |page: &String| {
        let mut pairs = vec![("maxResults", PAGE), ("returnPartialSuccess", "true"), ("fields", FIELDS)];
        pairs.extend(label.as_deref().map(|label| ("filter", label)));
        pairs.push(("pageToken", page));
        let query = query(&pairs);
        // Request the aggregated list of all zones, which needs neither a request for each zone nor the permission to
        // list zones.
        Request::get(
            "compute instances.aggregatedList",
            format!("{endpoint}/projects/{project}/aggregated/instances?{query}"),
        )
        .bearer(&token)
        .advice("the service account needs compute.instances.list")
    };
    let is_wanted = |zone: &str| zones.as_ref().is_none_or(|zones| zones.is_match(zone));
    let read = |json: &Value| (read_instances(json, tag, is_wanted), string(json, "/nextPageToken"));
    context.http.pages(String::new(), request, |_, answer| Ok(read(&answer.json()?))).await
}

fn read_instances(json: &Value, tag: Option<&str>, is_wanted: impl Fn(&str) -> bool) -> Vec<Candidate> {
    let candidate = |zone: &str, instance: &Value| {
        let has_tag = tag.is_none_or(|tag| items(instance, "/tags/items").iter().any(|known| known == tag));
        Candidate::at(string(instance, "/networkInterfaces/0/networkIP"))
            .only_if(is_wanted(zone.trim_start_matches("zones/")), Skip::Elsewhere)
            .only_if(has_tag, Skip::OtherTag)
    };
    let zones = json["items"].as_object().into_iter().flatten();
    zones.flat_map(|(name, zone)| items(zone, "/instances").iter().map(|instance| candidate(name, instance))).collect()
}

fn metadata(context: &Context<'_>, path: &str) -> Request {
    let url = context.url("metadata_endpoint", "http").unwrap_or_default();
    Request::metadata(format!("{url}/computeMetadata/v1/{path}")).header("metadata-flavor", "Google")
}

/// An access token: for the key of a service account, for the login of `gcloud`, or for this instance.
async fn token(context: &Context<'_>) -> Result<String, Error> {
    let folder = context.variable("CLOUDSDK_CONFIG").map(std::path::PathBuf::from);
    let folder = folder.or_else(|| context.in_home(".config/gcloud"));
    let default =
        folder.map(|folder| folder.join("application_default_credentials.json")).filter(|path| path.is_file());
    let path = context.get("credentials_file").map(std::path::PathBuf::from).or(default);
    let answer = match path {
        Some(path) => {
            let key =
                serde_json::from_str(&file::read(&path).await?).map_err(|error| Error::invalid_file(&path, error))?;
            let now = clock::wall().micros() / 1_000_000;
            // Build the request once, before sending, so that a fault in the credentials file is reported as such.
            let request = token_request(&key, now).map_err(|error| Error::invalid_file(&path, error))?;
            context.http.send(|| request.clone()).await?
        }
        None => {
            let advice = "set credentials_file=…, unless this is an instance with a service account";
            context.http.send(|| metadata(context, "instance/service-accounts/default/token").advice(advice)).await?
        }
    };
    string(&answer.json()?, "/access_token").ok_or(Error::GceNoToken)
}

/// Builds the request for an access token from a credentials file. `now` is in seconds since 1970.
fn token_request(key: &Value, now: i64) -> Result<Request, KeyError> {
    let need = |name| string(key, &format!("/{name}")).ok_or(KeyError::MissingField(name));
    let url = string(key, "/token_uri").unwrap_or_else(|| TOKEN_URL.to_owned());
    match key["type"].as_str().unwrap_or_default() {
        "service_account" => {
            let claims =
                json!({ "iss": need("client_email")?, "scope": SCOPE, "aud": url, "iat": now, "exp": now + 600 });
            let key = jwt::rsa_key(need("private_key")?.as_bytes()).ok_or(KeyError::NotRsa)?;
            let token = jwt::sign(&json!({ "alg": "RS256", "typ": "JWT" }), &claims, &key).ok_or(KeyError::Sign)?;
            let pairs = [("grant_type", "urn:ietf:params:oauth:grant-type:jwt-bearer"), ("assertion", &*token)];
            Ok(Request::form("the token of the service account", url, &pairs))
        }
        "authorized_user" => {
            let id = need("client_id")?;
            let secret = need("client_secret")?;
            let token = need("refresh_token")?;
            let pairs = [
                ("grant_type", "refresh_token"),
                ("client_id", &*id),
                ("client_secret", &*secret),
                ("refresh_token", &*token),
            ];
            Ok(Request::form("the token of the gcloud login", url, &pairs))
        }
        other => Err(KeyError::UnsupportedType(other.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;
    use ring::signature::{RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey};

    use super::*;

    #[test]
    fn service_account_signs_its_request_for_a_token() {
        let pem = include_str!("../../../../../shared/x509/tests/certificates/rsa-pkcs8.key");
        let key =
            json!({ "type": "service_account", "client_email": "a@b", "private_key": pem, "token_uri": "http://c/" });
        let request = token_request(&key, 1_000).expect("a complete key");
        let (_, token) = request.body.rsplit_once("assertion=").expect("a form");
        let parts: Vec<_> = token.split('.').map(|part| URL_SAFE_NO_PAD.decode(part).expect("base64")).collect();
        let claims: Value = serde_json::from_slice(&parts[1]).expect("JSON");
        assert_eq!(claims, json!({ "iss": "a@b", "scope": SCOPE, "aud": "http://c/", "iat": 1_000, "exp": 1_600 }));
        let pair = jwt::rsa_key(pem.as_bytes()).expect("RSA");
        let public = UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, pair.public().as_ref());
        let signed = token.rsplit_once('.').expect("three parts").0;
        assert!(public.verify(signed.as_bytes(), &parts[2]).is_ok());
    }

    #[test]
    fn unusable_credentials_are_explained() {
        let error = |key: Value| token_request(&key, 0).err().expect("unusable").to_string();
        assert_eq!(error(json!({ "type": "service_account" })), "client_email is missing");
        let key = json!({ "type": "service_account", "client_email": "a", "private_key": "b" });
        assert_eq!(error(key), "private_key is not an RSA key in PEM");
        let refusal =
            r#"credentials of the type "external_account" are not supported: use the key of a service account"#;
        assert_eq!(error(json!({ "type": "external_account" })), refusal);
    }
}
