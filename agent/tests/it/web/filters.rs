//! A filter finds what the rows of a page show.

use serde_json::json;

use super::access_control::{MASTER, start_with};
use super::proxy::send;
use crate::support::{eventually, scratch, simulate};

#[test]
fn shown_words_addresses_tags_and_names_are_found() {
    simulate!();
    let dir = scratch();
    let agent = start_with(&dir, &[]);
    let ask = |line: &str, body: &str| send(&agent, line, &format!("X-Consul-Token: {MASTER}\r\n"), body);
    for (node, address, service, check, status) in [
        ("n1", "10.9.0.10", "web", "up", "passing"),
        ("n2", "10.9.0.2", "web", "_node_maintenance", "critical"),
        ("n3", "fd00::a", "db", "up", "critical"),
    ] {
        let service = json!({ "Service": service, "Port": 7102, "Tags": [format!("traefik.{node}=true")] });
        let check = json!({ "CheckID": check, "Name": check, "Status": status });
        let body = json!({ "Node": node, "Address": address, "Service": service, "Check": check }).to_string();
        eventually("a registration", || ask("PUT /v1/catalog/register", &body).status, |status| *status == 200);
    }
    for key in ["name", "name%20", "two%20%20words"] {
        assert_eq!(ask(&format!("PUT /v1/kv/{key}"), "").status, 200);
    }
    let show =
        |page: &str, filter: &str| ask(&format!("GET /ui/dc1/{page}filter={}", shared_go::url::query(filter)), "").body;
    let rows = |page: &str, filter: &str| -> Vec<String> {
        let body = show(page, filter);
        body.split("<tr data-key=\"").skip(1).filter_map(|row| Some(row.split_once('"')?.0.to_owned())).collect()
    };
    eventually("the leader", || rows("nodes?", "status=leader"), |rows| rows.len() == 1);
    for (page, filter, expected) in [
        ("services?", "status!=passing", &["db", "web"][..]),
        ("services?", "status=down", &["db"]),
        ("services?", "degraded node=n1 or node=n2", &["web"]),
        ("services?", "traefik.n3=true", &["db"]),
        ("services/web?", "10.9.0.2:7102 status=maint", &["n2/web"]),
        ("services/web?sort=address&", "", &["n2/web", "n1/web"]),
        ("services/db?", "[FD00::A]:7102", &["n3/db"]),
        ("kv/?", "\"name \"", &["name "]),
    ] {
        assert_eq!(rows(page, filter), expected, "{page} {filter}");
    }
    assert!(show("services?", "node=n1 or node=n2").contains("degraded"));
    assert!(show("kv/?", "").contains("&quot;name &quot;"));
    assert!(!show("services?", "traefik.n3=true").contains("unknown field"));
    assert!(show("services?", "stauts=down").contains("unknown field stauts; fields: service status"));
    assert!(show("services?", "service>a").contains("service is text"));
}
