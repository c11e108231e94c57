//! The RPC methods of the CA other than plain reads, and `auto_encrypt`, which Quorate's clients use too.

use agent_backend::ReadOptions;
use agent_backend::operations::ca::{SignIntermediate, SignLeaf};
use agent_rpc::msgpack::{StructWriter, encode};
use agent_tls::ca::Request;
use serde::Deserialize;
use shared_api::ca::Configuration;

use super::Context;
use crate::incoming::{Answered, Incoming, MethodError};
use crate::reads::ca::encode_roots;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Arguments {
    #[serde(rename = "CSR")]
    request: String,
    config: Option<Configuration>,
    /// The cluster of a Quorate client that asks for its certificate. Empty if it has none yet.
    #[serde(rename = "ClusterID")]
    cluster_id: String,
}

pub(super) async fn configure(_: &Context, mut incoming: Incoming) -> Answered {
    let config = incoming.take_arguments::<Arguments>()?.config.unwrap_or_default();
    agent_ca::configure(&incoming.backend, config).await?;
    Ok(encode(&None::<()>))
}

pub(super) async fn sign(_: &Context, mut incoming: Incoming) -> Answered {
    let Arguments { request, .. } = incoming.take_arguments()?;
    Ok(encode(&incoming.backend.perform(SignLeaf(request)).await?))
}

pub(super) async fn sign_intermediate(_: &Context, mut incoming: Incoming) -> Answered {
    let Arguments { request, .. } = incoming.take_arguments()?;
    Ok(encode(&incoming.backend.perform(SignIntermediate(request)).await?))
}

pub(super) async fn auto_encrypt(context: &Context, mut incoming: Incoming) -> Answered {
    let refusal = || MethodError::rejected("AutoEncrypt.AllowTLS must be enabled in order to use this endpoint");
    let settings = context.certificates.for_clients().ok_or_else(refusal)?;
    let Arguments { request, cluster_id, .. } = incoming.take_arguments()?;
    check_cluster(context, &cluster_id)?;
    let issued =
        incoming.backend.perform(SignLeaf(request.clone())).await.inspect_err(|error| log_refusal(&request, error))?;
    let roots = encode_roots(&agent_ca::roots(&incoming.backend, ReadOptions::default()).await?);
    let out = StructWriter::default().field("IssuedCert", &issued).encoded_field("ConnectCARoots", &roots);
    let out = out.field("ManualCARoots", &settings.manual_roots);
    Ok(out.field("VerifyServerHostname", &settings.verify_server_hostname).finish())
}

/// Refuses the client of another cluster, whose own servers would not accept a certificate of this one.
fn check_cluster(context: &Context, named: &str) -> Result<(), MethodError> {
    let own = context.backend.local_server().and_then(|server| server.store().cluster_id());
    if named.is_empty() || own.is_some_and(|own| own.to_string() == named) {
        return Ok(());
    }
    Err(MethodError::rejected(format!(
        "this server is not in the client's cluster {named:.36}: if the client is to move, join it with `agent join`"
    )))
}

/// Returns the error for an `auto_encrypt` request from another datacenter. Consul never forwards one: the caller has
/// shown no certificate, and could not use another datacenter's with these servers.
pub(super) fn wrong_datacenter(context: &Context, incoming: &Incoming) -> MethodError {
    MethodError::rejected(format!(
        "mismatched datacenter (client_dc='{}' server_dc='{}'): give the client the datacenter of its servers",
        incoming.backend.datacenter(),
        context.datacenter
    ))
}

/// Logs a refused request so that the doctor, which seldom reaches the client itself, can find it.
fn log_refusal(request: &str, error: &agent_backend::Error) {
    let node = Request::parse(request, "").map(|it| format!("{:.128}", it.subject.name)).unwrap_or_default();
    let error = format!("{:.512}", error.to_string());
    tracing::warn!(target: "agent.server.connect", node, error, "refused the certificate request of a client");
}
