//! The leader's ACL duties: a new leader creates the built-in policies and tokens, and then keeps deleting expired
//! tokens.

use std::time::Duration;

use agent_backend::calls::acl::{ExpiringTokens, PolicyList, PolicyRead, TokenRead};
use agent_backend::{Backend, Error, ReadOptions};
use agent_runtime::clock;
use agent_store::command::{
    ANONYMOUS_TOKEN, AclBuiltin, AclCommand, AclOutcome, MANAGEMENT_POLICY, Outcome, READ_ONLY_POLICY, Secret,
};
use agent_store::query::AclTokenRow;
use tracing::{error, info, warn};
use uuid::Uuid;

/// The interval between searches for expired tokens. A token stops working when it expires, even before it is deleted.
const EXPIRE_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a failed attempt.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The most tokens in one command.
const EXPIRED_MAX: usize = 4_096;

/// The settings of access control that the leader uses.
#[derive(Clone)]
pub struct AccessControl {
    /// `acl.tokens.master`; empty if none is configured.
    pub master_token: Secret,
}

impl AccessControl {
    /// Runs while this server leads. Never returns.
    pub(super) async fn run(&self, backend: &Backend) {
        info!(target: "agent.server", "initializing acls");
        if backend.is_secondary() {
            tokio::join!(crate::acl_replication::replicate(backend), async {
                loop {
                    reap(backend).await;
                }
            });
        }
        // Initialize again after each restore, because a snapshot may lack the built-in policies and tokens.
        let mut initialized = None;
        let mut is_complete = false;
        loop {
            let restore = backend.last_restore();
            if initialized != Some(restore) {
                if let Err(error) = self.initialize(backend).await {
                    error!(target: "agent.server", %error, "failed to initialize ACLs, trying again");
                    tokio::time::sleep(RETRY_INTERVAL).await;
                    continue;
                }
                is_complete = false;
                if initialized.replace(restore).is_none() {
                    info!(target: "agent.leader", routine = "acl token reaping", "started routine");
                }
            }
            is_complete = is_complete || complete(backend).await.is_ok();
            reap(backend).await;
        }
    }

    async fn initialize(&self, backend: &Backend) -> Result<(), Error> {
        // This read returns only once this leader has applied everything that earlier leaders acknowledged.
        backend.call(PolicyList, ReadOptions::default()).await?;
        // Adopt the archive's ACLs before creating the built-in entries, since the archive has its own. `complete`
        // retries after a failure.
        if let Err(error) = adopt(backend).await {
            warn!(target: "agent.server", %error, "the ACLs of the restored snapshot do not take effect yet");
        }
        if add(backend, AclBuiltin::ManagementPolicy).await? {
            info!(target: "agent.server", "Created ACL 'global-management' policy");
        }
        let secret = self.master_token.clone();
        if !secret.as_str().is_empty() {
            if Uuid::try_parse(secret.as_str()).is_err() {
                warn!(target: "agent.server", "Configuring a non-UUID master token is deprecated");
            }
            if add(backend, AclBuiltin::MasterToken { accessor: Uuid::new_v4(), secret }).await? {
                info!(target: "agent.server", "Bootstrapped ACL master token from configuration");
            }
        }
        if add(backend, AclBuiltin::AnonymousToken).await? {
            info!(target: "agent.server", "Created ACL anonymous token from configuration");
        }
        Ok(())
    }
}

/// Activates the ACLs of an archive that an earlier version restored without using them.
async fn adopt(backend: &Backend) -> Result<(), Error> {
    let Some(adopted) = backend.unused_access_control() else { return Ok(()) };
    let tokens = adopted.tokens.len();
    let policies = adopted.policies.len();
    let roles = adopted.roles.len();
    backend.write(AclCommand::Adopt(adopted).into()).await?;
    info!(
        target: "agent.server", { tokens = tokens, policies = policies, roles = roles },
        "the ACLs of the restored snapshot take effect"
    );
    Ok(())
}

/// Adds the built-in read-only policy and activates the ACLs of a restored archive. This is a separate step, so that
/// its failure does not hold up the expiry of tokens.
async fn complete(backend: &Backend) -> Result<(), Error> {
    add(backend, AclBuiltin::ReadOnlyPolicy).await?;
    adopt(backend).await
}

/// Adds a built-in entry. Returns whether it was missing.
async fn add(backend: &Backend, builtin: AclBuiltin) -> Result<bool, Error> {
    let options = ReadOptions::default();
    let lacks_token = async |call: TokenRead| backend.call(call, options).await.map(|reply| reply.answer.is_none());
    let lacks_policy = async |id| backend.call(PolicyRead::Id(id), options).await.map(|reply| reply.answer.is_none());
    let is_missing = match &builtin {
        AclBuiltin::ManagementPolicy => lacks_policy(MANAGEMENT_POLICY).await?,
        AclBuiltin::ReadOnlyPolicy => lacks_policy(READ_ONLY_POLICY).await?,
        AclBuiltin::AnonymousToken => lacks_token(TokenRead::Accessor(ANONYMOUS_TOKEN)).await?,
        AclBuiltin::MasterToken { secret, .. } => lacks_token(TokenRead::Secret(secret.clone())).await?,
    };
    if !is_missing {
        return Ok(false);
    }
    let (_, outcome) = backend.write(AclCommand::AddBuiltin(builtin).into()).await?;
    Ok(matches!(outcome, Outcome::Acl(outcome) if !matches!(*outcome, AclOutcome::Bootstrapped { .. })))
}

/// Waits, then deletes the expired tokens.
async fn reap(backend: &Backend) {
    tokio::time::sleep(EXPIRE_INTERVAL).await;
    if let Err(error) = expire_tokens(backend).await {
        error!(target: "agent.server", %error, "failed to delete expired ACL tokens, trying again");
    }
}

async fn expire_tokens(backend: &Backend) -> Result<(), Error> {
    let mut expired =
        backend.call(ExpiringTokens { until: clock::wall().micros() }, ReadOptions::default()).await?.answer;
    expired.truncate(EXPIRED_MAX);
    for (is_local, locality) in [(true, "local"), (false, "global")] {
        let of_kind = |row: &&AclTokenRow| row.token.fields.is_local == is_local;
        let accessors: Vec<Uuid> = expired.iter().filter(of_kind).map(|row| row.token.fields.accessor).collect();
        if accessors.is_empty() {
            continue;
        }
        let amount = accessors.len();
        backend.write(AclCommand::ExpireTokens { accessors }.into()).await?;
        info!(target: "agent.server", { amount = amount, locality = locality }, "deleting expired ACL tokens");
    }
    Ok(())
}
