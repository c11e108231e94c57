//! Columns of the sessions, the tokens, the policies and the auth methods.

use shared_api::acl::PolicyStub;
use shared_api::login::AuthMethod;
use shared_api::session::Session;
use shared_cluster::mark::Mark;

use super::state::TokenRow;
use crate::kind::column::{Column, Value};
use crate::kind::lists::Rows;
use crate::model::Model;
use crate::model::table_state::TableState;

pub struct SessionRows;

impl Rows for SessionRows {
    type Row = Session;
    type Key = String;

    const COLUMNS: &'static [Column<Session>] = &[
        Column::<Session>::new("NAME", &["name", "session"], (8, 32), |_, row| row.name.as_str().into())
            .strong()
            .searched(),
        Column::<Session>::new("NODE", &["node"], (6, 32), |_, row| row.node.as_str().into()).searched(),
        Column::<Session>::new("TTL", &["ttl"], (3, 8), |_, row| row.ttl.as_str().into()).right().rank(1),
        Column::<Session>::new("AT ITS END", &["behavior"], (10, 10), |_, row| row.behavior.as_str().into()).rank(3),
        Column::<Session>::new("CHECKS", &["check", "checks"], (6, 32), |_, row| {
            Value::Texts(row.node_checks.as_deref().unwrap_or(&row.checks))
        })
        .rank(4),
        Column::<Session>::new("ID", &["id"], (8, 36), |_, row| row.id.as_str().into()).searched().faint().grows(),
    ];
    const SORT: Option<usize> = Some(0);

    fn table(model: &Model) -> &TableState<String> {
        &model.access.sessions.table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<String> {
        &mut model.access.sessions.table
    }

    fn count(model: &Model) -> usize {
        model.access.sessions.rows.len()
    }

    fn row(model: &Model, at: usize) -> Option<&Session> {
        model.access.sessions.rows.get(at)
    }

    fn key(row: &Session) -> String {
        row.id.clone()
    }

    fn mark(_: &Model, _: &Session) -> Option<Mark> {
        None
    }
}

pub struct TokenRows;

impl Rows for TokenRows {
    type Row = TokenRow;
    type Key = String;

    const COLUMNS: &'static [Column<TokenRow>] = &[
        Column::<TokenRow>::new("DESCRIPTION", &["description"], (11, 40), |_, row| row.description.as_str().into())
            .strong()
            .searched()
            .shrinks(),
        Column::<TokenRow>::new("ACCESSOR", &["accessor", "id"], (8, 36), |_, row| row.accessor.as_str().into())
            .searched()
            .faint()
            .shrinks(),
        Column::<TokenRow>::new("GRANTS", &["policy", "policies", "role", "roles"], (10, 24), |_, row| {
            row.grants().join(" ").into()
        })
        .more(|row, test| row.grants().iter().any(|it| test(it.rsplit(':').next().unwrap_or(it))))
        .searched()
        .grows(),
        Column::<TokenRow>::new("EXPIRES", &["expires"], (7, 19), |_, row| {
            row.expiration_time.as_deref().unwrap_or_default().into()
        })
        .cut()
        .rank(2),
        Column::<TokenRow>::new("LOGIN", &["login", "method"], (5, 20), |_, row| row.auth_method.as_str().into())
            .searched()
            .rank(1),
    ];
    const SORT: Option<usize> = Some(0);

    fn table(model: &Model) -> &TableState<String> {
        &model.access.tokens.table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<String> {
        &mut model.access.tokens.table
    }

    fn count(model: &Model) -> usize {
        model.access.tokens.rows.len()
    }

    fn row(model: &Model, at: usize) -> Option<&TokenRow> {
        model.access.tokens.rows.get(at)
    }

    fn key(row: &TokenRow) -> String {
        row.accessor.clone()
    }

    fn mark(_: &Model, _: &TokenRow) -> Option<Mark> {
        None
    }
}

pub struct PolicyRows;

impl Rows for PolicyRows {
    type Row = PolicyStub;
    type Key = String;

    const COLUMNS: &'static [Column<PolicyStub>] = &[
        Column::<PolicyStub>::new("NAME", &["name"], (8, 32), |_, row| row.name.as_str().into()).strong().searched(),
        Column::<PolicyStub>::new("DESCRIPTION", &["description"], (11, 11), |_, row| row.description.as_str().into())
            .searched()
            .grows(),
        Column::<PolicyStub>::new("DATACENTERS", &["datacenters"], (11, 24), |_, row| {
            row.datacenters.as_deref().map_or("all".into(), Value::Texts)
        })
        .rank(1),
        Column::<PolicyStub>::new("ID", &["id"], (8, 36), |_, row| row.id.as_str().into()).faint().rank(2),
    ];
    const SORT: Option<usize> = Some(0);

    fn table(model: &Model) -> &TableState<String> {
        &model.access.policies.table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<String> {
        &mut model.access.policies.table
    }

    fn count(model: &Model) -> usize {
        model.access.policies.rows.len()
    }

    fn row(model: &Model, at: usize) -> Option<&PolicyStub> {
        model.access.policies.rows.get(at)
    }

    fn key(row: &PolicyStub) -> String {
        row.id.clone()
    }

    fn mark(_: &Model, _: &PolicyStub) -> Option<Mark> {
        None
    }
}

pub struct MethodRows;

impl Rows for MethodRows {
    type Row = AuthMethod;
    type Key = String;

    const COLUMNS: &'static [Column<AuthMethod>] = &[
        Column::<AuthMethod>::new("NAME", &["name"], (8, 32), |_, row| row.name.as_str().into()).strong().searched(),
        Column::<AuthMethod>::new("TYPE", &["type"], (4, 10), |_, row| row.kind.as_str().into()).searched(),
        Column::<AuthMethod>::new("DESCRIPTION", &["description"], (11, 11), |_, row| row.description.as_str().into())
            .searched()
            .grows()
            .rank(1),
    ];
    const SORT: Option<usize> = Some(0);

    fn table(model: &Model) -> &TableState<String> {
        &model.access.methods.table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<String> {
        &mut model.access.methods.table
    }

    fn count(model: &Model) -> usize {
        model.access.methods.rows.len()
    }

    fn row(model: &Model, at: usize) -> Option<&AuthMethod> {
        model.access.methods.rows.get(at)
    }

    fn key(row: &AuthMethod) -> String {
        row.name.clone()
    }

    fn mark(_: &Model, _: &AuthMethod) -> Option<Mark> {
        None
    }
}
