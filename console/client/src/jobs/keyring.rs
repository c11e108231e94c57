//! The steps of a rotation of the gossip key. Each is checked against the keyrings of all members.

use std::sync::{Arc, Mutex, PoisonError};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use console_ui::messages::job::KeyringStep;
use rand::TryRng;
use rand::rngs::SysRng;
use serde_json::json;
use shared_api::operator::KeyringResponse;
use shared_client::Client;
use shared_i18n::t;

use crate::base::job_error::JobError;
use crate::base::secret::Secret;

const PATH: &str = "/v1/operator/keyring";

/// The key of the running rotation.
#[derive(Clone, Debug, Default)]
pub struct NewKey(Arc<Mutex<Option<Secret>>>);

impl NewKey {
    /// The gossip key for this step of a rotation. The first step generates it, and the later ones reuse it.
    fn for_step(&self, step: KeyringStep) -> Result<Secret, JobError> {
        let mut key = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if step == KeyringStep::Install {
            let mut bytes = [0; 32];
            *key = SysRng.try_fill_bytes(&mut bytes).ok().map(|()| Secret::new(&STANDARD.encode(bytes)));
        }
        key.clone().ok_or_else(|| JobError::Refused(t!("this system gives no random numbers for a key").to_owned()))
    }
}

pub(super) async fn run(client: &Client, step: KeyringStep, new_key: &NewKey) -> Result<String, JobError> {
    let key = new_key.for_step(step)?;
    let key = key.reveal();
    let list = || client.get(PATH).json::<Vec<KeyringResponse>>();
    // List the keys first, which fails if gossip is not encrypted or a member does not answer.
    let before = list().await?;
    match step {
        KeyringStep::Install => drop(client.post(PATH).json_body(&json!({ "Key": key })).send().await?),
        KeyringStep::Use => drop(client.put(PATH).json_body(&json!({ "Key": key })).send().await?),
        KeyringStep::RemoveOthers => {
            let others: std::collections::BTreeSet<_> =
                before.iter().flat_map(|pool| pool.keys.keys()).filter(|it| *it != key).collect();
            for other in others {
                client.delete(PATH).json_body(&json!({ "Key": other })).send().await?;
            }
        }
    }
    let pools = list().await?;
    let is_done = |pool: &KeyringResponse| {
        let is_primary = pool.primary_keys.keys().all(|primary| primary == key);
        let is_installed = pool.keys.get(key) == Some(&pool.num_nodes);
        match step {
            KeyringStep::Install => is_installed,
            KeyringStep::Use => is_installed && is_primary,
            KeyringStep::RemoveOthers => is_installed && is_primary && pool.keys.len() == 1,
        }
    };
    if let Some(pool) = pools.iter().find(|pool| !is_done(pool)) {
        let pool = if pool.wan { "WAN" } else { &pool.datacenter };
        return Err(JobError::Refused(t!(
            "not all members of the pool {pool} have applied the change: `keyring -list` shows them",
            pool
        )));
    }
    let count: usize = pools.iter().filter(|pool| !pool.wan).map(|pool| pool.num_nodes).sum();
    Ok(match step {
        KeyringStep::Install => t!("all {count} members have the new key", count),
        KeyringStep::Use => t!("all {count} members encrypt with it", count),
        KeyringStep::RemoveOthers => {
            t!("the new key is the only one; `keyring -list` prints it, for `encrypt` in the configuration").to_owned()
        }
    })
}
