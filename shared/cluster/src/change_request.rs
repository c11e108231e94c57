//! Requests that change the cluster: as HTTP request and as shell command.
//!
//! A request is plain data: a dialog makes it, and each front end sends it in its own way.

use std::fmt;

use serde::{Deserialize, Serialize};
use shared_api::kv_history::HISTORY_PATH;
use shared_go::url;
use shared_i18n::t;

use crate::shell::Shell;

/// The most addresses in one join. Their requests run concurrently.
pub const JOIN_ADDRESSES_MAX: usize = 12;

/// One call of Consul's API that changes the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeRequest {
    Join {
        address: String,
        wan: bool,
    },
    /// Makes the receiving agent leave and stop.
    Leave {
        lose_quorum: bool,
    },
    ForceLeave {
        node: String,
        prune: bool,
    },
    /// Transfers the leadership to the voter with this Raft ID, or to the most up-to-date voter.
    Transfer {
        to: Option<String>,
    },
    /// Removes the server with this Raft ID from the Raft configuration.
    RemovePeer {
        id: String,
    },
    /// Sets maintenance mode on the receiving agent: of one service instance, or of the whole node.
    Maintain {
        service: Option<String>,
        enable: bool,
        reason: String,
    },
    /// Writes a key if its index is still `index`, or creates it if that is 0.
    WriteKey {
        key: String,
        /// The new value. Recordings leave it out.
        #[serde(skip)]
        value: String,
        flags: u64,
        index: u64,
    },
    /// Deletes a key if its index is still `index`.
    DeleteKey {
        key: String,
        index: u64,
    },
    /// Deletes all keys with this prefix.
    DeleteFolder {
        prefix: String,
    },
    /// Turns the history on for the keys with this prefix.
    EnableHistory {
        prefix: String,
    },
    /// Ends a session, which releases or deletes its keys.
    EndSession {
        id: String,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Put,
    Post,
    Delete,
}

impl fmt::Display for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Put => "PUT",
            Self::Post => "POST",
            Self::Delete => "DELETE",
        })
    }
}

impl ChangeRequest {
    pub fn method(&self) -> Method {
        match self {
            Self::Join { .. }
            | Self::Leave { .. }
            | Self::ForceLeave { .. }
            | Self::Maintain { .. }
            | Self::WriteKey { .. }
            | Self::EnableHistory { .. }
            | Self::EndSession { .. } => Method::Put,
            Self::Transfer { .. } => Method::Post,
            Self::RemovePeer { .. } | Self::DeleteKey { .. } | Self::DeleteFolder { .. } => Method::Delete,
        }
    }

    pub fn body(&self) -> &str {
        if let Self::WriteKey { value, .. } = self { value } else { "" }
    }

    /// The unescaped path and the query parameters.
    pub fn request(&self) -> (String, Vec<(&'static str, String)>) {
        match self {
            Self::Join { address, wan } => {
                let wan = wan.then(|| ("wan", "1".to_owned()));
                (format!("/v1/agent/join/{address}"), wan.into_iter().collect())
            }
            Self::Leave { lose_quorum } => {
                let insists = lose_quorum.then(|| ("lose-quorum", "yes".to_owned()));
                ("/v1/agent/leave".to_owned(), insists.into_iter().collect())
            }
            Self::ForceLeave { node, prune } => {
                let prune = prune.then(|| ("prune", String::new()));
                (format!("/v1/agent/force-leave/{node}"), prune.into_iter().collect())
            }
            Self::Transfer { to } => {
                let to = to.clone().map(|id| ("id", id));
                ("/v1/operator/raft/transfer-leader".to_owned(), to.into_iter().collect())
            }
            Self::RemovePeer { id } => ("/v1/operator/raft/peer".to_owned(), vec![("id", id.clone())]),
            Self::Maintain { service, enable, reason } => {
                let path = match service {
                    Some(id) => format!("/v1/agent/service/maintenance/{id}"),
                    None => "/v1/agent/maintenance".to_owned(),
                };
                let reason = Some(("reason", reason.clone())).filter(|(_, reason)| *enable && !reason.is_empty());
                (path, std::iter::once(("enable", enable.to_string())).chain(reason).collect())
            }
            Self::WriteKey { key, flags, index, .. } => {
                let flags = (*flags != 0).then(|| ("flags", flags.to_string()));
                (format!("/v1/kv/{key}"), std::iter::once(("cas", index.to_string())).chain(flags).collect())
            }
            Self::DeleteKey { key, index } => (format!("/v1/kv/{key}"), vec![("cas", index.to_string())]),
            Self::DeleteFolder { prefix } => (format!("/v1/kv/{prefix}"), vec![("recurse", String::new())]),
            Self::EnableHistory { prefix } => (format!("{HISTORY_PATH}{prefix}"), Vec::new()),
            Self::EndSession { id } => (format!("/v1/session/destroy/{id}"), Vec::new()),
        }
    }

    /// The request line, such as `PUT /v1/agent/force-leave/srv-3?prune`.
    pub fn line(&self) -> String {
        let (path, parameters) = self.request();
        let path = url::path(&path);
        let pairs = parameters.iter().map(|(name, value)| match value.as_str() {
            "" => (*name).to_owned(),
            value => format!("{name}={}", url::query(value)),
        });
        let tail: Vec<String> = pairs.collect();
        let method = self.method();
        if tail.is_empty() { format!("{method} {path}") } else { format!("{method} {path}?{}", tail.join("&")) }
    }

    /// The shell command that does the same, if there is one. `FILE` stands for a file with the value.
    pub fn shell(&self, shell: Shell<'_>) -> Option<String> {
        let flag = |is_set: bool, name: &str| if is_set { format!("{name} ") } else { String::new() };
        let (name, arguments) = match self {
            // Without an address yet, this is the start of the command.
            Self::Join { address, wan } if address.is_empty() => ("join", flag(*wan, "-wan")),
            Self::Join { address, wan } => ("join", flag(*wan, "-wan") + &quoted(address)),
            Self::Leave { lose_quorum } => ("leave", flag(*lose_quorum && shell.program == "agent", "-lose-quorum")),
            Self::ForceLeave { node, prune } => ("force-leave", flag(*prune, "-prune") + &last_argument(node)),
            Self::Transfer { to } => {
                let id = to.as_ref().map(|id| format!("-id={}", quoted(id)));
                ("operator raft transfer-leader", id.unwrap_or_default())
            }
            Self::RemovePeer { id } => ("operator raft remove-peer", format!("-id={}", quoted(id))),
            Self::Maintain { service, enable, reason } => {
                let service = service.as_ref().map_or(String::new(), |id| format!("-service={} ", quoted(id)));
                let reason = flag(*enable && !reason.is_empty(), &format!("-reason={}", quoted(reason)));
                (if *enable { "maint -enable" } else { "maint -disable" }, service + &reason)
            }
            Self::WriteKey { key, flags, index, .. } => {
                let flags = flag(*flags != 0, &format!("-flags={flags}"));
                ("kv put", format!("-cas -modify-index={index} {flags}{} @FILE", key_argument(key)))
            }
            Self::DeleteKey { key, index } => {
                ("kv delete", format!("-cas -modify-index={index} {}", key_argument(key)))
            }
            Self::DeleteFolder { prefix } => ("kv delete", format!("-recurse {}", key_argument(prefix))),
            Self::EnableHistory { prefix } => ("kv history -enable", key_argument(prefix)),
            // Consul has no command for sessions.
            Self::EndSession { .. } => return None,
        };
        shell.command(name, &arguments)
    }
}

/// Why a text is not a valid list of addresses to join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JoinError {
    /// This word is no address, such as a pasted URL.
    Invalid(String),
    TooMany,
}

impl JoinError {
    /// The reason in the reader's language.
    pub fn text(&self) -> String {
        match self {
            Self::Invalid(address) => t!("{address} is not a host or host:port", address),
            Self::TooMany => t!("at most {count} addresses can be joined at once", count = JOIN_ADDRESSES_MAX),
        }
    }
}

/// Splits a text into the addresses to join, at blanks and commas. Consul's API takes one address in each request.
pub fn join_addresses(text: &str) -> Result<Vec<&str>, JoinError> {
    let mut addresses = Vec::new();
    for address in text.split(|c: char| c.is_whitespace() || c == ',').filter(|word| !word.is_empty()) {
        if address.contains(['/', '?', '#', '@']) {
            return Err(JoinError::Invalid(address.to_owned()));
        }
        if !addresses.contains(&address) {
            addresses.push(address);
        }
        if addresses.len() > JOIN_ADDRESSES_MAX {
            return Err(JoinError::TooMany);
        }
    }
    Ok(addresses)
}

/// Quotes a text for a POSIX shell where necessary.
pub fn quoted(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=@%+,".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', "'\\''"))
    }
}

/// Quotes a key or prefix as the last argument of a `kv` command. That command reads `/` as all keys, and drops one
/// leading slash.
pub fn key_argument(name: &str) -> String {
    match name.chars().next() {
        None | Some('/') => quoted(&format!("/{name}")),
        Some(_) => last_argument(name),
    }
}

/// Quotes an argument that follows the flags of a command, with `--` in front if it would be taken for a flag.
pub fn last_argument(text: &str) -> String {
    if text.starts_with('-') { format!("-- {}", quoted(text)) } else { quoted(text) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(order: &ChangeRequest, line: &str, shell: &str) {
        assert_eq!(order.line(), line);
        assert_eq!(order.shell(Shell { program: "agent", address: "h:1" }).as_deref(), Some(shell));
    }

    #[test]
    fn a_key_is_an_argument_that_the_commands_take() {
        for (name, expected) in [("", "/"), ("app/", "app/"), ("/a", "//a"), ("-a", "-- -a"), ("a b", "'a b'")] {
            assert_eq!(key_argument(name), expected);
        }
    }

    #[test]
    fn addresses_to_join_are_split_at_blanks_and_commas() {
        assert_eq!(join_addresses(" a:1  [::1]:2,b, a:1\n"), Ok(vec!["a:1", "[::1]:2", "b"]));
        assert_eq!(join_addresses(" , "), Ok(Vec::new()));
        assert_eq!(join_addresses("a http://b"), Err(JoinError::Invalid("http://b".into())));
        let many: String = (0..=JOIN_ADDRESSES_MAX).map(|at| format!("h{at} ")).collect();
        assert_eq!(join_addresses(&many), Err(JoinError::TooMany));
    }

    #[test]
    fn change_requests_have_a_request_line_and_a_shell_command() {
        let address = "10.0.0.2".to_owned();
        let node = "srv-3".to_owned();
        check(
            &ChangeRequest::Join { address: address.clone(), wan: false },
            "PUT /v1/agent/join/10.0.0.2",
            "agent join -http-addr=h:1 10.0.0.2",
        );
        check(
            &ChangeRequest::Join { address, wan: true },
            "PUT /v1/agent/join/10.0.0.2?wan=1",
            "agent join -http-addr=h:1 -wan 10.0.0.2",
        );
        check(
            &ChangeRequest::Join { address: "fe80::1%eth0;x?wan=1".into(), wan: false },
            "PUT /v1/agent/join/fe80::1%25eth0;x%3Fwan=1",
            "agent join -http-addr=h:1 'fe80::1%eth0;x?wan=1'",
        );
        check(&ChangeRequest::Leave { lose_quorum: false }, "PUT /v1/agent/leave", "agent leave -http-addr=h:1");
        check(
            &ChangeRequest::Leave { lose_quorum: true },
            "PUT /v1/agent/leave?lose-quorum=yes",
            "agent leave -http-addr=h:1 -lose-quorum",
        );
        check(
            &ChangeRequest::ForceLeave { node, prune: true },
            "PUT /v1/agent/force-leave/srv-3?prune",
            "agent force-leave -http-addr=h:1 -prune srv-3",
        );
        check(
            &ChangeRequest::Transfer { to: None },
            "POST /v1/operator/raft/transfer-leader",
            "agent operator raft transfer-leader -http-addr=h:1",
        );
        check(
            &ChangeRequest::Transfer { to: Some("9a37".into()) },
            "POST /v1/operator/raft/transfer-leader?id=9a37",
            "agent operator raft transfer-leader -http-addr=h:1 -id=9a37",
        );
        check(
            &ChangeRequest::RemovePeer { id: "9a37".into() },
            "DELETE /v1/operator/raft/peer?id=9a37",
            "agent operator raft remove-peer -http-addr=h:1 -id=9a37",
        );
        check(
            &ChangeRequest::Maintain { service: Some("web 1".into()), enable: true, reason: "it's new".into() },
            "PUT /v1/agent/service/maintenance/web%201?enable=true&reason=it%27s+new",
            "agent maint -enable -http-addr=h:1 -service='web 1' -reason='it'\\''s new'",
        );
        check(
            &ChangeRequest::Maintain { service: None, enable: false, reason: "unused".into() },
            "PUT /v1/agent/maintenance?enable=false",
            "agent maint -disable -http-addr=h:1",
        );
        let key = "config/my app".to_owned();
        check(
            &ChangeRequest::WriteKey { key: key.clone(), value: "secret".into(), flags: 42, index: 7 },
            "PUT /v1/kv/config/my%20app?cas=7&flags=42",
            "agent kv put -http-addr=h:1 -cas -modify-index=7 -flags=42 'config/my app' @FILE",
        );
        check(
            &ChangeRequest::DeleteKey { key, index: 7 },
            "DELETE /v1/kv/config/my%20app?cas=7",
            "agent kv delete -http-addr=h:1 -cas -modify-index=7 'config/my app'",
        );
    }
}
