//! Removes secrets from messages before they are written.
//!
//! Payloads of user events and the keys of locks are dropped. In every other text, known tokens and whatever looks like
//! a secret is replaced: values after names such as `token=`, user names and passwords in URLs, keys of the KV store,
//! private keys, and words that have the form of a gossip key.

use std::borrow::Cow;

use console_ui::messages::Msg;
use regex_lite::{Captures, Regex};
use serde_json::Value;
use shared_client::Settings;
use shared_events::{Body, LockEvent, UserEvent};
use shared_files::input::{SETTINGS_BYTES_MAX, read_text};

const HIDDEN: &str = "<hidden>";
/// The shortest known secret that is replaced. A shorter one would also match within ordinary words.
const SECRET_LENGTH_MIN: usize = 6;

#[derive(Debug)]
pub struct Redactor {
    /// Tokens and passwords that this process itself uses.
    known: Vec<String>,
    patterns: Vec<(Regex, &'static str)>,
}

impl Redactor {
    pub fn new(agents: &[Settings]) -> Self {
        let mut known: Vec<String> = Vec::new();
        for agent in agents {
            let file = agent.token_file.as_ref().and_then(|path| read_text(path, SETTINGS_BYTES_MAX).ok());
            known.extend(file.map(|text| text.trim().to_owned()));
            known.extend(agent.token.clone());
            known.extend(agent.basic_auth.clone().map(|(_, password)| password));
        }
        known.retain(|secret| secret.len() >= SECRET_LENGTH_MIN);
        known.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        known.dedup();
        let patterns = [
            (r"(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----.*", HIDDEN),
            // Keys of the KV store, and accessors of tokens.
            (r#"(/v1/(?:kv|acl/token)/)[^\s"'?]+"#, "$1<hidden>"),
            (r#"(://)[^/\s"'@]+@"#, "$1<hidden>@"),
            (r#"(?i)\b(bearer|basic)\s+[A-Za-z0-9+/=._~-]{8,}"#, "$1 <hidden>"),
            (
                concat!(
                    r"(?i)((?:token|passw(?:or)?d|passphrase|pwd|secret(?:[_-]?id)?|credentials?|encrypt|encryption[_-]?key",
                    r#"|api[_-]?key|access[_-]?key|private[_-]?key|gossip[_-]?key|authorization)\\?["']?\s*[:=]\s*\\?["']?)"#,
                    r#"[^\s"'&,;<)}\]\\][^\s"'&,;)}\]\\]*"#
                ),
                "$1<hidden>",
            ),
            // A token that follows its label without `=` or `:` between them.
            (r#"(?i)(\b(?:token|secret|secretid)[ "']+)[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"#, "$1<hidden>"),
            // 16 or 32 bytes in Base64, and JSON web tokens.
            (r"(^|[^A-Za-z0-9+/=])(?:[A-Za-z0-9+/]{22}==|[A-Za-z0-9+/]{43}=)", "$1<hidden>"),
            (r"\beyJ[A-Za-z0-9_-]{10,}\.[A-Za-z0-9_.-]+", HIDDEN),
        ];
        let patterns = patterns.map(|(pattern, with)| (Regex::new(pattern).expect("a constant pattern"), with)).into();
        Self { known, patterns }
    }

    /// Encodes a message without secrets.
    pub fn encode(&self, msg: &Msg) -> Option<Value> {
        let mut value = match msg {
            Msg::Event { agent, at, event } if matches!(event.body, Body::User(_) | Body::Lock(_)) => {
                let mut event = event.clone();
                match &mut event.body {
                    Body::User(UserEvent::Fired { payload, .. } | UserEvent::Asked { payload, .. }) => payload.clear(),
                    Body::Lock(
                        LockEvent::Acquired { key, .. }
                        | LockEvent::Released { key, .. }
                        | LockEvent::Invalidated { key, .. },
                    ) => HIDDEN.clone_into(key),
                    _ => {}
                }
                serde_json::to_value(Msg::Event { agent: *agent, at: *at, event }).ok()?
            }
            msg => serde_json::to_value(msg).ok()?,
        };
        self.clean_value(&mut value);
        Some(value)
    }

    fn clean_value(&self, value: &mut Value) {
        match value {
            Value::String(text) => {
                if let Cow::Owned(cleaned) = self.clean(text) {
                    *text = cleaned;
                }
            }
            Value::Array(rows) => rows.iter_mut().for_each(|row| self.clean_value(row)),
            Value::Object(fields) => {
                for (name, value) in fields.iter_mut() {
                    match value {
                        Value::String(text) if is_secret_name(name) && !text.is_empty() => HIDDEN.clone_into(text),
                        value => self.clean_value(value),
                    }
                }
            }
            _ => {}
        }
    }

    /// Replaces the secrets in a text.
    pub fn clean<'t>(&self, text: &'t str) -> Cow<'t, str> {
        let mut text = Cow::Borrowed(text);
        if text.len() < SECRET_LENGTH_MIN {
            return text;
        }
        for secret in &self.known {
            if text.contains(secret.as_str()) {
                text = Cow::Owned(text.replace(secret.as_str(), HIDDEN));
            }
        }
        for (pattern, with) in &self.patterns {
            if let Cow::Owned(cleaned) = pattern.replace_all(&text, |found: &Captures<'_>| expand(found, with)) {
                text = Cow::Owned(cleaned);
            }
        }
        text
    }
}

fn expand(found: &Captures<'_>, with: &str) -> String {
    let mut out = String::new();
    found.expand(with, &mut out);
    out
}

/// Names of fields, such as the metadata of a service, whose value is a secret.
fn is_secret_name(name: &str) -> bool {
    let name: String = name.to_ascii_lowercase().chars().filter(char::is_ascii_alphanumeric).collect();
    let parts = ["token", "password", "passwd", "secret", "credential", "apikey", "accesskey", "privatekey", "encrypt"];
    parts.iter().any(|part| name.contains(part))
}

#[cfg(test)]
mod tests {
    use shared_events::{Event, Origin, SessionIdentity};
    use shared_time::WallTime;

    use super::*;
    use console_ui::messages::connection::AgentId;

    #[test]
    fn keys_of_locks_are_not_recorded() {
        let session = SessionIdentity { session_id: "5f0c".into(), session: "job".into() };
        let event = Event {
            id: "ab12-7".parse().expect("an ID"),
            origin: Origin { node: "one".into(), boot: "ab12".into(), seq: 7 },
            time: WallTime::default(),
            node: "one".into(),
            body: Body::Lock(LockEvent::Acquired { key: "config/db".into(), session }),
        };
        let msg = Msg::Event { agent: AgentId(0), at: WallTime::default(), event: Box::new(event) };
        let encoded = Redactor::new(&[]).encode(&msg).expect("JSON").to_string();
        assert!(encoded.contains("job") && !encoded.contains("config"), "{encoded}");
    }

    #[test]
    fn secrets_are_hidden_and_other_text_is_kept() {
        let agent = Settings { token: Some("my-own-token".into()), ..Settings::default() };
        let redactor = Redactor::new(&[agent]);
        for (text, expected) in [
            ("leader is my-own-token now", "leader is <hidden> now"),
            ("GET /v1/kv/app/db?token=abc&x=1", "GET /v1/kv/<hidden>?token=<hidden>&x=1"),
            ("GET https://joe:pw@h:1/health: 200 OK", "GET https://<hidden>@h:1/health: 200 OK"),
            (r#"Output: {"password": "hunter2", "up": 1}"#, r#"Output: {"password": "<hidden>", "up": 1}"#),
            ("Authorization: Bearer abcdefgh123", "Authorization: <hidden> <hidden>"),
            ("key pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s= installed", "key <hidden> installed"),
            ("token 0bc6bc46-f25e-4262-b2d9-ffbe1d96be6f not found", "token <hidden> not found"),
            ("-----BEGIN EC PRIVATE KEY-----\nabc", "<hidden>"),
        ] {
            assert_eq!(redactor.clean(text), expected);
        }
        for kept in [
            "heartbeat timeout reached, starting election: last-leader=172.20.20.11:8300",
            "vote granted: from=5f0c11a2-f25e-4262-b2d9-ffbe1d96be6f term=41 tally=2",
            "Synced service: service=nginx201",
            "HTTP GET http://10.0.0.1/health: 503 Service Unavailable Output: busy",
            "token=<hidden>",
        ] {
            assert_eq!(redactor.clean(kept), kept);
        }
    }
}
