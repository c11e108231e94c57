//! A filter finds what the rows of a page show.

use serde_json::json;

use super::access_control::{MASTER, start_with};
use super::live::{ask, write};
use super::proxy::send;
use crate::support::web::Element;
use crate::support::{eventually, scratch, simulate};

pub(super) fn row_keys(within: &Element) -> Vec<String> {
    within.all("tr").into_iter().filter_map(|row| row.attribute("data-key")).map(str::to_owned).collect()
}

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
    let rows = |page: &str, filter: &str| row_keys(&Element::parse(&show(page, filter)));
    eventually("the leader", || rows("nodes?", "status=leader"), |rows| rows.len() == 1);
    for (page, filter, expected) in [
        ("services?", "status!=passing", &["db", "web"][..]),
        ("services?", "status=down", &["db"]),
        ("services?", "degraded node=n1 or node=n2", &["web"]),
        ("services?", "traefik.n3=true", &["db"]),
        ("services/web?", "10.9.0.2:7102 status=maint", &["n2/web"]),
        ("services/web?sort=address&", "", &["n2/web", "n1/web"]),
        ("services/db?", "[FD00::A]:7102", &["n3/db"]),
        ("nodes?", "status=maint", &["n2"]),
        ("nodes?sort=address&", "type=external", &["n2", "n1", "n3"]),
        ("kv/?", "\"name \"", &["name "]),
    ] {
        assert_eq!(rows(page, filter), expected, "{page} {filter}");
    }
    for (page, fields) in [
        ("nodes?", &["node", "status", "type", "address", "services", "", "agent"][..]),
        ("services?", &["service", "status", "instances"]),
        ("services/web?", &["node", "address", "status"]),
        ("services/db?", &["node", "address", "status"]),
        ("acls/tokens?", &["name", "policy"]),
    ] {
        for row in Element::parse(&show(page, "")).without(".glyph").all("tbody tr") {
            let key = row.attribute("data-key").expect("a key");
            // The name of a node is followed by the reason of its maintenance.
            let texts = row.elements().map(|cell| cell.first("a").unwrap_or(cell).text());
            let cells = fields.iter().zip(texts).filter(|(field, text)| !field.is_empty() && !text.is_empty());
            for filter in cells.map(|(field, text)| format!("{field}=\"{text}\"")) {
                assert!(rows(page, &filter).iter().any(|found| found == key), "{page} {filter}");
            }
        }
    }
    assert!(show("services?", "node=n1 or node=n2").contains("degraded"));
    assert!(show("kv/?", "").contains("&quot;name &quot;"));
    assert!(!show("services?", "traefik.n3=true").contains("unknown field"));
    assert!(show("services?", "stauts=down").contains("unknown field stauts; fields: service status"));
    assert!(show("services?", "service>a").contains("service is text"));
}

#[test]
fn names_that_differ_in_blanks_look_different_and_no_problem_is_left_out() {
    simulate!();
    let dir = scratch();
    let agent = start_with(&dir, &[]);
    let show = |page: &str| ask(&agent, MASTER, &format!("GET /ui/{page}"), "").body;
    for number in 0..49 {
        let name = if number == 0 { "a  b".to_owned() } else { format!("s{number}") };
        // Different outputs keep the problems apart.
        let output =
            format!("{} is broken", char::from(b'a' + number % 26).to_string().repeat(usize::from(number) + 3));
        let check = json!({ "CheckID": name, "Name": name, "ServiceID": name, "Status": "critical", "Output": output });
        let body = json!({ "Node": name, "Address": "10.9.0.1", "Service": { "Service": name }, "Check": check });
        write(&agent, MASTER, "catalog/register", &body);
    }
    write(&agent, MASTER, "session/create", &json!({ "Name": "a  b", "Node": "a  b", "Checks": [], "NodeChecks": [] }));
    write(&agent, MASTER, "acl/token", &json!({ "Description": "a  b" }));
    for page in ["", "dc1/nodes", "dc1/services", "dc1/services/a%20%20b", "dc1/sessions", "dc1/acls/tokens"] {
        let page = show(page);
        assert!(page.contains(r">&quot;a \u{20}b&quot;<") && !page.contains(">a  b<"), "{page}");
    }
    let overview = Element::parse(&show(""));
    let panel = overview.first("[aria-labelledby=attention]").expect("the panel");
    let count: usize = panel.text_of("header span").parse().expect("a number");
    assert!(count >= 49 && panel.text().contains(&format!("and {} more", count - 30)), "{}", panel.text());
    assert_eq!(row_keys(panel).len(), count);
}
