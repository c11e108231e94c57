//! The faults that the agent still has. `cases` demands that each example keeps failing, so a mended fault must be
//! removed here. Pure.

use crate::steps::{Step, Steps};
use crate::trial::Trial;

pub(crate) struct KnownFault {
    pub name: &'static str,
    /// Whether a sequence and its verdict have the circumstances of the fault.
    applies: fn(&Steps, &str) -> bool,
    /// Each kind of failure that the fault causes, with a sequence that shows it. A rare race has no example, since any
    /// change of the agent would make it pass.
    pub examples: &'static [(&'static str, &'static str)],
}

pub(crate) const KNOWN_FAULTS: &[KnownFault] = &[
    KnownFault {
        name: "a second client claims a node",
        applies: |steps, _| steps.has("clone"),
        examples: &[
            ("LostService", "form s1 c1; clone c1 x1 same-name; wait 3; kill x1"),
            ("LostService", "form s1 c1; clone c1 x1 same-id; wait 3; kill x1"),
        ],
    },
    KnownFault {
        name: "a -dev agent is trusted in an outage",
        applies: |steps, _| steps.has("dev"),
        examples: &[
            ("LostWrite", "form s1 c1; kill s1; dev x1 c1; wait 6; start s1"),
            ("NoRecovery", "form s1 c1; kill s1; dev x1 c1; wait 0.5; start s1; wait 20; kill x1"),
        ],
    },
    KnownFault {
        name: "a copy of the only server takes its clients in an outage",
        applies: |steps, _| steps.has("copy") && steps.founders() == 1,
        examples: &[
            ("LostWrite", "form s1 c1; image s1; copy s1 x1; start x1; kill s1; wait 0.2"),
            ("NoRecovery", "form s1 c1; image s1; copy s1 x1; peers x1; start x1; kill s1; wait 3"),
        ],
    },
    KnownFault {
        name: "two servers with bootstrap_expect=1 do not overlap",
        applies: |steps, _| steps.has("add") && steps.founders() == 1 && !steps.has("bootstrap"),
        examples: &[("NoRecovery", "form s1 c1; add s2")],
    },
    KnownFault {
        name: "a wiped bootstrap server is trusted",
        applies: |steps, _| steps.has("bootstrap") && steps.has("wipe"),
        examples: &[
            ("LostWrite", "form s1 s2 c1 bootstrap; kill s1 s2; wipe s1; start s1; wait 8; start s2"),
            ("NoRecovery", "form s1 s2 c1 bootstrap no-join; power-cut s1 s2 c1; wipe s1; start s1 c1; wait 8"),
        ],
    },
    KnownFault {
        name: "servers that are wiped in turn lose their votes",
        applies: |steps, _| steps.has("catch-up") && steps.count(|step| step.verb == "wipe") > 1,
        examples: &[(
            "NoRecovery",
            "form s1 s2 s3 c1 fixed-ids; stop s1; wipe s1; start s1; catch-up s1; wait 2; \
             stop s2; wipe s2; start s2; catch-up s2; wait 2; stop s3; wipe s3; start s3",
        )],
    },
    KnownFault {
        name: "a follower without a quorum logs no advice",
        applies: |steps, _| steps.has("retire") && steps.founders() == 2,
        examples: &[("NoRecovery", "form s1 s2 c1 bootstrap; retire s1")],
    },
    KnownFault {
        name: "a server that peers.json left out is added again while it wins an election",
        applies: |steps, verdict| steps.has("peers") && verdict.contains("their Raft logs have diverged"),
        examples: &[],
    },
];

/// Returns the name of a known fault that may have caused the failure of this run.
pub(crate) fn explain(trial: &Trial) -> Option<&'static str> {
    let causes = |fault: &&KnownFault| {
        let has_kind = fault.examples.is_empty() || fault.examples.iter().any(|(kind, _)| *kind == trial.kind());
        has_kind && (fault.applies)(&trial.steps, trial.verdict())
    };
    KNOWN_FAULTS.iter().find(causes).map(|fault| fault.name)
}

impl Steps {
    /// Whether a step has this verb, or this word after its verb.
    fn has(&self, word: &str) -> bool {
        self.count(|step| step.verb == word || step.has(word)) > 0
    }

    fn count(&self, counts: impl Fn(&Step) -> bool) -> usize {
        self.0.iter().filter(|step| counts(step)).count()
    }

    /// Returns the number of servers that form the primary datacenter.
    fn founders(&self) -> usize {
        self.0[0].hosts().iter().filter(|host| host.starts_with('s')).count()
    }
}
