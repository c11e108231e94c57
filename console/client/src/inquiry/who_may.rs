//! Lists the tokens that have a permission, and the logins that can get it, each with the deciding rule.

use console_platform::clock;
use console_ui::messages::answer::{Answer, AnswerRow, Subject};
use shared_acl::{DefaultPolicy, Permission};
use shared_api::acl::Token;
use shared_api::login::BindingRule;
use shared_client::{Client, Error};
use shared_cluster::dependents::{ANONYMOUS, token_label};
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_time::WallTime;

use super::grants::{Decision, Grant, Resolver, decide};
use super::reader::{are_acls_off, own_datacenter, read_all};
use super::{dependents, labelled, logins, permission};
use crate::base::inquiry_error::InquiryError;
use crate::base::json;

pub(super) async fn ask(client: &Client, argument: &str) -> Result<Answer, InquiryError> {
    let (permission, other_reading) = permission::read(client, argument).await?;
    let titles = ["TOKEN", "THROUGH", "RULE"].map(str::to_owned);
    let mut records = match dependents::records(client).await {
        Err(error) if are_acls_off(&error) => {
            let summary = vec![(Mark::Warning, t!("ACLs are off: everybody has {permission}", permission))];
            return Ok(Answer { summary, titles, rows: Vec::new() });
        }
        records => records?,
    };
    read_all(records.tokens.iter_mut().map(|token| add_legacy_rules(client, token)).collect()).await?;
    let datacenter = own_datacenter(client).await?;
    let linked: Vec<Vec<Token>> =
        records.binding_rules.iter().map(|rule| logins::linked_tokens(rule, &records)).collect();
    let all: Vec<&Token> = records.tokens.iter().chain(linked.iter().flatten()).collect();
    let resolver = Resolver::read(client, &all, records.roles, datacenter).await?;
    let now = clock::now();
    let row = |token: &Token| token_row(&permission, token, &resolver.grants(token), resolver.default, now);
    let mut rows: Vec<AnswerRow> = records.tokens.iter().filter_map(row).collect();
    let mut summary = summary(&permission, &rows, records.tokens.len(), &resolver);
    let login = |(rule, tokens): (&BindingRule, &Vec<Token>)| {
        let identities = logins::identities(rule, &permission).into_iter().map(|grant| vec![grant]);
        let outcomes = tokens.iter().map(|token| resolver.grants(token)).chain(identities);
        let rows =
            outcomes.filter_map(|grants| token_row(&permission, &Token::default(), &grants, resolver.default, now));
        login_row(rule, rows)
    };
    rows.extend(records.binding_rules.iter().zip(&linked).filter_map(login));
    let count = rows.iter().filter(|row| row.mark == Mark::Warning).count();
    if count > 0 {
        summary.push((Mark::Warning, t!("binding rules that can grant it at a login: {count}", count)));
    }
    summary.extend(other_reading);
    rows.sort_by_cached_key(|row| (row.mark, row.cells[0].to_lowercase()));
    Ok(Answer { summary, titles, rows })
}

/// Reads the rules of a legacy token, from before Consul 1.4. The list of tokens omits them, so such a token would seem
/// to have no permissions.
async fn add_legacy_rules(client: &Client, token: &mut Token) -> Result<(), Error> {
    let links = token.policies.len() + token.roles.len() + token.templated_policies.len();
    let identities = token.service_identities.len() + token.node_identities.len();
    if links + identities == 0 && token.expiration_time.is_none() {
        token.rules = json::token(client.get(&format!("/v1/acl/token/{}", token.accessor_id))).await?.rules;
    }
    Ok(())
}

fn summary(permission: &Permission, rows: &[AnswerRow], all: usize, resolver: &Resolver) -> Vec<(Mark, String)> {
    let holders = || rows.iter().filter(|row| row.mark == Mark::Good);
    let count = holders().count();
    let verdict = t!(
        "{count} of {all} tokens have {permission} in {datacenter}",
        count,
        all,
        permission,
        datacenter = resolver.datacenter
    );
    let mut lines = vec![(if count > 0 { Mark::Good } else { Mark::Quiet }, verdict)];
    if holders().any(|row| matches!(&row.subject, Subject::Token(accessor) if accessor == ANONYMOUS)) {
        lines.push((Mark::Warning, t!("the anonymous token has it, so no token is needed").to_owned()));
    }
    if permission.is_granted([], resolver.default) {
        lines.push((Mark::Warning, t!("the default policy is allow: only a rule takes it away").to_owned()));
    }
    let undecided = rows.iter().filter(|row| row.mark == Mark::Unknown).count();
    if undecided > 0 {
        lines.push((Mark::Unknown, t!("tokens with unreadable rules: {count}", count = undecided)));
    }
    lines
}

/// The row of a token in the answer. A token that lacks the permission has a row only if a grant or the default policy
/// suggests that it has it.
fn token_row(
    permission: &Permission,
    token: &Token,
    grants: &[Grant],
    default: DefaultPolicy,
    now: WallTime,
) -> Option<AnswerRow> {
    let has_expired =
        token.expiration_time.as_ref().and_then(|time| time.micros()).is_some_and(|at| at <= now.micros());
    let granting = || grants.iter().filter(|grant| grant.grants(permission));
    let is_overridden = || granting().any(|grant| grant.is_valid) || permission.is_granted([], default);
    let (mark, through, rule) = match decide(permission, grants, default) {
        Err(error) => (Mark::Unknown, "?".to_owned(), error.to_string()),
        Ok(Decision { is_granted: true, .. }) if has_expired => {
            (Mark::Quiet, "-".to_owned(), t!("no: the token has expired").to_owned())
        }
        Ok(Decision { is_granted: true, rule: Some((rule, grant)) }) => (Mark::Good, grant.origin(), rule.text),
        Ok(Decision { is_granted: true, rule: None }) => {
            (Mark::Good, t!("the default policy").to_owned(), "allow".to_owned())
        }
        Ok(Decision { rule: Some((rule, grant)), .. }) if is_overridden() => {
            (Mark::Quiet, grant.origin(), t!("no: {reason}", reason = rule.text))
        }
        Ok(_) => (Mark::Quiet, granting().next()?.origin(), t!("no: only in other datacenters").to_owned()),
    };
    let mut details = labelled("accessor", [token.accessor_id.clone()]);
    details.extend(labelled(t!("expires"), token.expiration_time.iter().map(|time| time.0.clone())));
    details.extend(labelled(t!("grants"), grants.iter().map(|grant| grant.describe(permission))));
    let subject = Subject::Token(token.accessor_id.clone());
    Some(AnswerRow { mark, cells: [token_label(token), through, rule], subject, details })
}

/// The row of a binding rule, made from the rows of the tokens that a login by it can get. `None` if they all lack the
/// permission.
fn login_row(rule: &BindingRule, of_tokens: impl Iterator<Item = AnswerRow>) -> Option<AnswerRow> {
    let of_token = of_tokens.filter(|row| row.mark != Mark::Quiet).min_by_key(|row| row.mark != Mark::Good)?;
    let [_, through, deciding] = of_token.cells;
    let details = [("ID", rule.id.clone()), ("binds", rule.target()), ("selector", rule.selector.clone())];
    Some(AnswerRow {
        mark: if of_token.mark == Mark::Good { Mark::Warning } else { Mark::Unknown },
        cells: [t!("a login by {method}", method = rule.auth_method), through, deciding],
        subject: Subject::None,
        details: details.map(|(label, text)| (label.to_owned(), text)).into(),
    })
}

#[cfg(test)]
mod tests {
    use shared_api::encoding::Time;

    use super::*;

    #[test]
    fn expiry_the_default_policy_and_unreadable_rules_decide_the_mark() {
        let token = Token { expiration_time: Some(Time::from_micros(10)), ..Token::default() };
        let mark = |asked, grants: &[Grant], default, now| {
            let permission = Permission::parse(asked).unwrap();
            token_row(&permission, &token, grants, default, WallTime::from_micros(now)).map(|row| row.mark)
        };
        assert_eq!(mark("key:write a", &[], DefaultPolicy::Allow, 9), Some(Mark::Good));
        assert_eq!(mark("key:write a", &[], DefaultPolicy::Allow, 10), Some(Mark::Quiet));
        assert_eq!(mark("key:write a", &[], DefaultPolicy::Deny, 9), None);
        assert_eq!(mark("acl:read", &[], DefaultPolicy::Allow, 9), None);
        let unreadable = [Grant::new("later".into(), None, true)];
        assert_eq!(mark("key:write a", &unreadable, DefaultPolicy::Deny, 9), Some(Mark::Unknown));
    }
}
