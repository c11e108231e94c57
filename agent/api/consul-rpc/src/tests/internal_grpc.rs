//! gRPC on the RPC port: subscriptions, and the transfer of leadership.

use bytes::{Buf, Bytes};
use prost::Message;

use super::*;
use crate::protobuf::{Event, Payload, Subject, SubscribeRequest};

pub(super) async fn register(fixture: &Fixture, id: &str, status: &str) {
    let check = json!({"CheckID": id, "ServiceID": id, "Status": status, "Definition": {"TCP": "a:1", "Interval": 1_500_000_000}});
    let service =
        json!({"ID": id, "Service": "web", "Tags": [status], "Ports": [{"Name": "http", "Port": 80, "Default": true}]});
    let definition = json!({"Node": "cli1", "Address": "10.0.0.1", "Service": service, "Check": check});
    assert_eq!(fixture.call("Catalog.Register", definition).await, Ok(json!({})));
}

struct Client {
    body: h2::RecvStream,
    received: BytesMut,
}

impl Client {
    async fn subscribe(fixture: &Fixture, request: SubscribeRequest) -> Self {
        Self::call(fixture, "subscribe.StateChangeSubscription/Subscribe", "", request).await
    }

    async fn call(fixture: &Fixture, method: &str, token: &str, request: impl Message) -> Self {
        let mut stream =
            TcpStream::connect(fixture.listen(PATIENCE, Certificates::default()).await).await.expect("connected");
        stream.write_all(&[8]).await.expect("sent");
        let (mut sender, connection) =
            h2::client::Builder::new().initial_window_size(100).handshake::<_, Bytes>(stream).await.expect("a preface");
        let end = fixture.server.tasks.token();
        fixture.server.tasks.spawn("client", async move { drop(end.run_until_cancelled(connection).await) });
        let head = hyper::Request::post(format!("http://dc1/{method}"))
            .header("x-consul-token", token)
            .body(())
            .expect("a request");
        let (response, mut body) = sender.send_request(head, false).expect("a stream");
        body.send_data(crate::grpc::frame(&request), true).expect("sent");
        Self { body: soon(response).await.expect("a response").into_body(), received: BytesMut::new() }
    }

    /// Returns the next event as text, or the status with which the call ended.
    async fn next(&mut self) -> String {
        loop {
            let length = self.received.get(1..5).map(|mut bytes| 5 + bytes.get_u32() as usize);
            if let Some(length) = length.filter(|length| *length <= self.received.len()) {
                return words(Event::decode(&self.received.split_to(length)[5..]).expect("an event"));
            }
            let Some(data) = soon(self.body.data()).await else {
                let trailers = soon(self.body.trailers()).await.expect("an end").expect("trailers");
                return ["grpc-status", "grpc-message"].map(|name| trailers[name].to_str().expect("text")).join(" ");
            };
            let data = data.expect("data");
            self.body.flow_control().release_capacity(data.len()).expect("a window");
            self.received.extend_from_slice(&data);
        }
    }
}

fn words(event: Event) -> String {
    assert!(event.index > 0);
    match event.payload.expect("a payload") {
        Payload::EndOfSnapshot(_) => "end".to_owned(),
        Payload::NewSnapshotToFollow(_) => "reset".to_owned(),
        Payload::Batch(batch) => format!("[{}]", batch.events.into_iter().map(words).collect::<Vec<_>>().join(", ")),
        Payload::ServiceHealth(update) => {
            let instance = update.instance.expect("an instance");
            let service = instance.service.expect("a service");
            let check = &instance.checks[0];
            let interval = check.definition.as_ref().and_then(|it| it.interval.as_ref()).expect("an interval");
            assert_eq!((interval.seconds, interval.nanos, service.ports[0].port), (1, 500_000_000, 80));
            assert_eq!(service.port, 80);
            assert!(service.indexes.is_some_and(|it| it.modify_index > 0));
            format!("{}{} {}", if update.op == 0 { '+' } else { '-' }, service.id, check.status)
        }
    }
}

fn web() -> SubscribeRequest {
    let subject = Some(Subject { key: "web".into(), ..Subject::default() });
    SubscribeRequest { topic: 1, datacenter: "dc1".into(), subject, ..SubscribeRequest::default() }
}

#[tokio::test]
async fn a_subscription_has_a_snapshot_and_then_the_changes() {
    let fixture = Fixture::new().await;
    register(&fixture, "a", "passing").await;
    let mut client = Client::subscribe(&fixture, web()).await;
    assert_eq!([client.next().await, client.next().await], ["+a passing", "end"]);
    register(&fixture, "b", "warning").await;
    assert_eq!(client.next().await, "[+b warning]");
    register(&fixture, "a", "critical").await;
    assert_eq!(client.next().await, "[+a critical]");
    fixture.call("Catalog.Deregister", json!({"Node": "cli1", "ServiceID": "b"})).await.expect("deregistered");
    assert_eq!(client.next().await, "[-b warning]");

    let earlier = SubscribeRequest { key: "web".into(), subject: None, index: 3, ..web() };
    let mut resumed = Client::subscribe(&fixture, earlier).await;
    assert_eq!([resumed.next().await, resumed.next().await, resumed.next().await], ["reset", "+a critical", "end"]);
    fixture.server.end().await;
}

#[tokio::test]
async fn a_subscription_gets_only_what_its_token_may_read_or_a_reason() {
    let mut fixture = Fixture::new().await;
    register(&fixture, "a", "passing").await;
    fixture.enable_access_control(DefaultPolicy::Deny);
    let of_peer = Some(Subject { key: "web".into(), peer_name: "east".into(), ..Subject::default() });
    let unknown =
        "2 ACL system must be bootstrapped before making any requests that require authorization: ACL not found";
    for (request, expected) in [
        (SubscribeRequest { token: "unknown".into(), ..web() }, unknown),
        (SubscribeRequest { datacenter: "dc2".into(), ..web() }, "2 No path to datacenter"),
        (SubscribeRequest { topic: 3, ..web() }, "12 the service mesh is not supported"),
        (SubscribeRequest { subject: of_peer, ..web() }, "12 cluster peering is not supported"),
        (SubscribeRequest { subject: None, ..web() }, "3 Key is required"),
        (web(), "end"),
    ] {
        assert_eq!(Client::subscribe(&fixture, request).await.next().await, expected);
    }
    fixture.server.end().await;
}

#[tokio::test]
async fn a_change_that_is_too_large_for_one_message_resets_the_client() {
    let fixture = Fixture::new().await;
    for id in 0..8 {
        register(&fixture, &format!("web-{id}"), "passing").await;
    }
    let mut client = Client::subscribe(&fixture, web()).await;
    while client.next().await != "end" {}
    let check = json!({"CheckID": "disk", "Status": "critical", "Output": "x".repeat(500_000)});
    fixture
        .call("Catalog.Register", json!({"Node": "cli1", "Address": "10.0.0.1", "Check": check}))
        .await
        .expect("registered");
    assert_eq!(client.next().await, "10 subscription reset by server");
    fixture.server.end().await;
}

#[tokio::test]
async fn a_subscription_is_reset_when_its_token_loses_rules_or_is_deleted() {
    let fixture = Fixture::with_root_token().await;
    let draft = json!({"ServiceIdentities": [{"ServiceName": "web"}]});
    let token = fixture.as_root("ACL.TokenSet", json!({"ACLToken": draft, "Create": true})).await;
    let request = || SubscribeRequest { token: token["SecretID"].as_str().expect("a secret").into(), ..web() };
    for (method, arguments) in [
        ("ACL.TokenSet", json!({"ACLToken": {"AccessorID": token["AccessorID"]}})),
        ("ACL.TokenDelete", json!({"TokenID": token["AccessorID"]})),
    ] {
        let mut client = Client::subscribe(&fixture, request()).await;
        assert_eq!(client.next().await, "end");
        fixture.as_root(method, arguments).await;
        assert_eq!(client.next().await, "10 subscription reset by server", "{method}");
    }
    for (index, expected) in [(3, "10 subscription reset by server"), (0, "2 ACL not found")] {
        assert_eq!(Client::subscribe(&fixture, SubscribeRequest { index, ..request() }).await.next().await, expected);
    }
    fixture.server.end().await;
}

#[tokio::test]
async fn a_leadership_transfer_needs_a_token_and_a_known_server() {
    let fixture = Fixture::with_root_token().await;
    let method = "hashicorp.consul.internal.operator.OperatorService/TransferLeader";
    for (token, expected) in [("", "operator:write"), ("root", r#"id "x" was not found"#)] {
        let status = Client::call(&fixture, method, token, "x".to_owned()).await.next().await;
        assert!(status.contains(expected), "{status}");
    }
    fixture.server.end().await;
}
