//! The console's settings: the flags of the command line, and `console.toml`.

pub mod configuration;
pub mod flags;
pub mod options;
mod user_commands;
