//! How conditions reach the servers, and who may read them.

use serde_json::json;
use shared_api::conditions::{Conditions, Kind, PATH};

use crate::discovery::dig;
use crate::support::secured::{DEPLOYER, ROOT, Secured};
use crate::support::{Agent, eventually, scratch};

const NODE_READER: &str = "5f0c11a2-0000-0000-0000-000000000003";

fn list(agent: &Agent, token: &str) -> Conditions {
    serde_json::from_str(&agent.get(&format!("{PATH}?token={token}")).body).expect("a list")
}

/// Returns the subject and the evidence of the client's condition of this kind.
fn of_client(list: &Conditions, kind: Kind) -> Option<(&str, &str)> {
    let condition = list.conditions.iter().find(|it| it.node == "client" && it.kind == kind)?;
    Some((&condition.subject, &condition.evidence))
}

#[test]
fn a_client_reports_with_names_by_rpc_and_without_them_by_gossip() {
    let dir = scratch();
    let Secured { server, client } = Secured::start(dir.path(), |_| String::new());
    let policy = json!({ "Name": "nodes", "Rules": r#"node_prefix "" { policy = "read" }"# });
    server.put(&format!("/v1/acl/policy?token={ROOT}"), &policy.to_string());
    let token = json!({ "SecretID": NODE_READER, "Policies": [{ "Name": "nodes" }] });
    server.put(&format!("/v1/acl/token?token={ROOT}"), &token.to_string());
    server.put(&format!("/v1/agent/service/register?token={ROOT}"), r#"{ "Name": "web" }"#);
    let while_denied = || {
        dig(&client, "web.service.consul A");
        list(&server, ROOT)
    };
    let names_service = |list: &Conditions, name| of_client(list, Kind::DnsDenied).is_some_and(|it| it.0 == name);

    let whole = eventually("the client's report", while_denied, |list| names_service(list, "web"));
    assert_eq!((whole.reporting, whole.pending, whole.filtered), (2, 0, false));
    let metrics = server.get(&format!("/v1/agent/metrics?token={ROOT}")).body;
    assert!(metrics.contains(r#""Value":1,"Labels":{"severity":"warning","type":"dns-denied"}"#), "{metrics}");
    for agent in [&server, &client] {
        let of_nodes = list(agent, NODE_READER);
        assert_eq!((of_client(&of_nodes, Kind::DnsDenied), &*of_nodes.collector), (Some(("", "")), "server"));
        let of_nothing = list(agent, DEPLOYER);
        assert_eq!((of_nothing.conditions, of_nothing.reporting, of_nothing.filtered), (Vec::new(), 0, true));
    }

    // With a limit of 3 file descriptors the client cannot connect to the server, while its open sockets for gossip and
    // DNS keep working.
    let limit = client.limit_descriptors(Some(3));
    let is_cut_off = |list: &Conditions| of_client(list, Kind::ServerUnreachable).is_some_and(|it| it.0 == "server");
    let by_gossip = eventually("a report by gossip", while_denied, is_cut_off);
    assert!(names_service(&by_gossip, ""), "{by_gossip:?}");
    client.limit_descriptors(limit);
    eventually("the end of the condition", || list(&server, ROOT), |list| !is_cut_off(list));
}
