//! The simulated nodes, a virtual clock, and a queue of events ordered by time.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use agent_swim::JoinCause;
use agent_swim::admission::AdmissionPolicy;
use agent_swim::codec::{Alive, State};
use agent_swim::identity::Membership;
use agent_swim::timing::Timing;
use agent_swim::{
    Config, DialId, Input, Notice, Operation, OperationId, Output, PushPullError, StreamId, Swim, VERSIONS, member,
    stream,
};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use shared_events::{MemberStatus, Pool};
use shared_time::Moment;

use super::injected_bug::{InjectedBug, Instance, MemberView};
use super::invariants::{InputSummary, InvariantChecker};
use super::network::{Network, NodeId, StreamOutcome};

const PORT: u16 = 8301;
/// Time until a host refuses a stream to a closed port.
const REFUSED_AFTER: Duration = Duration::from_millis(1);
/// Limit on the log that is printed with a failure.
const LOG_LINES: usize = 40;

#[derive(Debug)]
enum Event {
    Wake {
        id: NodeId,
        generation: u32,
    },
    Packet {
        to: NodeId,
        from: SocketAddr,
        bytes: Vec<u8>,
    },
    /// A message on a stream, with the dial that waits for the response.
    Request {
        to: NodeId,
        from: NodeId,
        generation: u32,
        dial: DialId,
        bytes: Vec<u8>,
    },
    DialAnswered {
        to: NodeId,
        generation: u32,
        dial: DialId,
        bytes: Vec<u8>,
    },
    DialFailed {
        to: NodeId,
        generation: u32,
        dial: DialId,
        reason: &'static str,
        refused: bool,
    },
}

impl Event {
    fn id(&self) -> NodeId {
        match self {
            Self::Wake { id, .. } => *id,
            Self::Packet { to, .. }
            | Self::Request { to, .. }
            | Self::DialAnswered { to, .. }
            | Self::DialFailed { to, .. } => *to,
        }
    }
}

struct ScheduledEvent {
    at: Moment,
    /// Events at the same time happen in the order in which they were created.
    number: u64,
    event: Event,
}

impl PartialEq for ScheduledEvent {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for ScheduledEvent {}

impl PartialOrd for ScheduledEvent {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Reversed, because [`BinaryHeap`] pops the greatest.
impl Ord for ScheduledEvent {
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.number).cmp(&(self.at, self.number))
    }
}

/// Whether a process is suspended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Suspension {
    #[default]
    Running,
    /// SIGSTOP: nothing runs, and events wait.
    Paused,
    /// Timers run, but all messages in and out wait: the anomaly in the Lifeguard paper.
    MessagesBlocked,
}

/// The settings that make a node a server or a client.
#[derive(Clone, Debug)]
pub(crate) struct Agent {
    pub(crate) name: String,
    pub(crate) tags: BTreeMap<String, String>,
    /// The agent's admission policy. `None` for Consul, which admits the servers of any cluster.
    pub(crate) policy: Option<AdmissionPolicy>,
    pub(crate) cluster_id: Option<String>,
}

/// The dial that waits for the response on a stream.
struct OpenStream {
    from: NodeId,
    generation: u32,
    dial: DialId,
}

#[derive(Default)]
struct Node {
    agent: Option<Agent>,
    open_streams: BTreeMap<StreamId, OpenStream>,
    /// The running process; `None` after it has ended.
    instance: Option<Instance>,
    /// Counts restarts, so that events for an earlier process do not reach a later one.
    generation: u32,
    name: String,
    /// Number of address changes.
    moves: u8,
    woken_at: Option<Moment>,
    suspension: Suspension,
    delayed_events: Vec<Event>,
    delayed_output: Vec<Output>,
    left: bool,
}

pub(crate) struct World {
    pub(crate) now: Moment,
    pub(crate) network: Network,
    pub(crate) checker: InvariantChecker,
    pub(crate) packets_sent: u64,
    pub(crate) bytes_sent: u64,
    pub(crate) steps: u64,
    /// The outcomes of operators' joins.
    pub(crate) joins: BTreeMap<OperationId, Result<(), PushPullError>>,
    /// Keeps the latest events as text.
    pub(crate) keeps_log: bool,
    log: VecDeque<String>,
    timing: Timing,
    bug: Option<InjectedBug>,
    nodes: Vec<Node>,
    events: BinaryHeap<ScheduledEvent>,
    last_event: u64,
    rng: SmallRng,
}

pub(crate) fn name(id: NodeId) -> String {
    format!("node-{id}")
}

impl World {
    /// A world in which no node runs.
    pub(crate) fn empty(members: usize, timing: Timing, seed: u64) -> Self {
        let node = |id| Node { name: name(id), ..Node::default() };
        Self {
            now: Moment::from_micros(1),
            network: Network::default(),
            checker: InvariantChecker::new(members),
            packets_sent: 0,
            bytes_sent: 0,
            steps: 0,
            joins: BTreeMap::new(),
            keeps_log: false,
            log: VecDeque::new(),
            timing,
            bug: None,
            nodes: (0..members).map(node).collect(),
            events: BinaryHeap::new(),
            last_event: 0,
            rng: SmallRng::seed_from_u64(seed),
        }
    }

    /// A world in which all nodes run, and none has joined another.
    pub(crate) fn new(members: usize, timing: Timing, seed: u64) -> Self {
        Self::with_bug(members, timing, seed, None)
    }

    pub(crate) fn with_bug(members: usize, timing: Timing, seed: u64, bug: Option<InjectedBug>) -> Self {
        let mut world = Self { bug, ..Self::empty(members, timing, seed) };
        (0..members).for_each(|id| world.start(id));
        world
    }

    /// The nodes up to `running` run and know each other. The rest has not started.
    pub(crate) fn converged(members: usize, running: usize, timing: Timing, seed: u64) -> Self {
        let mut world = Self::empty(members, timing, seed);
        let meta = member::to_meta(&tags());
        let names: Vec<String> = (0..running).map(name).collect();
        let known = names.iter().enumerate().map(|(id, node)| {
            let address = world.address(id);
            (Alive { incarnation: 1, node, address, meta: &meta, versions: VERSIONS }, State::Alive)
        });
        let state = stream::push_pull(false, known.collect::<Vec<_>>().into_iter(), &[]);
        let bytes = stream::decompress_message(state).expect("our own bytes");
        let mut out = Output::default();
        let mut first = Swim::new(world.config(0), world.now, seed, &mut out);
        first.handle(world.now, Input::StreamRequest { stream: 0, from: world.address(0), bytes: &bytes }, &mut out);
        for id in 0..running {
            let config = world.config(id);
            let seed = world.rng.next_u64();
            let swim = Swim::with_members_of(&first, config, world.now, seed);
            world.nodes[id].instance = Some(Instance::new(swim, None));
            world.nodes[id].generation = 1;
            world.schedule(id);
        }
        world.checker.reads_packets = false;
        world
    }

    fn config(&self, id: NodeId) -> Config {
        Config {
            pool: Pool::Lan,
            name: self.nodes[id].name.clone(),
            address: self.address(id),
            tags: self.nodes[id].agent.as_ref().map_or_else(tags, |agent| agent.tags.clone()),
            timing: self.timing.clone(),
            coordinates: true,
            encryption_bytes: 0,
        }
    }

    /// A node's current address. Its first byte counts the node's address changes.
    pub(crate) fn address(&self, id: NodeId) -> SocketAddr {
        let [_, high, middle, low] = u32::try_from(id).expect("few members").to_be_bytes();
        SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10 + self.nodes[id].moves, high, middle, low)), PORT)
    }

    /// The node that has this address now.
    fn node_at(&self, address: SocketAddr) -> Option<NodeId> {
        let IpAddr::V4(ip) = address.ip() else { return None };
        let [_, high, middle, low] = ip.octets();
        let id = usize::try_from(u32::from_be_bytes([0, high, middle, low])).ok()?;
        (id < self.nodes.len() && self.address(id) == address).then_some(id)
    }

    pub(crate) fn rng(&mut self) -> &mut SmallRng {
        &mut self.rng
    }

    pub(crate) fn size(&self) -> usize {
        self.nodes.len()
    }

    pub(crate) fn swim(&self, id: NodeId) -> Option<&Swim> {
        self.nodes[id].instance.as_ref().map(|instance| &instance.swim)
    }

    pub(crate) fn is_running(&self, id: NodeId) -> bool {
        let node = &self.nodes[id];
        node.instance.is_some() && node.suspension == Suspension::Running && !node.left
    }

    pub(crate) fn running(&self) -> Vec<NodeId> {
        (0..self.size()).filter(|id| self.is_running(*id)).collect()
    }

    pub(crate) fn log_line(&mut self, line: impl FnOnce() -> String) {
        if self.keeps_log {
            if self.log.len() == LOG_LINES {
                self.log.pop_front();
            }
            let line = format!("{:9.3} s  {}", self.now.micros() as f64 / 1e6, line());
            self.log.push_back(line);
        }
    }

    pub(crate) fn log(&self) -> impl Iterator<Item = &str> {
        self.log.iter().map(String::as_str)
    }

    /// Starts a process that knows no other.
    pub(crate) fn start(&mut self, id: NodeId) {
        let seed = self.rng.next_u64();
        let node = &mut self.nodes[id];
        *node = Node {
            name: std::mem::take(&mut node.name),
            agent: node.agent.take(),
            generation: node.generation + 1,
            moves: node.moves,
            ..Node::default()
        };
        let mut out = Output::default();
        let mut swim = Swim::new(self.config(id), self.now, seed, &mut out);
        if let Some(Agent { policy: Some(policy), cluster_id, .. }) = self.nodes[id].agent.clone() {
            swim.set_admission_policy(policy);
            let last = cluster_id.map(|cluster_id| Membership { cluster_id, ..Membership::default() });
            swim.start_identity(self.now, last, false, &mut out);
        }
        self.nodes[id].instance = Some(Instance::new(swim, self.bug));
        self.checker.forget_node(id);
        self.process_output(id, InputSummary::default(), out);
    }

    /// Starts a node as a server or client. The invariants do not apply to it, since an agent hides and replaces
    /// members.
    pub(crate) fn start_agent(&mut self, id: NodeId, agent: Agent) {
        self.nodes[id].name.clone_from(&agent.name);
        self.nodes[id].agent = Some(agent);
        self.start(id);
    }

    /// Gives a new address to a node that does not run.
    pub(crate) fn move_host(&mut self, id: NodeId) {
        self.nodes[id].moves = (self.nodes[id].moves + 1) % 64;
    }

    /// Ends a node's process, as SIGKILL does.
    pub(crate) fn kill(&mut self, id: NodeId) {
        let node = &mut self.nodes[id];
        node.instance = None;
        node.suspension = Suspension::Running;
        node.delayed_events.clear();
        node.delayed_output.clear();
    }

    pub(crate) fn pause(&mut self, id: NodeId) {
        self.nodes[id].suspension = Suspension::Paused;
    }

    pub(crate) fn block_messages(&mut self, id: NodeId) {
        self.nodes[id].suspension = Suspension::MessagesBlocked;
    }

    /// Resumes a node; all waiting messages are delivered at once.
    pub(crate) fn resume(&mut self, id: NodeId) {
        let node = &mut self.nodes[id];
        node.suspension = Suspension::Running;
        let delayed_events = std::mem::take(&mut node.delayed_events);
        let delayed_output = std::mem::take(&mut node.delayed_output);
        delayed_output.into_iter().for_each(|out| self.send(id, out));
        delayed_events.into_iter().for_each(|event| self.push(self.now, event));
    }

    pub(crate) fn join(&mut self, id: NodeId, to: NodeId) {
        let to = self.address(to);
        self.handle(id, Input::Operation(Operation::Join { id: 0, to, cause: JoinCause::Configured }));
    }

    /// Starts an operator's join, and returns the key of its outcome in `joins`.
    pub(crate) fn join_by_operator(&mut self, id: NodeId, to: NodeId) -> OperationId {
        let operation = self.steps + 1;
        let to = self.address(to);
        self.handle(id, Input::Operation(Operation::Join { id: operation, to, cause: JoinCause::Operator }));
        operation
    }

    pub(crate) fn leave(&mut self, id: NodeId) {
        self.handle(id, Input::Operation(Operation::Leave));
    }

    pub(crate) fn force_leave(&mut self, id: NodeId, name: &str, prune: bool) {
        self.handle(
            id,
            Input::Operation(Operation::ForceLeave { id: 0, name: name.to_owned(), prune, unresponsive: false }),
        );
    }

    /// Prunes a member that is still listed as alive, as an agent does after that member has ignored its ping.
    pub(crate) fn prune_unresponsive(&mut self, id: NodeId, name: &str) {
        let operation = Operation::ForceLeave { id: 0, name: name.to_owned(), prune: true, unresponsive: true };
        self.handle(id, Input::Operation(operation));
    }

    /// Runs the events up to this time. Stops early at a violation.
    pub(crate) fn run_until(&mut self, until: Moment) {
        while self.events.peek().is_some_and(|scheduled| scheduled.at <= until) && self.checker.violation.is_none() {
            let Some(scheduled) = self.events.pop() else { break };
            self.now = scheduled.at;
            self.deliver(scheduled.event);
        }
        self.now = until;
    }

    pub(crate) fn run(&mut self, span: Duration) {
        self.run_until(self.now + span);
    }

    /// Runs until `holds` returns true, checked every `step`. False after `limit`, or at a violation.
    pub(crate) fn run_while_not(
        &mut self,
        limit: Duration,
        step: Duration,
        mut holds: impl FnMut(&Self) -> bool,
    ) -> bool {
        let end = self.now + limit;
        while !holds(self) {
            if self.now >= end || self.checker.violation.is_some() {
                return false;
            }
            self.run(step);
        }
        true
    }

    /// Whether all running nodes list exactly the running nodes as alive.
    pub(crate) fn has_converged(&self) -> bool {
        let running = self.running();
        running.iter().all(|id| {
            let Some(swim) = self.swim(*id) else { return false };
            let mut alive = 0;
            for member in swim.members().filter(|member| member.shown_status() == MemberStatus::Alive) {
                if !self.node_at(member.address).is_some_and(|other| self.is_running(other)) {
                    return false;
                }
                alive += 1;
            }
            alive == running.len()
        })
    }

    pub(crate) fn view(&self, seen_by: NodeId, of: NodeId) -> Option<MemberView> {
        self.nodes[seen_by].instance.as_ref()?.view(&self.nodes[of].name)
    }

    pub(crate) fn status(&self, seen_by: NodeId, of: NodeId) -> Option<MemberStatus> {
        self.view(seen_by, of).map(|view| view.status)
    }

    fn push(&mut self, at: Moment, event: Event) {
        self.last_event += 1;
        self.events.push(ScheduledEvent { at, number: self.last_event, event });
    }

    fn deliver(&mut self, event: Event) {
        let id = event.id();
        let node = &mut self.nodes[id];
        let waits = match node.suspension {
            Suspension::Running => false,
            Suspension::Paused => true,
            Suspension::MessagesBlocked => {
                matches!(event, Event::Packet { .. } | Event::Request { .. } | Event::DialAnswered { .. })
            }
        };
        if waits {
            node.delayed_events.push(event);
            return;
        }
        let exists = node.instance.is_some();
        let generation = node.generation;
        match event {
            Event::Wake { generation: expected, .. } => {
                if exists && expected == generation && node.woken_at.is_some_and(|at| at <= self.now) {
                    node.woken_at = None;
                    self.handle(id, Input::Wake);
                }
            }
            Event::Packet { from, bytes, .. } => {
                if exists {
                    self.handle(id, Input::Packet { from, bytes: &bytes });
                }
            }
            Event::Request { from, generation: asker, dial, bytes, .. } => {
                if exists {
                    self.ask(id, from, asker, dial, &bytes);
                } else {
                    self.push(self.now + REFUSED_AFTER, stream_refused(from, asker, dial));
                }
            }
            Event::DialAnswered { generation: expected, dial, bytes, .. } => {
                if exists && expected == generation {
                    self.handle(id, Input::DialAnswered { dial, bytes: &bytes });
                }
            }
            Event::DialFailed { generation: expected, dial, reason, refused, .. } => {
                if exists && expected == generation {
                    self.handle(id, Input::DialFailed { dial, reason: reason.to_owned(), refused });
                }
            }
        }
    }

    /// Delivers a message on a stream. Its response may come with a later input.
    fn ask(&mut self, id: NodeId, from: NodeId, generation: u32, dial: DialId, bytes: &[u8]) {
        let plain = stream::decompress_message(bytes.to_vec()).expect("our own bytes");
        let stream = self.steps;
        self.nodes[id].open_streams.insert(stream, OpenStream { from, generation, dial });
        self.handle(id, Input::StreamRequest { stream, from: self.address(from), bytes: &plain });
    }

    fn respond(&mut self, id: NodeId, reply: agent_swim::Reply) {
        let Some(OpenStream { from, generation, dial }) = self.nodes[id].open_streams.remove(&reply.stream) else {
            return;
        };
        if reply.bytes.is_empty() {
            return;
        }
        let bytes = stream::decompress_message(reply.bytes).expect("our own bytes");
        match self.network.stream(id, from, &mut self.rng) {
            StreamOutcome::Delivered(after) => {
                self.push(self.now + after, Event::DialAnswered { to: from, generation, dial, bytes })
            }
            StreamOutcome::Reset(after) => self.push(self.now + after, stream_reset(from, generation, dial)),
            StreamOutcome::Lost => {}
        }
    }

    fn handle(&mut self, id: NodeId, input: Input<'_>) {
        let mut out = Output::default();
        let Some(instance) = &mut self.nodes[id].instance else { return };
        let summary = InputSummary::of(&input);
        instance.handle(self.now, input, &mut out);
        self.steps += 1;
        self.process_output(id, summary, out);
    }

    /// Checks and sends the output.
    fn process_output(&mut self, id: NodeId, summary: InputSummary, mut out: Output) {
        let node = &self.nodes[id];
        if let (Some(instance), None) = (&node.instance, &node.agent) {
            self.checker.check_step(id, self.now, &node.name, instance, summary, &out);
        }
        for notice in &out.notices {
            match notice {
                Notice::Member(event) => self.log_line(|| super::schedule::describe(id, event)),
                Notice::JoinEnded { id, outcome } => drop(self.joins.insert(*id, outcome.clone())),
                _ => {}
            }
        }
        let is_blocked = self.nodes[id].suspension == Suspension::MessagesBlocked;
        let has_left = out.notices.contains(&Notice::Left);
        let replies = std::mem::take(&mut out.replies);
        if is_blocked && !has_left {
            self.nodes[id].delayed_output.push(out);
        } else {
            self.send(id, out);
        }
        if has_left {
            self.kill(id);
            self.nodes[id].left = true;
        }
        self.schedule(id);
        replies.into_iter().for_each(|reply| self.respond(id, reply));
    }

    fn send(&mut self, id: NodeId, out: Output) {
        let generation = self.nodes[id].generation;
        let from = self.address(id);
        for packet in out.packets {
            self.packets_sent += 1;
            self.bytes_sent += packet.bytes.len() as u64;
            let Some(to) = self.node_at(packet.to) else { continue };
            let [first, second] = self.network.packet(id, to, &mut self.rng);
            if let Some(after) = second {
                self.push(self.now + after, Event::Packet { to, from, bytes: packet.bytes.clone() });
            }
            if let Some(after) = first {
                self.push(self.now + after, Event::Packet { to, from, bytes: packet.bytes });
            }
        }
        for dial in out.dials {
            let to = self.node_at(dial.to);
            if to.is_some_and(|to| self.network.firewalled.contains(&to)) {
                self.push(self.now + REFUSED_AFTER, stream_refused(id, generation, dial.id));
            } else if let Some(to) = to {
                let request = Event::Request { to, from: id, generation, dial: dial.id, bytes: dial.bytes };
                match self.network.stream(id, to, &mut self.rng) {
                    StreamOutcome::Delivered(after) => self.push(self.now + after, request),
                    StreamOutcome::Reset(after) => self.push(self.now + after, stream_reset(id, generation, dial.id)),
                    StreamOutcome::Lost => {}
                }
            }
            // The timeout of the dial is always scheduled. If a response arrives first, the node ignores the timeout.
            let late = Event::DialFailed { to: id, generation, dial: dial.id, reason: "i/o timeout", refused: false };
            self.push(self.now + dial.limit, late);
        }
    }

    fn schedule(&mut self, id: NodeId) {
        let node = &mut self.nodes[id];
        let Some(at) = node.instance.as_ref().and_then(Instance::next_deadline) else {
            node.woken_at = None;
            return;
        };
        let at = at.max(self.now);
        if node.woken_at.is_none_or(|woken| at < woken) {
            node.woken_at = Some(at);
            let generation = node.generation;
            self.push(at, Event::Wake { id, generation });
        }
    }
}

fn tags() -> BTreeMap<String, String> {
    BTreeMap::from([("role".to_owned(), "node".to_owned())])
}

fn stream_refused(to: NodeId, generation: u32, dial: DialId) -> Event {
    Event::DialFailed { to, generation, dial, reason: "connection refused", refused: true }
}

/// A stream that breaks before the response.
fn stream_reset(to: NodeId, generation: u32, dial: DialId) -> Event {
    Event::DialFailed { to, generation, dial, reason: "connection reset by peer", refused: false }
}
