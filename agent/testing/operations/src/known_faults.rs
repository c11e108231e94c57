//! Sequences with a name.

use crate::trial::Trial;

pub(crate) fn explain(_trial: &Trial) -> Option<&'static str> {
    None
}
