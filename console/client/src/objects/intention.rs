//! Intentions. Since 1.9, Consul keeps those of a destination as the sources of one config entry, which is changed by
//! check-and-set. Its endpoint for single intentions cannot tell a peer's source from a local one.

use console_plan::document::{self, Fields, ObjectType, is_default, text_of};
use serde_json::{Value, json};
use shared_client::{Client, Error, Request};

use super::{TIME_LIMIT, into_fields, path};
use crate::base::write_error::WriteError;

const INTENTION: ObjectType = ObjectType::Intention;
const KIND: &str = "service-intentions";
/// The fields of an intention, with their names in a source. The first five identify the source.
const FIELDS: [(&str, &str); 9] = [
    ("SourceName", "Name"),
    ("SourceNS", "Namespace"),
    ("SourcePartition", "Partition"),
    ("SourcePeer", "Peer"),
    ("SourceSamenessGroup", "SamenessGroup"),
    ("SourceType", "Type"),
    ("Action", "Action"),
    ("Permissions", "Permissions"),
    ("Description", "Description"),
];
/// The fields of a destination beside its name, each with its name in the entry and as a parameter.
const TENANCY: [(&str, &str, &str); 2] =
    [("DestinationNS", "Namespace", "ns"), ("DestinationPartition", "Partition", "partition")];

pub(super) async fn read(client: &Client, id: &str) -> Result<Option<Fields>, Error> {
    let request = client.get(INTENTION.list_path()).query("consistent", "").within(TIME_LIMIT);
    let all: Option<Vec<Fields>> = request.json().await?;
    Ok(all.into_iter().flatten().find(|it| INTENTION.id_in(it).as_deref() == Some(id)))
}

/// The request that writes `new` in place of `stored`. Without `new`, it deletes `stored`.
pub(super) async fn change<'a>(
    client: &'a Client,
    stored: Option<&Fields>,
    new: Option<&Fields>,
) -> Result<Request<'a>, WriteError> {
    let intention = stored.or(new).ok_or(WriteError::Gone(INTENTION))?;
    let Some(mut entry) = read_entry(client, intention).await? else {
        let by_id = stored.map(|stored| path(INTENTION, text_of(stored, "ID")));
        return Ok(match (by_id, new) {
            (Some(path), Some(new)) => client.put(&path).json_body(new),
            (Some(path), None) => client.delete(&path),
            (None, _) => client.post(INTENTION.path()).json_body(intention),
        });
    };
    let index = stored.map_or_else(|| document::index(&entry), document::index);
    let sources = sources_after(&entry, stored, new)?;
    if sources.is_empty() {
        return Ok(in_tenancy(client.delete(&entry_path(intention)), intention).query("cas", index));
    }
    entry.insert("Sources".to_owned(), sources.into());
    let request = in_tenancy(client.put(ObjectType::ConfigEntry.path()), intention);
    Ok(request.query("cas", index).json_body(&ObjectType::ConfigEntry.editable(&entry)))
}

/// Reads the entry of an intention's destination, or makes an empty one. `None` if the agent has no such entries, or if
/// the entry has metadata from before 1.9, which only the writes by ID keep.
async fn read_entry(client: &Client, intention: &Fields) -> Result<Option<Fields>, Error> {
    let request = in_tenancy(client.get(&entry_path(intention)), intention).query("consistent", "");
    let has_metadata = |source: &Value| source["LegacyMeta"].as_object().is_some_and(|meta| !meta.is_empty());
    match request.within(TIME_LIMIT).json_if_found::<Value>().await {
        Ok(Some(entry)) if entry["Sources"].as_array().into_iter().flatten().any(has_metadata) => Ok(None),
        Ok(Some(entry)) => Ok(into_fields(entry)),
        Ok(None) => {
            let mut entry = json!({"Kind": KIND, "Name": text_of(intention, "DestinationName")});
            for (field, name, _) in TENANCY.iter().filter(|(field, ..)| !is_default(field, text_of(intention, field))) {
                entry[name] = text_of(intention, field).into();
            }
            Ok(into_fields(entry))
        }
        Err(Error::Status { body, .. }) if body.contains("invalid config entry kind") => Ok(None),
        Err(error) => Err(error),
    }
}

/// The sources of an entry after a change. The fields that this release does not know stay as they are.
fn sources_after(entry: &Fields, stored: Option<&Fields>, new: Option<&Fields>) -> Result<Vec<Fields>, WriteError> {
    let listed = entry.get("Sources").and_then(Value::as_array).into_iter().flatten();
    let mut sources: Vec<Fields> = listed.filter_map(|source| source.as_object().cloned()).collect();
    let is_source_of = |intention: &Fields, source: &Fields| {
        let is_same = |(field, name): &(&str, &str)| {
            let [one, other] = [text_of(intention, field), text_of(source, name)];
            one == other || (is_default(name, one) && is_default(name, other))
        };
        FIELDS[..5].iter().all(is_same)
    };
    let position = stored.map(|stored| sources.iter().position(|source| is_source_of(stored, source)));
    let position = position.map(|found| found.ok_or(WriteError::Changed(INTENTION))).transpose()?;
    let mut source = position.map(|at| sources.remove(at)).unwrap_or_default();
    for (field, value) in new.into_iter().flatten() {
        let is_of_source = FIELDS.iter().any(|(known, _)| known == field);
        let is_changed = !value.is_null() && stored.and_then(|stored| stored.get(field)) != Some(value);
        if is_changed && !is_of_source && !field.starts_with("Destination") {
            return Err(WriteError::NotOfIntention(field.clone()));
        }
    }
    if let Some(new) = new {
        for (field, name) in FIELDS {
            match new.get(field).filter(|value| !value.as_str().is_some_and(|text| is_default(field, text))) {
                Some(value) => source.insert(name.to_owned(), value.clone()),
                None => source.shift_remove(name),
            };
        }
        sources.insert(position.unwrap_or(sources.len()), source);
    }
    // Consul derives the precedence, and drops the IDs from before 1.9 with the first write of the entry.
    sources.iter_mut().for_each(|source| source.retain(|name, _| !name.starts_with("Legacy") && name != "Precedence"));
    Ok(sources)
}

fn entry_path(intention: &Fields) -> String {
    path(ObjectType::ConfigEntry, &format!("{KIND}/{}", text_of(intention, "DestinationName")))
}

fn in_tenancy<'a>(request: Request<'a>, intention: &Fields) -> Request<'a> {
    TENANCY.iter().fold(request, |request, (field, _, parameter)| {
        request.query_some(parameter, Some(text_of(intention, field)).filter(|value| !is_default(field, value)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_source_of_the_intention_changes() {
        let [peer, shop, local] = [json!({"Peer": "east"}), json!({"Namespace": "shop"}), json!({"LegacyID": "1"})]
            .map(|source| {
                into_fields(source).unwrap().into_iter().chain([("Name".to_owned(), "web".into())]).collect::<Fields>()
            });
        let entry = into_fields(json!({"Sources": [peer, shop, local]})).unwrap();
        let after = |stored: Value, new: Value| {
            let sources = sources_after(&entry, into_fields(stored).as_ref(), into_fields(new).as_ref());
            sources.map(|sources| json!(sources)).map_err(|error| error.to_string())
        };
        assert_eq!(after(json!({"SourceName": "web", "SourceNS": "default"}), Value::Null), Ok(json!([peer, shop])));
        let stored = json!({"SourceName": "web", "SourceNS": "shop"});
        let edited = json!({"Namespace": "shop", "Name": "web", "Action": "deny"});
        let new = json!({"SourceName": "web", "SourceNS": "shop", "Action": "deny"});
        assert_eq!(after(stored.clone(), new), Ok(json!([peer, edited, {"Name": "web"}])));
        assert!(after(stored, json!({"Meta": {"a": "b"}})).unwrap_err().contains("Meta"));
    }
}
