//! Tells why a token has or lacks a permission, by the rules that the agent applies.

use console_ui::job::Outcome;
use serde_json::Value;
use shared_acl::{Access, Authorizer, DefaultPolicy, Resource, Rules, Scope, Template};
use shared_api::acl::{Policy, Role, Token};
use shared_client::Client;
use shared_cluster::mark::Mark;
use shared_text::t;

use super::JobError;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Permission {
    Named(Resource, String, Access),
    Scope(Scope, Access),
}

impl Permission {
    /// Takes `key:write app/db`, or Consul's `… lacks permission 'key:write' on "app/db"`.
    fn parse(text: &str) -> Option<Self> {
        let (kind, word, end) = text.match_indices(':').find_map(|(at, _)| {
            let kind = text[..at].rsplit([' ', '\'']).next()?;
            let word = text[at + 1..].split([' ', '\'']).next()?;
            let is_known = Resource::named(kind).is_some() || Scope::named(kind).is_some();
            is_known.then_some((kind, word, at + 1 + word.len()))
        })?;
        let access = [Access::Read, Access::List, Access::Write].into_iter().find(|access| access.name() == word)?;
        let rest = text[end..].trim_start_matches('\'').trim();
        let name = rest.strip_prefix("on \"").and_then(|rest| rest.split('"').next()).unwrap_or(rest.trim_matches('"'));
        // The empty name is written `""`.
        let lacks_name = rest.is_empty() && Resource::named(kind).is_some();
        let is_access_valid = access != Access::List || kind == "key";
        if lacks_name || !is_access_valid {
            return None;
        }
        Some(match Resource::named(kind) {
            Some(resource) => Self::Named(resource, name.to_owned(), access),
            None => Self::Scope(Scope::named(kind)?, access),
        })
    }

    fn is_granted<'a>(&self, rules: impl IntoIterator<Item = &'a Rules>, default: DefaultPolicy) -> bool {
        let authorizer = Authorizer::new(rules, default);
        match self {
            Self::Named(resource, name, access) => authorizer.allows(*resource, name, *access),
            Self::Scope(scope, access) => authorizer.allows_scope(*scope, *access),
        }
    }

    /// The rule that grants it.
    fn rule(&self) -> String {
        match self {
            Self::Named(resource, name, access) => {
                format!("{} {name:?} {{ policy = \"{}\" }}", resource.name(), access.name())
            }
            Self::Scope(scope, access) => format!("{} = \"{}\"", scope.name(), access.name()),
        }
    }
}

/// A policy or identity of the token.
struct Source {
    name: String,
    rules: Rules,
    /// It is valid in the agent's datacenter.
    is_valid: bool,
}

pub(super) async fn run(client: &Client, accessor: &str, question: &str) -> Result<Outcome, JobError> {
    let Some(permission) = Permission::parse(question) else {
        return Err(JobError::Refused(t!("type a permission such as key:write app/db, or paste the error").to_owned()));
    };
    let itself: Value = client.get("/v1/agent/self").json().await?;
    let config = &itself["DebugConfig"];
    let denies = [config, &config["ACLResolverSettings"]].iter().any(|it| it["ACLDefaultPolicy"] == "deny");
    let datacenter = itself["Config"]["Datacenter"].as_str().unwrap_or_default();
    let token: Token = client.get(&format!("/v1/acl/token/{accessor}")).json().await?;
    let sources = sources(client, token, datacenter).await?;
    Ok(explain(&permission, &sources, if denies { DefaultPolicy::Deny } else { DefaultPolicy::Allow }))
}

async fn sources(client: &Client, mut token: Token, datacenter: &str) -> Result<Vec<Source>, JobError> {
    for link in &token.roles {
        let role: Role = client.get(&format!("/v1/acl/role/{}", link.id)).json().await?;
        token.policies.extend(role.policies);
        token.service_identities.extend(role.service_identities);
        token.node_identities.extend(role.node_identities);
        token.templated_policies.extend(role.templated_policies);
    }
    let is_valid = |datacenters: &[String]| datacenters.is_empty() || datacenters.iter().any(|it| it == datacenter);
    let mut sources = Vec::new();
    for link in &token.policies {
        let policy: Policy = client.get(&format!("/v1/acl/policy/{}", link.id)).json().await?;
        let name = t!("the policy {name}", name = policy.name);
        let rules =
            Rules::parse_stored(&policy.rules).map_err(|error| JobError::Refused(format!("{name}: {error}")))?;
        sources.push(Source { name, rules, is_valid: is_valid(&policy.datacenters) });
    }
    sources.extend(token.service_identities.iter().map(|it| Source {
        name: t!("the service identity {name}", name = it.service),
        rules: Rules::of_service(&it.service),
        is_valid: is_valid(&it.datacenters),
    }));
    sources.extend(token.node_identities.iter().map(|it| Source {
        name: t!("the node identity {name}", name = it.node),
        rules: Rules::of_node(&it.node),
        is_valid: it.datacenter == datacenter,
    }));
    for it in &token.templated_policies {
        let name = t!("the policy {name}", name = it.label());
        let text = Template::named(&it.template_name).and_then(|template| template.render(it.name()));
        let rules = text.and_then(|text| Rules::parse_stored(&text).ok());
        let rules = rules.ok_or_else(|| JobError::Refused(t!("{name} is of a later version of Consul", name)))?;
        sources.push(Source { name, rules, is_valid: is_valid(&it.datacenters) });
    }
    Ok(sources)
}

/// The verdict comes first, with [`Mark::Good`] if the token has the permission.
fn explain(permission: &Permission, sources: &[Source], default: DefaultPolicy) -> Outcome {
    let is_granted = permission.is_granted(sources.iter().filter(|it| it.is_valid).map(|it| &it.rules), default);
    let mut lines = vec![if is_granted {
        (Mark::Good, t!("the token has this permission").to_owned())
    } else {
        (Mark::Warning, t!("the token lacks this permission").to_owned())
    }];
    let mut has_rule = false;
    for Source { name, rules, is_valid } in sources {
        // A source without a matching rule leaves the answer to the default.
        let grants = permission.is_granted([rules], DefaultPolicy::Deny);
        let denies = !permission.is_granted([rules], DefaultPolicy::Allow);
        let has_matching_rule = grants || denies;
        has_rule |= *is_valid && has_matching_rule;
        let text = if !is_valid {
            t!("{name} is not valid in this datacenter", name)
        } else if grants {
            t!("{name} grants it", name)
        } else if denies {
            t!("{name} has a rule for it that grants less or denies", name)
        } else {
            t!("{name} has no rule for it", name)
        };
        lines.push((Mark::Quiet, text));
    }
    lines.push((
        Mark::Quiet,
        if has_rule {
            t!("the rule with the longest name decides; among equal ones, deny wins").to_owned()
        } else {
            t!("no rule matches, so the default policy decides").to_owned()
        },
    ));
    lines.extend((!is_granted).then(|| (Mark::Quiet, t!("this rule grants it: {rule}", rule = permission.rule()))));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_permission_is_typed_or_taken_from_an_error() {
        let write = Some(Permission::Named(Resource::Key, "app/a b".into(), Access::Write));
        assert_eq!(Permission::parse("key:write app/a b"), write);
        let error = "Permission denied: token with AccessorID '1' lacks permission 'key:write' on \"app/a b\" in partition \"x\"";
        assert_eq!(Permission::parse(error), write);
        assert_eq!(Permission::parse("operator:read"), Some(Permission::Scope(Scope::Operator, Access::Read)));
        for invalid in ["key:eat x", "Permission denied", "operator:list", "service:list web", "key:write"] {
            assert_eq!(Permission::parse(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn the_policy_that_overrides_another_one_is_named() {
        let source = |name: &str, rules, is_valid| Source {
            name: name.into(),
            rules: Rules::parse(rules).expect("rules"),
            is_valid,
        };
        let sources = [
            source("wide", r#"key_prefix "" { policy = "write" }"#, true),
            source("narrow", r#"key_prefix "app/" { policy = "read" }"#, true),
            source("other", r#"node_prefix "" { policy = "read" }"#, true),
            source("remote", r#"key "app/db" { policy = "write" }"#, false),
        ];
        let permission = Permission::parse("key:write app/db").expect("a permission");
        let lines: Vec<String> =
            explain(&permission, &sources, DefaultPolicy::Deny).into_iter().map(|(_, text)| text).collect();
        let expected = [
            "the token lacks this permission",
            "wide grants it",
            "narrow has a rule for it that grants less or denies",
            "other has no rule for it",
            "remote is not valid in this datacenter",
            "the rule with the longest name decides; among equal ones, deny wins",
            r#"this rule grants it: key "app/db" { policy = "write" }"#,
        ];
        assert_eq!(lines, expected);
    }
}
