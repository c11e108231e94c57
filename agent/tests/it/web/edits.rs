//! A change applies to what its user saw, once, and no typed text is lost. The browser acts as people do, while the
//! pages refresh themselves.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::access_control::{MASTER, sign_in, start};
use super::browser::Browser;
use super::cluster::{GuideCluster, page};
use super::live::{ask, write};
use super::proxy::hidden_fields;
use crate::support::real_consul::{RealConsul, program};
use crate::support::web::Visitor;
use crate::support::{Agent, Answer, eventually, scratch, simulate, throughout};

const KEY_PAUSE: Duration = Duration::from_millis(200);
const BACKSPACE: &str = "\u{e003}";
const CONFLICT: &str = "Nothing was changed: somebody else has changed this meanwhile.";

pub(super) fn has(browser: &Browser, selector: &str) -> bool {
    browser.run(&format!("return document.querySelector({selector:?}) !== null")) == true
}

/// Gives the confirmation that the form asks for, if any.
pub(super) fn confirm(browser: &Browser) {
    if has(browser, "input[name=confirm][type=checkbox]:not(:checked)") {
        browser.click("input[name=confirm]");
    }
    if let Some(words) = browser.run("return document.querySelector('[for=confirm] strong')?.innerText").as_str() {
        browser.fill("#confirm", words);
    }
}

/// Waits until the script shows a note beside the form.
#[track_caller]
pub(super) fn wait_for_note(browser: &Browser, note: &str) {
    let selector = format!("[data-note={note}]:not([hidden])");
    eventually(&selector, || (has(browser, &selector), browser.text()), |(is_shown, _)| *is_shown);
}

/// A signed-in user, and a server at which somebody else works through the API.
struct Desk {
    browser: Browser,
    agent: Agent,
    _dir: TempDir,
}

impl Desk {
    fn start() -> Self {
        let browser = Browser::start("en");
        let dir = scratch();
        let desk = Self { browser, agent: start(&dir), _dir: dir };
        desk.sign_in(MASTER);
        desk
    }

    fn sign_in(&self, secret: &str) {
        self.open("sign-in");
        sign_in(&self.browser, secret);
    }

    fn open(&self, path: &str) {
        self.browser.open(&page(&self.agent, &format!("dc1/{path}")));
    }

    #[track_caller]
    fn put(&self, path: &str, body: &str) -> Value {
        let line = format!("PUT /v1/{path}");
        let answer = eventually(&line, || ask(&self.agent, MASTER, &line, body), |answer| answer.status == 200);
        serde_json::from_str(&answer.body).unwrap_or_default()
    }

    fn get(&self, path: &str) -> String {
        ask(&self.agent, MASTER, &format!("GET /v1/{path}"), "").body
    }

    #[track_caller]
    fn send(&self, expected: &str) {
        confirm(&self.browser);
        self.browser.click("main form button");
        self.assert_shown(expected);
    }

    #[track_caller]
    fn assert_shown(&self, expected: &str) {
        let text = self.browser.text().split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(text.contains(expected), "no {expected:?} in {text}");
    }

    #[track_caller]
    fn assert_value(&self, field: &str, expected: &str) {
        assert_eq!(self.browser.value(field).as_deref(), Some(expected), "{}", self.browser.text());
    }
}

#[test]
#[ignore = "needs a browser"]
fn a_value_that_was_saved_meanwhile_is_neither_deleted_nor_overwritten_unseen() {
    let desk = Desk::start();
    let browser = &desk.browser;
    let save = |value: &str| {
        desk.put("kv/k", value);
        wait_for_note(browser, "outdated");
    };
    desk.put("kv/k", "first");
    desk.open("kv/k/delete");
    save("second");
    desk.send(CONFLICT);
    desk.assert_shown("second");
    assert_eq!(desk.get("kv/k?raw"), "second");

    // A letter that is typed and removed leaves the form as it was drawn.
    desk.open("kv/k/edit");
    browser.click("#value");
    browser.press_slowly(&format!("x{BACKSPACE}"), KEY_PAUSE);
    save("third");
    desk.assert_value("#value", "second");
    browser.press_slowly("!", KEY_PAUSE);
    desk.send(CONFLICT);
    desk.assert_shown("- third + second!");

    // Back brings the reviewed text with its old version.
    browser.follow("History");
    desk.put("kv/k", "fourth");
    browser.back();
    eventually("the text", || browser.value("#value"), |text| text.as_deref() == Some("second!"));
    desk.put("kv/k", "fifth");
    wait_for_note(browser, "outdated");
    // The second click must not confirm the conflict that answers the first.
    browser.double_click("main form button");
    desk.assert_shown("- fifth + second!");
    assert_eq!(desk.get("kv/k?raw"), "fifth");
    desk.send("k was written");
    assert_eq!(desk.get("kv/k?raw"), "second!");

    // The result of that write does not stand above the answer to the next.
    browser.fill("#value", "draft");
    desk.send("+ draft");
    assert!(!browser.text().contains("was written"), "{}", browser.text());

    // Nobody gets the draft after its user has signed out.
    browser.follow("Token");
    browser.click("button[name=sign-out]");
    browser.back();
    browser.wait_for("Not signed in");
    let has_asked = || browser.run("return performance.getEntriesByName(location.href, 'resource').length > 0");
    eventually("the request for the draft", has_asked, |has_asked| *has_asked == true);
    throughout(KEY_PAUSE, "no draft", || browser.value("#value"), Option::is_none);
    desk.sign_in(MASTER);

    // Without the script, Back shows the old text with the old version, or the new one with the new version.
    browser.disable_scripts();
    desk.open("kv/k/edit");
    browser.fill("#value", "mine");
    desk.send("+ mine");
    desk.put("kv/k", "sixth");
    browser.back();
    let is_old = browser.value("#value").as_deref() == Some("mine");
    desk.send(if is_old { CONFLICT } else { "the value is unchanged" });
    assert_eq!(desk.get("kv/k?raw"), "sixth");
}

#[test]
#[ignore = "needs a browser"]
fn a_revoked_right_does_not_come_back_unseen() {
    let desk = Desk::start();
    let browser = &desk.browser;
    desk.put("acl/policy", r#"{"Name": "more"}"#);
    let grant = json!({ "Name": "ci", "Policies": [{ "Name": "global-management" }] }).to_string();
    let id = desk.put("acl/token", &grant)["AccessorID"].as_str().expect("an ID").to_owned();
    let token = format!("acl/token/{id}");
    let edit = |field: &str, text: &str| {
        desk.put(&token, &grant);
        desk.open(&format!("acls/tokens/{id}/edit"));
        desk.assert_value("#name", "ci");
        browser.fill(field, text);
        desk.put(&token, "{}");
        desk.send(CONFLICT);
        desk.assert_value(field, text);
        assert!(!desk.get(&token).contains("global-management"));
    };
    edit("#description", "new words");
    desk.assert_value("#policies", "");
    desk.send("saved");
    let saved = desk.get(&token);
    assert!(saved.contains("new words") && !saved.contains("global-management"), "{saved}");

    edit("#policies", "global-management more");
    desk.assert_shown("Your text would replace the present one: + global-management more");
}

#[test]
#[ignore = "needs a real Consul"]
fn a_policy_is_edited_and_deleted_at_servers_without_check_and_set() {
    let dir = scratch();
    let acl = format!(r#"-hcl=primary_datacenter = "dc1" acl {{ enabled = true tokens {{ master = "{MASTER}" }} }}"#);
    let server = RealConsul::start_with(&program(), &[&acl]);
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let client = Agent::start(dir.path(), &["-ui", "-node=ours", &acl, &data, &format!("-retry-join={}", server.ip)]);
    let created = write(&client, MASTER, "acl/policy", &json!({ "Name": "app", "Rules": "acl = \"write\"" })).json();
    let id = created["ID"].as_str().expect("an ID");
    let stored = || ask(&client, MASTER, &format!("GET /v1/acl/policy/{id}"), "").body;
    let user = Visitor::at(&client.http()).with_token(MASTER);
    let open = |action: &str| user.open(&format!("/ui/dc1/acls/policies/{id}/{action}"));

    let form = open("edit");
    write(&client, MASTER, &format!("acl/policy/{id}"), &json!({ "Name": "app", "Rules": "" }));
    let conflict = user.submit(&form, &[("description", "mine")], "Save");
    assert!(conflict.text().contains(CONFLICT), "{conflict:?}");
    let saved = user.submit(&conflict, &[], "Save");
    assert!(stored().contains("mine") && !stored().contains("write"), "{saved:?}");
    let deleted = user.submit(&open("delete"), &[], "Delete");
    assert!(deleted.text().contains("app was deleted") && !stored().contains("mine"), "{deleted:?}");
}

#[test]
#[ignore = "needs a browser"]
fn typed_text_survives_a_deletion_a_stop_a_proxy_a_restart_and_the_end_of_the_token() {
    let mut desk = Desk::start();
    let token = desk.put("acl/token", r#"{"Policies": [{"Name": "global-management"}]}"#);
    desk.sign_in(token["SecretID"].as_str().expect("a secret"));
    desk.open("kv/app/a/edit");
    desk.browser.fill("#value", "");
    desk.browser.click("#value");
    desk.browser.press_slowly("ab", KEY_PAUSE);
    ask(&desk.agent, MASTER, "DELETE /v1/kv/app/a", "");
    desk.browser.wait_for("The key app/a does not exist.");
    // The focus and the caret have stayed too.
    desk.browser.press_slowly("c", KEY_PAUSE);
    desk.send(CONFLICT);
    desk.assert_value("#value", "abc");

    let accessor = token["AccessorID"].as_str().expect("an ID");
    ask(&desk.agent, MASTER, &format!("DELETE /v1/acl/token/{accessor}"), "");
    desk.browser.wait_for("deleted or has expired");
    desk.send("Sign in in another tab");
    desk.assert_value("#value", "abc");

    desk.agent.stop(Signal::KILL);
    desk.browser.wait_for("The agent does not answer since");
    desk.send("unknown whether the change was made");
    let listener = TcpListener::bind(desk.agent.http()).expect("the port of the stopped agent");
    std::thread::scope(|scope| {
        scope.spawn(move || answer_as_a_proxy(&listener));
        desk.send("unknown whether the change was made");
    });
    desk.assert_value("#value", "abc");

    desk.agent.restart();
    desk.put("kv/restarted", "");
    desk.send("this form is from before the agent's last start");
    desk.assert_value("#value", "abc");
    let tabs = [desk.browser.tab(), desk.browser.new_tab()];
    desk.browser.switch_to(&tabs[1]);
    desk.sign_in(MASTER);
    desk.browser.switch_to(&tabs[0]);
    desk.send("app/a was written");
    assert_eq!(desk.get("kv/app/a?raw"), "abc");
}

/// Answers with an error page until it has answered a form. The live stream asks once a second, which limits the wait.
fn answer_as_a_proxy(listener: &TcpListener) {
    for mut stream in listener.incoming().flatten().take(60) {
        // Chromium opens spare connections, on which it sends nothing.
        stream.set_read_timeout(Some(Duration::from_secs(2))).expect("a time limit");
        let lines = BufReader::new(&stream).lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let _ =
            stream.write_all(b"HTTP/1.0 502 Bad Gateway\r\nContent-Type: text/html\r\nContent-Length: 4\r\n\r\n<h1>");
        if head.first().is_some_and(|line| line.starts_with("POST")) {
            // Closing a connection with unread bytes would reset it.
            let _ = std::io::copy(&mut stream, &mut std::io::sink());
            return;
        }
    }
}

#[test]
#[ignore = "needs a browser"]
fn a_double_click_applies_once_and_a_dialog_keeps_its_button() {
    let desk = Desk::start();
    let browser = &desk.browser;
    let open_dialog = || {
        desk.open("nodes/one/maintenance");
        has(browser, "#reason")
    };
    eventually("the node", open_dialog, |has_form| *has_form);
    desk.put("agent/maintenance?enable=true&reason=theirs", "");
    wait_for_note(browser, "outdated");
    assert_eq!(browser.run("return document.querySelector('main button').innerText"), "Enable");
    desk.send(CONFLICT);
    assert!(desk.get("agent/checks").contains("theirs"));

    for (name, has_script) in [("with", true), ("without", false)] {
        if !has_script {
            browser.disable_scripts();
        }
        desk.open("acls/tokens/create");
        browser.fill("#description", &format!("{name} the script"));
        browser.double_click("main form button");
        browser.wait_for("saved");
        assert_eq!(desk.get("acl/tokens").matches(&format!("{name} the script")).count(), 1);
        desk.open("kv/create");
        browser.fill("#name", name);
        browser.double_click("main form button");
        browser.wait_for(&format!("{name} was written"));
    }
}

#[test]
fn a_repeated_form_gets_the_first_answer_and_a_token_is_created_once_even_after_a_restart() {
    simulate!();
    let dir = scratch();
    let mut agent = start(&dir);
    let open = |agent: &Agent, page: &str| hidden_fields(&ask(agent, MASTER, &format!("GET /ui/dc1/{page}"), ""));
    let post = |agent: &Agent, page: &str, body: &str| ask(agent, MASTER, &format!("POST /ui/dc1/{page}"), body);
    let form = open(&agent, "kv/app/a/edit");
    let [first, repeated, other] =
        ["2", "2", "3"].map(|value| post(&agent, "kv/app/a/edit", &format!("{form}value={value}")));
    assert_eq!((first.status, first.header("location")), (303, repeated.header("location")));
    assert!(other.body.contains(CONFLICT), "{other:?}");
    // A form whose answer was lost, and that the agent does not remember, finds its own value.
    let forgotten = format!("{}value=2", form.replace("form-id", "no-id"));
    assert_eq!(post(&agent, "kv/app/a/edit", &forgotten).status, 303);
    let stranger = ask(&agent, "", "POST /ui/dc1/kv/app/a/edit", &format!("{form}value=2"));
    assert_eq!(stranger.status, 403, "another user's form is no repetition");

    let create = "acls/tokens/create";
    let body = open(&agent, create) + "description=only-once";
    let token_page = |answer: Answer| answer.header("location")?.split('?').next().map(str::to_owned);
    let first = token_page(post(&agent, create, &body)).expect("a redirect");
    agent.stop(Signal::TERM);
    agent.restart();
    let tokens = || ask(&agent, MASTER, "GET /v1/acl/tokens", "");
    eventually("the tokens", tokens, |answer| answer.status == 200);
    let body = hidden_fields(&post(&agent, create, &body)) + "description=only-once";
    assert_eq!(token_page(post(&agent, create, &body)), Some(first));
    assert_eq!(tokens().body.matches("only-once").count(), 1);
}

#[test]
fn a_folder_needs_its_name_if_the_token_cannot_see_its_locks() {
    simulate!();
    let dir = scratch();
    let agent = start(&dir);
    write(&agent, MASTER, "acl/policy", &json!({ "Name": "keys", "Rules": r#"key_prefix "" { policy = "write" }"# }));
    let token = write(&agent, MASTER, "acl/token", &json!({ "Policies": [{ "Name": "keys" }] })).json();
    for (secret, needs_name) in [(MASTER, false), (token["SecretID"].as_str().expect("a secret"), true)] {
        let dialog = ask(&agent, secret, "GET /ui/dc1/kv/app/delete-folder", "");
        assert_eq!((dialog.status, dialog.body.contains("To confirm, type")), (200, needs_name), "{dialog:?}");
    }
}

#[test]
fn a_write_that_the_leader_cannot_commit_is_called_unknown() {
    simulate!();
    let mut cluster = GuideCluster::started();
    let leader = cluster.leader();
    let visitor = Visitor::at(&cluster.servers[leader].http());
    cluster.servers[leader].put("/v1/kv/k", "old");
    let review = visitor.submit(&visitor.open("/ui/dc1/kv/k/edit"), &[("value", "mine")], "Review the change");
    for follower in (0..3).filter(|at| *at != leader) {
        cluster.servers[follower].stop(Signal::KILL);
    }
    let answer = visitor.submit(&review, &[], "Write");
    assert!(answer.text().contains("It is unknown whether the change was made"), "{answer:?}");
    assert_eq!(answer.field("value").as_deref(), Some("mine"));
}

#[test]
#[ignore = "needs a browser"]
fn the_dialogs_of_keys_name_their_key_its_lock_and_its_flags() {
    let desk = Desk::start();
    let browser = &desk.browser;
    desk.put("kv/cfg/web", "value");
    let create = |name: &str, expected: &str| {
        desk.open("kv/cfg/create");
        browser.fill("#name", name);
        desk.send(expected);
    };
    create("web/", "cfg/web/ was written");
    browser.follow("web/");
    browser.click("tbody a");
    browser.follow("Delete");
    desk.send("cfg/web/ was deleted");
    assert_eq!(desk.get("kv/cfg/?keys"), r#"["cfg/web"]"#);
    create("web ", "\"cfg/web \" was written");
    browser.follow("\"web \"");
    assert_eq!(browser.run("return document.title"), "\"cfg/web \" · dc1");
    for name in ["a//b", "../a", "a/./b", "a\u{200b}"] {
        create(name, "Consul's API cannot address a name");
        desk.assert_value("#name", name);
    }

    let session = desk.put("session/create", "{}")["ID"].as_str().expect("an ID").to_owned();
    desk.put(&format!("kv/app/leader?acquire={session}"), "");
    for (dialog, field) in [("kv/app/leader/delete", "[type=checkbox]"), ("kv/app/delete-folder", "#confirm")] {
        desk.open(dialog);
        desk.assert_shown("Sessions have locked app/leader");
        browser.click("main form button");
        assert!(has(browser, field) && desk.get("kv/app/?keys").contains("leader"), "{dialog}");
    }

    desk.put("kv/long?flags=42", &"京".repeat(100_000));
    desk.open("kv/long/edit");
    desk.assert_shown("京京京");
    let command = browser.run("return document.querySelector('main code').innerText");
    let command = command.as_str().and_then(|it| it.strip_prefix("agent ")).expect("a command").replace("@FILE", "new");
    let run = || crate::support::secured::command(&desk.agent.http(), MASTER, &command);
    assert!(run().is_ok() && run().is_err(), "{command} writes once");
    assert!(desk.get("kv/long").contains(r#""Flags":42"#));

    desk.open("acls/policies/create");
    browser.fill("#name", "no blanks");
    desk.send("The change was refused: Invalid Policy");
}

#[test]
#[ignore = "needs a browser"]
fn a_slowly_typed_filter_applies_and_a_failing_check_unfolds() {
    let desk = Desk::start();
    let browser = &desk.browser;
    for key in ["abc", "abd", "b"] {
        desk.put(&format!("kv/list/{key}"), "");
    }
    let wait_for_rows = |query: &str, count: usize| {
        let seen = || (browser.address(), browser.run("return document.querySelectorAll('tbody tr').length"));
        eventually(query, seen, |(address, rows)| address.ends_with(&format!("list/{query}")) && *rows == count);
    };
    desk.open("kv/list/?sort=-key&page=2");
    browser.press_slowly("/abc", KEY_PAUSE);
    wait_for_rows("?filter=abc&sort=-key", 1);
    browser.press_slowly(&BACKSPACE.repeat(3), KEY_PAUSE);
    wait_for_rows("?sort=-key", 3);

    desk.put("agent/check/register", r#"{"Name": "disk", "TTL": "1h", "Status": "passing"}"#);
    let report = |status: &str, is_open: bool| {
        let output = format!("now {status}\nfor a reason");
        desk.put("agent/check/update/disk", &json!({ "Status": status, "Output": output }).to_string());
        let fold = format!(
            "return [...document.querySelectorAll('details')].find(it => it.textContent.includes({output:?}))?.open"
        );
        eventually(&output, || browser.run(&fold), |open| *open == is_open);
    };
    desk.open("nodes/one");
    report("passing", false);
    report("critical", true);
    browser.click("details[open] summary");
    report("warning", false);
    report("passing", false);
    report("critical", true);
}

#[test]
#[ignore = "needs a browser"]
fn signing_in_returns_to_the_page_that_asked_if_the_token_may_open_it() {
    let desk = Desk::start();
    let browser = &desk.browser;
    let powerless = desk.put("acl/token", "{}");
    desk.open("sign-in");
    browser.click("button[name=sign-out]");
    desk.open("acls/policies?filter=a+b");
    browser.click("main a.button");
    sign_in(browser, powerless["SecretID"].as_str().expect("a secret"));
    desk.assert_shown("You are signed in, but this token may not open /ui/dc1/acls/policies");
    sign_in(browser, MASTER);
    assert_eq!(browser.address(), page(&desk.agent, "dc1/acls/policies?filter=a+b"));
}

#[test]
fn signing_in_leads_to_no_other_site() {
    simulate!();
    let dir = scratch();
    let agent = start(&dir);
    let body = hidden_fields(&agent.get("/ui/dc1/sign-in")) + "secret=" + MASTER;
    for to in ["//other.test/ui/", "http://other.test/ui/", "/v1/agent/self"] {
        let answer = ask(&agent, "", &format!("POST /ui/dc1/sign-in?to={to}"), &body);
        assert_eq!(answer.header("location"), Some("/ui/"), "{to}");
    }
}
