//! The pages of a cluster in which a client is HashiCorp's.

use serde_json::json;

use crate::support::real_consul::{RealConsul, program};
use crate::support::single_server::server;
use crate::support::web::{Tabs, Visitor};
use crate::support::{eventually, scratch};

const NODES: &str = "/ui/dc1/nodes";
const NODE: &str = "/ui/dc1/nodes/theirs";
const SERVICE: &str = "/ui/dc1/services/web";
const URLS: [&str; 3] = [NODES, NODE, SERVICE];

#[test]
#[ignore = "needs a real Consul"]
fn pages_follow_a_consul_agent_and_offer_only_what_works_for_it() {
    let dirs = [scratch(), scratch()];
    let ours = server(dirs[0].path(), &["-ui"]);
    let user = Visitor::at(&ours.http());
    let tabs = Tabs::open(&user, &URLS);
    let await_row = |url: &str, texts: &[&str]| {
        let row = || tabs.page(url).row("theirs").unwrap_or_default();
        eventually(&format!("{texts:?} on {url}"), row, |row| texts.iter().all(|text| row.contains(text)));
    };
    let theirs = RealConsul::client(&program(), dirs[1].path(), &["-node=theirs", "-retry-join", &ours.address]);
    await_row(NODES, &["alive", "client", "Consul 1."]);
    let filtered = user.open("/ui/dc1/nodes?filter=agent%3Dconsul");
    assert!(filtered.row("theirs").is_some() && filtered.row("one").is_none(), "{filtered:?}");

    let service = json!({ "Name": "web", "Port": 1, "Check": { "TTL": "1h", "Status": "passing" } });
    theirs.order("/v1/agent/service/register", &service.to_string());
    await_row(SERVICE, &["passing", &format!("{}:1", theirs.ip)]);
    theirs.order("/v1/agent/check/fail/service:web?note=no backend", "");
    await_row(SERVICE, &["critical", "no backend"]);

    // Only the node's own agent can do these, and Consul has no page for them.
    for (title, command) in [("Maintenance", "maint"), ("Leave", "leave")] {
        let dialog = user.follow(&user.open(NODE), title);
        assert!(dialog.document.first("main button").is_none(), "{dialog:?}");
        let shown = dialog.document.text_of("main code");
        assert!(shown.contains(command) && shown.contains(&theirs.address()), "{dialog:?}");
        assert!(dialog.links().iter().all(|link| !link.contains(&theirs.ip)), "{:?}", dialog.links());
    }
    theirs.order("/v1/agent/maintenance?enable=true&reason=new disk", "");
    await_row(NODES, &["maint", "new disk"]);
    await_row(SERVICE, &["maint"]);

    theirs.order("/v1/agent/leave", "");
    await_row(NODES, &["left"]);
    eventually("the end of the service", || tabs.page(SERVICE), |page| page.status == 404);
    let differences = || URLS.map(|url| tabs.difference(url));
    eventually("pages as after a reload", differences, |found| found.iter().all(Option::is_none));
}
