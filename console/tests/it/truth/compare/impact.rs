//! Compares the answer of `impact` with what the loss of nodes would do.

use std::collections::BTreeSet;

use super::findings::{Findings, Kind};
use super::rows::{self, Pairing};
use crate::truth::lists::{Row, row};
use crate::truth::model::Truth;
use crate::truth::observe::Impact;
use crate::truth::scenario::Status;

pub(super) fn compare(found: &mut Findings, truth: &Truth, seen: &Impact) {
    let Impact { asked, named, services, locks, voters_up } = seen;
    let place = "impact";
    if services.code == Some(1) {
        return found.add(Kind::VerbFails, &place, format!("{asked:?}: {}", services.remarks));
    }
    let has_nodes = BTreeSet::from_iter(named) == BTreeSet::from_iter(asked);
    found.expect(has_nodes, Kind::FilterIsWrong, &place, || format!("the nodes are {asked:?}, not {named:?}"));
    let voters = truth.members.iter().filter(|(name, member)| member.is_server && !asked.contains(name)).count();
    let example = || format!("{voters} voters are up without {asked:?}, not {voters_up:?}");
    found.expect(*voters_up == u64::try_from(voters).ok(), Kind::WrongCount, &place, example);
    let held = truth.sessions.iter().filter(|session| asked.contains(&session.node)).flat_map(|session| &session.keys);
    let lost_locks: Vec<Row> = held.map(|key| row([("key", key)])).collect();
    for (key, shown, lost) in [("service", services, losses(truth, asked)), ("key", locks, lost_locks)] {
        rows::compare(found, &place, &[key], &Pairing::new(&[key], &shown.rows, &Vec::from_iter(&lost)));
    }
}

/// The services that lose a healthy instance. The loss of a server counts for the quorum instead.
fn losses(truth: &Truth, nodes: &[String]) -> Vec<Row> {
    let mut losses = Vec::new();
    for (service, instances) in truth.services() {
        let healthy: Vec<_> = instances.iter().filter(|it| truth.status(it) != Status::Critical).collect();
        let after = healthy.iter().filter(|it| !nodes.contains(&it.node)).count();
        if after < healthy.len() && service != "consul" {
            losses.push(row([
                ("service", &service),
                ("instances", &instances.len()),
                ("healthy", &healthy.len()),
                ("healthyafter", &after),
            ]));
        }
    }
    losses
}
