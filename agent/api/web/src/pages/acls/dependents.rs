//! Reads the dependents of a token, a policy or a role, for the forms that change or delete it.

use agent_backend::calls::acl::{RoleList, TokenList};
use agent_backend::calls::login::RuleList;
use maud::Html;
use shared_api::acl::Link;
use shared_cluster::deletion::short_id;
use shared_cluster::dependents::{AclObject, AclRecords, Dependents};
use shared_cluster::operation::Confirmation;

use super::{Item, Kind};
use crate::change;
use crate::failure::Failure;
use crate::request::PageRequest;

/// The dependents that a form names, and the confirmation that they call for.
pub(super) struct Guard {
    dependents: Dependents,
    pub(super) confirmation: Confirmation,
}

impl Guard {
    /// Reads the dependents of an item. `usual` is the confirmation to ask for unless the dependents call for typed
    /// words.
    pub(super) async fn read(request: &PageRequest, kind: Kind, item: &Item, usual: Confirmation) -> Self {
        let unknown = |failure: Failure| Dependents {
            unreadable: Some(request.say(|| failure.words().1)),
            ..Dependents::default()
        };
        let dependents = dependents(request, kind, item).await.unwrap_or_else(unknown);
        let id = item.id.to_string();
        let words = if kind == Kind::Token { short_id(&id) } else { &item.name };
        let confirmation = usual.or_words_if(dependents.is_severe(), words);
        Self { dependents, confirmation }
    }

    pub(super) fn draw(&self) -> Html {
        change::effects(|named_max| self.dependents.lines(named_max))
    }
}

async fn dependents(request: &PageRequest, kind: Kind, item: &Item) -> Result<Dependents, Failure> {
    let reader = &request.reader;
    let id = item.id.to_string();
    let rules = match reader.read_current(RuleList(String::new())).await {
        // A secondary datacenter without token replication refuses this read, because it supports no logins and so has
        // no binding rules.
        Err(Failure::Backend(error)) if matches!(error.origin(), agent_backend::Error::Refused(_)) => Vec::new(),
        rules => rules?,
    };
    let tokens = reader.read_current(TokenList::default()).await?;
    let roles = reader.read_current(RoleList::default()).await?;
    let records = AclRecords {
        tokens: tokens.iter().map(Into::into).collect(),
        roles: roles.iter().map(Into::into).collect(),
        policies: Vec::from_iter((kind == Kind::Policy).then(|| Link { id: id.clone(), name: item.name.clone() })),
        binding_rules: rules.iter().map(|rule| (**rule).clone()).collect(),
    };
    let changed = match kind {
        Kind::Token => AclObject::Token(id),
        Kind::Policy => AclObject::Policy(id),
        Kind::Role => AclObject::Role(id),
    };
    let has_unseen_local_tokens = kind != Kind::Token && reader.backend.datacenters().await?.len() > 1;
    Ok(Dependents { has_unseen_local_tokens, ..Dependents::of(&[changed], &records, reader.accessor()) })
}
