//! The records of the state, and those of its snapshot.

use std::time::Duration;

use bytes::Bytes;
use uuid::Uuid;

use super::Texts;
use super::packed::{CheckFields, KvEntry, ServiceFields};

frozen! {
    pub(crate) struct NodeFields {
        name: String, id: String, address: String, datacenter: String, tagged_addresses: Texts, meta: Texts,
    }
    pub(crate) struct Node { fields: NodeFields, create_index: u64, modify_index: u64 }
    pub(crate) struct Service { node: String, fields: ServiceFields, create_index: u64, modify_index: u64 }
    pub(crate) enum CheckStatus { Passing, Warning, Critical }
    pub(crate) struct Check {
        node: String, fields: CheckFields, service_name: String, service_tags: Vec<String>,
        create_index: u64, modify_index: u64,
    }

    pub(crate) struct AutopilotFields {
        cleanup_dead_servers: bool, last_contact_threshold: Duration, max_trailing_logs: u64, min_quorum: u64,
        server_stabilization_time: Duration, redundancy_zone_tag: String, disable_upgrade_migration: bool,
        upgrade_version_tag: String,
    }
    pub(crate) struct AutopilotEntry { fields: AutopilotFields, create_index: u64, modify_index: u64 }

    pub(crate) struct SessionFields {
        id: Uuid, name: String, node: String, lock_delay: Duration, behavior: SessionBehavior, ttl: String,
        node_checks: Option<Vec<String>>, service_checks: Option<Vec<ServiceCheck>>, checks: Option<Vec<String>>,
    }
    #[serde(rename_all = "PascalCase")]
    struct ServiceCheck { #[serde(rename = "ID")] id: String, namespace: String }
    enum SessionBehavior { Release, Delete }
    pub(crate) struct Session { fields: SessionFields, create_index: u64, modify_index: u64 }

    pub(crate) struct PreparedQueryFields {
        id: Uuid, name: String, session: Option<Uuid>, token: String, template: QueryTemplate,
        service: QueriedService, dns_ttl: String,
    }
    #[serde(rename_all = "PascalCase")]
    struct QueryTemplate { #[serde(rename = "Type")] kind: String, regexp: String, remove_empty_tags: bool }
    #[serde(rename_all = "PascalCase")]
    struct QueriedService {
        service: String, failover: Failover, only_passing: bool,
        #[serde(rename = "IgnoreCheckIDs")] ignore_check_ids: Option<Vec<String>>, near: String,
        tags: Option<Vec<String>>, node_meta: Option<Texts>, service_meta: Option<Texts>, connect: bool,
    }
    /// The failover of a prepared query. In the positional format it has the same bytes as two fields directly in
    /// `QueriedService`.
    #[serde(rename_all = "PascalCase")]
    struct Failover { nearest_n: i64, datacenters: Option<Vec<String>> }
    pub(crate) struct PreparedQuery { fields: PreparedQueryFields, create_index: u64, modify_index: u64 }

    pub(crate) struct AclPolicyFields {
        id: Uuid, name: String, description: String, rules: String, datacenters: Vec<String>,
    }
    pub(crate) struct AclPolicy { fields: AclPolicyFields, create_index: u64, modify_index: u64 }
    struct AclGrants {
        policies: Vec<Uuid>, service_identities: Vec<ServiceIdentity>, node_identities: Vec<NodeIdentity>,
    }
    #[serde(rename_all = "PascalCase")]
    pub(crate) struct ServiceIdentity { service_name: String, #[serde(default)] datacenters: Vec<String> }
    #[serde(rename_all = "PascalCase")]
    pub(crate) struct NodeIdentity { node_name: String, datacenter: String }
    struct AclRoleFields { id: Uuid, name: String, description: String, grants: AclGrants }
    pub(crate) struct AclRole { fields: AclRoleFields, create_index: u64, modify_index: u64 }
    struct AclTokenFields {
        accessor: Uuid, secret: String, description: String, grants: AclGrants, roles: Vec<Uuid>, is_local: bool,
        create_time: i64, expires_at: Option<i64>,
    }
    pub(crate) struct AclToken { fields: AclTokenFields, create_index: u64, modify_index: u64 }

    pub(crate) enum Record {
        Time(i64),
        Tables(TableIndexes),
        Node(Node, NodeIndexes),
        Service(Service),
        ServiceIndexes(String, ServiceIndexes),
        Check(Check),
        KvIndexes { index: u64, dropped_index: u64 },
        Kv(KvEntry),
        Tombstone { key: String, index: u64, at: i64 },
        End { records: u64 },
        Autopilot(AutopilotEntry),
        SessionIndex(u64),
        Session(Session),
        /// The session that holds the lock of an earlier key in the snapshot. This record exists only in the positional
        /// format.
        Lock { key: String, session: Uuid },
        LockDelay { key: String, until: i64 },
        PreparedQueryIndex(u64),
        PreparedQuery(PreparedQuery),
        Restored(Restored),
        Unused(u8, Bytes),
        Staged(Progress),
        AclIndexes { index: u64, bootstrap_index: u64 },
        AclPolicy(AclPolicy),
        AclRole(AclRole),
        AclToken(AclToken),
    }
    pub(crate) struct TableIndexes {
        nodes: u64, services: u64, catalog: u64, checks: u64, states: [u64; 3], node_removed: u64,
        service_removed: u64,
    }
    pub(crate) struct NodeIndexes { node: u64, checks: u64, health: u64 }
    pub(crate) struct ServiceIndexes { nodes: u64, checks: u64, health: u64 }
    pub(crate) struct Restored { id: Uuid, offset: u64, index: u64 }
    pub(crate) struct Progress { id: Uuid, pieces: u32, checksum: u32, at: i64 }
}
