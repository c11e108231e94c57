//! The web UI in a real browser: every page, every change, no leader and a killed agent.

mod access_control;
mod accessibility;
mod blocked;
mod browser;
mod changes;
mod cluster;
mod filters;
mod history;
mod impact;
mod layout;
mod other_sites;
mod pages;
mod proxy;
mod screenshots;
mod sessions;
mod shop;
