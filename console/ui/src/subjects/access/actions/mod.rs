//! Actions that only tokens have.

pub mod explain_token;
pub mod write_token;

use crate::messages::KindId;
use crate::model::Model;
use crate::model::actions::Refusal;

fn check_acls_known(model: &Model) -> Result<(), Refusal> {
    if model.cluster.resources.is_known(KindId::Policies) { Ok(()) } else { Err(Refusal::AclsUnknown) }
}

/// The words of a field, between blanks or commas.
pub(crate) fn split_words(text: &str) -> impl Iterator<Item = &str> {
    text.split([' ', ',']).filter(|word| !word.is_empty())
}
