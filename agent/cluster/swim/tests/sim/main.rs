//! Deterministic simulation of `swim` on a virtual clock and network. Each run follows from a seed; see
//! `agent/cluster/swim/README.md`.
//!
//! `world` owns the nodes and the clock, `network` delays and loses messages, `invariants` checks every step,
//! `injected_bug` tests the checker, and `schedule` is a list of faults. `chaos` runs random schedules, `scenarios`
//! planned ones, `large` pools of thousands, and `lifeguard` measures. `datacenter` runs the nodes as servers and
//! clients, and `cluster_choice` checks which cluster those clients use.

mod chaos;
mod cluster_choice;
mod datacenter;
mod injected_bug;
mod invariants;
mod large;
mod lifeguard;
mod network;
mod scenarios;
mod schedule;
mod world;
