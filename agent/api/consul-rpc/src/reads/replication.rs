//! Reads of the batches that a secondary datacenter replicates.

use agent_backend::calls::replication::{PolicyBatch, TokenBatch};
use agent_store::command::Secret;
use shared_api::acl::{Policy, Token};
use uuid::Uuid;

use crate::Context;
use crate::incoming::{Answered, Incoming};
use crate::reads::acl::AclArgs;

pub(crate) async fn policy_batch(_: &Context, mut incoming: Incoming) -> Answered {
    let AclArgs { policy_ids, .. } = incoming.take_arguments()?;
    let (meta, policies) = incoming.read_current(PolicyBatch(ids(policy_ids))).await?;
    Ok(meta.with("Policies", &policies.iter().map(|it| Policy::from(&**it)).collect::<Vec<_>>()))
}

pub(crate) async fn token_batch(_: &Context, mut incoming: Incoming) -> Answered {
    let AclArgs { accessor_ids, .. } = incoming.take_arguments()?;
    let (meta, tokens) = incoming.read_current(TokenBatch(ids(accessor_ids))).await?;
    let is_redacted = tokens.iter().any(|row| row.token.fields.secret.as_str() == Secret::HIDDEN);
    let out = meta.write().field("Tokens", &tokens.iter().map(Token::from).collect::<Vec<_>>());
    Ok(out.field("Redacted", &is_redacted).finish())
}

/// Parses a list of IDs, sorted and without duplicates. Texts that are not UUIDs are skipped.
fn ids(texts: Option<Vec<String>>) -> Vec<Uuid> {
    let mut ids: Vec<_> = texts.iter().flatten().filter_map(|text| Uuid::try_parse(text).ok()).collect();
    ids.sort_unstable();
    ids.dedup();
    ids
}
