//! Settings, errors and decoders that all requests share.

pub mod agent_self;
pub(crate) mod backoff;
pub mod catalog_members;
pub mod inquiry_error;
pub mod job_error;
pub mod json;
pub mod member_status;
pub(crate) mod own_token;
pub mod request_error;
pub mod secret;
pub mod settings;
pub mod write_error;
