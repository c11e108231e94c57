//! The lists that the judge reads: where each is shown, and its true rows.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::draw::EVENTFUL;
use super::model::Truth;
use super::scenario::{Instance, Object, Status};

/// The texts of a row, by the names of their columns.
pub(super) type Row = BTreeMap<String, String>;

/// The glyph before a row, as a column.
pub(super) const MARK: &str = "mark";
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
    counts: &[],
    failures: &[],
    needs_acl_read: false,
};

pub(super) static LISTS: [List; 16] = [
    List {
        name: "services",
        key: &["service"],
        rows: services,
        title: Some("Services"),
        page: Some("services"),
        counts: &[("Services #", None)],
        failures: &["warning", "critical"],
        ..LIST
    },
    List {
        name: "instances",
        key: &["node", "id"],
        rows: instances,
        title: Some("All instances"),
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
        counts: &[("Catalog nodes #", None)],
        ..LIST
    },
    List {
        name: "keys",
        rows: keys,
        has_verb: false,
        title: Some("/"),
        page: Some("kv/"),
        counts: &[("/ #", None)],
        ..LIST
    },
    List {
        name: "sessions",
        key: &["id"],
        rows: sessions,
        title: Some("Sessions"),
        page: Some("sessions"),
        counts: &[("and locks #", None)],
        ..LIST
    },
    List {
        name: "locks",
        key: &["key"],
        rows: locks,
        has_verb: false,
        title: Some("Locks"),
        page: Some("locks"),
        counts: &[("Locks #", None)],
        ..LIST
    },
    List { name: "raft", key: &["node"], rows: servers, ..LIST },
    List {
        name: "tokens",
        key: &["description"],
        rows: |truth| named(truth, Object::Token, "description"),
        title: Some("Tokens"),
        needs_acl_read: true,
        ..LIST
    },
    List {
        name: "policies",
        rows: |truth| named(truth, Object::Policy, "name"),
        title: Some("Policies"),
        needs_acl_read: true,
        ..LIST
    },
    List {
        name: "roles",
        rows: |truth| named(truth, Object::Role, "name"),
        title: Some("Roles"),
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
        for service in EVENTFUL.into_iter().filter(|_| self.name == "instances") {
            views.push(view(Surface::Page(format!("services/{service}")), Some(service)));
            views.push(view(Surface::Screen("Instances of"), Some(service)));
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
    let instance = |instance @ Instance { node, id, service, address, port, tags, meta }: &Instance| {
        let status = truth.status(instance);
        let host = if address.is_empty() { truth.address(node) } else { address };
        let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
        let mut row = row([
            (MARK, &status.glyph()),
            ("status", &status.word()),
            ("service", service),
            ("node", node),
            ("id", id),
            ("address", &format!("{host}:{port}")),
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

/// The keys and folders at the root.
fn keys(truth: &Truth) -> Vec<Row> {
    let names: BTreeSet<&str> = truth.keys.iter().filter_map(|key| key.split_inclusive('/').next()).collect();
    names.iter().map(|name| row([("name", name)])).collect()
}

fn sessions(truth: &Truth) -> Vec<Row> {
    let sessions = truth.sessions.iter();
    sessions
        .map(|it| row([("id", &it.id), ("name", &it.name), ("node", &it.node), ("locks", &it.keys.join(" "))]))
        .collect()
}

fn locks(truth: &Truth) -> Vec<Row> {
    let sessions = truth.sessions.iter();
    sessions.flat_map(|it| it.keys.iter().map(|key| row([("key", key), ("session", &it.id)]))).collect()
}

fn named(truth: &Truth, object: Object, column: &str) -> Vec<Row> {
    truth.objects.iter().filter(|(kind, _)| *kind == object).map(|(_, name)| row([(column, name)])).collect()
}

fn pairs(meta: &BTreeMap<String, String>) -> String {
    meta.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" ")
}
