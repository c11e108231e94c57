//! Integration tests of the agent: real processes on loopback addresses and in network namespaces, and DNS over
//! real sockets.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on says where and ends")]

mod access_limits;
mod agent_tokens;
mod anti_entropy;
mod auto_encrypt;
mod bad_input;
mod bootstrap_snapshot;
mod catalog;
mod checks;
mod client_swarm;
mod cloud_join;
mod cluster;
mod coexist;
mod commands;
mod consul_clients;
mod consul_servers;
mod discovery;
mod dns;
mod dns_encrypted;
mod dns_hostile;
mod dns_recursors;
mod docker_checks;
mod events;
mod federation;
mod full_disk;
mod grpc;
mod hostile;
mod identity;
mod kill;
mod lab;
mod log_files;
mod login;
mod memory;
mod metrics;
mod nemesis;
mod node_path;
mod pool;
mod pool_lan;
mod pool_mixed;
mod real_cli;
mod recovery;
mod rejoin;
mod request_forwarding;
mod server;
mod services;
mod snapshots;
mod sockets;
mod support;
mod systemd;
mod takeover;
mod tls;
mod today;
mod watches;
mod web;
