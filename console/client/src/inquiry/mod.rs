//! An operator's questions that take several reads and change nothing.
