//! The messages between the console and the sandbox, the isolated agent of a rehearsal.
//!
//! They travel over the sandbox's standard input and output: a [`Head`] as a line of JSON, then its body. Each request
//! gets one response. Both ends are the same program, so the format has no versions. Requests hold secrets, and have no
//! `Debug`.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The argument with which the console starts itself as the sandbox.
pub const ARGUMENT: &str = "rehearsal-sandbox";
/// The exit code with which a console that was built without the agent answers [`ARGUMENT`].
pub const NO_AGENT: u8 = 127;

#[derive(Serialize, Deserialize)]
pub struct Head<T> {
    pub message: T,
    pub body_bytes: usize,
}

#[derive(Serialize, Deserialize)]
pub enum Request {
    /// Tests that the sandbox answers. Returns `()`.
    Ping,
    /// Returns the [`Review`] of a server's configuration files and directories.
    ReviewFiles(Vec<String>),
    /// Returns the [`Review`] of settings, which are given as in a JSON file.
    ReviewSettings(Value),
    /// The body is the next part of the archive. Returns `()`.
    Append,
    /// Starts the server from the archive, and returns the [`Inventory`].
    Start { settings: Value, token: String },
    /// An HTTP request to the sandbox's agent. Returns the status, and the HTTP response's body as the body. Only a
    /// request that asks about permissions has a body itself.
    Http { target: String, token: String },
    /// A DNS query. The bodies of request and response are DNS messages. Returns `()`.
    Dns { token: String },
}

/// The error of a response.
#[derive(Debug, Serialize, Deserialize)]
pub enum Failure {
    /// The archive is intact, but a Quorate server would refuse to restore its state.
    StateRefused(String),
    Other(String),
}

/// The messages of the agent about a configuration.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Review {
    pub refused: Vec<String>,
    pub without_effect: Vec<String>,
    /// The configuration keys that can be checked only on the server's own host.
    pub host_keys: Vec<String>,
}

/// The contents of an archive. It is read from the records, so it also has what a restore would lose.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Inventory {
    /// The Raft index of the snapshot.
    pub index: u64,
    /// How long the restore took, without the time for making this inventory, which a real server does not spend.
    pub restore_time: Duration,
    pub nodes: Vec<String>,
    /// The number of instances of each service, by its name in lower case.
    pub services: BTreeMap<String, usize>,
    /// The size of each key's record in bytes.
    pub keys: BTreeMap<String, usize>,
    pub sessions: usize,
    pub has_acls: bool,
    pub has_built_in_ca: bool,
    /// Whether the archive has the operator's token. False for a global token in a secondary datacenter without token
    /// replication, which then counts as a management token.
    pub has_token: bool,
    /// For each feature, the number of its records by their description.
    pub unsupported: BTreeMap<Feature, BTreeMap<String, u64>>,
}

/// A feature of Consul that the agent lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Feature {
    Mesh,
    /// Config entries that installers write whether or not the mesh is used.
    MeshDefaults,
    Peering,
    LegacyAcl,
    BinaryKeys,
    AuthMethod,
    CaProvider,
    /// The CA of a secondary datacenter. The private key of its root is in the primary datacenter.
    IntermediateCa,
    UnknownRecords,
}
