//! Invariants that hold after every step, as functions of the input, the output and the listed members of one node.
//! Only members that the step mentions are checked.
//!
//! The first violation is kept and ends the run. The checker decodes all messages itself.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::time::Duration;

use agent_swim::codec::{Message, State};
use agent_swim::packet::{PACKET_BYTES_MAX, unpack};
use agent_swim::stream::{STREAM_BYTES_MAX, StreamMessage};
use agent_swim::{DialId, Input, Notice, Output, Stats};
use shared_events::{MemberEvent, MemberStatus};
use shared_time::Moment;

use super::injected_bug::{Instance, MemberView};
use super::network::NodeId;

/// The limits of `swim` on its broadcast queue and on open streams, repeated here for the checker.
const QUEUE_MAX: usize = 16_384;
const DIALS_MAX: usize = 256;
/// Piggybacked transmissions of a broadcast after its transmit limit.
const PIGGYBACKS_MAX: u32 = 6;
/// Limit on wakes of one node without time passing.
const WAKES_MAX: u32 = 100;
/// After this time a dead member may be a tombstone, whose name can be taken.
const TOMBSTONE_AFTER: Duration = Duration::from_secs(30);

/// The messages received and sent by one node, and its members, since its start.
#[derive(Default)]
struct NodeHistory {
    listed: BTreeMap<String, MemberView>,
    /// The highest incarnation in alive messages about others.
    alive_incarnations: BTreeMap<String, (u32, SocketAddr)>,
    /// The highest incarnation in suspicions about others. The member has refuted all earlier ones.
    suspected_incarnations: BTreeMap<String, u32>,
    /// Number of transmissions of each broadcast, with the member that it is about.
    transmissions: HashMap<Vec<u8>, (String, u32)>,
    last_wake: Option<(Moment, u32)>,
    open_dials: BTreeSet<DialId>,
}

#[derive(Default)]
pub(crate) struct InvariantChecker {
    /// When which node declared which member failed.
    pub(crate) failures: Vec<(Moment, NodeId, String)>,
    /// The members that any node has suspected.
    pub(crate) suspected: BTreeSet<String>,
    /// The first violation.
    pub(crate) violation: Option<String>,
    /// Whether the checker decodes and counts sent packets. Simulations of thousands of members switch that off.
    pub(crate) reads_packets: bool,
    /// Limit on transmissions of one broadcast by one node.
    transmissions_max: u32,
    /// The highest incarnation that each member has claimed itself, over all restarts.
    claimed: BTreeMap<String, u32>,
    histories: BTreeMap<NodeId, NodeHistory>,
    pub(crate) checks: u64,
}

/// The members that an input mentions, extracted before the step.
#[derive(Default)]
pub(crate) struct InputSummary {
    /// All members mentioned.
    about: BTreeSet<String>,
    alive: Vec<(String, u32, SocketAddr)>,
    suspicions: Vec<(String, u32)>,
    is_wake: bool,
    closed_dial: Option<DialId>,
}

impl InputSummary {
    pub(crate) fn of(input: &Input<'_>) -> Self {
        let mut summary = Self::default();
        match input {
            Input::Wake => summary.is_wake = true,
            Input::Packet { bytes, .. } => {
                // A decoding error is ignored, since the node stops reading at the same place.
                let _ = unpack(bytes, &mut |bare| summary.mention(bare));
            }
            Input::DialFailed { dial, .. } => summary.closed_dial = Some(*dial),
            Input::StreamRequest { bytes, .. } | Input::DialAnswered { bytes, .. } => {
                if let Input::DialAnswered { dial, .. } = input {
                    summary.closed_dial = Some(*dial);
                }
                if let Ok(StreamMessage::PushPull(state)) = StreamMessage::read(bytes) {
                    for (member, state) in &state.members {
                        summary.about.insert(member.node.to_owned());
                        match state {
                            State::Alive => {
                                summary.alive.push((member.node.to_owned(), member.incarnation, member.address));
                            }
                            // A member that is dead elsewhere becomes suspect here.
                            State::Suspect | State::Dead => {
                                summary.suspicions.push((member.node.to_owned(), member.incarnation));
                            }
                            State::Left => {}
                        }
                    }
                }
            }
            Input::Operation(_) => {}
        }
        summary
    }

    /// Ignores a response on a stream that had timed out: its socket is closed.
    fn without_closed_dial(self, open: &BTreeSet<DialId>) -> Self {
        match self.closed_dial {
            Some(dial) if !open.contains(&dial) => Self { about: self.about, ..Self::default() },
            _ => self,
        }
    }

    fn mention(&mut self, bare: &[u8]) {
        match Message::read(bare) {
            Ok(Message::Alive(alive)) => {
                self.about.insert(alive.node.to_owned());
                self.alive.push((alive.node.to_owned(), alive.incarnation, alive.address));
            }
            Ok(Message::Suspect(accusation)) => {
                self.about.insert(accusation.node.to_owned());
                self.suspicions.push((accusation.node.to_owned(), accusation.incarnation));
            }
            Ok(Message::Dead(accusation)) => drop(self.about.insert(accusation.node.to_owned())),
            _ => {}
        }
    }
}

impl InvariantChecker {
    pub(crate) fn new(members: usize) -> Self {
        // memberlist's formula for the largest possible pool, plus piggybacking.
        let transmissions_max = 4 * ((members as f64 + 1.0).log10().ceil() as u32) + PIGGYBACKS_MAX;
        Self { transmissions_max, reads_packets: true, ..Self::default() }
    }

    /// Called when a node restarts.
    pub(crate) fn forget_node(&mut self, id: NodeId) {
        self.histories.remove(&id);
    }

    fn record(&mut self, id: NodeId, outcome: Result<(), String>) {
        self.checks += 1;
        if let (None, Err(text)) = (&self.violation, outcome) {
            self.violation = Some(format!("node-{id}: {text}"));
        }
    }

    /// Checks the output, the mentioned members and the queues after a step.
    pub(crate) fn check_step(
        &mut self,
        id: NodeId,
        now: Moment,
        me: &str,
        instance: &Instance,
        summary: InputSummary,
        out: &Output,
    ) {
        let mut history = self.histories.remove(&id).unwrap_or_default();
        let summary = summary.without_closed_dial(&history.open_dials);
        let mut about = summary.about;
        about.insert(me.to_owned());
        for notice in &out.notices {
            if let Notice::Member(event) = notice
                && let Some(name) = self.on_member_event(id, now, event, &mut history)
            {
                about.insert(name);
            }
        }
        let own = instance.swim.member(me).map_or(0, |us| us.incarnation);
        let claimed = self.claimed.entry(me.to_owned()).or_default();
        *claimed = own.max(*claimed);
        for name in &about {
            self.check_member(id, now, name, instance, &mut history, &summary.alive);
        }
        for (name, incarnation, address) in summary.alive {
            if instance.view(&name).is_some_and(|view| view.address == address) {
                let highest = history.alive_incarnations.entry(name).or_insert((0, address));
                *highest = (incarnation.max(highest.0), address);
            }
        }
        let accused = summary.suspicions.iter().any(|(name, _)| name == me).then_some(me);
        for (name, incarnation) in summary.suspicions {
            // Suspicions from before the member was listed, or was listed again, are about an earlier process and are
            // not recorded.
            if instance.view(&name).is_some() && !out.notices.iter().any(|notice| is_new_member(notice, &name)) {
                let highest = history.suspected_incarnations.entry(name).or_default();
                *highest = incarnation.max(*highest);
            }
        }
        if let Some(dial) = summary.closed_dial {
            history.open_dials.remove(&dial);
        }
        self.check_packets(id, accused, &mut history, out);
        self.check_output(id, now, summary.is_wake, instance, &mut history, out);
        // The counts of transmissions about a newly listed member are reset. The output of this step may have
        // broadcasts about that member from before and after it was listed again, which cannot be told apart.
        history.transmissions.retain(|_, (about, _)| !out.notices.iter().any(|notice| is_new_member(notice, about)));
        self.histories.insert(id, history);
    }

    /// Records a member event, and returns the member's name.
    fn on_member_event(
        &mut self,
        id: NodeId,
        now: Moment,
        event: &MemberEvent,
        history: &mut NodeHistory,
    ) -> Option<String> {
        match event {
            MemberEvent::Failed(report) => {
                let name = &report.state.name;
                let incarnation = report.state.incarnation;
                self.failures.push((now, id, name.clone()));
                let alive = history.alive_incarnations.get(name).map(|(highest, _)| *highest);
                self.record(id, check_refuted_suspicion_does_not_kill(name, incarnation, "an alive message", alive));
                let suspected = history.suspected_incarnations.get(name).copied();
                self.record(
                    id,
                    check_refuted_suspicion_does_not_kill(name, incarnation, "a newer suspicion", suspected),
                );
                Some(name.clone())
            }
            MemberEvent::Reaped(report) | MemberEvent::Joined(report) => {
                let name = &report.state.name;
                history.listed.remove(name);
                history.alive_incarnations.remove(name);
                history.suspected_incarnations.remove(name);
                history.transmissions.retain(|_, (about, _)| about != name);
                Some(name.clone())
            }
            MemberEvent::Rejoined(report) => {
                let name = &report.state.name;
                history.alive_incarnations.remove(name);
                history.suspected_incarnations.remove(name);
                history.transmissions.retain(|_, (about, _)| about != name);
                Some(name.clone())
            }
            MemberEvent::Suspected(report) => {
                self.suspected.insert(report.state.name.clone());
                Some(report.state.name.clone())
            }
            MemberEvent::Refuted(report) | MemberEvent::Left(report) => Some(report.state.name.clone()),
            _ => None,
        }
    }

    fn check_member(
        &mut self,
        id: NodeId,
        now: Moment,
        name: &str,
        instance: &Instance,
        history: &mut NodeHistory,
        alive: &[(String, u32, SocketAddr)],
    ) {
        let Some(view) = instance.view(name) else {
            history.listed.remove(name);
            return;
        };
        self.record(id, check_incarnation_was_claimed(name, &view, self.claimed.get(name).copied()));
        if let Some(before) = history.listed.insert(name.to_owned(), view) {
            let is_announced = |needed: u32| {
                let in_this_step = alive.iter().any(|(about, incarnation, _)| about == name && *incarnation > needed);
                in_this_step
                    || history.alive_incarnations.get(name).is_some_and(|(incarnation, _)| *incarnation > needed)
            };
            self.record(id, check_incarnation_does_not_decrease(name, now, &before, &view));
            self.record(id, check_left_member_stays_left(name, now, &before, &view, is_announced(before.incarnation)));
        }
    }

    /// `accused` is this node's name if the input had a suspicion of it.
    fn check_packets(&mut self, id: NodeId, accused: Option<&str>, history: &mut NodeHistory, out: &Output) {
        for packet in &out.packets {
            self.record(id, check_message_size(packet.bytes.len(), PACKET_BYTES_MAX));
            if self.reads_packets {
                let limit = self.transmissions_max;
                let mut most = None;
                let _ = unpack(&packet.bytes, &mut |bare| {
                    let times = count_transmission(history, packet.to, accused, bare);
                    most = most.max(times);
                });
                self.record(id, check_transmissions(most, limit));
            }
        }
    }

    fn check_output(
        &mut self,
        id: NodeId,
        now: Moment,
        is_wake: bool,
        instance: &Instance,
        history: &mut NodeHistory,
        out: &Output,
    ) {
        for bytes in out.dials.iter().map(|dial| &dial.bytes).chain(out.replies.iter().map(|reply| &reply.bytes)) {
            self.record(id, check_message_size(bytes.len(), STREAM_BYTES_MAX));
        }
        self.record(id, check_queues(&instance.swim.stats()));
        history.open_dials.extend(out.dials.iter().map(|dial| dial.id));
        self.record(id, check_open_streams(history.open_dials.len()));
        if is_wake {
            let (at, times) = history.last_wake.unwrap_or_default();
            let times = if at == now { times + 1 } else { 1 };
            history.last_wake = Some((now, times));
            self.record(id, check_wakes(times));
        }
    }
}

/// Counts a transmission, and returns the total; none for messages that are not broadcasts.
fn count_transmission(history: &mut NodeHistory, to: SocketAddr, accused: Option<&str>, bare: &[u8]) -> Option<u32> {
    let about = match Message::read(bare).ok()? {
        // The answer to an accuser is not a broadcast.
        Message::Alive(alive) if accused == Some(alive.node) => return None,
        Message::Alive(alive) => alive.node,
        // Nor are the reminders and pings that tell the suspect.
        Message::Suspect(accusation) if history.listed.get(accusation.node).is_some_and(|view| view.address == to) => {
            return None;
        }
        Message::Suspect(accusation) | Message::Dead(accusation) => accusation.node,
        _ => return None,
    };
    let (_, times) = history.transmissions.entry(bare.to_vec()).or_insert_with(|| (about.to_owned(), 0));
    *times += 1;
    Some(*times)
}

/// Whether the member may be a tombstone, for which any message is accepted.
fn may_be_tombstone(now: Moment, before: &MemberView) -> bool {
    matches!(before.status, MemberStatus::Left | MemberStatus::Failed)
        && now.since(before.state_changed) >= TOMBSTONE_AFTER
}

fn check_incarnation_does_not_decrease(
    name: &str,
    now: Moment,
    before: &MemberView,
    view: &MemberView,
) -> Result<(), String> {
    let is_replaced = before.address != view.address || may_be_tombstone(now, before);
    if is_replaced || view.incarnation >= before.incarnation {
        return Ok(());
    }
    Err(format!("an incarnation decreased: {name} went from {} to {}", before.incarnation, view.incarnation))
}

fn check_incarnation_was_claimed(name: &str, view: &MemberView, claimed: Option<u32>) -> Result<(), String> {
    match claimed {
        Some(claimed) if view.incarnation > claimed => {
            Err(format!("{name} is listed with incarnation {} and never claimed more than {claimed}", view.incarnation))
        }
        _ => Ok(()),
    }
}

fn check_refuted_suspicion_does_not_kill(
    name: &str,
    incarnation: u32,
    message: &str,
    newest: Option<u32>,
) -> Result<(), String> {
    match newest {
        Some(newest) if newest > incarnation => Err(format!(
            "a refuted suspicion killed: {name} failed at incarnation {incarnation} after {message} with {newest}"
        )),
        _ => Ok(()),
    }
}

/// Whether the member was listed for the first time, or again.
fn is_new_member(notice: &Notice, name: &str) -> bool {
    match notice {
        Notice::Member(MemberEvent::Joined(report) | MemberEvent::Rejoined(report)) => report.state.name == name,
        _ => false,
    }
}

fn check_left_member_stays_left(
    name: &str,
    now: Moment,
    before: &MemberView,
    view: &MemberView,
    was_announced: bool,
) -> Result<(), String> {
    let returned = before.status == MemberStatus::Left && view.status != MemberStatus::Left;
    if !returned || was_announced || before.address != view.address || may_be_tombstone(now, before) {
        return Ok(());
    }
    Err(format!("{name} left and is {:?} again without having joined", view.status))
}

fn check_message_size(bytes: usize, limit: usize) -> Result<(), String> {
    if bytes > limit { Err(format!("{bytes} bytes were sent, the limit is {limit}")) } else { Ok(()) }
}

fn check_transmissions(times: Option<u32>, limit: u32) -> Result<(), String> {
    match times {
        Some(times) if times > limit => Err(format!("a broadcast was sent {times} times, the limit is {limit}")),
        _ => Ok(()),
    }
}

fn check_queues(stats: &Stats) -> Result<(), String> {
    let longest = stats.intent_queue.max(stats.event_queue).max(stats.query_queue);
    if longest > QUEUE_MAX { Err(format!("a queue has {longest} broadcasts")) } else { Ok(()) }
}

fn check_open_streams(open: usize) -> Result<(), String> {
    if open > DIALS_MAX { Err(format!("{open} streams are open at once")) } else { Ok(()) }
}

fn check_wakes(wakes: u32) -> Result<(), String> {
    if wakes > WAKES_MAX { Err(format!("it was woken {wakes} times without time passing")) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use agent_swim::codec::{Accusation, Alive};
    use agent_swim::packet::pack;
    use agent_swim::timing::Timing;
    use agent_swim::{Config, Operation, Swim, VERSIONS, stream};
    use shared_events::Pool;

    use super::*;

    const ME: NodeId = 0;

    fn address(id: u8) -> SocketAddr {
        ([10, 0, 0, id], 8301).into()
    }

    /// A node that has an open stream to node-1 and knows it at incarnation 1.
    struct Fixture {
        checker: InvariantChecker,
        instance: Instance,
        now: Moment,
        dial: DialId,
    }

    impl Fixture {
        fn new() -> Self {
            let config = Config {
                pool: Pool::Lan,
                name: "node-0".to_owned(),
                address: address(0),
                tags: BTreeMap::new(),
                timing: Timing::lan(),
                coordinates: false,
                encryption_bytes: 0,
            };
            let now = Moment::from_micros(1);
            let swim = Swim::new(config, now, 7, &mut Output::default());
            let mut fixture =
                Self { checker: InvariantChecker::new(2), instance: Instance::new(swim, None), now, dial: 0 };
            let claim = pack(&[Message::Alive(claim(1)).to_bytes()], true);
            fixture.handle(Input::Packet { from: address(1), bytes: &claim });
            let out = fixture.handle(Input::Operation(Operation::Join {
                id: 0,
                to: address(1),
                cause: agent_swim::JoinCause::Configured,
            }));
            fixture.dial = out.dials[0].id;
            fixture
        }

        fn handle(&mut self, input: Input<'_>) -> Output {
            let mut out = Output::default();
            let summary = InputSummary::of(&input);
            self.instance.handle(self.now, input, &mut out);
            self.checker.check_step(ME, self.now, "node-0", &self.instance, summary, &out);
            out
        }

        fn time_out(&mut self) {
            let reason = "i/o timeout".to_owned();
            self.handle(Input::DialFailed { dial: self.dial, reason, refused: false });
        }

        /// Suspects incarnation 1 until the timeout.
        fn fail_by_suspicion(&mut self) {
            let accusation = Accusation { incarnation: 1, node: "node-1", from: "node-2" };
            let bytes = pack(&[Message::Suspect(accusation).to_bytes()], true);
            self.handle(Input::Packet { from: address(2), bytes: &bytes });
            self.now = self.now + Duration::from_secs(60);
            self.handle(Input::Wake);
            assert_eq!(self.instance.view("node-1").map(|view| view.status), Some(MemberStatus::Failed));
        }
    }

    fn claim(incarnation: u32) -> Alive<'static> {
        Alive { incarnation, node: "node-1", address: address(1), meta: &[], versions: VERSIONS }
    }

    fn answer() -> Vec<u8> {
        stream::push_pull(false, [(claim(2), State::Alive)].into_iter(), &[])
    }

    #[test]
    fn response_after_a_timeout_is_ignored() {
        let mut fixture = Fixture::new();
        fixture.time_out();
        let dial = fixture.dial;
        let bytes = answer();
        fixture.handle(Input::DialAnswered { dial, bytes: &bytes });
        fixture.fail_by_suspicion();
        assert_eq!(fixture.checker.violation, None);
    }

    #[test]
    fn response_on_an_open_stream_counts() {
        let mut fixture = Fixture::new();
        let bytes = answer();
        let summary = InputSummary::of(&Input::DialAnswered { dial: fixture.dial, bytes: &bytes });
        // Only the checker sees the response; the node is told that the dial has failed.
        let mut out = Output::default();
        let deaf = Input::DialFailed { dial: fixture.dial, reason: String::new(), refused: false };
        fixture.instance.handle(fixture.now, deaf, &mut out);
        fixture.checker.check_step(ME, fixture.now, "node-0", &fixture.instance, summary, &out);
        fixture.fail_by_suspicion();
        let violation = fixture.checker.violation.unwrap_or_default();
        assert!(violation.contains("a refuted suspicion killed"), "{violation:?}");
    }
}
