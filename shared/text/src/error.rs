//! Errors as text. The `Display` of an error leaves out its source, so the code that reports it adds the sources.

use std::error::Error;

/// Formats an error and its sources on one line, outermost first.
pub fn chain(error: &dyn Error) -> String {
    let errors = std::iter::successors(Some(error), |&error| error.source().map(|source| source as &dyn Error));
    errors.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
