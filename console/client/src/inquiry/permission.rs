//! Parses the permission that a question names. It may be a pasted error, in which the meaning of the name depends on
//! whether Consul or Quorate wrote it.

use shared_acl::{Permission, Quoting};
use shared_client::Client;
use shared_cluster::mark::Mark;
use shared_i18n::t;

use crate::base::inquiry_error::InquiryError;
use crate::follow::past_events;

/// The kinds of permissions that only Consul's service mesh uses. Parsed rules omit them.
const OF_MESH: [&str; 4] = ["mesh", "peering", "intention", "identity"];

/// Returns the permission in the text, and a line for the answer if the text can also mean another permission.
pub(super) async fn read(client: &Client, text: &str) -> Result<(Permission, Option<(Mark, String)>), InquiryError> {
    let of_quorate = parse(text, Quoting::Escaped)?;
    let of_consul = parse(text, Quoting::Verbatim)?;
    if of_quorate == of_consul {
        return Ok((of_quorate, None));
    }
    let (permission, other, program) =
        if is_consul(client).await { (of_consul, of_quorate, "Quorate") } else { (of_quorate, of_consul, "Consul") };
    let note = t!("if {program} wrote this error, ask for {other}", program, other);
    Ok((permission, Some((Mark::Unknown, note))))
}

fn parse(text: &str, quoting: Quoting) -> Result<Permission, InquiryError> {
    Permission::parse_with(text, quoting).ok_or_else(|| {
        let of_mesh = OF_MESH.into_iter().find(|kind| text.contains(&format!("{kind}:")));
        of_mesh.map_or(InquiryError::InvalidPermission, InquiryError::UnevaluatedPermission)
    })
}

/// Whether the agent is HashiCorp's. Only Quorate has the event stream; Consul answers a request for it with 404,
/// whatever the token may do.
async fn is_consul(client: &Client) -> bool {
    let answer = client.get(past_events::PATH).query("kind", "agent").send_any().await;
    answer.is_ok_and(|answer| answer.status() == 404)
}
