//! The dialogs of a node while the cluster changes under them.

use rustix::process::Signal;

use super::cluster::GuideCluster;
use crate::support::web::{Page, Visitor};
use crate::support::{Agent, eventually, simulate};

const STILL_RETURNED: &str = "DNS and health queries still return it";
const STILL_EXCLUDED: &str = "DNS and health queries still exclude it";

/// Presses a button of the dialog about `node`, after the confirmation that it asks for.
fn confirm(user: &Visitor, dialog: &Page, node: &str, fields: &[(&str, &str)], button: &str) -> Page {
    let mut typed = fields.to_vec();
    typed.extend(dialog.text().contains("To confirm, type").then_some(("confirm", node)));
    user.submit(dialog, &typed, button)
}

fn own_checks(agent: &Agent) -> String {
    agent.get("/v1/agent/checks").body
}

#[test]
fn maintenance_keeps_its_intent_when_another_user_was_quicker() {
    simulate!();
    let cluster = GuideCluster::started();
    let (client, _dir) = cluster.client("web-1");
    let user = Visitor::at(&client.http());
    let url = "/ui/dc1/nodes/web-1/maintenance";

    let dialog = user.open(url);
    assert_eq!(client.put("/v1/agent/maintenance?enable=true&reason=theirs", "").status, 200);
    let answer = confirm(&user, &dialog, "web-1", &[("reason", "mine")], "Enable");
    for part in ["Nothing was changed", "web-1 is already in maintenance", "in maintenance: theirs"] {
        assert!(answer.text().contains(part), "{part}: {answer:?}");
    }
    assert!(!answer.has_button("Disable"), "{answer:?}");
    assert_eq!(answer.field("reason").as_deref(), Some("mine"));
    assert!(own_checks(&client).contains("theirs"));

    let dialog = user.open(url);
    assert_eq!(client.put("/v1/agent/maintenance?enable=false", "").status, 200);
    let answer = confirm(&user, &dialog, "web-1", &[], "Disable");
    assert!(answer.text().contains("web-1 is no longer in maintenance") && !answer.has_button("Enable"), "{answer:?}");
    assert_eq!(own_checks(&client), "{}");
}

#[test]
fn maintenance_without_a_quorum_is_shown_as_pending_and_can_be_ended() {
    simulate!();
    let mut cluster = GuideCluster::started();
    let (client, _dir) = cluster.client("web-1");
    assert_eq!(client.put("/v1/agent/service/register", r#"{"Name": "web", "ID": "web-a"}"#).status, 200);
    let user = Visitor::at(&client.http());
    let url = "/ui/dc1/nodes/web-1";
    let of_instance = format!("{url}/maintenance?service=web-a");
    let page = confirm(&user, &user.open(&of_instance), "web-1", &[], "Enable");
    assert!(page.text().contains("Maintenance: done") && !page.text().contains("The catalog"), "{page:?}");

    for server in &mut cluster.servers[1..] {
        server.stop(Signal::KILL);
    }
    eventually("the catalog from the last server", || user.open(url), |page| page.text().contains("web-a"));
    let dialog = user.follow(&user.open(url), "Maintenance");
    let page = confirm(&user, &dialog, "web-1", &[("reason", "new disk")], "Enable");
    assert!(page.text().contains("no leader has confirmed it") && !page.text().contains("done"), "{page:?}");
    let page = eventually("the warning", || user.open(url), |page| page.text().contains(STILL_RETURNED));
    assert!(page.text().contains("in maintenance: new disk"), "{page:?}");

    confirm(&user, &user.follow(&page, "End the maintenance"), "web-1", &[], "Disable");
    confirm(&user, &user.open(&of_instance), "web-1", &[], "Disable");
    assert_eq!(own_checks(&client), "{}");
    let page = eventually("the other warning", || user.open(url), |page| page.text().contains(STILL_EXCLUDED));
    assert!(!page.text().contains(STILL_RETURNED), "{page:?}");

    cluster.servers[1].start_again();
    let is_settled =
        |page: &Page| page.text().contains("web-a") && !page.text().to_lowercase().contains("maintenance of");
    eventually("the catalog to follow", || user.open(url), is_settled);
}

#[test]
fn a_prune_ends_on_the_list_of_nodes() {
    simulate!();
    let cluster = GuideCluster::started();
    let user = Visitor::at(&cluster.servers[0].http());
    for (node, button, fields) in [("web-1", "Prune", &[][..]), ("web-2", "Force-leave", &[("prune", "1")])] {
        let (mut client, _dir) = cluster.client(node);
        let url = format!("/ui/dc1/nodes/{node}");
        let refusal = user.open(&format!("{url}/prune"));
        assert!(refusal.text().contains("is alive: only failed or left members can be pruned"), "{refusal:?}");
        client.stop(Signal::KILL);
        let is_offered = |page: &Page| page.links().iter().any(|link| link.ends_with("/prune"));
        let page = eventually("the failure", || user.open(&url), is_offered);
        let answer = confirm(&user, &user.follow(&page, button), node, fields, button);
        assert_eq!(answer.status, 200, "{answer:?}");
        assert!(answer.text().contains(&format!("{button}: done")) && answer.row("srv-1").is_some(), "{answer:?}");
        eventually("the end of the node", || user.open(&url).status, |status| *status == 404);
    }
}
