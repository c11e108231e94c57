//! The first token of a cluster, clones of tokens, and what else only the server with the state knows for access control.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use agent_store::command::{
    AclCommand, AclDraft, AclOutcome, AclReference, AclTokenDraft, AdoptedAcl, Outcome, Secret,
};
use agent_store::query::AclLink;
use uuid::Uuid;

use crate::calls::acl::TokenRead;
use crate::routing::route::AttemptError;
use crate::server::{LocalServer, refused};
use crate::wire::Response;
use crate::{Backend, Error, ReadOptions};

/// The file in which the operator of the leader permits another first token.
const RESET_FILE: &str = "acl-bootstrap-reset";

impl Backend {
    /// Reads the file that permits another first token from this directory.
    #[must_use]
    pub fn with_data_dir(self, path: &Path) -> Self {
        if let Some(server) = &self.local {
            server.reset_file.get_or_init(|| path.join(RESET_FILE));
        }
        self
    }

    /// The draft of a new token with everything that another one has, except the IDs. An empty `description` keeps its
    /// description too.
    pub async fn draft_of_clone(&self, accessor: Uuid, description: String) -> Result<AclTokenDraft, Error> {
        let original = self.call(TokenRead::Accessor(accessor), ReadOptions::default()).await?.answer;
        let original = original.ok_or(Error::AclNotFound)?;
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
        })
    }

    /// The last restore of an archive. None on a client.
    pub fn last_restore(&self) -> Option<Uuid> {
        Some(self.local.as_ref()?.store().restore_id())
    }

    /// The access control of an archive that an earlier version restored without using it.
    pub fn unused_access_control(&self) -> Option<AdoptedAcl> {
        agent_archive::adoption(&self.local.as_ref()?.store())
    }
}

impl LocalServer {
    /// Creates the first token. Creates another one if the file has the index of the last one.
    pub(crate) async fn bootstrap(&self, accessor: Uuid, secret: Secret) -> Result<Response, AttemptError> {
        let expected = self.store().acl_bootstrap_index();
        let path = self.reset_file.get().filter(|_| expected > 0);
        let reset_index = match path {
            Some(path) => read_index(path).await.map_err(refused)?,
            None => 0,
        };
        if reset_index != expected && reset_index > 0 {
            let text = format!("Invalid bootstrap reset index (specified {reset_index}, reset index: {expected})");
            return Err(refused(text));
        }
        let response = self.write(AclCommand::Bootstrap { accessor, secret, reset_index }.into()).await?;
        if let Response::Written { outcome: Outcome::Acl(outcome), .. } = &response
            && matches!(**outcome, AclOutcome::Token(_))
        {
            tracing::info!(target: "agent.server.acl", "ACL bootstrap completed");
            if let Some(path) = path {
                remove(path).await;
            }
        }
        Ok(response)
    }
}

/// These go to callers without a token, so they show no content of the file.
#[derive(Debug, thiserror::Error)]
enum ResetFileError {
    #[error("read {}: {cause}", path.display())]
    Read { path: PathBuf, cause: std::io::Error },
    #[error("{RESET_FILE} in the data directory of the leader has no index")]
    NoIndex,
}

/// The index in the file. 0: there is no file.
async fn read_index(path: &Path) -> Result<u64, ResetFileError> {
    let text = match tokio::fs::read_to_string(path).await {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(0),
        Err(cause) => return Err(ResetFileError::Read { path: path.to_owned(), cause }),
    };
    text.trim().parse().map_err(|_| ResetFileError::NoIndex)
}

async fn remove(path: &Path) {
    if let Err(error) = tokio::fs::remove_file(path).await {
        tracing::warn!(target: "agent.server.acl", path = %path.display(), %error, "failed to remove bootstrap file");
    }
}
