//! One instance of `swim`, optionally with an injected bug, to test the invariant checker.
//!
//! A bug alters the input, the output or the reported members, so that `swim` has no code for it.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use agent_swim::codec::{Alive, Message};
use agent_swim::packet::{PACKET_BYTES_MAX, pack, unpack};
use agent_swim::{Input, Notice, Output, Packet, Swim};
use shared_events::{MemberEvent, MemberStatus};
use shared_time::Moment;

/// A mistake that an implementation could make.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InjectedBug {
    /// Alive messages from suspects are dropped.
    IgnoresRefutations,
    /// Alive messages are accepted whatever their incarnation.
    TakesOlderClaims,
    /// A late alive message makes a member that left alive again.
    RevivesTheLeft,
    /// Refutes suspicions in the name of the suspect.
    RefutesForOthers,
    /// Repeats packets without a transmit limit.
    TellsForEver,
    /// Sends packets above the size limit.
    FillsTooFull,
    /// Ignores unknown members.
    LearnsNobody,
    /// Asks to be woken again and again for nothing.
    WakesForNothing,
}

/// A member as the instance lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemberView {
    pub(crate) incarnation: u32,
    pub(crate) status: MemberStatus,
    pub(crate) address: SocketAddr,
    /// When the member last became alive, suspect or dead.
    pub(crate) state_changed: Moment,
}

pub(crate) struct Instance {
    pub(crate) swim: Swim,
    bug: Option<InjectedBug>,
    /// Members that a bug lists wrongly.
    overrides: BTreeMap<String, MemberView>,
    repeated_packets: Vec<Packet>,
    now: Moment,
}

impl Instance {
    pub(crate) fn new(swim: Swim, bug: Option<InjectedBug>) -> Self {
        Self { swim, bug, overrides: BTreeMap::new(), repeated_packets: Vec::new(), now: Moment::default() }
    }

    pub(crate) fn handle(&mut self, now: Moment, input: Input<'_>, out: &mut Output) {
        self.now = now;
        match self.bug {
            None => self.swim.handle(now, input, out),
            Some(bug) => self.handle_with_bug(bug, now, input, out),
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        let next = self.swim.next_deadline();
        if self.bug == Some(InjectedBug::WakesForNothing) && next.is_some() { Some(self.now) } else { next }
    }

    pub(crate) fn view(&self, name: &str) -> Option<MemberView> {
        if let Some(view) = self.overrides.get(name) {
            return Some(*view);
        }
        self.swim.member(name).map(|member| MemberView {
            incarnation: member.incarnation,
            status: member.shown_status(),
            address: member.address,
            state_changed: member.state_changed,
        })
    }

    fn handle_with_bug(&mut self, bug: InjectedBug, now: Moment, input: Input<'_>, out: &mut Output) {
        match input {
            Input::Packet { from, bytes } => {
                let mut parts = Vec::new();
                let _ = unpack(bytes, &mut |bare| parts.push(bare.to_vec()));
                parts.retain(|part| Message::read(part).is_ok_and(|message| self.accepts(bug, &message, out)));
                if !parts.is_empty() {
                    self.swim.handle(now, Input::Packet { from, bytes: &pack(&parts, true) }, out);
                }
            }
            Input::DialAnswered { dial, .. } if bug == InjectedBug::LearnsNobody => {
                let reason = "not listened to".to_owned();
                self.swim.handle(now, Input::DialFailed { dial, reason, refused: false }, out);
            }
            input => self.swim.handle(now, input, out),
        }
        self.alter_output(bug, out);
    }

    /// Applies the bug to an incoming message. Returns false if the message is to be dropped.
    fn accepts(&mut self, bug: InjectedBug, message: &Message<'_>, out: &mut Output) -> bool {
        match (bug, message) {
            (InjectedBug::IgnoresRefutations, Message::Alive(alive)) => {
                self.swim.member(alive.node).is_none_or(|member| member.shown_status() != MemberStatus::Suspect)
            }
            (InjectedBug::LearnsNobody, Message::Alive(alive)) => self.swim.member(alive.node).is_some(),
            (InjectedBug::TakesOlderClaims, Message::Alive(alive)) => {
                self.override_view(alive, |view| alive.incarnation < view.incarnation);
                true
            }
            (InjectedBug::RevivesTheLeft, Message::Alive(alive)) => {
                self.override_view(alive, |view| view.status == MemberStatus::Left);
                true
            }
            (InjectedBug::RefutesForOthers, Message::Suspect(accusation)) => {
                if let Some(member) = self.swim.member(accusation.node) {
                    let alive = Alive {
                        incarnation: member.incarnation + 1,
                        node: accusation.node,
                        address: member.address,
                        meta: &member.meta,
                        versions: member.versions,
                    };
                    let bytes = pack(&[Message::Alive(alive).to_bytes()], true);
                    let others = self.swim.members().map(|other| other.address);
                    out.packets.extend(others.map(|to| Packet { to, bytes: bytes.clone() }));
                }
                true
            }
            _ => true,
        }
    }

    /// Lists the member as the message says, if `condition` holds.
    fn override_view(&mut self, alive: &Alive<'_>, condition: impl Fn(&MemberView) -> bool) {
        if let Some(view) = self.view(alive.node).filter(condition) {
            let view = MemberView { incarnation: alive.incarnation, status: MemberStatus::Alive, ..view };
            self.overrides.insert(alive.node.to_owned(), view);
        }
    }

    fn alter_output(&mut self, bug: InjectedBug, out: &mut Output) {
        for notice in &out.notices {
            if let Notice::Member(MemberEvent::Rejoined(report) | MemberEvent::Failed(report)) = notice {
                self.overrides.remove(&report.state.name);
            }
        }
        match bug {
            InjectedBug::TellsForEver => {
                self.repeated_packets.extend(out.packets.iter().cloned());
                self.repeated_packets.truncate(8);
                out.packets.extend(self.repeated_packets.iter().cloned());
            }
            InjectedBug::FillsTooFull => {
                out.packets.iter_mut().for_each(|packet| packet.bytes.resize(PACKET_BYTES_MAX + 1, 0))
            }
            _ => {}
        }
    }
}
