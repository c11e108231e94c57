//! The reasons why an object was not written.

use console_plan::document::ObjectType;
use console_plan::document::secrets::UnknownSecret;
use shared_client::Error;
use shared_i18n::t;

/// Why an object was not written. Only after [`Self::Request`] may the cluster have changed.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    #[error("{}", t!("not written: somebody else has changed the {object} meanwhile", object = .0.word()))]
    Changed(ObjectType),
    #[error("{}", t!("the {object} no longer exists", object = .0.word()))]
    Gone(ObjectType),
    #[error("{}", t!("not written: the {object} {id} exists already", object = .0.word(), id = .1))]
    Exists(ObjectType, String),
    #[error("{}", t!("not written: the catalog has no node {node}; create it in :catalog-nodes", node = .0))]
    NoNode(String),
    #[error("{}", t!("not written: {field} belongs to all intentions of the destination; set it in :config-entries", field = .0))]
    NotOfIntention(String),
    #[error(transparent)]
    Secret(#[from] UnknownSecret),
    #[error("{}", crate::base::request_error::describe(.0))]
    Request(#[from] Error),
}
