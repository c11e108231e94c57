//! The result of a rehearsal, as text and as JSON.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::Serialize;
use serde_json::{Value, json};
use shared_text::format::{clean, count, counted};

/// The most findings with the same ID that the text output prints. Those about what was not checked are all printed.
const PRINTED_MAX: usize = 10;
/// The most subjects that the text output names for one finding.
const SUBJECTS_MAX: usize = 5;
/// The estimated time that new servers need to find each other and elect a leader.
const ELECTION: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub struct Outcome {
    pub(crate) datacenter: String,
    pub(crate) snapshot_index: u64,
    pub(crate) snapshot_bytes: u64,
    pub(crate) servers: Versions,
    pub(crate) clients: Versions,
    pub(crate) compared: BTreeMap<Topic, Tally>,
    pub(crate) pause: Option<Pause>,
    pub(crate) duration: Duration,
    findings: Vec<Finding>,
}

/// The number of agents of each version.
pub(crate) type Versions = BTreeMap<String, u64>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Topic {
    Nodes,
    Services,
    Checks,
    Keys,
    Sessions,
    Queries,
    Operator,
    Acl,
    Permissions,
    Dns,
}

impl Topic {
    /// The name of the topic in the output. Scripts compare these words, so they must not change.
    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Nodes => "nodes",
            Self::Services => "services",
            Self::Checks => "checks",
            Self::Keys => "keys",
            Self::Sessions => "sessions",
            Self::Queries => "prepared-queries",
            Self::Operator => "operator",
            Self::Acl => "acl",
            Self::Permissions => "permissions",
            Self::Dns => "dns",
        }
    }
}

/// The results of the comparison for one topic. `queries` counts queries, and the other fields count rows.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Tally {
    pub queries: u64,
    pub same: u64,
    pub changed: u64,
    pub different: u64,
}

/// The estimated time without writes during a migration, by its parts.
#[derive(Debug)]
pub(crate) struct Pause {
    pub step_down: Duration,
    pub save: Duration,
    pub load: Duration,
}

impl Pause {
    fn total(&self) -> Duration {
        self.step_down + self.save + self.load + ELECTION
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Level {
    Blocker,
    Warning,
    NotChecked,
}

#[derive(Debug, Serialize)]
pub(crate) struct Finding {
    pub level: Level,
    pub id: &'static str,
    pub subjects: Vec<String>,
    pub evidence: String,
    pub fix: &'static str,
}

impl Finding {
    pub(crate) fn new(level: Level, id: &'static str, subject: &str, evidence: &str, fix: &'static str) -> Self {
        Self { level, id, subjects: vec![redact(subject)], evidence: redact(evidence), fix }
    }

    pub(crate) fn not_checked(subject: &str, reason: &str, fix: &'static str) -> Self {
        Self::new(Level::NotChecked, "not-checked", subject, reason, fix)
    }
}

impl Outcome {
    pub fn is_go(&self) -> bool {
        self.count(Level::Blocker) == 0
    }

    pub fn to_json(&self) -> Value {
        let compared: Value = self.compared.iter().map(|(topic, tally)| (topic.word(), json!(tally))).collect();
        let pause = self.pause.as_ref().map(|pause| {
            json!({
                "total_ms": pause.total().as_millis(),
                "step_down_ms": pause.step_down.as_millis(),
                "save_ms": pause.save.as_millis(),
                "load_ms": pause.load.as_millis(),
                "election_ms": ELECTION.as_millis(),
            })
        });
        json!({
            "verdict": self.verdict(),
            "datacenter": self.datacenter,
            "snapshot": {"index": self.snapshot_index, "bytes": self.snapshot_bytes},
            "servers": self.servers,
            "clients": self.clients,
            "compared": compared,
            "findings": self.findings,
            "expected_pause": pause,
            "duration_ms": self.duration.as_millis(),
        })
    }

    /// Adds findings, and keeps them sorted by level and ID. Findings with the same evidence are merged.
    pub(crate) fn add(&mut self, findings: impl IntoIterator<Item = Finding>) {
        for finding in findings {
            let is_alike = |known: &&mut Finding| known.id == finding.id && known.evidence == finding.evidence;
            if let Some(known) = self.findings.iter_mut().find(is_alike) {
                known.subjects.retain(|subject| !finding.subjects.contains(subject));
                known.subjects.extend(finding.subjects);
            } else {
                let at = self.findings.partition_point(|known| (known.level, known.id) <= (finding.level, finding.id));
                self.findings.insert(at, finding);
            }
        }
    }

    fn verdict(&self) -> &'static str {
        if self.is_go() { "go" } else { "no go" }
    }

    fn count(&self, level: Level) -> usize {
        self.findings.iter().filter(|finding| finding.level == level).count()
    }

    fn write_findings(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for alike in self.findings.chunk_by(|a, b| a.id == b.id && a.fix == b.fix) {
            let Finding { level, id, fix, .. } = &alike[0];
            let head = match level {
                Level::Blocker => format!("blocker      {id}: "),
                Level::Warning => format!("warning      {id}: "),
                Level::NotChecked => "not checked  ".to_owned(),
            };
            let printed = if *level == Level::NotChecked { alike.len() } else { PRINTED_MAX };
            for Finding { subjects, evidence, .. } in alike.iter().take(printed) {
                write!(f, "{head}{}", subjects[..subjects.len().min(SUBJECTS_MAX)].join(", "))?;
                if subjects.len() > SUBJECTS_MAX {
                    write!(f, " and {} more", subjects.len() - SUBJECTS_MAX)?;
                }
                writeln!(f, "\n             {evidence}")?;
            }
            if alike.len() > printed {
                writeln!(f, "             {} more of this kind: --json lists them", alike.len() - printed)?;
            }
            if !fix.is_empty() {
                writeln!(f, "             fix: {fix}")?;
            }
            writeln!(f)?;
        }
        Ok(())
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = |duration: Duration| format!("{:.1} s", duration.as_secs_f64());
        writeln!(f, "datacenter   {}", clean(&self.datacenter))?;
        for (role, versions) in [("servers", &self.servers), ("clients", &self.clients)] {
            let each: Vec<_> =
                versions.iter().map(|(version, n)| format!("{} of {}", count(*n), clean(version))).collect();
            writeln!(f, "{role}      {}", if each.is_empty() { "none".to_owned() } else { each.join(", ") })?;
        }
        if let Some(pause) = &self.pause {
            writeln!(f, "snapshot     {} bytes at index {}", count(self.snapshot_bytes), self.snapshot_index)?;
            writeln!(f, "pause        about {} without writes, plus your commands", seconds(pause.total()))?;
            let [step_down, save, load, election] = [pause.step_down, pause.save, pause.load, ELECTION].map(seconds);
            writeln!(f, "             step down {step_down}, save {save}, load {load}, election {election}")?;
            writeln!(f, "\ncompared          queries  same rows  changed since  different")?;
        }
        for (topic, tally) in &self.compared {
            let [queries, same, changed, different] =
                [tally.queries, tally.same, tally.changed, tally.different].map(count);
            writeln!(f, "{:16} {queries:>8} {same:>10} {changed:>14} {different:>10}", topic.word())?;
        }
        writeln!(f)?;
        self.write_findings(f)?;
        let blockers = counted(self.count(Level::Blocker), "blocker");
        let warnings = counted(self.count(Level::Warning), "warning");
        let not_checked = self.count(Level::NotChecked);
        writeln!(
            f,
            "{}: {blockers}, {warnings}, {not_checked} not checked; took {}",
            self.verdict(),
            seconds(self.duration)
        )
    }
}

/// Escapes control characters, and cuts each UUID to its first group: that of a prepared query grants access, and
/// one in a name may be a token.
pub(crate) fn redact(text: &str) -> String {
    const UUID: &str = "00000000-0000-0000-0000-000000000000";
    const SHOWN: usize = 8;
    let fits = |(byte, pattern): (&u8, u8)| if pattern == b'-' { *byte == b'-' } else { byte.is_ascii_hexdigit() };
    let mut text = clean(text).into_owned();
    while let Some(at) = text.as_bytes().windows(UUID.len()).position(|it| it.iter().zip(UUID.bytes()).all(fits)) {
        text.replace_range(at + SHOWN..at + UUID.len(), "...");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_blocker_is_a_no_go_and_it_comes_first() {
        let mut outcome = Outcome::default();
        let warning = |subject| Finding::new(Level::Warning, "w", subject, "why", "how");
        outcome.add([Finding::not_checked("DNS", "closed", ""), warning("a"), warning("b"), warning("b")]);
        assert!(outcome.to_string().ends_with("\ngo: 0 blockers, 1 warning, 1 not checked; took 0.0 s\n"));
        outcome.add([Finding::new(Level::Blocker, "x", "ü/6f1d2a9e-0000-4000-8000-00000000c0de/z", "\x1b[2J", "")]);
        let json = outcome.to_json();
        assert_eq!(json["verdict"], "no go");
        assert_eq!(json["findings"][0]["subjects"], json!(["ü/6f1d2a9e.../z"]));
        assert_eq!(json["findings"][1]["subjects"], json!(["a", "b"]));
        assert!(!outcome.to_string().contains('\x1b'));
    }
}
