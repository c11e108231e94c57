//! Temporary credentials of the role that this instance has. The metadata services of AWS, Alibaba Cloud and Tencent
//! Cloud serve them in the same way: a path lists the role, and below it is a JSON object.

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

/// The parts in which the instance roles of Alibaba Cloud and Tencent Cloud differ: a path, field names and advice.
pub(super) struct RoleService {
    /// The provider's own name in the path of its metadata service.
    pub name: &'static str,
    /// JSON pointers to the key's ID, its secret and the token.
    pub fields: [&'static str; 3],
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
        let Self { name, fields, advice } = *self;
        let list =
            format!("{}/latest/meta-data/{name}/security-credentials/", context.url("metadata_endpoint", "http")?);
        let role = credentials(context, &list, &[], advice).await?;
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
