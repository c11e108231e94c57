//! Explains why one token has or lacks a permission.

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_acl::{DefaultPolicy, Permission};
use shared_client::Client;
use shared_cluster::mark::Mark;
use shared_i18n::t;

use super::InquiryError;
use super::grants::{Decision, Grant, Resolver, decide, parse_permission};
use crate::json;

/// The verdict comes first, with [`Mark::Good`] if the token has the permission.
pub fn run<'a>(
    client: &'a Client,
    accessor: &'a str,
    question: &'a str,
) -> BoxFuture<'a, Result<Vec<(Mark, String)>, InquiryError>> {
    async move {
        let permission = parse_permission(question)?;
        let token = json::token(client.get(&format!("/v1/acl/token/{accessor}"))).await?;
        let resolver = Resolver::for_token(client, &token, None).await?;
        explain(&permission, &resolver.grants(&token), resolver.default)
    }
    .boxed()
}

fn explain(
    permission: &Permission,
    grants: &[Grant],
    default: DefaultPolicy,
) -> Result<Vec<(Mark, String)>, InquiryError> {
    let Decision { is_granted, rule } = decide(permission, grants, default)?;
    let mut lines = vec![if is_granted {
        (Mark::Good, t!("the token has this permission").to_owned())
    } else {
        (Mark::Warning, t!("the token lacks this permission").to_owned())
    }];
    lines.extend(grants.iter().map(|grant| (Mark::Quiet, grant.describe(permission))));
    let precedence = match rule {
        Some(_) => t!("the rule with the longest name decides; among equal ones, deny wins"),
        None => t!("no rule matches, so the default policy decides"),
    };
    lines.push((Mark::Quiet, precedence.to_owned()));
    if !is_granted {
        lines.push((Mark::Quiet, t!("this rule grants it: {rule}", rule = permission.granting_rule())));
    }
    Ok(lines)
}

#[cfg(test)]
mod tests {
    use shared_acl::Rules;

    use super::*;

    #[test]
    fn the_policy_that_overrides_another_one_is_named() {
        let source = |name: &str, rules, is_valid| Grant::new(name.into(), Rules::parse(rules).ok(), is_valid);
        let sources = [
            source("wide", r#"key_prefix "" { policy = "write" }"#, true),
            source("narrow", r#"key_prefix "app/" { policy = "read" }"#, true),
            source("other", r#"node_prefix "" { policy = "read" }"#, true),
            source("remote", r#"key "app/db" { policy = "write" }"#, false),
        ];
        let permission = Permission::parse("key:write app/db").expect("a permission");
        let lines: Vec<String> =
            explain(&permission, &sources, DefaultPolicy::Deny).unwrap().into_iter().map(|(_, text)| text).collect();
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
