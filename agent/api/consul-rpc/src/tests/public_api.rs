//! The methods of the gRPC ports.

use agent_login::testing::Issuer;
use bytes::Bytes;
use h2::RecvStream;
use prost::Message;

use super::*;
use crate::public_grpc::acl::{LoginRequest, LoginResponse, LogoutRequest};
use crate::public_grpc::{self, Keepalive};

const LOGIN: &str = "hashicorp.consul.acl.ACLService/Login";
const LOGOUT: &str = "hashicorp.consul.acl.ACLService/Logout";
const FEATURES: &str = "hashicorp.consul.dataplane.DataplaneService/GetSupportedDataplaneFeatures";
const WATCH: &str = "hashicorp.consul.serverdiscovery.ServerDiscoveryService/WatchServers";

impl Fixture {
    async fn connect_public(&self, keepalive: Duration) -> TcpStream {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let options = public_grpc::Options {
            has_tls: false,
            handshake_timeout: PATIENCE,
            keepalive: Keepalive { interval: keepalive, timeout: keepalive },
            connections: ConnectionLimit::new(0),
        };
        public_grpc::serve(listener, options, self.context.clone(), &self.server.tasks);
        TcpStream::connect(address).await.expect("connected")
    }

    async fn grpc(&self, method: &str, token: &str, request: &impl Message) -> RecvStream {
        let (mut sender, connection) =
            h2::client::handshake(self.connect_public(PATIENCE).await).await.expect("a preface");
        let end = self.server.tasks.token();
        self.server.tasks.spawn("client", async move { drop(end.run_until_cancelled(connection).await) });
        let head = hyper::Request::post(format!("http://dc1/{method}")).header("x-consul-token", token);
        let (response, mut body) = sender.send_request(head.body(()).expect("a request"), false).expect("a stream");
        body.send_data(crate::grpc::frame(request), true).expect("sent");
        soon(response).await.expect("a response").into_body()
    }

    async fn code(&self, method: &str, token: &str, request: &impl Message) -> u8 {
        status(self.grpc(method, token, request).await).await
    }

    /// Creates an auth method, and returns a login request for it. The binding rule grants something only if `team` is
    /// `a`.
    async fn login_of(&self, team: &str) -> LoginRequest {
        let issuer = Issuer::new("first");
        let config = json!({"JWTValidationPubKeys": [issuer.pem()], "ClaimMappings": {"team": "team"}});
        self.as_root("ACL.AuthMethodSet", json!({"AuthMethod": {"Name": team, "Type": "jwt", "Config": config}})).await;
        let rule = json!({"AuthMethod": team, "Selector": "value.team == a", "BindType": "service", "BindName": "web"});
        self.as_root("ACL.BindingRuleSet", json!({"BindingRule": rule})).await;
        let bearer_token = issuer.sign(json!({"team": team, "groups": "x".repeat(20_000)}));
        LoginRequest { auth_method: team.to_owned(), bearer_token, ..LoginRequest::default() }
    }
}

async fn message(body: &mut RecvStream) -> Bytes {
    soon(body.data()).await.expect("a message").expect("data").split_off(5)
}

async fn status(mut body: RecvStream) -> u8 {
    while soon(body.data()).await.is_some() {}
    let trailers = soon(body.trailers()).await.expect("an end").expect("trailers");
    trailers["grpc-status"].to_str().expect("text").parse().expect("a number")
}

#[tokio::test]
async fn the_token_of_a_login_discovers_servers_until_its_logout() {
    let fixture = Fixture::with_root_token().await;
    let mut login = fixture.grpc(LOGIN, "", &fixture.login_of("a").await).await;
    let token = LoginResponse::decode(message(&mut login).await).expect("a response").token.expect("a token").secret_id;
    assert_eq!(status(login).await, 0);
    let watch = fixture.grpc(WATCH, &token, &()).await;
    let features = message(&mut fixture.grpc(FEATURES, &token, &()).await).await;
    assert_eq!(features, bytes("0a0408011001 0a020802 0a020803 0a020804"));
    let logout = LogoutRequest { token, datacenter: "dc1".to_owned() };
    assert_eq!(fixture.code(LOGOUT, "", &logout).await, 0);
    assert_eq!(status(watch).await, 16);
    assert_eq!(fixture.code(LOGOUT, "", &logout).await, 0);
}

#[tokio::test]
async fn refusals_have_the_status_codes_of_consul() {
    let fixture = Fixture::with_root_token().await;
    for token in ["", "anonymous", "unknown"] {
        assert_eq!(fixture.code(FEATURES, token, &()).await, 16, "{token}");
        assert_eq!(fixture.code(WATCH, token, &()).await, 16, "{token}");
    }
    let good = fixture.login_of("a").await;
    for (login, code) in [
        (LoginRequest { datacenter: "far".to_owned(), ..good.clone() }, 2),
        (LoginRequest { auth_method: "none".to_owned(), ..good.clone() }, 3),
        (fixture.login_of("b").await, 7),
        (LoginRequest { partition: "shop".to_owned(), ..good.clone() }, 12),
        (LoginRequest { bearer_token: "a.b.c".to_owned(), ..good }, 16),
    ] {
        assert_eq!(fixture.code(LOGIN, "root", &login).await, code);
    }
    for (token, code) in [("", 3), ("root", 7)] {
        let logout = LogoutRequest { token: token.to_owned(), ..LogoutRequest::default() };
        assert_eq!(fixture.code(LOGOUT, "root", &logout).await, code);
    }
    assert_eq!(fixture.code("subscribe.StateChangeSubscription/Subscribe", "root", &()).await, 12);
}

#[tokio::test]
async fn without_acls_discovery_is_open_and_logins_are_refused() {
    let fixture = Fixture::new().await;
    for (method, code) in [(FEATURES, 0), (LOGIN, 9), (LOGOUT, 9)] {
        assert_eq!(fixture.code(method, "", &()).await, code, "{method}");
    }
}

#[tokio::test]
async fn a_client_that_answers_no_ping_loses_its_connection() {
    let fixture = Fixture::new().await;
    let mut stream = fixture.connect_public(Duration::from_millis(50)).await;
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.expect("sent");
    let mut received = Vec::new();
    soon(stream.read_to_end(&mut received)).await.expect("closed");
    assert!(received.windows(4).any(|header| header == [0, 0, 8, 6]), "no ping in {received:?}");
}
