//! Replaces the crate of the same name, with which color-eyre's hooks capture stack traces.
//! The console installs a panic hook of its own, which restores the terminal and takes the trace from
//! `std::backtrace`. So the original is never called, but its readers of object files and DWARF take ten seconds of
//! every build. The traces of this one are empty.
//! Remove this patch once color-eyre uses `std::backtrace`, or before installing its hooks.

use std::path::Path;

#[derive(Debug, Default)]
pub struct Backtrace;

#[derive(Debug)]
pub enum BacktraceFrame {}

#[derive(Debug)]
pub enum BacktraceSymbol {}

impl Backtrace {
    pub fn new() -> Self {
        Self
    }

    pub fn frames(&self) -> &[BacktraceFrame] {
        &[]
    }
}

impl BacktraceFrame {
    pub fn symbols(&self) -> &[BacktraceSymbol] {
        match *self {}
    }
}

impl BacktraceSymbol {
    pub fn name(&self) -> Option<&str> {
        match *self {}
    }

    pub fn lineno(&self) -> Option<u32> {
        match *self {}
    }

    pub fn filename(&self) -> Option<&Path> {
        match *self {}
    }
}
