//! Check-and-set for the objects that operators edit: a command applies only while its object has the expected index.

use uuid::Uuid;

use super::Store;
use super::command::{AclCommand, Command, LoginCommand, PreparedQueryCommand};

/// The start of the text of [`CasError::Changed`]. A refusal travels between agents only as its text.
pub const CAS_FAILED: &str = "check-and-set failed";

/// The object that a command creates, replaces or deletes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Edited<'a> {
    Policy(Uuid),
    Role(Uuid),
    Token(Uuid),
    BindingRule(Uuid),
    AuthMethod(&'a str),
    PreparedQuery(Uuid),
}

/// Why a conditional command is refused. Nothing changed.
#[derive(Debug, thiserror::Error)]
pub enum CasError {
    /// An index of 0 means that the object does not exist.
    #[error("{CAS_FAILED}: the {kind} {}. Nothing was changed: read it again", difference(*.expected, *.found))]
    Changed { kind: &'static str, expected: u64, found: u64 },
    /// A secondary datacenter's copy has the expected index, but differs from the original.
    #[error("{CAS_FAILED}: the {kind} was changed in the primary datacenter. Nothing was changed: read it again")]
    ChangedInPrimary { kind: &'static str },
    #[error("this command has no check-and-set")]
    NoObject,
}

fn difference(expected: u64, found: u64) -> String {
    match (expected, found) {
        (_, 0) => "does not exist".to_owned(),
        (0, _) => "exists already".to_owned(),
        _ => format!("has the ModifyIndex {found}, not {expected}"),
    }
}

impl<'a> Edited<'a> {
    /// Fails for a command that has no check-and-set, such as one with an ID or a condition of its own.
    pub fn by(command: &'a Command) -> Result<Self, CasError> {
        match command {
            Command::Acl(command) => Self::by_acl(command).ok_or(CasError::NoObject),
            Command::PreparedQuery(PreparedQueryCommand::Create(query) | PreparedQueryCommand::Update(query)) => {
                Ok(Self::PreparedQuery(query.id))
            }
            Command::PreparedQuery(PreparedQueryCommand::Delete { id }) => Ok(Self::PreparedQuery(*id)),
            _ => Err(CasError::NoObject),
        }
    }

    fn by_acl(command: &'a AclCommand) -> Option<Self> {
        Some(match command {
            AclCommand::CreatePolicy(policy) | AclCommand::UpdatePolicy(policy) => Self::Policy(policy.id),
            AclCommand::DeletePolicy { id } => Self::Policy(*id),
            AclCommand::CreateRole(role) | AclCommand::UpdateRole(role) => Self::Role(role.id),
            AclCommand::DeleteRole { id } => Self::Role(*id),
            AclCommand::CreateToken(token) | AclCommand::UpdateToken(token) => Self::Token(token.accessor),
            AclCommand::DeleteToken { accessor } => Self::Token(*accessor),
            AclCommand::Login(LoginCommand::CreateRule(rule) | LoginCommand::UpdateRule(rule)) => {
                Self::BindingRule(Uuid::try_parse(&rule.id).unwrap_or_default())
            }
            AclCommand::Login(LoginCommand::DeleteRule { id }) => Self::BindingRule(*id),
            AclCommand::Login(LoginCommand::SetMethod(method)) => Self::AuthMethod(&method.name),
            AclCommand::Login(LoginCommand::DeleteMethod { name } | LoginCommand::DeleteMethodInSecondary { name }) => {
                Self::AuthMethod(name)
            }
            AclCommand::BeyondEarlierLimits(command) => return Self::by_acl(command),
            AclCommand::Login(LoginCommand::CreateToken { .. } | LoginCommand::Logout { .. })
            | AclCommand::ExpireTokens { .. }
            | AclCommand::Bootstrap { .. }
            | AclCommand::AddBuiltin(_)
            | AclCommand::Adopt(_)
            | AclCommand::Replicate(_) => return None,
        })
    }

    pub fn kind(self) -> &'static str {
        match self {
            Self::Policy(_) => "policy",
            Self::Role(_) => "role",
            Self::Token(_) => "token",
            Self::BindingRule(_) => "binding rule",
            Self::AuthMethod(_) => "auth method",
            Self::PreparedQuery(_) => "prepared query",
        }
    }

    /// Compares two modify indexes of this object.
    pub fn compare(self, expected: u64, found: u64) -> Result<(), CasError> {
        if expected == found { Ok(()) } else { Err(CasError::Changed { kind: self.kind(), expected, found }) }
    }
}

impl Store {
    /// Fails unless the object of the command has this modify index. With 0, it must not exist.
    pub fn check_index(&self, command: &Command, expected: u64) -> Result<(), CasError> {
        let object = Edited::by(command)?;
        let found = match object {
            Edited::Policy(id) => self.acl_policy(id).map(|policy| policy.modify_index),
            Edited::Role(id) => self.acl_role(id).map(|row| row.role.modify_index),
            Edited::Token(accessor) => self.acl_token(accessor).map(|row| row.token.modify_index),
            Edited::BindingRule(id) => self.binding_rule(id).map(|rule| rule.modify_index),
            Edited::AuthMethod(name) => self.auth_method(name).map(|method| method.modify_index),
            Edited::PreparedQuery(id) => self.prepared_query(id).map(|query| query.modify_index),
        };
        object.compare(expected, found.unwrap_or(0))
    }
}
