//! The form that creates or changes a token, a policy or a role.

use agent_store::query::{AclGrants, AclLink};
use maud::{Html, html};
use serde_json::{Value, json};
use shared_cluster::mark::Mark;
use shared_cluster::operation::Confirmation;
use shared_i18n::t;
use uuid::Uuid;

use super::dependents::Guard;
use super::{Item, Kind, address};
use crate::change;
use crate::form::Fields;
use crate::notices::Notice;
use crate::request::{Drawn, PageRequest, PageResult, Scene, Submission, View};

/// The fields of the form as the user typed them.
#[derive(Default)]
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

impl From<&Item> for Draft {
    fn from(item: &Item) -> Self {
        let names = |links: &[AclLink]| links.iter().map(|link| link.name.as_str()).collect::<Vec<_>>().join(" ");
        Self {
            name: item.name.clone(),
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
}

impl From<&Fields> for Draft {
    fn from(fields: &Fields) -> Self {
        let text = |name: &str| fields.text(name).replace("\r\n", "\n");
        Self {
            name: text("name"),
            description: text("description"),
            rules: text("rules"),
            datacenters: text("datacenters"),
            policies: text("policies"),
            roles: text("roles"),
            services: text("services"),
            nodes: text("nodes"),
            templates: text("templates"),
            ttl: text("ttl"),
            is_local: fields.get("local").is_some(),
        }
    }
}

fn words(text: &str) -> Vec<&str> {
    text.split(|c: char| c.is_whitespace() || c == ',').filter(|word| !word.is_empty()).collect()
}

impl Draft {
    /// The body of the request. A change replaces everything, so all fields are sent.
    fn body(&self, kind: Kind, id: Option<Uuid>, datacenter: &str) -> Value {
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
        let mut body = json!({ "Description": self.description });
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
        } else {
            body["Name"] = self.name.clone().into();
        }
        if let Some(id) = id {
            body[if kind == Kind::Token { "AccessorID" } else { "ID" }] = id.to_string().into();
        }
        body
    }
}

/// Shows the form, or handles its submission. `item` is `None` when a new object is created.
pub(super) async fn page(request: PageRequest, kind: Kind, item: Option<Item>) -> PageResult {
    let id = item.as_ref().map(|item| item.id);
    let mut notice = None;
    let draft = match &request.submission {
        Submission::None => item.as_ref().map(Draft::from).unwrap_or_default(),
        Submission::Genuine(fields) | Submission::Stale(fields) => Draft::from(fields),
    };
    let guard = match &item {
        Some(item) => Some(Guard::read(&request, kind, item, Confirmation::Enter).await),
        None => None,
    };
    if let Submission::Genuine(fields) = &request.submission
        && guard.as_ref().is_some_and(|guard| !guard.is_confirmed(fields))
    {
        notice = Some(Notice { mark: Mark::Failed, text: change::unconfirmed(&request) });
    } else if matches!(request.submission, Submission::Genuine(_)) {
        let target = id.map_or(kind.endpoint().to_owned(), |id| format!("{}/{id}", kind.endpoint()));
        let body = draft.body(kind, id, &request.links.datacenter);
        match change::call(&request, "PUT", &target, body.to_string()).await {
            Ok(answer) => {
                super::settle(&request).await;
                let written: Value = serde_json::from_str(&answer.body).unwrap_or_default();
                let id = written[if kind == Kind::Token { "AccessorID" } else { "ID" }].as_str().map(Uuid::parse_str);
                let to = match id {
                    Some(Ok(id)) => address(&request.links, kind, id, ""),
                    _ => request.links.page(&["acls", kind.path()]),
                };
                let text = request.say(|| t!("saved").to_owned());
                return Ok(request.done(&to, Notice { mark: Mark::Good, text }));
            }
            Err(error) => notice = Some(Notice { mark: Mark::Failed, text: request.say(|| error.to_string()) }),
        }
    }
    let draw = move |scene: &Scene<'_>| {
        let title = if item.is_some() { t!("Edit") } else { t!("Create") };
        let back = match &item {
            Some(item) => address(scene.links, kind, item.id, ""),
            None => scene.links.page(&["acls", kind.path()]),
        };
        let heading = item.as_ref().map_or(kind.title(), |item| item.name.as_str()).to_owned();
        let content = html! {
            h1 { (title) ": " (crate::elements::text(&heading)) }
            form .dialog method="post" {
                (scene.token.field())
                (fields(kind, &draft, item.is_none()))
                @if let Some(guard) = &guard { (guard.draw()) }
                div .actions { a .button href=(back) { (t!("Cancel")) } button { (t!("Save")) } }
            }
        };
        Drawn { title: format!("{title}: {heading}"), content }
    };
    View { notice, ..View::new(draw) }.reply()
}

fn fields(kind: Kind, draft: &Draft, is_new: bool) -> Html {
    let has_grants = kind != Kind::Policy;
    html! {
        @if kind != Kind::Token { (line("name", t!("Name"), &draft.name, t!("letters, digits, - and _"))) }
        (line("description", t!("Description"), &draft.description, ""))
        @if kind == Kind::Policy {
            (area("rules", t!("Rules"), &draft.rules, "key_prefix \"app/\" { policy = \"read\" }", 16))
            (line("datacenters", t!("Datacenters"), &draft.datacenters, t!("empty: all")))
        }
        @if has_grants { (line("policies", t!("Policies"), &draft.policies, t!("their names, with blanks between"))) }
        @if kind == Kind::Token { (line("roles", t!("Roles"), &draft.roles, t!("their names, with blanks between"))) }
        @if has_grants {
            (area("services", t!("Service identities"), &draft.services, t!("one service a line; behind it datacenters, if not all"), 3))
            (area("nodes", t!("Node identities"), &draft.nodes, t!("one node a line"), 3))
            (area("templates", t!("Templated policies"), &draft.templates, "builtin/service:web", 2))
        }
        @if kind == Kind::Token && is_new {
            (line("ttl", t!("Expires after"), &draft.ttl, t!("such as 24h; empty: never")))
        }
        @if kind == Kind::Token && draft.is_local && !is_new { input type="hidden" name="local" value="1"; }
    }
}

fn line(name: &str, title: &str, value: &str, hint: &str) -> Html {
    html! {
        div .field {
            label for=(name) { (title) }
            input id=(name) name=(name) value=(value) autocomplete="off" spellcheck="false";
            @if !hint.is_empty() { span .faint { (hint) } }
        }
    }
}

fn area(name: &str, title: &str, value: &str, hint: &str, rows: u8) -> Html {
    html! {
        div .field {
            label for=(name) { (title) }
            // Browsers drop one newline at the start of a `textarea`, so add one to preserve the value's own.
            textarea id=(name) name=(name) spellcheck="false" rows=(rows) { "\n" (value) }
            span .faint { (hint) }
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
        assert_eq!(draft.body(Kind::Role, None, "dc9"), expected);
        let policy = Draft { name: "p".to_owned(), rules: "acl = \"read\"".to_owned(), ..Draft::default() };
        let id = Uuid::from_u128(7);
        let expected = json!({
            "ID": id.to_string(), "Name": "p", "Description": "", "Rules": "acl = \"read\"", "Datacenters": [],
        });
        assert_eq!(policy.body(Kind::Policy, Some(id), "dc9"), expected);
    }
}
