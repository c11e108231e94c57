//! Copies the policies, the roles and the global tokens of the primary datacenter. This runs on the leader of a
//! secondary datacenter.
//!
//! Each table has a loop: wait for the primary's list, fetch what is new or changed, and remove what is gone.

use std::collections::{HashMap, HashSet};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::calls::acl::{PolicyList, RoleList, TokenList, TokenRead};
use agent_backend::calls::replication::{PolicyBatch, TokenBatch};
use agent_backend::operations::Attempted;
use agent_backend::operations::acl::ReplicationStatus;
use agent_backend::server::{Handler, Invocation, LocalServer};
use agent_backend::{ANONYMOUS_SECRET, Backend, Error, Primary, RETRY_PAUSE, ReadOptions, Reply};
use agent_runtime::clock;
use agent_store::Store;
use agent_store::command::{ANONYMOUS_TOKEN, AclCommand, Replicated, Secret};
use agent_store::query::AclTokenRow;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use shared_api::acl::Replication;
use shared_api::encoding::Time;
use shared_time::backoff;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use crate::rewinds::{Rewinds, Round};

/// The wait of a blocking query to the primary. It is short because a snapshot restore at a Consul primary wakes no
/// blocking query.
const WAIT: Duration = Duration::from_secs(60);
/// The pause between two rounds of a replication loop.
const PAUSE: Duration = Duration::from_millis(100);
/// How long the replication of tokens and roles waits for the policies and roles that they link to.
const LINKS_TIME_MAX: Duration = Duration::from_secs(10);
const FAILURE_PAUSE: Duration = Duration::from_millis(500);
const FAILURE_PAUSE_MAX: Duration = Duration::from_secs(10);
/// A file in the leader's data directory by which an operator permits replacing the replicated ACLs with those of a
/// different primary cluster.
const RESET_FILE: &str = "acl-replication-reset";

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Backend(#[from] Error),
    #[error("no replication token: set acl.tokens.replication")]
    NoToken,
    #[error("failed to retrieve unredacted tokens - replication token in use does not grant acl:write")]
    Redacted,
    #[error("the primary has not initialized its ACLs")]
    Uninitialized,
    #[error("a token or role has a policy or role that is not copied yet")]
    Unlinked,
    #[error(
        "the primary has other ACLs than this datacenter, as after an empty start: restore its snapshot, or create \
         {RESET_FILE} in the data directory of this leader to replace the ACLs here"
    )]
    OtherOrigin,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Table {
    Policies,
    Roles,
    Tokens,
}

impl Table {
    /// The IDs of the primary's rows, with the indexes of their last changes.
    async fn list(self, primary: &Backend, options: ReadOptions) -> Result<Reply<HashMap<Uuid, u64>>, Error> {
        Ok(match self {
            Self::Policies => primary
                .call(PolicyList, options)
                .await?
                .map(|all| all.iter().map(|it| (it.fields.id, it.modify_index)).collect()),
            Self::Roles => primary
                .call(RoleList::default(), options)
                .await?
                .map(|all| all.iter().map(|it| (it.role.fields.id, it.role.modify_index)).collect()),
            Self::Tokens => {
                let tokens = primary.call(TokenList { is_local: Some(false), ..TokenList::default() }, options).await?;
                tokens.map(|all| {
                    all.iter().filter(is_global).map(|it| (it.token.fields.accessor, it.token.modify_index)).collect()
                })
            }
        })
    }

    fn copied(self, view: &Store) -> HashSet<Uuid> {
        match self {
            Self::Policies => view.acl_policies().iter().map(|it| it.fields.id).collect(),
            Self::Roles => view.acl_roles(None).iter().map(|it| it.role.fields.id).collect(),
            Self::Tokens => {
                view.acl_tokens(None, None).iter().filter(is_global).map(|it| it.token.fields.accessor).collect()
            }
        }
    }

    /// Returns how many rows one command writes. A single policy may be half a megabyte.
    fn batch_size(self) -> usize {
        if self == Self::Policies { 32 } else { 1_024 }
    }

    async fn fetch(self, primary: &Backend, ids: &[Uuid]) -> Result<Replicated, Failure> {
        let options = ReadOptions::default();
        Ok(match self {
            Self::Policies => {
                let found = primary.call(PolicyBatch(ids.to_vec()), options).await?.answer;
                Replicated::Policies(found.iter().map(|it| it.fields.clone()).collect())
            }
            Self::Roles => {
                let all = primary.call(RoleList::default(), options).await?.answer;
                Replicated::Roles(
                    all.iter().map(|it| &it.role.fields).filter(|it| ids.contains(&it.id)).cloned().collect(),
                )
            }
            Self::Tokens => {
                let found = primary.call(TokenBatch(ids.to_vec()), options).await?.answer;
                if found.iter().any(|it| it.token.fields.secret.as_str() == Secret::HIDDEN) {
                    return Err(Failure::Redacted);
                }
                Replicated::Tokens(found.iter().filter(is_global).map(|it| it.token.fields.clone()).collect())
            }
        })
    }

    fn removal(self, ids: Vec<Uuid>) -> Replicated {
        match self {
            Self::Policies => Replicated::RemovedPolicies(ids),
            Self::Roles => Replicated::RemovedRoles(ids),
            Self::Tokens => Replicated::RemovedTokens(ids),
        }
    }
}

fn is_global(row: &&AclTokenRow) -> bool {
    !row.token.fields.is_local
}

/// The progress of one table's replication loop.
#[derive(Default)]
struct Progress {
    /// The index of the primary's last list.
    index: u64,
    listed: HashMap<Uuid, u64>,
    /// The ID of the last snapshot restore in this datacenter.
    restore: Uuid,
}

/// The state of the three loops.
#[derive(Default)]
struct Report {
    status: Replication,
    errors: [String; 3],
}

struct Replicator<'a> {
    backend: &'a Backend,
    server: &'a LocalServer,
    primary: &'a Primary,
    report: Arc<Mutex<Report>>,
    /// Held while one loop checks that the primary is still the cluster from which the ACLs were copied.
    origin: tokio::sync::Mutex<()>,
    rewinds: Rewinds,
}

/// Replicates while the future is polled. Returns at once unless this is a server of a secondary datacenter.
pub(crate) fn replicate(backend: &Backend) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        let Some(primary) = backend.primary() else { return };
        let Some(server) = backend.local_server() else { return };
        let status = Replication {
            enabled: true,
            running: true,
            source_datacenter: primary.name.clone(),
            replication_type: if primary.replicates_tokens { "tokens" } else { "policies" }.to_owned(),
            ..Replication::default()
        };
        let report = Arc::new(Mutex::new(Report { status, ..Report::default() }));
        server.set_handler::<ReplicationStatus>(StatusHandler(Arc::clone(&report)));
        let origin = tokio::sync::Mutex::default();
        let replicator = Replicator { backend, report, server, primary, origin, rewinds: Rewinds::default() };
        let tables =
            [Table::Policies, Table::Roles].into_iter().chain(primary.replicates_tokens.then_some(Table::Tokens));
        futures_util::future::join_all(tables.map(|table| replicator.run(table))).await;
    })
}

struct StatusHandler(Arc<Mutex<Report>>);

impl Handler<ReplicationStatus> for StatusHandler {
    async fn handle(&self, _: &ReplicationStatus, _: Invocation<'_>) -> Attempted<ReplicationStatus> {
        Ok(self.0.lock().status())
    }
}

impl Report {
    fn status(&self) -> Replication {
        let error = self.errors.iter().find(|error| !error.is_empty());
        Replication { last_error_message: error.cloned().unwrap_or_default(), ..self.status.clone() }
    }
}

impl Replicator<'_> {
    async fn run(&self, table: Table) {
        let (name, routine) = [
            ("Policy", "ACL policy replication"),
            ("Role", "ACL role replication"),
            ("Token", "ACL token replication"),
        ][table as usize];
        tracing::info!(target: "agent.leader", routine, "started routine");
        tracing::info!(target: "agent.server.replication.acl", "started ACL {name} replication");
        let mut progress = Progress::default();
        let mut failures = 0;
        let mut tokens = self.backend.agent_tokens().subscribe();
        loop {
            let secret = tokens.borrow_and_update().replication.clone();
            let restore = self.server.store().restore_id();
            if restore != progress.restore {
                progress = Progress::default();
            }
            let round = async {
                let result = self.round(table, &secret, &mut progress).await;
                self.report(table, result.as_ref().map(|()| progress.index));
                match result {
                    Ok(()) => failures = 0,
                    Err(Failure::NoToken) => std::future::pending().await,
                    Err(_) => (progress, failures) = (Progress::default(), failures + 1),
                }
                sleep(if failures == 0 { PAUSE } else { backoff(FAILURE_PAUSE, FAILURE_PAUSE_MAX, failures) }).await;
            };
            tokio::select! {
                () = round => {}
                Ok(()) = tokens.changed() => progress = Progress::default(),
                () = self.until_restored(restore) => progress = Progress::default(),
            }
        }
    }

    /// Waits for a snapshot restore other than `last`. A restore may bring back ACLs that the primary has revoked.
    async fn until_restored(&self, last: Uuid) {
        let mut changes = self.server.acl_changes();
        while self.server.store().restore_id() == last && changes.changed().await.is_ok() {}
    }

    fn report(&self, table: Table, result: Result<u64, &Failure>) {
        let now = Time::from_micros(clock::wall().micros() / 1_000_000 * 1_000_000);
        let Report { status, errors } = &mut *self.report.lock();
        let error = result.err().map(ToString::to_string).unwrap_or_default();
        let name = ["policies", "roles", "tokens"][table as usize];
        let gauge = |figure: &str| metrics::gauge!(format!("consul.leader.replication.acl-{name}.{figure}"));
        gauge("status").set(f64::from(u8::from(result.is_ok())));
        match result {
            Ok(index) => {
                *[
                    &mut status.replicated_index,
                    &mut status.replicated_role_index,
                    &mut status.replicated_token_index,
                ][table as usize] = index;
                status.last_success = now;
                gauge("index").set(index as f64);
            }
            // Consul: without a replication token, replication idles and reports no error.
            Err(Failure::NoToken) => {}
            Err(_) => status.last_error = now,
        }
        if !error.is_empty() && error != errors[table as usize] {
            tracing::warn!(target: "agent.server.replication.acl", ?table, error, "ACL replication error (will retry if still leader)");
        }
        errors[table as usize] = error;
        let is_failing = errors.iter().any(|error| !error.is_empty());
        metrics::gauge!("quorate.acl.replication_failing").set(f64::from(u8::from(is_failing)));
    }

    async fn round(&self, table: Table, secret: &str, progress: &mut Progress) -> Result<(), Failure> {
        if secret.is_empty() {
            return Err(Failure::NoToken);
        }
        let primary = &self.backend.with_sent_token(secret).in_primary()?;
        let list = table
            .list(primary, ReadOptions { min_index: progress.index, wait: WAIT, ..ReadOptions::default() })
            .await?;
        // This read returns only once this leader has applied everything that earlier leaders copied.
        self.backend.call(TokenRead::Accessor(ANONYMOUS_TOKEN), ReadOptions::default()).await?;
        let copied = table.copied(&self.server.store());
        let restore = self.server.store().restore_id();
        if list.index < progress.index || restore != progress.restore {
            progress.listed.clear();
        }
        let removed: Vec<Uuid> = copied.iter().filter(|id| !list.answer.contains_key(id)).copied().collect();
        let is_changed = |(id, index): &(&Uuid, &u64)| !copied.contains(id) || progress.listed.get(id) != Some(index);
        let mut changed: Vec<Uuid> = list.answer.iter().filter(is_changed).map(|(id, _)| *id).collect();
        // Write the anonymous token last, because its presence marks the first copy as complete.
        changed.sort_by_key(|id| *id == ANONYMOUS_TOKEN);
        if !(removed.is_empty() && changed.is_empty()) {
            self.check_origin(primary).await?;
            let round = Round { table: table as usize, index: list.index, removes: !removed.is_empty() };
            self.rewinds.keep_state_before(round, self.backend, primary).await?;
        }
        for ids in removed.chunks(1_024) {
            self.write(table.removal(ids.to_vec())).await?;
        }
        for ids in changed.chunks(table.batch_size()) {
            let rows = table.fetch(primary, ids).await?;
            timeout(LINKS_TIME_MAX, self.until_linked(&rows)).await.map_err(|_| Failure::Unlinked)?;
            self.write(rows).await?;
        }
        *progress = Progress { index: list.index, listed: list.answer, restore };
        Ok(())
    }

    /// Waits until the policies and roles that the rows link to have been copied. A token that lacks a denying policy
    /// could do too much.
    async fn until_linked(&self, rows: &Replicated) {
        let is_linked = |view: &Store| {
            let has = |policies: &[Uuid]| policies.iter().all(|id| view.acl_policy(*id).is_some());
            match rows {
                Replicated::Roles(all) => all.iter().all(|it| has(&it.grants.policies)),
                Replicated::Tokens(all) => all
                    .iter()
                    .all(|it| has(&it.grants.policies) && it.roles.iter().all(|id| view.acl_role(*id).is_some())),
                _ => true,
            }
        };
        while !is_linked(&self.server.store()) {
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Checks that the primary is still the cluster from which the ACLs were copied, because the lists of a primary
    /// that was started empty would delete everything here. A cluster is recognised by the creation time of its
    /// anonymous token, which snapshots and replication preserve.
    async fn check_origin(&self, primary: &Backend) -> Result<(), Failure> {
        let theirs = primary.call(TokenRead::Accessor(ANONYMOUS_TOKEN), ReadOptions::default()).await?.answer;
        let mut theirs = theirs.ok_or(Failure::Uninitialized)?.token.fields.clone();
        let _origin = self.origin.lock().await;
        if let Some(ours) = self.server.store().acl_token(ANONYMOUS_TOKEN) {
            if ours.token.fields.create_time == theirs.create_time {
                return Ok(());
            }
            let file = self.server.data_dir().ok_or(Failure::OtherOrigin)?.join(RESET_FILE);
            tokio::fs::remove_file(file).await.map_err(|_| Failure::OtherOrigin)?;
            self.rewinds.keep_state(self.backend).await?;
        } else if self.primary.replicates_tokens {
            // With token replication, the anonymous token arrives with the other tokens, so it need not be written
            // here.
            return Ok(());
        }
        theirs.secret = ANONYMOUS_SECRET.into();
        self.write(Replicated::Tokens(vec![theirs])).await
    }

    async fn write(&self, rows: Replicated) -> Result<(), Failure> {
        Ok(self.backend.write(AclCommand::Replicate(rows).into()).await.map(drop)?)
    }
}
