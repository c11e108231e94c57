//! The first token of a cluster, and what else only the server with the state knows for access control.

use std::io::ErrorKind;
use std::path::Path;

use agent_store::command::{AclCommand, AclOutcome, AdoptedAcl, Outcome, Secret};
use uuid::Uuid;

use super::local_server::LocalServer;
use super::route::AttemptError;
use super::wire::Response;
use super::{Backend, Error};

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
    pub(super) async fn bootstrap(&self, accessor: Uuid, secret: Secret) -> Result<Response, AttemptError> {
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

/// The index in the file. 0: there is no file. The errors go to callers without a token, so they show no content.
async fn read_index(path: &Path) -> Result<u64, String> {
    let text = match tokio::fs::read_to_string(path).await {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(0),
        Err(error) => return Err(format!("read {}: {error}", path.display())),
    };
    text.trim().parse().map_err(|_| format!("{RESET_FILE} in the data directory of the leader has no index"))
}

async fn remove(path: &Path) {
    if let Err(error) = tokio::fs::remove_file(path).await {
        tracing::warn!(target: "agent.server.acl", path = %path.display(), %error, "failed to remove bootstrap file");
    }
}

fn refused(reason: String) -> AttemptError {
    AttemptError::Permanent(Error::Refused(reason))
}
