//! JSON responses with the values of keys, which can be as large as the state. One is rendered as a whole, which
//! coalesced requests share, if there is memory for it; otherwise piece by piece as its client reads.

use std::io;
use std::sync::Arc;

use agent_runtime::bulk::{self, Heavy};
use agent_store::query::KvEntry;
use axum::body::{Body, Bytes};
use axum::response::Response;
use futures_util::{FutureExt, StreamExt, stream};
use serde::Serialize;

use crate::handler::error::ErrorResponse;
use crate::handler::memory_budget::Reservation;
use crate::handler::request::ApiRequest;
use crate::handler::response;
use crate::transport::response_body::{EstimatedBytes, Pieces};

/// The approximate size of a key's JSON without its name and value.
const KV_PAIR_BYTES: usize = 128;
/// The target size of one piece of a response that is rendered piece by piece. A piece ends with the item that takes it
/// beyond this size.
const PIECE_BYTES: usize = 64 << 10;

/// Estimates the JSON of a key.
pub(crate) fn key_bytes(entry: &KvEntry) -> usize {
    KV_PAIR_BYTES + entry.key.len() + entry.value.len() / 3 * 4
}

/// Responds with `document(items)`, which must have one element for each item in one of its arrays. `bytes_of` estimates
/// the JSON of an item.
pub(crate) async fn respond<I: Send + Sync + 'static, T: Serialize>(
    request: &ApiRequest,
    items: Vec<I>,
    bytes_of: fn(&I) -> usize,
    document: impl Fn(&[I]) -> T + Send + Sync + 'static,
) -> Result<Response, ErrorResponse> {
    let layout = request.layout();
    let render = move |items: &[I]| layout.encode(&document(items));
    let items = Heavy { weight: items.len() * KV_PAIR_BYTES, value: items };
    let bytes: usize = bulk::run(items.weight, || items.value.iter().map(bytes_of).sum()).await;
    if let Some(memory) = request.context.memory.try_reserve_response(bytes, response::accepts_gzip(&request.headers)) {
        let json = bulk::run(bytes, || render(&items.value)).await?;
        return Ok(response::json_body(Body::from(Bytes::from_owner(Reserved { json, _memory: memory }))));
    }
    metrics::counter!("quorate.http.rendered_in_pieces").increment(1);
    let pieces = bulk::run(items.weight, || in_pieces(items, bytes_of, render)).await;
    Ok(response_of(pieces, bytes))
}

fn response_of(pieces: Pieces, bytes: usize) -> Response {
    // The body renders only when it is polled, since the fast path takes the extension instead.
    let for_body = pieces.clone();
    let body = stream::once(async move { for_body.render() }).flatten();
    let mut response = response::json_body(Body::from_stream(body));
    response.extensions_mut().insert(pieces);
    response.extensions_mut().insert(EstimatedBytes(bytes));
    response
}

struct Reserved {
    json: Vec<u8>,
    _memory: Reservation,
}

impl AsRef<[u8]> for Reserved {
    fn as_ref(&self) -> &[u8] {
        &self.json
    }
}

/// Renders the document for a few items at a time. The text before the array stays only in the first piece, and the
/// text after it only in the last.
fn in_pieces<I: Send + Sync + 'static>(
    items: Heavy<Vec<I>>,
    bytes_of: fn(&I) -> usize,
    render: impl Fn(&[I]) -> serde_json::Result<Vec<u8>> + Send + Sync + 'static,
) -> Pieces {
    let item_count = items.value.len();
    let mut bytes = 0;
    let is_last_of_piece = |at: &usize| {
        bytes += bytes_of(&items.value[*at]);
        let is_last = bytes >= PIECE_BYTES || at + 1 == item_count;
        bytes = if is_last { 0 } else { bytes };
        is_last
    };
    let ends: Vec<usize> = (0..item_count).filter(is_last_of_piece).map(|at| at + 1).collect();
    let count = ends.len();
    let piece = Arc::new(move |number: usize| {
        let start = number.checked_sub(1).map_or(0, |before| ends[before]);
        let empty = render(&[])?;
        let mut json = render(&items.value[start..ends[number]])?;
        let head = empty.iter().zip(&json).take_while(|(a, b)| a == b).count();
        if number + 1 < count {
            json.truncate(json[..json.len() - (empty.len() - head)].trim_ascii_end().len());
            json.push(b',');
        }
        Ok(Bytes::from(json).slice(if number == 0 { 0 } else { head }..))
    });
    Pieces(Arc::new(move || {
        let piece = Arc::clone(&piece);
        // Yields after each piece, since a client that reads quickly would otherwise keep the worker thread to itself.
        let in_turn = |piece: io::Result<Bytes>| tokio::task::yield_now().map(|()| piece);
        stream::iter(0..count).map(move |number| piece(number)).then(in_turn).boxed()
    }))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use shared_go::json::encode;

    use super::*;

    #[tokio::test]
    async fn the_pieces_are_the_whole_document() {
        for (is_pretty, is_nested, count) in [(false, false, 1), (true, false, 5), (false, true, 4), (true, true, 5)] {
            let render = move |items: &[u32]| {
                let list: Vec<_> = items.iter().map(|item| json!({ "Value": [item] })).collect();
                encode(&if is_nested { json!({ "Results": list, "Errors": null }) } else { json!(list) }, is_pretty)
            };
            let items: Vec<u32> = (0..count).collect();
            let pieces = in_pieces(Heavy { weight: 0, value: items.clone() }, |_| PIECE_BYTES / 2, render);
            let pieces: Vec<_> = pieces.render().map(|piece| piece.expect("rendered")).collect().await;
            assert_eq!(pieces.len(), items.len().div_ceil(2));
            assert_eq!(String::from_utf8(pieces.concat()), String::from_utf8(render(&items).expect("rendered")));
        }
    }
}
