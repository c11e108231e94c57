//! The pages say what a token lacks, and who has a policy.

use serde_json::json;

use super::access_control::{MASTER, start};
use super::filters::row_keys;
use super::live::{ask, write};
use crate::support::single_server::{ACCESSOR, SECRET};
use crate::support::web::{Element, Visitor};
use crate::support::{scratch, simulate};

#[test]
fn a_limited_token_is_told_what_it_lacks_and_nothing_false() {
    simulate!();
    let dir = scratch();
    let agent = start(&dir);
    let rules = r#"service_prefix "" { policy = "read" } key_prefix "app/" { policy = "read" }"#;
    write(&agent, MASTER, "acl/policy", &json!({ "Name": "limited", "Rules": rules }));
    write(&agent, MASTER, "acl/token", &json!({ "SecretID": SECRET, "Policies": [{ "Name": "limited" }] }));
    write(&agent, MASTER, "kv-history/secret/", &json!({}));
    for (token, path, expected) in [
        (SECRET, "services", "none that your token may read; to see all, it needs node:read<"),
        (SECRET, "nodes", "it needs node:read<"),
        (SECRET, "sessions", "it needs session:read, key:read<"),
        (SECRET, "kv/", "only what your token may read; to see all, it needs key:read<"),
        (SECRET, "datacenters?service=consul", "it needs node:read<"),
        (SECRET, "services/consul", "Or your token may not read it."),
        (SECRET, "history", "it may not see their history"),
        (SECRET, "history?prefix=app/", "The history is off here"),
        (MASTER, "history", "secret/: recorded since"),
    ] {
        let page = ask(&agent, token, &format!("GET /ui/dc1/{path}"), "").body;
        assert!(page.contains(expected), "{path}: {page}");
        assert_eq!(page.contains("is off"), expected.contains("is off"), "{path}: {page}");
    }
    let missing = ask(&agent, MASTER, "GET /ui/dc1/services/none", "");
    assert!(missing.status == 404 && !missing.body.contains("your token"), "{missing:?}");
}

#[test]
fn a_policy_is_used_by_the_tokens_of_its_roles_and_a_token_has_its_name() {
    simulate!();
    let dir = scratch();
    let agent = start(&dir);
    let user = Visitor::at(&agent.http()).with_token(MASTER);
    let policy = write(&agent, MASTER, "acl/policy", &json!({ "Name": "web" })).json();
    write(&agent, MASTER, "acl/role", &json!({ "Name": "deployers", "Policies": [{ "Name": "web" }] }));
    let roles = json!([{ "Name": "deployers" }]);
    let token = json!({ "AccessorID": ACCESSOR, "Name": "ci-runner", "Description": "builds", "Roles": roles });
    write(&agent, MASTER, "acl/token", &token);

    let page = user.open(&format!("/ui/dc1/acls/policies/{}", policy["ID"].as_str().expect("an ID")));
    let users = user.follow(&page, "Tokens");
    assert_eq!(row_keys(&users.document), [ACCESSOR], "{users:?}");
    assert!(users.row("ci-runner").is_some_and(|row| row.contains("builds")), "{users:?}");
    assert_eq!(row_keys(&user.open("/ui/dc1/acls/tokens?filter=name%3Dci-runner").document), [ACCESSOR]);
    assert_eq!(user.follow(&users, "ci-runner").fact("Name").map(Element::text).as_deref(), Some("ci-runner"));
}
