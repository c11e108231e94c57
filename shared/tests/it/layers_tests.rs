//! Violations of the layering rules that must be found.

use super::*;

#[track_caller]
fn check(file: &str, text: &str, expected: &[&str]) {
    assert_eq!(breaches(file, text), expected);
}

#[test]
fn imports_point_down() {
    check("agent/engine/src/raft/node.rs", "use crate::store::Store;\nuse crate::rpc;\nuse super::types::Id;", &[]);
    check(
        "agent/engine/src/raft/node.rs",
        "\nuse crate::api::Router;",
        &["agent/engine/src/raft/node.rs:2: `raft::node` must not name `crate::api::Router`"],
    );
    check(
        "agent/engine/src/gossip/mod.rs",
        "fn f() { super::raft::open() }",
        &["agent/engine/src/gossip/mod.rs:1: `gossip` must not name `super::raft::open`"],
    );
    check(
        "agent/workers/src/local/sync.rs",
        "use crate::{backend::Backend, leader::catalog};",
        &["agent/workers/src/local/sync.rs:1: `local::sync` must not name `crate::leader::catalog`"],
    );
    check("agent/src/dns/responder.rs", "use crate::store::query::Query;\nuse super::answer::AnswerBuilder;", &[]);
    check(
        "agent/src/dns/responder.rs",
        "use crate::store::Store;",
        &["agent/src/dns/responder.rs:1: `dns::responder` must not name `crate::store::Store`"],
    );
    check(
        "agent/src/api/mod.rs",
        "use crate::agent::Agent;",
        &["agent/src/api/mod.rs:1: `api` must not name `crate::agent::Agent`"],
    );
}

#[test]
fn decisions_touch_no_world() {
    check(
        "agent/core/src/swim/mod.rs",
        "use tokio::time;",
        &["agent/core/src/swim/mod.rs:1: `swim` must not name `tokio::time`"],
    );
    check(
        "agent/src/dns/answer.rs",
        "fn f() { std::time::Instant::now(); }",
        &["agent/src/dns/answer.rs:1: `dns::answer` must not name `std::time::Instant::now`"],
    );
    check(
        "agent/src/dns/answer.rs",
        "use super::responder::Context;",
        &["agent/src/dns/answer.rs:1: `dns::answer` must not name `super::responder::Context`"],
    );
    check("agent/core/src/swim/mod.rs", "#[cfg(test)]\nmod tests { use tokio::time; }\n", &[]);
    check(
        "agent/src/dns/mod.rs",
        "use agent_engine::raft;",
        &["agent/src/dns/mod.rs:1: `dns` must not name `agent_engine::raft`"],
    );
    check("agent/core/src/swim/tests.rs", "use tokio::time;", &[]);
}

#[test]
fn the_console_is_model_update_view() {
    check(
        "console/ui/src/model/mod.rs",
        "use ratatui::text::Line;",
        &["console/ui/src/model/mod.rs:1: `model` must not name `ratatui::text::Line`"],
    );
    check("console/ui/src/view/raft.rs", "use crate::model::Model;\nuse ratatui::Frame;", &[]);
    check(
        "console/ui/src/view/raft.rs",
        "use crate::client::Client;",
        &["console/ui/src/view/raft.rs:1: `view::raft` must not name `crate::client::Client`"],
    );
    check(
        "console/ui/src/client/mod.rs",
        "use crate::model::Model;",
        &["console/ui/src/client/mod.rs:1: `client` must not name `crate::model::Model`"],
    );
    check("console/src/demo.rs", "fn f() { agent::run() }", &[]);
    check(
        "console/ui/src/runtime.rs",
        "fn f() { agent::run() }",
        &["console/ui/src/runtime.rs:1: `runtime` must not name `agent::run`"],
    );
    check("console/ui/src/client/mod.rs", "use shared::api::{agent::AgentMember};", &[]);
}

#[test]
fn crates_do_not_look_up() {
    check("shared/src/lib.rs", "use agent::config;", &["shared/src/lib.rs:1: `lib` must not name `agent::config`"]);
    check(
        "shared/src/cluster/impact.rs",
        "use crate::event::Role;\nuse crate::http::Client;\nuse ratatui::style::Style;",
        &[
            "shared/src/cluster/impact.rs:2: `cluster::impact` must not name `crate::http::Client`",
            "shared/src/cluster/impact.rs:3: `cluster::impact` must not name `ratatui::style::Style`",
        ],
    );
    check(
        "agent/src/agent/mod.rs",
        "use console::view;",
        &["agent/src/agent/mod.rs:1: `agent` must not name `console::view`"],
    );
    check("agent/src/nowhere.rs", "", &["agent/src/nowhere.rs: the module has no row in the layering rules"]);
}
