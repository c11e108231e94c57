//! Authorizes commands on the leader, and writes them to the log.

use std::time::Duration;

use agent_raft::WriteError;
use agent_runtime::conditions::EXPLAINED;
use agent_runtime::{bulk, clock};
use agent_store::check_and_set::Edited;
use agent_store::command::{
    AclCommand, Command, EncodedCommand, FORMAT_MIN, KvCommand, LoginCommand, Outcome, RestoreCommand, SessionCommand,
    WriteId,
};
use futures_util::FutureExt;
use shared_acl::TokenInfo;
use shared_time::{Moment, WallTime};
use tokio::sync::SemaphorePermit;
use tokio::time::timeout;

use super::{millis, session_ttl, too_large};
use crate::acl::identity::Permissions;
use crate::requests::wire::compatibility;
use crate::requests::writes::{Decision, Written, change};
use crate::requests::{AttemptError, Error, Throttled, WRITE_TIME_MAX};
use crate::server::kv_history::{authored, restores_by_time};
use crate::server::token_expiry::date_tokens;
use crate::server::{Invocation, LocalServer};

impl LocalServer {
    /// Authorizes a command and writes it. The log gets the command encoded anew, never the sender's bytes, which may
    /// have fields that only later versions read. A repetition is authorized like the first attempt.
    pub(crate) async fn authorize_and_write(
        &self,
        id: Option<WriteId>,
        command: &Command,
        hold_until: Moment,
        permissions: Permissions<'_>,
    ) -> Result<Written, AttemptError> {
        if matches!(command, Command::Authored(_) | Command::Once(..)) {
            return Err(AttemptError::refused("only the leader adds an author or an ID to a command"));
        }
        let (expected_index, command) = command.split_index();
        if expected_index.is_some() {
            Edited::by(command).map_err(AttemptError::refused)?;
        }
        let is_secondary = permissions.is_secondary();
        if let Command::Acl(acl) = command
            && let AclCommand::Bootstrap { accessor, secret, .. } = &**acl
        {
            return self.bootstrap(id, *accessor, secret.clone(), is_secondary).boxed().await;
        }
        let view = self.store();
        let token = permissions.authorizer(&view).map_err(AttemptError::Permanent)?;
        match token.as_ref().map_or(Decision::Allowed, |token| change(command).authorize(&view, token)) {
            Decision::Allowed => {}
            Decision::Denied(denial) => return Err(AttemptError::Permanent(denial.into())),
            // The first attempt of a deregistration has removed what its permissions depend on.
            Decision::Refused(_) if id.is_some_and(|id| view.has_executed(id)) => {}
            Decision::Refused(reason) => return Err(AttemptError::refused(reason)),
            Decision::Outcome(outcome) => return Ok((0, outcome)),
        }
        let starts_trash = view.trash_ledger().is_none() && command.fills_trash();
        let is_recorded = starts_trash || view.may_record(command);
        let is_listed = |author: &TokenInfo| self.author_quota.lock().admits(&author.accessor, command, clock::now());
        let author = token.as_ref().and_then(|token| token.token()).filter(|author| is_recorded || is_listed(author));
        let adapted = if is_secondary { keeping_replicated_acls(command) } else { None };
        drop(view);
        if starts_trash {
            self.start_trash().boxed().await;
        }
        if is_recorded && restores_by_time(command) {
            self.check_log_time().boxed().await?;
        } else if is_recorded && self.watch_clock() {
            // The history must know that this write has a wrong time, also if this server stops before its next tick.
            self.tick_history(Duration::ZERO).boxed().await?;
        }
        let mut proposed = adapted.unwrap_or_else(|| command.clone());
        self.choose_sources(&mut proposed, token.as_deref());
        if let Command::Restore(commit @ (RestoreCommand::Commit { .. } | RestoreCommand::CommitInSecondary { .. })) =
            &mut proposed
        {
            self.prepare_commit(commit, hold_until).boxed().await?;
        }
        if let Command::Acl(acl) = &mut proposed
            && let AclCommand::Login(login) = &mut **acl
        {
            let validator = self
                .login_validator
                .get()
                .ok_or_else(|| AttemptError::refused("this server does not support logins"))?;
            let invocation = Invocation {
                server: self,
                token: token.as_deref(),
                is_secondary,
                needs_list: permissions.needs_list(),
                hold_until,
            };
            let completed = validator.complete(login.clone(), invocation).await;
            *login = completed.map_err(|failure| self.prefer_conflict(failure, command, expected_index))?;
        }
        let (index, outcome) = self.write_as(id, author, expected_index, proposed).await?;
        match token {
            Some(token) => Ok((index, change(command).filter(outcome, &token))),
            None => Ok((index, outcome)),
        }
    }

    /// Replaces the refusal of a conditional command by its conflict, if it has one: the change of another writer may
    /// be the reason why the command is invalid.
    fn prefer_conflict(&self, failure: AttemptError, command: &Command, expected_index: Option<u64>) -> AttemptError {
        let conflict = expected_index.and_then(|index| self.store().check_index(command, index).err());
        match (failure, conflict) {
            (AttemptError::Permanent(_), Some(conflict)) => AttemptError::refused(conflict),
            (failure, _) => failure,
        }
    }

    /// Writes a command that needs no authorization. Fails unless this server leads.
    pub async fn write(&self, command: Command) -> Result<Written, AttemptError> {
        self.write_as(None, None, None, command).await
    }

    pub(super) async fn write_as(
        &self,
        id: Option<WriteId>,
        author: Option<&TokenInfo>,
        expected_index: Option<u64>,
        mut command: Command,
    ) -> Result<Written, AttemptError> {
        let now = clock::wall();
        date_tokens(&mut command, &self.store(), now);
        command = match command {
            Command::Acl(acl) if acl.exceeds_earlier_limits(now.micros()) => {
                AclCommand::BeyondEarlierLimits(acl).into()
            }
            other => other,
        };
        let latency = self.latencies.of(&command);
        command = command.if_index(expected_index);
        self.check_servers(command.format()).map_err(AttemptError::Permanent)?;
        let start = clock::now();
        let key = match &command {
            Command::Kv(KvCommand::Lock(fields)) => fields.key.clone(),
            _ => String::new(),
        };
        if let Command::Session(SessionCommand::Create(session)) = &command
            && let Some(reason) = session_ttl::fault(&session.ttl, self.options.session_ttl_min)
        {
            return Err(AttemptError::Permanent(Error::Refused(reason)));
        }
        self.check_size(&command)?;
        if let Some(author) = author {
            command = authored(author, command);
        }
        if let Some(id) = id {
            command = command.with_id(id);
        }
        let command = EncodedCommand::from(command);
        command.check_depth().map_err(AttemptError::refused)?;
        match timeout(WRITE_TIME_MAX, self.raft.write_encoded(command)).await {
            Ok(Ok((_, Outcome::Refused(reason)))) if id.is_none() => Err(AttemptError::refused(reason)),
            Ok(Ok((_, Outcome::Refused(reason)))) => Err(AttemptError::Permanent(Error::RefusedForGood(reason))),
            Ok(Ok((_, Outcome::Forgotten))) => Err(AttemptError::refused("its first result is no longer kept")),
            Ok(Ok((_, Outcome::Superseded))) => Err(AttemptError::Permanent(Error::WriteIdRefused)),
            Ok(Ok((index, outcome))) => {
                latency.into_iter().for_each(|latency| latency.record(millis(clock::now().since(start))));
                let outcome = match outcome {
                    Outcome::LockDelayed { until } => {
                        let expire_time = WallTime::from_micros(until);
                        tracing::warn!(
                            name: EXPLAINED, target: "agent.server.kvs", { key = %key, expire_time = %expire_time },
                            "Rejecting lock of key due to lock-delay"
                        );
                        Outcome::Cas(false)
                    }
                    outcome => outcome,
                };
                Ok((self.raft.store().index_of_entry(index), outcome))
            }
            // Never appended, so a retry cannot apply it twice.
            Ok(Err(WriteError::NotLeader)) => Err(AttemptError::NotApplied(Error::NotLeader)),
            Ok(Err(late @ WriteError::Overtaken)) => Err(AttemptError::refused(late)),
            Ok(Err(WriteError::NoSpace(reason))) => Err(AttemptError::Permanent(Error::Refused(reason))),
            Ok(Err(WriteError::Unknown(reason))) => Err(AttemptError::MaybeApplied(Error::OutcomeUnknown(reason))),
            Err(_) => {
                let reason = format!("no answer from Raft within {} s", WRITE_TIME_MAX.as_secs());
                Err(AttemptError::MaybeApplied(Error::OutcomeUnknown(reason)))
            }
        }
    }

    /// Refuses a command that is too large. Checking a transaction may run its operations, so that counts as bulk work.
    fn check_size(&self, command: &Command) -> Result<(), AttemptError> {
        let view = self.store();
        let weight = if matches!(command, Command::Txn(_)) { view.weight_of_command(command) } else { 0 };
        bulk::run_now(weight, || view.check_command(command)).map_err(too_large)
    }

    /// Waits until a client's write may begin, and refuses it at `deadline`.
    pub(crate) async fn write_permit(&self, deadline: Moment) -> Result<SemaphorePermit<'_>, Error> {
        let permit = match self.write_permits.try_acquire() {
            Ok(permit) => Some(permit),
            Err(_) => timeout(deadline.since(clock::now()), self.write_permits.acquire())
                .boxed()
                .await
                .ok()
                .and_then(Result::ok),
        };
        permit.ok_or_else(|| {
            agent_runtime::limits::WRITES.reached();
            metrics::counter!("quorate.rpc.writes_refused").increment(1);
            Throttled::Elsewhere.into()
        })
    }

    /// Refuses a command that not every server of the cluster can read. All servers read [`FORMAT_MIN`], whatever
    /// format the state has, and the format of any command that has been applied.
    pub(super) fn check_servers(&self, format: u32) -> Result<(), Error> {
        if format <= FORMAT_MIN || format <= self.store().format() {
            return Ok(());
        }
        let peers = &self.state.borrow().peers;
        compatibility::check_servers(format, &self.raft.id().to_string(), peers, &self.format_of)
    }
}

/// Returns the command that the leader of a secondary datacenter proposes in place of `command`, if `command` would
/// change the replicated copy of the primary's ACLs.
fn keeping_replicated_acls(command: &Command) -> Option<Command> {
    match command {
        &Command::Restore(RestoreCommand::Commit { id, pieces, checksum, last_index }) => {
            Some(Command::Restore(RestoreCommand::CommitInSecondary { id, pieces, checksum, last_index }))
        }
        Command::Acl(command) => {
            let AclCommand::Login(LoginCommand::DeleteMethod { name }) = &**command else { return None };
            Some(LoginCommand::DeleteMethodInSecondary { name: name.clone() }.into())
        }
        _ => None,
    }
}
