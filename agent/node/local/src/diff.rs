//! PURE: compares the local state with this node's entry in the catalog, and lists the writes that make the catalog
//! match.

use std::collections::{BTreeMap, BTreeSet};

use agent_store::SERF_HEALTH;
use agent_store::command::{CheckFields, Command, Deregistration, NodeFields, Registration, ServiceFields};
use agent_store::query::{Check, NodeHealth};

use super::state::{EntryId, LocalState};

/// The service that the leader registers on each server. The leader also registers the check [`SERF_HEALTH`] on each
/// node.
pub(super) const LEADERS_SERVICE: &str = "consul";

/// A write to the catalog.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CatalogWrite {
    /// The entries that are in sync after this write. The first is the entry that caused the write; the others are sent
    /// along with it.
    pub entries: Vec<EntryId>,
    pub is_removal: bool,
    pub command: Command,
}

/// Marks each local entry as in or out of sync with `catalog`, which is `None` if the catalog lacks this node. Deferred
/// outputs stay deferred.
pub fn compare(state: &mut LocalState, catalog: Option<&NodeHealth>) {
    // As in Consul, the node is written once at each start, whatever the catalog holds. So a comparison can mark the
    // node as out of sync, but only a write marks it as in sync.
    if !catalog.is_some_and(|catalog| is_same_node(state.node(), &catalog.node.fields)) {
        state.mark_out_of_sync(EntryId::Node);
    }
    let catalog = CatalogEntries::new(catalog);
    let services: Vec<_> = state.services().values().cloned().collect();
    for mut service in services {
        let remote = catalog.services.get(&catalog_key(&service.id));
        if service.options.enable_tag_override
            && let Some(remote) = remote
        {
            state.adopt_tags(&service.id, remote);
            service.tags.clone_from(&remote.tags);
            service.has_empty_tags = remote.has_empty_tags;
        }
        mark(state, EntryId::Service(service.id.clone()), remote.is_some_and(|remote| **remote == service));
    }
    let checks: Vec<_> = state.checks().values().cloned().collect();
    for check in checks {
        let remote = catalog.checks.get(&catalog_key(&check.id));
        let ignores_output = state.is_output_deferred(&check.id);
        let tags = tags_of(state.services().get(&check.service_id));
        let is_same = remote
            .is_some_and(|remote| remote.service_tags == tags && is_same_check(&check, &remote.fields, ignores_output));
        mark(state, EntryId::Check(check.id), is_same);
    }
    state.set_orphans(orphans(state, &catalog));
}

/// Releases the held checks that the catalog lacks, since it has no status to keep. Returns whether there were any.
pub fn release_new_checks(state: &mut LocalState, catalog: Option<&NodeHealth>) -> bool {
    let catalog = CatalogEntries::new(catalog);
    let new = state.held_checks().filter(|check| !catalog.checks.contains_key(&catalog_key(&check.id)));
    let new: Vec<String> = new.map(|check| check.id.clone()).collect();
    for id in &new {
        state.release(id);
    }
    !new.is_empty()
}

/// The catalog's services and checks of this node, by [`catalog_key`].
#[derive(Default)]
struct CatalogEntries<'a> {
    services: BTreeMap<String, &'a ServiceFields>,
    checks: BTreeMap<String, &'a Check>,
}

impl<'a> CatalogEntries<'a> {
    fn new(catalog: Option<&'a NodeHealth>) -> Self {
        let services = catalog.into_iter().flat_map(|node| &node.services).map(|service| &service.fields);
        let checks = catalog.into_iter().flat_map(|node| &node.checks).map(|check| &**check);
        Self {
            services: services.map(|service| (catalog_key(&service.id), service)).collect(),
            checks: checks.map(|check| (catalog_key(&check.fields.id), check)).collect(),
        }
    }

    fn ids(&self) -> impl Iterator<Item = EntryId> {
        let services = self.services.values().map(|service| EntryId::Service(service.id.clone()));
        let checks = self.checks.values().map(|check| EntryId::Check(check.fields.id.clone()));
        services.chain(checks)
    }
}

/// Returns the key under which the catalog finds an ID, which ignores case.
fn catalog_key(id: &str) -> String {
    id.to_ascii_lowercase()
}

fn mark(state: &mut LocalState, entry: EntryId, is_same: bool) {
    if is_same { state.mark_found(&entry) } else { state.mark_out_of_sync(entry) }
}

/// The entries to remove from the catalog. As in Consul, a pending removal stays until it is written, since ACLs may
/// hide its entry from the comparison.
fn orphans(state: &LocalState, catalog: &CatalogEntries<'_>) -> BTreeSet<EntryId> {
    let services: BTreeSet<_> = state.services().keys().map(|id| catalog_key(id)).collect();
    let checks: BTreeSet<_> = state.checks().keys().map(|id| catalog_key(id)).collect();
    let is_orphan = |entry: &EntryId| match entry {
        EntryId::Node => false,
        EntryId::Service(id) => id != LEADERS_SERVICE && !services.contains(&catalog_key(id)),
        EntryId::Check(id) => id != SERF_HEALTH && !checks.contains(&catalog_key(id)),
    };
    catalog.ids().chain(state.orphans().cloned()).filter(is_orphan).collect()
}

/// The writes that make the catalog match the local state, in order.
pub fn pending_writes(state: &LocalState) -> Vec<CatalogWrite> {
    let register = |entries, service, checks, skip_node_update| {
        let node = state.node().clone();
        CatalogWrite {
            entries,
            is_removal: false,
            command: Registration { node, skip_node_update, service, checks }.into(),
        }
    };
    let mut pending_writes = Vec::new();
    if !state.is_in_sync(&EntryId::Node) {
        pending_writes.push(register(vec![EntryId::Node], None, Vec::new(), false));
    }
    let node = || state.node().name.clone();
    for orphan in state.orphans() {
        let deregistration = match orphan.clone() {
            EntryId::Node => continue,
            EntryId::Service(service_id) => Deregistration::Service { node: node(), service_id },
            EntryId::Check(check_id) => Deregistration::Check { node: node(), check_id },
        };
        let command = Command::Deregister(deregistration);
        pending_writes.push(CatalogWrite { entries: vec![orphan.clone()], is_removal: true, command });
    }
    let held = held_entries(state);
    let due = || state.out_of_sync().filter(|entry| !held.contains(*entry));
    // Write a check in the same registration as its service if both are out of sync and have the same token.
    let mut with_service: BTreeMap<&str, Vec<&CheckFields>> = BTreeMap::new();
    let mut alone = Vec::new();
    for entry in due() {
        let EntryId::Check(id) = entry else { continue };
        let Some(check) = state.checks().get(id) else { continue };
        let service = EntryId::Service(check.service_id.clone());
        let has_its_token = state.token_of(entry) == state.token_of(&service);
        if state.services().contains_key(&check.service_id) && !state.is_in_sync(&service) && has_its_token {
            with_service.entry(&check.service_id).or_default().push(check)
        } else {
            alone.push(check)
        }
    }
    for entry in due() {
        let EntryId::Service(id) = entry else { continue };
        let Some(service) = state.services().get(id) else { continue };
        let checks = with_service.remove(id.as_str()).unwrap_or_default();
        let check_entries = checks.iter().map(|check| EntryId::Check(check.id.clone()));
        let entries = std::iter::once(entry.clone()).chain(check_entries).collect();
        pending_writes.push(register(entries, Some(service.clone()), checks.into_iter().cloned().collect(), true));
    }
    for check in alone {
        // Send the check's service along, because the catalog may have lost it since the comparison.
        let service = state.services().get(&check.service_id).cloned();
        pending_writes.push(register(vec![EntryId::Check(check.id.clone())], service, vec![check.clone()], true));
    }
    pending_writes
}

/// The entries that wait for the first result of a check. A service that the catalog may lack waits with all its
/// checks, because it would count as healthy without the held one.
fn held_entries(state: &LocalState) -> BTreeSet<EntryId> {
    if state.held_checks().next().is_none() {
        return BTreeSet::new();
    }
    let is_unwritten = |id: &&String| !id.is_empty() && !state.is_in_sync(&EntryId::Service((*id).clone()));
    let services: BTreeSet<&String> = state.held_checks().map(|check| &check.service_id).filter(is_unwritten).collect();
    let siblings = state.checks().values().filter(|check| services.contains(&check.service_id));
    let checks = state.held_checks().chain(siblings).map(|check| EntryId::Check(check.id.clone()));
    checks.chain(services.iter().map(|id| EntryId::Service((*id).clone()))).collect()
}

/// Splits the writes into batches to be written one after the other. The writes of one batch may be written in any
/// order.
pub fn batches(pending_writes: &[CatalogWrite], len_max: usize) -> impl Iterator<Item = &[CatalogWrite]> {
    let kind = |write: &CatalogWrite| (write.is_removal, write.entries.first().map(std::mem::discriminant));
    pending_writes
        .chunk_by(move |one, next| kind(one) == kind(next))
        .flat_map(move |batch| batch.chunks(len_max.max(1)))
}

/// Marks the entries of a successful write as in sync, except those that have changed since the write was prepared.
pub fn confirm_write(state: &mut LocalState, write: &CatalogWrite) {
    let Command::Register(written) = &write.command else {
        for entry in &write.entries {
            state.mark_removed(entry);
        }
        return;
    };
    for entry in &write.entries {
        let is_same = match entry {
            EntryId::Node => written.node == *state.node(),
            EntryId::Service(id) => written.service.as_ref() == state.services().get(id),
            EntryId::Check(id) => state.checks().get(id).is_some_and(|check| {
                let has_tags = tags_of(written.service.as_ref()) == tags_of(state.services().get(&check.service_id));
                has_tags && written.checks.contains(check)
            }),
        };
        if is_same {
            state.mark_written(entry);
        }
    }
}

fn tags_of(service: Option<&ServiceFields>) -> &[String] {
    service.map_or(&[], |service| &service.tags)
}

/// Whether the catalog has the node as it is here. Names and IDs are compared without regard to case, as the catalog
/// looks them up.
fn is_same_node(local: &NodeFields, remote: &NodeFields) -> bool {
    local.name.eq_ignore_ascii_case(&remote.name)
        && local.id.eq_ignore_ascii_case(&remote.id)
        && local.address == remote.address
        && local.datacenter == remote.datacenter
        && local.tagged_addresses == remote.tagged_addresses
        && local.meta == remote.meta
        && local.locality == remote.locality
}

fn is_same_check(local: &CheckFields, remote: &CheckFields, ignores_output: bool) -> bool {
    let output = if ignores_output { &remote.output } else { &local.output }.clone();
    // Compare the check's interval and timeout only if the catalog has them, because Consul 1.8 does not store them.
    let timing = remote.timing.as_ref().and(local.timing.clone());
    CheckFields { output, timing, ..local.clone() } == *remote
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use agent_store::Store;
    use agent_store::command::{CheckStatus, Outcome, Secret};
    use agent_store::query::Node;
    use shared_time::{Moment, WallTime};

    use super::super::state::{CheckInfo, CheckResult};
    use super::*;

    fn node() -> NodeFields {
        NodeFields {
            name: "one".to_owned(),
            id: "40e4a748".to_owned(),
            address: "10.0.0.1".to_owned(),
            datacenter: "dc1".to_owned(),
            tagged_addresses: [("lan".to_owned(), "10.0.0.1".to_owned())].into(),
            meta: [("consul-network-segment".to_owned(), String::new())].into(),
            ..NodeFields::default()
        }
    }

    fn web(port: u16) -> ServiceFields {
        let text = str::to_owned;
        ServiceFields { id: text("w"), name: text("web"), port, weights: (1, 1), ..Default::default() }
    }

    fn put_check(state: &mut LocalState, id: &str, service_id: &str) {
        let id = id.to_owned();
        let service_id = service_id.to_owned();
        let check = CheckFields { id, service_id, ..CheckFields::default() };
        state.put_check(check, CheckInfo::default(), Moment::default());
    }

    /// The node with `service` and two checks of it.
    fn registered(service: ServiceFields) -> LocalState {
        let mut state = LocalState::new(node());
        for id in ["service:w:1", "service:w:2"] {
            put_check(&mut state, id, &service.id);
        }
        state.put_service(service);
        state
    }

    #[track_caller]
    fn check(remote: Option<NodeFields>, is_pushed: bool) {
        let catalog = remote.map(|fields| NodeHealth {
            node: Arc::new(Node { fields, create_index: 1, modify_index: 1 }),
            services: Vec::new(),
            checks: Vec::new(),
        });
        // The node is written once after each start, even if the catalog already matches.
        for (was_pushed, is_pushed) in [(true, is_pushed), (false, true)] {
            let mut state = LocalState::new(node());
            mark(&mut state, EntryId::Node, was_pushed);
            compare(&mut state, catalog.as_ref());
            assert_eq!(state.is_in_sync(&EntryId::Node), !is_pushed);
            let pending_writes = pending_writes(&state);
            assert_eq!(pending_writes.len(), usize::from(is_pushed));
            for write in pending_writes {
                assert!(matches!(write.command, Command::Register(r) if r.node == node() && !r.skip_node_update));
            }
        }
    }

    #[test]
    fn the_node_is_pushed_if_the_catalog_has_other_fields() {
        check(None, true);
        check(Some(node()), false);
        check(Some(NodeFields { name: "ONE".to_owned(), ..node() }), false);
        check(Some(NodeFields { address: "10.0.0.2".to_owned(), ..node() }), true);
        check(Some(NodeFields { meta: Default::default(), ..node() }), true);
        check(Some(NodeFields { tagged_addresses: Default::default(), ..node() }), true);
        check(Some(NodeFields { locality: Some(Box::default()), ..node() }), true);
        check(Some(NodeFields { id: String::new(), ..node() }), true);
    }

    /// A catalog to which the pending writes are applied.
    #[derive(Default)]
    struct Catalog {
        store: Store,
        index: u64,
    }

    impl Catalog {
        fn node(&self) -> Option<NodeHealth> {
            self.store.node_for_agent("one")
        }

        fn write(&mut self, command: Command) {
            self.index += 1;
            assert_eq!(self.store.apply(self.index, WallTime::default(), command).0, Outcome::Done);
        }

        /// Syncs once and returns what was written. Asserts that another sync writes nothing, with or without a new
        /// comparison.
        #[track_caller]
        fn sync(&mut self, state: &mut LocalState) -> Vec<String> {
            compare(state, self.node().as_ref());
            let mut pushed = Vec::new();
            for write in pending_writes(state) {
                self.write(write.command.clone());
                confirm_write(state, &write);
                let sign = if write.is_removal { "-" } else { "+" };
                pushed.extend(write.entries.iter().map(|entry| match entry {
                    EntryId::Node => format!("{sign}node"),
                    EntryId::Service(id) => format!("{sign}{id}"),
                    EntryId::Check(id) => format!("{sign}{id}"),
                }));
            }
            assert_eq!(pending_writes(state), [], "not marked");
            compare(state, self.node().as_ref());
            assert_eq!(pending_writes(state), [], "not the same in the catalog");
            pushed
        }
    }

    #[test]
    fn one_sync_makes_the_catalog_match_the_local_state() {
        let mut catalog = Catalog::default();
        let mut state = registered(web(80));
        assert_eq!(catalog.sync(&mut state), ["+node", "+w", "+service:w:1", "+service:w:2"]);
        assert_eq!(catalog.sync(&mut state), [""; 0]);
        // The entries that the leader registered stay. Other unregistered entries are removed, a service together with
        // its checks.
        let service = |id: &str| ServiceFields { id: id.to_owned(), name: id.to_owned(), ..Default::default() };
        let health = CheckFields { id: SERF_HEALTH.to_owned(), ..CheckFields::default() };
        let registration = Registration { node: node(), skip_node_update: true, ..Registration::default() };
        let consul =
            Registration { service: Some(service(LEADERS_SERVICE)), checks: vec![health], ..registration.clone() };
        catalog.write(consul.into());
        let old_check =
            CheckFields { id: "service:old".to_owned(), service_id: "old".to_owned(), ..Default::default() };
        let node_check = CheckFields { id: "lone".to_owned(), ..CheckFields::default() };
        let old =
            Registration { service: Some(service("old")), checks: vec![old_check, node_check], ..registration.clone() };
        catalog.write(old.into());
        assert_eq!(catalog.sync(&mut state), ["-old", "-lone", "-service:old"]);
        let there = catalog.node().expect("the node");
        assert_eq!((there.services.len(), there.checks.len()), (2, 3));
        // Another writer changed the service.
        let moved = Registration { service: Some(web(81)), ..registration };
        catalog.write(moved.into());
        assert_eq!(catalog.sync(&mut state), ["+w"]);
        catalog.write(Command::Deregister(Deregistration::Node { node: "one".to_owned() }));
        assert_eq!(catalog.sync(&mut state), ["+node", "+w", "+service:w:1", "+service:w:2"]);
    }

    #[test]
    fn a_removal_outlasts_a_comparison_that_may_not_read_its_entry() {
        let mut catalog = Catalog::default();
        let mut state = registered(web(80));
        catalog.sync(&mut state);
        let service = EntryId::Service("w".to_owned());
        let token = Secret::from("of the request");
        state.set_remover(service.clone(), Some(&token));
        state.remove_check("service:w:1");
        state.remove_check("service:w:2");
        state.remove_service("w");

        let readable = catalog.node().map(|node| NodeHealth { services: Vec::new(), checks: Vec::new(), ..node });
        compare(&mut state, readable.as_ref());

        let removed: Vec<_> = pending_writes(&state).into_iter().flat_map(|write| write.entries).collect();
        let check = |id: &str| EntryId::Check(id.to_owned());
        assert_eq!(removed, [service.clone(), check("service:w:1"), check("service:w:2")]);
        assert_eq!(state.remover_of(&service), Some(&token));
    }

    #[test]
    fn pushes_of_one_batch_are_of_one_kind() {
        let mut state = LocalState::new(node());
        for id in ["a", "b", "c"] {
            state.put_service(ServiceFields { id: id.to_owned(), ..ServiceFields::default() });
        }
        let service = |id: &str| EntryId::Service(id.to_owned());
        state.set_orphans([service("x"), service("y"), EntryId::Check("z".to_owned())].into());
        put_check(&mut state, "of a", "a");
        put_check(&mut state, "lone", "");
        let pending_writes = pending_writes(&state);
        let check = |len_max: usize, expected: &[usize]| {
            let batches: Vec<_> = batches(&pending_writes, len_max).collect();
            assert_eq!(batches.iter().map(|batch| batch.len()).collect::<Vec<_>>(), expected);
            assert_eq!(batches.concat(), pending_writes, "all of them, in their order");
        };
        check(64, &[1, 2, 1, 3, 1]);
        check(2, &[1, 2, 1, 2, 1, 1]);
        assert_eq!(pending_writes[4].entries, [service("a"), EntryId::Check("of a".to_owned())]);
    }

    #[test]
    fn tags_of_the_catalog_are_adopted_if_the_service_allows_it() {
        let mut catalog = Catalog::default();
        let mut service = web(80);
        service.options.enable_tag_override = true;
        let mut state = registered(service.clone());
        catalog.sync(&mut state);
        let service = ServiceFields { tags: vec!["theirs".to_owned()], ..service };
        let registration =
            Registration { node: node(), skip_node_update: true, service: Some(service), checks: Vec::new() };
        catalog.write(registration.into());
        assert_eq!(catalog.sync(&mut state), ["+service:w:1", "+service:w:2"], "the checks get them too");
        assert_eq!(state.services()["w"].tags, ["theirs"]);
        assert_eq!(catalog.sync(&mut state), [""; 0]);
    }

    #[test]
    fn a_deferred_output_is_pushed_when_it_is_due() {
        let at = |second: u64| Moment::from_micros(second * 1_000_000);
        let result = CheckResult { status: CheckStatus::Critical, output: "a".to_owned() };
        let mut catalog = Catalog::default();
        let mut state = registered(web(80));
        state.update_check("service:w:1", CheckResult { output: "first".to_owned(), ..result }, at(0), None);
        catalog.sync(&mut state);
        state.update_check("service:w:1", result, at(1), Some(at(9)));
        assert_eq!(catalog.sync(&mut state), [""; 0]);
        state.mark_due_outputs(at(9));
        assert_eq!(catalog.sync(&mut state), ["+service:w:1"]);
        // Another writer changes the check's output in the catalog. No local output is deferred, so the sync overwrites
        // it.
        let theirs = CheckFields { output: "theirs".to_owned(), ..state.checks()["service:w:1"].clone() };
        let registration = Registration { node: node(), skip_node_update: true, checks: vec![theirs], service: None };
        catalog.write(registration.into());
        assert_eq!(catalog.sync(&mut state), ["+service:w:1"]);
    }

    #[test]
    fn an_entry_that_changes_during_its_push_is_pushed_again() {
        let mut state = registered(web(80));
        let first = pending_writes(&state);
        let result = CheckResult { status: CheckStatus::Passing, output: "ok".to_owned() };
        state.update_check("service:w:2", result, Moment::default(), None);
        for write in &first {
            confirm_write(&mut state, write);
        }
        let again = pending_writes(&state);
        assert_eq!(again.len(), 1);
        assert_eq!(again[0].entries, [EntryId::Check("service:w:2".to_owned())]);
    }
}
