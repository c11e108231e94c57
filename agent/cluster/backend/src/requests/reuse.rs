//! The work that a read may skip, share or defer.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::task::{Context, Poll};

use crate::requests::ETag;
use crate::requests::rows::KnownRows;

/// The cached answers and rows of a caller, and its shared watch.
#[derive(Clone, Copy)]
pub struct Reuse<'a> {
    /// The tags of the answers that the caller has. Another server sends only the tag of such an answer, so the caller
    /// must keep them until the reply is there.
    pub known: &'a [ETag],
    /// The rows that the caller has. The answer of another server then has their positions in their place.
    pub rows: Option<&'a KnownRows>,
    /// The watch that a blocking query shares with identical ones.
    pub watch: Option<&'a Arc<dyn SharedWatch>>,
}

impl<'a> Reuse<'a> {
    pub const NOTHING: Self = Self::of_cache(&[]);

    pub const fn of_cache(known: &'a [ETag]) -> Self {
        Self { known, rows: None, watch: None }
    }
}

/// Lets identical blocking queries share one watch of the store: one request watches, the others follow it. The HTTP
/// API implements this trait, and sends the response of the watching request to all of them.
pub trait SharedWatch: Send + Sync {
    /// Adds this request to the group of identical requests. Returns true if another request of the group watches the
    /// store on its behalf. Called before each read of the state.
    fn follows_another(self: Arc<Self>) -> bool;

    /// Returns `Ready` once no other request watches the store on behalf of this request.
    fn poll_released(&self, cx: &mut Context<'_>) -> Poll<()>;

    /// Called when this request has seen a change and is about to read the state. Requests that join later need a newer
    /// answer.
    fn on_change(&self);

    /// Called when this request stops watching without an answer, so that another request takes its place.
    fn leave(&self);

    /// The size of this request's response, or of the one that it has received from another request.
    fn response_bytes(&self) -> &AtomicUsize;
}
