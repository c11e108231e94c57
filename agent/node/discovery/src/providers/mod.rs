//! Finds the addresses behind the entries of `retry_join`. Each provider has a file with a function `find`.
//!
//! A provider that fails is logged in Consul's words and does not affect the other entries.

mod aliyun;
mod aws;
mod azure;
mod candidate;
mod context;
mod digitalocean;
mod error;
mod file;
mod gce;
mod http;
mod instance_role;
mod jwt;
mod k8s;
mod linode;
mod mdns;
mod openstack;
mod scaleway;
mod signature;
mod softlayer;
mod srv;
mod tencentcloud;
#[cfg(test)]
mod tests;
mod triton;
mod vsphere;

use std::time::Duration;

use agent_config::{JoinTarget, ProviderEntry};
use agent_runtime::clock;
use futures_util::FutureExt;
use futures_util::future::join_all;
use shared_time::Moment;
use tokio::time::timeout;

pub use self::aws::{AwsLogin, AwsLoginError};
use self::candidate::{Candidate, Found};
use self::context::{Context, Environment};
use self::error::Error;

/// The most addresses that are used of one provider. Further ones are dropped with a warning.
const ADDRESSES_MAX: usize = 4_096;
/// The time limit for one provider to find its addresses, unless its entry has an argument that sets a limit.
const TIME_MAX: Duration = Duration::from_secs(120);
/// The shortest time between two requests to a cloud's API. The first attempts to join follow each other faster than
/// this, and reuse the provider's last answer.
const PAUSE: Duration = Duration::from_secs(5);

/// Resolves the entries of `retry_join` to addresses, and keeps the last answer of each provider.
pub(super) struct Finder {
    entries: Vec<(JoinTarget, Option<Answer>)>,
    environment: Environment,
}

struct Answer {
    at: Moment,
    addresses: Vec<String>,
}

impl Finder {
    pub(super) fn new(targets: Vec<JoinTarget>) -> Self {
        let has_provider = targets.iter().any(|target| matches!(target, JoinTarget::Provider(_)));
        let environment = if has_provider { Environment::of_process() } else { Environment::default() };
        Self { entries: targets.into_iter().map(|target| (target, None)).collect(), environment }
    }

    /// The addresses that the entries stand for now. Asks all providers at the same time.
    pub(super) async fn addresses(&mut self, cluster: &str) -> Vec<String> {
        let environment = &self.environment;
        let lookups = self.entries.iter_mut().map(|(target, answer)| async move {
            match target {
                JoinTarget::Address(address) => vec![address.clone()],
                JoinTarget::Provider(entry) => ask(entry, answer, environment, cluster).await,
            }
        });
        join_all(lookups).await.concat()
    }
}

async fn ask(
    entry: &ProviderEntry,
    last: &mut Option<Answer>,
    environment: &Environment,
    cluster: &str,
) -> Vec<String> {
    let is_remote = !matches!(entry.provider.name, "file" | "mdns");
    if let Some(answer) = last.as_ref().filter(|answer| is_remote && clock::now().since(answer.at) < PAUSE) {
        return answer.addresses.clone();
    }
    let context = Context::new(entry, environment);
    // The future is boxed because it is large, and would otherwise be part of the long-lived task that joins.
    let found = find(entry, &context).boxed().await;
    let addresses = match found {
        Ok(found) => {
            let provider = entry.provider.name;
            let skipped = found.skipped();
            let mut found = found.addresses;
            if found.len() > ADDRESSES_MAX {
                tracing::warn!(target: "agent", cluster, address = %entry, taken = ADDRESSES_MAX, named = found.len(), "too many addresses, the rest is ignored");
                found.truncate(ADDRESSES_MAX);
            }
            let servers = found.join(" ");
            tracing::info!(target: "agent", cluster, provider, found = found.len(), servers = %servers, skipped, "Discovered servers");
            found
        }
        Err(error) => {
            tracing::error!(target: "agent", cluster, address = %entry, error = %context.describe(&error), "Cannot discover address");
            Vec::new()
        }
    };
    *last = Some(Answer { at: clock::now(), addresses: addresses.clone() });
    addresses
}

async fn find(entry: &ProviderEntry, context: &Context<'_>) -> Result<Found, Error> {
    let limit = if entry.provider.name == "vsphere" { context.duration("timeout")? } else { TIME_MAX };
    let candidates = |addresses: Vec<String>| addresses.into_iter().map(|address| Candidate::at([address])).collect();
    let find = async {
        match entry.provider.name {
            "aliyun" => aliyun::find(context).await,
            "aws" => aws::find(context).await,
            "azure" => azure::find(context).await,
            "digitalocean" => digitalocean::find(context).await,
            "file" => file::find(context).await.map(candidates),
            "gce" => gce::find(context).await,
            "k8s" => k8s::find(context).await,
            "linode" => linode::find(context).await,
            "mdns" => mdns::find(context).await,
            "os" => openstack::find(context).await,
            "packet" => Err(Error::PacketClosed),
            "scaleway" => scaleway::find(context).await,
            "softlayer" => softlayer::find(context).await,
            "srv" => srv::find(context).await.map(candidates),
            "tencentcloud" => tencentcloud::find(context).await,
            "triton" => triton::find(context).await,
            "vsphere" => vsphere::find(context).await,
            other => Err(Error::UnknownProvider(other)),
        }
    };
    timeout(limit, find).await.map_err(|_| Error::Timeout(limit))?.map(Found::of)
}
