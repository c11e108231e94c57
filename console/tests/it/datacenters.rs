//! The console's lines about the datacenters of a simulated federation.

use std::time::Duration;

use agent_launcher::{Agent, eventually, scratch};
use agent_simulator::simulate;
use console_client::reach::datacenters;
use serde_json::json;
use shared_client::{Client, Settings};

use crate::dev_agent::TOKEN;

#[test]
fn a_secondary_that_has_replicated_all_tokens_has_no_lag() {
    simulate!();
    let tokens = format!(r#"tokens {{ master = "{TOKEN}" replication = "{TOKEN}" }}"#);
    let acl = format!(r#"acl {{ enabled = true default_policy = "deny" enable_token_replication = true {tokens} }}"#);
    let config = format!(r#"-hcl=primary_datacenter = "dc1" {acl}"#);
    let dirs = [scratch(), scratch()];
    let primary = Agent::start(dirs[0].path(), &["-dev", &config]);
    let join = format!("-retry-join-wan={}", primary.address);
    let secondary = Agent::start(dirs[1].path(), &["-dev", &config, "-datacenter=dc2", &join]);
    let create = || secondary.put(&format!("/v1/acl/token?token={TOKEN}"), &json!({}).to_string());
    eventually("a new token", create, |answer| answer.status == 200);

    let settings = Settings { address: secondary.http(), token: Some(TOKEN.into()), ..Settings::default() };
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let read = async || datacenters::read(&Client::new(&settings)?, "", Duration::from_secs(10)).await;
    let lines = || datacenters::lines(&runtime.block_on(read()).expect("the datacenters"));
    eventually("no lag", lines, |lines| lines[0].1.ends_with("replicates dc1, lag 0"));
}
