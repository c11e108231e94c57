//! Reads what only an open overlay or answer shows.

use console_platform::clock;
use console_ui::cluster::keys::NAMES_MAX;
use console_ui::messages::Msg;
use console_ui::messages::answer::Answer;
use console_ui::messages::field::Field;
use console_ui::messages::lookup::Lookup;
use console_ui::model::kind::ObjectKind;
use shared_client::{Client, Error, Settings};
use shared_cluster::datacenter::Datacenter;
use shared_cluster::mark::Mark;
use shared_text::format;

use crate::base::request_error::{classify, decode_error};
use crate::base::settings::{Contexts, REQUEST_TIMEOUT};
use crate::inquiry;
use crate::reach::datacenters;

/// Performs a lookup, and returns its details. An error becomes a line of the details. `settings` is `None` in a
/// replay, which has no agent.
pub(crate) async fn find(settings: Option<&Settings>, contexts: &Contexts, lookup: Lookup) -> Msg {
    if let Some(settings) = settings
        && let Lookup::Question { question, argument } = &lookup
    {
        let answer = async { inquiry::ask(&Client::new(settings)?, *question, argument, contexts).await };
        let answer = answer
            .await
            .unwrap_or_else(|error| Answer { summary: vec![(Mark::Failed, error.to_string())], ..Answer::default() });
        return Msg::Inquired { at: clock::now(), lookup, answer };
    }
    Msg::LookedUp { details: fields(settings, &lookup).await, lookup }
}

async fn fields(settings: Option<&Settings>, lookup: &Lookup) -> Vec<Field> {
    let Some(settings) = settings else { return Vec::new() };
    match ask(settings, lookup).await {
        Ok(details) => details,
        // Keys and datacenters are only suggestions for the palette, which works without them.
        Err(_) if matches!(lookup, Lookup::Keys | Lookup::Datacenters) => Vec::new(),
        Err(error) => vec![Field::new("?", format!("{} {}", settings.address, classify(&error).text()))],
    }
}

async fn ask(settings: &Settings, lookup: &Lookup) -> Result<Vec<Field>, Error> {
    let client = Client::new(settings)?;
    let get = |path: &str| client.get(path).query("stale", "").within(REQUEST_TIMEOUT);
    Ok(match lookup {
        Lookup::Object { kind, id } => {
            let Some(detail) = ObjectKind::of(*kind).detail_request else { return Ok(Vec::new()) };
            let path = (detail.path)(id);
            let mut request = get(&path);
            if let Some((name, value)) = (detail.query)(id) {
                request = request.query(name, value);
            }
            let body = match request.send().await {
                Err(Error::Status { code: 404, .. }) if detail.may_be_missing => "[]".into(),
                answer => answer?.bytes().await?,
            };
            (detail.decode)(id, &body).map_err(|error| decode_error(&path, &error))?
        }
        Lookup::Json(request) => vec![Field::new("", request.text(get(&request.path).json().await?))],
        Lookup::Keys => {
            let keys: Vec<String> = get("/v1/kv/").query("keys", "").json_if_found().await?.unwrap_or_default();
            keys.into_iter().take(NAMES_MAX).map(|key| Field::new("", key)).collect()
        }
        Lookup::Datacenters => {
            let all = datacenters::read(&client, "", datacenters::REQUEST_LIMIT).await?;
            let row = |it: &Datacenter| Field::new(&format::clean(&it.name), format::clean(&it.summary().1));
            all.iter().map(row).collect()
        }
        Lookup::CheckHistory { .. } | Lookup::Question { .. } => Vec::new(),
    })
}
