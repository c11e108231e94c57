//! The faults that the agent still has. `cases` demands that each example keeps failing, so a mended fault must be
//! removed here. Pure.

use std::collections::BTreeSet;

use crate::judge::Failure;
use crate::judge::Kind::{self, LostService, LostWrite, NoRecovery, StaleRead};

/// A situation that a step has brought about, and in which a known fault can show.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Circumstance {
    ClonedClient,
    DevAgent,
    CopyOfOnlyServer,
    SecondBootstrapServer,
    WipedBootstrapServer,
    /// A server is wiped after another one, without a recovery in between.
    SecondWipe,
    OneOfTwoRetired,
    LeftOutOfPeers,
}

pub(crate) struct KnownFault {
    pub name: &'static str,
    circumstance: Circumstance,
    kinds: &'static [Kind],
    /// A part of the failure's text.
    symptom: &'static str,
    /// Sequences that show the fault. A rare race has none, since any change of the agent would make it pass.
    pub examples: &'static [&'static str],
}

pub(crate) const KNOWN_FAULTS: &[KnownFault] = &[
    KnownFault {
        name: "a second client claims a node",
        circumstance: Circumstance::ClonedClient,
        kinds: &[LostService],
        symptom: "",
        examples: &[
            "form s1 c1; clone c1 x1 same-name; wait 3; kill x1",
            "form s1 c1; clone c1 x1 same-id; wait 3; kill x1",
        ],
    },
    KnownFault {
        name: "a -dev agent is trusted in an outage",
        circumstance: Circumstance::DevAgent,
        kinds: &[LostWrite, StaleRead, LostService, NoRecovery],
        symptom: "",
        examples: &[
            "form s1 c1; kill s1; dev x1 c1; wait 6; start s1",
            "form s1 s2 s3 c1; kill s1 s2 s3; dev x1 c1; wait 6; start s1 s2 s3",
            "form s1 c1; kill s1; dev x1 c1; wait 0.5; start s1; wait 20; kill x1",
        ],
    },
    KnownFault {
        name: "a copy of the only server takes its clients in an outage",
        circumstance: Circumstance::CopyOfOnlyServer,
        kinds: &[LostWrite, StaleRead, NoRecovery],
        symptom: "",
        examples: &[
            "form s1 c1; image s1; copy s1 x1; start x1; kill s1; wait 0.2",
            "form s1 c1; image s1; copy s1 x1; peers x1; start x1; kill s1; wait 3",
        ],
    },
    KnownFault {
        name: "two servers with bootstrap_expect=1 do not overlap",
        circumstance: Circumstance::SecondBootstrapServer,
        kinds: &[NoRecovery],
        symptom: "names no member as leader",
        examples: &["form s1 c1; add s2"],
    },
    KnownFault {
        name: "a wiped bootstrap server is trusted",
        circumstance: Circumstance::WipedBootstrapServer,
        kinds: &[LostWrite, StaleRead, LostService, NoRecovery],
        symptom: "",
        examples: &[
            "form s1 s2 s3 c1 bootstrap; kill s1 s2 s3; wipe s1; start s1; wait 8; start s2 s3",
            "form s1 s2 s3 c1 bootstrap no-join; power-cut s1 s2 s3 c1; wipe s1; start s1 c1; wait 8",
        ],
    },
    KnownFault {
        name: "servers that are wiped in turn lose their votes",
        circumstance: Circumstance::SecondWipe,
        kinds: &[NoRecovery],
        symptom: "names no member as leader",
        examples: &["form s1 s2 s3 c1 fixed-ids; stop s1; wipe s1; start s1; catch-up s1; wait 2; \
                     stop s2; wipe s2; start s2; catch-up s2; wait 2; stop s3; wipe s3; start s3"],
    },
    KnownFault {
        name: "a follower without a quorum logs no advice",
        circumstance: Circumstance::OneOfTwoRetired,
        kinds: &[NoRecovery],
        symptom: "names no member as leader",
        examples: &["form s1 s2 c1 bootstrap; retire s1"],
    },
    KnownFault {
        name: "a server that peers.json left out is added again while it wins an election",
        circumstance: Circumstance::LeftOutOfPeers,
        kinds: &[NoRecovery],
        symptom: "their Raft logs have diverged",
        examples: &[],
    },
];

/// Returns the name of a known fault that may have caused a failure.
pub(crate) fn explain(failure: &Failure, circumstances: &BTreeSet<Circumstance>) -> Option<&'static str> {
    let fits = |fault: &&KnownFault| fault.kinds.contains(&failure.kind) && failure.text.contains(fault.symptom);
    KNOWN_FAULTS.iter().filter(fits).find(|fault| circumstances.contains(&fault.circumstance)).map(|fault| fault.name)
}
