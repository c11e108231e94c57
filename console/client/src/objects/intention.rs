//! Intentions. Since 1.9, Consul addresses one by its source and destination; before, by an ID.

use console_plan::document::{Fields, ObjectType, text_of};
use shared_client::{Client, Error, Request};

use super::{TIME_LIMIT, WriteError, path};

const INTENTION: ObjectType = ObjectType::Intention;
const EXACT: &str = "/v1/connect/intentions/exact";

pub(super) async fn read(client: &Client, id: &str) -> Result<Option<Fields>, Error> {
    let request = client.get(INTENTION.list_path()).query("consistent", "").within(TIME_LIMIT);
    let all: Option<Vec<Fields>> = request.json().await?;
    Ok(all.into_iter().flatten().find(|it| INTENTION.id_in(it).as_deref() == Some(id)))
}

pub(super) async fn write<'a>(
    client: &'a Client,
    document: Fields,
    stored: Option<&Fields>,
) -> Result<Request<'a>, Error> {
    let id = INTENTION.id_in(&document).unwrap_or_default();
    let request = match stored {
        _ if addresses_by_names(client, &id).await? => by_names(client.put(EXACT), &id),
        Some(stored) => client.put(&path(INTENTION, text_of(stored, "ID"))),
        None => client.post(INTENTION.path()),
    };
    Ok(request.json_body(&document))
}

pub(super) async fn delete<'a>(client: &'a Client, id: &str) -> Result<Request<'a>, WriteError> {
    let stored = read(client, id).await?.ok_or(WriteError::Gone(INTENTION))?;
    Ok(match text_of(&stored, "ID") {
        "" => by_names(client.delete(EXACT), id),
        legacy_id => client.delete(&path(INTENTION, legacy_id)),
    })
}

async fn addresses_by_names(client: &Client, id: &str) -> Result<bool, Error> {
    match by_names(client.get(EXACT), id).within(TIME_LIMIT).send().await {
        Ok(_) | Err(Error::Status { code: 404, .. }) => Ok(true),
        // Consul 1.8 lacks this endpoint, and takes the path segment `exact` for an invalid ID.
        Err(Error::Status { body, .. }) if body.contains("UUID must be 36 characters") => Ok(false),
        Err(error) => Err(error),
    }
}

fn by_names<'a>(request: Request<'a>, id: &str) -> Request<'a> {
    let (source, destination) = id.split_once(" => ").unwrap_or((id, ""));
    request.query("source", source).query("destination", destination)
}
