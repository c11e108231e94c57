//! The auth method `kubernetes`: the cluster's API reviews the token of a service account.

use agent_filter::Schema::{self, Fields, Text};
use reqwest::Url;
use serde_json::{Value, json};
use shared_api::options::Options;

use super::fetch::{self, FetchError, Provider};
use super::jws::Jws;
use super::{LoginError, MethodError, refuse_unknown};

pub(super) static SCHEMA: Schema =
    Fields(&[("serviceaccount", Fields(&[("namespace", Text), ("name", Text), ("uid", Text)]))]);

/// The annotation of a service account that replaces its name.
const SERVICE_NAME: &str = "consul.hashicorp.com/service-name";
const CAUSE_CHARS_MAX: usize = 512;

pub(super) struct Kubernetes {
    host: Url,
    /// The service account token with which this server calls the Kubernetes API.
    reviewer: String,
    provider: Provider,
}

impl Kubernetes {
    pub(super) fn new(options: &Options) -> Result<Self, MethodError> {
        refuse_unknown(options, &["CACert", "Host", "ServiceAccountJWT"])?;
        let required = |key| options.text(key)?.ok_or(MethodError::Required(key));
        let host = required("Host")?;
        let ca_certificate = required("CACert")?;
        let host = fetch::url(&if host.contains("://") { host } else { format!("https://{host}") });
        let host = host.map_err(|error| MethodError::Checking("Host", error))?;
        let provider =
            Provider::new(&host, Some(&ca_certificate)).map_err(|error| MethodError::Checking("CACert", error))?;
        let reviewer = required("ServiceAccountJWT")?.trim().to_owned();
        Jws::parse(&reviewer).ok_or(MethodError::ServiceAccountJwt)?;
        Ok(Self { host, reviewer, provider })
    }

    pub(super) async fn verify(&self, token: &str) -> Result<Value, LoginError> {
        Jws::parse(token).ok_or(LoginError::Malformed)?;
        let _turn = self.provider.turn().await.map_err(LoginError::Lookup)?;
        let body =
            json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": token.trim()}});
        let review = self.ask(&["apis", "authentication.k8s.io", "v1", "tokenreviews"], Some(&body)).await;
        let status = &review.map_err(LoginError::Lookup)?["status"];
        if !status["error"].is_null() && status["error"] != "" {
            return Err(LoginError::ReviewFailed(self.cause(&status["error"], token)));
        }
        if status["authenticated"] != true {
            return Err(LoginError::Review("service account jwt not valid"));
        }
        let user: Vec<&str> = status["user"]["username"].as_str().unwrap_or_default().split(':').collect();
        let ["system", "serviceaccount", namespace, name] = user[..] else {
            return Err(LoginError::Review("username returned is not a service account"));
        };
        let account = self.ask(&["api", "v1", "namespaces", namespace, "serviceaccounts", name], None).await;
        let account = account.map_err(LoginError::Lookup)?;
        let name = account["metadata"]["annotations"][SERVICE_NAME].as_str().unwrap_or(name);
        Ok(json!({"serviceaccount": {"namespace": namespace, "name": name, "uid": status["user"]["uid"]}}))
    }

    /// Returns the API's error text on one line, with every part of both tokens hidden, because the text is logged and
    /// shown to anybody.
    fn cause(&self, error: &Value, token: &str) -> String {
        let text = error.as_str().map_or_else(|| error.to_string(), str::to_owned);
        let parts = self.reviewer.split('.').chain(token.trim().split('.')).filter(|part| !part.is_empty());
        let text = parts.fold(text, |text, part| text.replace(part, "<hidden>"));
        text.replace(char::is_control, " ").chars().take(CAUSE_CHARS_MAX).collect()
    }

    async fn ask(&self, path: &[&str], body: Option<&Value>) -> Result<Value, FetchError> {
        let mut url = self.host.clone();
        url.path_segments_mut().map_err(|()| FetchError::Url)?.pop_if_empty().extend(path);
        let client = &self.provider.client;
        let (method, request) = match body {
            Some(body) => ("POST", client.post(url.clone()).json(body)),
            None => ("GET", client.get(url.clone())),
        };
        let answer = fetch::json(request.bearer_auth(&self.reviewer)).await;
        answer.map_err(|error| error.of(format!("{method} {} with the method's ServiceAccountJWT", url.path())))
    }
}
