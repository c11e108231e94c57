//! Reads of the CA.

use agent_backend::Reply;
use agent_rpc::msgpack::encode;
use shared_api::ca::Roots;

use crate::Context;
use crate::incoming::{Answered, Incoming, Meta};

pub(crate) async fn root_list(_: &Context, incoming: Incoming) -> Answered {
    Ok(encode_roots(&agent_ca::roots(&incoming.backend, incoming.args.options()).await?))
}

pub(crate) async fn configuration_read(_: &Context, incoming: Incoming) -> Answered {
    Ok(encode(&agent_ca::configuration(&incoming.backend, incoming.args.without_blocking()).await?))
}

/// Consul's `IndexedCARoots`.
pub(crate) fn encode_roots(reply: &Reply<Roots>) -> Vec<u8> {
    let Roots { active_root_id, trust_domain, roots } = &reply.answer;
    let out = Meta::new(reply).write().field("ActiveRootID", active_root_id).field("TrustDomain", trust_domain);
    out.field("Roots", roots).finish()
}
