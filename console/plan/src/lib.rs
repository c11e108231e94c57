//! Plans: lists of creations, changes and deletions, each with the index that it expects and the content before. Pure.
//!
//! [`Plan::between`] compares the current state with the wanted one, and [`Plan::summary`] describes the result.
//! The client applies a plan in [`transaction`]s and notes each in a [`journal::Journal`], which has the inverse.
//! [`document`] has the objects other than keys that a plan can write.

pub mod document;
pub mod journal;
pub mod object;
mod review;
pub mod summary;
#[cfg(test)]
mod tests;
pub mod transaction;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::object::{Content, Name, State, Stored};

/// The content that each object should have. `None` deletes it; an object that is not named stays as it is.
pub type Wanted = BTreeMap<Name, Option<Content>>;

/// Steps in the order of their application. No two concern the same object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    pub steps: Vec<Step>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub name: Name,
    /// The version of the object that the step expects to replace. `None` means that the object must not exist.
    pub before: Option<Stored>,
    /// The content that the step writes. `None` deletes the object.
    pub after: Option<Content>,
    /// Adjacent steps with the same group number belong in one transaction, like the creation and the deletion of a
    /// moved key.
    pub group: usize,
    /// The other objects that the step relies on and does not write, each with the index that it must still have.
    pub conditions: Vec<(Name, u64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    Delete,
    Change,
    Create,
}

impl Plan {
    /// The steps that lead from `current` to `wanted`. Objects are written before those that refer to them, and
    /// deleted after them.
    pub fn between(current: &State, mut wanted: Wanted) -> Self {
        let mut deletions: Vec<_> = wanted.extract_if(.., |_, after| after.is_none()).collect();
        deletions.sort_by_key(|(name, _)| Reverse(name.kind));
        Self::of_groups(current, wanted.into_iter().chain(deletions).map(|change| [change]))
    }

    /// Makes a plan from groups of wanted changes. Unlike [`Self::between`], it keeps the given order, and each group
    /// in one transaction. An object that is already as wanted is a condition of the later steps of its group.
    pub fn of_groups<G>(current: &State, groups: impl IntoIterator<Item = G>) -> Self
    where
        G: IntoIterator<Item = (Name, Option<Content>)>,
    {
        let groups = groups.into_iter();
        // A list that grows would take three times the memory of a large plan for a moment.
        let mut steps = Vec::with_capacity(groups.size_hint().0);
        for (group, changes) in groups.enumerate() {
            let mut conditions = Vec::new();
            for (name, after) in changes {
                let before = current.get(&name);
                if before.map(|stored| &stored.content) != after.as_ref() {
                    steps.push(Step { before: before.cloned(), name, after, group, conditions: conditions.clone() });
                } else if let Some(stored) = before {
                    conditions.push((name, stored.index));
                }
            }
        }
        Self { steps }
    }

    pub fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// Drops each group with an object that somebody has changed since, and returns the names of those objects.
    pub fn drop_outdated(&mut self, current: &State) -> Vec<Name> {
        let mut outdated = Vec::new();
        let mut valid = Vec::new();
        for group in groups(&self.steps) {
            let known = outdated.len();
            outdated.extend(group.iter().filter(|step| !step.is_expected(current)).map(|step| step.name.clone()));
            if outdated.len() == known {
                valid.extend_from_slice(group);
            }
        }
        self.steps = valid;
        outdated
    }
}

impl Step {
    pub fn action(&self) -> Action {
        match (&self.before, &self.after) {
            (_, None) => Action::Delete,
            (Some(_), Some(_)) => Action::Change,
            (None, Some(_)) => Action::Create,
        }
    }

    /// The index for check-and-set, which is 0 for an object that must not exist.
    pub fn expected_index(&self) -> u64 {
        self.before.as_ref().map_or(0, |stored| stored.index)
    }

    /// Whether `current` has the versions that the step expects.
    pub fn is_expected(&self, current: &State) -> bool {
        let index_of = |name| current.get(name).map(|stored| stored.index);
        let are_conditions_met = self.conditions.iter().all(|(name, index)| index_of(name) == Some(*index));
        are_conditions_met && index_of(&self.name) == self.before.as_ref().map(|stored| stored.index)
    }

    /// Whether `current` has the content that the step leaves.
    pub fn is_reached(&self, current: &State) -> bool {
        let content = current.get(&self.name).map(|stored| &stored.content);
        match &self.after {
            Some(Content::Recorded) => content.is_some() && !self.is_expected(current),
            after => content == after.as_ref(),
        }
    }
}

impl Action {
    pub fn sign(self) -> &'static str {
        match self {
            Self::Delete => "-",
            Self::Change => "~",
            Self::Create => "+",
        }
    }
}

fn groups(steps: &[Step]) -> impl Iterator<Item = &[Step]> {
    steps.chunk_by(|one, next| one.group == next.group)
}
