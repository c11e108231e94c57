//! Selects the agent in use: the preferred one, or, after it failed, the first other agent that answers.
//! Shared by the connectors of all agents.

use std::sync::Arc;

use console_ui::messages::connection::AgentId;
use tokio::sync::watch;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Selection {
    /// The agent that the operator has chosen, or else the one that was last in use.
    preferred: AgentId,
    /// The agent that is connected and in use, if there is one.
    active: Option<AgentId>,
    /// Whether the preferred agent has failed, so that any agent may be used.
    is_failing_over: bool,
}

impl Selection {
    /// Whether this agent should be connected.
    pub(crate) fn wants(&self, agent: AgentId) -> bool {
        match self.active {
            Some(active) => active == agent,
            None => self.is_failing_over || self.preferred == agent,
        }
    }
}

/// Shared handle to the [`Selection`]; clones refer to the same one.
#[derive(Clone, Debug)]
pub(crate) struct ActiveAgent {
    sender: Arc<watch::Sender<Selection>>,
    receiver: watch::Receiver<Selection>,
}

impl ActiveAgent {
    pub(crate) fn new() -> Self {
        let (sender, receiver) = watch::channel(Selection::default());
        Self { sender: Arc::new(sender), receiver }
    }

    pub(crate) fn wants(&self, agent: AgentId) -> bool {
        self.receiver.borrow().wants(agent)
    }

    pub(crate) async fn wait_until(&mut self, holds: impl Fn(&Selection) -> bool) {
        // The wait cannot fail, because `self` owns the sender of the channel.
        let _ = self.receiver.wait_for(|selection| holds(selection)).await;
    }

    /// Makes this agent the active one, unless another one is.
    pub(crate) fn activate(&self, agent: AgentId) -> bool {
        self.sender.send_if_modified(|selection| {
            let is_free = selection.wants(agent);
            if is_free {
                *selection = Selection { preferred: agent, active: Some(agent), is_failing_over: false };
            }
            is_free
        })
    }

    /// Records that this agent is unreachable. If it was the preferred one, any other agent may replace it.
    pub(crate) fn failed(&self, agent: AgentId) {
        self.sender.send_modify(|selection| {
            if selection.active == Some(agent) {
                selection.active = None;
            }
            selection.is_failing_over |= selection.preferred == agent;
        });
    }

    /// Makes this agent the preferred one, so that the console switches to it.
    pub(crate) fn prefer(&self, agent: AgentId) {
        self.sender.send_replace(Selection { preferred: agent, active: None, is_failing_over: false });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: AgentId = AgentId(0);
    const B: AgentId = AgentId(1);

    #[track_caller]
    fn check(agent: &ActiveAgent, expected: [bool; 2]) {
        assert_eq!([agent.wants(A), agent.wants(B)], expected);
    }

    #[test]
    fn first_agent_that_answers_replaces_a_failed_one() {
        let agent = ActiveAgent::new();
        check(&agent, [true, false]);
        agent.failed(A);
        check(&agent, [true, true]);
        assert!(agent.activate(B));
        check(&agent, [false, true]);
        assert!(!agent.activate(A));
        agent.failed(B);
        check(&agent, [true, true]);
    }

    #[test]
    fn preferred_agent_replaces_the_active_one() {
        let agent = ActiveAgent::new();
        assert!(agent.activate(A));
        agent.failed(B);
        check(&agent, [true, false]);
        agent.prefer(B);
        check(&agent, [false, true]);
        agent.failed(B);
        assert!(agent.activate(A));
        check(&agent, [true, false]);
    }
}
