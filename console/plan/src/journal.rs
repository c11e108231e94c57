//! The progress of a plan: the steps that are applied, in doubt, and still to come.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::object::{State, Stored};
use crate::{Plan, Step};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Journal {
    plan: Arc<Plan>,
    /// The inverse of the interrupted plan that this one continues.
    earlier: Plan,
    /// The inverse of each applied step, in the order of the plan.
    inverses: Vec<Step>,
    /// The number of steps after the applied ones that were sent without a response.
    in_doubt: usize,
    transactions: usize,
}

impl Journal {
    pub fn new(plan: Arc<Plan>) -> Self {
        Self { plan, ..Self::default() }
    }

    /// The journal for a plan that finishes this interrupted one. Its inverse undoes both plans.
    #[must_use]
    pub fn continued(&self, plan: Arc<Plan>) -> Self {
        Self { plan, earlier: self.inverse(), ..Self::default() }
    }

    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    pub fn total(&self) -> usize {
        self.plan.steps.len()
    }

    pub fn done(&self) -> usize {
        self.inverses.len()
    }

    /// The number of applied transactions.
    pub fn transactions(&self) -> usize {
        self.transactions
    }

    /// The steps that are not known to be applied.
    pub fn rest(&self) -> &[Step] {
        &self.plan.steps[self.done()..]
    }

    /// The steps of a transaction with an unknown outcome. They are the first of [`Self::rest`].
    pub fn in_doubt(&self) -> &[Step] {
        &self.rest()[..self.in_doubt]
    }

    /// Whether any step is applied, or may be.
    pub fn has_effect(&self) -> bool {
        self.done() + self.in_doubt > 0
    }

    /// Notes that the next `count` steps were sent without a response.
    pub fn doubt(&mut self, count: usize) {
        self.in_doubt = count.min(self.rest().len());
    }

    /// Notes that the next `count` steps are applied. `written` has the versions that they left, or later ones.
    pub fn confirm(&mut self, count: usize, written: &State) {
        let steps = || self.rest().iter().take(count);
        // A transaction gives the same index to all objects that it writes, so an object with a higher index was
        // written by somebody else.
        let reached = steps().filter(|step| step.is_reached(written));
        let index = reached.filter_map(|step| written.get(&step.name)).map(|stored| stored.index).min();
        let inverses: Vec<Step> = steps().map(|step| inverse(step, written, index)).collect();
        self.inverses.extend(inverses);
        self.in_doubt = 0;
        self.transactions += 1;
    }

    /// Decides from a later read of its objects whether the transaction in doubt was applied.
    ///
    /// A transaction is atomic, so it was not applied if any version that it would have replaced still exists.
    /// Otherwise it counts as applied if more objects have the new content than the old, since another writer may have
    /// changed some.
    pub fn settle(&mut self, current: &State) -> bool {
        let steps = self.in_doubt();
        let is_disproved = steps.iter().any(|step| step.before.is_some() && step.is_expected(current));
        let untouched = steps.iter().filter(|step| step.is_expected(current)).count();
        let reached = steps.iter().filter(|step| step.is_reached(current)).count();
        let is_applied = !is_disproved && reached > untouched;
        if is_applied {
            self.confirm(self.in_doubt, current);
        }
        self.in_doubt = 0;
        is_applied
    }

    /// The plan that takes back the applied steps. It expects the versions that they left.
    pub fn inverse(&self) -> Plan {
        let mut steps: Vec<Step> = self.inverses.iter().rev().cloned().collect();
        // If both this plan and the earlier one have changed an object, only this plan's change is undone.
        let names: BTreeSet<_> = self.inverses.iter().map(|step| &step.name).collect();
        let earlier = self.earlier.steps.iter().filter(|step| !names.contains(&step.name));
        let first_group = steps.iter().map(|step| step.group + 1).max().unwrap_or(0);
        steps.extend(earlier.map(|step| Step { group: first_group + step.group, ..step.clone() }));
        Plan { steps }
    }
}

fn inverse(step: &Step, written: &State, index: Option<u64>) -> Step {
    let left = step.after.as_ref().map(|content| match written.get(&step.name) {
        Some(stored) if step.is_reached(written) && Some(stored.index) == index => stored.clone(),
        // Somebody else has already replaced the version that this step wrote. No version has the index `u64::MAX`, so
        // an undo sees a conflict.
        _ => Stored::new(content.clone(), u64::MAX),
    });
    let after = step.before.as_ref().map(|stored| stored.content.clone());
    Step { name: step.name.clone(), before: left, after, group: step.group, conditions: Vec::new() }
}
