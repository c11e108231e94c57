//! The truth: what the steps have made of the cluster, and when. Pure, and without any code of the product.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::scenario::{Check, HIDDEN, Instance, LOCK_VALUE, Node, Object, Reader, Status, Step};

const SERF_HEALTH: &str = "serfHealth";

/// Milliseconds since 1970.
pub(super) type Time = i64;
/// The time from the first request of a step until the catalog has its effect.
pub(super) type Window = RangeInclusive<Time>;
/// The name of a node, and an ID that is unique there.
type OnNode = (String, String);

#[derive(Clone, Default)]
pub(super) struct Truth {
    pub(super) members: BTreeMap<String, Member>,
    pub(super) leader: String,
    nodes: BTreeMap<String, Node>,
    instances: BTreeMap<OnNode, Instance>,
    checks: BTreeMap<OnNode, Check>,
    /// The checks whose program has reported a status.
    reported: BTreeSet<OnNode>,
    /// The statuses that each instance has had; `None` while it was not in the catalog.
    pub(super) health: BTreeMap<OnNode, Vec<(Window, Option<Status>)>>,
    pub(super) keys: BTreeMap<String, &'static str>,
    pub(super) sessions: Vec<Session>,
    pub(super) objects: BTreeSet<(Object, String)>,
    /// The instance that a program deregisters at the wrong agent.
    pub(super) misdirected: Option<Instance>,
    /// When the console connected.
    pub(super) began: Time,
    /// The changes since then.
    pub(super) happenings: Vec<Happening>,
    /// The happenings of the step that is under way.
    undated: Vec<What>,
    is_console_cut_off: bool,
}

#[derive(Clone)]
pub(super) struct Member {
    pub(super) is_server: bool,
    /// `alive`, `failed` or `left`.
    pub(super) status: &'static str,
    /// The status from which it has returned.
    pub(super) returned_from: Option<&'static str>,
}

#[derive(Clone)]
pub(super) struct Session {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) node: String,
    pub(super) keys: Vec<String>,
}

#[derive(Clone, Debug)]
pub(super) struct Happening {
    pub(super) what: What,
    pub(super) window: Window,
    /// Whether the console was connected.
    pub(super) is_watched: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum What {
    /// `subject` is the service of the check, or the ID of a node's check.
    Status {
        node: String,
        subject: String,
        from: Status,
        to: Status,
    },
    Write {
        key: String,
        author: &'static str,
    },
    /// `word` is `left`, `failed` or `joined`.
    Member {
        node: String,
        word: &'static str,
    },
}

impl Truth {
    pub(super) fn add_agent(&mut self, name: &str, address: &str, is_server: bool) {
        let node = name.to_owned();
        self.members.insert(node.clone(), Member { is_server, status: "alive", returned_from: None });
        self.nodes.insert(node.clone(), Node { name: node.clone(), address: address.into(), meta: BTreeMap::new() });
        let id = SERF_HEALTH.to_owned();
        self.put_check(Check { node: node.clone(), id, instance: String::new(), status: Status::Passing, note: "" });
        if is_server {
            let id = "consul".to_owned();
            self.put_instance(Instance {
                node,
                service: id.clone(),
                id,
                address: String::new(),
                port: 8300,
                tags: Vec::new(),
                meta: BTreeMap::new(),
            });
        }
    }

    /// Applies a step. `id` is the one that the agent has given to a new session. [`Self::date`] must follow.
    pub(super) fn apply(&mut self, step: &Step, id: String) {
        match step.clone() {
            Step::Register { nodes, instances, checks } => {
                self.nodes.extend(nodes.into_iter().map(|node| (node.name.clone(), node)));
                instances.into_iter().for_each(|instance| self.put_instance(instance));
                checks.into_iter().for_each(|check| self.put_check(check));
            }
            Step::Report(checks) => {
                for check in checks {
                    self.set_status(&check.node, &check.id, check.status);
                    self.reported.insert((check.node.clone(), check.id.clone()));
                    self.put_check(check);
                }
            }
            Step::Write { keys, author, value } => {
                self.keys.extend(keys.iter().map(|key| (key.clone(), value)));
                self.undated.extend(keys.into_iter().map(|key| What::Write { key, author }));
            }
            Step::Lock { session, node, keys } => {
                self.keys.extend(keys.iter().map(|key| (key.clone(), LOCK_VALUE)));
                self.sessions.push(Session { id, name: session, node, keys });
            }
            Step::Create(object, name) => {
                self.objects.insert((object, name));
            }
            Step::Leave(node) => self.set_member(node, "left"),
            Step::Crash(node) => {
                self.set_member(node, "failed");
                self.set_status(node, SERF_HEALTH, Status::Critical);
            }
            Step::Return(node) => {
                self.set_member(node, "alive");
                self.set_status(node, SERF_HEALTH, Status::Passing);
            }
            Step::Misdirect { instance, .. } => self.misdirected = Some(instance),
            Step::Disconnect => self.is_console_cut_off = true,
            Step::Reconnect => self.is_console_cut_off = false,
            Step::Pause { .. } | Step::Look(_) => {}
        }
    }

    /// Gives the effects of the last step their time.
    pub(super) fn date(&mut self, window: &Window) {
        let is_watched = !self.is_console_cut_off;
        let dated = self.undated.drain(..).map(|what| Happening { what, window: window.clone(), is_watched });
        self.happenings.extend(dated);
        let status = |instance: &Instance| self.is_in_catalog(&instance.node).then(|| self.status(instance));
        let statuses: Vec<_> = self.instances.iter().map(|(key, instance)| (key.clone(), status(instance))).collect();
        for (key, status) in statuses {
            let past = self.health.entry(key).or_default();
            if past.last().is_none_or(|(_, last)| *last != status) {
                past.push((window.clone(), status));
            }
        }
    }

    /// Ends the setup.
    pub(super) fn begin(&mut self, now: Time) {
        self.began = now;
        self.happenings.clear();
    }

    /// The part of the truth that a token may read.
    pub(super) fn seen_by(&self, reader: Reader) -> Self {
        let mut seen = self.clone();
        if reader == Reader::Full {
            return seen;
        }
        let are_readable = |names: &[&str]| !names.iter().any(|name| name.starts_with(HIDDEN));
        seen.nodes.retain(|name, _| are_readable(&[name]));
        seen.instances.retain(|_, it| are_readable(&[&it.node, &it.service]));
        seen.checks.retain(|_, it| are_readable(&[&it.node, self.subject(it)]));
        seen.keys.retain(|key, _| are_readable(&[key]));
        seen.happenings.retain(|it| match &it.what {
            What::Status { node, subject, .. } => are_readable(&[node, subject]),
            What::Write { key: name, .. } | What::Member { node: name, .. } => are_readable(&[name]),
        });
        seen
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values().filter(|node| self.is_in_catalog(&node.name))
    }

    pub(super) fn instances(&self) -> impl Iterator<Item = &Instance> {
        self.instances.values().filter(|instance| self.is_in_catalog(&instance.node))
    }

    pub(super) fn checks(&self) -> impl Iterator<Item = &Check> {
        self.checks.values().filter(|check| self.is_in_catalog(&check.node))
    }

    pub(super) fn services(&self) -> BTreeMap<&str, Vec<&Instance>> {
        let mut services: BTreeMap<&str, Vec<&Instance>> = BTreeMap::new();
        self.instances().for_each(|instance| services.entry(&instance.service).or_default().push(instance));
        services
    }

    /// Returns the zone of a node, which is empty if it has none.
    pub(super) fn zone(&self, node: &str) -> &str {
        self.nodes[node].meta.get("zone").map_or("", String::as_str)
    }

    pub(super) fn address(&self, node: &str) -> &str {
        &self.nodes[node].address
    }

    /// The role of a running server, the status of any other member, or `external`.
    pub(super) fn state(&self, node: &str) -> &'static str {
        match self.members.get(node) {
            None => "external",
            Some(_) if node == self.leader => "leader",
            Some(Member { is_server: true, .. }) => "follower",
            Some(member) => member.status,
        }
    }

    /// The instance's own checks, and those of its node.
    pub(super) fn checks_of<'a>(&'a self, instance: &'a Instance) -> impl Iterator<Item = &'a Check> {
        let from_node = self.checks.range((instance.node.clone(), String::new())..).map(|(_, check)| check);
        let on_node = from_node.take_while(|check| check.node == instance.node);
        on_node.filter(|check| check.instance.is_empty() || check.instance == instance.id)
    }

    pub(super) fn status(&self, instance: &Instance) -> Status {
        self.checks_of(instance).map(|check| check.status).min().unwrap_or(Status::Passing)
    }

    /// The service of a check, or the ID of a node's check.
    pub(super) fn subject<'a>(&'a self, check: &'a Check) -> &'a str {
        self.instances.get(&(check.node.clone(), check.instance.clone())).map_or(&check.id, |it| &it.service)
    }

    pub(super) fn has_result(&self, check: &Check) -> bool {
        !check.note.is_empty() || self.reported.contains(&(check.node.clone(), check.id.clone()))
    }

    fn is_in_catalog(&self, node: &str) -> bool {
        self.members.get(node).is_none_or(|member| member.status != "left")
    }

    fn put_instance(&mut self, instance: Instance) {
        self.instances.insert((instance.node.clone(), instance.id.clone()), instance);
    }

    fn put_check(&mut self, check: Check) {
        self.checks.insert((check.node.clone(), check.id.clone()), check);
    }

    fn set_status(&mut self, node: &str, id: &str, to: Status) {
        let key = (node.to_owned(), id.to_owned());
        let from = std::mem::replace(&mut self.checks.get_mut(&key).expect("a check").status, to);
        if from != to {
            let subject = self.subject(&self.checks[&key]).to_owned();
            self.undated.push(What::Status { node: node.to_owned(), subject, from, to });
        }
    }

    fn set_member(&mut self, node: &str, status: &'static str) {
        let member = self.members.get_mut(node).expect("a member");
        member.returned_from = (status == "alive").then_some(member.status);
        member.status = status;
        let word = if status == "alive" { "joined" } else { status };
        self.undated.push(What::Member { node: node.to_owned(), word });
    }
}
