//! Actions on sessions and tokens.

pub mod end_session;
pub mod explain_token;
