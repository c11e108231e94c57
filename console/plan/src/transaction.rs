//! Splits steps into transactions that fit the limits of an agent.

use crate::object::{Content, Kind, Name};
use crate::{Step, groups};

/// The size of an operation's JSON without its key and value, with the largest possible index and flags.
const OPERATION_BYTES: usize = 112;
/// The longest escape of a byte in a JSON string: `\u001f`.
const ESCAPE_BYTES: usize = 6;

/// The size of a transaction, or the largest one that an agent accepts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    pub operations: usize,
    /// An upper bound for the body of the request.
    pub bytes: usize,
}

impl Size {
    pub fn of(steps: &[Step]) -> Self {
        steps.iter().map(Self::of_step).fold(Self::default(), Self::plus)
    }

    /// The size of one step in a transaction. Consul: `delete-cas` succeeds for a key that is gone, so a deletion needs
    /// a `check-index` operation too.
    fn of_step(step: &Step) -> Self {
        let operation = Self::of_operation(&step.name);
        let own = match &step.after {
            None => operation.plus(operation),
            Some(Content::Value { bytes, .. }) => {
                operation.plus(Self { operations: 0, bytes: bytes.len().div_ceil(3) * 4 })
            }
            Some(Content::Document(_) | Content::Recorded) => operation,
        };
        step.conditions.iter().map(|(name, _)| Self::of_operation(name)).fold(own, Self::plus)
    }

    fn of_operation(name: &Name) -> Self {
        let is_escaped = |byte: &u8| *byte < b' ' || matches!(byte, b'"' | b'\\');
        let escapes = name.text.bytes().filter(is_escaped).count();
        Self { operations: 1, bytes: OPERATION_BYTES + name.text.len() + escapes * ESCAPE_BYTES }
    }

    fn plus(self, other: Self) -> Self {
        Self { operations: self.operations + other.operations, bytes: self.bytes + other.bytes }
    }

    fn fits(self, limit: Self) -> bool {
        self.operations <= limit.operations && self.bytes <= limit.bytes
    }
}

/// The first transaction of `steps`: as many whole groups of keys as fit.
///
/// Returns a single step if the first group is too large, or concerns no key: only keys have transactions.
pub fn first(steps: &[Step], limit: Size) -> &[Step] {
    let mut size = Size::default();
    let mut count = 0;
    for group in groups(steps) {
        size = size.plus(Size::of(group));
        if !size.fits(limit) || group.iter().any(|step| step.name.kind != Kind::Key) {
            break;
        }
        count += group.len();
    }
    &steps[..count.max(1).min(steps.len())]
}

/// The new limit after a transaction of several `steps` was refused as too large: the limit that the agent has `named`,
/// or else half of these steps.
pub fn reduced(steps: &[Step], limit: Size, named: Size) -> Size {
    let size = Size::of(steps);
    let limit = Size { operations: limit.operations.min(named.operations), bytes: limit.bytes.min(named.bytes) };
    if size.fits(limit) { Size { bytes: size.bytes / 2, ..limit } } else { limit }
}
