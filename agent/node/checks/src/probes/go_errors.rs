//! Errors in the words of Go's network packages, because Consul shows them in the output of a check.

use std::time::Duration;

pub(super) fn deadline_exceeded(limit: Duration) -> String {
    format!("context deadline exceeded after {}", shared_go::duration::format(limit))
}
