//! The reads that wake when an instance is registered again with another definition.

use super::{Replica, check, node, service};
use crate::Topic;
use crate::command::{CheckFields, CheckStatus, Command, Registration, ServiceFields, WriteId};

fn web(node_address: &str, port: u16) -> Command {
    let service = Some(ServiceFields { port, ..service("w", "web", &[]) });
    Registration { service, checks: vec![check("c", "w", CheckStatus::Passing)], ..node("n", node_address) }.into()
}

/// Tells for the lists of checks, and last for the list of services, whether the command wakes them.
fn woken(command: Command) -> [bool; 5] {
    let mut replica = Replica::at(2);
    replica.apply(web("10.0.0.1", 80));
    let (_, changes) = replica.apply(command);
    let topics = [
        Topic::Checks(None),
        Topic::Checks(Some(CheckStatus::Passing)),
        Topic::NodeChecks("n".to_owned()),
        Topic::ServiceChecks("web".to_owned()),
        Topic::Services,
    ];
    topics.map(|topic| {
        let is_raised = replica.store.index_of(&topic) == replica.index;
        assert_eq!(changes.topics.contains(&topic), is_raised, "{topic:?}");
        is_raised
    })
}

#[test]
fn another_port_or_address_wakes_the_lists_of_checks() {
    let id = WriteId { writer: 1, number: 1 };
    assert_eq!(woken(web("10.0.0.1", 80).with_id(id)), [false; 5]);
    assert_eq!(woken(web("10.0.0.1", 81).with_id(id)), [true; 5]);
    assert_eq!(woken(web("10.0.0.2", 80).with_id(id)), [true, true, true, true, false]);
}

#[test]
fn lists_without_a_check_of_the_instance_keep_waiting() {
    let id = WriteId { writer: 1, number: 1 };
    let mut replica = Replica::at(2);
    replica.apply(web("10.0.0.1", 80));
    let (_, changes) = replica.apply(web("10.0.0.2", 81).with_id(id));
    assert!(!changes.topics.contains(&Topic::Checks(Some(CheckStatus::Critical))));

    let unchecked = |port| {
        let service = Some(ServiceFields { port, ..service("d", "db", &[]) });
        Command::from(Registration { service, ..node("n", "10.0.0.2") })
    };
    replica.apply(unchecked(80));
    let (_, changes) = replica.apply(unchecked(81));
    assert!(changes.topics.contains(&Topic::Services) && !changes.topics.contains(&Topic::Checks(None)));
}

#[test]
fn a_status_in_another_case_wakes_its_state_once_no_earlier_server_shares_the_log() {
    for (format, woken) in [(7, CheckStatus::Warning), (8, CheckStatus::Critical)] {
        let mut replica = Replica::at(2);
        replica.store.format = crate::Format(format);
        let (status, other_status) = CheckStatus::of_catalog("CRITICAL");
        let checks = vec![CheckFields { other_status, ..check("c", "", status) }];
        let (_, changes) = replica.apply(Command::from(Registration { checks, ..node("n", "10.0.0.1") }));
        assert!(changes.topics.contains(&Topic::Checks(Some(woken))), "format {format}");
    }
}

#[test]
fn a_log_that_earlier_servers_share_keeps_their_indexes() {
    assert_eq!(woken(web("10.0.0.2", 81)), [false; 5]);
}
