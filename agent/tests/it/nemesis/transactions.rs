//! Clients whose transactions read two keys and replace both by one new value, and the check that these are atomic and
//! form one chain. Every fourth transaction fails at its last operation, and must leave no trace.

use std::net::SocketAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;

use super::client::{Workload, read};
use super::progress::Request;

/// An acknowledged transaction.
#[derive(Debug)]
pub(super) struct Swap {
    /// Value and `ModifyIndex` of the keys before.
    found: Vec<(u64, u64)>,
    value: u64,
    index: u64,
    /// Microseconds since the run began.
    began: u64,
    ended: u64,
}

pub(super) fn run(workload: &Workload, agent: SocketAddr) -> Vec<Swap> {
    let mut swaps = Vec::new();
    for turn in workload.turns() {
        let value = workload.next_value();
        let set = |key| json!({ "KV": { "Verb": "set", "Key": key, "Value": STANDARD.encode(value.to_string()) } });
        let fail = json!({ "KV": { "Verb": "check-not-exists", "Key": "txn/a" } });
        let last = if turn % 4 == 3 { fail } else { set("txn/b") };
        let operations = json!([{ "KV": { "Verb": "get-tree", "Key": "txn/" } }, set("txn/a"), last]);
        let began = workload.micros();
        let Some(answer) = workload.succeed(agent, "PUT /v1/txn", &operations.to_string()) else { continue };
        let ended = workload.micros();
        let results = answer.json()["Results"].as_array().cloned().unwrap_or_default();
        // Only the transaction's reads yield a value here, because the result of a `set` has none.
        let found = results.iter().filter_map(|result| read(&result["KV"])).collect();
        let index = results.last().and_then(|result| result["KV"]["ModifyIndex"].as_u64()).unwrap_or(0);
        swaps.push(Swap { found, value, index, began, ended });
        workload.progress.record(Request::Transaction, began);
    }
    swaps
}

/// Returns the first anomaly.
pub(super) fn anomaly(mut swaps: Vec<Swap>) -> Option<String> {
    swaps.sort_by_key(|swap| swap.index);
    let mut latest_start = 0;
    swaps.iter().zip(swaps.iter().skip(1)).find_map(|(earlier, later)| {
        latest_start = earlier.began.max(latest_start);
        let flaw = if later.ended < latest_start { "ordered against real time" } else { broken_link(earlier, later)? };
        Some(format!("transactions are {flaw}: {earlier:?}, then {later:?}"))
    })
}

fn broken_link(earlier: &Swap, later: &Swap) -> Option<&'static str> {
    let (value, index) = match later.found[..] {
        [] => return Some("lost"),
        [a, b] if a == b => a,
        _ => return Some("not atomic"),
    };
    // Transactions without a response may lie between these two acknowledged ones, so finding another value is an
    // anomaly only if the indexes contradict it.
    match (value == earlier.value, index > earlier.index) {
        (true, true) => Some("applied twice"),
        (false, false) => Some("lost"),
        _ if value == later.value => Some("applied twice"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(found: &[(u64, u64)], ended: u64, expected: Option<&str>) {
        let earlier = Swap { found: Vec::new(), value: 1, index: 10, began: 5, ended: 6 };
        let later = Swap { found: found.to_vec(), value: 2, index: 20, began: 0, ended };
        let anomaly = anomaly(vec![later, earlier]);
        let flaw = anomaly.as_ref().and_then(|text| text.strip_prefix("transactions are ")?.split(':').next());
        assert_eq!(flaw, expected);
    }

    #[test]
    fn a_transaction_finds_all_of_the_one_before() {
        check(&[(1, 10), (1, 10)], 9, None);
        check(&[(7, 15), (7, 15)], 9, None);
        check(&[(7, 15), (1, 10)], 9, Some("not atomic"));
        check(&[(7, 5), (7, 5)], 9, Some("lost"));
        check(&[], 9, Some("lost"));
        check(&[(1, 15), (1, 15)], 9, Some("applied twice"));
        check(&[(2, 15), (2, 15)], 9, Some("applied twice"));
        check(&[(1, 10), (1, 10)], 4, Some("ordered against real time"));
    }
}
