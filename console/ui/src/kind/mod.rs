//! The parts of a kind of object.

pub mod column;
pub mod lists;
