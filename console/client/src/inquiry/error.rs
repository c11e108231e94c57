//! The reasons why a question has no answer, in words for the operator.

use std::time::Duration;

use shared_text::t;

use crate::jobs::JobError;

#[derive(Debug, thiserror::Error)]
pub enum InquiryError {
    /// A request has failed. It is worded like that of a job.
    #[error(transparent)]
    Request(Box<JobError>),
    #[error("{}", t!("no answer within {seconds} s", seconds = .0.as_secs()))]
    TimedOut(Duration),
    #[error("{}", t!("the cluster has no leader"))]
    NoLeader,
    #[error("{}", t!("type a permission such as key:write app/db, or paste the error"))]
    InvalidPermission,
    #[error("{}", t!("the rules of {name} are unreadable, or of a later version of Consul", name = .0))]
    UnknownRules(String),
}

impl From<shared_client::Error> for InquiryError {
    fn from(error: shared_client::Error) -> Self {
        Self::Request(Box::new(error.into()))
    }
}
