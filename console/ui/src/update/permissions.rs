//! Keeps the header's `rw` or `ro` in step with the permissions of the token.

use crate::messages::Effect;
use crate::messages::connection::AgentId;
use crate::model::Model;

/// How often the token's permissions are asked for again, since its policies can change.
const PERIOD_US: u64 = 60_000_000;

/// The request for the token's permissions, if one is due. Verbs without a screen never send it.
pub fn request(model: &mut Model) -> Option<Effect> {
    let now = model.cluster.now;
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
