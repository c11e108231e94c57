//! The pages of an agent that serves only HTTPS.

use super::access_control::{MASTER, sign_in};
use super::browser::Browser;
use crate::support::{Agent, eventually, own_address, scratch};
use crate::tls::{run, settings, succeeds};

#[test]
#[ignore = "needs a browser"]
fn over_https_a_user_signs_in_sees_live_pages_and_writes() {
    // The test's CA is not among those of the browser.
    let browser = Browser::start_with("en", &["--ignore-certificate-errors".to_owned()]);
    let scratch = scratch();
    let dir = scratch.path();
    let address = own_address();
    succeeds(dir, "tls ca create", &[]);
    succeeds(dir, &format!("tls cert create -server -additional-ipaddress {address}"), &[]);
    let acl = format!(
        r#"acl {{ enabled = true default_policy = "deny" tokens {{ master = {MASTER:?} agent = {MASTER:?} }} }}"#
    );
    let more = format!("data_dir = {:?} ports {{ http = -1 https = 8501 }} {acl}", dir.join("data"));
    let config = format!("-hcl={}", settings(dir, "server", &more));
    let origin = format!("https://{address}:8501");
    let _agent = Agent::launch_at(address, None, dir, &["-server", "-bootstrap", "-node=one", "-ui", &config]);
    let environment = [("CONSUL_HTTP_TOKEN", MASTER), ("CONSUL_CACERT", "consul-agent-ca.pem")];
    let at_agent = [environment[0], environment[1], ("CONSUL_HTTP_ADDR", &origin)];
    eventually("the first key", || run(dir, "kv put first 1", &at_agent), |output| output.status.success());

    browser.open(&format!("{origin}/"));
    browser.follow("Sign in");
    sign_in(&browser, MASTER);
    browser.wait_for("QUORUM OK");
    browser.follow("4 Keys");
    browser.wait_for("first");
    succeeds(dir, "kv put late theirs", &at_agent);
    browser.follow("late");
    browser.fill("#value", "mine");
    browser.click("main button");
    browser.wait_for("+ mine");
    browser.click("main button");
    browser.wait_for("late was written");
    assert_eq!(succeeds(dir, "kv get late", &at_agent).trim(), "mine");

    // The offered command must name the address by itself.
    browser.open(&format!("{origin}/ui/dc1/nodes/one/maintenance"));
    let command = browser.run("return document.querySelector('main code').innerText");
    let command = command.as_str().and_then(|it| it.strip_prefix("agent ")).expect("a command");
    succeeds(dir, command, &environment);
    browser.follow("2 Nodes");
    browser.wait_for("in maintenance");
}
