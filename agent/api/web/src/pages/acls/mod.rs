//! Tokens, policies and roles: their lists and pages. [`form`] creates and changes them.
//!
//! All three have the same parts, so that one [`Item`] and one form serve them. Changes go through the HTTP API, which
//! checks them.

mod delete;
mod dependents;
mod form;
mod methods;

use std::collections::HashMap;
use std::sync::Arc;

use agent_backend::calls::acl::{PolicyList, PolicyRead, RoleList, RoleRead, TokenList, TokenRead};
use agent_store::command::Secret;
use agent_store::list::ListPage;
use agent_store::query::{AclGrants, AclLink, AclPolicy, AclRoleRow, AclTokenRow};
use maud::{Html, html};
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_lists::field::{self, Field, Row, RowField};
use shared_lists::filter::{Filter, quote};
use shared_lists::order::sort;
use shared_lists::value::{Now, Value};
use shared_time::WallTime;
use uuid::Uuid;

use crate::elements::{self, Clock, Column, cell, column, marked, shown, text};
use crate::failure::{Failure, Hidden};
use crate::links::{Links, ListAddress, ROWS};
use crate::request::{Drawn, PageRequest, PageResult, Scene, View};

const TOKENS: &[Column] = &[
    column("TOKEN", "name", "name"),
    column("POLICIES", "policies", ""),
    column("ROLES", "roles", "rank-2"),
    column("EXPIRES", "expires", "tight rank-1"),
    column("ACCESSOR", "id", "tight rank-3"),
    column("IN USE", "", "tight rank-2"),
];
const POLICIES: &[Column] = &[
    column("NAME", "name", "name"),
    column("DESCRIPTION", "description", "rank-1"),
    column("DATACENTERS", "datacenters", "rank-2"),
];
const ROLES: &[Column] = &[
    column("NAME", "name", "name"),
    column("DESCRIPTION", "description", "rank-1"),
    column("POLICIES", "policies", ""),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Token,
    Policy,
    Role,
}

impl Kind {
    const ALL: [Self; 3] = [Self::Token, Self::Policy, Self::Role];

    /// Returns the path segment of this kind's pages, as in Consul's UI.
    fn path(self) -> &'static str {
        match self {
            Self::Token => "tokens",
            Self::Policy => "policies",
            Self::Role => "roles",
        }
    }

    /// Returns the API endpoint that writes objects of this kind.
    fn endpoint(self) -> &'static str {
        match self {
            Self::Token => "/v1/acl/token",
            Self::Policy => "/v1/acl/policy",
            Self::Role => "/v1/acl/role",
        }
    }

    fn title(self) -> &'static str {
        match self {
            Self::Token => t!("Tokens"),
            Self::Policy => t!("Policies"),
            Self::Role => t!("Roles"),
        }
    }

    fn columns(self) -> &'static [Column] {
        match self {
            Self::Token => TOKENS,
            Self::Policy => POLICIES,
            Self::Role => ROLES,
        }
    }
}

/// A token, a policy or a role. Each kind has some of the fields.
#[derive(Clone, Default)]
struct Item {
    id: Uuid,
    /// The index of the last change.
    index: u64,
    /// The name of a policy or role. For a token, its `Name`, or else its description, or else its accessor ID.
    name: String,
    /// The `Name` of a token, which most have not.
    token_name: String,
    description: String,
    rules: String,
    datacenters: Vec<String>,
    is_policy: bool,
    policies: Vec<AclLink>,
    /// The names of the policies that a token has through its roles. Only a list that is filtered by policy reads them.
    role_policies: Vec<String>,
    roles: Vec<AclLink>,
    grants: AclGrants,
    /// The secret ID of a token; empty for a policy or role.
    secret: String,
    auth_method: String,
    is_local: bool,
    /// Whether this is the reader's own token. Only a list sets it.
    is_in_use: bool,
    created_at: Option<WallTime>,
    expires_at: Option<WallTime>,
}

impl From<AclTokenRow> for Item {
    fn from(AclTokenRow { token, policies, roles }: AclTokenRow) -> Self {
        let fields = token.fields.clone();
        let name = [&fields.name, &fields.description].into_iter().find(|text| !text.is_empty());
        let name = name.map_or_else(|| fields.accessor.to_string(), String::clone);
        Self {
            id: fields.accessor,
            index: token.modify_index,
            name,
            token_name: fields.name,
            description: fields.description,
            policies,
            roles,
            grants: fields.grants,
            secret: fields.secret.as_str().to_owned(),
            auth_method: fields.auth_method,
            is_local: fields.is_local,
            created_at: Some(WallTime::from_micros(fields.create_time)),
            expires_at: fields.expires_at.map(WallTime::from_micros),
            ..Self::default()
        }
    }
}

impl From<&AclPolicy> for Item {
    fn from(policy: &AclPolicy) -> Self {
        let fields = policy.fields.clone();
        Self {
            id: fields.id,
            index: policy.modify_index,
            name: fields.name,
            description: fields.description,
            rules: fields.rules,
            datacenters: fields.datacenters,
            is_policy: true,
            ..Self::default()
        }
    }
}

impl From<AclRoleRow> for Item {
    fn from(AclRoleRow { role, policies }: AclRoleRow) -> Self {
        let fields = role.fields.clone();
        Self {
            id: fields.id,
            index: role.modify_index,
            name: fields.name,
            description: fields.description,
            policies,
            grants: fields.grants,
            ..Self::default()
        }
    }
}

/// The entry with this ID, or all of a kind.
async fn read(request: &PageRequest, kind: Kind, id: Option<Uuid>) -> Result<Vec<Item>, Failure> {
    let reader = &request.reader;
    if !reader.reads_access_control() {
        return Err(Failure::Denied(Hidden::AccessControl));
    }
    let policy = |policy: &Arc<AclPolicy>| Item::from(&**policy);
    Ok(match (kind, id) {
        (Kind::Token, None) => reader.read(TokenList::default()).await?.into_iter().map(Item::from).collect(),
        (Kind::Token, Some(id)) => reader.read(TokenRead::Accessor(id)).await?.into_iter().map(Item::from).collect(),
        (Kind::Policy, None) => reader.read(PolicyList).await?.iter().map(policy).collect(),
        (Kind::Policy, Some(id)) => reader.read(PolicyRead::Id(id)).await?.iter().map(policy).collect(),
        (Kind::Role, None) => reader.read(RoleList::default()).await?.into_iter().map(Item::from).collect(),
        (Kind::Role, Some(id)) => reader.read(RoleRead::Id(id)).await?.into_iter().map(Item::from).collect(),
    })
}

/// Waits until this server has applied the latest ACL change. Waiting for the policies is enough, because tokens,
/// policies and roles share one index.
async fn settle(request: &PageRequest) {
    request.reader.settle(PolicyList).await;
}

pub(super) async fn page(request: PageRequest) -> PageResult {
    let tail: Vec<&str> = request.tail.iter().map(String::as_str).filter(|part| !part.is_empty()).collect();
    if tail.first() == Some(&methods::PATH) {
        return methods::page(request).await;
    }
    let Some(kind) = Kind::ALL.into_iter().find(|kind| tail.first().is_none_or(|path| *path == kind.path())) else {
        return Err(super::unknown_page(request.language));
    };
    let (id, action) = match tail[..] {
        [] | [_] => return list(request, kind).await,
        [_, "create"] => return form::page(request, kind, None).await,
        [_, id] => (id, ""),
        [_, id, action, ..] => (id, action),
    };
    let found = match Uuid::parse_str(id) {
        Ok(id) => read(&request, kind, Some(id)).await?.pop(),
        Err(_) => None,
    };
    let Some(item) = found else {
        return Err(Failure::NotFound(request.say(|| t!("There is nothing with the ID {id}.", id))));
    };
    match action {
        "edit" => form::page(request, kind, Some(item)).await,
        "delete" => delete::page(request, kind, item).await,
        _ => {
            let draw = move |scene: &Scene<'_>| Drawn { content: draw_item(scene, kind, &item), title: item.name };
            View::new(draw).reply()
        }
    }
}

fn address(links: &Links, kind: Kind, id: Uuid, action: &str) -> String {
    let id = id.to_string();
    let parts = ["acls", kind.path(), &id, action];
    links.page(&parts[..if action.is_empty() { 3 } else { 4 }])
}

async fn list(request: PageRequest, kind: Kind) -> PageResult {
    let address = request.list_address(&[]);
    let mut all = read(&request, kind, None).await?;
    let own = Uuid::try_parse(request.reader.accessor()).ok().filter(|_| kind == Kind::Token);
    all.iter_mut().for_each(|item| item.is_in_use = Some(item.id) == own);
    let filter = Filter::of::<&Item>(&address.filter);
    let fields = <&Item>::fields();
    if kind == Kind::Token && (0..fields.len()).any(|at| fields[at] == ROLE_POLICIES && filter.names(at)) {
        add_role_policies(&mut all, &read(&request, Kind::Role, None).await?);
    }
    let total = u32::try_from(all.len()).unwrap_or(u32::MAX);
    let now = Now { at: request.cluster.now, utc_offset_s: 0 };
    let mut rows: Vec<&Item> = all.iter().filter(|item| filter.matches(now, &|at| item.value(at))).collect();
    rows.sort_by_key(|item| &item.name);
    let rows = sort(rows, &address.sort, |item| *item);
    let page = ListPage { total, matched: u32::try_from(rows.len()).unwrap_or(u32::MAX), ..ListPage::default() };
    let rows: Vec<Item> = rows.into_iter().skip(address.skip() as usize).take(ROWS as usize).cloned().collect();
    View::new(move |scene| Drawn {
        title: kind.title().to_owned(),
        content: draw_list(scene, kind, &address, &page, &rows),
    })
    .reply()
}

fn add_role_policies(tokens: &mut [Item], roles: &[Item]) {
    let policies: HashMap<Uuid, &[AclLink]> = roles.iter().map(|role| (role.id, &role.policies[..])).collect();
    for token in tokens {
        let given = token.roles.iter().filter_map(|role| policies.get(&role.id).copied());
        token.role_policies = given.flatten().map(|policy| policy.name.clone()).collect();
    }
}

/// `policy=web` also finds the tokens that have this policy through a role.
const ROLE_POLICIES: Field = Field::text(&["policy", "policies"]).unsearched();

impl<'a> Row<'a> for &'a Item {
    const FIELDS: &'a [RowField<'a, Self>] = &[
        RowField::new(Field::text(&["name"]), |item| item.name.as_str().into()),
        RowField::new(Field::text(&["description"]), |item| Value::prose(item.description.as_str())),
        RowField::new(Field::text(&["id", "accessor"]), |item| item.id.to_string().into()),
        RowField::new(Field::text(&["policy", "policies"]), |item| link_names(&item.policies)),
        RowField::new(ROLE_POLICIES, |item| Value::names(&item.role_policies)),
        RowField::new(Field::text(&["role", "roles"]), |item| link_names(&item.roles)),
        RowField::new(Field::text(&["service"]), |item| {
            Value::Names(item.grants.service_identities.iter().map(|identity| &*identity.service).collect())
        }),
        RowField::new(Field::text(&["node"]).unsearched(), |item| {
            Value::Names(item.grants.node_identities.iter().map(|identity| &*identity.node).collect())
        }),
        RowField::new(Field::text(&["login", "method"]).unsearched(), |item| item.auth_method.as_str().into()),
        RowField::new(Field::text(&["grants"]).unsearched(), |item| {
            let links = item.policies.iter().chain(&item.roles).map(|link| &*link.name);
            let services = item.grants.service_identities.iter().map(|identity| &*identity.service);
            let nodes = item.grants.node_identities.iter().map(|identity| &*identity.node);
            Value::Names(links.chain(services).chain(nodes).collect())
        }),
        RowField::new(Field::text(&["datacenters"]), |item| item.datacenters()),
        RowField::new(Field::text(&["in_use"]), |item| item.in_use()),
        RowField::new(Field::text(&["rules"]).unsearched(), |item| Value::prose(item.rules.as_str())),
        RowField::new(Field::new(field::Kind::Time, &["expires"]), |item| {
            item.expires_at.map_or(Value::Inapplicable, Value::DateTime)
        }),
        // The page shows the date too.
        RowField::new(Field::text(&["expires"]), |item| {
            item.expires_at.map_or(Value::Empty, |at| Clock(at).text().into())
        }),
    ];
    const ORDER: &'static str = "name";
}

impl Item {
    fn datacenters(&self) -> Value<'_> {
        if self.is_policy && self.datacenters.is_empty() { "all".into() } else { Value::names(&self.datacenters) }
    }

    fn in_use(&self) -> Value<'_> {
        if self.is_in_use { "here".into() } else { Value::Empty }
    }
}

fn link_names(links: &[AclLink]) -> Value<'_> {
    Value::Names(links.iter().map(|link| &*link.name).collect())
}

fn lists(scene: &Scene<'_>, here: Option<Kind>) -> Html {
    html! {
        nav .actions aria-label=(t!("Lists")) {
            @for kind in Kind::ALL {
                a href=(scene.links.page(&["acls", kind.path()])) aria-current=[(Some(kind) == here).then_some("true")] { (kind.title()) }
            }
            a href=(scene.links.page(&["acls", methods::PATH])) aria-current=[here.is_none().then_some("true")] { (t!("Auth methods")) }
        }
    }
}

fn draw_list(scene: &Scene<'_>, kind: Kind, address: &ListAddress, page: &ListPage, rows: &[Item]) -> Html {
    html! {
        div .title {
            h1 { (kind.title()) }
            (lists(scene, Some(kind)))
            div .actions { a href=(scene.links.page(&["acls", kind.path(), "create"])) aria-keyshortcuts="n" { (t!("Create")) } }
        }
        (elements::filter(scene, &[], address, page, &elements::FilterHelp { example: if kind == Kind::Token { "policy=web" } else { "" }, fields: <&Item>::fields() }))
        (elements::table(kind.columns(), address, "name", rows.iter().map(|row| draw_row(scene, kind, row))))
        @if rows.is_empty() { p .empty { (t!("none")) } }
        (elements::pager(address, page.matched))
    }
}

fn draw_row(scene: &Scene<'_>, kind: Kind, row: &Item) -> Html {
    html! {
        tr data-key=(row.id) {
            th .name scope="row" {
                a href=(self::address(scene.links, kind, row.id, "")) { (shown(&row.name)) }
                @if !row.token_name.is_empty() { div .identity { (text(&row.description)) } }
            }
            @if kind != Kind::Token { td .rank-1 { (text(&row.description)) } }
            @if kind == Kind::Policy { td .rank-2 { (cell(row.datacenters())) } }
            @else { td { (tags(scene, Kind::Policy, &row.policies)) } }
            @if kind == Kind::Token {
                td .rank-2 { (tags(scene, Kind::Role, &row.roles)) }
                td .tight .rank-1 { @if let Some(at) = row.expires_at { (Clock(at)) } @else { "-" } }
                td .tight .rank-3 .code { (row.id) }
                td .tight .rank-2 { (cell(row.in_use())) }
            }
        }
    }
}

fn tags(scene: &Scene<'_>, kind: Kind, links: &[AclLink]) -> Html {
    html! { @for link in links { a .tag href=(address(scene.links, kind, link.id, "")) { (text(&link.name)) } " " } }
}

fn draw_item(scene: &Scene<'_>, kind: Kind, item: &Item) -> Html {
    let with_it = |list: Kind, field: &str| {
        scene.links.page(&["acls", list.path()])
            + &crate::links::query([("filter", &*format!("{field}={}", quote(&item.name)))])
    };
    html! {
        div .title {
            h1 { (shown(&item.name)) }
            div .actions {
                a href=(address(scene.links, kind, item.id, "edit")) aria-keyshortcuts="e" { (t!("Edit")) }
                a href=(address(scene.links, kind, item.id, "delete")) aria-keyshortcuts="D" { (t!("Delete")) }
            }
        }
        dl .facts {
            dt { @if kind == Kind::Token { "Accessor" } @else { "ID" } } dd .code { (item.id) }
            @if !item.token_name.is_empty() { dt { (t!("Name")) } dd { (shown(&item.token_name)) } }
            @if !item.description.is_empty() { dt { (t!("Description")) } dd { (text(&item.description)) } }
            @if !item.secret.is_empty() { dt { (t!("Secret")) } dd { (secret(scene, &item.secret)) } }
            @if !item.policies.is_empty() { dt { (t!("Policies")) } dd { (tags(scene, Kind::Policy, &item.policies)) } }
            @if !item.roles.is_empty() { dt { (t!("Roles")) } dd { (tags(scene, Kind::Role, &item.roles)) } }
            @if !item.grants.service_identities.is_empty() { dt { (t!("Service identities")) } dd { (text(&form::services(&item.grants).join(", "))) } }
            @if !item.grants.node_identities.is_empty() { dt { (t!("Node identities")) } dd { (text(&form::nodes(&item.grants).join(", "))) } }
            @if !item.grants.templated_policies.is_empty() { dt { (t!("Templated policies")) } dd { (text(&form::templates(&item.grants).join(", "))) } }
            @if !item.auth_method.is_empty() { dt { (t!("Auth method")) } dd { a href=(scene.links.page(&["acls", methods::PATH])) { (text(&item.auth_method)) } } }
            @if !item.datacenters.is_empty() { dt { (t!("Datacenters")) } dd { (text(&item.datacenters.join(", "))) } }
            @if let Some(at) = item.created_at { dt { (t!("Created")) } dd { (Clock(at)) } }
            @if let Some(at) = item.expires_at { dt { (t!("Expires")) } dd { (Clock(at)) } }
            @if kind == Kind::Policy {
                dt { (t!("Used by")) }
                dd { a href=(with_it(Kind::Token, "policy")) { (t!("Tokens")) } " · " a href=(with_it(Kind::Role, "policy")) { (t!("Roles")) } }
            }
            @if kind == Kind::Role { dt { (t!("Used by")) } dd { a href=(with_it(Kind::Token, "role")) { (t!("Tokens")) } } }
        }
        @if kind == Kind::Policy { h2 { (t!("Rules")) } pre .code tabindex="0" { (rules(&item.rules)) } }
    }
}

/// Draws a token's secret, folded away at first, since others may see the screen.
fn secret(scene: &Scene<'_>, secret: &str) -> Html {
    let hint = scene.reader.why_hidden(t!("your token may not read it"));
    html! {
        @if secret == Secret::HIDDEN { (marked(Mark::Unknown, hint)) } @else {
            details { summary { (t!("show")) } code { (text(secret)) } }
        }
    }
}

fn rules(rules: &str) -> String {
    rules.lines().map(text).collect::<Vec<_>>().join("\n")
}
