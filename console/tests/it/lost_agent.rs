//! With ACLs and one address, the token goes only to proven servers.

use agent_launcher::run_command;
use agent_simulator::simulate;
use console_client::reach::discovery;
use console_fixture::AGENT;
use console_platform::executor::Executor;
use console_ui::messages::connection::ConnectionError;
use console_ui::messages::{Effect, ListedServer, Msg};
use shared_client::Settings;

use crate::dev_agent::{DevAgent, TOKEN};
use crate::fake_agent::{FakeAgent, TestClient, hashicorp, status};

#[test]
fn the_status_is_asked_without_the_token() {
    simulate!();
    Executor::new().expect("a runtime").block_on(async {
        let fake = FakeAgent::new(|request| if request.token.is_some() { status(500, "") } else { hashicorp(request) });
        let mut client = TestClient::new(&[&fake.address]);
        client.client.authenticate(&console_client::base::secret::Secret::new(TOKEN), AGENT).expect("a valid token");
        client.client.perform(Effect::AskPublicStatus { like: AGENT, servers: vec!["127.0.0.1:8300".into()] });
        let leader = client.wait_for("the round", |msg| match msg {
            Msg::PublicStatus { statuses, .. } => Some(statuses.first().map(|status| status.leader.clone())),
            _ => None,
        });
        assert_eq!(leader.await.as_deref(), Some("127.0.9.1:8300"));
    });
}

#[test]
fn the_certificate_of_a_server_gets_the_token_and_that_of_a_client_does_not() {
    simulate!();
    let directory = tempfile::tempdir().expect("a directory");
    for line in ["tls ca create", "tls cert create -server", "tls cert create -client"] {
        let output = run_command(directory.path(), line.split(' '), &[]);
        assert!(output.status.success(), "{output:?}");
    }
    let [given, server, client] = ["server", "server", "client"].map(|role| {
        let stem = format!("{}/dc1-{role}-consul-0", directory.path().display());
        DevAgent::start(&format!(r#"ports {{ https = 8501 }} cert_file = "{stem}.pem" key_file = "{stem}-key.pem""#))
    });
    let host = |agent: &DevAgent| shared_api::address::host(&agent.address).to_owned();
    let settings = Settings {
        address: format!("https://{}:8501", host(&given)),
        token: Some(TOKEN.into()),
        ca_file: Some(directory.path().join("consul-agent-ca.pem")),
        // The certificates of both the server and the client have the name `localhost`.
        tls_server_name: Some("localhost".into()),
        ..Settings::default()
    };
    // The servers are listed under a wrong name, so no relay leads to them. An agent reveals its real name only to a
    // request with the token, so the errors show which agent got the token.
    let listed = [&server, &client].map(|agent| ListedServer { node: "two".into(), host: host(agent) });
    let found = Executor::new().expect("a runtime").block_on(discovery::find(&settings, listed.into(), false));
    let errors: Vec<_> = found.into_iter().filter_map(|server| server.error).collect();
    assert_eq!(errors, [ConnectionError::Other("is the agent of one".into()), ConnectionError::Withheld]);
}
