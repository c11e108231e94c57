//! The reasons why a job has failed, in words for the operator.

use std::io;

use shared_i18n::t;

use super::inquiry_error::InquiryError;
use super::request_error::describe;

#[derive(Debug, thiserror::Error)]
pub enum JobError {
    #[error("{}", describe(.0))]
    Request(#[from] shared_client::Error),
    #[error("{path}: {cause}")]
    File { path: String, cause: io::Error },
    #[error(transparent)]
    Inquiry(#[from] InquiryError),
    #[error(transparent)]
    Object(#[from] crate::base::write_error::WriteError),
    #[error(transparent)]
    Snapshot(#[from] shared_snapshot::Error),
    #[error("{}", t!("cannot run the command: {cause}", cause = .0))]
    Start(io::Error),
    /// The job has failed or was refused, for a reason that this text gives to the operator.
    #[error("{0}")]
    Refused(String),
}

pub(crate) fn of_file(path: &str) -> impl Fn(io::Error) -> JobError {
    move |cause| JobError::File { path: path.to_owned(), cause }
}
