//! The tokens that this agent itself uses. They come from the configuration, and requests to `/v1/agent/token/…`
//! replace them.
//!
//! With `acl.enable_token_persistence`, the tokens that requests have set are kept in `acl-tokens.json`, in Consul's
//! form.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use agent_runtime::{atomic_file, conditions};
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::{Map, Value};
use shared_acl::AclTokens;
use shared_api::conditions::Kind;
use tokio::sync::watch;

const FILE: &str = "acl-tokens.json";
/// The size limit of `acl-tokens.json`, far above the size of its tokens. A longer file is not read.
const FILE_BYTES_MAX: u64 = 64 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenKind {
    /// The token for the agent's own work.
    Agent,
    /// The recovery token, which only this agent knows.
    AgentMaster,
    ConfigFileServiceRegistration,
    /// The token for requests that have none.
    Default,
    Dns,
    Replication,
}

impl TokenKind {
    const ALL: [Self; 6] = [
        Self::Agent,
        Self::AgentMaster,
        Self::ConfigFileServiceRegistration,
        Self::Default,
        Self::Dns,
        Self::Replication,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Agent => "agent",
            Self::AgentMaster => "agent_master",
            Self::ConfigFileServiceRegistration => "config_file_service_registration",
            Self::Default => "default",
            Self::Dns => "dns",
            Self::Replication => "replication",
        }
    }

    /// Parses the name of a kind of token. Also accepts the names that Consul used before 1.4, and `agent_recovery`,
    /// which it uses from 1.11 on.
    pub fn parse(name: &str) -> Option<Self> {
        let name = match name {
            "acl_token" => "default",
            "agent_recovery" => "agent_master",
            old => old.strip_prefix("acl_").and_then(|name| name.strip_suffix("_token")).unwrap_or(old),
        };
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }
}

/// The tokens that this agent uses itself. Clones share them, and `Debug` shows none.
#[derive(Clone, Debug)]
pub struct AgentTokens(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    current: watch::Sender<Arc<AclTokens>>,
    /// The tokens that requests have set. Locked while the file is written.
    persisted: Mutex<Persisted>,
    /// The file that keeps the tokens which requests have set. None without `acl.enable_token_persistence`.
    file: Option<PathBuf>,
}

/// The contents of `acl-tokens.json`.
#[derive(Default, Serialize)]
struct Persisted {
    #[serde(skip_serializing_if = "String::is_empty")]
    agent: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    agent_master: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    config_file_service_registration: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    default: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    dns: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    replication: String,
}

impl std::fmt::Debug for Persisted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Persisted(hidden)")
    }
}

impl Persisted {
    fn of(&mut self, kind: TokenKind) -> &mut String {
        match kind {
            TokenKind::Agent => &mut self.agent,
            TokenKind::AgentMaster => &mut self.agent_master,
            TokenKind::ConfigFileServiceRegistration => &mut self.config_file_service_registration,
            TokenKind::Default => &mut self.default,
            TokenKind::Dns => &mut self.dns,
            TokenKind::Replication => &mut self.replication,
        }
    }
}

fn token_of(tokens: &mut AclTokens, kind: TokenKind) -> &mut String {
    match kind {
        TokenKind::Agent => &mut tokens.agent,
        TokenKind::AgentMaster => &mut tokens.agent_master,
        TokenKind::ConfigFileServiceRegistration => &mut tokens.config_file_service_registration,
        TokenKind::Default => &mut tokens.default,
        TokenKind::Dns => &mut tokens.dns,
        TokenKind::Replication => &mut tokens.replication,
    }
}

impl AgentTokens {
    /// Creates the configured tokens, without persisting later changes.
    pub fn new(configured: &AclTokens) -> Self {
        Self::with(configured.clone(), Persisted::default(), None)
    }

    /// Reads the tokens that earlier requests have set. They take precedence over the configured tokens. A file that
    /// cannot be read is logged, and has no effect.
    pub fn open(configured: &AclTokens, data_dir: &Path) -> Self {
        let path = data_dir.join(FILE);
        let mut persisted = load(&path).unwrap_or_default();
        let tokens = combine(configured, &mut persisted);
        Self::with(tokens, persisted, Some(path))
    }

    /// Takes over the tokens of a new configuration and of the file. Returns whether any changed.
    /// If the file cannot be read, as in the middle of an edit, its earlier tokens stay.
    pub fn reload(&self, configured: &AclTokens) -> bool {
        let mut persisted = self.0.persisted.lock();
        let tokens = match &self.0.file {
            Some(path) => {
                if let Some(loaded) = load(path) {
                    *persisted = loaded;
                }
                combine(configured, &mut persisted)
            }
            None => configured.clone(),
        };
        self.0.current.send_if_modified(|current| {
            let is_changed = **current != tokens;
            *current = Arc::new(tokens);
            is_changed
        })
    }

    fn with(tokens: AclTokens, persisted: Persisted, file: Option<PathBuf>) -> Self {
        let (current, _) = watch::channel(Arc::new(tokens));
        Self(Arc::new(Inner { current, persisted: Mutex::new(persisted), file }))
    }

    pub fn current(&self) -> Arc<AclTokens> {
        Arc::clone(&self.0.current.borrow())
    }

    /// Returns a receiver that sees every change of the tokens from now on.
    pub fn subscribe(&self) -> watch::Receiver<Arc<AclTokens>> {
        self.0.current.subscribe()
    }

    /// Sets a token, or unsets it with an empty text. The token takes effect even if it cannot be persisted. Blocks on
    /// the disk.
    pub fn set(&self, kind: TokenKind, secret: &str) -> io::Result<()> {
        let mut persisted = self.0.persisted.lock();
        self.0.current.send_modify(|tokens| secret.clone_into(token_of(Arc::make_mut(tokens), kind)));
        secret.clone_into(persisted.of(kind));
        if matches!(kind, TokenKind::Dns | TokenKind::Default) {
            conditions::retain(Kind::DnsDenied, |_| false);
        }
        match &self.0.file {
            Some(path) => atomic_file::replace(path, &serde_json::to_vec(&*persisted)?),
            None => Ok(()),
        }
    }
}

/// Returns the configured tokens, with the persisted ones in their place where there are any.
fn combine(configured: &AclTokens, persisted: &mut Persisted) -> AclTokens {
    let mut tokens = configured.clone();
    for kind in TokenKind::ALL {
        let kept = persisted.of(kind).clone();
        let configured = token_of(&mut tokens, kind);
        if kept.is_empty() {
            continue;
        }
        if !configured.is_empty() {
            let text = "token present in both the configuration and persisted token store, using the persisted token";
            tracing::warn!(target: "agent", "{:?} {text}", kind.name());
        }
        *configured = kept;
    }
    tokens
}

/// Reads the persisted tokens. Consul: names match in any case, and a field that is no string does not affect the
/// others.
fn load(path: &Path) -> Option<Persisted> {
    let warn = |error: &str| {
        tracing::warn!(target: "agent", path = %path.display(), error, "unable to load persisted tokens");
    };
    let fields = read(path).inspect_err(|error| warn(&error.to_string())).ok()?;
    // `agent_recovery`, the newer name, is applied last, so it wins over the older name of that token.
    let names = TokenKind::ALL.map(|kind| (kind.name(), kind)).into_iter();
    let mut persisted = Persisted::default();
    for (name, kind) in names.chain([("agent_recovery", TokenKind::AgentMaster)]) {
        for (_, value) in fields.iter().filter(|(found, _)| found.eq_ignore_ascii_case(name)) {
            match value {
                Value::String(secret) if !secret.is_empty() => secret.clone_into(persisted.of(kind)),
                Value::String(_) | Value::Null => {}
                _ => warn(&format!("{name} is not a string")),
            }
        }
    }
    Some(persisted)
}

fn read(path: &Path) -> io::Result<Map<String, Value>> {
    match std::fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Map::new()),
        Ok(found) if found.len() > FILE_BYTES_MAX => return Err(io::Error::other("the file is too long")),
        _ => {}
    }
    let bytes = std::fs::read(path)?;
    let text = shared_text::encoding::decode(&bytes).map_err(io::Error::other)?;
    // Only the position of a syntax error is reported, because its text may quote a part of a token.
    serde_json::from_str(&text).map(Option::unwrap_or_default).map_err(|error| {
        io::Error::other(format!("invalid JSON or type at line {}, column {}", error.line(), error.column()))
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn configured() -> AclTokens {
        AclTokens { agent: "from-file".to_owned(), master: "m".to_owned(), ..AclTokens::default() }
    }

    #[test]
    fn tokens_of_requests_outlive_a_restart_and_count_before_the_configuration() {
        let dir = tempfile::tempdir().expect("a directory");
        let tokens = AgentTokens::open(&configured(), dir.path());
        tokens.set(TokenKind::Agent, "by-request").expect("kept");
        tokens.set(TokenKind::Default, "d").expect("kept");
        let path = dir.path().join(FILE);
        assert_eq!(std::fs::read_to_string(&path).expect("a file"), r#"{"agent":"by-request","default":"d"}"#);
        assert_eq!(std::fs::metadata(&path).expect("a file").permissions().mode() & 0o777, 0o600);
        let restarted = AgentTokens::open(&configured(), dir.path()).current();
        assert_eq!((&*restarted.agent, &*restarted.default, &*restarted.master), ("by-request", "d", "m"));
        let reloaded = AclTokens { agent_master: "new".to_owned(), ..configured() };
        assert!(tokens.reload(&reloaded) && !tokens.reload(&reloaded));
        assert_eq!((&*tokens.current().agent, &*tokens.current().agent_master), ("by-request", "new"));
    }

    #[test]
    fn damaged_file_gives_no_token_and_no_error_text_with_one() {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::write(dir.path().join(FILE), r#""s3cret""#).expect("a file");
        let error = read(&dir.path().join(FILE)).expect_err("damaged").to_string();
        assert!(!error.contains("s3cret"), "{error}");
        assert_eq!(AgentTokens::open(&configured(), dir.path()).current().agent, "from-file");
    }

    #[test]
    fn the_file_is_read_as_by_go() {
        let dir = tempfile::tempdir().expect("a directory");
        for (text, agent, recovery) in [
            (r#"{"default":null,"agent":"a"}"#, "a", ""),
            (r#"{"default":5,"agent":"a","later":[]}"#, "a", ""),
            (r#"{"agent":"old","agent":"a"}"#, "a", ""),
            (r#"{"Agent":"a"}"#, "a", ""),
            (r#"{"agent":null,"agent_recovery":"r","agent_master":"old"}"#, "from-file", "r"),
            (r#"{"agent_master":"r","agent_recovery":""}"#, "from-file", "r"),
            ("null", "from-file", ""),
        ] {
            std::fs::write(dir.path().join(FILE), text).expect("a file");
            let tokens = AgentTokens::open(&configured(), dir.path()).current();
            assert_eq!((&*tokens.agent, &*tokens.agent_master), (agent, recovery), "{text}");
        }
    }

    #[test]
    fn a_reload_reads_the_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join(FILE);
        let tokens = AgentTokens::open(&configured(), dir.path());
        std::fs::write(&path, r#"{"agent":"edited"}"#).expect("a file");
        assert!(tokens.reload(&configured()));
        assert_eq!(tokens.current().agent, "edited");
        std::fs::write(&path, r#"{"agent":"ha"#).expect("a file");
        assert!(!tokens.reload(&configured()), "a damaged file changes nothing");
        std::fs::remove_file(&path).expect("removed");
        assert!(tokens.reload(&configured()));
        assert_eq!(tokens.current().agent, "from-file");
        tokens.set(TokenKind::Dns, "d").expect("kept");
        assert_eq!(std::fs::read_to_string(&path).expect("a file"), r#"{"dns":"d"}"#);
    }

    #[test]
    fn kinds_have_old_names() {
        for (name, expected) in [
            ("agent", Some(TokenKind::Agent)),
            ("acl_token", Some(TokenKind::Default)),
            ("acl_agent_master_token", Some(TokenKind::AgentMaster)),
            ("acl_replication_token", Some(TokenKind::Replication)),
            ("master", None),
            ("bogus", None),
        ] {
            assert_eq!(TokenKind::parse(name), expected, "{name}");
        }
    }
}
