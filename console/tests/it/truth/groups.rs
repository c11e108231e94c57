//! The groupings that the judge asks for, and their true groups.

use std::collections::BTreeMap;

use super::lists::{Row, row};
use super::model::Truth;
use super::scenario::{Instance, Status};

pub(super) struct Grouping {
    /// The list's name for `get`, and in the palette.
    pub(super) list: &'static str,
    /// The beginning of the title of its pane.
    pub(super) title: &'static str,
    pub(super) field: &'static str,
    pub(super) filter: &'static str,
    /// The value and the status of each row, once for each of its groups.
    members: fn(&Truth) -> Vec<(String, &'static str)>,
}

/// The servers choose the metadata of their own service.
const OWN_SERVICES: &str = "service!=consul";

pub(super) const GROUPINGS: [Grouping; 4] = [
    Grouping {
        list: "instances",
        title: "All instances",
        field: "meta.version",
        filter: OWN_SERVICES,
        members: |truth| {
            let version = |it: &Instance| it.meta.get("version").cloned().unwrap_or_default();
            let instances = truth.instances().filter(|it| it.service != "consul");
            instances.map(|it| (version(it), truth.status(it).word())).collect()
        },
    },
    Grouping {
        list: "instances",
        title: "All instances",
        field: "zone",
        filter: "",
        members: |truth| truth.instances().map(|it| (truth.zone(&it.node).into(), truth.status(it).word())).collect(),
    },
    Grouping {
        list: "services",
        title: "Services",
        field: "zone",
        filter: "",
        members: |truth| {
            let mut worst: BTreeMap<(&str, &str), Status> = BTreeMap::new();
            for instance in truth.instances() {
                let known = worst.entry((truth.zone(&instance.node), &instance.service)).or_insert(Status::Passing);
                *known = truth.status(instance).min(*known);
            }
            worst.into_iter().map(|((zone, _), status)| (zone.to_owned(), status.word())).collect()
        },
    },
    Grouping {
        list: "members",
        title: "Members",
        field: "type",
        filter: "",
        members: |truth| {
            let kind = |is_server| if is_server { "server" } else { "client" };
            truth.members.values().map(|it| (kind(it.is_server).to_owned(), it.status)).collect()
        },
    },
];

impl Grouping {
    pub(super) fn rows(&self, truth: &Truth) -> Vec<Row> {
        let mut groups: BTreeMap<String, BTreeMap<String, usize>> = BTreeMap::new();
        for (value, status) in (self.members)(truth) {
            *groups.entry(value).or_default().entry(status.to_owned()).or_default() += 1;
        }
        groups.iter().map(|(value, statuses)| group(value, statuses.values().sum(), statuses)).collect()
    }
}

/// The row of a group. Its value is empty for the rows that have none.
pub(super) fn group(value: &str, count: usize, statuses: &BTreeMap<String, usize>) -> Row {
    row([("value", &value), ("count", &count), ("status", &format!("{statuses:?}"))])
}
