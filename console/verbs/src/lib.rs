//! The console's command line: [`cli`] has the table of verbs, and opens the screen if none is given.

mod backup;
pub mod cli;
mod completion;
pub mod datacenters;
pub mod discover;
pub mod doctor;
mod events;
mod files;
mod help;
pub mod impact;
mod inquiry;
pub mod migrate;
mod output;
#[cfg(test)]
mod reference_tests;
pub mod rehearsal;
pub mod replay;
pub mod report;
pub mod restart;
pub mod status;
pub mod tables;
mod top;
pub mod wait;
pub mod why;
