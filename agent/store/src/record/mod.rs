//! The records of the state: as they are registered (`…Fields`), and as they are stored, with their indexes.
//!
//! Commands contain the former, answers and snapshots the latter, all encoded by `agent_codec`. `command` and `query`
//! export them to other modules.

mod acl;
mod acl_hash;
mod address;
mod autopilot;
mod check;
mod health;
mod kv;
mod node;
mod prepared_query;
mod service;
mod session;

pub(super) use self::acl::spell;
pub use self::acl::{
    AclGrants, AclIdentity, AclLink, AclPolicy, AclPolicyFields, AclRole, AclRoleFields, AclRoleRow, AclToken,
    AclTokenFields, AclTokenRow, NodeIdentity, Secret, ServiceIdentity, upper_case_spelling,
};
pub use self::autopilot::{AutopilotEntry, AutopilotFields};
pub use self::check::{Check, CheckFields, CheckStatus};
pub use self::health::{InstanceHealth, NodeHealth};
pub use self::kv::KvEntry;
pub use self::node::{Node, NodeFields};
pub use self::prepared_query::{PreparedQuery, PreparedQueryFields, QueriedService, QueryTemplate};
pub use self::service::{Service, ServiceFields};
pub use self::session::{LOCK_DELAY_MAX, ServiceCheck, Session, SessionBehavior, SessionFields};
