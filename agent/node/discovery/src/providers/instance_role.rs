//! Temporary credentials of the role that this instance has. The metadata services of AWS, Alibaba Cloud and Tencent
//! Cloud serve them in the same way: a path lists the role, and below it is a JSON object.

use reqwest::Method;
use serde_json::Value;

use super::context::Context;
use super::error::Error;
use super::http::{Request, string};

/// An access key. A temporary one has a token.
#[derive(Clone)]
pub(super) struct Credentials {
    pub key_id: String,
    pub secret: String,
    pub token: Option<String>,
}

/// The headers of a metadata service that may demand a session token.
#[derive(Clone, Copy)]
pub(super) struct Session {
    pub token_header: &'static str,
    pub ttl_header: &'static str,
}

impl Session {
    /// Returns the header with a session token. If there is none to get, it goes on without, as the clouds' SDKs do:
    /// older services refuse the request, and with a hop limit of 1 the response does not reach a container.
    pub(super) async fn headers(
        self,
        context: &Context<'_>,
        url: &str,
        advice: &'static str,
    ) -> Result<Vec<(&'static str, String)>, Error> {
        let request = || {
            let request = Request::metadata(format!("{url}/latest/api/token")).advice(advice);
            Request { method: Method::PUT, ..request.header(self.ttl_header, "300") }
        };
        match context.http.send(request).await {
            Ok(answer) => Ok(vec![(self.token_header, answer.text())]),
            Err(error) if matches!(error.status(), None | Some(403..=405)) => Ok(Vec::new()),
            Err(error) => Err(error.into()),
        }
    }
}

/// The parts in which the instance roles of Alibaba Cloud and Tencent Cloud differ.
pub(super) struct RoleService {
    /// The provider's own name in the path of its metadata service.
    pub name: &'static str,
    /// JSON pointers to the key's ID, its secret and the token.
    pub fields: [&'static str; 3],
    pub session: Option<Session>,
    pub advice: &'static str,
}

impl RoleService {
    /// Returns the access key from the entry's arguments, or else gets a temporary one for the role of this instance.
    pub(super) async fn find(&self, context: &Context<'_>) -> Result<Credentials, Error> {
        if let Some(key_id) = context.get("access_key_id") {
            let secret = context.need("access_key_secret")?;
            let token = context.get("security_token");
            return Ok(Credentials {
                key_id: key_id.to_owned(),
                secret: secret.to_owned(),
                token: token.map(str::to_owned),
            });
        }
        let Self { name, fields, session, advice } = *self;
        let url = context.url("metadata_endpoint", "http")?;
        let headers = match session {
            Some(session) => session.headers(context, &url, advice).await?,
            None => Vec::new(),
        };
        let list = format!("{url}/latest/meta-data/{name}/security-credentials/");
        let role = credentials(context, &list, &headers, advice).await?;
        match fields.map(|field| string(&role, field)) {
            [Some(key_id), Some(secret), token] => Ok(Credentials { key_id, secret, token }),
            _ => Err(Error::NoCredentials { holder: "the role of this instance", advice }),
        }
    }
}

/// Reads the credentials of the instance's role. `advice` says what to do when there is no role.
pub(super) async fn credentials(
    context: &Context<'_>,
    list: &str,
    headers: &[(&'static str, String)],
    advice: &'static str,
) -> Result<Value, Error> {
    let request = |url: String| Request { headers: headers.to_vec(), ..Request::metadata(url).advice(advice) };
    let roles = context.http.send(|| request(list.to_owned())).await?.text();
    let Some(role) = roles.lines().next().filter(|role| !role.is_empty()) else {
        return Err(Error::NoRole { advice });
    };
    Ok(context.http.send(|| request(format!("{list}{role}"))).await?.json()?)
}
