//! Check-and-set in a secondary datacenter. Its copies of policies, roles and tokens have indexes of its own log, while
//! the primary executes the write, and compares with the index of the original.

use agent_store::check_and_set::{CasError, Edited};
use agent_store::command::Command;
use shared_api::acl::{Policy, Role, Token};

use crate::requests::calls::acl::{PolicyRead, RoleRead, TokenRead};
use crate::requests::{Error, ReadOptions};
use crate::routing::router::Router;

/// An object as its readers see it, without what differs between datacenters. The hash of a role or token also covers
/// its links to deleted objects, which no reader sees.
#[derive(PartialEq)]
enum Contents {
    Policy(Box<Policy>),
    Role(Box<Role>),
    Token(Box<Token>),
}

impl Router {
    /// Returns the index that the object of `command` has in the primary. Fails unless the copy here has the index
    /// `expected`, and the original is equal to that copy.
    pub(super) async fn index_in_primary(&self, command: &Command, expected: u64) -> Result<u64, Error> {
        let object = Edited::by(command)?;
        let (index, copy) = self.read_version(object).await?.unzip();
        object.compare(expected, index.unwrap_or(0))?;
        let (index, original) = self.in_primary()?.read_version(object).await?.unzip();
        if original != copy {
            return Err(CasError::ChangedInPrimary { kind: object.kind() }.into());
        }
        Ok(index.unwrap_or(0))
    }

    async fn read_version(&self, object: Edited<'_>) -> Result<Option<(u64, Contents)>, Error> {
        let options = ReadOptions::default();
        Ok(match object {
            Edited::Policy(id) => self.call(PolicyRead::Id(id), options).await?.answer.map(|policy| {
                let contents = Policy { create_index: 0, modify_index: 0, ..Policy::from(&*policy) };
                (policy.modify_index, Contents::Policy(Box::new(contents)))
            }),
            Edited::Role(id) => self.call(RoleRead::Id(id), options).await?.answer.map(|row| {
                let contents = Role { hash: String::new(), create_index: 0, modify_index: 0, ..Role::from(&row) };
                (row.role.modify_index, Contents::Role(Box::new(contents)))
            }),
            Edited::Token(id) => self.call(TokenRead::Accessor(id), options).await?.answer.map(|row| {
                let contents = Token { hash: String::new(), create_index: 0, modify_index: 0, ..Token::from(&row) };
                (row.token.modify_index, Contents::Token(Box::new(contents)))
            }),
            // Each datacenter has its own of these, so their writes never go to the primary.
            Edited::BindingRule(_) | Edited::AuthMethod(_) | Edited::PreparedQuery(_) => {
                return Err(CasError::NoObject.into());
            }
        })
    }
}
