//! The reasons why a rehearsal has no result. The cluster is unchanged after each of them.

use std::io;

use console_platform::executor::StartError;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Runtime(#[from] StartError),
    #[error(
        "the rehearsal runs the bundled agent, and this console was built without it: \
         on Linux or macOS, install it with its default features (cargo install --locked --path console)"
    )]
    NoAgent,
    #[error("no agent was given: use --addr")]
    NoAddress,
    #[error("the isolated agent has exited or does not answer: check that this machine has memory for the whole state")]
    Pipe(#[from] io::Error),
    /// The isolated agent has reported this error.
    #[error("{0}")]
    Sandbox(String),
    #[error("restore the snapshot: {0}")]
    StateRefused(String),
    #[error("read --server-config")]
    ServerConfig(#[source] Box<Error>),
    #[error("--server-config {0} is a pipe, which the isolated agent cannot read: save it to a file")]
    ServerConfigPipe(String),
    #[error("the token may not read {0}: give a management token with --token-file or CONSUL_HTTP_TOKEN")]
    Denied(&'static str),
    #[error("the servers have ACLs, and this client has them off: give the address of a server")]
    ClientWithoutAcls,
    #[error("read the cluster")]
    Cluster(#[from] shared_client::Error),
    #[error("take a snapshot of the cluster")]
    Snapshot(#[source] shared_client::Error),
    /// The cluster has not answered a query. The error has no source, because the source's URL could contain the ID of
    /// a prepared query.
    #[error("the cluster does not answer {query} ({reason}): see console doctor, and run the check again")]
    Unanswered { query: String, reason: String },
}
