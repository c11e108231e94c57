//! One folder for each subject, and the table of all kinds of objects.
//!
//! In a folder, `kind` has the definitions, `actions` the changes and `view` the drawing. The data are in `cluster`.

pub mod access;
pub mod actions;
pub mod answer;
pub mod batch;
pub mod catalog;
pub mod changes;
pub mod checks;
pub mod compare;
pub mod datacenter;
pub mod doctor;
pub mod elections;
pub mod events;
pub mod instances;
pub mod keys;
pub mod members;
pub mod metrics;
pub mod network;
pub mod object;
pub mod overview;
pub mod raft;
pub mod services;
pub(crate) mod target;

use crate::model::kind::ObjectKind;

/// All kinds of objects. Those of one screen are in tab order.
pub(crate) static KINDS: &[&ObjectKind] = &[
    &raft::kind::SERVERS,
    &overview::kind::ATTENTION,
    &overview::kind::RECENT_EVENTS,
    &members::kind::MEMBERS,
    &raft::kind::REPLICATION,
    &elections::kind::ELECTIONS,
    &services::kind::SERVICES,
    &instances::kind::INSTANCES,
    &checks::kind::CHECKS,
    &events::kind::EVENTS,
    &events::node_log::NODE_LOG,
    &changes::kind::CHANGES,
    &network::kind::SUSPICIONS,
    &network::kind::ROUND_TRIPS,
    &compare::kind::COMPARE,
    &doctor::kind::FINDINGS,
    &keys::kind::KEYS,
    &keys::kind::VALUE,
    &keys::versions::kind::VERSIONS,
    &keys::restore::kind::DIFF,
    &keys::backup::kind::BACKUP,
    &keys::restore::kind::BACKUP_DIFF,
    &metrics::kind::METRICS,
    &access::sessions::SESSIONS,
    &access::tokens::TOKENS,
    &access::policies::POLICIES,
    &access::auth_methods::AUTH_METHODS,
    &access::roles::ROLES,
    &access::binding_rules::BINDING_RULES,
    &access::locks::LOCKS,
    &catalog::nodes::CATALOG_NODES,
    &catalog::all_instances::ALL_INSTANCES,
    &catalog::queries::QUERIES,
    &catalog::intentions::INTENTIONS,
    &catalog::config_entries::CONFIG_ENTRIES,
    &answer::kind::ANSWER,
];
