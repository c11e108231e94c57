//! Reads of sessions.

use std::sync::Arc;

use agent_backend::calls::session::{NodeSessions, SessionGet, SessionList};
use agent_backend::id;
use agent_store::query::Session;
use serde::Deserialize;
use shared_api::session as api;

use crate::Context;
use crate::incoming::{Answered, Incoming, Meta, MethodError};

pub(crate) async fn session_get(_: &Context, mut incoming: Incoming) -> Answered {
    let call = named_session(&mut incoming)?;
    let (meta, session) = incoming.read(call).await?;
    Ok(encode_sessions(meta, session.as_slice()))
}

pub(crate) async fn session_list(_: &Context, incoming: Incoming) -> Answered {
    let (meta, sessions) = incoming.read(SessionList).await?;
    Ok(encode_sessions(meta, &sessions))
}

pub(crate) async fn node_sessions(_: &Context, mut incoming: Incoming) -> Answered {
    let call: NodeSessions = incoming.take_arguments()?;
    let (meta, sessions) = incoming.read(call).await?;
    Ok(encode_sessions(meta, &sessions))
}

/// Decodes the session ID from the arguments of a Consul client's call.
pub(crate) fn named_session(incoming: &mut Incoming) -> Result<SessionGet, MethodError> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Args {
        #[serde(rename = "SessionID")]
        id: String,
    }
    Ok(SessionGet { id: id::session(&incoming.take_arguments::<Args>()?.id) })
}

fn encode_sessions(meta: Meta, sessions: &[Arc<Session>]) -> Vec<u8> {
    meta.with("Sessions", &sessions.iter().map(|session| api::Session::from(&**session)).collect::<Vec<_>>())
}
