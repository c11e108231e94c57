//! The progress of a plan: the steps that are applied, in doubt, and still to come.

use std::sync::Arc;

use crate::object::{State, Stored};
use crate::{Plan, Step};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Journal {
    plan: Arc<Plan>,
    /// The inverse of each applied step, in the order of the plan.
    inverses: Vec<Step>,
    /// The number of steps after the applied ones that were sent without a response.
    in_doubt: usize,
}

impl Journal {
    pub fn new(plan: Arc<Plan>) -> Self {
        Self { plan, inverses: Vec::new(), in_doubt: 0 }
    }

    pub fn total(&self) -> usize {
        self.plan.steps.len()
    }

    pub fn done(&self) -> usize {
        self.inverses.len()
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

    /// Notes that the next `count` steps are applied. `written` has the versions that they left.
    pub fn confirm(&mut self, count: usize, written: &State) {
        let inverses: Vec<Step> = self.rest().iter().take(count).map(|step| inverse(step, written)).collect();
        self.inverses.extend(inverses);
        self.in_doubt = 0;
    }

    /// Decides from a later read of its objects whether the transaction in doubt was applied.
    ///
    /// A transaction is atomic, so one version that it would have replaced proves that it was not.
    pub fn settle(&mut self, current: &State) -> bool {
        let steps = self.in_doubt();
        let is_disproved = steps.iter().any(|step| step.before.is_some() && step.is_expected(current));
        let is_applied = !is_disproved && steps.iter().any(|step| step.is_reached(current));
        self.confirm(if is_applied { self.in_doubt } else { 0 }, current);
        is_applied
    }

    /// The plan that takes back the applied steps. It expects the versions that they left.
    pub fn inverse(&self) -> Plan {
        Plan { steps: self.inverses.iter().rev().cloned().collect() }
    }
}

fn inverse(step: &Step, written: &State) -> Step {
    let left = step.after.as_ref().map(|content| match written.get(&step.name) {
        Some(stored) if stored.content == *content => stored.clone(),
        // Somebody has replaced the version already. No version has this index, so the inverse is outdated.
        _ => Stored::new(content.clone(), u64::MAX),
    });
    let after = step.before.as_ref().map(|stored| stored.content.clone());
    Step { name: step.name.clone(), before: left, after, group: step.group }
}
