//! Actions on sessions, tokens and policies.

pub mod delete;
pub mod end_session;
pub mod explain_token;
pub mod write_policy;
pub mod write_token;

use super::policies::POLICIES;
use crate::actions::Refusal;
use crate::model::Model;

/// The first group of a UUID, which is short enough to type.
fn short_id(id: &str) -> &str {
    id.split('-').next().unwrap_or(id)
}

/// Fails for the anonymous token and for the policies that the servers create.
fn check_not_built_in(id: &str, name: &str) -> Result<(), Refusal> {
    // Consul reserves these IDs.
    if id.starts_with("00000000-0000-0000-0000-0000000000") { Err(Refusal::BuiltIn(name.to_owned())) } else { Ok(()) }
}

fn check_acls_known(model: &Model) -> Result<(), Refusal> {
    if model.cluster.resources.is_known(&POLICIES) { Ok(()) } else { Err(Refusal::AclsUnknown) }
}

/// The words of a field, between blanks or commas.
fn split_words(text: &str) -> impl Iterator<Item = &str> {
    text.split([' ', ',']).filter(|word| !word.is_empty())
}
