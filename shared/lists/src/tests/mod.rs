//! The language by examples, and the properties that must hold for every drawn row.

mod generated;
mod language;
