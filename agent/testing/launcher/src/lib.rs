//! Starts agents and commands for tests, sends them requests, and waits for their states.
//!
//! In a test that begins with `simulate!()`, agents and commands are simulated processes. In any other test they are
//! real ones. The same calls serve both.

mod agent;
mod cluster;
mod cores;
mod eventually;
mod http;
mod lan;
mod process;
mod production;
mod timers;
pub mod web;

pub use self::agent::{Agent, Ended, leader_among, own_address, scratch};
pub use self::cluster::Cluster;
pub use self::cores::{reserve_core, reserve_cores, run_alone, share_machine};
pub use self::eventually::{eventually, throughout, within};
pub use self::http::{
    Answer, Stream, forward, request as http_request, request_by_proxy as http_request_by_proxy,
    request_on as http_request_on, request_with as http_request_with,
};
pub use self::lan::{Host, Lan};
pub use self::process::{Process, run_command, run_command_with_input};
pub use self::production::Production;
pub use self::timers::SHORT_INTERVALS;
