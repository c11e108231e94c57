//! The lists of the service mesh that HashiCorp's secondaries copy after a restore.

use agent_rpc::msgpack::split;
use agent_store::PieceWriter;
use agent_store::command::{Command, RestoreCommand};
use bytes::Bytes;

use super::*;

async fn restored(kind: u8, values: &[Vec<u8>]) -> Fixture {
    let fixture = Fixture::new().await;
    let mut piece = PieceWriter::default();
    for value in values {
        piece.unused(kind, &Bytes::copy_from_slice(value));
    }
    let records = piece.take();
    let id = uuid::Uuid::new_v4();
    let commit = RestoreCommand::Commit { id, pieces: 1, checksum: crc32fast::hash(&records), last_index: 99 };
    for step in [RestoreCommand::Begin { id }, RestoreCommand::Piece { id, number: 0, records }, commit] {
        fixture.server.backend.write(Command::Restore(step)).await.expect("written");
    }
    fixture
}

async fn config_entries(fixture: &Fixture, kinds: &[&str]) -> Vec<Value> {
    let arguments = encode(&json!({"Kinds": kinds}));
    let reply = call(&fixture.context, "ConfigEntry.ListAll", arguments.into()).await.expect("a list");
    let reply: Bytes = decode(&reply).expect("a string");
    let parts = std::iter::successors(split(&reply), |(_, rest)| split(rest));
    parts.skip(2).step_by(2).map(|(entry, _)| decode(entry).expect("an entry")).collect()
}

#[tokio::test]
async fn intentions_of_consul_1_8_are_config_entries_for_later_secondaries() {
    let records =
        [("a", "default", "*", "allow", 8), ("b", "default", "web", "deny", 9), ("c", "team", "api", "allow", 9)];
    let records = records.map(|(id, namespace, source, action, precedence)| {
        encode(&json!({
            "ID": id, "SourceNS": namespace, "SourceName": source, "DestinationName": "db", "Action": action,
            "Precedence": precedence,
        }))
    });
    let fixture = restored(12, &records).await;
    let sources = json!([
        {"Name": "web", "Action": "deny", "Precedence": 9},
        {"Name": "*", "Action": "allow", "Precedence": 8},
    ]);
    let entry = json!({"Kind": "service-intentions", "Name": "db", "Sources": sources, "ModifyIndex": 100});
    assert_eq!(config_entries(&fixture, &["service-intentions"]).await, [entry]);
    for (arguments, count) in [(json!({"Legacy": true}), 0), (json!({}), 3)] {
        let list = fixture.call("Intention.List", arguments).await.expect("a list");
        assert_eq!(list["Intentions"].as_array().map(Vec::len), Some(count));
    }
    fixture.server.end().await;
}

#[tokio::test]
async fn config_entries_are_intentions_for_secondaries_of_consul_1_8() {
    let sources = json!([{"Name": "web", "Peer": "east", "Action": "allow"}, {"Name": "web", "Action": "deny"}]);
    let request = [encode("service-intentions"), encode(&json!({"Entry": {"Name": "db", "Sources": sources}}))];
    let fixture = restored(22, &[encode(&Bytes::from(request.concat()))]).await;
    assert_eq!(config_entries(&fixture, &["service-intentions"]).await[0]["Sources"], sources);
    assert!(config_entries(&fixture, &[]).await.is_empty());
    let expected = json!([{
        "ID": "00000000-0000-0064-0000-000000000000", "SourceNS": "default", "SourceName": "web",
        "DestinationNS": "default", "DestinationName": "db", "Action": "deny", "Hash": "100",
    }]);
    assert_eq!(fixture.call("Intention.List", json!({})).await.expect("a list")["Intentions"], expected);
    fixture.server.end().await;
}
