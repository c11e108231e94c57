//! Checks the conventions of the workspace that neither the compiler nor clippy knows.

mod dependencies;
mod documents;
mod file_creation;
mod project;
mod tidy;
mod translations;
