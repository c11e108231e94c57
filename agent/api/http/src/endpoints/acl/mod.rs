//! `/v1/acl/…`: tokens, policies, roles and logins, and the first token of a cluster.
//!
//! Consul checks the form of a request first, then the token, then the contents. Here the replicated state checks the
//! contents.

mod bootstrap;
mod crud;
mod login;
mod policy;
mod role;
mod rules;
mod template;
mod token;
mod unused;

pub(super) use self::bootstrap::bootstrap;
pub(super) use self::login::{auth_method, auth_methods, binding_rule, binding_rules, login, logout};
pub(super) use self::policy::{policies, policy, policy_named, put_policy};
pub(super) use self::role::{put_role, role, role_named, roles};
pub(super) use self::rules::{authorize, translate};
pub(super) use self::template::{preview_template, template, templates};
pub(super) use self::token::{put_token, self_token, token, tokens};
pub(super) use self::unused::{legacy, replication};
