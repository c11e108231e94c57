//! Checks that the servers have a quorum now, for `console wait` and a rolling restart.
//!
//! A consistent read shows that the leader has a quorum. Autopilot's health is older than its response, and Consul from
//! 1.9 on repeats the figures of a server that it cannot ask. So a follower counts only with a contact that was
//! measured, and took place, after the check began.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_api::operator::{OperatorHealth, ServerHealth};
use shared_client::{Client, Error};
use shared_i18n::t;
use tokio::time::{Instant, sleep};

use crate::base::settings::REQUEST_TIMEOUT;

/// The time limit of a quorum check. Autopilot measures every two seconds, and the check needs two or three
/// measurements.
const LIMIT: Duration = Duration::from_secs(10);
const PERIOD: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// A quorum must answer, and this many voters in addition.
    Spare(usize),
    /// Every server must answer, and there must be at least one voter more than a quorum.
    All,
}

#[derive(Debug, thiserror::Error)]
pub enum Unconfirmed {
    #[error("{}", t!("the leader does not confirm its quorum: {cause}", cause = .0))]
    Leader(#[from] Error),
    #[error("{}", t!("no new sign of life from {names}", names = .0.join(", ")))]
    Silent(Vec<String>),
    #[error("{}", t!("there are too few voters"))]
    TooFewVoters,
}

/// Returns as soon as there is the wanted evidence, and fails if there is none within [`LIMIT`].
pub fn run(client: &Client, wanted: Wanted) -> BoxFuture<'_, Result<(), Unconfirmed>> {
    async move {
        let began = Instant::now();
        let mut measurements = Measurements::default();
        loop {
            let asked = began.elapsed();
            let attempt = async {
                if wanted != Wanted::Spare(0) {
                    measurements.add(&health(client).await?, asked, wanted)?;
                }
                // A consistent read proves that the leader has a quorum. This list is short, and any token may ask for
                // it.
                client.get("/v1/catalog/service/consul").query("consistent", "").within(REQUEST_TIMEOUT).send().await?;
                Ok(())
            };
            let result = attempt.await;
            if result.is_ok() || began.elapsed() >= LIMIT {
                return result;
            }
            sleep(PERIOD).await;
        }
    }
    .boxed()
}

async fn health(client: &Client) -> Result<OperatorHealth, Error> {
    let answer = client.get("/v1/operator/autopilot/health").within(REQUEST_TIMEOUT).send_any().await?;
    // Consul: 429 means that a server is unhealthy.
    if matches!(answer.status(), 200 | 429) { answer.json().await } else { Err(answer.into_error().await) }
}

/// Autopilot's measurements of the followers under one leader. Times count from the beginning of the quorum check.
#[derive(Debug, Default)]
struct Measurements {
    leader: Option<String>,
    followers: BTreeMap<String, Contact>,
}

#[derive(Debug)]
struct Contact {
    /// Autopilot's `LastContact` as text. Two real measurements never agree to the nanosecond, so an unchanged text is
    /// a repeated figure.
    text: String,
    /// The start of the last request that returned `text`.
    asked: Duration,
    /// A time after which autopilot has published `text`, if one is known. Autopilot's next measurement is therefore
    /// also later than this time.
    published_after: Option<Duration>,
    is_new: bool,
}

impl Measurements {
    /// Adds autopilot's response to a request that began at `asked`. Succeeds if the wanted servers have now all had a
    /// new contact.
    fn add(&mut self, health: &OperatorHealth, asked: Duration, wanted: Wanted) -> Result<(), Unconfirmed> {
        let leader = health.servers.iter().find(|server| server.leader).map(|server| server.id.clone());
        if self.leader != leader {
            *self = Self { leader, ..Self::default() };
        }
        let silent: Vec<_> = health.servers.iter().filter(|server| !self.answers(server, asked)).collect();
        let voters = health.servers.iter().filter(|server| server.voter).count();
        let present = voters - silent.iter().filter(|server| server.voter).count();
        let quorum = voters / 2 + 1;
        match wanted {
            Wanted::Spare(spare) if present >= quorum.saturating_add(spare) => Ok(()),
            Wanted::All if silent.is_empty() && present > quorum => Ok(()),
            _ if silent.is_empty() => Err(Unconfirmed::TooFewVoters),
            _ => Err(Unconfirmed::Silent(silent.iter().map(|server| server.name.clone()).collect())),
        }
    }

    fn answers(&mut self, server: &ServerHealth, asked: Duration) -> bool {
        let text = &server.last_contact;
        let first = || Contact { text: text.clone(), asked, published_after: None, is_new: false };
        let contact = self.followers.entry(server.id.clone()).or_insert_with(first);
        if contact.text != *text {
            let measured_after = contact.published_after.replace(contact.asked);
            let age = shared_go::duration::parse(text).ok();
            contact.is_new = measured_after.zip(age).is_some_and(|(measured_after, age)| age <= measured_after);
            contact.text.clone_from(text);
        }
        contact.asked = asked;
        server.healthy && (server.leader || contact.is_new)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use shared_client::Settings;
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    /// Simulates one poll a second of a leader and two followers. `contacts` are the successive `LastContact` values of
    /// one follower; the second follower always has a new contact. Returns the position of the first poll at which the
    /// quorum check succeeds.
    fn first_success(contacts: &str) -> Option<usize> {
        let server = |name: &str, last_contact: String| ServerHealth {
            id: name.to_owned(),
            leader: name == "a",
            healthy: true,
            voter: true,
            last_contact,
            ..ServerHealth::default()
        };
        let mut measurements = Measurements::default();
        (1..).zip(contacts.split(' ')).position(|(second, contact)| {
            let servers =
                vec![server("a", "0s".into()), server("b", format!("{second}ms")), server("c", contact.into())];
            let health = OperatorHealth { servers, ..OperatorHealth::default() };
            measurements.add(&health, Duration::from_secs(second), Wanted::Spare(1)).is_ok()
        })
    }

    #[test]
    fn a_follower_counts_only_with_a_contact_after_the_question() {
        assert_eq!(first_success("5ms 6ms 7ms"), Some(2));
        assert_eq!(first_success("5ms 5ms 6ms 6ms 7ms"), Some(4));
        assert_eq!(first_success("5ms 5ms 5ms 5ms 5ms 5ms"), None, "repeated figures");
        assert_eq!(first_success("5ms 6ms 6ms 6ms 6ms 6ms"), None, "measured before the question, published after it");
        assert_eq!(first_success("5ms 6ms -1ns -1ns"), None);
        assert_eq!(first_success("1.1s 2.1s 3.1s 4.1s 5.1s"), None, "a contact from before the question grows older");
    }

    /// Plays a leader that still believes in its lease, and so answers all reads but the consistent ones. Its quorum is
    /// back after it has refused one of those.
    async fn serve_without_quorum(listener: TcpListener, has_quorum: &Cell<bool>) {
        loop {
            let (socket, _) = listener.accept().await.expect("a client");
            let mut lines = BufReader::new(socket).lines();
            let request = lines.next_line().await.expect("read").expect("a request");
            while lines.next_line().await.expect("read").is_some_and(|header| !header.is_empty()) {}
            let is_refused = request.contains("consistent") && !has_quorum.replace(true);
            let (status, body) = if is_refused { (500, "leadership lost") } else { (200, "[]") };
            let response = format!("HTTP/1.1 {status} \r\nConnection: close\r\n\r\n{body}");
            lines.into_inner().write_all(response.as_bytes()).await.expect("written");
        }
    }

    #[tokio::test]
    async fn a_leader_that_answers_without_its_quorum_does_not_pass_the_check() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address").to_string();
        let client = Client::new(&Settings { address, ..Settings::default() }).expect("plain settings");
        let has_quorum = Cell::new(false);
        tokio::select! {
            result = run(&client, Wanted::Spare(0)) => result.expect("the quorum returns"),
            () = serve_without_quorum(listener, &has_quorum) => unreachable!("the leader serves on"),
        }
        assert!(has_quorum.get(), "the check passed before the quorum was back");
    }
}
