//! Asks agents whether they run now. Gossip lists a server as alive for up to half a minute after its end, which is no
//! reason to refuse its successor; and it lists a client that is cut off as failed, which is no reason to take its node.
//!
//! Each agent gets a ping over TCP. A Quorate agent puts its tags into the ack, so a successor with the same name and
//! address does not answer for its predecessor.
//!
//! A server that this agent lists is also pinged over UDP, for firewalls that pass only UDP. An unlisted server would
//! send the gossip of its own pool with the ack. An ack over UDP has no tags, so a server whose name and address are
//! listed for a member of another cluster, such as its successor, is not pinged over UDP either.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use shared_events::Source;
use shared_time::Moment;

use super::cluster::Server;
use super::codec::{Message, Ping, PingSource};
use super::deadlines::Timer;
use super::identity::Standing;
use super::member::{to_meta, to_tags};
use super::name::Name;
use super::packet::pack;
use super::push_pull::DialPurpose;
use super::{Output, Packet, StreamId, Swim};

/// How long a check waits for answers: more than two round trips of the slowest link that Raft supports.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(1_500);
/// How long a check waits for the UDP ack after a refused connection, since a firewall rejects a connection sooner than
/// the ack arrives.
const UDP_GRACE: Duration = Duration::from_millis(100);
/// The most liveness checks that run at the same time. Beyond that, a join that needs such a check fails.
const CHECKS_MAX: usize = 16;
/// The most agents in one check: far more than two clusters have servers.
const AGENTS_MAX: usize = 64;

/// An agent that a check asks.
#[derive(Debug)]
pub(super) enum Asked {
    Server(Server),
    /// A failed member with this client's name or node ID.
    Claimant(Name, SocketAddr),
}

/// The input that is handled when a check ends.
#[derive(Debug)]
pub(super) enum Deferred {
    StreamRequest {
        stream: StreamId,
        from: SocketAddr,
        bytes: Vec<u8>,
    },
    DialResponse {
        purpose: DialPurpose,
        bytes: Vec<u8>,
    },
    /// No input is deferred.
    Review,
}

/// The result of a check.
#[derive(Debug, Default)]
pub(super) struct Liveness {
    pub(super) running: Vec<Server>,
    pub(super) gone: Vec<Server>,
    /// The servers in `gone` that have given no sign at all. They may only be out of reach.
    pub(super) silent: Vec<Server>,
    /// The reports of the running servers.
    pub(super) standings: BTreeMap<SocketAddr, Standing>,
    pub(super) running_claimants: Vec<SocketAddr>,
}

impl Liveness {
    /// False for a server that the check has not asked.
    pub(super) fn shows_no_leader_at(&self, server: &Server) -> bool {
        self.gone.contains(server) || self.standings.get(&server.address).is_some_and(|it| !it.has_leader)
    }
}

/// The end of a ping over TCP.
#[derive(Clone, Copy, Debug)]
pub(super) enum PingResponse<'a> {
    /// An ack with its payload, which is empty from Consul.
    Ack(&'a [u8]),
    /// An agent with another name has answered.
    OtherAgent,
    Refused,
    None,
}

/// The running checks, by a sequence number.
#[derive(Debug, Default)]
pub(super) struct LivenessChecks(BTreeMap<u32, Check>);

#[derive(Debug)]
struct Check {
    pings: Vec<AgentPing>,
    deferred: Deferred,
}

#[derive(Debug)]
struct AgentPing {
    asked: Asked,
    seq: u32,
    udp: UdpPing,
    tcp: TcpPing,
    standing: Standing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UdpPing {
    NotSent,
    Pending,
    Acked,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TcpPing {
    Pending,
    Failed,
    Refused,
    Acked,
    /// The agent at this address has another name, or is no server of the listed cluster any more.
    Replaced,
}

impl AgentPing {
    fn is_answered(&self) -> bool {
        match self.tcp {
            TcpPing::Acked => true,
            TcpPing::Replaced => false,
            TcpPing::Pending | TcpPing::Failed | TcpPing::Refused => self.udp == UdpPing::Acked,
        }
    }
}

impl LivenessChecks {
    pub(super) fn has_review(&self) -> bool {
        self.0.values().any(|check| matches!(check.deferred, Deferred::Review))
    }

    pub(super) fn on_udp_ack(&mut self, seq: u32) {
        // An ack counts only if a UDP ping is pending. Each process counts its sequence numbers from 1, so a late ack
        // for the previous process at this address can have the same number.
        if let Some((_, ping)) = self.ping(seq)
            && ping.udp == UdpPing::Pending
        {
            ping.udp = UdpPing::Acked;
        }
    }

    /// The ping with this sequence number, and the number of its check.
    fn ping(&mut self, seq: u32) -> Option<(u32, &mut AgentPing)> {
        self.0.iter_mut().find_map(|(id, check)| Some((*id, check.pings.iter_mut().find(|ping| ping.seq == seq)?)))
    }
}

impl Swim {
    /// Whether a check of these agents has something to ask, and is within the limits.
    pub(super) fn may_check_liveness(&mut self, agents: &[Asked]) -> bool {
        if agents.is_empty() {
            return false;
        }
        let is_within_limits = self.liveness_checks.0.len() < CHECKS_MAX && agents.len() <= AGENTS_MAX;
        self.counters.refused += u64::from(!is_within_limits);
        is_within_limits
    }

    pub(super) fn check_liveness(&mut self, now: Moment, agents: Vec<Asked>, deferred: Deferred, out: &mut Output) {
        let id = self.next_seq();
        let pings = agents.into_iter().map(|asked| self.ping_agent(asked, out)).collect();
        self.liveness_checks.0.insert(id, Check { pings, deferred });
        self.deadlines.arm(Timer::LivenessCheck(id), now + ANSWER_TIMEOUT);
    }

    fn ping_agent(&mut self, asked: Asked, out: &mut Output) -> AgentPing {
        let (node, to, udp) = match &asked {
            Asked::Server(it) if self.is_listed_in_its_cluster(it) => (&it.name, it.address, UdpPing::Pending),
            Asked::Server(Server { name, address, .. }) | Asked::Claimant(name, address) => {
                (name, *address, UdpPing::NotSent)
            }
        };
        let seq = self.next_seq();
        let source = Some(PingSource { address: self.config.address, node: &self.me });
        let ping = Message::Ping(Ping { seq, node, source }).to_bytes();
        if udp == UdpPing::Pending {
            out.packets.push(Packet { to, bytes: pack(std::slice::from_ref(&ping), false) });
        }
        let is_dialed = self.dial(to, ping, ANSWER_TIMEOUT, DialPurpose::LivenessCheck { seq }, out);
        AgentPing {
            asked,
            seq,
            udp,
            tcp: if is_dialed { TcpPing::Pending } else { TcpPing::Failed },
            standing: Standing::default(),
        }
    }

    /// The payload of this agent's ack to a ping over TCP.
    pub(super) fn liveness_answer(&self) -> Vec<u8> {
        let mut tags = self.config.tags.clone();
        tags.extend(self.standing.to_tags());
        to_meta(&tags)
    }

    pub(super) fn on_liveness_response(&mut self, now: Moment, seq: u32, response: PingResponse<'_>, out: &mut Output) {
        let tags = if let PingResponse::Ack(meta) = response { to_tags(meta) } else { BTreeMap::new() };
        let announced = self.cluster_of(&tags);
        let Some((id, ping)) = self.liveness_checks.ping(seq) else { return };
        ping.standing = Standing::from_tags(&tags);
        let is_in_other_cluster = matches!(&ping.asked, Asked::Server(it) if announced.as_ref() != Some(&it.cluster));
        ping.tcp = match response {
            PingResponse::Ack([]) => TcpPing::Acked,
            PingResponse::Ack(_) if !is_in_other_cluster => TcpPing::Acked,
            PingResponse::Ack(_) | PingResponse::OtherAgent => TcpPing::Replaced,
            PingResponse::Refused => TcpPing::Refused,
            PingResponse::None => TcpPing::Failed,
        };
        let Some(check) = self.liveness_checks.0.get(&id) else { return };
        let has = |outcome| check.pings.iter().any(|ping| ping.tcp == outcome);
        // The check ends early only if no ping is pending. A client that lists none of its servers yet waits the whole
        // time, so that its other joins can find one.
        if has(TcpPing::Pending) || self.choice.expects_servers {
            return;
        }
        if has(TcpPing::Failed) || has(TcpPing::Refused) {
            self.deadlines.arm(Timer::LivenessCheck(id), now + UDP_GRACE);
        } else {
            self.finish_liveness_check(now, id, out);
        }
    }

    pub(super) fn finish_liveness_check(&mut self, now: Moment, id: u32, out: &mut Output) {
        self.deadlines.disarm(&Timer::LivenessCheck(id));
        let Some(Check { pings, deferred }) = self.liveness_checks.0.remove(&id) else { return };
        let mut liveness = Liveness::default();
        for ping in pings {
            let is_answered = ping.is_answered();
            match ping.asked {
                Asked::Claimant(_, address) => liveness.running_claimants.extend(is_answered.then_some(address)),
                Asked::Server(server) if is_answered => {
                    liveness.standings.insert(server.address, ping.standing);
                    liveness.running.push(server);
                }
                Asked::Server(server) => {
                    let is_silent = matches!(ping.tcp, TcpPing::Pending | TcpPing::Failed);
                    liveness.silent.extend(is_silent.then(|| server.clone()));
                    liveness.gone.push(server);
                }
            }
        }
        self.source = Source::PushPull;
        if !liveness.running.is_empty() || !liveness.gone.is_empty() {
            self.judge_strangers(now, &liveness, out);
        }
        match deferred {
            Deferred::StreamRequest { stream, from, bytes } => {
                self.on_stream_request(now, stream, from, &bytes, Some(&liveness), out);
            }
            Deferred::DialResponse { purpose, bytes } => {
                self.on_push_pull_response(now, purpose, &bytes, Some(&liveness), out);
            }
            Deferred::Review => {}
        }
        self.source = Source::Own;
    }
}
