//! Property: once faults are over, one sync makes the catalog match the local state, whatever happened before.
//!
//! Random operations and faults run on the real registry, journal, local state, diff and store. The test plays `sync`
//! step by step, so that anything may happen between its read, its list of writes and each write.

use std::collections::{BTreeMap, VecDeque};

use agent_store::Store;
use agent_store::command::{Command, Deregistration, Outcome, Registration};
use agent_store::query::NodeHealth;
use proptest::prelude::*;
use shared_time::WallTime;

use super::diff::{CatalogWrite, batches, compare, confirm_write, pending_writes};
use agent_store::command::CheckFields;

use super::*;

#[derive(Clone, Debug)]
enum Step {
    Register {
        id: usize,
        port: u16,
        checks: usize,
        replace_existing_checks: bool,
    },
    Deregister {
        id: usize,
    },
    RegisterCheck {
        id: usize,
        service: Option<usize>,
    },
    DeregisterCheck {
        id: usize,
    },
    CheckResult {
        id: usize,
        status: usize,
        output: u8,
    },
    Maintain {
        id: usize,
        on: bool,
    },
    Reload {
        services: Vec<(usize, u16)>,
    },
    /// Anti-entropy compares the local state with the catalog. With `is_stale` it reads the catalog of a killed leader.
    Compare {
        is_stale: bool,
    },
    /// Anti-entropy lists its pending writes to the catalog. `is_reversed` reverses each batch of them, since a batch
    /// may be applied in any order.
    List {
        is_reversed: bool,
    },
    /// The sync does the first `count` writes of its list.
    Write {
        count: usize,
    },
    /// The leader is killed during the first writes of the list, and the sync fails. The killed leader's catalog may be
    /// read once more.
    LeaderKilled {
        unanswered: Unanswered,
    },
    /// Writes to a killed leader are applied after all.
    LateWrites,
    /// A leader registers the node with its health check.
    LeaderRegisters {
        is_failed: bool,
    },
    /// Another writer removes the service from the catalog.
    CatalogLosesService {
        id: usize,
    },
    CatalogLosesCheck {
        id: usize,
    },
    CatalogLosesNode,
    /// Another writer registers the service on this node.
    CatalogGains {
        id: usize,
        port: u16,
    },
    /// The agent is killed and restarted during its writes to the catalog.
    Restart {
        unanswered: Unanswered,
    },
    /// The agent is killed and restarted while it writes a registration to its disk.
    RestartWhileRegistering {
        id: usize,
        port: u16,
        is_written: bool,
    },
}

/// The outcome of a catalog write whose response never arrives.
#[derive(Clone, Copy, Debug)]
enum Unanswered {
    NotApplied,
    Applied,
    AppliedLater,
}

const IDS: [&str; 4] = ["a", "A", "b", "consul-like"];
const CHECK_IDS: [&str; 4] = ["c", "C", "service:a", "service:b:1"];

fn step() -> impl Strategy<Value = Step> {
    let id = || 0..IDS.len();
    prop_oneof![
        4 => (id(), 0..3_u16, 0..3_usize, any::<bool>())
            .prop_map(|(id, port, checks, replace_existing_checks)| Step::Register { id, port, checks, replace_existing_checks }),
        2 => id().prop_map(|id| Step::Deregister { id }),
        2 => (id(), proptest::option::of(id())).prop_map(|(id, service)| Step::RegisterCheck { id, service }),
        1 => id().prop_map(|id| Step::DeregisterCheck { id }),
        4 => (id(), 0..3_usize, 0..3_u8).prop_map(|(id, status, output)| Step::CheckResult { id, status, output }),
        1 => (id(), any::<bool>()).prop_map(|(id, on)| Step::Maintain { id, on }),
        1 => proptest::collection::vec((id(), 0..3_u16), 0..3).prop_map(|services| Step::Reload { services }),
        3 => any::<bool>().prop_map(|is_stale| Step::Compare { is_stale }),
        4 => any::<bool>().prop_map(|is_reversed| Step::List { is_reversed }),
        4 => (1..6_usize).prop_map(|count| Step::Write { count }),
        2 => unanswered().prop_map(|unanswered| Step::LeaderKilled { unanswered }),
        1 => Just(Step::LateWrites),
        1 => any::<bool>().prop_map(|is_failed| Step::LeaderRegisters { is_failed }),
        1 => id().prop_map(|id| Step::CatalogLosesService { id }),
        1 => id().prop_map(|id| Step::CatalogLosesCheck { id }),
        1 => Just(Step::CatalogLosesNode),
        2 => (id(), 0..3_u16).prop_map(|(id, port)| Step::CatalogGains { id, port }),
        1 => unanswered().prop_map(|unanswered| Step::Restart { unanswered }),
        1 => (id(), 0..3_u16, any::<bool>())
            .prop_map(|(id, port, is_written)| Step::RestartWhileRegistering { id, port, is_written }),
    ]
}

fn unanswered() -> impl Strategy<Value = Unanswered> {
    prop_oneof![Just(Unanswered::NotApplied), Just(Unanswered::Applied), Just(Unanswered::AppliedLater)]
}

struct World {
    dir: tempfile::TempDir,
    local: Local,
    store: Store,
    index: u64,
    files: Vec<ServiceDefinition>,
    /// Writes that the sync has yet to do.
    listed: VecDeque<CatalogWrite>,
    /// Writes to a killed leader that may still be applied.
    late: Vec<Command>,
    /// The catalog of a killed leader.
    stale: Option<Store>,
    /// The leader's health check is in the catalog.
    has_leaders_check: bool,
}

fn node_in(store: &Store) -> Option<NodeHealth> {
    store.node_for_agent("one")
}

fn node() -> NodeFields {
    NodeFields { name: "one".to_owned(), address: "10.0.0.1".to_owned(), ..NodeFields::default() }
}

fn service(id: usize, port: u16, checks: usize) -> ServiceDefinition {
    let fields = ServiceFields {
        id: IDS[id].to_owned(),
        name: "web".to_owned(),
        port,
        weights: (1, 1),
        options: serde_json::from_value(serde_json::json!({"enable_tag_override": id == 2})).expect("options"),
        ..ServiceFields::default()
    };
    let check = Check { ttl: Duration::from_secs(600), ..Check::default() };
    let checks = agent_config::check_definition::assign_to_service(&fields, vec![check; checks]);
    ServiceDefinition { fields, checks, ..Default::default() }
}

impl World {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let local = Self::agent(&dir);
        Self {
            dir,
            local,
            store: Store::default(),
            index: 0,
            files: Vec::new(),
            listed: VecDeque::new(),
            late: Vec::new(),
            stale: None,
            has_leaders_check: false,
        }
    }

    fn agent(dir: &tempfile::TempDir) -> Local {
        let data_dir = Some(dir.path().to_path_buf());
        let update_interval = Duration::from_secs(300);
        Local::new(Settings { node: node(), update_interval, data_dir, ..Settings::default() })
    }

    fn node(&self) -> Option<NodeHealth> {
        node_in(&self.store)
    }

    fn write(&mut self, command: Command) -> bool {
        self.index += 1;
        self.store.apply(self.index, WallTime::default(), command).0 == Outcome::Done
    }

    fn compare(&mut self, is_stale: bool) {
        let store = match &self.stale {
            Some(stale) if is_stale => stale,
            _ => &self.store,
        };
        compare(&mut self.local.0.shared.lock(), node_in(store).as_ref());
        // A comparison begins a new sync, so the writes of the previous one are dropped.
        self.listed.clear();
    }

    fn list(&mut self, is_reversed: bool) {
        let pending_writes = pending_writes(&self.local.0.shared.lock());
        let batches = batches(&pending_writes, usize::MAX)
            .map(|batch| if is_reversed { batch.iter().rev().cloned().collect::<Vec<_>>() } else { batch.to_vec() });
        self.listed = batches.flatten().collect();
    }

    fn write_listed(&mut self, count: usize) {
        for write in self.listed.drain(..count.min(self.listed.len())).collect::<Vec<_>>() {
            if self.write(write.command.clone()) {
                confirm_write(&mut self.local.0.shared.lock(), &write);
            }
        }
    }

    /// The sync fails without an answer to the first writes of its list.
    fn fail_sync(&mut self, outcome: Unanswered) {
        let listed: Vec<_> = std::mem::take(&mut self.listed).into();
        let first = batches(&listed, 3).next().unwrap_or_default();
        for command in first.iter().map(|write| write.command.clone()) {
            match outcome {
                Unanswered::Applied => drop(self.write(command)),
                Unanswered::AppliedLater => self.late.push(command),
                Unanswered::NotApplied => {}
            }
        }
    }

    fn apply_late(&mut self) {
        for command in std::mem::take(&mut self.late) {
            self.write(command);
        }
    }

    fn restart(&mut self) {
        self.local = Self::agent(&self.dir);
        self.local.open(&self.files, &[]).expect("opened");
    }

    /// Ends the faults and syncs once.
    fn settle(&mut self) {
        self.fail_sync(Unanswered::NotApplied);
        self.apply_late();
        self.compare(false);
        self.list(false);
        self.write_listed(usize::MAX);
    }

    fn run(&mut self, step: Step) {
        let text = |id: usize| IDS[id].to_owned();
        match step {
            Step::Register { id, port, checks, replace_existing_checks } => {
                self.local.register_service(service(id, port, checks), replace_existing_checks).expect("registered");
            }
            Step::Deregister { id } => drop(self.local.deregister_service(IDS[id])),
            Step::RegisterCheck { id, service } => {
                let service_id = service.map(text).unwrap_or_default();
                let name = "own".to_owned();
                let ttl = Duration::from_secs(600);
                let check = Check { id: CHECK_IDS[id].to_owned(), name, service_id, ttl, ..Check::default() };
                // The error is ignored: the registration is refused if the check's service does not exist.
                let _ = self.local.register_check(check);
            }
            Step::DeregisterCheck { id } => drop(self.local.deregister_check(CHECK_IDS[id])),
            Step::CheckResult { id, status, output } => {
                let status = [CheckStatus::Passing, CheckStatus::Warning, CheckStatus::Critical][status];
                self.local.update_check(CHECK_IDS[id], status, output.to_string());
            }
            Step::Maintain { id, on } => {
                if let Ok(Some(change)) = self.local.maintenance_change(Some(IDS[id]), on.then_some("why"), &"".into())
                {
                    let _ = self.local.change_now(change);
                }
            }
            Step::Reload { services } => {
                let mut by_id = BTreeMap::new();
                by_id.extend(services.into_iter().map(|(id, port)| (id, service(id, port, 1))));
                self.files = by_id.into_values().collect();
                self.local.reload(&self.files, &[]).expect("reloaded");
            }
            Step::Compare { is_stale } => self.compare(is_stale),
            Step::List { is_reversed } => self.list(is_reversed),
            Step::Write { count } => self.write_listed(count),
            Step::LeaderKilled { unanswered } => {
                self.stale = Some(self.store.clone());
                self.fail_sync(unanswered);
            }
            Step::LateWrites => self.apply_late(),
            Step::Restart { unanswered } => {
                self.fail_sync(unanswered);
                self.restart();
            }
            Step::RestartWhileRegistering { id, port, is_written } => {
                self.begin_registration(&service(id, port, 2), is_written);
                self.fail_sync(Unanswered::NotApplied);
                self.restart();
            }
            other => self.change_catalog(other),
        }
    }

    /// Simulates a kill during a registration: writes the service's journal line, or only half of it unless
    /// `is_written`.
    fn begin_registration(&self, service: &ServiceDefinition, is_written: bool) {
        let services = vec![service.into()];
        let checks = service.checks.iter().collect();
        let mut line = Vec::new();
        record::append_line(&record::RecordRef { services, checks, ..record::RecordRef::default() }, &mut line);
        if !is_written {
            line.truncate(line.len() / 2);
        }
        let path = self.dir.path().join("registrations");
        let mut journal = std::fs::read(&path).unwrap_or_default();
        let end = journal.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        drop(journal.splice(end..(end + line.len()).min(journal.len()), line));
        std::fs::write(path, journal).expect("written");
    }

    /// Changes of the catalog by other writers.
    fn change_catalog(&mut self, step: Step) {
        let text = |id: usize| IDS[id].to_owned();
        match step {
            Step::LeaderRegisters { is_failed } => {
                let status = if is_failed { CheckStatus::Critical } else { CheckStatus::Passing };
                let serf_health = CheckFields { id: "serfHealth".to_owned(), status, ..CheckFields::default() };
                let checks = vec![serf_health];
                self.write(Registration { node: node(), checks, ..Registration::default() }.into());
                self.has_leaders_check = true;
            }
            Step::CatalogLosesService { id } => {
                let node = "one".to_owned();
                let service_id = text(id);
                self.write(Command::Deregister(Deregistration::Service { node, service_id }));
            }
            Step::CatalogLosesCheck { id } => {
                let node = "one".to_owned();
                let check_id = CHECK_IDS[id].to_owned();
                self.write(Command::Deregister(Deregistration::Check { node, check_id }));
            }
            Step::CatalogLosesNode => {
                self.write(Command::Deregister(Deregistration::Node { node: "one".to_owned() }));
                self.has_leaders_check = false;
            }
            Step::CatalogGains { id, port } => {
                let service = Some(ServiceFields { tags: vec!["theirs".to_owned()], ..service(id, port, 0).fields });
                self.write(Registration { node: node(), service, ..Registration::default() }.into());
            }
            other => panic!("{other:?} does not change the catalog"),
        }
    }

    /// Asserts that the local state and the catalog have the same entries. IDs that differ only in case are one entry
    /// in the catalog.
    fn check(&self) {
        let catalog = self.node().expect("the node");
        let state = self.local.0.shared.lock();
        for service in &catalog.services {
            let is_registered = state.services().values().any(|registered| *registered == service.fields);
            assert!(is_registered, "{:?} is not registered", service.fields);
        }
        let is_leaders = |check: &CheckFields| check.id == "serfHealth";
        assert_eq!(
            catalog.checks.iter().any(|check| is_leaders(&check.fields)),
            self.has_leaders_check,
            "the leader's check"
        );
        for check in catalog.checks.iter().map(|check| &check.fields).filter(|check| !is_leaders(check)) {
            // The output is not compared, because the write of a changed output may be deferred.
            let is_same = |local: &CheckFields| CheckFields { output: check.output.clone(), ..local.clone() } == *check;
            assert!(state.checks().values().any(is_same), "{check:?} is not registered");
        }
        for id in state.services().keys() {
            assert!(catalog.services.iter().any(|remote| remote.fields.id.eq_ignore_ascii_case(id)), "no {id}");
        }
        for id in state.checks().keys() {
            assert!(catalog.checks.iter().any(|remote| remote.fields.id.eq_ignore_ascii_case(id)), "no {id}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn agent_and_catalog_agree_within_one_sync_after_the_faults(steps in proptest::collection::vec(step(), 1..40)) {
        let mut world = World::new();
        for step in steps {
            world.run(step);
        }
        world.settle();
        world.check();
        // Two IDs that differ only in case replace each other with every sync. Without such a pair, nothing must be
        // left to write.
        let has_same_in_catalog = |ids: Vec<String>| {
            let folded: std::collections::BTreeSet<_> = ids.iter().map(|id| id.to_lowercase()).collect();
            folded.len() != ids.len()
        };
        let state = world.local.0.shared.lock().clone();
        let replace_each_other = has_same_in_catalog(state.services().keys().cloned().collect())
            || has_same_in_catalog(state.checks().keys().cloned().collect());
        if !replace_each_other {
            prop_assert_eq!(pending_writes(&state), []);
            let mut again = state;
            compare(&mut again, world.node().as_ref());
            prop_assert_eq!(pending_writes(&again), []);
        }
    }
}
