//! Forwards calls of Consul's RPC whose arguments and replies stay encoded.

use agent_rpc::msgpack::{StructWriter, decode, field, with_field};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use crate::acl::resolver::ANONYMOUS_SECRET;
use crate::backend::Backend;
use crate::requests::consul::Caller;
use crate::requests::operations::forwarded::{Forwarded, no_map};
use crate::requests::{Error, ReadOptions, RequestKind};

impl Backend {
    /// Forwards a call of Consul's RPC without decoding it, with the token and to the datacenter of this backend.
    /// Returns the reply. `options` repeats the read options that are encoded in `arguments`.
    pub fn forward<'a>(
        &'a self,
        method: &'a str,
        kind: RequestKind,
        mut arguments: Vec<u8>,
        options: ReadOptions,
    ) -> BoxFuture<'a, Result<Bytes, Error>> {
        Box::pin(async move {
            // Clients read a token by its secret, which is then in `TokenID`. The secret of a local token must not
            // leave its datacenter, so the anonymous one replaces it.
            let token_id = field(&arguments, "TokenID").and_then(|id| decode::<String>(id).ok());
            if token_id.is_some_and(|id| self.router.is_local_token(&id)) {
                arguments = with_field(&arguments, "TokenID", ANONYMOUS_SECRET).ok_or_else(|| no_map(method))?;
            }
            let wait = (options.min_index > 0).then(|| self.router.options.wait(options.wait));
            self.perform(Forwarded { method: method.to_owned(), kind, arguments, wait }).await
        })
    }

    /// Calls a method that may be repeated. `fields` adds its own arguments.
    pub(crate) async fn ask(
        &self,
        method: &str,
        options: ReadOptions,
        fields: impl FnOnce(StructWriter) -> StructWriter,
    ) -> Result<Bytes, Error> {
        let arguments = fields(Caller { datacenter: "", token: "" }.read_arguments(options)).finish();
        self.forward(method, RequestKind::Read(options.consistency), arguments, options).await
    }

    /// Calls a method that must not be repeated.
    pub(crate) async fn ask_once(&self, method: &str, arguments: StructWriter) -> Result<Bytes, Error> {
        self.forward(method, RequestKind::Write, arguments.finish(), ReadOptions::default()).await
    }

    /// Fires an event in the datacenter of this backend. `payload` is as gossip carries it.
    pub async fn fire_event(&self, name: &str, payload: Bytes) -> Result<(), Error> {
        let arguments =
            StructWriter::default().field("AllowStale", &true).field("Name", name).field("Payload", &payload);
        self.ask_once("Internal.EventFire", arguments).await.map(drop)
    }

    /// Whether the next request goes by Consul's RPC. A client that is still joining first waits until it knows a
    /// server.
    pub async fn asks_consul(&self) -> bool {
        if self.local_server().is_some() || self.is_remote() {
            return self.is_remote();
        }
        self.servers().first_known().boxed().await;
        self.servers().asks_consul()
    }
}
