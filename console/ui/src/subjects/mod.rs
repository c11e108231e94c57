//! One folder for each subject.

pub mod access;
pub mod checks;
pub mod compare;
pub mod doctor;
pub mod elections;
pub mod events;
pub mod instances;
pub mod keys;
pub mod members;
pub mod metrics;
pub mod network;
pub mod overview;
pub mod raft;
pub mod services;
