//! The two kinds of bodies that the fast path sends: whole in memory, or rendered in pieces.

use std::io;
use std::sync::Arc;

use axum::body::{Body, Bytes, HttpBody};
use futures_util::FutureExt;
use futures_util::stream::BoxStream;
use http_body_util::BodyExt;

/// Renders a body in pieces, none of them empty, for each of the requests that share the response. Attached to a
/// response as an extension, for `fast_path`.
#[derive(Clone)]
pub(crate) struct Pieces(pub(crate) Arc<dyn Fn() -> PieceStream + Send + Sync>);

/// The size of a body that is rendered in pieces. An extension of the response.
#[derive(Clone)]
pub(crate) struct EstimatedBytes(pub(crate) usize);

pub(crate) type PieceStream = BoxStream<'static, io::Result<Bytes>>;

impl Pieces {
    pub(crate) fn render(&self) -> PieceStream {
        (self.0)()
    }
}

/// Takes a body that is in memory, and so needs no limit.
pub(crate) async fn into_bytes(mut body: Body) -> Result<Bytes, axum::Error> {
    let first = body.frame().await.transpose()?.and_then(|frame| frame.into_data().ok()).unwrap_or_default();
    if body.is_end_stream() {
        return Ok(first);
    }
    let rest = axum::body::to_bytes(body, usize::MAX).boxed().await?;
    Ok([first, rest].concat().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_body_is_taken_whole() {
        let parts = futures_util::stream::iter(["a", "", "bc"].map(Ok::<_, std::io::Error>));
        for (body, expected) in [(Body::empty(), ""), (Body::from("a"), "a"), (Body::from_stream(parts), "abc")] {
            assert_eq!(into_bytes(body).await.expect("bytes"), expected);
        }
    }
}
