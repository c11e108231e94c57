//! Tests of the workspace's conventions that neither the compiler nor clippy knows; `cargo tidy` runs them. They are a
//! package of their own so that they run without compiling the programs.

mod dependencies;
mod documents;
mod file_creation;
mod layers;
mod model_changes;
mod planted_bugs;
mod project;
mod tidy;
mod translations;
