//! Conditional commands, for each kind of object that has them.

use shared_api::login::{AuthMethod, BindingRule};
use uuid::Uuid;

use super::*;
use crate::check_and_set::CAS_FAILED;
use crate::command::{
    AclCommand, AclDraft, AclPolicyFields, AclRoleDraft, AclTokenDraft, FORMAT_MIN, LoginCommand, PreparedQueryCommand,
    PreparedQueryFields, WriteId,
};

const ID: Uuid = Uuid::from_u128(7 << 100);

fn method(name: &str, text: &str) -> Command {
    let method = AuthMethod { name: name.into(), kind: "jwt".into(), description: text.into(), ..Default::default() };
    LoginCommand::SetMethod(method).into()
}

/// For each kind, the commands that create an object with this text, update it to that text, and delete it.
fn commands(text: &str) -> [[Command; 3]; 6] {
    let grants = AclDraft { description: text.into(), ..AclDraft::default() };
    let policy = AclPolicyFields { id: ID, name: "a".into(), description: text.into(), ..Default::default() };
    let role = AclRoleDraft { id: ID, name: "a".into(), grants: grants.clone() };
    let token = AclTokenDraft { accessor: ID, secret: acl::secret(1).into(), grants, ..Default::default() };
    let rule =
        BindingRule { id: ID.to_string(), auth_method: "sso".into(), description: text.into(), ..Default::default() };
    let query = Box::new(PreparedQueryFields { id: ID, name: text.into(), ..Default::default() });
    [
        [
            AclCommand::CreatePolicy(policy.clone()),
            AclCommand::UpdatePolicy(policy),
            AclCommand::DeletePolicy { id: ID },
        ]
        .map(Into::into),
        [AclCommand::CreateRole(role.clone()), AclCommand::UpdateRole(role), AclCommand::DeleteRole { id: ID }]
            .map(Into::into),
        [
            AclCommand::CreateToken(token.clone()),
            AclCommand::UpdateToken(token),
            AclCommand::DeleteToken { accessor: ID },
        ]
        .map(Into::into),
        [LoginCommand::CreateRule(rule.clone()), LoginCommand::UpdateRule(rule), LoginCommand::DeleteRule { id: ID }]
            .map(Into::into),
        [method("a", text), method("a", text), LoginCommand::DeleteMethod { name: "A".into() }.into()],
        [
            PreparedQueryCommand::Create(query.clone()),
            PreparedQueryCommand::Update(query),
            PreparedQueryCommand::Delete { id: ID },
        ]
        .map(Command::PreparedQuery),
    ]
}

/// Applies the command if its object has this index, and returns whether it did.
fn applies(replica: &mut Replica, command: &Command, index: u64) -> bool {
    let (outcome, changes) = replica.apply(command.clone().if_index(Some(index)));
    let is_refused = matches!(&outcome, Outcome::Refused(text) if text.starts_with(CAS_FAILED));
    assert_eq!(is_refused, changes == Changes::default(), "{command:?} at {index}: {outcome:?}");
    !is_refused
}

#[test]
fn a_conditional_command_applies_only_to_the_version_that_it_names() {
    for ([create, ..], [_, update, delete]) in commands("first").into_iter().zip(commands("second")) {
        let mut replica = Replica::at(10);
        replica.apply(method("sso", ""));
        assert!(!applies(&mut replica, &create, 10));
        assert!(applies(&mut replica, &create, 0));
        let created = replica.index;
        for (command, index) in [(&create, 0), (&update, 0), (&update, created - 1), (&delete, created + 1)] {
            assert!(!applies(&mut replica, command, index));
        }
        assert!(applies(&mut replica, &update, created));
        let updated = replica.index;
        assert!(!applies(&mut replica, &update, created));
        assert!(!applies(&mut replica, &delete, created));
        assert!(applies(&mut replica, &delete, updated));
        assert!(!applies(&mut replica, &update, updated));
        assert!(!applies(&mut replica, &delete, updated));
    }
}

#[test]
fn a_repeated_conditional_write_gets_its_first_outcome() {
    for [create, ..] in commands("first") {
        let mut replica = Replica::at(10);
        replica.apply(method("sso", ""));
        let write = create.if_index(Some(0)).with_id(WriteId { writer: 1, number: 1 });
        let (first, _) = replica.apply(write.clone());
        assert!(!matches!(first, Outcome::Refused(_)), "{first:?}");
        assert_eq!(replica.apply(write).0, first);
    }
}

#[test]
fn a_condition_needs_a_format_that_the_previous_release_lacks() {
    for command in commands("first").into_iter().flatten() {
        assert!(command.clone().if_index(None).format() <= FORMAT_MIN);
        assert!(command.if_index(Some(1)).format() > FORMAT_MIN);
    }
}

#[test]
fn a_condition_on_any_other_command_is_refused() {
    let mut replica = Replica::at(10);
    let (outcome, changes) = replica.apply(set("a", "1").if_index(Some(0)));
    assert_eq!(outcome, Outcome::Refused("this command has no check-and-set".to_owned()));
    assert_eq!(changes, Changes::default());
}
