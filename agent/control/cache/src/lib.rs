//! The agent cache: one entry for each query, under one budget.
//!
//! An `entry` owns all that the agent has of a query: its `rows`, its `renderings` for HTTP, its `instances` for DNS,
//! and the `readers` that rely on it in an outage, each with the `feed` that keeps it current. The `table` counts the
//! bytes of all entries. A request reaches its entry through a [`Query`].

mod answer;
mod cached_reads;
mod encoded_rows;
mod entry;
mod feed;
mod instances;
mod query;
mod readers;
mod renderings;
mod rows;
mod table;
#[cfg(test)]
mod tests;
mod view_reads;

pub use self::answer::{Answer, Row};
pub use self::cached_reads::{CacheControl, Cached};
pub use self::encoded_rows::{Encoded, SharedRow};
pub use self::instances::Instances;
pub use self::query::{AgentCache, Query};
pub use self::readers::Execution;
pub use self::renderings::Renderings;
pub use self::rows::ConditionalRead;
pub use self::view_reads::Viewed;
