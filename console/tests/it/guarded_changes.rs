//! Changes of policies, tokens, folders and the catalog: the dialogs of a model, whose effects a whole agent answers.

use std::ops::ControlFlow;

use agent_simulator::simulate;
use console_client::base::settings::Contexts;
use console_client::inquiry;
use console_client::jobs::{self, forecast};
use console_client::plan::job;
use console_fixture as fixture;
use console_fixture::{Scenario, answer, assert_hides, assert_shows, listed, t};
use console_ui::messages::lookup::Lookup;
use console_ui::messages::polled::Polled;
use console_ui::messages::{Effect, Msg};
use console_ui::model::kind::ObjectKind;
use console_ui::subjects::access::policies::POLICIES;
use console_ui::subjects::access::roles::ROLES;
use console_ui::subjects::access::sessions::SESSIONS;
use console_ui::subjects::access::tokens::TOKENS;
use console_ui::update::update;
use serde_json::{Value, json};
use shared_client::{Client, Settings};

use crate::dev_agent::{DevAgent, TOKEN};

const NOW_MS: i64 = 60_000;
const READ: &str = "operator = \"read\"\n";
const WRITE: &str = "operator = \"write\"\n";

pub(crate) struct Operator {
    pub(crate) agent: DevAgent,
    pub(crate) scenario: Scenario,
    /// The text with which the editor was opened last.
    pub(crate) editor: String,
}

impl Operator {
    fn new() -> Self {
        let mut scenario = fixture::three();
        scenario.impact = None;
        Self { agent: DevAgent::start(""), scenario, editor: String::new() }
    }

    pub(crate) fn put(&self, path: &str, body: &Value) -> Value {
        self.agent.put(path, &body.to_string())
    }

    pub(crate) fn get(&self, path: &str) -> Value {
        self.agent.get(path).unwrap_or_default()
    }

    /// Reads the lists of the Access screen and the list of this kind, and filters the latter.
    pub(crate) fn open(&mut self, kind: &'static ObjectKind, filter: &str) {
        self.press("0");
        self.scenario.model.place.screen = kind.screen;
        for kind in [&SESSIONS, &TOKENS, &POLICIES, &ROLES, kind] {
            let rows = self.get(kind.request.expect("a request").path.trim_start_matches("/v1/"));
            self.scenario.polled(NOW_MS, listed(kind, &rows));
        }
        self.scenario.model.place.focus.insert(kind.screen, kind);
        self.press("/ C-u");
        self.fill(filter, "enter g");
    }

    fn open_keys(&mut self, names: &[&str]) {
        self.press("8");
        self.scenario.polled(NOW_MS, Polled::Keys { folder: String::new(), names: answer(json!(names)) });
    }

    pub(crate) fn press(&mut self, keys: &str) {
        for key in keys.split(' ') {
            let effects = self.scenario.press(key);
            self.scenario.due.extend(effects);
            self.settle();
        }
    }

    pub(crate) fn fill(&mut self, text: &str, then: &str) {
        self.scenario.type_text(text);
        self.press(then);
    }

    pub(crate) fn save_in_editor(&mut self, text: &str) {
        self.scenario.send(Msg::Edited { at: t(NOW_MS), result: Ok(Some(text.to_owned())) });
        self.settle();
    }

    #[track_caller]
    pub(crate) fn sees(&mut self, texts: &[&str]) {
        assert_shows(&mut self.scenario, texts);
    }

    fn settle(&mut self) {
        let settings =
            Settings { address: self.agent.address.clone(), token: Some(TOKEN.into()), ..Settings::default() };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        self.scenario.tick(NOW_MS);
        while let Some(effect) = self.scenario.due.pop() {
            match effect {
                Effect::Forecast { change, .. } => {
                    let forecast = Box::new(runtime.block_on(forecast::read(&settings, &change)));
                    update(&mut self.scenario.model, Msg::Forecast { change, forecast });
                }
                Effect::Run { job, .. } => {
                    let (outcome, secret) =
                        runtime.block_on(jobs::run_for_secret(&settings, job, &jobs::NewKey::default()));
                    if let Some(msg) = secret.map(Msg::TokenCreated) {
                        assert!(serde_json::to_string(&msg).is_err(), "a recording could hold the secret");
                        update(&mut self.scenario.model, msg);
                    }
                    self.scenario.send(Msg::JobDone { at: t(NOW_MS), outcome });
                }
                Effect::Apply { proposal, .. } => {
                    let event = runtime.block_on(job::run(&settings, &proposal, &mut |_| ControlFlow::Continue(())));
                    update(&mut self.scenario.model, Msg::Plan { at: t(NOW_MS), event });
                }
                Effect::Lookup { lookup, .. } => {
                    let Lookup::Question { question, argument } = &lookup else { continue };
                    let contexts = Contexts::default();
                    let answer = runtime.block_on(async {
                        let client = Client::new(&settings).expect("valid settings");
                        inquiry::ask(&client, *question, argument, &contexts).await.expect("an answer")
                    });
                    update(&mut self.scenario.model, Msg::Inquired { at: t(NOW_MS), lookup, answer });
                }
                Effect::Reach(_) => self.scenario.reach(NOW_MS, |_| Ok(settings.address.clone())),
                Effect::Edit { text, .. } => self.editor = text,
                _ => continue,
            }
            self.scenario.tick(NOW_MS);
        }
    }

    /// The tokens with this description, oldest first.
    fn tokens(&self, description: &str) -> Vec<Value> {
        let mut tokens: Vec<Value> = answer(self.get("acl/tokens"));
        tokens.retain(|token| token["Description"] == description);
        tokens.sort_by_key(|token| token["CreateIndex"].as_u64());
        tokens
    }
}

fn text<'a>(object: &'a Value, field: &str) -> &'a str {
    object[field].as_str().expect("a text")
}

#[test]
fn policy_is_validated_created_and_deleted() {
    simulate!();
    let mut operator = Operator::new();
    operator.open(&POLICIES, "global-management");
    operator.press("X");
    operator.sees(&["global-management is built in"]);
    operator.press("E");
    operator.save_in_editor("operator = \"raed\"\n");
    operator.sees(&["invalid rules", "Write (locked)"]);
    operator.press("enter");
    assert!(operator.editor.contains("raed"), "{}", operator.editor);
    operator.save_in_editor(READ);
    operator.fill("ops", "enter enter enter enter");
    assert!(operator.editor.contains("raed"), "enter has opened the editor again");
    operator.press("y esc");
    assert_eq!(operator.get("acl/policy/name/ops")["Rules"], READ);
    operator.put("acl/token", &json!({"Description": "pager", "Policies": [{"Name": "ops"}]}));
    operator.open(&POLICIES, "name=ops");
    operator.press("X");
    operator.sees(&["pager", "type  ops  to confirm"]);
    operator.fill("ops", "enter");
    assert_eq!(operator.get("acl/policy/name/ops"), Value::Null);
}

#[test]
fn concurrent_change_of_a_policy_is_merged_and_not_overwritten() {
    simulate!();
    let mut operator = Operator::new();
    let policy = operator.put("acl/policy", &json!({"Name": "ops", "Rules": READ, "Datacenters": ["dc1"]}));
    let path = format!("acl/policy/{}", text(&policy, "ID"));
    operator.open(&POLICIES, "name=ops");
    operator.press("e");
    assert_eq!(operator.editor, READ);
    operator.save_in_editor(WRITE);
    operator.press("esc");
    operator.sees(&["esc again discards it"]);
    operator.sees(&["- operator = \"read\"", "+ operator = \"write\""]);
    let theirs = "acl = \"read\"\n";
    operator.put(&path, &json!({"Name": "ops", "Rules": theirs, "Description": "theirs", "Datacenters": ["dc1"]}));
    operator.press("y");
    operator.sees(&["somebody else has changed the policy", "e returns to your input"]);
    operator.press("e y e");
    assert_eq!(operator.get(&path)["Rules"], theirs);
    assert!(operator.editor.contains(&format!("{WRITE}=======\n{theirs}")), "{}", operator.editor);
    let merged = format!("{WRITE}{theirs}");
    operator.save_in_editor(&merged);
    operator.press("y");
    let policy = operator.get(&path);
    assert_eq!(
        json!([policy["Rules"], policy["Description"], policy["Datacenters"]]),
        json!([merged, "theirs", ["dc1"]])
    );
}

#[test]
fn secret_of_a_new_token_is_shown_once_on_request() {
    simulate!();
    let mut operator = Operator::new();
    operator.open(&TOKENS, "anonymous");
    operator.press("E");
    operator.fill("deploy", "tab");
    operator.fill("service:web builtin/dns x", "end");
    operator.sees(&["x is not a policy, role, identity or template", "Create (locked)"]);
    operator.press("bs tab tab y enter esc");
    let token = operator.tokens("deploy").remove(0);
    assert_eq!(token["ServiceIdentities"], json!([{"ServiceName": "web"}]));
    assert_eq!(token["TemplatedPolicies"][0]["TemplateName"], "builtin/dns");
    let secret = text(&token, "SecretID");
    assert_hides(&mut operator.scenario, &[secret]);
    operator.press("u");
    operator.sees(&[secret]);
    assert!(!format!("{:?} {:?}", operator.scenario.model, operator.scenario.sent).contains(secret));
    operator.press("esc");
    assert!(!format!("{:?}", operator.scenario.model).contains("<hidden>"));
}

fn deploy_token(operator: &mut Operator) -> Value {
    operator.put("acl/role", &json!({"Name": "ci"}));
    let identity = json!({"ServiceName": "web", "Datacenters": ["dc1"]});
    let token = json!({"Name": "ci-7", "Description": "deploy", "Roles": [{"Name": "ci"}], "ServiceIdentities": [identity], "ExpirationTTL": "1h"});
    let token = operator.put("acl/token", &token);
    operator.open(&TOKENS, "deploy");
    token
}

#[test]
fn rotation_deletes_the_old_token_only_after_the_secret_and_another_confirmation() {
    simulate!();
    let mut operator = Operator::new();
    let old = deploy_token(&mut operator);
    operator.press("R y X");
    operator.sees(&["u shows it"]);
    operator.press("u X y bs");
    let new = operator.tokens("deploy").remove(1);
    assert_eq!([&new["Roles"], &new["ServiceIdentities"]], [&old["Roles"], &old["ServiceIdentities"]]);
    assert!(new["ExpirationTime"].is_string(), "{new}");
    assert_eq!(new["Name"], "ci-7");
    operator.fill(&text(&old, "AccessorID")[..8], "enter");
    assert_eq!(operator.tokens("deploy"), [new]);
}

#[test]
fn edit_of_a_token_keeps_its_other_fields_and_no_outdated_one_is_written() {
    simulate!();
    let mut operator = Operator::new();
    let old = deploy_token(&mut operator);
    for (grants, result) in [("service:web node:db", "the token is written"), ("role:ci", "somebody else has changed")]
    {
        operator.press("e C-u");
        operator.fill(grants, "tab");
        operator.fill(&text(&old, "AccessorID")[..8], "enter");
        operator.sees(&[result]);
        operator.press("esc");
    }
    let new = operator.tokens("deploy").remove(0);
    for field in ["SecretID", "ServiceIdentities", "ExpirationTime"] {
        assert_eq!(new[field], old[field], "{field}");
    }
    assert_eq!(json!([new["Roles"], new["NodeIdentities"][0]["NodeName"]]), json!([null, "db"]));
}

#[test]
fn marked_tokens_and_sessions_end_together() {
    simulate!();
    let mut operator = Operator::new();
    for _ in 0..3 {
        operator.put("acl/token", &json!({"Description": "old"}));
        operator.put("session/create", &json!({"Name": "old"}));
    }
    operator.open(&TOKENS, "description=old");
    operator.press("m m X");
    operator.fill("all 2", "enter esc");
    assert_eq!(operator.tokens("old").len(), 1);
    operator.open(&SESSIONS, "old");
    operator.press("m m X y");
    assert_eq!(operator.get("session/list").as_array().map(Vec::len), Some(1));
}

#[test]
fn folder_is_counted_deleted_and_restored_without_touching_later_writes() {
    simulate!();
    let mut operator = Operator::new();
    for key in (0..70).map(|at| format!("app/{at:02}")).chain(["app/", "apple", "apples"].map(String::from)) {
        operator.agent.put(&format!("kv/{key}?flags=7"), "old");
    }
    operator.open_keys(&["app/", "apple", "apples"]);
    operator.press("m m X");
    operator.sees(&["to delete: 72.", "- app/00"]);
    operator.agent.put("kv/app/new", "theirs");
    operator.fill("72", "enter esc");
    assert_eq!(operator.get("kv/?keys=1"), json!(["app/new", "apples"]));
    operator.agent.put("kv/app/00", "theirs");
    operator.press("U");
    operator.sees(&["Keys to create: 71,", "somebody else has changed them: app/00."]);
    operator.press("y");
    assert_eq!(operator.agent.value("app/00").as_deref(), Some("theirs"));
    assert_eq!(operator.get("kv/app/69")[0]["Flags"], 7);

    operator.press("esc g X");
    operator.agent.put("kv/app/69", "theirs");
    operator.fill("app", "enter");
    operator.sees(&["applied: 64 of 72"]);
    // The undo covers the first attempt together with the retries that finish it. A later plan that changes nothing
    // does not replace that undo.
    operator.press("esc U space");
    operator.sees(&["to delete: 7.", "somebody else has changed them: app/69."]);
    operator.press("esc X y esc G m X");
    operator.agent.put("kv/apples", "theirs");
    operator.press("y");
    operator.sees(&["nothing was changed"]);
    operator.press("esc U y");
    assert_eq!(["app/01", "app/69"].map(|key| operator.agent.value(key)), [Some("old".into()), Some("theirs".into())]);
}

#[test]
fn only_a_node_without_an_agent_is_removed_from_the_catalog() {
    simulate!();
    let mut operator = Operator::new();
    for (node, service) in [("db-1", "api"), ("ghost", "api"), ("ghost", "billing")] {
        operator
            .put("catalog/register", &json!({"Node": node, "Address": "127.0.0.1", "Service": {"Service": service}}));
    }
    operator.press("4");
    operator.scenario.polled(NOW_MS, Polled::Services(answer(json!({"api": []}))));
    operator.settle();
    let entries = answer(operator.get("health/service/api"));
    operator.scenario.polled(NOW_MS, Polled::Instances { service: "api".into(), entries });
    operator.press("tab P");
    operator.sees(&["db-1 has a running agent"]);
    operator.press("j P");
    operator.sees(&["billing", "type  ghost  to confirm"]);
    operator.fill("ghost", "enter");
    assert_eq!(operator.get("catalog/node/ghost"), Value::Null);
}
