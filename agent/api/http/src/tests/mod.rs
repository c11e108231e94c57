//! Tests of the API on a complete server. Handlers with logic of their own also have unit tests in their files.

mod access_control;
mod acl;
mod agent_register;
mod browsers;
mod catalog;
mod changes;
mod connections;
mod coordinate;
mod dashboard;
mod early_answers;
mod operator;
mod prepared_queries;
mod reference;
mod replacement;
mod requests;
mod sessions;
pub(super) mod test_server;
mod transactions;
mod unsupported;
