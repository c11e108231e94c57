//! Shell commands that the front ends print beside an action. A command goes to the same agent and datacenter as the
//! action, or is not printed.

use shared_api::address;

use crate::change_request::quoted;

/// Consul's commands that concern the agent that receives them. `-datacenter` is unknown to them, or has no effect.
const AGENT_COMMANDS: [&str; 8] =
    ["force-leave", "join", "keyring", "leave", "maint", "members", "rtt", "services deregister"];

/// Whether a name has only characters that are safe in a shell. Names come from gossip, and a command may hand them to
/// another shell, as `ssh` does.
pub fn is_plain(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    name.len() <= 253 && name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(is_allowed)
}

/// The recipient of a command.
#[derive(Clone, Copy, Debug)]
pub struct Shell<'a> {
    /// The name of the program that has Consul's commands: `agent` or `consul`.
    pub program: &'a str,
    /// The agent's address in the console's syntax, which may name another datacenter.
    pub address: &'a str,
}

impl Shell<'_> {
    /// The command line for one of Consul's commands; `arguments` are quoted already. `None` if the address names
    /// another datacenter, and the command cannot be sent there.
    pub fn command(self, name: &str, arguments: &str) -> Option<String> {
        let place = match address::datacenter(self.address) {
            Some(_) if AGENT_COMMANDS.iter().any(|it| name.starts_with(it)) => return None,
            Some(datacenter) => {
                format!("-http-addr={} -datacenter={}", quoted(address::gateway(self.address)), quoted(datacenter))
            }
            None => format!("-http-addr={}", quoted(self.address)),
        };
        // An `ssh://` address needs Quorate's `agent` program, since `consul` cannot open a tunnel.
        let program = if address::is_ssh(self.address) { "agent" } else { self.program };
        Some(line(&[program, name, &place, arguments]))
    }

    /// One of the console's verbs, with `arguments` that are quoted already.
    pub fn verb(self, name: &str, arguments: &str) -> String {
        line(&["console", name, "--addr", &quoted(self.address), arguments])
    }
}

fn line(parts: &[&str]) -> String {
    let parts: Vec<&str> = parts.iter().map(|part| part.trim()).filter(|part| !part.is_empty()).collect();
    parts.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_reaches_the_datacenter_of_the_address_or_is_not_printed() {
        for (address, name, expected) in [
            ("h:1", "kv delete", Some("consul kv delete -http-addr=h:1 x")),
            ("h:1?dc=ams1", "kv delete", Some("consul kv delete -http-addr=h:1 -datacenter=ams1 x")),
            ("h:1?dc=a b", "kv delete", Some("consul kv delete -http-addr=h:1 -datacenter='a b' x")),
            ("ssh://h?dc=ams1", "kv delete", Some("agent kv delete -http-addr=ssh://h -datacenter=ams1 x")),
            ("h:1", "force-leave", Some("consul force-leave -http-addr=h:1 x")),
            ("h:1?dc=ams1", "force-leave", None),
            ("h:1?dc=ams1", "services deregister", None),
        ] {
            assert_eq!(Shell { program: "consul", address }.command(name, "x").as_deref(), expected, "{address}");
        }
    }

    #[test]
    fn only_plain_host_names_reach_a_command() {
        for name in ["srv-1", "node2_201", "a.example.com", "10.0.0.1"] {
            assert!(is_plain(name), "{name}");
        }
        for name in ["", "-oProxyCommand=x", ".", "a b", "a;b", "$(x)", "a\nb", "a@b", "a/b", "é"] {
            assert!(!is_plain(name), "{name}");
        }
    }
}
