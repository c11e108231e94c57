//! The jobs and the forecast of the dialogs that write and delete objects.

use console_plan::document::{Fields, ObjectType, secrets, text_of};
use console_ui::messages::forecast::{Forecast, Version};
use console_ui::messages::job::{NewSecret, ObjectWrite};
use console_ui::messages::object::Named;
use console_ui::messages::token_draft::TokenDraft;
use console_ui::subjects::object::acl_object;
use serde::Deserialize;
use shared_client::{Client, Settings};
use shared_i18n::t;

use crate::base::job_error::JobError;
use crate::base::write_error::WriteError;
use crate::inquiry::dependents;
use crate::objects;
use crate::reach::own_agent;

pub(super) async fn forecast(client: &Client, object: ObjectType, id: &str) -> Result<Forecast, JobError> {
    let stored = objects::read(client, object, id).await?.ok_or(WriteError::Gone(object))?;
    let mut fields = object.editable(&stored);
    secrets::hide(&mut fields);
    // An auth method has no dependents to report, because editing it affects only later logins.
    let dependents = match acl_object(object, id) {
        Some(changed) if object != ObjectType::AuthMethod => Some(dependents::read(client, &[changed]).await),
        _ => None,
    };
    Ok(Forecast::Object {
        current: Box::new(Version { fields, index: console_plan::document::index(&stored) }),
        dependents,
    })
}

/// Writes an object. Returns the line for the outcome, and the secret if the object is a new token.
pub(super) async fn write(
    settings: &Settings,
    client: &Client,
    write: &ObjectWrite,
) -> Result<(String, Option<NewSecret>), JobError> {
    let ObjectWrite { object, document, agent, .. } = write;
    let replaces = write.replaces.as_ref().map(|(id, index)| (id.as_str(), *index));
    let response = match (agent, replaces) {
        (Some(address), _) => {
            let node = text_of(document, "Node");
            let reached = own_agent::reach(&settings.at(address), node).await;
            let (own, _) = reached.map_err(|error| JobError::Refused(error.text(address, node)))?;
            objects::register_at_agent(client, &own, replaces, document).await?
        }
        (None, Some((id, index))) => objects::replace(client, *object, id, index, document).await?,
        (None, None) => objects::create(client, *object, document).await?,
    };
    if *object == ObjectType::Token && replaces.is_none() {
        let secret = response.get("SecretID").and_then(|secret| NewSecret::deserialize(secret).ok());
        return Ok((t!("created, with accessor {accessor}", accessor = text_of(&response, "AccessorID")), secret));
    }
    Ok((written(*object, document), None))
}

/// Applies a draft to a stored token. Fields that the draft lacks are kept, including those of later versions.
pub(super) async fn edit_token(
    client: &Client,
    accessor: &str,
    index: u64,
    draft: &TokenDraft,
) -> Result<String, JobError> {
    let object = ObjectType::Token;
    let mut token = object.editable(&objects::read(client, object, accessor).await?.ok_or(WriteError::Gone(object))?);
    token.extend(draft.fields());
    match objects::replace(client, object, accessor, index, &token).await {
        Ok(_) => Ok(t!("the {object} is written", object = object.word())),
        Err(WriteError::Changed(_)) => {
            let text = t!("not written: somebody else has changed the token meanwhile; open it again from the list");
            Err(JobError::Refused(text.to_owned()))
        }
        Err(error) => Err(error.into()),
    }
}

pub(super) async fn delete(client: &Client, object: ObjectType, target: &Named) -> Result<&'static str, JobError> {
    objects::delete(client, object, &target.id, target.index).await?;
    Ok(match object {
        ObjectType::Session => t!("the session has ended"),
        ObjectType::Node => t!("removed from the catalog"),
        _ => t!("deleted"),
    })
}

fn written(object: ObjectType, document: &Fields) -> String {
    let name = object.id_in(document).unwrap_or_else(|| text_of(document, "Name").to_owned());
    t!("the {object} is written", object = format!("{} {name}", object.word()).trim_end())
}
