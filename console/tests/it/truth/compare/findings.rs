//! The disagreements of a run, by kind and place.

use std::collections::BTreeMap;
use std::fmt;

const EXAMPLES_MAX: usize = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::truth) enum Kind {
    VerbFails,
    MissingRow,
    InventedRow,
    RowsLookAlike,
    WrongCell,
    WrongCount,
    WrongHistory,
    IncompleteAnswer,
    WrongExitCode,
    FilterMissesItsRow,
    FilterIsWrong,
    FiltersDiffer,
    MissingEvent,
    InventedEvent,
    WrongTime,
    WrongOrder,
    WrongAuthor,
    FalseStatement,
    MissingStatement,
    DeadLink,
    StalePage,
}

#[derive(Default)]
pub(in crate::truth) struct Findings {
    disagreements: BTreeMap<(Kind, String), Vec<String>>,
    /// The number of comparisons that agreed with the truth.
    pub(in crate::truth) agreed: usize,
    /// The number of answers that said that they do not know.
    pub(in crate::truth) unknown: usize,
}

impl Findings {
    pub(super) fn add(&mut self, kind: Kind, place: &dyn fmt::Display, example: String) {
        self.disagreements.entry((kind, place.to_string())).or_default().push(example);
    }

    pub(in crate::truth) fn expect(
        &mut self,
        holds: bool,
        kind: Kind,
        place: &dyn fmt::Display,
        example: impl Fn() -> String,
    ) {
        if holds {
            self.agreed += 1;
        } else {
            self.add(kind, place, example());
        }
    }

    pub(in crate::truth) fn count(&self, kind: Kind) -> usize {
        self.disagreements.iter().filter(|((known, _), _)| *known == kind).map(|(_, examples)| examples.len()).sum()
    }

    pub(in crate::truth) fn is_empty(&self) -> bool {
        self.disagreements.is_empty()
    }
}

impl fmt::Display for Findings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let wrong: usize = self.disagreements.values().map(Vec::len).sum();
        writeln!(f, "{} comparisons agree, {} answers are unknown, {wrong} disagree", self.agreed, self.unknown)?;
        for ((kind, place), examples) in &self.disagreements {
            writeln!(f, "  {kind:?} in {place}: {}", examples.len())?;
            examples.iter().take(EXAMPLES_MAX).try_for_each(|example| writeln!(f, "      {example}"))?;
        }
        Ok(())
    }
}
