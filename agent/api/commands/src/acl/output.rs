//! Prints ACL objects as Consul's commands do: as text, or as JSON with the field order of Consul's Go client. Pure.

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use shared_api::acl::{
    Expansion, Link, NodeIdentity, Policy, PolicyStub, Role, ServiceIdentity, TemplatedPolicy, Token,
};
use shared_api::encoding::Time;
use shared_go::flags::{Flag, Kind};
use shared_go::json;

use crate::{Call, Output};

pub(super) const FORMAT: Flag = Flag::new("format", Kind::String, "Output format: pretty or json.").default("pretty");
pub(super) const META: Flag = Flag::new("meta", Kind::Bool, "Also show the hash and the indexes.");

/// The names of an object's fields in the order of Consul's client.
pub(super) type Order = [(&'static str, IfMissing)];

/// The value to print for a field that the agent's response omits.
#[derive(Clone, Copy)]
pub(super) enum IfMissing {
    Nothing,
    Null,
    False,
}

const fn key(name: &'static str) -> (&'static str, IfMissing) {
    (name, IfMissing::Nothing)
}

pub(super) const TOKEN: [(&str, IfMissing); 22] = [
    key("CreateIndex"),
    key("ModifyIndex"),
    key("AccessorID"),
    key("SecretID"),
    key("Name"),
    key("Description"),
    key("Policies"),
    key("Roles"),
    key("ServiceIdentities"),
    key("NodeIdentities"),
    key("TemplatedPolicies"),
    key("Local"),
    key("AuthMethod"),
    key("ExpirationTime"),
    key("CreateTime"),
    key("Hash"),
    key("Legacy"),
    key("ExpandedPolicies"),
    key("ExpandedRoles"),
    key("AgentACLDefaultPolicy"),
    key("AgentACLDownPolicy"),
    key("ResolvedByAgent"),
];

/// The fields of a token in a list. `Legacy` is printed as false, since no token has the format of before Consul 1.4.
pub(super) const LISTED_TOKEN: [(&str, IfMissing); 22] = {
    let mut fields = TOKEN;
    fields[16] = ("Legacy", IfMissing::False);
    fields
};

pub(super) const POLICY: [(&str, IfMissing); 8] = [
    key("ID"),
    key("Name"),
    key("Description"),
    key("Rules"),
    ("Datacenters", IfMissing::Null),
    key("Hash"),
    key("CreateIndex"),
    key("ModifyIndex"),
];

pub(super) const ROLE: [(&str, IfMissing); 10] = [
    key("ID"),
    key("Name"),
    key("Description"),
    key("Policies"),
    key("ServiceIdentities"),
    key("NodeIdentities"),
    key("TemplatedPolicies"),
    key("Hash"),
    key("CreateIndex"),
    key("ModifyIndex"),
];

pub(super) const AUTH_METHOD: [(&str, IfMissing); 10] = [
    key("Name"),
    key("Type"),
    key("DisplayName"),
    key("Description"),
    key("MaxTokenTTL"),
    key("TokenLocality"),
    key("TokenNameFormat"),
    key("Config"),
    key("CreateIndex"),
    key("ModifyIndex"),
];

pub(super) const BINDING_RULE: [(&str, IfMissing); 9] = [
    key("ID"),
    key("Description"),
    key("AuthMethod"),
    key("Selector"),
    key("BindType"),
    key("BindName"),
    key("BindVars"),
    key("CreateIndex"),
    key("ModifyIndex"),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Pretty,
    Json,
}

impl Format {
    /// The value of `-format`.
    pub(super) fn of(call: &Call) -> Result<Self, Output> {
        match call.flags.text("format") {
            "pretty" => Ok(Self::Pretty),
            "json" => Ok(Self::Json),
            other => Err(Output::failure(format!("Unknown format: {other}"))),
        }
    }

    /// Prints an answer of the agent, or a list of them.
    pub(super) fn print<T: DeserializeOwned>(
        self,
        call: &Call,
        answer: Value,
        order: &Order,
        text: fn(&T, bool) -> String,
    ) -> Result<Output, Output> {
        let failed = |error: serde_json::Error| Output::failure(format!("Failed to decode the answer: {error}"));
        if self == Self::Json {
            return json::encode(&ordered(answer, order), true).map(Output::success).map_err(failed);
        }
        let decoded = serde_json::from_value(answer).map_err(failed)?;
        Ok(Output::success(text(&decoded, call.flags.is_on("meta")) + "\n"))
    }
}

fn ordered(value: Value, order: &Order) -> Value {
    match value {
        Value::Array(list) => list.into_iter().map(|one| ordered(one, order)).collect(),
        Value::Object(mut fields) => {
            let field = |(name, if_missing): &(&str, IfMissing)| {
                let value = fields.remove(*name).or(match if_missing {
                    IfMissing::Nothing => None,
                    IfMissing::Null => Some(Value::Null),
                    IfMissing::False => Some(Value::Bool(false)),
                });
                Some(((*name).to_owned(), value?))
            };
            Value::Object(order.iter().filter_map(field).collect::<Map<_, _>>())
        }
        other => other,
    }
}

/// Builds indented `Label: value` lines whose labels are padded to one width.
pub(super) struct Lines {
    pub(super) text: String,
    indent: &'static str,
    width: usize,
}

impl Lines {
    pub(super) fn new(indent: &'static str, width: usize) -> Self {
        Self { text: String::new(), indent, width }
    }

    pub(super) fn add(&mut self, label: &str, value: impl std::fmt::Display) {
        let indent = self.indent;
        let width = self.width;
        self.text += &format!("{indent}{label:width$}{value}\n");
    }

    fn meta(&mut self, hash: &str, create_index: u64, modify_index: u64) {
        let bytes = shared_go::base64::decode(hash.as_bytes()).unwrap_or_default();
        self.add("Hash:", hex::encode(bytes));
        self.indexes(create_index, modify_index);
    }

    pub(super) fn add_if_filled(&mut self, label: &str, value: &str) {
        if !value.is_empty() {
            self.add(label, value);
        }
    }

    pub(super) fn indexes(&mut self, create_index: u64, modify_index: u64) {
        self.add("Create Index:", create_index);
        self.add("Modify Index:", modify_index);
    }

    pub(super) fn list<T>(&mut self, title: &str, list: &[T], line: impl Fn(&T) -> String) {
        if !list.is_empty() {
            let indent = self.indent;
            self.text += &format!("{indent}{title}:\n");
            list.iter().for_each(|one| self.text += &format!("{indent}   {}\n", line(one)));
        }
    }

    fn identities(&mut self, services: &[ServiceIdentity], nodes: &[NodeIdentity], templated: &[TemplatedPolicy]) {
        self.list("Service Identities", services, |identity| {
            let datacenters = match &*identity.datacenters {
                [] => "all".to_owned(),
                names => names.join(", "),
            };
            format!("{} (Datacenters: {datacenters})", identity.service)
        });
        self.list("Node Identities", nodes, |identity| {
            format!("{} (Datacenter: {})", identity.node, identity.datacenter)
        });
        let indent = self.indent;
        self.list("Templated Policies", templated, |policy| {
            let name = Some(policy.name()).filter(|name| !name.is_empty());
            let name = name.map(|name| format!("\n{indent}      Name: {name}")).unwrap_or_default();
            let datacenters =
                if policy.datacenters.is_empty() { "all".to_owned() } else { policy.datacenters.join(", ") };
            format!("{}{name}\n{indent}      Datacenters: {datacenters}", policy.template_name)
        });
    }
}

fn link(link: &Link) -> String {
    format!("{} - {}", link.id, link.name)
}

/// Converts a time such as `2026-12-24T09:02:53.377Z` to the format in which Go prints it.
fn time(text: &str) -> String {
    text.replacen('T', " ", 1).replacen('Z', " +0000 UTC", 1)
}

pub(super) fn token_text(token: &Token, has_meta: bool) -> String {
    let mut lines = Lines::new("", 18);
    lines.add("AccessorID:", &token.accessor_id);
    if let Some(secret) = &token.secret_id {
        lines.add("SecretID:", secret);
    }
    lines.add_if_filled("Name:", &token.name);
    lines.add("Description:", &token.description);
    lines.add("Local:", token.local);
    lines.add_if_filled("Auth Method:", &token.auth_method);
    lines.add("Create Time:", time(&token.create_time.0));
    if let Some(Time(at)) = &token.expiration_time {
        lines.add("Expiration Time:", time(at));
    }
    if has_meta {
        lines.meta(&token.hash, token.create_index, token.modify_index);
    }
    lines.list("Policies", &token.policies, link);
    lines.list("Roles", &token.roles, link);
    lines.identities(&token.service_identities, &token.node_identities, &token.templated_policies);
    lines.text
}

#[expect(clippy::ptr_arg, reason = "the decoded answer is a Vec")]
pub(super) fn token_list(tokens: &Vec<Token>, has_meta: bool) -> String {
    tokens.iter().map(|token| token_text(token, has_meta)).collect::<Vec<_>>().join("\n")
}

#[derive(serde::Deserialize)]
pub(super) struct Expanded {
    #[serde(flatten)]
    token: Token,
    #[serde(flatten)]
    expansion: Expansion,
}

pub(super) fn expanded_text(Expanded { token, expansion }: &Expanded, has_meta: bool) -> String {
    let mut agent = Lines::new("", 22);
    agent.add("Resolved By Agent:", &expansion.resolved_by_agent);
    agent.add("Default Policy:", &expansion.default_policy);
    agent.add("Down Policy:", &expansion.down_policy);
    let roles = expansion.expanded_roles.iter().map(|role| role_text(role, has_meta));
    let policies =
        expansion.expanded_policies.iter().map(|policy| policy_text(policy, has_meta).trim_end().to_owned() + "\n");
    [token_text(token, has_meta)]
        .into_iter()
        .chain(roles)
        .chain(policies)
        .chain([agent.text])
        .collect::<Vec<_>>()
        .join("\n")
}

pub(super) fn policy_text(policy: &Policy, has_meta: bool) -> String {
    let mut lines = Lines::new("", 14);
    lines.add("ID:", &policy.id);
    lines.add("Name:", &policy.name);
    lines.add("Description:", &policy.description);
    lines.add("Datacenters:", policy.datacenters.join(", "));
    if has_meta {
        lines.meta(&policy.hash, policy.create_index, policy.modify_index);
    }
    format!("{}Rules:\n{}", lines.text, policy.rules)
}

#[expect(clippy::ptr_arg, reason = "the decoded answer is a Vec")]
pub(super) fn policy_list(policies: &Vec<PolicyStub>, has_meta: bool) -> String {
    let text = |policy: &PolicyStub| {
        let mut lines = Lines::new("   ", 14);
        lines.add("ID:", &policy.id);
        lines.add("Description:", &policy.description);
        lines.add("Datacenters:", policy.datacenters.as_deref().unwrap_or_default().join(", "));
        if has_meta {
            lines.meta(&policy.hash, policy.create_index, policy.modify_index);
        }
        format!("{}:\n{}", policy.name, lines.text)
    };
    policies.iter().map(text).collect()
}

pub(super) fn role_text(role: &Role, has_meta: bool) -> String {
    let mut lines = Lines::new("", 14);
    lines.add("ID:", &role.id);
    lines.add("Name:", &role.name);
    role_lines(role, has_meta, &mut lines);
    lines.text
}

#[expect(clippy::ptr_arg, reason = "the decoded answer is a Vec")]
pub(super) fn role_list(roles: &Vec<Role>, has_meta: bool) -> String {
    let text = |role: &Role| {
        let mut lines = Lines::new("   ", 14);
        lines.add("ID:", &role.id);
        role_lines(role, has_meta, &mut lines);
        format!("{}:\n{}", role.name, lines.text)
    };
    roles.iter().map(text).collect()
}

fn role_lines(role: &Role, has_meta: bool, lines: &mut Lines) {
    lines.add("Description:", &role.description);
    if has_meta {
        lines.meta(&role.hash, role.create_index, role.modify_index);
    }
    lines.list("Policies", &role.policies, link);
    lines.identities(&role.service_identities, &role.node_identities, &role.templated_policies);
}
