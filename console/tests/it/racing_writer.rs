//! Another writer changes an object at the last moment: after the console has compared it, just before its write.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use agent_launcher::http_request_with;
use agent_simulator::simulate;
use console_ui::messages::connection::AgentKind;
use console_ui::subjects::access::auth_methods::AUTH_METHODS;
use console_ui::subjects::access::binding_rules::BINDING_RULES;
use console_ui::subjects::access::policies::POLICIES;
use console_ui::subjects::access::roles::ROLES;
use console_ui::subjects::access::tokens::TOKENS;
use console_ui::subjects::catalog::queries::QUERIES;
use serde_json::{Value, json};

use crate::dev_agent::{DevAgent, TOKEN};
use crate::fake_agent::{FakeAgent, PATIENCE, json as json_reply, status};
use crate::files::{check, write};
use crate::writable_kinds::{jwt_method, operator};

/// A relay before an agent, which can slip in a write of its own.
struct Racer {
    /// The path below `/v1` and the body of the write that precedes the next change.
    next: Arc<Mutex<Option<(String, Value)>>>,
}

impl Racer {
    /// Leads all further requests for this agent through the relay.
    fn before(agent: &mut DevAgent) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let own = listener.local_addr().expect("an address").to_string();
        let behind = std::mem::replace(&mut agent.address, own);
        let next = Arc::new(Mutex::new(None));
        let racer = Self { next: next.clone() };
        std::thread::spawn(move || {
            for caller in listener.incoming().flatten() {
                let racer = Self { next: next.clone() };
                let behind = behind.clone();
                std::thread::spawn(move || racer.relay(caller, &behind));
            }
        });
        racer
    }

    fn relay(&self, mut caller: TcpStream, behind: &str) -> std::io::Result<()> {
        let mut agent = TcpStream::connect(behind)?;
        let mut answers = agent.try_clone()?;
        let mut back = caller.try_clone()?;
        std::thread::spawn(move || pass(&mut answers, &mut back, |_| {}));
        pass(&mut caller, &mut agent, |bytes| {
            let is_change = bytes.starts_with(b"PUT ") || bytes.starts_with(b"DELETE ");
            let next = self.next.lock().expect("no thread panicked").take_if(|_| is_change);
            if let Some((path, body)) = next {
                let token = format!("X-Consul-Token: {TOKEN}\r\n");
                let answer = http_request_with(behind, &format!("PUT /v1/{path}"), &token, &body.to_string(), PATIENCE);
                assert_eq!(answer.expect("an answer").status, 200, "{path}");
            }
        })
    }

    fn precede_with(&self, path: &str, body: Value) {
        *self.next.lock().expect("no thread panicked") = Some((path.to_owned(), body));
    }
}

/// Copies until either side ends, and shows each piece to `inspect` first.
fn pass(from: &mut TcpStream, to: &mut TcpStream, inspect: impl Fn(&[u8])) -> std::io::Result<()> {
    let mut buffer = [0; 16 << 10];
    while let count @ 1.. = from.read(&mut buffer)? {
        inspect(&buffer[..count]);
        to.write_all(&buffer[..count])?;
    }
    to.shutdown(std::net::Shutdown::Write)
}

/// Creates an object, and returns its path.
fn create(agent: &DevAgent, kind: &str, fields: &Value) -> String {
    let token = format!("X-Consul-Token: {TOKEN}\r\n");
    let line = if kind == "query" { "POST /v1/query".to_owned() } else { format!("PUT /v1/{kind}") };
    let created =
        http_request_with(&agent.address, &line, &token, &fields.to_string(), PATIENCE).expect("an answer").json();
    let id = ["AccessorID", "ID", "Name"].into_iter().find_map(|field| created[field].as_str());
    format!("{kind}/{}", id.expect("an ID"))
}

/// Returns the fields with a text that tells one version of an object from the next.
fn version(fields: &Value, text: &str) -> Value {
    let mut body = fields.clone();
    match body.get_mut("Service") {
        Some(service) => service["Service"] = text.into(),
        None => body["Description"] = text.into(),
    }
    body
}

#[track_caller]
fn assert_has(agent: &DevAgent, path: &str, text: &str) {
    let stored = agent.get(path).unwrap_or_default().to_string();
    assert!(stored.contains(text), "{path} lacks {text:?}: {stored}");
}

fn objects() -> [(&'static str, Value); 6] {
    [
        ("acl/policy", json!({"Name": "raced"})),
        ("acl/role", json!({"Name": "raced"})),
        ("acl/binding-rule", json!({"AuthMethod": "sso", "BindType": "service", "BindName": "raced"})),
        ("query", json!({"Name": "raced", "Service": {}})),
        ("acl/token", json!({"ServiceIdentities": [{"ServiceName": "raced"}]})),
        ("acl/auth-method", jwt_method("raced")),
    ]
}

#[test]
fn a_dialog_neither_overwrites_nor_deletes_a_version_that_it_has_not_shown() {
    simulate!();
    let mut operator = operator(AgentKind::Quorate);
    let racer = Racer::before(&mut operator.agent);
    create(&operator.agent, "acl/auth-method", &jwt_method("sso"));
    let lists = [&POLICIES, &ROLES, &BINDING_RULES, &QUERIES, &TOKENS, &AUTH_METHODS];
    for (list, (kind, fields)) in lists.into_iter().zip(objects()) {
        let path = create(&operator.agent, kind, &version(&fields, "first"));
        operator.open(list, "raced");
        if list == &TOKENS {
            operator.run("edit-object")
        } else {
            operator.press("e")
        }
        if list == &POLICIES {
            operator.save_in_editor("operator = \"read\"");
        } else {
            operator.save_fields(&version(&fields, "mine"));
        }
        racer.precede_with(&path, version(&fields, "second"));
        operator.confirm("somebody else has changed");
        assert_has(&operator.agent, &path, "second");

        operator.press("esc esc");
        operator.open(list, "raced");
        operator.press("X");
        racer.precede_with(&path, version(&fields, "third"));
        operator.confirm("somebody else has changed");
        assert_has(&operator.agent, &path, "third");

        operator.open(list, "raced");
        operator.press("X");
        operator.put(&path, &version(&fields, "fourth"));
        operator.confirm("somebody else has changed");
        assert_has(&operator.agent, &path, "fourth");
    }

    operator.open(&AUTH_METHODS, "sso");
    operator.press("E");
    operator.save_fields(&jwt_method("new"));
    racer.precede_with("acl/auth-method", version(&jwt_method("new"), "theirs"));
    operator.confirm("the auth method new exists already");
    assert_has(&operator.agent, "acl/auth-method/new", "theirs");
}

#[test]
fn apply_neither_overwrites_nor_deletes_a_version_that_it_has_not_planned_with() {
    simulate!();
    let mut agent = DevAgent::start("");
    let racer = Racer::before(&mut agent);
    create(&agent, "acl/auth-method", &jwt_method("sso"));
    let files = [
        ("policies", "raced.hcl", "operator = \"read\""),
        ("roles", "raced.json", r#"{"Description": "mine"}"#),
        ("binding-rules", "sso.json", r#"[{"BindType": "service", "BindName": "raced", "Description": "mine"}]"#),
        ("queries", "raced.json", r#"{"Service": {"Service": "mine"}}"#),
    ];
    for ((folder, file, mine), (kind, fields)) in files.into_iter().zip(objects()) {
        let path = create(&agent, kind, &version(&fields, "first"));
        let root = agent.directory.path().join(folder);
        check(&agent, &root, &format!("export --kind={folder}"), 0, &[]);
        let apply_after = |text: &str| {
            racer.precede_with(&path, version(&fields, text));
            let (code, output) = agent.run(&["apply", root.to_str().expect("UTF-8"), "--yes", "--prune"]);
            assert!(code != Some(0) && output.contains("somebody else has changed"), "{kind}: {output}");
            assert_has(&agent, &path, text);
        };
        write(&root, &format!("{folder}/{file}"), mine);
        apply_after("second");
        for entry in std::fs::read_dir(root.join(folder)).expect("the folder") {
            std::fs::remove_file(entry.expect("a file").path()).expect("removed");
        }
        apply_after("third");
    }
}

#[test]
fn a_write_is_repeated_without_its_condition_where_the_servers_have_none() {
    simulate!();
    let targets = Arc::new(Mutex::new(Vec::new()));
    let seen = targets.clone();
    let agent = FakeAgent::new(move |request| {
        seen.lock().expect("no thread panicked").push(request.target.clone());
        match request.target.split_once('?').map(|(_, query)| query) {
            Some("cas=7") => status(501, "not every server of this cluster supports this request: upgrade srv-2"),
            Some(_) => json_reply(r#"{"ID": "a", "ModifyIndex": 7}"#),
            None => json_reply("true"),
        }
    });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let settings = shared_client::Settings { address: agent.address.clone(), ..Default::default() };
        let client = shared_client::Client::new(&settings).expect("valid settings");
        let role = console_plan::document::ObjectType::Role;
        console_client::objects::delete(&client, role, "a", Some(7)).await.expect("the deletion");
    });
    let targets = targets.lock().expect("no thread panicked");
    assert_eq!(targets[1..], ["/v1/acl/role/a?cas=7", "/v1/acl/role/a"]);
}
