//! The methods of [`Backend`](crate::Backend), by subject.

mod dispatch;
pub(crate) mod health_estimate;
pub mod keyring;
pub(crate) mod observer;
pub(crate) mod permission_watch;
mod server_probe;
mod token_clone;
pub(crate) mod token_expansion;
pub(crate) mod token_offers;
pub mod topology;
pub mod views;
