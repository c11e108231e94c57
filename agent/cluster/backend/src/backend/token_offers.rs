//! Lets an operator's token fetch the certificate of an `auto_encrypt` client whose own token is refused.
//!
//! Such a client cannot resolve tokens, not even that of the request that sets its agent token. An offer authorizes
//! nothing: the servers decide whether the token gets the certificate, and the request is then authorized as any other.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::backend::Backend;

const OFFERS_MAX: usize = 16;
const WAIT_MAX: Duration = Duration::from_secs(20);

/// A token that is offered for one request of the client's `auto_encrypt` certificate. The caller that has offered it
/// waits until this value is dropped.
pub struct TokenOffer {
    pub secret: Arc<str>,
    _done: oneshot::Sender<()>,
}

impl Backend {
    /// Returns a receiver of the tokens that callers offer for requesting the `auto_encrypt` certificate. Offers are
    /// accepted until the receiver is dropped.
    pub fn accept_token_offers(&self) -> mpsc::Receiver<TokenOffer> {
        let (tx, rx) = mpsc::channel(OFFERS_MAX);
        *self.shared.token_offers.lock() = Some(tx);
        rx
    }

    /// Offers `secret` for a request of the `auto_encrypt` certificate and waits for the attempt, if this client cannot
    /// resolve the token of this backend without a certificate.
    pub async fn offer_token(&self, secret: &str) {
        let offers = self.shared.token_offers.lock().clone();
        let Some(offers) = offers.filter(|offers| !offers.is_closed()) else { return };
        if secret.is_empty() || self.authorizer_without_hold().await.is_ok() || self.servers().count() == 0 {
            return;
        }
        let (done, tried) = oneshot::channel();
        if offers.try_send(TokenOffer { secret: secret.into(), _done: done }).is_err() {
            metrics::counter!("quorate.tls.auto_encrypt_failed").increment(1);
        }
        let _ = timeout(WAIT_MAX, tried).await;
    }

    /// Ends the backoff after calls that have failed for lack of a certificate.
    pub fn reset_backoff(&self) {
        self.servers().connections().reset_backoff();
        self.access().reset_backoff();
    }
}
