//! Reads what a change will affect, before it is confirmed.

use std::sync::Arc;

use console_ui::messages::forecast::{Change, Forecast};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use shared_client::{Client, Settings};

use super::{object, snapshot_restore};
use crate::base::job_error::JobError;
use crate::inquiry::{dependents, service_impact};
use crate::plan::proposal;

pub fn read<'a>(settings: &'a Settings, change: &'a Change) -> BoxFuture<'a, Forecast> {
    try_read(settings, change).unwrap_or_else(|error| Forecast::Failed(error.to_string())).boxed()
}

async fn try_read(settings: &Settings, change: &Change) -> Result<Forecast, JobError> {
    let client = Client::new(settings)?;
    Ok(match change {
        Change::Disrupt(disruptions) => Forecast::Services(service_impact::read(&client, disruptions).await),
        Change::Access(objects) => Forecast::Dependents(dependents::read(&client, objects).await),
        Change::Object(kind, id) => object::forecast(&client, *kind, id).await?,
        Change::RestoreSnapshot(file) => Forecast::Snapshot(Box::new(snapshot_restore::preview(&client, file).await?)),
        Change::Keys(request) => {
            Forecast::Keys(proposal::make(&client, request).await.map(Arc::new).map_err(|error| error.to_string()))
        }
    })
}
