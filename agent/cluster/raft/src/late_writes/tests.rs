//! The verdicts on late writes. Times are in milliseconds since the start of the server.

use agent_store::Store;
use agent_store::command::{
    CheckFields, Command, Deregistration, KvCommand, LockFields, NodeFields, Registration, RestoreCommand,
    ServiceFields, SessionCommand, SessionFields, TxnOp, TxnResult, WriteId,
};
use openraft::vote::leader_id_std::CommittedLeaderId;
use uuid::Uuid;

use super::recent::GENERATION_BYTES_MAX;
use super::*;
use crate::tests::set;

const OWN_TERM: u64 = 2;
/// The wall clock at the start.
const EPOCH_MS: i64 = 1_800_000_000_000;
const DONE: Verdict = Verdict::Answer(Outcome::Done);
const FALSE: Verdict = Verdict::Answer(Outcome::Cas(false));

#[derive(Default)]
struct Server {
    order: Order,
    store: Store,
    index: u64,
}

fn arrival(ms: i64) -> Arrival {
    Arrival(ms * 1_000)
}

fn wall(ms: i64) -> WallTime {
    WallTime::from_micros((EPOCH_MS + ms) * 1_000)
}

impl Server {
    /// Applies an entry whose leader's clock showed `at`.
    fn apply(&mut self, term: u64, command: Command, waited_ms: i64, at: i64, now: i64) {
        self.index += 1;
        let mut written = self.store.claims(&command);
        let counts_on_failure = command.counts_on_failure();
        let is_blind = command.is_blind();
        let (outcome, _) = self.store.apply(self.index, wall(at), command);
        written.retain(|_| outcome.has_written() || counts_on_failure);
        let entry = Applied { term, at: wall(at), waited: Duration::from_millis(waited_ms as u64), written, is_blind };
        self.order.record(entry, Now { monotonic: arrival(now), wall: wall(now) });
        self.order.last_applied = Some(LogId::new(CommittedLeaderId::new(term), self.index - 1));
    }

    /// Proposes and applies, at 9 s, a write with this arrival.
    fn lead(&mut self, command: Command, arrived: i64) {
        self.order.clock.note_proposal(OWN_TERM, wall(9_000), arrival(9_000));
        self.apply(OWN_TERM, command, 9_000 - arrived, 9_000, 9_500);
    }

    fn judge(&self, command: &Command, arrived: i64) -> Verdict {
        self.order.judge(command, arrival(arrived), OWN_TERM, &self.store)
    }
}

fn delete(key: &str) -> Command {
    Command::Kv(KvCommand::Delete { key: key.into() })
}

fn delete_tree(prefix: &str) -> Command {
    Command::Kv(KvCommand::DeleteTree { prefix: prefix.into() })
}

fn cas(key: &str, index: u64) -> Command {
    Command::Kv(KvCommand::Cas { key: key.into(), value: "cas".into(), flags: 0, index })
}

fn txn(keys: [&str; 2]) -> Command {
    let set = |key: &str| TxnOp::Kv(KvCommand::Set { key: key.into(), value: "txn".into(), flags: 0 });
    Command::Txn(keys.map(set).into())
}

fn lock(session: u128) -> Box<LockFields> {
    Box::new(LockFields { key: "a/1".into(), session: Uuid::from_u128(session), ..LockFields::default() })
}

fn register(address: &str, service: &str) -> Command {
    let node = NodeFields { name: "Node".into(), address: address.into(), ..NodeFields::default() };
    let service = ServiceFields { id: service.into(), name: service.into(), ..ServiceFields::default() };
    Registration { node, service: Some(service), ..Registration::default() }.into()
}

/// A leader with the key `a/1` at index 1, a node with the service `web`, and the session 1.
fn leader() -> Server {
    let mut server = Server::default();
    let session = SessionFields { id: Uuid::from_u128(1), node: "Node".into(), ..SessionFields::default() };
    for command in
        [set("a/1", "first"), register("1.1.1.1", "web"), Command::Session(SessionCommand::Create(session.into()))]
    {
        server.lead(command, 0);
    }
    server
}

#[test]
fn a_late_write_yields_only_to_later_writes_of_its_objects() {
    use Verdict::{Propose, Refuse};
    let deregister = || Command::Deregister(Deregistration::Node { node: "node".into() });
    let deregister_web =
        || Command::Deregister(Deregistration::Service { node: "node".into(), service_id: "web".into() });
    let node = |name: &str, id: &str| NodeFields {
        name: name.into(),
        id: id.into(),
        address: "1.1.1.1".into(),
        ..Default::default()
    };
    let named = |name| Command::from(Registration { node: node(name, "id"), ..Registration::default() });
    let checks = vec![CheckFields { id: "new".into(), service_id: "web".into(), ..CheckFields::default() }];
    let new_check = Registration { node: node("Node", ""), checks, ..Registration::default() };
    let restore = || Command::Restore(RestoreCommand::BeginFormat { id: Uuid::from_u128(1), format: 1 });
    let id = WriteId { writer: 1, number: 1 };
    let cases = [
        (set("a/1", "old"), set("a/2", "new"), Propose),
        (set("a/1", "old"), set("a/1", "new"), DONE),
        (set("a/1", "old"), set("a/1", "first"), DONE),
        (set("a/2", "old"), delete("a/2"), DONE),
        (set("a/2", "old"), delete_tree("a/"), DONE),
        (set("a/1", "old"), txn(["a/1", "b"]), DONE),
        (set("a/1", "old"), cas("a/1", 1), Refuse),
        (set("a/1", "old"), cas("a/1", 7), Propose),
        (set("a/1", "old").with_id(id), set("a/1", "old").with_id(id), Propose),
        (delete("a/1"), set("a/1", "new"), DONE),
        (delete_tree("a/"), set("a/2", "new"), Refuse),
        (delete_tree("a/"), set("b", "new"), Propose),
        (delete_tree("a/"), delete_tree(""), DONE),
        (delete_tree("a/"), delete_tree("a/x/"), Refuse),
        (cas("a/1", 1), set("a/1", "new"), FALSE),
        (cas("a/2", 0), delete("a/2"), Refuse),
        (txn(["a/1", "b"]), set("b", "new"), Refuse),
        (Command::Kv(KvCommand::Lock(lock(1))), set("a/1", "new"), FALSE),
        (Command::Kv(KvCommand::Unlock(lock(1))), Command::Kv(KvCommand::Lock(lock(1))), Refuse),
        (register("1.1.1.1", "db"), register("1.1.1.1", "cache"), Propose),
        (register("1.1.1.1", "db"), register("2.2.2.2", "cache"), Refuse),
        (register("1.1.1.1", "db"), deregister(), DONE),
        (deregister(), register("1.1.1.1", "web"), Refuse),
        (register("2.2.2.2", "db"), register("1.1.1.1", "cache"), Refuse),
        (deregister_web(), register("1.1.1.1", "web"), DONE),
        (deregister_web(), new_check.into(), Refuse),
        (named("old"), named("new"), Refuse),
        (Command::Kv(KvCommand::Lock(lock(1))), Command::Kv(KvCommand::Unlock(lock(1))), FALSE),
        (restore(), set("b", "new"), Refuse),
        (set("a/1", "old"), restore(), Propose),
    ];
    for (late, later, expected) in cases {
        let mut server = leader();
        server.lead(later.clone(), 2_000);
        assert_eq!(server.judge(&late, 1_000), expected, "{late:?} after {later:?}");
        assert_eq!(server.judge(&late, 1_950), Propose, "{late:?} beside {later:?}");
    }
}

#[test]
fn a_transaction_that_was_replaced_altogether_succeeds_with_outdated_indexes() {
    let mut server = leader();
    server.lead(set("a/1", "new"), 2_000);
    server.lead(set("b", "new"), 2_000);
    let Verdict::Answer(Outcome::Txn(results)) = server.judge(&txn(["a/1", "b"]), 1_000) else { panic!("no answer") };
    let index = |result: &TxnResult| if let TxnResult::Kv(entry) = result { entry.modify_index } else { 0 };
    assert_eq!(Vec::from_iter(results.expect("a success").iter().map(index)), [3, 3]);
}

#[test]
fn a_late_write_waits_for_later_ones_in_flight_and_for_the_entries_of_earlier_terms() {
    let mut server = leader();
    server.order.in_flight.insert(0, (arrival(2_000), delete_tree("a/").into()));
    assert_eq!(server.judge(&set("a/1", "old"), 1_000), Verdict::Wait);
    assert_eq!(server.judge(&set("a/1", "new"), 3_000), Verdict::Propose);
    assert_eq!(server.judge(&set("b", "old"), 1_000), Verdict::Propose);
    assert_eq!(server.order.judge(&set("b", "old"), arrival(1_000), OWN_TERM + 1, &server.store), Verdict::Wait);
}

#[test]
fn a_new_leader_dates_the_writes_of_its_predecessor_whatever_its_clock_showed() {
    // The last entry is applied only after the election. With a start of -5 s, the others are replayed.
    for (error_ms, start) in [(0, 70_000), (60_000, 70_000), (-60_000, 70_000), (0, -5_000)] {
        let mut server = Server::default();
        server.apply(1, set("other", ""), 0, start + error_ms, start.max(0) + 1);
        server.apply(1, set("key", "new"), 1_000, start + 3_000 + error_ms, start + 6_000);
        server.apply(OWN_TERM, set("other", ""), 0, start + 6_000, start + 6_000);
        assert_eq!(server.judge(&set("key", "old"), start + 1_500), Verdict::Refuse, "{error_ms}, {start}");
        assert_eq!(server.judge(&set("key", "newer"), start + 2_000), Verdict::Propose, "{error_ms}, {start}");
    }
}

#[test]
fn a_write_from_before_the_forgotten_ones_is_refused() {
    let mut server = leader();
    for number in 0..3 {
        assert_eq!(server.judge(&set("a/1", "old"), 1_000), Verdict::Propose);
        server.lead(delete(&number.to_string().repeat(GENERATION_BYTES_MAX)), 2_000 + number);
    }
    assert_eq!(server.judge(&set("a/1", "old"), 1_000), Verdict::Refuse);
    assert_eq!(server.judge(&set("a/1", "new"), 3_000), Verdict::Propose);
}
