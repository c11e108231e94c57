//! `/v1/changes`: authors, the cursor, and blocked endpoints. `access_control.rs` has the filter of the rows.

use agent_store::command::{AssignClusterId, Command};
use shared_api::changes::RecentChanges;

use super::access_control::server;
use super::test_server::TestServer;

async fn list(server: &TestServer, after: u64, token: &str) -> RecentChanges {
    let response = server.send(&format!("GET /v1/changes?after={after}"), "", &[("x-consul-token", token)]).await;
    serde_json::from_str(&response.body).expect("changes")
}

#[tokio::test]
async fn a_busy_key_is_one_change_whose_author_needs_acl_read() {
    let mut server = server().await;
    let local = server.api.context.backend.local_server().expect("a server");
    // Assign the cluster ID as a new leader would. That raises the state's format to one that records the authors of
    // changes.
    local.write(Command::AssignClusterId(AssignClusterId(uuid::Uuid::max()))).await.expect("written");
    server.context_mut().requests.block_endpoints.push("/v1/kv/a".to_owned());
    let writer = server.create_token(1 << 100, r#"key_prefix "" { policy = "write" }"#).await;
    let auditor = server.create_token(1 << 101, r#"acl = "read" key_prefix "" { policy = "read" }"#).await;
    let before = list(&server, 0, &writer).await;
    assert_eq!(before.changes, [], "the only key is blocked");
    assert!(before.filtered);
    for value in ["1", "2", "3"] {
        server.send("PUT /v1/kv/busy", value, &[("x-consul-token", &writer)]).await;
    }
    for (token, author) in [(&auditor, Some(&writer)), (&writer, None)] {
        let [change] = list(&server, before.index, token).await.changes.try_into().expect("one change");
        assert_eq!((change.object.id.as_str(), change.count), ("busy", 3));
        assert_eq!(change.author.as_ref().map(|author| &author.accessor_id), author);
    }
    server.shut_down().await;
}
