//! The autopilot configuration.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use shared_api::operator::AutopilotConfiguration;
use shared_go::duration;

/// Consul's `autopilot` settings. The last three are stored for clients and have no effect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AutopilotFields {
    pub cleanup_dead_servers: bool,
    pub last_contact_threshold: Duration,
    pub max_trailing_logs: u64,
    pub min_quorum: u64,
    pub server_stabilization_time: Duration,
    pub redundancy_zone_tag: String,
    pub disable_upgrade_migration: bool,
    pub upgrade_version_tag: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AutopilotEntry {
    pub fields: AutopilotFields,
    pub create_index: u64,
    pub modify_index: u64,
}

impl From<&AutopilotEntry> for AutopilotConfiguration {
    fn from(entry: &AutopilotEntry) -> Self {
        let fields = &entry.fields;
        Self {
            cleanup_dead_servers: fields.cleanup_dead_servers,
            last_contact_threshold: duration::format(fields.last_contact_threshold),
            max_trailing_logs: fields.max_trailing_logs,
            min_quorum: fields.min_quorum,
            server_stabilization_time: duration::format(fields.server_stabilization_time),
            redundancy_zone_tag: fields.redundancy_zone_tag.clone(),
            disable_upgrade_migration: fields.disable_upgrade_migration,
            upgrade_version_tag: fields.upgrade_version_tag.clone(),
            create_index: entry.create_index,
            modify_index: entry.modify_index,
        }
    }
}

impl From<AutopilotConfiguration> for AutopilotEntry {
    fn from(config: AutopilotConfiguration) -> Self {
        let fields = AutopilotFields {
            cleanup_dead_servers: config.cleanup_dead_servers,
            last_contact_threshold: duration::parse(&config.last_contact_threshold).unwrap_or_default(),
            max_trailing_logs: config.max_trailing_logs,
            min_quorum: config.min_quorum,
            server_stabilization_time: duration::parse(&config.server_stabilization_time).unwrap_or_default(),
            redundancy_zone_tag: config.redundancy_zone_tag,
            disable_upgrade_migration: config.disable_upgrade_migration,
            upgrade_version_tag: config.upgrade_version_tag,
        };
        Self { fields, create_index: config.create_index, modify_index: config.modify_index }
    }
}
