//! Bootstraps ACLs, which creates the first token of a cluster.

use std::io::ErrorKind;
use std::path::Path;

use agent_store::command::{AclCommand, AclOutcome, Outcome, Secret, WriteId};
use shared_text::encoding::decode_lossy;
use uuid::Uuid;

use crate::requests::writes::Written;
use crate::requests::{ACL_DISABLED, AttemptError};
use crate::server::LocalServer;

/// The file in the leader's data directory by which an operator permits another ACL bootstrap.
const RESET_FILE: &str = "acl-bootstrap-reset";

impl LocalServer {
    /// Creates the first token. Bootstraps again if the reset file has the index of the last bootstrap.
    pub(crate) async fn bootstrap(
        &self,
        id: Option<WriteId>,
        accessor: Uuid,
        secret: Secret,
        is_secondary: bool,
    ) -> Result<Written, AttemptError> {
        if is_secondary {
            tracing::warn!(
                target: "agent.server.acl",
                "ACL bootstrap refused: primary_datacenter names another datacenter, which has the first token"
            );
            // Consul refuses with this text, as if ACLs were disabled.
            return Err(AttemptError::refused(ACL_DISABLED));
        }
        let expected = self.store().acl_bootstrap_index();
        let path = if expected > 0 { self.data_dir().map(|dir| dir.join(RESET_FILE)) } else { None };
        let reset_index = match &path {
            Some(path) => read_index(path).await,
            None => 0,
        };
        if reset_index != expected && reset_index > 0 {
            let text = format!("Invalid bootstrap reset index (specified {reset_index}, reset index: {expected})");
            return Err(AttemptError::refused(text));
        }
        let response =
            self.write_as(id, None, None, AclCommand::Bootstrap { accessor, secret, reset_index }.into()).await?;
        if let (_, Outcome::Acl(outcome)) = &response
            && matches!(**outcome, AclOutcome::Token(_))
        {
            tracing::info!(target: "agent.server.acl", "ACL bootstrap completed");
            if let Some(path) = &path {
                remove(path).await;
            }
        }
        Ok(response)
    }
}

/// Reads the index in the reset file. Consul: a file without an index counts as missing, so that the error tells the
/// caller the right index.
async fn read_index(path: &Path) -> u64 {
    let error = match tokio::fs::read(path).await.map(|bytes| first_number(&decode_lossy(&bytes).text)) {
        Ok(Some(index)) => return index,
        Ok(None) => "it does not begin with an index".to_owned(),
        Err(error) if error.kind() == ErrorKind::NotFound => return 0,
        Err(error) => error.to_string(),
    };
    tracing::error!(target: "agent.server.acl", path = %path.display(), error, "failed to read bootstrap file");
    0
}

fn first_number(text: &str) -> Option<u64> {
    text.trim_start().split(|letter: char| !letter.is_ascii_digit()).next()?.parse().ok()
}

async fn remove(path: &Path) {
    if let Err(error) = tokio::fs::remove_file(path).await {
        tracing::warn!(target: "agent.server.acl", path = %path.display(), %error, "failed to remove bootstrap file");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_first_number_of_the_reset_file_counts() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join(RESET_FILE);
        assert_eq!(read_index(&path).await, 0);
        for (text, index) in
            [("12", 12), ("\u{feff}12", 12), ("12\n13\n", 12), (" 12)\r\n", 12), ("", 0), ("-12", 0), ("index 12", 0)]
        {
            std::fs::write(&path, text).expect("a file");
            assert_eq!(read_index(&path).await, index, "{text:?}");
        }
    }
}
