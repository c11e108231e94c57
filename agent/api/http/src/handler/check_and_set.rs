//! `?cas=` on the writes of ACL objects and prepared queries, which Consul does not have.

use agent_backend::Expected;
use agent_backend::writes::Write;
use agent_store::command::{Command, Outcome};

use super::error::Error;
use super::request::ApiRequest;

impl ApiRequest {
    /// Creates, replaces or deletes an object, under the condition of `?cas=` if the request has one.
    pub(crate) async fn edit<W: Write>(&self, write: W) -> Result<W::Reply, Error> {
        Ok(Expected::take(self.write_edit(write.into_command()).await?)?)
    }

    /// Like [`Self::edit`], for any such command.
    pub(crate) async fn write_edit(&self, command: Command) -> Result<Outcome, Error> {
        let invalid =
            |reason| Error::BadRequest(format!("invalid ?cas=, expected the ModifyIndex of the object: {reason}"));
        let index = self.number("cas").map_err(invalid)?;
        match self.backend.write(command.if_index(index)).await {
            Ok((_, outcome)) => Ok(outcome),
            Err(error) if error.is_cas_failure() => Err(Error::CasFailed(error.origin().to_string())),
            Err(error) if index.is_some() && error.is_unsupported() => {
                Err(Error::CasUnsupported(error.origin().to_string()))
            }
            Err(error) => Err(error.into()),
        }
    }
}
