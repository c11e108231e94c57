//! The layering rules: which module may import which. `assets/docs/ARCHITECTURE.md` explains them; this table is
//! enforced.

use super::source::{Path, blank, paths, tokens, without_tests};

/// Modules with the same rights. The row with the longest matching module path applies to a file.
struct Row {
    /// The layer. Layer 1 is pure and must not use anything in [`WORLD`]; layers from 2 up may import [`OPEN`].
    layer: u8,
    modules: &'static [&'static str],
    /// Modules that it may import besides its own. `*` allows all.
    may: &'static [&'static str],
    /// Paths of other crates that it must not use.
    not: &'static [&'static str],
}

/// Side effects, forbidden in pure modules: time, I/O, randomness, tasks, logs and metrics.
const WORLD: &[&str] = &[
    "hyper",
    "metrics",
    "rand::random",
    "rand::rng",
    "rand::rngs::OsRng",
    "reqwest",
    "rustix",
    "socket2",
    "std::env",
    "std::fs",
    "std::io::stderr",
    "std::io::stdin",
    "std::io::stdout",
    "std::net::TcpListener",
    "std::net::TcpStream",
    "std::net::UdpSocket",
    "std::process",
    "std::thread",
    "std::time::Instant",
    "std::time::SystemTime",
    "tokio",
    "tracing",
];
const OPEN: &[&str] = &[
    "acl",
    "agent_tokens",
    "atomic_file",
    "clock",
    "config",
    "moment",
    "network",
    "connection_limit",
    "output_tail",
    "service_definition",
    "sockets",
    "subprocess",
    "tasks",
    "telemetry",
    "unix_socket",
    "weighted_cache",
];
const HTTP: &[&str] = &["axum", "hyper"];
const DNS: &[&str] =
    &["dns::answer", "dns::domain", "dns::lookup", "dns::record", "dns::request", "dns::upstream", "dns::wire"];
const DNS_AND_STATE: &[&str] = &[
    "dns::answer",
    "dns::domain",
    "dns::lookup",
    "dns::record",
    "dns::request",
    "dns::upstream",
    "dns::wire",
    "store::command",
    "store::query",
];
const PLAN: &[&str] = &["moment", "store::SERF_HEALTH", "store::command", "store::query"];
const HANDLES: &[&str] = &[
    "backend",
    "checks",
    "control",
    "events",
    "filter",
    "gossip",
    "local",
    "logs",
    "normal_form",
    "prepared_query",
    "store::SERF_HEALTH",
    "store::command",
    "store::query",
    "tls",
    "user_events",
];

const CONSUL_CALLS: &[&str] = &[
    "backend::consul::access_control",
    "backend::consul::lists",
    "backend::consul::operator",
    "backend::consul::read",
    "backend::consul::records",
    "backend::consul::reply",
    "backend::consul::transaction",
    "backend::consul::write",
];

const RAFT_PURE: &[&str] = &[
    "raft::bootstrap::plan",
    "raft::election::vote_reason",
    "raft::follower_progress",
    "raft::recovery::peers_file",
    "raft::storage::entry_time",
];
const RAFT_BELOW_ELECTION: &[&str] =
    &["raft::follower_progress", "raft::membership", "raft::send_notice", "raft::storage", "raft::types", "rpc"];
const RAFT_BELOW_BOOTSTRAP: &[&str] = &["raft::election", "raft::membership", "raft::storage", "raft::types", "rpc"];
const RAFT_BELOW_TRANSPORT: &[&str] = &[
    "raft::bootstrap",
    "raft::command_size",
    "raft::election",
    "raft::membership",
    "raft::storage",
    "raft::types",
    "rpc",
    "store",
];

const AGENT: &[Row] = &[
    Row { layer: 1, modules: &["hcl", "moment", "network", "output_tail", "weighted_cache"], may: &[], not: &[] },
    Row { layer: 1, modules: &["acl"], may: &["hcl"], not: &[] },
    Row { layer: 1, modules: &["flags", "swim", "store"], may: &["flags", "moment", "network"], not: &[] },
    Row { layer: 1, modules: &["normal_form"], may: &[], not: &[] },
    Row { layer: 1, modules: &["archive"], may: &["moment", "normal_form", "store"], not: &[] },
    Row {
        layer: 1,
        modules: &["config"],
        may: &[
            "acl",
            "checks::spec",
            "flags",
            "hcl",
            "moment",
            "network",
            "service_definition",
            "store::command",
            "watch::definition",
            "tls::settings",
        ],
        not: &[],
    },
    Row { layer: 1, modules: &["service_definition"], may: &["checks::spec", "store::command"], not: &[] },
    Row { layer: 1, modules: &["checks::spec", "checks::status"], may: &["moment", "store::command"], not: &[] },
    Row { layer: 1, modules: &["filter", "rpc::document"], may: &[], not: &[] },
    Row { layer: 1, modules: DNS, may: DNS_AND_STATE, not: &[] },
    Row { layer: 1, modules: &["local::state"], may: &["moment", "store::command"], not: &[] },
    Row {
        layer: 1,
        modules: &["local::record"],
        may: &["checks::spec", "service_definition", "store::command"],
        not: &[],
    },
    Row { layer: 1, modules: &["local::check_report"], may: &["moment", "store::command"], not: &[] },
    Row {
        layer: 1,
        modules: &["local::diff"],
        may: &["local::state", "moment", "store::SERF_HEALTH", "store::command", "store::query"],
        not: &[],
    },
    Row { layer: 1, modules: &["leader::catalog"], may: PLAN, not: &[] },
    Row { layer: 1, modules: RAFT_PURE, may: &["moment", "raft::GossipServer", "raft::types"], not: &[] },
    Row {
        layer: 1,
        modules: &["raft::storage::log::frame", "raft::storage::log::index"],
        may: &["raft::storage::record", "raft::types"],
        not: &[],
    },
    Row { layer: 1, modules: &["backend::session_ttl"], may: &[], not: &[] },
    Row {
        layer: 1,
        modules: &["backend::authorization", "backend::filtering"],
        may: &["acl", "backend::filtering", "backend::wire", "moment", "store"],
        not: &[],
    },
    Row { layer: 1, modules: &["backend::route"], may: &["backend", "moment"], not: &[] },
    Row {
        layer: 1,
        modules: &["backend::failure"],
        may: &["backend", "rpc::Error", "rpc::RefusalCode", "rpc::Unsent"],
        not: &[],
    },
    Row { layer: 1, modules: CONSUL_CALLS, may: &["archive", "backend", "rpc::document", "store"], not: &[] },
    Row { layer: 1, modules: &["leader::health"], may: &["moment"], not: &[] },
    Row { layer: 1, modules: &["leader::voters"], may: &["leader::health", "moment"], not: &[] },
    Row {
        layer: 1,
        modules: &["telemetry::derived", "telemetry::line", "telemetry::naming"],
        may: &["config"],
        not: &[],
    },
    // The only file of `config` that reads files.
    Row { layer: 2, modules: &["config::files"], may: &["flags"], not: &["tokio", "tracing"] },
    Row {
        layer: 2,
        modules: &[
            "agent_tokens",
            "atomic_file",
            "clock",
            "partition",
            "logs",
            "connection_limit",
            "sockets",
            "subprocess",
            "tasks",
            "telemetry",
            "unix_socket",
        ],
        may: &[],
        not: HTTP,
    },
    Row { layer: 2, modules: &["gossip"], may: &["partition", "swim"], not: HTTP },
    Row { layer: 1, modules: &["tls::settings"], may: &[], not: &[] },
    Row { layer: 2, modules: &["pki", "tls"], may: &["tls::settings"], not: HTTP },
    Row { layer: 2, modules: &["rpc"], may: &["partition", "tls"], not: HTTP },
    // Inside `raft`, from the lowest part up. `node` and what is beside it may import all of them.
    Row { layer: 2, modules: &["raft::types"], may: &["store"], not: HTTP },
    Row { layer: 2, modules: &["raft::storage"], may: &["raft::types", "store"], not: HTTP },
    Row { layer: 2, modules: &["raft::recovery"], may: &["raft::storage", "raft::types"], not: HTTP },
    Row { layer: 2, modules: &["raft::membership"], may: &["raft::storage", "raft::types", "rpc"], not: HTTP },
    Row { layer: 2, modules: &["raft::election"], may: RAFT_BELOW_ELECTION, not: HTTP },
    Row { layer: 2, modules: &["raft::bootstrap"], may: RAFT_BELOW_BOOTSTRAP, not: HTTP },
    Row { layer: 2, modules: &["raft::transport"], may: RAFT_BELOW_TRANSPORT, not: HTTP },
    Row { layer: 2, modules: &["raft"], may: &["rpc", "store"], not: HTTP },
    Row { layer: 3, modules: &["backend"], may: &["archive", "query_rules", "raft", "rpc", "store"], not: HTTP },
    // Workers must not import each other.
    Row { layer: 4, modules: &["local"], may: &["backend", "checks::spec", "store"], not: HTTP },
    Row {
        layer: 4,
        modules: &["checks", "discovery", "events", "leader"],
        may: &["backend", "gossip", "logs", "raft", "rpc", "store", "swim"],
        not: HTTP,
    },
    Row {
        layer: 1,
        modules: &["user_events::filter", "user_events::payload"],
        may: &["filter", "swim", "user_events::payload"],
        not: &[],
    },
    Row { layer: 4, modules: &["user_events"], may: &["filter", "gossip", "swim"], not: HTTP },
    Row {
        layer: 1,
        modules: &["watch::definition", "watch::plan", "watch::progress", "watch::value"],
        may: &["watch::definition", "watch::plan", "watch::value"],
        not: &[],
    },
    Row { layer: 4, modules: &["watch"], may: &[], not: HTTP },
    Row {
        layer: 1,
        modules: &["prepared_query::validation"],
        may: &["config::metadata_filter_error", "query_rules", "store::command"],
        not: &[],
    },
    Row { layer: 1, modules: &["query_rules"], may: &["filter::regex", "store::command", "store::query"], not: &[] },
    Row {
        layer: 4,
        modules: &["prepared_query"],
        may: &["backend", "gossip", "query_rules", "store::command", "store::query"],
        not: HTTP,
    },
    Row { layer: 1, modules: &["remote_exec::job"], may: &[], not: &[] },
    Row {
        layer: 4,
        modules: &["remote_exec"],
        may: &["backend", "store::command", "store::query", "user_events::payload"],
        not: HTTP,
    },
    // The handle that the root gives to the edges.
    Row { layer: 4, modules: &["control"], may: &[], not: HTTP },
    Row { layer: 5, modules: &["api"], may: HANDLES, not: &["openraft"] },
    Row {
        layer: 5,
        modules: &["dns"],
        may: &["backend", "prepared_query", "store::command", "store::query", "tls"],
        not: &["openraft"],
    },
    Row {
        layer: 5,
        modules: &["consul_rpc"],
        may: &[
            "api::server_methods",
            "archive",
            "backend",
            "filter",
            "gossip",
            "prepared_query",
            "rpc",
            "store",
            "user_events",
        ],
        not: &["openraft"],
    },
    Row {
        layer: 5,
        modules: &["web"],
        may: &[
            "acl",
            "api::ClientApi",
            "api::WebView",
            "api::may_read_event",
            "backend",
            "events",
            "gossip",
            "local",
            "store::command",
            "store::list",
            "store::query",
        ],
        not: &["openraft"],
    },
    // The root. No module imports it.
    Row { layer: 6, modules: &["agent", "cli", "commands", "datadir", "lib", "main"], may: &["*"], not: &[] },
];

const SCREEN: &[&str] = &["crossterm", "ratatui"];

const CONSOLE: &[Row] = &[
    Row { layer: 1, modules: &["text_width"], may: &[], not: SCREEN },
    Row {
        layer: 1,
        modules: &["msg", "change_request", "connection", "polled"],
        may: &["keymap", "model", "msg", "change_request", "connection", "polled"],
        not: SCREEN,
    },
    Row {
        layer: 1,
        modules: &["model"],
        may: &["keymap", "msg", "change_request", "connection", "text_width"],
        not: SCREEN,
    },
    Row {
        layer: 1,
        modules: &["update"],
        may: &["keymap", "model", "msg", "change_request", "connection", "polled", "text_width"],
        not: SCREEN,
    },
    Row { layer: 1, modules: &["keymap"], may: &["connection", "model", "msg"], not: &[] },
    Row { layer: 1, modules: &["theme"], may: &["model"], not: &[] },
    Row { layer: 1, modules: &["widget"], may: &["text_width", "theme"], not: &[] },
    Row {
        layer: 1,
        modules: &["view"],
        may: &["keymap", "model", "msg", "change_request", "connection", "text_width", "theme", "widget"],
        not: &[],
    },
    Row { layer: 2, modules: &["clock"], may: &[], not: SCREEN },
    Row { layer: 2, modules: &["secret"], may: &[], not: SCREEN },
    Row {
        layer: 2,
        modules: &["client"],
        may: &["msg", "change_request", "connection", "polled", "secret"],
        not: SCREEN,
    },
    Row {
        layer: 3,
        modules: &["recording"],
        may: &["client", "connection", "model", "msg", "polled", "update"],
        not: SCREEN,
    },
    Row {
        layer: 6,
        modules: &[
            "cli",
            "completion",
            "configuration",
            "demo",
            "discover",
            "editor",
            "impact",
            "lib",
            "main",
            "observe",
            "options",
            "replay",
            "runtime",
            "status",
            "tables",
            "terminal",
            "token_prompt",
        ],
        may: &["*"],
        not: &[],
    },
];

/// Crates that the shared rules and texts must not use, as they serve the terminal and the agent's pages alike.
const FACES: &[&str] = &["agent", "console", "crossterm", "maud", "ratatui"];

const SHARED: &[Row] = &[
    Row { layer: 0, modules: &[""], may: &["*"], not: &["agent", "console"] },
    // Pure: time, language and data are arguments or belong to the thread.
    Row { layer: 1, modules: &["text"], may: &["t"], not: FACES },
    Row { layer: 1, modules: &["format"], may: &["time"], not: FACES },
    Row { layer: 1, modules: &["key_value"], may: &["format", "text"], not: FACES },
    Row { layer: 1, modules: &["row_filter"], may: &["text"], not: FACES },
    Row {
        layer: 1,
        modules: &["cluster"],
        may: &["addr", "event", "format", "http::escape", "text", "time"],
        not: FACES,
    },
];

/// Returns every module of `agent` and `console` that has a row.
pub(crate) fn modules() -> impl Iterator<Item = &'static str> {
    AGENT.iter().chain(CONSOLE).flat_map(|row| row.modules.iter().copied())
}

/// Returns the violations in one file, each with its line.
pub(crate) fn breaches(file: &str, text: &str) -> Vec<String> {
    let Some((krate, module)) = module(file) else { return Vec::new() };
    let rows = match krate {
        "agent" => AGENT,
        "console" => CONSOLE,
        _ => SHARED,
    };
    if is_test(file) {
        return Vec::new();
    }
    let here = module.join("::");
    let Some((module_path, row)) = row(rows, &here) else {
        return vec![format!("{file}: the module has no row in the layering rules")];
    };
    let code = without_tests(&tokens(&blank(text)));
    if krate == "console" && holds("view", &here) {
        let changes =
            code.windows(3).filter(|three| three.iter().map(|token| token.text.as_str()).eq(["&", "mut", "Model"]));
        let breaches: Vec<_> =
            changes.map(|three| format!("{file}:{}: a view must not change the model", three[0].line)).collect();
        if !breaches.is_empty() {
            return breaches;
        }
    }
    let found = paths(&code);
    let breach = |path: &Path| {
        let refused = match target(&module, &path.words) {
            Some(target) => !target.is_empty() && !may(row, module_path, &target),
            None => names_other_crate(krate, &here, row, &path.words),
        };
        refused.then(|| format!("{file}:{}: `{here}` must not name `{}`", path.line, path.words.join("::")))
    };
    found.iter().filter_map(breach).collect()
}

/// Maps `agent/engine/src/raft/node.rs` to module `raft::node` of `agent`: the packages of a program count as one.
pub(crate) fn module(file: &str) -> Option<(&str, Vec<String>)> {
    let (krate, rest) = file.split_once("/src/")?;
    let mut module: Vec<String> = rest.strip_suffix(".rs")?.split('/').map(str::to_owned).collect();
    if module.last().is_some_and(|last| last == "mod") {
        module.pop();
    }
    Some((krate.split('/').next()?, module))
}

pub(crate) fn is_test(file: &str) -> bool {
    let stem = file.rsplit('/').next().unwrap_or(file).trim_end_matches(".rs");
    stem == "tests" || stem.ends_with("_tests") || file.contains("/tests/")
}

fn holds(module_path: &str, module: &str) -> bool {
    module_path.is_empty()
        || module == module_path
        || module.strip_prefix(module_path).is_some_and(|rest| rest.starts_with("::"))
}

fn row<'r>(rows: &'r [Row], module: &str) -> Option<(&'static str, &'r Row)> {
    let modules = rows.iter().flat_map(|row| row.modules.iter().map(move |module_path| (*module_path, row)));
    modules.filter(|(module_path, _)| holds(module_path, module)).max_by_key(|(module_path, _)| module_path.len())
}

/// Resolves a path within its crate. Returns none for other crates and for local names.
pub(crate) fn target(module: &[String], words: &[String]) -> Option<String> {
    let (base, rest) = match words.first()?.as_str() {
        "crate" => (&module[..0], &words[1..]),
        "super" => {
            let ups = words.iter().take_while(|word| *word == "super").count();
            (&module[..module.len().saturating_sub(ups)], &words[ups..])
        }
        _ => return None,
    };
    Some(base.iter().chain(rest).cloned().collect::<Vec<_>>().join("::"))
}

fn may(row: &Row, module_path: &str, target: &str) -> bool {
    // A module may import its own submodules, unless they have a row of their own.
    let own = holds(module_path, target) || is_parent_item(module_path, target);
    let open: &[&str] = if row.layer > 1 { OPEN } else { &[] };
    own || row.may.iter().chain(open).any(|may| *may == "*" || holds(may, target))
}

/// Whether `target` is a type in the parent's `mod.rs`, such as `raft::Options` for `raft::bootstrap`.
fn is_parent_item(module_path: &str, target: &str) -> bool {
    let Some((parent, _)) = module_path.rsplit_once("::") else { return false };
    target
        .strip_prefix(parent)
        .and_then(|rest| rest.strip_prefix("::"))
        .is_some_and(|rest| rest.starts_with(char::is_uppercase))
}

fn names_other_crate(krate: &str, here: &str, row: &Row, words: &[String]) -> bool {
    let path = words.join("::");
    let is_agent_abroad = krate == "console" && words[0] == "agent" && here != "demo";
    let is_backwards = krate == "agent" && words[0] == "console";
    // The rules apply to paths from `crate`.
    let is_bypass = here != "lib" && ["agent_core", "agent_engine", "agent_workers"].contains(&words[0].as_str());
    let world: &[&str] = if row.layer == 1 { WORLD } else { &[] };
    is_agent_abroad || is_backwards || is_bypass || row.not.iter().chain(world).any(|not| holds(not, &path))
}

#[cfg(test)]
#[path = "layers_tests.rs"]
mod tests;
