//! The gossip tags of this agent: those of Consul, `impl` with the name and version of this program, `state` with
//! the newest format of the replicated state that a server reads, its ACL mode, and those that tell clusters
//! apart.

use std::collections::BTreeMap;

use agent_config::{API_VERSION, Config, VERSION};
use shared_events::consul_server::{ACL_MODE_TAG, CLUSTER_TAG, DEV_TAG};

use super::unset_acls;

/// The tags for the LAN pool, or for the WAN pool if `wan` is true.
pub(super) fn tags(config: &Config, node_id: uuid::Uuid, wan: bool) -> BTreeMap<String, String> {
    let mut tags = BTreeMap::from([
        ("dc", config.datacenter.clone()),
        ("id", node_id.to_string()),
        ("acls", u8::from(config.acl.enabled).to_string()),
        ("segment", String::new()),
        ("vsn", config.protocol.to_string()),
        ("vsn_min", "2".to_owned()),
        ("vsn_max", "3".to_owned()),
        ("build", format!("{API_VERSION}:")),
        ("impl", format!("quorate-{VERSION}")),
    ]);
    if config.server {
        tags.insert("role", "consul".to_owned());
        tags.insert("port", config.listen.rpc_advertise.port().to_string());
        tags.insert("raft_vsn", config.raft.protocol.to_string());
        // Consul's secondary datacenters use federation states, and intentions in config entries, only if their
        // primary's servers have these feature tags.
        tags.insert("ft_fs", "1".to_owned());
        tags.insert("ft_si", "1".to_owned());
        tags.insert("state", agent_store::FORMAT.to_string());
        tags.insert(CLUSTER_TAG, String::new());
        if !wan {
            tags.insert(ACL_MODE_TAG, unset_acls::mode(config).name().to_owned());
        }
        if config.dev {
            tags.insert(DEV_TAG, "1".to_owned());
        }
        if config.tls.rpc.cert_file.is_some() {
            tags.insert("use_tls", "1".to_owned());
        }
        if !wan && let Some(address) = config.listen.serf_wan_advertise {
            tags.insert("wan_join_port", address.port().to_string());
        }
        if wan && config.acl.enabled && config.primary_datacenter != config.datacenter {
            tags.insert(agent_backend::PRIMARY_TAG, config.primary_datacenter.clone());
        }
        if config.bootstrap {
            tags.insert("bootstrap", "1".to_owned());
        }
        if config.bootstrap_expect > 0 {
            tags.insert("expect", config.bootstrap_expect.to_string());
        }
    } else {
        tags.insert("role", "node".to_owned());
        if !config.advertise_reconnect_timeout.is_zero() {
            tags.insert(
                agent_swim::RECONNECT_TIMEOUT_TAG,
                shared_go::duration::format(config.advertise_reconnect_timeout),
            );
        }
    }
    tags.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

#[cfg(test)]
mod tests {
    use shared_events::consul_server::{ADDED_TAGS, ServerTags};

    use super::*;
    use crate::agent::dev_config;

    #[test]
    fn a_bootstrap_server_has_the_tags_of_consul() {
        let config = Config { server: true, bootstrap: true, ..dev_config() };
        let mut names: Vec<_> = tags(&config, uuid::Uuid::nil(), false).into_keys().collect();
        names.retain(|name| !ADDED_TAGS.contains(&name.as_str()));
        let consul = [
            "acls",
            "bootstrap",
            "build",
            "dc",
            "ft_fs",
            "ft_si",
            "id",
            "port",
            "raft_vsn",
            "role",
            "segment",
            "vsn",
            "vsn_max",
            "vsn_min",
            "wan_join_port",
        ];
        assert_eq!(names, consul);
    }

    #[test]
    fn a_server_is_recognised_by_its_tags() {
        let config = Config { server: true, bootstrap_expect: 3, ..dev_config() };
        for is_wan in [false, true] {
            let tags = tags(&config, uuid::Uuid::nil(), is_wan);
            let server = ServerTags::parse(&tags).expect("a server");
            assert_eq!((server.expect, server.version, server.is_quorate), (3, API_VERSION, true));
        }
    }

    #[test]
    fn a_client_has_no_server_tags() {
        let config = Config { server: false, ..dev_config() };
        let tags = tags(&config, uuid::Uuid::nil(), false);
        assert_eq!(tags["role"], "node");
        assert!(!tags.contains_key("port"));
    }
}
