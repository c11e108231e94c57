//! The reasons why a question has no answer, in words for the operator.

use std::time::Duration;

use shared_cluster::inquiry::Question;
use shared_i18n::t;

use super::job_error::JobError;

#[derive(Debug, thiserror::Error)]
pub enum InquiryError {
    /// A request has failed. It is wrapped in a `JobError`, so that questions and jobs word the same failure alike.
    #[error(transparent)]
    Request(#[from] Box<JobError>),
    #[error("{}", t!("no answer within {seconds} s", seconds = .0.as_secs()))]
    TimedOut(Duration),
    #[error("{}", t!("the cluster has no leader"))]
    NoLeader,
    #[error("{}", t!("only the agents of a datacenter know its refused requests: connect to one of them"))]
    RemoteDatacenter,
    #[error("{}", t!("type a permission such as key:write app/db, or paste the error"))]
    InvalidPermission,
    #[error("{}", t!("the console does not evaluate permissions for {kind}", kind = .0))]
    UnevaluatedPermission(&'static str),
    #[error("{}", t!("the rules of {name} are unreadable, or of a later version of Consul", name = .0))]
    UnknownRules(String),
    #[error("{}", t!("{name} needs {usage}, such as {example}", name = .0.name(), usage = .0.usage(), example = .0.example()))]
    Usage(Question),
    #[error("{}", t!("{name} is not a valid DNS name: its labels have up to 63 letters, digits, - or _", name = .0))]
    InvalidDnsName(String),
    #[error("{}", t!("{name} is not a datacenter, context or file; known are: {known}", name = .name, known = .known.join(", ")))]
    UnknownSide { name: String, known: Vec<String> },
    #[error("{}", t!("the name is ambiguous; use one of: {names}", names = .0.join(", ")))]
    AmbiguousSide(Vec<String>),
    /// The other side of a comparison has failed.
    #[error("{name}: {cause}")]
    OtherSide { name: String, cause: Box<Self> },
    #[error("{0:#}")]
    Backup(color_eyre::Report),
}

impl From<shared_client::Error> for InquiryError {
    fn from(error: shared_client::Error) -> Self {
        Self::Request(Box::new(error.into()))
    }
}
