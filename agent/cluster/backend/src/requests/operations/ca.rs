//! Operations of the built-in CA. `agent-ca` executes them.

use agent_rpc::msgpack::decode;
use agent_store::Store;
use shared_acl::{Access, Authorizer, Denial, Scope};
use shared_api::ca::{Configuration, IssuedCert};

use super::sent_as;
use crate::requests::consul::{Server, unsupported};
use crate::requests::operations::{Attempted, Encoding, Operation};
use crate::requests::wire::{CaRequest, Request};
use crate::requests::{AttemptError, RequestKind};

/// Consul's error while Connect is disabled. Consul's clients recognise it by this text.
const DISABLED: &str = "Connect must be enabled in order to use this endpoint";

/// Creates the CA unless it exists. Anybody may ask, as anybody may read its roots.
pub struct CreateCa;

impl Operation for CreateCa {
    type Reply = ();
    const ENCODING: Option<Encoding<Self>> = sent_as(|_| Request::Ca(CaRequest::Create));
    const IS_PUBLIC: bool = true;

    fn kind(&self) -> RequestKind {
        RequestKind::Write
    }

    fn without_handler() -> Attempted<Self> {
        Err(AttemptError::refused(DISABLED))
    }

    async fn ask_consul(&self, _: &Server<'_>) -> Attempted<Self> {
        Err(AttemptError::Permanent(unsupported("the creation of a CA")))
    }
}

/// Changes the configuration, and rotates the root if it names another one.
pub struct ConfigureCa(pub Configuration);

impl Operation for ConfigureCa {
    type Reply = ();
    const ENCODING: Option<Encoding<Self>> = sent_as(|it| Request::Ca(CaRequest::Configure(it.0.clone().into())));

    fn kind(&self) -> RequestKind {
        RequestKind::Write
    }

    fn authorize(&self, _: &Store, token: &Authorizer) -> Result<(), Denial> {
        token.require_scope(Scope::Operator, Access::Write)
    }

    fn without_handler() -> Attempted<Self> {
        Err(AttemptError::refused(DISABLED))
    }

    async fn ask_consul(&self, server: &Server<'_>) -> Attempted<Self> {
        server.ask("ConnectCA.ConfigurationSet", server.caller.arguments().field("Config", &self.0), |_| Ok(())).await
    }
}

/// Signs the certificate signing request of a service or agent, in PEM.
pub struct SignLeaf(pub String);

impl Operation for SignLeaf {
    type Reply = IssuedCert;
    const ENCODING: Option<Encoding<Self>> = sent_as(|it| Request::Ca(CaRequest::Sign(it.0.clone())));

    fn kind(&self) -> RequestKind {
        RequestKind::Write
    }

    fn authorize(&self, _: &Store, _: &Authorizer) -> Result<(), Denial> {
        // The handler requires write access to the service or node, once it has parsed its name.
        Ok(())
    }

    fn without_handler() -> Attempted<Self> {
        Err(AttemptError::refused(DISABLED))
    }

    async fn ask_consul(&self, server: &Server<'_>) -> Attempted<Self> {
        server.ask("ConnectCA.Sign", server.caller.arguments().field("CSR", &self.0), |body| Ok(decode(body)?)).await
    }
}

/// Signs the request of a secondary datacenter's CA. Request and certificate are in PEM.
pub struct SignIntermediate(pub String);

impl Operation for SignIntermediate {
    type Reply = String;
    const ENCODING: Option<Encoding<Self>> = sent_as(|it| Request::Ca(CaRequest::SignIntermediate(it.0.clone())));

    fn kind(&self) -> RequestKind {
        RequestKind::Write
    }

    fn authorize(&self, _: &Store, token: &Authorizer) -> Result<(), Denial> {
        token.require_scope(Scope::Operator, Access::Write)
    }

    fn without_handler() -> Attempted<Self> {
        Err(AttemptError::refused(DISABLED))
    }

    async fn ask_consul(&self, _: &Server<'_>) -> Attempted<Self> {
        Err(AttemptError::Permanent(unsupported("an intermediate certificate")))
    }
}
