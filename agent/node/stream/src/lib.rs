//! The event stream: [`pump`] collects events from the other modules, [`bus`] numbers, buffers and distributes them,
//! [`snapshot`] derives the state events that a new stream starts with, and [`relay`] imports the events of other
//! agents. [`session_events`] publishes those of sessions and locks. `consul_counters` counts events under the names of
//! Consul's metrics.
//!
//! Makes no decisions about members or leaders.

pub mod bus;
mod consul_counters;
pub mod pump;
pub mod relay;
pub mod session_events;
pub mod snapshot;

pub use bus::{Bus, Filter, Item, Reader, Subscription, event_in, frame_of};
pub use pump::Sources;
pub use relay::Relay;
