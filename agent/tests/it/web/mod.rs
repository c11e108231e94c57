//! The web UI in a real browser: every page, every change, no leader and a killed agent.

mod access_control;
mod accessibility;
mod blocked;
mod browser;
mod changes;
mod cluster;
mod consul_agent;
mod federation;
mod filters;
mod history;
mod https;
mod impact;
mod keyboard;
mod layout;
mod live;
mod node_changes;
mod other_sites;
mod pages;
mod partition;
mod permissions;
mod proxy;
mod reload;
mod screenshots;
mod sessions;
mod shop;
mod timeline;
