//! Tells the writes of users from those that the leader and the agents would make again in any other cluster.

use super::command::{AclCommand, CaCommand, Command, Deregistration, RestoreCommand, SessionCommand};
use super::history::HistoryCommand;
use super::name::fold;
use super::{SERF_HEALTH, Store};

impl Store {
    /// Whether this command, applied to this state, stores something that nobody would write again if it were lost.
    pub fn is_user_write(&self, command: &Command) -> bool {
        // Anti-entropy and the leader keep the node of an agent as that agent has it.
        let is_of_agent = |node: &str| {
            self.catalog.nodes.get(&*fold(node)).is_some_and(|row| row.checks.contains_key(&fold(SERF_HEALTH)))
        };
        match command.bare() {
            Command::Register(registration) => {
                let is_by_leader = registration.checks.iter().any(|check| check.id == SERF_HEALTH);
                !is_by_leader && !is_of_agent(&registration.node.name)
            }
            Command::Deregister(
                Deregistration::Node { node }
                | Deregistration::Service { node, .. }
                | Deregistration::Check { node, .. },
            ) => self.node_name(node).is_some() && !is_of_agent(node),
            Command::Acl(command) => !matches!(
                **command,
                AclCommand::ExpireTokens { .. }
                    | AclCommand::AddBuiltin(_)
                    | AclCommand::Adopt(_)
                    | AclCommand::Replicate(_)
            ),
            Command::History(command) => !matches!(
                **command,
                HistoryCommand::Expire
                    | HistoryCommand::Tick(_)
                    | HistoryCommand::LimitTrash { .. }
                    | HistoryCommand::StartLedger
            ),
            Command::Session(SessionCommand::Expire { .. })
            | Command::Ca(CaCommand::Issue)
            | Command::Restore(RestoreCommand::Keep)
            | Command::AssignClusterId(_)
            | Command::Coordinate(_) => false,
            _ => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use shared_time::WallTime;

    use super::*;
    use crate::command::{CheckFields, KvCommand, NodeFields, Registration, WriteId};

    fn register(node: &str, check: &str) -> Command {
        let node = NodeFields { name: node.to_owned(), address: "10.0.0.1".to_owned(), ..NodeFields::default() };
        let checks = vec![CheckFields { id: check.to_owned(), ..CheckFields::default() }];
        Registration { node, checks, ..Registration::default() }.into()
    }

    #[test]
    fn only_the_nodes_without_an_agent_are_written_by_users() {
        let mut store = Store::default();
        store.apply(1, WallTime::default(), register("agent", SERF_HEALTH));
        store.apply(2, WallTime::default(), register("external", "disk"));
        let deregister = |node: &str| Command::Deregister(Deregistration::Node { node: node.to_owned() });
        let table = [
            (register("Agent", "disk"), false),
            (register("new", SERF_HEALTH), false),
            (register("new", "disk"), true),
            (register("external", "disk"), true),
            (deregister("agent"), false),
            (deregister("unknown"), false),
            (deregister("external"), true),
            (Command::Session(SessionCommand::Expire { ids: Vec::new() }), false),
            (Command::Kv(KvCommand::Delete { key: "key".to_owned() }), true),
        ];
        for (command, expected) in table {
            let command = command.with_id(WriteId { writer: 1, number: 1 });
            assert_eq!(store.is_user_write(&command), expected, "{command:?}");
        }
    }
}
