//! The order of the folders within a package: each may use only those before it.

use super::project::texts;

/// A folder whose subfolders have an order.
struct Layers {
    folder: &'static str,
    /// The module of `folder`, as a path from the root of its package.
    module: &'static str,
    order: &'static [&'static str],
}

const LAYERS: [Layers; 5] = [
    Layers {
        folder: "agent/api/http/src/",
        module: "crate::",
        order: &["transport", "handler", "endpoints", "routing"],
    },
    Layers {
        folder: "agent/cluster/backend/src/",
        module: "crate::",
        order: &["requests", "acl", "server", "routing", "conditions", "traffic", "backend"],
    },
    Layers {
        folder: "agent/cluster/backend/src/requests/",
        module: "crate::requests::",
        order: &["consul", "calls", "writes", "wire", "operations"],
    },
    Layers {
        folder: "console/client/src/",
        module: "crate::",
        order: &["base", "reach", "follow", "objects", "history", "inquiry", "plan", "jobs", "session"],
    },
    Layers {
        folder: "console/ui/src/",
        module: "crate::",
        order: &[
            "text", "messages", "table", "cluster", "observe", "widget", "model", "panes", "subjects", "keymap",
            "update", "view",
        ],
    },
];
/// The imports that run backwards, each with its file. ARCHITECTURE.md gives the reasons.
const BACKWARDS: [(&str, &str); 8] = [
    ("console/ui/src/messages/list_response.rs", "use crate::model::kind::ObjectKind;"),
    ("console/ui/src/model/actions/mod.rs", "use crate::subjects::actions::{AnyAction, definition};"),
    ("console/ui/src/model/dialog.rs", "use crate::subjects::actions::AnyAction;"),
    ("console/ui/src/model/kind/mod.rs", "use crate::subjects::KINDS;"),
    ("console/ui/src/model/operation.rs", "use crate::subjects::actions::AnyAction;"),
    ("console/ui/src/panes/navigation.rs", "use crate::update::refresh_derived;"),
    ("console/ui/src/subjects/instances/view.rs", "use crate::keymap::TABLE;"),
    ("console/ui/src/subjects/object/mod.rs", "use crate::keymap::{Binding, TABLE, Valid};"),
];
/// Modules at the root of a package that support tests, and stand outside of the order.
const TEST_MODULES: [&str; 2] = ["tests", "testing"];

impl Layers {
    fn is_root(&self) -> bool {
        self.module == "crate::"
    }

    /// Returns one message for each use of a later layer, and for a folder that has no place in the order.
    fn breaches(&self, file: &str, text: &str) -> Vec<String> {
        let Some(path) = file.strip_prefix(self.folder).filter(|path| path.ends_with(".rs")) else { return Vec::new() };
        let allowed_count = match path.split_once('/') {
            Some((layer, _)) if TEST_MODULES.contains(&layer) => return Vec::new(),
            Some((layer, _)) => match self.order.iter().position(|known| *known == layer) {
                Some(position) => position + 1,
                None => return vec![format!("{file}: the folder {layer} has no place in the order")],
            },
            // The files at the root of a package come after its layers, and those of a folder before its subfolders.
            None if self.is_root() => return Vec::new(),
            None => 0,
        };
        let (allowed, later) = self.order.split_at(allowed_count);
        // The root of a package re-exports the items of all layers, so only the allowed layers may be named there.
        let is_reexport = |name: &str| self.is_root() && !allowed.contains(&name) && !TEST_MODULES.contains(&name);
        let depth = path.split('/').filter(|part| *part != "mod.rs").count();
        let parents = "super::".repeat(depth.max(1));
        let by_root = names_after(text, self.module).filter(|(_, name)| later.contains(name) || is_reexport(name));
        let by_parents = names_after(text, &parents).filter(|(_, name)| later.contains(name));
        let breaches = by_root.chain(by_parents);
        breaches.map(|(line, name)| format!("{file}:{line}: `{name}` comes later in {}", self.folder)).collect()
    }
}

/// Returns each name that follows `prefix` in a path, also within braces, with the line of the prefix.
fn names_after<'a>(text: &'a str, prefix: &'a str) -> impl Iterator<Item = (usize, &'a str)> {
    text.match_indices(prefix).flat_map(move |(at, _)| {
        let line = text[..at].matches('\n').count() + 1;
        let rest = &text[at + prefix.len()..];
        let paths = match rest.strip_prefix('{') {
            Some(group) => group.split('}').next().unwrap_or(group).split(',').collect(),
            None => vec![rest],
        };
        let names = paths.into_iter().filter_map(|path| path.trim_start().split(is_separator).next());
        names.filter(|name| !name.is_empty()).map(move |name| (line, name))
    })
}

fn is_separator(letter: char) -> bool {
    !letter.is_alphanumeric() && letter != '_'
}

fn breaches(file: &str, text: &str) -> Vec<String> {
    let mut text = text.to_owned();
    let mut found = Vec::new();
    for (_, import) in BACKWARDS.iter().filter(|(listed, _)| *listed == file) {
        if !text.contains(import) {
            found.push(format!("{file}: `{import}` has gone: remove it from BACKWARDS"));
        }
        text = text.replacen(import, "", 1);
    }
    found.extend(LAYERS.iter().flat_map(|layers| layers.breaches(file, &text)));
    found
}

#[test]
fn a_folder_uses_only_those_before_it() {
    let files = texts();
    for Layers { folder, order, .. } in &LAYERS {
        for layer in *order {
            let layer = format!("{folder}{layer}/");
            assert!(files.iter().any(|(file, _)| file.starts_with(&layer)), "{layer} does not exist");
        }
    }
    for (listed, _) in BACKWARDS {
        assert!(files.iter().any(|(file, _)| file == listed), "{listed} does not exist");
    }
    let found: Vec<String> = files.iter().flat_map(|(file, text)| breaches(file, text)).collect();
    assert!(found.is_empty(), "{} violations:\n{}", found.len(), found.join("\n"));
}

#[track_caller]
fn check(file: &str, path: &str, expected: &[&str]) {
    let found = breaches(file, &format!("use {path};"));
    let names: Vec<_> = found.iter().filter_map(|text| text.split('`').nth(1)).collect();
    assert_eq!(names, expected, "{file}: {path}");
}

#[test]
fn a_later_layer_is_found_by_any_path() {
    let handler = "agent/api/http/src/handler/error.rs";
    check(handler, "crate::transport::wire", &[]);
    check(handler, "super::request", &[]);
    check(handler, "crate::endpoints::kv", &["endpoints"]);
    check(handler, "crate::{Api, Caller}", &["Api", "Caller"]);
    check(handler, "super::super::routing", &["routing"]);

    let call = "agent/cluster/backend/src/requests/calls/kv.rs";
    check(call, "super::acl::TokenRead", &[]);
    check(call, "crate::requests::{Error, consul::Server}", &[]);
    check(call, "crate::acl::identity", &["acl"]);
    check(call, "crate::Backend", &["Backend"]);
    check(call, "crate::requests::{\n    Error,\n    wire::Request,\n}", &["wire"]);
    check(call, "super::super::writes", &["writes"]);
    check("agent/cluster/backend/src/requests/reply.rs", "super::calls::Read", &["calls"]);
    check("agent/cluster/backend/src/server/mod.rs", "super::routing::route", &["routing"]);
}

#[test]
fn only_the_listed_import_may_run_backwards_and_it_must_exist() {
    let file = "console/ui/src/model/kind/mod.rs";
    check(file, "crate::subjects::KINDS", &[]);
    check(file, "crate::subjects::KINDS;\nuse crate::subjects::members", &["subjects"]);
    check(file, "crate::cluster::Cluster", &["use crate::subjects::KINDS;"]);
    check("console/ui/src/model/place.rs", "crate::subjects::KINDS", &["subjects"]);
}

#[test]
fn a_new_folder_needs_a_place_in_the_order() {
    let file = "agent/cluster/backend/src/cache/mod.rs";
    assert_eq!(breaches(file, ""), [format!("{file}: the folder cache has no place in the order")]);
}
