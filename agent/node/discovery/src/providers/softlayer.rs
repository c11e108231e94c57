//! `provider=softlayer`: virtual servers with a tag in a datacenter of IBM SoftLayer.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::candidate::Candidate;
use super::context::Context;
use super::error::Error;
use super::http::{Request, items, query, string};

const PAGE: usize = 100;

pub(super) async fn find(context: &Context<'_>) -> Result<Vec<Candidate>, Error> {
    let endpoint = context.url("endpoint", "https")?;
    let user = context.need("username")?;
    let key = context.need("api_key")?;
    let is = |value: &str| json!({ "name": { "operation": value } });
    let filter = json!({ "virtualGuests": {
        "datacenter": is(context.need("datacenter")?),
        "tagReferences": { "tag": is(context.need("tag_value")?) },
    } });
    let filter = filter.to_string();
    let login = format!("Basic {}", STANDARD.encode(format!("{user}:{key}")));
    let request = |offset: &usize| {
        let limit = format!("{offset},{PAGE}");
        let query = query(&[
            ("objectMask", "mask[id,primaryBackendIpAddress]"),
            ("objectFilter", &filter),
            ("resultLimit", &limit),
        ]);
        Request::get(
            "softlayer getVirtualGuests",
            format!("{endpoint}/SoftLayer_Account/getVirtualGuests.json?{query}"),
        )
        .header("authorization", &login)
        .advice("the user needs the permission to view virtual servers")
    };
    context
        .http
        .pages(0, request, |offset, answer| {
            let json: Value = answer.json()?;
            let guests = items(&json, "");
            let next = (guests.len() == PAGE).then_some(offset + PAGE);
            Ok((guests.iter().map(|guest| Candidate::at(string(guest, "/primaryBackendIpAddress"))).collect(), next))
        })
        .await
}
