//! Clones of tokens.

use agent_store::command::{AclDraft, AclReference, AclTokenDraft};
use agent_store::query::AclLink;
use uuid::Uuid;

use crate::backend::Backend;
use crate::requests::calls::acl::TokenRead;
use crate::requests::{Error, ReadOptions};

impl Backend {
    /// Returns the draft of a clone of the token with this accessor, which differs only in its IDs. If `description` is
    /// empty, the clone also keeps the description of the original.
    pub async fn draft_of_clone(&self, accessor: Uuid, description: String) -> Result<AclTokenDraft, Error> {
        let original = self.call(TokenRead::Accessor(accessor), ReadOptions::default()).await?.answer;
        let original = original.ok_or(Error::UNKNOWN_TOKEN)?;
        let of = &original.token.fields;
        if !of.auth_method.is_empty() {
            return Err(Error::Refused("Cannot clone a token created from an auth method".to_owned()));
        }
        let ids = |links: &[AclLink]| links.iter().map(|link| AclReference::Id(link.id)).collect();
        let grants = AclDraft {
            description: if description.is_empty() { of.description.clone() } else { description },
            policies: ids(&original.policies),
            service_identities: of.grants.service_identities.clone(),
            node_identities: of.grants.node_identities.clone(),
            templated_policies: of.grants.templated_policies.clone(),
        };
        Ok(AclTokenDraft {
            accessor: Uuid::new_v4(),
            spelling: String::new(),
            secret: Uuid::new_v4().to_string().into(),
            grants,
            roles: ids(&original.roles),
            is_local: of.is_local,
            ttl: 0,
            expires_at: of.expires_at,
            now: None,
            name: of.name.clone(),
        })
    }
}
