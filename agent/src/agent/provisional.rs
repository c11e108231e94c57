//! Marks the cluster of a `bootstrap` server as *provisional* while it may have been formed by mistake.
//!
//! A server whose join addresses are silent cannot tell its first start from a return after a wipe, and must elect
//! itself in the first case. Until they answer or it holds data, the clients of other clusters stay away from it, and it
//! starts over if a cluster appears at those addresses.

use std::collections::BTreeSet;
use std::time::Duration;

use agent_config::Config;
use agent_gossip::Gossip;
use agent_raft::Raft;
use agent_runtime::tasks::Tasks;
use agent_store::command::{ANONYMOUS_TOKEN, MANAGEMENT_POLICY, READ_ONLY_POLICY, Secret};
use agent_store::{SERF_HEALTH, Store};
use tokio_util::sync::CancellationToken;

/// Each review visits all nodes, so it does not follow each write.
const REVIEW_INTERVAL: Duration = Duration::from_millis(250);

/// Sets the mark, and removes it when `all_answered` is cancelled or the server has something to lose.
pub(super) async fn mark(config: &Config, raft: &Raft, lan: &Gossip, all_answered: CancellationToken, tasks: &Tasks) {
    let management_secret = management_secret(config);
    if config.dev || !config.looks_for_cluster() || has_something_to_lose(raft, lan, &management_secret) {
        return;
    }
    lan.set_provisional(true).await;
    let raft = raft.clone();
    let lan = lan.clone();
    let end = tasks.token();
    let until_settled = async move {
        let until_used = async {
            let mut state = raft.state();
            while !has_something_to_lose(&raft, &lan, &management_secret) && state.changed().await.is_ok() {
                tokio::time::sleep(REVIEW_INTERVAL).await;
            }
        };
        all_answered.run_until_cancelled(until_used).await;
        lan.set_provisional(false).await;
    };
    tasks.spawn("provisional cluster", async move {
        end.run_until_cancelled(until_settled).await;
    });
}

/// Whether the cluster has another server, or records that neither the configuration nor anti-entropy brings back.
pub(super) fn has_something_to_lose(raft: &Raft, lan: &Gossip, management_secret: &Secret) -> bool {
    let store = raft.store();
    let has_other_servers = raft.state().borrow().peers.len() > 1;
    let has_records = store.key_count() > 0 || !store.sessions().is_empty() || !store.prepared_queries().is_empty();
    let was_restored = store.restore_index() > 0;
    has_other_servers
        || has_records
        || was_restored
        || has_own_acls(&store, management_secret)
        || has_external_nodes(&store, lan)
}

pub(super) fn management_secret(config: &Config) -> Secret {
    config.acl.tokens.master.as_str().into()
}

/// Leaves out the policies and tokens that every first leader creates.
fn has_own_acls(store: &Store, management_secret: &Secret) -> bool {
    let has_policies =
        store.acl_policies().iter().any(|it| ![MANAGEMENT_POLICY, READ_ONLY_POLICY].contains(&it.fields.id));
    let has_tokens = store.acl_tokens(None, None).iter().any(|row| {
        let token = &row.token.fields;
        token.accessor != ANONYMOUS_TOKEN && token.secret != *management_secret
    });
    has_policies || has_tokens || !store.acl_roles(None).is_empty() || !store.auth_methods().is_empty()
}

/// The node of an agent lacks its gossip check just after its registration, and its member just after a start.
fn has_external_nodes(store: &Store, lan: &Gossip) -> bool {
    let members = lan.members().borrow().clone();
    let names: BTreeSet<&str> = members.iter().map(|member| member.name.as_str()).collect();
    store.node_dump().iter().any(|row| {
        let has_gossip_check = row.checks.iter().any(|check| check.fields.id == SERF_HEALTH);
        !has_gossip_check && !names.contains(&*row.node.fields.name)
    })
}
