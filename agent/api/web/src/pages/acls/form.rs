//! The form that creates or changes a token, a policy or a role.

use std::hash::Hash;

use agent_store::query::{AclGrants, AclLink};
use axum::http::StatusCode;
use maud::{Html, html};
use serde_json::{Value, json};
use shared_cluster::mark::Mark;
use shared_cluster::operation::Confirmation;
use shared_i18n::t;
use uuid::Uuid;

use super::dependents::Guard;
use super::{Item, Kind, address};
use crate::change::{self, Answer};
use crate::elements::shown;
use crate::form::{Fields, Form, Input, Refusal};
use crate::notices::Notice;
use crate::request::{Drawn, PageRequest, PageResult, Scene, View};

/// The fields of the form as text.
#[derive(Default, PartialEq, Eq, Hash)]
struct Draft {
    name: String,
    description: String,
    rules: String,
    datacenters: String,
    policies: String,
    roles: String,
    services: String,
    nodes: String,
    templates: String,
    ttl: String,
    is_local: bool,
}

/// Returns a line for each service identity: its name, and the datacenters in which it is valid.
pub(super) fn services(grants: &AclGrants) -> Vec<String> {
    let line = |name: &str, datacenters: &[String]| [&[name.to_owned()], datacenters].concat().join(" ");
    grants.service_identities.iter().map(|identity| line(&identity.service, &identity.datacenters)).collect()
}

/// Returns a line for each node identity: its name and its datacenter.
pub(super) fn nodes(grants: &AclGrants) -> Vec<String> {
    grants.node_identities.iter().map(|identity| format!("{} {}", identity.node, identity.datacenter)).collect()
}

/// Returns a line for each templated policy: the template with its variable, and the datacenters in which it is valid.
pub(super) fn templates(grants: &AclGrants) -> Vec<String> {
    grants.templated_policies.iter().map(|it| [&[it.label()], &it.datacenters[..]].concat().join(" ")).collect()
}

impl Draft {
    fn stored(kind: Kind, item: &Item) -> Self {
        let names = |links: &[AclLink]| links.iter().map(|link| link.name.as_str()).collect::<Vec<_>>().join(" ");
        Self {
            name: if kind == Kind::Token { item.token_name.clone() } else { item.name.clone() },
            description: item.description.clone(),
            rules: item.rules.clone(),
            datacenters: item.datacenters.join(" "),
            policies: names(&item.policies),
            roles: names(&item.roles),
            services: services(&item.grants).join("\n"),
            nodes: nodes(&item.grants).join("\n"),
            templates: templates(&item.grants).join("\n"),
            ttl: String::new(),
            is_local: item.is_local,
        }
    }

    fn submitted(form: &Form, stored: &Self) -> Self {
        let text = |name: &str, stored: &str| form.value(name, Some(stored)).to_owned();
        Self {
            name: text("name", &stored.name),
            description: text("description", &stored.description),
            rules: text("rules", &stored.rules),
            datacenters: text("datacenters", &stored.datacenters),
            policies: text("policies", &stored.policies),
            roles: text("roles", &stored.roles),
            services: text("services", &stored.services),
            nodes: text("nodes", &stored.nodes),
            templates: text("templates", &stored.templates),
            ttl: text("ttl", "").trim().to_owned(),
            is_local: stored.is_local,
        }
    }
}

/// The state on which a change of the item is based. It has the names of the links, which change without the index.
pub(super) fn state(kind: Kind, item: &Item) -> impl Hash {
    (item.index, Draft::stored(kind, item))
}

fn words(text: &str) -> Vec<&str> {
    text.split(|c: char| c.is_whitespace() || c == ',').filter(|word| !word.is_empty()).collect()
}

impl Draft {
    /// The body of the request. A change replaces everything, so all fields are sent.
    fn body(&self, kind: Kind, datacenter: &str) -> Value {
        let links = |names: &str| words(names).iter().map(|name| json!({ "Name": name })).collect::<Vec<_>>();
        let lines = |text: &str| -> Vec<Vec<String>> {
            let lines = text.lines().map(|line| words(line).into_iter().map(str::to_owned).collect::<Vec<_>>());
            lines.filter(|line| !line.is_empty()).collect()
        };
        let services = lines(&self.services);
        let services = services.iter().map(|line| json!({ "ServiceName": line[0], "Datacenters": &line[1..] }));
        let nodes = lines(&self.nodes);
        let of = |line: &Vec<String>| line.get(1).map_or(datacenter.to_owned(), Clone::clone);
        let nodes = nodes.iter().map(|line| json!({ "NodeName": line[0], "Datacenter": of(line) }));
        let mut body = json!({ "Name": self.name.trim(), "Description": self.description });
        if kind == Kind::Policy {
            body["Rules"] = self.rules.clone().into();
            body["Datacenters"] = words(&self.datacenters).into();
        } else {
            body["Policies"] = links(&self.policies).into();
            body["ServiceIdentities"] = services.collect();
            body["NodeIdentities"] = nodes.collect();
            let template = |line: &Vec<String>| {
                let (name, variable) =
                    line[0].split_once(':').map_or((&*line[0], None), |(name, it)| (name, Some(json!({ "Name": it }))));
                json!({ "TemplateName": name, "TemplateVariables": variable, "Datacenters": &line[1..] })
            };
            body["TemplatedPolicies"] = lines(&self.templates).iter().map(template).collect();
        }
        if kind == Kind::Token {
            body["Roles"] = links(&self.roles).into();
            body["Local"] = self.is_local.into();
            if !self.ttl.is_empty() {
                body["ExpirationTTL"] = self.ttl.clone().into();
            }
        }
        body
    }
}

/// Shows the form, or handles its submission. `item` is `None` when a new object is created.
pub(super) async fn page(request: PageRequest, kind: Kind, item: Option<Item>) -> PageResult {
    let mut form = Form::new(&request);
    let mut guard = None;
    if let Some(item) = &item {
        let read = Guard::read(&request, kind, item, Confirmation::Enter).await;
        form = form.based_on(state(kind, item)).confirmed_by(read.confirmation.clone());
        guard = Some(read);
    }
    let stored = item.as_ref().map(|item| Draft::stored(kind, item));
    let done = |id| {
        let text = request.say(|| t!("saved").to_owned());
        Ok(request.done(&address(&request.links, kind, id, ""), Notice::new(Mark::Good, text)))
    };
    if let Some((item, stored)) = item.as_ref().zip(stored.as_ref())
        && form.is_overtaken()
        && Draft::submitted(&form, stored) == *stored
    {
        return done(item.id);
    }
    if let Some(fields) = form.submitted()? {
        let body = Draft::submitted(&form, &stored.unwrap_or_default()).body(kind, &request.links.datacenter);
        let id = match &item {
            Some(item) => update(&request, kind, item, body).await?,
            None => create(&request, kind, fields, body).await?,
        };
        return done(id);
    }
    let draw = move |scene: &Scene<'_>| {
        let (title, back) = match &item {
            Some(item) => (format!("{}: {}", t!("Edit"), shown(&item.name)), address(scene.links, kind, item.id, "")),
            None => (format!("{}: {}", t!("Create"), kind.title()), scene.links.page(&["acls", kind.path()])),
        };
        let inputs = html! { (inputs(&form, kind, stored.as_ref())) @if let Some(guard) = &guard { (guard.draw()) } };
        let buttons = html! { div .actions { a .button href=(back) { (t!("Cancel")) } button { (t!("Save")) } } };
        Drawn { content: html! { h1 { (title) } (form.draw(&inputs, &buttons)) }, title }
    };
    View::new(draw).reply()
}

fn id_field(kind: Kind) -> &'static str {
    if kind == Kind::Token { "AccessorID" } else { "ID" }
}

fn field(answer: &Answer, name: &str) -> Value {
    serde_json::from_str::<Value>(&answer.body).ok().and_then(|object| object.get(name).cloned()).unwrap_or_default()
}

/// Creates an object and returns its ID.
///
/// Nothing unique like a name prevents a second token. Its accessor therefore derives from the form, so that a
/// repetition finds the first token, even after an unknown outcome, a restart, or at another agent.
async fn create(request: &PageRequest, kind: Kind, fields: &Fields, mut body: Value) -> Result<Uuid, Refusal> {
    let digest = fields.digest([body.to_string().as_str()]).filter(|_| kind == Kind::Token);
    let accessor = digest.map(|digest| uuid::Builder::from_random_bytes(digest).into_uuid());
    if let Some(accessor) = accessor {
        body[id_field(kind)] = accessor.to_string().into();
    }
    let answer = match (change::call(request, "PUT", kind.endpoint(), body.to_string()).await, accessor) {
        // The servers refuse an accessor that is in use with the same status as any other invalid field.
        (Err(refusal @ Refusal::Api { status: StatusCode::INTERNAL_SERVER_ERROR, .. }), Some(accessor)) => {
            read_current(request, kind, accessor).await.map_err(|_| refusal)?
        }
        (result, _) => result?,
    };
    super::settle(request).await;
    serde_json::from_value(field(&answer, id_field(kind)))
        .map_err(|error| Refusal::Unknown { cause: error.to_string() })
}

async fn update(request: &PageRequest, kind: Kind, item: &Item, mut body: Value) -> Result<Uuid, Refusal> {
    // The servers would keep the name, since they read an empty one as a missing field.
    if !item.token_name.is_empty() && body["Name"] == "" {
        return Err(Refusal::Invalid(
            request.say(|| t!("The name of a token can be changed, but not removed.")).to_owned(),
        ));
    }
    body[id_field(kind)] = item.id.to_string().into();
    send_if_unchanged(request, "PUT", kind, item, body.to_string()).await?;
    Ok(item.id)
}

/// Changes or deletes an item with check-and-set, and waits until this server has the state that the next page shows.
pub(super) async fn send_if_unchanged(
    request: &PageRequest,
    method: &str,
    kind: Kind,
    item: &Item,
    body: String,
) -> Result<(), Refusal> {
    let target = format!("{}/{}", kind.endpoint(), item.id);
    let result = match change::call(request, method, &format!("{target}?cas={}", item.index), body.clone()).await {
        Err(Refusal::Api { status: StatusCode::CONFLICT, .. }) => Err(Refusal::Conflict),
        // Consul's servers cannot compare, so a change between these two requests goes unnoticed.
        Err(Refusal::Api { status: StatusCode::NOT_IMPLEMENTED, .. }) => {
            match read_current(request, kind, item.id).await {
                Ok(current) if field(&current, "ModifyIndex") == item.index => {
                    change::call(request, method, &target, body).await
                }
                // Consul: a token that does not exist gets status 403.
                Ok(_) | Err(Refusal::Api { status: StatusCode::FORBIDDEN | StatusCode::NOT_FOUND, .. }) => {
                    Err(Refusal::Conflict)
                }
                Err(refusal) => Err(refusal),
            }
        }
        result => result,
    };
    if matches!(result, Ok(_) | Err(Refusal::Conflict)) {
        super::settle(request).await;
    }
    result.map(|_| ())
}

async fn read_current(request: &PageRequest, kind: Kind, id: Uuid) -> Result<Answer, Refusal> {
    change::call(request, "GET", &format!("{}/{id}?consistent", kind.endpoint()), String::new()).await
}

fn inputs(form: &Form, kind: Kind, stored: Option<&Draft>) -> Html {
    let input = |name, title, hint, rows, field: fn(&Draft) -> &str| {
        form.input(Input { name, title, hint, rows, stored: stored.map(field), is_required: false })
    };
    let names = t!("their names, with blanks between");
    html! {
        (input("name", t!("Name"), if kind == Kind::Token { "" } else { t!("letters, digits, - and _") }, 0, |it| &it.name))
        (input("description", t!("Description"), "", 0, |it| &it.description))
        @if kind == Kind::Policy {
            (input("rules", t!("Rules"), "key_prefix \"app/\" { policy = \"read\" }", 16, |it| &it.rules))
            (input("datacenters", t!("Datacenters"), t!("empty: all"), 0, |it| &it.datacenters))
        } @else {
            (input("policies", t!("Policies"), names, 0, |it| &it.policies))
            @if kind == Kind::Token { (input("roles", t!("Roles"), names, 0, |it| &it.roles)) }
            (input("services", t!("Service identities"), t!("one service a line; behind it datacenters, if not all"), 3, |it| &it.services))
            (input("nodes", t!("Node identities"), t!("one node a line"), 3, |it| &it.nodes))
            (input("templates", t!("Templated policies"), "builtin/service:web", 2, |it| &it.templates))
        }
        @if kind == Kind::Token && stored.is_none() {
            (input("ttl", t!("Expires after"), t!("such as 24h; empty: never"), 0, |it| &it.ttl))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typed_names_become_links_and_identities() {
        let draft = Draft {
            description: "d".to_owned(),
            policies: "one, two".to_owned(),
            services: "web\n\ndb dc1 dc2\n".to_owned(),
            nodes: "n1\nn2 dc2".to_owned(),
            templates: "builtin/dns dc1\nbuiltin/service:web".to_owned(),
            ..Draft::default()
        };
        let expected = json!({
            "Description": "d",
            "Name": "",
            "Policies": [{ "Name": "one" }, { "Name": "two" }],
            "ServiceIdentities": [
                { "ServiceName": "web", "Datacenters": [] },
                { "ServiceName": "db", "Datacenters": ["dc1", "dc2"] },
            ],
            "NodeIdentities": [{ "NodeName": "n1", "Datacenter": "dc9" }, { "NodeName": "n2", "Datacenter": "dc2" }],
            "TemplatedPolicies": [
                { "TemplateName": "builtin/dns", "TemplateVariables": null, "Datacenters": ["dc1"] },
                { "TemplateName": "builtin/service", "TemplateVariables": { "Name": "web" }, "Datacenters": [] },
            ],
        });
        assert_eq!(draft.body(Kind::Role, "dc9"), expected);
        let policy = Draft { name: "p".to_owned(), rules: "acl = \"read\"".to_owned(), ..Draft::default() };
        let expected = json!({
            "Name": "p", "Description": "", "Rules": "acl = \"read\"", "Datacenters": [],
        });
        assert_eq!(policy.body(Kind::Policy, "dc9"), expected);
    }
}
