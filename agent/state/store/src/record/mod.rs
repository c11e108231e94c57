//! The records of the state: as they are registered (`…Fields`), and as they are stored, with their indexes.
//!
//! Commands contain the former, answers and snapshots the latter, all encoded by `agent_codec`. `command` and `query`
//! export them to other modules.
//!
//! A record is validated and typed. Its file also has the one conversion to and from Consul's form in `shared_api`,
//! which serves the JSON API, filters, Consul's RPC and archives alike.

mod acl;
mod acl_conversion;
mod acl_hash;
mod address;
mod autopilot;
mod check;
mod filter_fields;
mod health;
mod invalid;
mod kv;
mod node;
mod prepared_query;
mod service;
mod session;

pub(super) use self::acl::spell;
pub use self::acl::{
    AclGrants, AclIdentity, AclLink, AclPolicy, AclPolicyFields, AclRole, AclRoleFields, AclRoleRow, AclToken,
    AclTokenFields, AclTokenRow, Secret, templated_rules, upper_case_spelling,
};
pub use self::autopilot::{AutopilotEntry, AutopilotFields};
pub use self::check::{Check, CheckFields, CheckStatus, CheckTiming};
pub use self::filter_fields::Joined;
pub use self::health::{InstanceHealth, NodeHealth};
pub use self::invalid::InvalidRecord;
pub use self::kv::KvEntry;
pub use self::node::{EmptyMaps, Node, NodeFields};
pub use self::prepared_query::{PreparedQuery, PreparedQueryFields};
pub use self::service::{Service, ServiceFields, WidePorts};
pub use self::session::{LOCK_DELAY_MAX, Session, SessionBehavior, SessionFields};
