//! Refuses import cycles among sibling modules: none of them could be read, tested or moved without the others.
//! Test code is exempt.

use std::collections::{BTreeMap, BTreeSet};

use super::layers::{is_test, module, target};
use super::source::{blank, paths, tokens, without_tests};

/// The path of a module, name by name.
type Module = Vec<String>;
/// For each module, the siblings that it imports.
type Imports = BTreeMap<Module, BTreeSet<Module>>;

/// Returns one message for each import cycle.
pub(crate) fn circles(files: &[(String, String)]) -> Vec<String> {
    let files = files.iter().filter(|(file, _)| !is_test(file));
    let mut crates: BTreeMap<&str, Vec<(Module, &str)>> = BTreeMap::new();
    for (file, text) in files {
        if let Some((krate, module)) = module(file) {
            crates.entry(krate).or_default().push((module, text));
        }
    }
    crates.into_iter().flat_map(|(krate, modules)| circles_of(krate, &modules)).collect()
}

fn circles_of(krate: &str, modules: &[(Module, &str)]) -> Vec<String> {
    let known: BTreeSet<&Module> = modules.iter().map(|(module, _)| module).collect();
    let mut imports = Imports::new();
    for (module, text) in modules {
        for path in paths(&without_tests(&tokens(&blank(text)))) {
            let Some(target) = target(module, &path.words) else { continue };
            let mut target: Module = target.split("::").map(str::to_owned).collect();
            while !target.is_empty() && !known.contains(&target) {
                target.pop();
            }
            if let Some((from, to)) = siblings(module, &target) {
                imports.entry(from).or_default().insert(to);
            }
        }
    }
    let mut found = BTreeSet::new();
    for module in imports.keys() {
        let circle: Vec<String> = reached(&imports, module)
            .into_iter()
            .filter(|other| reached(&imports, other).contains(module))
            .map(|other| other.join("::"))
            .collect();
        if circle.len() > 1 {
            found.insert(format!("{krate}: import cycle: {}", circle.join(", ")));
        }
    }
    found.into_iter().collect()
}

/// Reduces an import to the two siblings that it connects. Returns none for an import within one module, or of a
/// parent.
fn siblings(from: &Module, to: &Module) -> Option<(Module, Module)> {
    let shared = from.iter().zip(to).take_while(|(one, other)| one == other).count();
    (shared < from.len() && shared < to.len()).then(|| (from[..=shared].to_vec(), to[..=shared].to_vec()))
}

/// Returns all modules that are reachable through imports.
fn reached(imports: &Imports, from: &Module) -> BTreeSet<Module> {
    let mut reached = BTreeSet::new();
    let mut next = vec![from];
    while let Some(module) = next.pop() {
        for import in imports.get(module).into_iter().flatten() {
            if reached.insert(import.clone()) {
                next.push(import);
            }
        }
    }
    reached
}

#[track_caller]
fn check(files: &[(&str, &str)], expected: &[&str]) {
    let files: Vec<_> = files.iter().map(|(file, text)| ((*file).to_owned(), (*text).to_owned())).collect();
    assert_eq!(circles(&files), expected);
}

#[test]
fn import_cycles_are_found_at_every_level() {
    let one_way = ("agent/src/dns/mod.rs", "use self::tcp::Tcp; fn f() { server::run() }");
    let tcp = ("agent/src/dns/tcp.rs", "use super::server::Context;");
    check(&[one_way, tcp, ("agent/src/dns/server.rs", "use super::Options;")], &[]);
    check(
        &[one_way, tcp, ("agent/src/dns/server.rs", "fn f() { super::tcp::serve() }")],
        &["agent: import cycle: dns::server, dns::tcp"],
    );
    let in_a_test = "#[cfg(test)]\nmod tests { use crate::dns::tcp; }";
    check(&[tcp, ("agent/src/dns/server.rs", in_a_test), ("agent/src/dns/server_tests.rs", "use super::tcp;")], &[]);
    check(
        &[
            ("console/ui/src/a/deep.rs", "use crate::b;"),
            ("console/ui/src/b/mod.rs", "use crate::c::C;"),
            ("console/ui/src/c.rs", "use crate::a::deep::D;"),
        ],
        &["console: import cycle: a, b, c"],
    );
}
