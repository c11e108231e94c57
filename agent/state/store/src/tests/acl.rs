//! Access control: refusals with Consul's texts, what a token may do, and commands for random logs.

use proptest::prelude::*;
use shared_api::acl::{NodeIdentity, ServiceIdentity, TemplatedPolicy};
use shared_api::login::AuthMethod;
use uuid::Uuid;

use super::super::command::{
    AclBuiltin, AclCommand, AclDraft, AclOutcome, AclPolicyFields, AclReference, AclRoleDraft, AclTokenDraft,
    LoginCommand,
};
use super::super::query::{AclIdentity, AclTokenRow};
use super::reads::Read;
use super::*;

const HOUR: i64 = 3_600 * 1_000_000_000;

pub(super) const IDS: [Uuid; 3] = [id(1), id(2), id(3)];
pub(super) const NAMES: [&str; 3] = ["a", "A", "b"];

/// An ID that is not reserved for built-in entries.
const fn id(number: u128) -> Uuid {
    Uuid::from_u128(0xabcd << 112 | number)
}

/// The secret of the token with this number.
pub(super) fn secret(number: u128) -> String {
    id(100 + number).to_string()
}

fn named(names: &[&str]) -> Vec<AclReference> {
    names.iter().map(|name| AclReference::Name((*name).to_owned())).collect()
}

fn token(number: u128, policies: &[&str], roles: &[&str]) -> AclTokenDraft {
    AclTokenDraft {
        accessor: id(number),
        secret: secret(number).into(),
        grants: AclDraft { policies: named(policies), ..AclDraft::default() },
        roles: named(roles),
        ..AclTokenDraft::default()
    }
}

fn policy(number: u128, name: &str) -> AclPolicyFields {
    AclPolicyFields { id: id(number), name: name.to_owned(), rules: format!("# {name}"), ..AclPolicyFields::default() }
}

fn role(number: u128, name: &str, policies: &[&str]) -> AclRoleDraft {
    let grants = AclDraft { policies: named(policies), ..AclDraft::default() };
    AclRoleDraft { id: id(number), name: name.to_owned(), grants }
}

/// A store with the policies `one` and `two`, a role `ops` with `two`, and a token with `one` and `ops`.
fn cluster() -> Replica {
    let mut replica = Replica::at(2);
    let token = AclTokenDraft { ttl: HOUR, ..token(1, &["one"], &["ops"]) };
    for command in [
        AclCommand::AddBuiltin(AclBuiltin::ManagementPolicy),
        AclCommand::AddBuiltin(AclBuiltin::AnonymousToken),
        AclCommand::CreatePolicy(policy(1, "one")),
        AclCommand::CreatePolicy(policy(2, "two")),
        AclCommand::CreateRole(role(1, "ops", &["two"])),
        AclCommand::CreateToken(token),
    ] {
        let (outcome, _) = replica.apply(command.into());
        assert!(matches!(outcome, Outcome::Acl(_)), "{outcome:?}");
    }
    replica
}

#[track_caller]
fn refused(command: AclCommand, expected: &str) {
    let mut replica = cluster();
    let before = (replica.store.index_of(&Topic::Acl), replica.store.acl_tokens(None, None));
    let (outcome, changes) = replica.apply(command.into());
    assert_eq!(outcome, Outcome::Refused(expected.to_owned()));
    assert!(changes.is_empty());
    assert_eq!((replica.store.index_of(&Topic::Acl), replica.store.acl_tokens(None, None)), before);
}

#[test]
fn what_an_earlier_release_refused_stays_refused_in_its_log_and_otherwise_needs_the_fifth_format() {
    let method = AuthMethod { name: "m".into(), max_token_ttl: 24 * HOUR + 1, ..AuthMethod::default() };
    let mut local = AclTokenDraft { is_local: true, ..token(2, &[], &[]) };
    let dns =
        TemplatedPolicy { template_name: "builtin/dns".into(), datacenters: vec!["a".into()], ..Default::default() };
    local.grants.templated_policies.push(dns);
    for command in [
        AclCommand::CreateToken(AclTokenDraft { ttl: 25 * HOUR, ..token(2, &[], &[]) }),
        AclCommand::CreateToken(AclTokenDraft { expires_at: Some(1 << 56), ..token(2, &[], &[]) }),
        AclCommand::CreateToken(local),
        AclCommand::Login(LoginCommand::SetMethod(method)),
        AclCommand::CreatePolicy(policy(3, "team/read")),
        AclCommand::UpdatePolicy(policy(1, "team/")),
        AclCommand::CreateRole(role(2, &"r".repeat(256), &[])),
        AclCommand::UpdateRole(role(1, &"r".repeat(129), &[])),
    ] {
        let earlier = "the leader runs an earlier release, whose limits this entry exceeds: upgrade all servers";
        refused(command.clone(), earlier);
        let mut replica = cluster();
        let (outcome, _) = replica.apply(AclCommand::BeyondEarlierLimits(Box::new(command)).into());
        assert!(matches!(outcome, Outcome::Acl(_)), "{outcome:?}");
        assert_eq!(replica.store.format(), 5);
    }
    let one_day = AclTokenDraft { ttl: 24 * HOUR, ..token(2, &[], &[]) };
    assert!(!AclCommand::CreateToken(one_day).exceeds_earlier_limits(0));
}

#[test]
fn invalid_tokens_are_refused_with_consuls_text() {
    let new = |edit: fn(&mut AclTokenDraft)| {
        let mut draft = token(9, &[], &[]);
        edit(&mut draft);
        AclCommand::CreateToken(draft)
    };
    refused(new(|t| t.accessor = id(1)), "Invalid Token: AccessorID is already in use");
    refused(new(|t| t.secret = secret(1).into()), "Invalid Token: SecretID is already in use");
    refused(new(|t| t.secret = id(1).to_string().into()), "Invalid Token: SecretID is already in use");
    refused(new(|t| t.secret = "short".into()), "Invalid Token: SecretID is not a valid UUID");
    refused(
        new(|t| t.accessor = Uuid::from_u128(7)),
        "Invalid Token: UUIDs with the prefix \"00000000-0000-0000-0000-0000000000\" are reserved",
    );
    refused(new(|t| t.grants.policies = named(&["x"])), "No such ACL policy with name \"x\"");
    refused(new(|t| t.roles = vec![AclReference::Id(id(9))]), &format!("No such ACL role with ID \"{}\"", id(9)));
    refused(new(|t| t.ttl = 10_000_000_000), "ExpirationTime cannot be less than 1m0s in the future (was 10s)");
    refused(new(|t| t.ttl = -HOUR), "Token Expiration TTL '-1h0m0s' should be > 0");
    refused(new(|t| t.expires_at = Some(0)), "ExpirationTime cannot be before CreateTime");
    refused(
        new(|t| (t.ttl, t.expires_at) = (HOUR, Some(HOUR / 1_000))),
        "Token Expiration TTL and Expiration Time cannot both be set",
    );
    let service = |name: &str| vec![ServiceIdentity { service: name.to_owned(), datacenters: vec!["dc1".to_owned()] }];
    let mut draft = token(9, &[], &[]);
    draft.grants.service_identities = service("Bad Name");
    let reason = "has an invalid name. Only lowercase alphanumeric characters, '-' and '_' are allowed";
    refused(AclCommand::CreateToken(draft.clone()), &format!("Service identity \"Bad Name\" {reason}"));
    draft.grants.service_identities = service("db");
    draft.is_local = true;
    let reason = "cannot specify a list of datacenters on a local token";
    refused(AclCommand::CreateToken(draft), &format!("Service identity \"db\" {reason}"));
    let mut draft = token(9, &[], &[]);
    draft.grants.node_identities = vec![NodeIdentity { node: "two".to_owned(), datacenter: String::new() }];
    refused(AclCommand::CreateToken(draft), "Node identity is missing the datacenter field on this token");
}

#[test]
fn changes_that_a_token_or_policy_does_not_permit_are_refused() {
    let change = |edit: fn(&mut AclTokenDraft)| {
        let mut draft = token(1, &[], &[]);
        edit(&mut draft);
        AclCommand::UpdateToken(draft)
    };
    let first = id(1);
    refused(change(|t| t.accessor = id(9)), &format!("Cannot find token \"{}\"", id(9)));
    refused(change(|t| t.secret = secret(2).into()), "Changing a tokens SecretID is not permitted");
    refused(change(|t| t.is_local = true), &format!("cannot toggle local mode of {first}"));
    refused(change(|t| t.ttl = HOUR), &format!("Cannot change expiration time of {first}"));
    let anonymous = AclCommand::DeleteToken { accessor: Uuid::from_u128(2) };
    refused(anonymous, "Delete operation not permitted on the anonymous token");
    let management = Uuid::from_u128(1);
    refused(
        AclCommand::DeletePolicy { id: management },
        "Delete operation not permitted on the builtin global-management policy",
    );
    refused(
        AclCommand::UpdatePolicy(AclPolicyFields { id: management, ..policy(0, "global-management") }),
        "Changing the Rules for the builtin global-management policy is not permitted",
    );
    refused(AclCommand::CreatePolicy(policy(9, "")), "Invalid Policy: no Name is set");
    let name = "invalid Name. Only alphanumeric characters, '-' and '_' are allowed";
    let of_policy = "Invalid Policy: invalid Name. Only alphanumeric characters, a single '/', '-' and '_' are allowed, \
                     up to 128, and neither '/' nor 'builtin/' at the start";
    refused(AclCommand::CreatePolicy(policy(9, "a b")), of_policy);
    refused(AclCommand::CreateRole(role(9, &"x".repeat(257), &[])), &format!("Invalid Role: {name}"));
    refused(AclCommand::CreatePolicy(policy(9, "ONE")), "Invalid Policy: A Policy with Name \"ONE\" already exists");
    refused(AclCommand::UpdatePolicy(policy(1, "two")), "Invalid Policy: A policy with name \"two\" already exists");
    refused(AclCommand::UpdatePolicy(policy(9, "x")), &format!("cannot find policy {}", id(9)));
    refused(AclCommand::UpdateRole(role(9, "x", &[])), &format!("cannot find role {}", id(9)));
    let mut draft = role(9, "x", &[]);
    draft.grants.policies = vec![AclReference::Id(id(9))];
    refused(AclCommand::CreateRole(draft), &format!("No such policy with ID: {}", id(9)));
}

fn identity(replica: &Replica, secret: &str, datacenter: &str) -> Option<AclIdentity> {
    let identity = replica.store.acl_identity(&secret.into(), datacenter);
    identity.map(|identity| AclIdentity::clone(&identity))
}

#[test]
fn a_token_has_the_rules_of_its_policies_and_roles_in_its_datacenter() {
    let mut replica = cluster();
    let rules = |replica: &Replica, datacenter| identity(replica, &secret(1), datacenter).expect("a token").rules;
    assert_eq!(rules(&replica, "dc1"), ["# one", "# two"]);
    assert_eq!(identity(&replica, "unknown", "dc1"), None);
    let elsewhere = AclPolicyFields { datacenters: vec!["dc2".to_owned()], ..policy(1, "one") };
    replica.apply(AclCommand::UpdatePolicy(elsewhere).into());
    assert_eq!((rules(&replica, "dc1"), rules(&replica, "dc2").len()), (vec!["# two".to_owned()], 2));
    // A deleted policy takes its permissions with it, and disappears from the token.
    replica.apply(AclCommand::DeletePolicy { id: id(2) }.into());
    assert_eq!(rules(&replica, "dc1"), Vec::<String>::new());
    replica.apply(AclCommand::DeleteRole { id: id(1) }.into());
    let tokens = Vec::from_iter(replica.store.acl_token(id(1)));
    let names = |row: &AclTokenRow| (row.policies.len(), row.roles.len());
    assert_eq!(tokens.iter().map(names).collect::<Vec<_>>(), [(1, 0)]);
    replica.apply(AclCommand::DeleteToken { accessor: id(1) }.into());
    assert_eq!(identity(&replica, &secret(1), "dc2"), None);
}

#[test]
fn only_expired_tokens_are_removed_by_expiration() {
    let mut replica = cluster();
    let expire = || Command::from(AclCommand::ExpireTokens { accessors: vec![id(1), Uuid::from_u128(2)] });
    assert!(replica.apply(expire()).1.is_empty());
    replica.index += 2 * 3_600_000;
    let until = i64::MAX;
    let found = replica.store.expiring_acl_tokens(until);
    assert_eq!(found.len(), 1);
    assert!(!replica.apply(expire()).1.is_empty());
    assert_eq!(identity(&replica, &secret(1), "dc1"), None);
    assert!(identity(&replica, "anonymous", "dc1").is_some());
}

#[test]
fn the_first_token_is_created_once_unless_its_index_is_known() {
    let mut replica = cluster();
    let mut bootstrap = |number, reset_index| {
        let command = AclCommand::Bootstrap { accessor: id(number), secret: secret(number).into(), reset_index };
        let Outcome::Acl(outcome) = replica.apply(command.into()).0 else { panic!("refused") };
        match *outcome {
            AclOutcome::Token(row) => Ok(row.token.create_index),
            AclOutcome::Bootstrapped { reset_index } => Err(reset_index),
            other => panic!("{other:?}"),
        }
    };
    let first = bootstrap(10, 0).expect("the first one");
    assert_eq!(bootstrap(11, 0), Err(first));
    assert_eq!(bootstrap(11, first - 1), Err(first));
    let second = bootstrap(11, first).expect("permitted");
    assert_eq!(bootstrap(12, first), Err(second));
    assert!(identity(&replica, &secret(10), "dc1").is_some(), "the earlier one stays");
    // A master token counts as the ACL bootstrap.
    let mut replica = cluster();
    let master = AclBuiltin::MasterToken { accessor: id(10), secret: "any text".into() };
    replica.apply(AclCommand::AddBuiltin(master).into());
    assert_eq!(replica.store.acl_bootstrap_index(), replica.index);
}

#[test]
fn secrets_are_not_shown_for_debugging() {
    let mut replica = cluster();
    let (outcome, _) = replica.apply(AclCommand::CreateToken(token(2, &[], &[])).into());
    let shown = format!("{:?} {outcome:?} {:?}", replica.store, AclCommand::CreateToken(token(2, &[], &[])));
    assert!(shown.contains(&id(2).to_string()) && !shown.contains(&secret(2)));
}

/// A command over a few names and IDs.
pub(super) fn command() -> impl Strategy<Value = Command> {
    let number = || 1u128..4;
    let name = || prop::sample::select(NAMES.to_vec());
    let names = || prop::collection::vec(name(), 0..2);
    let policies = (number(), name(), any::<bool>()).prop_map(|(number, name, is_new)| {
        if is_new {
            AclCommand::CreatePolicy(policy(number, name))
        } else {
            AclCommand::UpdatePolicy(policy(number, name))
        }
    });
    let roles = (number(), name(), names(), any::<bool>()).prop_map(|(number, name, policies, is_new)| {
        let draft = role(number, name, &policies);
        if is_new { AclCommand::CreateRole(draft) } else { AclCommand::UpdateRole(draft) }
    });
    let tokens = (number(), names(), names(), 0i64..2, any::<bool>());
    let tokens = tokens.prop_map(|(number, policies, roles, hours, is_new)| {
        let draft = token(number, &policies, &roles);
        if is_new {
            AclCommand::CreateToken(AclTokenDraft { ttl: hours * HOUR, ..draft })
        } else {
            AclCommand::UpdateToken(draft)
        }
    });
    let removals = (number(), 0u8..4).prop_map(|(number, kind)| match kind {
        0 => AclCommand::DeletePolicy { id: id(number) },
        1 => AclCommand::DeleteRole { id: id(number) },
        2 => AclCommand::DeleteToken { accessor: id(number) },
        _ => AclCommand::ExpireTokens { accessors: vec![id(number)] },
    });
    let first = (number(), 0u64..4).prop_map(|(number, reset_index)| AclCommand::Bootstrap {
        accessor: id(number),
        secret: secret(number).into(),
        reset_index,
    });
    let builtins = prop::sample::select(vec![AclBuiltin::ManagementPolicy, AclBuiltin::AnonymousToken]);
    prop_oneof![
        3 => policies,
        3 => roles,
        4 => tokens,
        2 => removals,
        1 => first,
        1 => builtins.prop_map(AclCommand::AddBuiltin),
    ]
    .prop_map(Command::from)
}

/// Every read over the names and IDs of [`command`].
pub(super) fn reads() -> Vec<Read> {
    let tokens = |policy, role| Read::new(Topic::Acl, move |store| store.acl_tokens(policy, role));
    let mut reads = vec![
        Read::new(Topic::Acl, Store::acl_policies),
        Read::new(Topic::Acl, |store| store.acl_roles(None)),
        Read::new(Topic::Acl, |store| store.expiring_acl_tokens(i64::MAX)),
        tokens(None, None),
    ];
    for id in IDS {
        reads.extend([
            Read::new(Topic::Acl, move |store| store.acl_policy(id)),
            Read::new(Topic::Acl, move |store| store.acl_role(id)),
            Read::new(Topic::Acl, move |store| store.acl_roles(Some(id))),
            Read::new(Topic::Acl, move |store| store.acl_token(id)),
            tokens(Some(id), None),
            tokens(None, Some(id)),
            tokens(Some(id), Some(id)),
        ]);
    }
    for name in NAMES {
        reads.push(Read::new(Topic::Acl, move |store| store.acl_policy_named(name)));
        reads.push(Read::new(Topic::Acl, move |store| store.acl_role_named(name)));
    }
    let identity = |number| Read::new(Topic::Acl, move |store| store.acl_identity(&secret(number).into(), "dc1"));
    reads.extend((1..4).map(identity));
    reads
}

#[test]
fn replicated_policies_may_swap_their_names() {
    let mut replica = cluster();
    let mut replicate = |number, name| {
        let rows = super::super::command::Replicated::Policies(vec![policy(number, name)]);
        !replica.apply(AclCommand::Replicate(rows).into()).1.is_empty()
    };
    assert_eq!([replicate(1, "one"), replicate(1, "two"), replicate(2, "one")], [false, true, true]);
    let named = |name| replica.store.acl_policy_named(name).map(|policy| policy.fields.id);
    assert_eq!([named("one"), named("two")], [Some(id(2)), Some(id(1))]);
}

#[test]
fn a_datacenter_with_replicated_tokens_is_bootstrapped() {
    let fields = cluster().store.acl_token(id(1)).expect("a token").token.fields.clone();
    let mut replica = Replica::at(2);
    replica.apply(AclCommand::Replicate(super::super::command::Replicated::Tokens(vec![fields])).into());
    assert_eq!(replica.store.acl_bootstrap_index(), 2);
}
