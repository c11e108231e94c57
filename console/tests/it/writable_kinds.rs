//! `E`, `e` and `X` on every writable kind, and the restore of a whole snapshot: a model against a whole agent.

use agent_simulator::simulate;
use console_fixture as fixture;
use console_fixture::{answer, assert_hides};
use console_plan::document::ObjectType;
use console_ui::messages::connection::AgentKind;
use console_ui::model::actions::Confirmation;
use console_ui::model::kind::ObjectKind;
use console_ui::subjects::access::auth_methods::AUTH_METHODS;
use console_ui::subjects::access::roles::ROLES;
use console_ui::subjects::catalog::all_instances::ALL_INSTANCES;
use console_ui::subjects::catalog::config_entries::CONFIG_ENTRIES;
use console_ui::subjects::catalog::nodes::CATALOG_NODES;
use console_ui::subjects::catalog::queries::QUERIES;
use serde_json::{Value, json};
use shared_events::{Body, MemberEvent, MemberStatus};

use crate::dev_agent::{DevAgent, TOKEN};
use crate::guarded_changes::Operator;
use crate::pseudo_terminal::eventually;

/// The node of the agent in use, in the fixture and for real.
const NODE: &str = "srv-1";
const PUBLIC_KEY: &str = "-----BEGIN PUBLIC KEY-----\nMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAERgZahjJOqQuHGW8GV1emh1/ZFJbX\nhrNC4zFlcodLZeu8H+KGBiOojF/K6HDFDTBi9LX5YcuNFn9C2eCCNfk6VQ==\n-----END PUBLIC KEY-----\n";

pub(crate) fn operator(kind: AgentKind) -> Operator {
    let agent = if kind == AgentKind::HashiCorp { DevAgent::start_consul(NODE) } else { DevAgent::start_as(NODE, "") };
    let mut scenario = fixture::three();
    scenario.impact = None;
    scenario.model.cluster.agents[0].address.clone_from(&agent.address);
    scenario.model.cluster.agents[0].kind = Some(kind);
    Operator { agent, scenario, editor: String::new() }
}

impl Operator {
    pub(crate) fn run(&mut self, command: &str) {
        self.press(":");
        self.fill(command, "enter");
    }

    /// Saves the editor's document with these fields replaced.
    pub(crate) fn save_fields(&mut self, fields: &Value) {
        let mut document: Value = serde_json::from_str(&self.editor).expect("the editor has JSON");
        for (name, value) in fields.as_object().expect("an object") {
            document[name] = value.clone();
        }
        self.save_in_editor(&document.to_string());
    }

    /// Confirms in the form that the dialog asks for, and expects the outcome.
    #[track_caller]
    pub(crate) fn confirm(&mut self, outcome: &str) {
        match self.scenario.model.form().map(|form| form.confirmation.clone()) {
            Some(Confirmation::Words(words)) => self.fill(&words, "enter"),
            _ => self.press("y"),
        }
        self.sees(&[outcome]);
        self.press("esc");
    }

    fn listed(&self, path: &str) -> String {
        self.get(path).to_string()
    }
}

pub(crate) fn jwt_method(name: &str) -> Value {
    json!({"Name": name, "Type": "jwt", "Config": {"JWTValidationPubKeys": [PUBLIC_KEY]}})
}

/// New objects of a type, each with the text `created`; and an edit that adds the text `edited`, if one is possible.
fn cases(object: ObjectType) -> Vec<(Value, Option<Value>)> {
    let description = Some(json!({"Description": "edited"}));
    let meta = Some(json!({"Meta": {"state": "edited"}}));
    match object {
        ObjectType::Policy => vec![(json!("operator = \"read\""), Some(json!("key \"edited\" { policy = \"read\" }")))],
        ObjectType::Role => vec![(json!({"Name": "created", "Policies": [{"Name": "base"}]}), description)],
        ObjectType::BindingRule => vec![(json!({"AuthMethod": "base", "BindName": "created"}), description)],
        ObjectType::AuthMethod => vec![(jwt_method("created"), description)],
        ObjectType::Query => {
            let of_service = |name| json!({"Name": "created", "Service": {"Service": name}});
            vec![(of_service("web"), Some(of_service("edited")))]
        }
        ObjectType::Token => vec![(json!({"Description": "created"}), Some(json!({"Description": "created, edited"})))],
        ObjectType::ConfigEntry => vec![(json!({"Name": "created"}), Some(json!({"ExternalSNI": "edited"})))],
        ObjectType::Intention => vec![(json!({"SourceName": "created", "DestinationName": "db"}), description)],
        ObjectType::Session => vec![(json!({"Name": "created"}), None)],
        ObjectType::Node => vec![(json!({"Node": "created", "Address": "127.0.0.1"}), meta)],
        ObjectType::Instance => vec![
            (json!({"Name": "created", "Node": NODE, "Port": 80, "Checks": [{"TTL": "1h"}]}), meta.clone()),
            (json!({"Name": "created", "Node": "base", "Checks": [{"Name": "up"}]}), meta),
        ],
    }
}

fn create_edit_and_delete_each_kind(mut operator: Operator, has_mesh: bool) {
    operator.put("acl/policy", &json!({"Name": "base"}));
    operator.put("acl/auth-method", &jwt_method("base"));
    operator.put("catalog/register", &json!({"Node": "base", "Address": "127.0.0.1"}));
    for kind in ObjectKind::all() {
        let (Some(writable), Some(request)) = (kind.writable, kind.request) else { continue };
        if !has_mesh && matches!(writable.object, ObjectType::ConfigEntry | ObjectType::Intention) {
            continue;
        }
        let path = request.path.trim_start_matches("/v1/");
        // On tokens, the keys open a form, so their editor is opened through the palette.
        let open_editor = |operator: &mut Operator, key, command| match writable.object {
            ObjectType::Token => operator.run(command),
            _ => operator.press(key),
        };
        for (new, edit) in cases(writable.object) {
            operator.open(kind, "created");
            open_editor(&mut operator, "E", "create-object");
            match new.as_str() {
                Some(rules) => {
                    operator.save_in_editor(rules);
                    operator.fill("created", "up");
                }
                None => operator.save_fields(&new),
            }
            operator.confirm(if writable.object == ObjectType::Token { "with accessor" } else { "is written" });
            operator.press("esc");
            eventually(kind.name(), || operator.listed(path).contains("\"created\""));

            if let Some(edit) = edit {
                operator.open(kind, "created");
                open_editor(&mut operator, "e", "edit-object");
                match edit.as_str() {
                    Some(rules) => operator.save_in_editor(rules),
                    None => operator.save_fields(&edit),
                }
                operator.sees(&["+ ", "edited"]);
                operator.confirm("is written");
                operator.open(kind, "created");
                open_editor(&mut operator, "e", "edit-object");
                assert!(operator.editor.contains("edited"), "{kind:?}: {}", operator.editor);
                operator.press("esc");
            }

            operator.open(kind, "created");
            operator.press("X");
            operator.confirm(match writable.object {
                ObjectType::Session => "has ended",
                ObjectType::Node => "removed from the catalog",
                ObjectType::Instance => "deregistered",
                _ => ": deleted",
            });
            eventually(kind.name(), || !operator.listed(path).contains("\"created"));
        }
    }
}

#[test]
fn every_writable_kind_is_created_edited_and_deleted() {
    simulate!();
    create_edit_and_delete_each_kind(operator(AgentKind::Quorate), false);
}

#[test]
#[ignore = "needs a real Consul"]
fn every_writable_kind_of_consul_is_created_edited_and_deleted() {
    create_edit_and_delete_each_kind(operator(AgentKind::HashiCorp), true);
}

#[test]
fn secret_of_a_query_is_neither_shown_nor_lost() {
    simulate!();
    let mut operator = operator(AgentKind::Quorate);
    operator.open(&QUERIES, "web");
    operator.press("E");
    operator.save_fields(&json!({"Name": "web", "Token": TOKEN, "Service": {"Service": "web"}}));
    operator.sees(&["\"Token\": \"<new secret>\""]);
    operator.confirm("the prepared query web is written");

    operator.open(&QUERIES, "web");
    operator.press("e");
    assert!(operator.editor.contains("\"Token\": \"<hidden>\""), "{}", operator.editor);
    assert!(!format!("{:?}", operator.scenario.model).contains(TOKEN));
    let original = operator.editor.clone();
    operator.save_in_editor(&format!("{{\"Token\": \"{TOKEN}\""));
    operator.sees(&["invalid JSON", "line 1"]);
    assert_hides(&mut operator.scenario, &[TOKEN]);
    operator.save_in_editor(&original.replace("\"OnlyPassing\": false", "\"OnlyPassing\": true"));
    operator.confirm("is written");
    let query = &operator.get("query")[0];
    assert_eq!(json!([query["Token"], query["Service"]["OnlyPassing"]]), json!([TOKEN, true]));
}

#[test]
fn refused_text_is_kept_and_a_concurrent_change_is_not_overwritten() {
    simulate!();
    let mut operator = operator(AgentKind::Quorate);
    let role = operator.put("acl/role", &json!({"Name": "ops"}));
    let path = format!("acl/role/{}", role["ID"].as_str().expect("an ID"));
    operator.open(&ROLES, "ops");
    operator.press("e");
    operator.save_fields(&json!({"Name": "sre", "Policies": [{"Name": "missing"}]}));
    operator.press("y");
    operator.sees(&["refused", "missing", "e returns to your input"]);
    operator.press("e e");
    assert!(operator.editor.contains("missing"), "{}", operator.editor);
    operator.save_fields(&json!({"Policies": []}));
    operator.put(&path, &json!({"Name": "ops", "Description": "theirs"}));
    operator.press("y");
    operator.sees(&["somebody else has changed the role"]);
    operator.press("e");
    operator.sees(&["The diff is against their version"]);
    operator.confirm("is written");
    let role = operator.get(&path);
    assert_eq!(json!([role["Name"], role["Description"]]), json!(["sre", "theirs"]));
}

#[test]
fn no_write_replaces_another_object_or_goes_where_it_would_be_undone() {
    simulate!();
    let mut operator = operator(AgentKind::Quorate);
    operator.put("acl/auth-method", &jwt_method("ci"));
    operator.put("acl/binding-rule", &json!({"AuthMethod": "ci", "BindType": "role", "BindName": "deploy"}));
    let cases = [
        (&AUTH_METHODS, "E", Some(jwt_method("ci")), "the auth method ci exists already"),
        (&AUTH_METHODS, "e", Some(json!({"Name": "cd"})), "ci cannot be renamed to cd"),
        (&AUTH_METHODS, "X", None, "affected binding rules (1)"),
        (&CATALOG_NODES, "e", None, "srv-1 has an agent"),
        (&CATALOG_NODES, "E", Some(json!({"Node": "db-1"})), "db-1 has an agent"),
        (&ALL_INSTANCES, "E", Some(json!({"Node": "typo", "Name": "web"})), "the catalog has no node typo"),
        (&ALL_INSTANCES, "e", None, "the leader registers this service"),
        (&CONFIG_ENTRIES, "E", None, "no service mesh"),
    ];
    for (kind, key, fields, expected) in cases {
        operator.open(kind, "!nothing");
        operator.press(key);
        if let Some(fields) = fields {
            operator.save_fields(&fields);
            operator.press("y");
        }
        operator.sees(&[expected]);
        operator.press("esc esc");
    }
    assert_eq!(answer::<Vec<Value>>(operator.get("catalog/nodes")).len(), 1);
}

#[test]
fn whole_snapshot_is_verified_compared_and_restored() {
    simulate!();
    let mut operator = operator(AgentKind::Quorate);
    operator.agent.put("kv/old", "1");
    let snapshot = operator.agent.request("snapshot", None).expect("a snapshot");
    operator.agent.put("kv/new", "2");
    let later = operator.agent.request("snapshot", None).expect("a snapshot");
    let file = operator.agent.directory.path().join("monday.snap");
    let command = format!("restore-snapshot {}", file.display());
    let save = |bytes: &[u8]| std::fs::write(&file, bytes).expect("a file");

    save(&snapshot[..snapshot.len() / 2]);
    operator.run(&command);
    operator.fill("dc1", "enter");
    operator.sees(&["try another copy", "(locked)"]);
    operator.press("esc");

    save(&snapshot);
    operator.run(&command);
    operator.sees(&["2 -> 1", "The snapshot has your token, with the grants: global-management", "type  dc1"]);
    operator.sees(&["There is no undo"]);
    let mut upgraded = fixture::member(NODE, "172.20.20.10", fixture::IDS[0], MemberStatus::Alive);
    upgraded.tags.insert("impl".to_owned(), "quorate-0.8.0".to_owned());
    operator.scenario.event(60_000, NODE, Body::Member(MemberEvent::Updated(upgraded.into())));
    operator.sees(&["week"]);
    save(&later);
    operator.confirm("has changed since it was shown");

    save(&snapshot);
    operator.run(&command);
    operator.confirm("restored the state of index");
    assert_eq!(operator.get("kv/?keys=1"), json!(["old"]));
}
