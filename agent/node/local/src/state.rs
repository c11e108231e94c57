//! PURE: the services and checks registered with this agent, and which of them the catalog is known to hold.
//!
//! `diff` compares this state with the catalog and lists the writes, `sync` sends them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use agent_store::command::{CheckFields, CheckStatus, NodeFields, Secret, ServiceFields};
use shared_time::Moment;

/// The ACL token with which a service or check is written to the catalog, if that is not one of the agent's usual
/// tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EntryToken {
    Own(Secret),
    /// The agent's `config_file_service_registration` token. While that is not set, the usual token is used.
    OfFiles,
}

#[derive(Clone, Debug)]
pub struct LocalState {
    node: NodeFields,
    services: BTreeMap<String, ServiceFields>,
    checks: BTreeMap<String, CheckFields>,
    check_info: BTreeMap<String, CheckInfo>,
    /// The entries that are registered here, and not known to be in the catalog as registered.
    out_of_sync: BTreeSet<EntryId>,
    /// The entries that the catalog has or may have on this node, and that are not registered here.
    orphans: BTreeSet<EntryId>,
    /// The entries whose writes are due again, even if ACLs have denied the last one.
    retries: BTreeSet<EntryId>,
    /// For each check whose output has changed while its status has not, the time at which the new output is due to be
    /// written to the catalog.
    outputs_due: BTreeMap<String, Moment>,
    /// Since when a critical check has been critical, by its ID.
    critical_since: BTreeMap<String, Moment>,
    /// The tokens of registrations that have one. Kept until the entry is gone from the catalog.
    tokens: BTreeMap<EntryId, EntryToken>,
    /// The tokens of the requests that deregistered entries, kept until the entry is gone from the catalog. An empty
    /// token means the agent's `default` token.
    removers: BTreeMap<EntryId, Secret>,
    /// The checks from the agent's start that have not run yet. They are not written, so that the catalog keeps the
    /// status from the last run, with the DNS records and sessions that depend on it.
    held: BTreeSet<String>,
    /// Whether the agent is still registering what it starts with.
    is_restoring: bool,
}

/// An entry of this node in the catalog. Ordered as entries are written: the node first, services before checks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EntryId {
    Node,
    /// By the service's ID.
    Service(String),
    /// By the check's ID.
    Check(String),
}

/// The origin of a registration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Source {
    /// A configuration file.
    #[default]
    File,
    /// An HTTP request, in this run or an earlier one.
    Request,
}

/// Details of a check for events, beside its catalog entry. Durations that its kind does not have are `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckInfo {
    pub source: Source,
    pub deregister_after: Option<Duration>,
    pub interval: Option<Duration>,
    pub timeout: Option<Duration>,
    pub ttl: Option<Duration>,
    pub target: Option<String>,
    /// The check was stored in an earlier run, and cannot run in this one.
    pub is_unrestored: bool,
}

/// The result of one run of a check, or a TTL report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckResult {
    pub status: CheckStatus,
    pub output: String,
}

/// The change that a check result made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckChange {
    Nothing,
    /// Only the output changed; it is written later, or with the next change of status.
    OutputDeferred,
    /// Only the output changed; the check is out of sync.
    Output,
    /// The status changed from this one; the check is out of sync.
    Status(CheckStatus),
}

impl LocalState {
    /// Creates a state in which nothing is registered, and the node is out of sync.
    pub fn new(node: NodeFields) -> Self {
        Self {
            node,
            services: BTreeMap::new(),
            checks: BTreeMap::new(),
            check_info: BTreeMap::new(),
            out_of_sync: BTreeSet::from([EntryId::Node]),
            orphans: BTreeSet::new(),
            retries: BTreeSet::new(),
            outputs_due: BTreeMap::new(),
            critical_since: BTreeMap::new(),
            tokens: BTreeMap::new(),
            removers: BTreeMap::new(),
            held: BTreeSet::new(),
            is_restoring: false,
        }
    }

    pub fn set_restoring(&mut self, is_restoring: bool) {
        self.is_restoring = is_restoring;
    }

    /// Holds a check back until its first result, if it is part of the agent's start and the agent runs it. Returns
    /// whether the check is held.
    pub fn hold_at_start(&mut self, check_id: &str, is_run_by_agent: bool) -> bool {
        if !is_run_by_agent {
            self.held.remove(check_id);
        } else if self.is_restoring {
            self.held.insert(check_id.to_owned());
        }
        self.held.contains(check_id)
    }

    /// The checks that are not written yet.
    pub fn held_checks(&self) -> impl Iterator<Item = &CheckFields> {
        self.held.iter().filter_map(|id| self.checks.get(id))
    }

    /// Lets a held check be written. Returns whether it was held.
    pub fn release(&mut self, check_id: &str) -> bool {
        self.held.remove(check_id)
    }

    /// Lets all held checks be written. Returns whether there were any.
    pub fn release_all(&mut self) -> bool {
        !std::mem::take(&mut self.held).is_empty()
    }

    /// The IDs of the services whose health is unknown because a probe has yet to run; an empty ID stands for the node.
    /// `None` while the agent is still registering what it starts with.
    pub fn unprobed_services(&self) -> Option<BTreeSet<String>> {
        let is_probe = |check: &&CheckFields| self.check_info(&check.id).is_some_and(|info| info.interval.is_some());
        let services = self.held_checks().filter(is_probe).map(|check| check.service_id.clone());
        (!self.is_restoring).then(|| services.collect())
    }

    /// Sets the token that writes the entry to the catalog and removes it from there. Even the same token gets another
    /// try, since its rules may have changed.
    pub fn set_token(&mut self, entry: EntryId, token: &Secret, source: Source) {
        self.retries.insert(entry.clone());
        match (token.is_empty(), source) {
            (false, _) => drop(self.tokens.insert(entry, EntryToken::Own(token.clone()))),
            (true, Source::File) => drop(self.tokens.insert(entry, EntryToken::OfFiles)),
            (true, _) => drop(self.tokens.remove(&entry)),
        }
    }

    /// Records the token of the request that is about to deregister the entry. `None` means that the agent removes the
    /// entry by itself.
    pub fn set_remover(&mut self, entry: EntryId, token: Option<&Secret>) {
        match token {
            Some(token) => self.removers.insert(entry, token.clone()),
            None => self.removers.remove(&entry),
        };
    }

    pub fn remover_of(&self, entry: &EntryId) -> Option<&Secret> {
        self.removers.get(entry)
    }

    pub fn token_of(&self, entry: &EntryId) -> Option<&EntryToken> {
        self.tokens.get(entry)
    }

    /// Adds a service, or replaces the one with its ID. Checks of the service stay.
    pub fn put_service(&mut self, service: ServiceFields) {
        let entry = EntryId::Service(service.id.clone());
        self.orphans.remove(&entry);
        if self.services.get(&service.id) != Some(&service) {
            self.out_of_sync.insert(entry);
        }
        // New tags put the service's checks out of sync, because the catalog copies the tags into a check only when the
        // check is written.
        if self.services.get(&service.id).is_some_and(|old| old.tags != service.tags) {
            let checks = self.checks.values().filter(|check| check.service_id == service.id);
            self.out_of_sync.extend(checks.map(|check| EntryId::Check(check.id.clone())));
        }
        self.services.insert(service.id.clone(), service);
    }

    /// Adds a check, or replaces the one with its ID.
    pub fn put_check(&mut self, check: CheckFields, info: CheckInfo, now: Moment) {
        let entry = EntryId::Check(check.id.clone());
        self.orphans.remove(&entry);
        if self.checks.get(&check.id) != Some(&check) {
            self.out_of_sync.insert(entry);
            self.outputs_due.remove(&check.id);
        }
        self.update_critical_since(&check.id, check.status, now);
        self.check_info.insert(check.id.clone(), info);
        self.checks.insert(check.id.clone(), check);
    }

    /// Removes a service. Its checks stay: the caller removes them.
    pub fn remove_service(&mut self, id: &str) -> Option<ServiceFields> {
        let service = self.services.remove(id)?;
        self.mark_unregistered(EntryId::Service(id.to_owned()));
        Some(service)
    }

    pub fn remove_check(&mut self, id: &str) -> Option<CheckFields> {
        let check = self.checks.remove(id)?;
        self.check_info.remove(id);
        self.held.remove(id);
        self.outputs_due.remove(id);
        self.critical_since.remove(id);
        self.mark_unregistered(EntryId::Check(id.to_owned()));
        Some(check)
    }

    /// Marks the entry for removal from the catalog, even if the catalog was last seen without it: a write of it may
    /// still be on its way.
    fn mark_unregistered(&mut self, entry: EntryId) {
        self.out_of_sync.remove(&entry);
        self.retries.insert(entry.clone());
        // IDs that differ only in case are one entry of the catalog. If such an ID is still registered here, a removal
        // would take its entry away too, so that registration is written again instead.
        let same_in_catalog = match &entry {
            EntryId::Node => None,
            EntryId::Service(id) => {
                self.services.keys().find(|k| k.eq_ignore_ascii_case(id)).cloned().map(EntryId::Service)
            }
            EntryId::Check(id) => self.checks.keys().find(|k| k.eq_ignore_ascii_case(id)).cloned().map(EntryId::Check),
        };
        match same_in_catalog {
            Some(other) => drop(self.out_of_sync.insert(other)),
            None => drop(self.orphans.insert(entry)),
        }
    }

    fn update_critical_since(&mut self, check_id: &str, status: CheckStatus, now: Moment) {
        match status {
            CheckStatus::Critical => drop(self.critical_since.entry(check_id.to_owned()).or_insert(now)),
            _ => drop(self.critical_since.remove(check_id)),
        }
    }

    /// Returns since when the check has been critical, or `None` if it is not.
    pub fn critical_since(&self, check_id: &str) -> Option<Moment> {
        self.critical_since.get(check_id).copied()
    }

    pub fn set_node(&mut self, node: NodeFields) {
        if self.node != node {
            self.node = node;
            self.out_of_sync.insert(EntryId::Node);
        }
    }

    pub fn node(&self) -> &NodeFields {
        &self.node
    }

    pub fn services(&self) -> &BTreeMap<String, ServiceFields> {
        &self.services
    }

    pub fn checks(&self) -> &BTreeMap<String, CheckFields> {
        &self.checks
    }

    pub fn check_info(&self, check_id: &str) -> Option<&CheckInfo> {
        self.check_info.get(check_id)
    }

    pub fn is_unrestored(&self, check_id: &str) -> bool {
        self.check_info(check_id).is_some_and(|info| info.is_unrestored)
    }

    /// Returns the entries that are out of sync, in the order in which they must be written.
    pub fn out_of_sync(&self) -> impl Iterator<Item = &EntryId> {
        self.out_of_sync.iter()
    }

    /// Whether there is anything to write to the catalog.
    pub fn has_changes(&self) -> bool {
        !self.out_of_sync.is_empty() || !self.orphans.is_empty()
    }

    /// Gives each write that is still needed another try.
    pub fn retry_all(&mut self) {
        self.retries.extend(self.out_of_sync.iter().chain(&self.orphans).cloned());
    }

    /// Returns the entries that were registered, removed or reloaded since the last call, or have another status.
    pub fn take_retries(&mut self) -> BTreeSet<EntryId> {
        std::mem::take(&mut self.retries)
    }

    pub fn orphans(&self) -> impl Iterator<Item = &EntryId> {
        self.orphans.iter()
    }

    pub fn set_orphans(&mut self, orphans: BTreeSet<EntryId>) {
        self.orphans = orphans;
        let mut tokens = std::mem::take(&mut self.tokens);
        tokens.retain(|entry, _| self.is_registered(entry) || self.orphans.contains(entry));
        self.tokens = tokens;
        let mut removers = std::mem::take(&mut self.removers);
        removers.retain(|entry, _| self.is_registered(entry) || self.orphans.contains(entry));
        self.removers = removers;
    }

    pub fn is_in_sync(&self, entry: &EntryId) -> bool {
        self.is_registered(entry) && !self.out_of_sync.contains(entry)
    }

    fn is_registered(&self, entry: &EntryId) -> bool {
        match entry {
            EntryId::Node => true,
            EntryId::Service(id) => self.services.contains_key(id),
            EntryId::Check(id) => self.checks.contains_key(id),
        }
    }

    /// Records that the entry was written to the catalog; for a check, that includes its output.
    pub fn mark_written(&mut self, entry: &EntryId) {
        if let EntryId::Check(id) = entry {
            self.outputs_due.remove(id);
        }
        self.out_of_sync.remove(entry);
    }

    /// Records that the catalog was found to have the entry as it is here. A deferred output stays deferred.
    pub fn mark_found(&mut self, entry: &EntryId) {
        self.out_of_sync.remove(entry);
    }

    /// Records that the catalog does not, or may not, have the entry as it is here.
    pub fn mark_out_of_sync(&mut self, entry: EntryId) {
        if self.is_registered(&entry) {
            self.out_of_sync.insert(entry);
        }
    }

    /// Records that an orphan was removed from the catalog.
    pub fn mark_removed(&mut self, entry: &EntryId) {
        self.orphans.remove(entry);
        if !self.is_registered(entry) {
            self.tokens.remove(entry);
            self.removers.remove(entry);
        }
    }

    /// Replaces the service's tags by those in the catalog. This is for a service with `enable_tag_override`, whose
    /// tags others may change.
    pub fn adopt_tags(&mut self, service_id: &str, catalog: &ServiceFields) {
        if let Some(service) = self.services.get_mut(service_id) {
            service.tags.clone_from(&catalog.tags);
            service.has_empty_tags = catalog.has_empty_tags;
        }
    }

    /// Records a check result. A changed status marks the check as out of sync at once. If only the output has changed,
    /// that is deferred to `defer_until`, if given. The first output is never deferred: a check starts as critical, so
    /// its first failure changes only the output.
    pub fn update_check(
        &mut self,
        check_id: &str,
        result: CheckResult,
        now: Moment,
        defer_until: Option<Moment>,
    ) -> CheckChange {
        let Some(check) = self.checks.get_mut(check_id) else { return CheckChange::Nothing };
        let had_other_status = check.other_status.take().is_some();
        let is_same_status = check.status == result.status && !had_other_status;
        if is_same_status && check.output == result.output {
            return CheckChange::Nothing;
        }
        let before = check.status;
        let is_first_output = check.output.is_empty() && !self.outputs_due.contains_key(check_id);
        (check.status, check.output) = (result.status, result.output);
        self.update_critical_since(check_id, result.status, now);
        match defer_until {
            Some(due) if is_same_status && !is_first_output => {
                self.outputs_due.entry(check_id.to_owned()).or_insert(due);
                CheckChange::OutputDeferred
            }
            _ => {
                self.outputs_due.remove(check_id);
                self.out_of_sync.insert(EntryId::Check(check_id.to_owned()));
                self.retries.extend((!is_same_status).then(|| EntryId::Check(check_id.to_owned())));
                if before == result.status { CheckChange::Output } else { CheckChange::Status(before) }
            }
        }
    }

    pub fn is_output_deferred(&self, check_id: &str) -> bool {
        self.outputs_due.contains_key(check_id)
    }

    /// When the next deferred output is due.
    pub fn next_output_due(&self) -> Option<Moment> {
        self.outputs_due.values().min().copied()
    }

    /// Marks deferred outputs that are due as out of sync.
    pub fn mark_due_outputs(&mut self, now: Moment) {
        let due: Vec<_> = self.outputs_due.iter().filter(|(_, due)| **due <= now).map(|(id, _)| id.clone()).collect();
        for id in due {
            self.outputs_due.remove(&id);
            self.mark_out_of_sync(EntryId::Check(id));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A service `w` with a check `c` that is in sync.
    fn state() -> LocalState {
        let mut state = LocalState::new(NodeFields::default());
        state.put_service(ServiceFields { id: "w".to_owned(), name: "web".to_owned(), ..ServiceFields::default() });
        let check = CheckFields { id: "c".to_owned(), service_id: "w".to_owned(), ..CheckFields::default() };
        state.put_check(check, CheckInfo::default(), Moment::default());
        state.mark_written(&EntryId::Check("c".to_owned()));
        state
    }

    fn result(status: CheckStatus, output: &str) -> CheckResult {
        CheckResult { status, output: output.to_owned() }
    }

    #[test]
    fn a_new_status_is_out_of_sync_at_once_and_a_new_output_when_it_is_due() {
        use CheckStatus::{Critical, Passing};
        let check = EntryId::Check("c".to_owned());
        let at = |second: u64| Moment::from_micros(second * 1_000_000);
        let mut state = state();
        assert_eq!(state.update_check("c", result(Critical, ""), at(1), Some(at(9))), CheckChange::Nothing);
        assert_eq!(state.update_check("c", result(Passing, "a"), at(1), Some(at(9))), CheckChange::Status(Critical));
        assert!(!state.is_in_sync(&check));
        state.mark_written(&check);
        assert_eq!(state.update_check("c", result(Passing, "b"), at(1), Some(at(10))), CheckChange::OutputDeferred);
        assert_eq!(state.update_check("c", result(Passing, "c"), at(1), Some(at(20))), CheckChange::OutputDeferred);
        assert_eq!((state.is_in_sync(&check), state.next_output_due()), (true, Some(at(10))));
        state.mark_due_outputs(at(9));
        assert!(state.is_in_sync(&check));
        state.mark_due_outputs(at(10));
        assert_eq!((state.is_in_sync(&check), state.next_output_due()), (false, None));
        assert_eq!(state.update_check("c", result(Passing, "d"), at(1), None), CheckChange::Output);
        assert_eq!(state.update_check("unknown", result(Passing, "d"), at(1), None), CheckChange::Nothing);
    }

    #[test]
    fn only_the_first_output_is_out_of_sync_at_once() {
        let at = Moment::from_micros;
        let mut state = state();
        let changes = ["refused", "", "refused"]
            .map(|output| state.update_check("c", result(CheckStatus::Critical, output), at(1), Some(at(9))));
        assert_eq!(changes, [CheckChange::Output, CheckChange::OutputDeferred, CheckChange::OutputDeferred]);
    }

    #[test]
    fn a_removed_entry_is_an_orphan_until_it_is_registered_again() {
        let mut state = state();
        let service = EntryId::Service("w".to_owned());
        let check = EntryId::Check("c".to_owned());
        let fields = state.checks()["c"].clone();
        assert!(state.remove_check("c").is_some() && state.remove_check("c").is_none());
        assert!(state.remove_service("w").is_some());
        assert_eq!(state.orphans().collect::<Vec<_>>(), [&service, &check]);
        state.put_service(ServiceFields { id: "w".to_owned(), ..ServiceFields::default() });
        state.put_check(fields, CheckInfo::default(), Moment::default());
        assert_eq!(state.orphans().count(), 0);
        assert!(!state.is_in_sync(&service) && !state.is_in_sync(&check));
    }

    #[test]
    fn removing_one_of_two_ids_that_differ_in_case_writes_the_other_again() {
        let mut state = state();
        state.put_service(ServiceFields { id: "W".to_owned(), ..ServiceFields::default() });
        state.mark_written(&EntryId::Service("w".to_owned()));
        state.remove_service("W");
        assert_eq!((state.orphans().count(), state.is_in_sync(&EntryId::Service("w".to_owned()))), (0, false));
    }

    #[test]
    fn a_check_is_critical_since_its_status_became_critical() {
        use CheckStatus::{Critical, Passing};
        let at = |second: u64| Moment::from_micros(second * 1_000_000);
        let mut state = state();
        state.update_check("c", result(Passing, ""), at(1), None);
        assert_eq!(state.critical_since("c"), None);
        state.update_check("c", result(Critical, "a"), at(2), None);
        state.update_check("c", result(Critical, "b"), at(3), None);
        assert_eq!(state.critical_since("c"), Some(at(2)));
        let same = state.checks()["c"].clone();
        state.put_check(same, CheckInfo::default(), at(4));
        assert_eq!(state.critical_since("c"), Some(at(2)));
    }
}
