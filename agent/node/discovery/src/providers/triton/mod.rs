//! `provider=triton`: instances at Joyent Triton, whose requests an SSH agent signs.

mod ssh_agent;

use agent_runtime::clock;
use serde_json::Value;

use super::candidate::Candidate;
use super::context::Context;
use super::error::Error;
use super::http::{Request, items, query, string};

/// The page size to request. The API allows at most 1,000.
const PAGE: usize = 200;

pub(super) async fn find(context: &Context<'_>) -> Result<Vec<Candidate>, Error> {
    let url = context.url("url", "https")?;
    let account = context.need("account")?;
    let socket = context.variable("SSH_AUTH_SOCK").ok_or(Error::TritonNoSshAgent)?;
    let date = clock::wall().http_date();
    let key = ssh_agent::sign(socket, context.need("key_id")?, &format!("date: {date}")).await?;
    let authorization = format!(
        "Signature keyId=\"/{account}/keys/{}\",algorithm=\"rsa-sha256\",headers=\"date\",signature=\"{}\"",
        key.fingerprint, key.signature
    );
    let tag = context.get("tag_key").map(|name| (format!("tag.{name}"), context.text("tag_value")));
    let request = |offset: &usize| {
        let limit = PAGE.to_string();
        let offset = offset.to_string();
        let mut pairs = vec![("limit", &*limit), ("offset", &*offset)];
        pairs.extend(tag.as_ref().map(|(name, value)| (name.as_str(), *value)));
        Request::get("triton ListMachines", format!("{url}/{account}/machines?{}", query(&pairs)))
            .header("date", &date)
            .header("authorization", &authorization)
            .header("accept-version", "~8")
            .advice("the key must belong to the account")
    };
    context
        .http
        .pages(0, request, |offset, answer| {
            let json: Value = answer.json()?;
            let machines = items(&json, "");
            let next = (machines.len() == PAGE).then_some(offset + PAGE);
            Ok((machines.iter().map(|machine| Candidate::at(string(machine, "/primaryIp"))).collect(), next))
        })
        .await
}
