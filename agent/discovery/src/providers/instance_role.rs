//! Temporary credentials of the role that this instance has. The metadata services of AWS, Alibaba Cloud and Tencent
//! Cloud have them in the same way: a path lists the role, and below it is a JSON object.

use serde_json::Value;

use super::context::Context;
use super::error::Error;
use super::http::Request;

/// `advice` says what to do when there is no role.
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
