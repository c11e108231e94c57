//! Makes an agent whose configuration lacks `acl.enabled` enforce the ACLs of its cluster.
//!
//! A server that runs while its cluster bootstraps ACLs can neither stay open, since it now has the tokens, nor stop,
//! since the others may need its vote. Gossip can only make an agent stricter, until it restarts.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use agent_store::Store;
use shared_acl::DefaultPolicy;
use shared_events::MemberState;
use shared_events::consul_server::{AclMode, ConsulServer};
use tokio::sync::watch;

use crate::acl::resolver::{AccessControl, AccessSettings};
use crate::backend::Backend;

impl Backend {
    /// Enforces ACLs as soon as the cluster has them, with `settings` and the default policy of the servers among
    /// `members`.
    pub fn inherit_acls(&self, settings: AccessSettings, mut members: watch::Receiver<Arc<Vec<MemberState>>>) {
        if let Some(server) = self.local_server() {
            server.are_acls_unset.store(true, Ordering::Relaxed);
            let access = self.access().clone();
            let members = members.clone();
            server.observe(Arc::new(move |state, _| {
                if access.settings().is_none() && state.has_bootstrapped_acls() {
                    let members = Arc::clone(&members.borrow());
                    inherit(&access, settings, Some(state), &members);
                }
            }));
        }
        let backend = self.clone();
        let update = move |members: &mut watch::Receiver<Arc<Vec<MemberState>>>| {
            let members = Arc::clone(&members.borrow_and_update());
            let state = backend.local_server().map(|server| server.store()).filter(|state| !state.is_new());
            inherit(backend.access(), settings, state.as_deref(), &members);
        };
        update(&mut members);
        self.tasks().spawn_until_end("inherit ACLs", async move {
            while members.changed().await.is_ok() {
                update(&mut members);
            }
        });
    }
}

fn inherit(access: &AccessControl, settings: AccessSettings, state: Option<&Store>, members: &[MemberState]) {
    let servers = members.iter().filter_map(ConsulServer::from_member);
    let modes = servers.filter(|server| server.is_alive() && server.may_have_cluster()).map(|server| server.acl_mode());
    let modes: Vec<_> = modes.collect();
    // The absence of the servers that allow, as in their restart, is no reason to deny.
    if access.settings().is_some() && !modes.contains(&Some(AclMode::Deny)) {
        return;
    }
    let Some(default_policy) = policy(state.map(Store::has_bootstrapped_acls), &modes) else { return };
    if access.enforce(AccessSettings { default_policy, ..settings }) {
        let text = "the cluster has ACLs, so this agent enforces them, although its configuration lacks acl.enabled: \
                    give it the acl block of the other agents, and restart it";
        tracing::warn!(target: "agent.acl", ?default_policy, "{text}");
    }
}

/// The default policy to enforce, if any. `has_bootstrapped` is `None` on an agent without state, which goes by the
/// majority of the servers' `modes`.
fn policy(has_bootstrapped: Option<bool>, modes: &[Option<AclMode>]) -> Option<DefaultPolicy> {
    let count = |mode| modes.iter().filter(|it| **it == Some(mode)).count();
    let allowing = count(AclMode::Allow);
    let denying = count(AclMode::Deny);
    let has_acls = has_bootstrapped.unwrap_or(allowing + denying > modes.len() / 2);
    has_acls.then_some(if allowing > 0 && denying == 0 { DefaultPolicy::Allow } else { DefaultPolicy::Deny })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_or_else_most_servers_decide_and_deny_wins() {
        let [unset, off, allow, deny] = [AclMode::Unset, AclMode::Off, AclMode::Allow, AclMode::Deny].map(Some);
        for (has_bootstrapped, modes, expected) in [
            (Some(false), [deny, deny, unset], None),
            (Some(true), [allow, unset, unset], Some(DefaultPolicy::Allow)),
            (Some(true), [allow, deny, unset], Some(DefaultPolicy::Deny)),
            (Some(true), [None, off, unset], Some(DefaultPolicy::Deny)),
            (None, [deny, unset, unset], None),
            (None, [deny, off, None], None),
            (None, [deny, deny, unset], Some(DefaultPolicy::Deny)),
            (None, [allow, allow, allow], Some(DefaultPolicy::Allow)),
        ] {
            assert_eq!(policy(has_bootstrapped, &modes), expected, "{has_bootstrapped:?} {modes:?}");
        }
        assert_eq!(policy(None, &[]), None);
    }
}
