//! Expands go-sockaddr templates: `{{ GetPrivateInterfaces | include "network" "10.0.0.0/8" | attr "address" }}`.
//!
//! `addresses` calls [`expand`]. The language is Go's `text/template` without named templates: `lexer` and `parser` read
//! it, and `evaluator` runs it with Go's `builtins` and go-sockaddr's `functions`.

mod builtins;
mod error;
mod evaluator;
mod functions;
mod interfaces;
mod lexer;
mod parser;
#[cfg(test)]
mod tests;
mod value;

pub(super) use self::error::TemplateError;
use super::Host;

/// Replaces the actions in `text` by their output.
pub(super) fn expand(text: &str, host: &Host) -> Result<String, TemplateError> {
    evaluator::run(&parser::parse(text)?, host)
}
