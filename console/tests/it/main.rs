//! Integration tests of the console: screens drawn from fixtures, scenarios played as messages, the client with faulty
//! agents, and the program in a pseudo-terminal.

mod access_control;
mod accidental_input;
mod agent_restarts;
mod chinese;
mod client;
mod client_catalog;
mod compare;
mod demo;
mod every_key;
mod fake_agent;
mod first_line;
mod fixture;
mod hashicorp_elections;
mod history;
mod key_values;
mod lists;
mod network;
mod operations;
mod palette;
mod partitions;
mod pseudo_terminal;
mod pty;
mod raft_operations;
mod random_keys;
mod recording;
mod scenarios;
mod screens;
mod server_health;
mod services;
mod stable_views;
mod tables;
mod terminal_sizes;
mod tour;
mod tutorial;
