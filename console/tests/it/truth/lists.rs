//! The lists that the judge reads: where each is shown, and its true rows.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::draw::{EVENTFUL, PECULIAR};
use super::model::{Session, Truth};
use super::scenario::{FULL_FOLDER, Instance, Object, Status};

/// The texts of a row, by the names of their columns.
pub(super) type Row = BTreeMap<String, String>;

/// The glyph before a row, as a column.
pub(super) const MARK: &str = "mark";
/// The numbers of checks or instances by status, as a column: `1 critical 2 passing`.
pub(super) const COUNTS: &str = "counts";
/// The column of a true row that orders a page. The smallest comes first.
pub(super) const URGENCY: &str = "urgency";
/// The columns that have several texts, with blanks between them.
pub(super) const PLURAL: [&str; 3] = ["tags", "meta", "locks"];

pub(super) struct List {
    /// The list's name for `get`, and in the palette.
    pub(super) name: &'static str,
    /// The columns that identify a row.
    pub(super) key: &'static [&'static str],
    pub(super) rows: fn(&Truth) -> Vec<Row>,
    has_verb: bool,
    /// The screen that has its pane, if the palette does not have its name.
    pub(super) screen: Option<&'static str>,
    /// The start of the title of its pane.
    title: Option<&'static str>,
    /// The names of the columns, if the pane has no header.
    pub(super) columns: &'static [&'static str],
    /// The path of its page in the web UI.
    page: Option<&'static str>,
    /// The titles of the columns of its page, each with its name in a row.
    pub(super) headers: &'static [(&'static str, &'static str)],
    /// The statuses that the title of its page counts.
    pub(super) counted: &'static [&'static str],
    /// The counts around its pane: each is a phrase with `#` for the number, and the status of the counted rows.
    pub(super) counts: &'static [(&'static str, Option<&'static str>)],
    /// The statuses for which its verb exits with 2.
    pub(super) failures: &'static [&'static str],
    /// Whether the limited token may not read it.
    pub(super) needs_acl_read: bool,
}

const LIST: List = List {
    name: "",
    key: &["name"],
    rows: |_| Vec::new(),
    has_verb: true,
    screen: None,
    title: None,
    columns: &[],
    page: None,
    headers: &[],
    counted: &[],
    counts: &[],
    failures: &[],
    needs_acl_read: false,
};

pub(super) static LISTS: [List; 18] = [
    List {
        name: "services",
        key: &["service"],
        rows: services,
        title: Some("Services"),
        page: Some("services"),
        headers: &[
            ("SERVICE", "service"),
            ("STATUS", "state"),
            ("INSTANCES", "instances"),
            ("HEALTH", COUNTS),
            ("TAGS", "tags"),
        ],
        counted: &["critical", "warning", "passing"],
        counts: &[("Services #", None)],
        failures: &["warning", "critical"],
        ..LIST
    },
    List {
        name: "instances",
        key: &["node", "id"],
        rows: instances,
        title: Some("All instances"),
        headers: &[("NODE", "node"), ("ADDRESS", "address"), ("STATUS", "status")],
        counted: &["critical", "warning", "passing"],
        counts: &[("All instances #", None)],
        ..LIST
    },
    List {
        name: "checks",
        key: &["service", "node"],
        rows: checks,
        has_verb: false,
        screen: Some("services"),
        title: Some("Checks"),
        columns: &["service", "node", "output", "since"],
        counts: &[("# passing", Some("passing")), ("# warning", Some("warning")), ("# critical", Some("critical"))],
        ..LIST
    },
    List {
        name: "members",
        key: &["node"],
        rows: members,
        title: Some("Members"),
        counts: &[("of #", None), ("alive #", Some("alive")), ("failed #", Some("failed")), ("left #", Some("left"))],
        failures: &["failed"],
        ..LIST
    },
    List {
        name: "catalog-nodes",
        key: &["node"],
        rows: nodes,
        title: Some("Catalog nodes"),
        page: Some("nodes"),
        headers: &[("NODE", "node"), ("ADDRESS", "address")],
        counts: &[("Catalog nodes #", None)],
        ..LIST
    },
    List {
        name: "nodes",
        key: &["node"],
        rows: nodes_and_members,
        has_verb: false,
        page: Some("nodes"),
        headers: &[
            ("NODE", "node"),
            ("STATUS", "state"),
            ("TYPE", "type"),
            ("ADDRESS", "address"),
            ("SERVICES", "services"),
            ("CHECKS", COUNTS),
        ],
        counted: &["failed", "left"],
        ..LIST
    },
    List {
        name: "keys",
        rows: |truth| keys(truth, ""),
        has_verb: false,
        title: Some("/"),
        page: Some("kv/"),
        headers: &[("KEY", "name")],
        counts: &[("/ #", None)],
        ..LIST
    },
    List {
        name: "a full folder",
        rows: |truth| keys(truth, FULL_FOLDER),
        has_verb: false,
        page: Some("kv/bulk/"),
        headers: &[("KEY", "name")],
        ..LIST
    },
    List {
        name: "sessions",
        key: &["id"],
        rows: sessions,
        title: Some("Sessions"),
        page: Some("sessions"),
        headers: &[("SESSION", "name"), ("NODE", "node"), ("LOCKS", "lock count"), ("ID", "id")],
        counts: &[("and locks #", None)],
        ..LIST
    },
    List {
        name: "locks",
        key: &["key"],
        rows: locks,
        title: Some("Locks"),
        page: Some("locks"),
        headers: &[("KEY", "key"), ("SESSION", "name"), ("NODE", "node")],
        counts: &[("Locks #", None)],
        ..LIST
    },
    List { name: "raft", key: &["node"], rows: servers, ..LIST },
    List {
        name: "tokens",
        key: &["description"],
        rows: |truth| named(truth, Object::Token, "description"),
        title: Some("Tokens"),
        page: Some("acls/tokens"),
        headers: &[("TOKEN", "description")],
        needs_acl_read: true,
        ..LIST
    },
    List {
        name: "policies",
        rows: |truth| named(truth, Object::Policy, "name"),
        title: Some("Policies"),
        page: Some("acls/policies"),
        headers: &[("NAME", "name")],
        needs_acl_read: true,
        ..LIST
    },
    List {
        name: "roles",
        rows: |truth| named(truth, Object::Role, "name"),
        title: Some("Roles"),
        page: Some("acls/roles"),
        headers: &[("NAME", "name")],
        needs_acl_read: true,
        ..LIST
    },
    List { name: "queries", rows: |truth| named(truth, Object::Query, "name"), title: Some("Prepared"), ..LIST },
    List { name: "binding-rules", title: Some("Binding rules"), needs_acl_read: true, ..LIST },
    List { name: "intentions", ..LIST },
    List { name: "config-entries", ..LIST },
];

/// One place where a list is shown.
#[derive(Clone)]
pub(super) struct View {
    pub(super) list: &'static List,
    pub(super) surface: Surface,
    /// The service, if the view has only its instances.
    pub(super) service: Option<&'static str>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Surface {
    Json,
    Text,
    Page(String),
    /// The pane whose title begins with this.
    Screen(&'static str),
}

impl List {
    /// The views that have whole names come first.
    pub(super) fn views(&'static self) -> Vec<View> {
        let view = |surface, service| View { list: self, surface, service };
        let verbs = [Surface::Json, Surface::Text].into_iter().filter(|_| self.has_verb);
        let surfaces =
            verbs.chain(self.page.map(|path| Surface::Page(path.into()))).chain(self.title.map(Surface::Screen));
        let mut views: Vec<View> = surfaces.map(|surface| view(surface, None)).collect();
        if self.name == "instances" {
            let page = |service| view(Surface::Page(format!("services/{service}")), Some(service));
            views.extend(EVENTFUL.into_iter().chain(PECULIAR).map(page));
            views.extend(EVENTFUL.map(|service| view(Surface::Screen("Instances of"), Some(service))));
        }
        views
    }
}

impl View {
    /// The rows of the whole list that belong in this view.
    pub(super) fn part<'a>(&self, rows: impl IntoIterator<Item = &'a Row>) -> Vec<&'a Row> {
        rows.into_iter().filter(|row| self.service.is_none_or(|service| row["service"] == service)).collect()
    }
}

impl fmt::Display for View {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.list.name;
        match (&self.surface, self.service) {
            (Surface::Json, _) => write!(f, "get {name} --json"),
            (Surface::Text, _) => write!(f, "get {name}"),
            (Surface::Page(_), None) => write!(f, "the page of {name}"),
            (Surface::Page(_), Some(_)) => write!(f, "the page of a service"),
            (Surface::Screen(_), None) => write!(f, "the screen of {name}"),
            (Surface::Screen(_), Some(_)) => write!(f, "the screen of a service"),
        }
    }
}

pub(super) fn row<const N: usize>(cells: [(&str, &dyn ToString); N]) -> Row {
    cells.into_iter().map(|(column, text)| (column.to_owned(), text.to_string())).collect()
}

/// The host and the port of an instance.
pub(super) fn address(truth: &Truth, Instance { node, address, port, .. }: &Instance) -> String {
    let host = if address.is_empty() { truth.address(node) } else { address };
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

fn services(truth: &Truth) -> Vec<Row> {
    let service = |(name, instances): (&str, Vec<&Instance>)| {
        let statuses: Vec<Status> = instances.iter().map(|instance| truth.status(instance)).collect();
        let [critical, warning, passing] =
            Status::ALL.map(|wanted| statuses.iter().filter(|it| **it == wanted).count());
        let worst = statuses.iter().min().expect("an instance");
        let mark = if critical == statuses.len() { Status::Critical } else { Status::Warning.max(*worst) };
        let tags: BTreeSet<&str> = instances.iter().flat_map(|it| &it.tags).map(String::as_str).collect();
        row([
            (MARK, &mark.glyph()),
            ("service", &name),
            ("status", &worst.word()),
            ("state", &["down", "degraded", "passing"][mark as usize]),
            (URGENCY, &(mark as u8)),
            (COUNTS, &counts(&statuses)),
            ("instances", &statuses.len()),
            ("passing", &passing),
            ("warning", &warning),
            ("critical", &critical),
            ("tags", &Vec::from_iter(tags).join(" ")),
        ])
    };
    truth.services().into_iter().map(service).collect()
}

fn instances(truth: &Truth) -> Vec<Row> {
    let instance = |instance @ Instance { node, id, service, tags, meta, .. }: &Instance| {
        let status = truth.status(instance);
        let mut row = row([
            (MARK, &status.glyph()),
            ("status", &status.word()),
            ("service", service),
            ("node", node),
            ("id", id),
            ("address", &address(truth, instance)),
            (URGENCY, &(status as u8)),
            ("tags", &tags.join(" ")),
        ]);
        // The servers choose the metadata of their own service.
        if service != "consul" {
            row.insert("meta".to_owned(), pairs(meta));
        }
        row
    };
    truth.instances().map(instance).collect()
}

fn checks(truth: &Truth) -> Vec<Row> {
    let checks = truth.checks().map(|check| {
        let status = check.status;
        row([
            (MARK, &status.glyph()),
            ("service", &truth.subject(check)),
            ("node", &check.node),
            ("status", &status.word()),
        ])
    });
    checks.collect()
}

fn members(truth: &Truth) -> Vec<Row> {
    let members = truth.members.iter().map(|(name, member)| {
        let kind = if member.is_server { "server" } else { "client" };
        let address = format!("{}:8301", truth.address(name));
        row([("node", name), ("address", &address), ("status", &member.status), ("type", &kind)])
    });
    members.collect()
}

fn servers(truth: &Truth) -> Vec<Row> {
    let servers = truth.members.iter().filter(|(_, member)| member.is_server);
    servers.map(|(name, _)| row([("node", name), ("vote", &"yes")])).collect()
}

fn nodes(truth: &Truth) -> Vec<Row> {
    let nodes = truth.nodes().map(|node| {
        let without_agent = if node.meta.contains_key("external-node") { "external" } else { "none" };
        let agent = truth.members.get(&node.name).map_or(without_agent, |member| member.status);
        let mut row = row([("node", &node.name), ("address", &node.address), ("agent", &agent)]);
        // Agents choose the metadata of their own nodes.
        if !truth.members.contains_key(&node.name) {
            row.insert("meta".to_owned(), pairs(&node.meta));
        }
        row
    });
    nodes.collect()
}

/// The nodes of the catalog, and the members that have left it.
fn nodes_and_members(truth: &Truth) -> Vec<Row> {
    let names: BTreeSet<&String> = truth.nodes().map(|node| &node.name).chain(truth.members.keys()).collect();
    let node = |name: &String| {
        let state = truth.state(name);
        let kind = truth.members.get(name).map_or("external", |it| if it.is_server { "server" } else { "client" });
        let statuses: Vec<Status> = truth.checks().filter(|it| it.node == *name).map(|it| it.status).collect();
        let worst = statuses.iter().copied().min().unwrap_or(Status::Passing);
        row([
            ("node", name),
            ("state", &state),
            ("type", &kind),
            ("address", &truth.address(name)),
            ("services", &truth.instances().filter(|it| it.node == *name).count()),
            (COUNTS, &counts(&statuses)),
            (URGENCY, &if state == "failed" { 0 } else { 1 + worst as u8 }),
        ])
    };
    names.into_iter().map(node).collect()
}

/// The keys and folders in a folder.
fn keys(truth: &Truth, folder: &str) -> Vec<Row> {
    let below = truth.keys.keys().filter_map(|key| key.strip_prefix(folder));
    let names: BTreeSet<&str> = below.filter_map(|key| key.split_inclusive('/').next()).collect();
    names.iter().map(|name| row([("name", name)])).collect()
}

fn sessions(truth: &Truth) -> Vec<Row> {
    let session = |Session { id, name, node, keys }: &Session| {
        row([("id", id), ("name", name), ("node", node), ("locks", &keys.join(" ")), ("lock count", &keys.len())])
    };
    truth.sessions.iter().map(session).collect()
}

fn locks(truth: &Truth) -> Vec<Row> {
    let held = truth.sessions.iter().flat_map(|session| session.keys.iter().map(move |key| (key, session)));
    held.map(|(key, it)| row([("key", key), ("session", &it.id), ("name", &it.name), ("node", &it.node)])).collect()
}

fn named(truth: &Truth, object: Object, column: &str) -> Vec<Row> {
    truth.objects.iter().filter(|(kind, _)| *kind == object).map(|(_, name)| row([(column, name)])).collect()
}

fn counts(statuses: &[Status]) -> String {
    let counted = Status::ALL.map(|status| (statuses.iter().filter(|it| **it == status).count(), status.word()));
    let present = counted.iter().filter(|(count, _)| *count > 0);
    present.map(|(count, word)| format!("{count} {word}")).collect::<Vec<_>>().join(" ")
}

fn pairs(meta: &BTreeMap<String, String>) -> String {
    meta.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" ")
}
