//! PURE: takes from a response or an outcome the reply that its request expects. Only here can a reply be of the wrong
//! type.

use crate::requests::Error;

/// A reply that one variant of the wire's enum `W` carries.
pub trait Expected<W>: Sized {
    fn take(from: W) -> Result<Self, Error>;
}

/// Implements [`Expected`] for each reply, from the variants that carry it.
macro_rules! carried_by {
    ($wire:ty { $($reply:ty { $($pattern:pat => $value:expr),+ $(,)? })+ }) => {
        $(impl crate::requests::expected::Expected<$wire> for $reply {
            fn take(from: $wire) -> Result<Self, crate::requests::Error> {
                match from {
                    $($pattern => $value,)+
                    _ => Err(crate::requests::expected::mismatch()),
                }
            }
        })+
    };
}
pub(crate) use carried_by;

pub(crate) fn mismatch() -> Error {
    Error::Unreachable("the server answered another request than was sent".to_owned())
}
