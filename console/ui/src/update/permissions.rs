//! Keeps the header's `rw` or `ro` in step with the permissions of the token.

use crate::connection::AgentId;
use crate::model::Model;
use crate::msg::Effect;

/// The policies of a token can change.
const PERIOD_US: u64 = 60_000_000;

/// The request that is due. Only a screen needs it.
pub fn request(model: &mut Model) -> Option<Effect> {
    let now = model.now;
    let is_due = model.cluster.agent()?.authorized_at.is_none_or(|at| now.micros_since(at) >= PERIOD_US);
    if !is_due || model.setup.read_only || !model.cluster.is_live() || !model.cluster.members.known {
        return None;
    }
    let agent = model.cluster.active;
    model.cluster.agent_mut(agent)?.authorized_at = Some(now);
    model.cluster.has_access_control().then(|| Effect::Authorize { agent, node: model.cluster.agent_node().to_owned() })
}

pub(super) fn authorized(model: &mut Model, agent: AgentId, can_write: bool) -> bool {
    model.cluster.agent_mut(agent).is_some_and(|agent| agent.can_write.replace(can_write) != Some(can_write))
}
