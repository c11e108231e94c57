//! The gossip keys, changed through a client.

use serde_json::json;

use crate::support::single_server::{ACL, ROOT, client, run, server};
use crate::support::{eventually, scratch, simulate};

const OLD: &str = "AAAAAAAAAAAAAAAAAAAAAA==";
const NEW: &str = "BBBBBBBBBBBBBBBBBBBBBA==";

#[test]
fn a_client_rotates_the_key_of_both_pools() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let flags = [ACL, r#"-hcl=acl { tokens { initial_management = "root" } }"#, "-datacenter=fra", "-encrypt", OLD];
    let server = server(dirs[0].path(), &flags);
    let client = client(dirs[1].path(), &server, &flags);
    let list = |query: &str| client.get(&format!("/v1/operator/keyring?{query}"));
    eventually("the first token", || list(ROOT), |answer| answer.status == 200);
    assert_eq!(list("").status, 403);
    for change in [format!("-install={NEW}"), format!("-use={NEW}"), format!("-remove={OLD}")] {
        run(&client, &format!("keyring {change}"));
    }
    let pools = list(ROOT).json();
    assert_eq!((&pools[0]["Keys"], &pools[1]["Keys"]), (&json!({NEW: 1}), &json!({NEW: 2})));
    assert_eq!(list(&format!("{ROOT}&local-only=true")).json(), json!([pools[1]]));
}
