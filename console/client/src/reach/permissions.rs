//! Asks an agent what the token may do, without trying it.

use serde_json::{Value, json};
use shared_client::{Client, Error};

use crate::base::settings::REQUEST_TIMEOUT;

/// Whether the token may write one of these resources, each with its name.
pub(crate) async fn may_write_any(client: &Client, resources: &[(&str, &str)]) -> Result<bool, Error> {
    let question =
        |(resource, name): &(&str, &str)| json!({ "Resource": resource, "Segment": name, "Access": "write" });
    let questions: Vec<Value> = resources.iter().map(question).collect();
    let request = client.post("/v1/internal/acl/authorize").json_body(&questions).within(REQUEST_TIMEOUT);
    match request.json::<Vec<Value>>().await {
        Ok(decisions) => Ok(decisions.iter().any(|decision| decision["Allow"] == true)),
        // Consul: 401 means that ACLs are off, so everything is allowed.
        Err(Error::Status { code: 401, .. }) => Ok(true),
        // The token is unknown, or `allow_write_http_from` refuses every POST from here.
        Err(Error::Status { code: 403, .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Whether the token may write one of the kinds that the console changes. A rule that grants this only for single names
/// is not detected.
pub(crate) async fn may_write(client: &Client, node: &str) -> Result<bool, Error> {
    let of_node = ["agent", "node", "session"].map(|resource| (resource, node));
    let others = ["operator", "keyring", "service", "key"].map(|resource| (resource, ""));
    may_write_any(client, &[&of_node[..], &others[..]].concat()).await
}
