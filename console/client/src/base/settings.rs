//! The limits and settings that all connections share.

use std::collections::BTreeMap;
use std::time::Duration;

use console_ui::messages::Source;
use shared_client::Settings;

/// Capacity of the queue to the main loop. When it is full, the connectors wait.
pub const QUEUE_CAPACITY: usize = 1_024;

/// Timeout of every request that is neither a blocking query nor a stream.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of a request for a list that grows with the cluster, and of a verb's wait for its list.
pub const LIST_TIMEOUT: Duration = Duration::from_secs(30);

/// Polling periods by endpoint.
pub type Periods = BTreeMap<Source, Duration>;

/// The first agent of each cluster of `console.toml` by its name, with the token of that cluster.
pub type Contexts = BTreeMap<String, Settings>;
