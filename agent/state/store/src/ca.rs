//! The built-in CA. The leader makes keys and certificates; the state only keeps them.

use std::sync::Arc;

use shared_api::ca::Authority;

use super::Store;
use super::changes::{Changes, Topic};
use super::command::{CaCommand, Outcome};

impl Store {
    /// Returns the index of the built-in CA's last change, and the CA, which is `None` until it is first needed.
    pub fn authority(&self) -> (u64, Option<&Arc<Authority>>) {
        (self.ca.as_ref().map_or(0, |(index, _)| *index).max(self.index_min()), self.ca.as_ref().map(|(_, ca)| ca))
    }

    pub(super) fn apply_ca(&mut self, index: u64, command: CaCommand, changes: &mut Changes) -> Outcome {
        let CaCommand::Set { mut authority, index: expected } = command else { return Outcome::Done };
        let (present, old) = self.authority();
        if present != expected {
            return Outcome::Refused("the CA was changed meanwhile: retry the request".to_owned());
        }
        if old.is_none_or(|old| old.config != authority.config) {
            authority.config.create_index = old.map_or(index, |old| old.config.create_index);
            authority.config.modify_index = index;
        }
        for root in authority.roots.iter_mut().filter(|root| old.is_none_or(|old| !old.roots.contains(root))) {
            root.modify_index = index;
            if root.create_index == 0 {
                root.create_index = index;
            }
        }
        self.ca = Some((index, authority.into()));
        changes.touch(Topic::Ca);
        Outcome::Done
    }
}
