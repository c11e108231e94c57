//! An operator's questions that take several reads and change nothing.

pub mod dependents;
mod error;
pub mod explain_token;
mod grants;
mod reader;
pub mod service_impact;

pub use self::error::InquiryError;
