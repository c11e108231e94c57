//! `:search` over every kind of object, and the deletion of its rows as one plan: a model against a whole agent.

use agent_simulator::simulate;
use console_client::objects;
use console_fixture::assert_hides;
use console_plan::document::ObjectType;
use console_ui::messages::connection::AgentKind;
use serde_json::{Value, json};
use shared_client::Client;

use crate::guarded_changes::Operator;
use crate::plans::settings;
use crate::pseudo_terminal::eventually;
use crate::writable_kinds::{jwt_method, operator};

/// Creates objects of each kind, which refer to each other wherever they can.
fn plant(operator: &Operator, team: &str) {
    let put = |path: &str, body: Value| operator.put(path, &body);
    put("acl/policy", json!({"Name": team, "Rules": format!("service \"{team}\" {{ policy = \"write\" }}")}));
    put("acl/role", json!({"Name": team, "Policies": [{"Name": team}]}));
    let token = put("acl/token", json!({"Description": team, "Roles": [{"Name": team}]}));
    put("acl/auth-method", jwt_method(team));
    put("acl/binding-rule", json!({"AuthMethod": team, "BindType": "role", "BindName": team}));
    let secret = token["SecretID"].as_str().expect("a secret");
    put(&format!("agent/service/register?token={secret}"), json!({"Name": team}));
    let node = format!("{team}-host");
    put(
        "catalog/register",
        json!({"Node": node, "Address": "127.0.0.1", "Service": {"Service": format!("{team}-db")}}),
    );
    let session = put("session/create", json!({"Name": team, "Node": node, "Checks": [], "NodeChecks": []}));
    let session = session["ID"].as_str().expect("an ID");
    put(&format!("kv/{team}/lock?acquire={session}"), json!("held"));
    put(&format!("kv/{team}/config"), json!(1));
    create(operator, ObjectType::Query, &json!({"Name": team, "Session": session, "Service": {"Service": team}}));
    eventually("the instance", || operator.get(&format!("catalog/service/{team}"))[0].is_object());
}

/// Creates an object of a type whose endpoint takes no `PUT`.
fn create(operator: &Operator, object: ObjectType, document: &Value) {
    let settings = settings(&operator.agent.address);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let client = Client::new(&settings).expect("valid settings");
        objects::create(&client, object, document.as_object().expect("an object")).await.expect("a new object");
    });
}

/// The types of which an object has this text, by the API.
fn types_with(operator: &Operator, text: &str) -> Vec<ObjectType> {
    let list = |object: &ObjectType| operator.get(object.list_path().trim_start_matches("/v1/")).to_string();
    ObjectType::ALL.into_iter().filter(|object| list(object).contains(text)).collect()
}

fn remove_one_of_two_teams(mut operator: Operator, has_mesh: bool) {
    for team in ["gone", "stays"] {
        plant(&operator, team);
        if has_mesh {
            operator.put("config", &json!({"Kind": "service-defaults", "Name": team}));
            for source in ["a", "b"] {
                let intention = json!({"SourceName": source, "DestinationName": team, "Action": "deny"});
                create(&operator, ObjectType::Intention, &intention);
            }
        }
    }
    let types = types_with(&operator, "gone");
    assert_eq!(types.len(), ObjectType::ALL.len() - if has_mesh { 0 } else { 2 }, "{types:?}");

    operator.run("search gone");
    operator.press("* X");
    operator.sees(&["To delete: keys 2, policies 1, roles 1", "U restores only the keys"]);
    operator.confirm("deleted: keys 2");
    operator.sees(&["nothing found"]);
    assert_eq!(types_with(&operator, "gone"), []);
    assert!(operator.get("agent/services").get("gone").is_none());
    assert_eq!(types_with(&operator, "stays"), types);
    assert_eq!(["gone/config", "stays/config"].map(|key| operator.agent.value(key)), [None, Some("1".to_owned())]);

    operator.press("U");
    operator.sees(&["Other objects that stay deleted"]);
    operator.confirm("keys created: 2");
    assert_eq!(operator.agent.value("gone/config"), Some("1".to_owned()));
}

#[test]
fn all_that_a_team_has_left_is_deleted_as_one_plan() {
    simulate!();
    remove_one_of_two_teams(operator(AgentKind::Quorate), false);
}

#[test]
#[ignore = "needs a real Consul"]
fn all_that_a_team_has_left_in_consul_is_deleted_as_one_plan() {
    remove_one_of_two_teams(operator(AgentKind::HashiCorp), true);
}

#[test]
fn a_deletion_applies_only_to_the_versions_that_were_shown() {
    simulate!();
    let mut operator = operator(AgentKind::Quorate);
    let register = |operator: &Operator, id: &str, port: u16| {
        let service = json!({"Service": "team", "ID": id, "Port": port});
        operator.put("catalog/register", &json!({"Node": "far", "Address": "127.0.0.1", "Service": service}));
    };
    register(&operator, "early", 1);
    register(&operator, "late", 1);
    operator.agent.put("kv/team/early", "1");
    operator.agent.put("kv/team/same", "1");
    operator.run("search team");
    register(&operator, "early", 2);
    operator.agent.put("kv/team/early", "2");
    operator.press("* X");
    operator.sees(&["To delete: keys 1, instances 1.", "Left out, since somebody else has changed them"]);
    register(&operator, "late", 2);
    operator.confirm("instance team on far (late): not written: somebody else has changed");
    assert_eq!(operator.get("catalog/service/team").as_array().map(Vec::len), Some(2));
    assert_eq!(["team/early", "team/same"].map(|key| operator.agent.value(key)), [Some("2".to_owned()), None]);
}

#[test]
fn a_deletion_names_the_dependents_that_stay_and_the_mere_mentions() {
    simulate!();
    let mut operator = operator(AgentKind::Quorate);
    operator.put("acl/policy", &json!({"Name": "team"}));
    operator.put("acl/role", &json!({"Name": "team", "Policies": [{"Name": "team"}]}));
    operator.put("acl/token", &json!({"Description": "auditor", "Policies": [{"Name": "team"}]}));
    operator.put("catalog/register", &json!({"Node": "team", "Address": "127.0.0.1", "Service": {"Service": "pg"}}));
    operator.run("search team");
    operator.sees(&["found 5", "mention in Policies.Name: team", "mention in Node: team"]);
    operator.press("* X");
    operator.sees(&["Objects that only mention the text: 2."]);
    assert_hides(&mut operator.scenario, &["affected"]);
    operator.press("esc /");
    operator.fill("!mention", "enter * X");
    operator.sees(&["affected tokens (1): auditor", "affected instances (1): pg on team", "pg loses its last"]);
    assert_hides(&mut operator.scenario, &["affected roles"]);
}

#[test]
fn built_in_objects_running_agents_and_the_token_in_use_are_left_out() {
    simulate!();
    let mut operator = operator(AgentKind::Quorate);
    for (text, reason) in
        [("srv-1", "has a running agent"), ("management", "is built in"), ("token", "the token in use")]
    {
        operator.agent.put(&format!("kv/{text}"), "1");
        operator.run(&format!("search {text}"));
        operator.press("* X");
        operator.sees(&["To delete: keys 1.", reason]);
        operator.confirm("deleted: keys 1");
    }
}
