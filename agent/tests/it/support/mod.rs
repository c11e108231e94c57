//! Shared by all integration tests: agents as processes, HTTP requests, waiting for a state.

mod agent;
pub(crate) mod cloud;
mod cores;
mod disk;
mod eventually;
mod http;
pub(crate) mod lan;
pub(crate) mod pool;
pub(crate) mod real_consul;
pub(crate) mod real_serf;
pub(crate) mod secured;
pub(crate) mod single_server;
mod tcp_reset;

pub(crate) use agent::{Agent, Ended, leader_among, own_address, scratch};
pub(crate) use cores::{reserve_core, reserve_cores, run_alone, share_machine};
pub(crate) use disk::SmallDisk;
pub(crate) use eventually::{eventually, throughout, within};
pub(crate) use http::{Answer, Stream, request as http_request, request_with as http_request_with};
