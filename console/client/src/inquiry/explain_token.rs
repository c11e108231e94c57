//! Explains why one token has or lacks a permission.

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_acl::{DefaultPolicy, Permission, Scope};
use shared_client::Client;
use shared_cluster::mark::Mark;
use shared_i18n::t;

use super::grants::{Decision, Grant, Resolver, decide};
use super::permission;
use crate::base::inquiry_error::InquiryError;
use crate::base::json;

/// Explains whether a token has a permission. The verdict comes first in the answer, with [`Mark::Good`] if the token
/// has it.
pub fn run<'a>(
    client: &'a Client,
    accessor: &'a str,
    question: &'a str,
) -> BoxFuture<'a, Result<Vec<(Mark, String)>, InquiryError>> {
    async move {
        let (permission, other_reading) = permission::read(client, question).await?;
        let token = json::token(client.get(&format!("/v1/acl/token/{accessor}"))).await?;
        let resolver = Resolver::for_token(client, &token, None).await?;
        let mut lines = explain(&permission, &resolver.grants(&token), resolver.default)?;
        lines.extend(other_reading);
        Ok(lines)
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
    let mut add = |text: String| lines.push((Mark::Quiet, text));
    match &rule {
        Some((rule, grant)) => {
            add(t!("{name} decides, with: {rule}", name = grant.origin(), rule = rule.text));
            add(t!("an exact name counts first, then the longest prefix; among equal rules, deny wins").to_owned());
        }
        None if matches!(permission, Permission::Scope(Scope::Acl, _)) => {
            add(t!("no rule matches, and the default policy never grants access to ACLs").to_owned());
        }
        None => add(t!("no rule matches, so the default policy decides").to_owned()),
    }
    let proposal = permission.granting_rule();
    if rule.is_some_and(|(rule, _)| rule.is_final_denial()) {
        add(t!("to grant it, replace the deny rule with: {rule}", rule = proposal));
    } else if !is_granted {
        add(t!("to grant it, add: {rule}", rule = proposal));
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
            r#"narrow decides, with: key_prefix "app/" { policy = "read" }"#,
            "an exact name counts first, then the longest prefix; among equal rules, deny wins",
            r#"to grant it, add: key "app/db" { policy = "write" }"#,
        ];
        assert_eq!(lines, expected);
    }

    #[test]
    fn no_added_rule_is_proposed_against_an_exact_deny() {
        for (rules, asked, proposal) in [
            (r#"key "a" { policy = "deny" }"#, "key:read a", "to grant it, replace"),
            (r#"operator = "deny""#, "operator:read", "to grant it, replace"),
            (r#"key_prefix "a" { policy = "deny" }"#, "key:read a", "to grant it, add"),
        ] {
            let grants = [Grant::new("it".into(), Rules::parse(rules).ok(), true)];
            let lines = explain(&Permission::parse(asked).unwrap(), &grants, DefaultPolicy::Allow).unwrap();
            assert_eq!(lines[2].1, format!("it decides, with: {rules}"));
            assert!(lines[4].1.starts_with(proposal), "{lines:?}");
        }
    }
}
