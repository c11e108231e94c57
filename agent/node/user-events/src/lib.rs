//! Consul's user events: finds them among serf's events, applies their filters to this node, and keeps the latest ones
//! for `/v1/event/list`. All of serf's events and queries also go to the event stream.
//!
//! The agent starts the task; the API fires and lists events through [`UserEvents`].

pub mod filter;
pub mod payload;
pub mod remote_exec;

use std::collections::VecDeque;
use std::sync::Arc;

use agent_gossip::{FireError, Gossip, NEW_LEADER, SerfEvent};
use agent_runtime::tasks::Tasks;
use agent_swim::query::ReceivedQuery;
use agent_swim::user_event::{FireEventRefusal, UserEvent};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use shared_events::UserEvent as StreamEvent;
use tokio::sync::{mpsc, watch};

use self::filter::{InvalidFilter, Service};
use self::payload::ConsulEvent;

/// The most events in the list, as in Consul.
const EVENTS_MAX: usize = 256;
/// The event of `consul exec`.
const REMOTE_EXEC: &str = "_rexec";

/// An event whose filters match this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceivedEvent {
    pub ltime: u64,
    pub event: ConsulEvent,
}

/// The latest events, oldest first.
pub type Events = Arc<VecDeque<Arc<ReceivedEvent>>>;

/// Why an event was not fired. Nothing was sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("Cannot provide tag filter without service filter")]
    TagWithoutService,
    #[error("Invalid {which} filter: {0}", which = .0.which)]
    Filter(#[from] InvalidFilter),
    #[error("1 error occurred:\n\t* error broadcasting event to segment \"\": {0}\n\n")]
    Fire(#[from] FireError),
}

impl Error {
    /// Returns the error for a request body above the size that the API reads.
    pub fn too_long() -> Self {
        Self::Fire(FireEventRefusal::TooLong.into())
    }

    pub fn is_too_long(&self) -> bool {
        matches!(self, Self::Fire(FireError::Refused(FireEventRefusal::TooLong | FireEventRefusal::TooLongEncoded)))
    }
}

pub struct Settings {
    pub node_name: String,
    /// Whether this agent is a server, which only affects the names of the loggers.
    pub server: bool,
    /// Returns the services that are registered with this agent.
    pub services: Box<dyn Fn() -> Vec<Service> + Send>,
    /// Receives the events of `consul exec`; with `None` they are ignored.
    pub remote_exec: Option<mpsc::Sender<ConsulEvent>>,
}

/// Handle to the latest events; also fires new ones.
#[derive(Clone)]
pub struct UserEvents {
    pool: Gossip,
    events: watch::Receiver<Events>,
}

impl UserEvents {
    /// Starts the task that handles `serf_events`. `stream` is the queue of the event stream.
    pub fn start(
        settings: Settings,
        pool: Gossip,
        serf_events: mpsc::Receiver<SerfEvent>,
        stream: mpsc::Sender<StreamEvent>,
        tasks: &Tasks,
    ) -> Self {
        let (events_sender, events) = watch::channel(Events::default());
        let token = tasks.token();
        let receiver = EventReceiver { settings, events_sender, stream };
        tasks.spawn("user-events", async move {
            token.run_until_cancelled(receiver.run(serf_events)).await;
        });
        Self { pool, events }
    }

    /// The latest events that match this node.
    pub fn events(&self) -> watch::Receiver<Events> {
        self.events.clone()
    }

    /// Sets the ID and the version of a valid event, and fires it.
    pub async fn fire(&self, event: ConsulEvent) -> Result<ConsulEvent, Error> {
        let event = event.identified();
        self.pool.fire(payload::serf_name(&event.name), event.to_bytes()).await?;
        Ok(event)
    }
}

impl ConsulEvent {
    /// Returns the event with a new random ID and the current version of the encoding, ready to be fired.
    #[must_use]
    pub fn identified(self) -> Self {
        Self { id: uuid::Uuid::new_v4().to_string(), version: payload::VERSION, ..self }
    }
}

/// Validates the filters of an event that is to be fired.
pub fn check_filters(event: &ConsulEvent) -> Result<(), Error> {
    if !event.tag_filter.is_empty() && event.service_filter.is_empty() {
        return Err(Error::TagWithoutService);
    }
    let filters = [("node", &event.node_filter), ("service", &event.service_filter), ("tag", &event.tag_filter)];
    for (which, text) in filters {
        filter::compile(which, text)?;
    }
    Ok(())
}

struct EventReceiver {
    settings: Settings,
    events_sender: watch::Sender<Events>,
    stream: mpsc::Sender<StreamEvent>,
}

impl EventReceiver {
    async fn run(self, mut serf_events: mpsc::Receiver<SerfEvent>) {
        while let Some(event) = serf_events.recv().await {
            match event {
                SerfEvent::User(event) => {
                    metrics::counter!("consul.serf.events", "network" => "lan").increment(1);
                    self.on_user_event(&event);
                }
                SerfEvent::Query(query) => {
                    metrics::counter!("consul.serf.queries", "network" => "lan").increment(1);
                    self.publish(to_query_event(&query));
                }
            }
        }
    }

    fn on_user_event(&self, event: &UserEvent) {
        if event.name.as_ref() == NEW_LEADER && !self.settings.server {
            let payload = String::from_utf8_lossy(&event.payload);
            tracing::info!(target: "agent.client", payload = %payload, "New leader elected");
        }
        let Some(name) = payload::plain_name(&event.name) else { return self.publish(to_serf_event(event)) };
        if self.settings.server {
            tracing::debug!(target: "agent.server", event = %name, "User event")
        } else {
            tracing::debug!(target: "agent.client", event = %name, "User event")
        }
        let Ok(consul_event) = ConsulEvent::read(&event.payload) else {
            tracing::error!(target: "agent", event_name = %name, "Failed to decode event");
            return self.publish(to_serf_event(event));
        };
        let matches = self.matches_node(&consul_event);
        self.publish(to_consul_event(event.ltime, &consul_event, matches));
        if matches {
            self.append(event.ltime, consul_event);
        }
    }

    fn matches_node(&self, event: &ConsulEvent) -> bool {
        let name = &event.name;
        let version = event.version;
        if version > payload::VERSION {
            tracing::warn!(target: "agent", event_name = %name, version, "Event version may have unsupported features");
        }
        match filter::matches_node(event, &self.settings.node_name, &(self.settings.services)()) {
            Ok(matches) => matches,
            Err(InvalidFilter { which, filter, reason }) => {
                tracing::error!(target: "agent", filter = %filter, event_name = %name, error = %reason,
                    "Failed to parse {which} filter for event");
                false
            }
        }
    }

    fn append(&self, ltime: u64, event: ConsulEvent) {
        let event_name = event.name.clone();
        let event_id = event.id.clone();
        if event.name == REMOTE_EXEC {
            return match &self.settings.remote_exec {
                Some(commands) if commands.try_send(event).is_ok() => {}
                Some(_) => tracing::warn!(target: "agent", %event_id, "ignoring remote exec event, too many wait"),
                None => {
                    tracing::info!(target: "agent", %event_name, %event_id, "ignoring remote exec event, disabled.")
                }
            };
        }
        tracing::debug!(target: "agent", event_name = %event_name, event_id = %event_id, "new event");
        self.events_sender.send_modify(|events| {
            let events = Arc::make_mut(events);
            if events.len() == EVENTS_MAX {
                events.pop_front();
            }
            events.push_back(Arc::new(ReceivedEvent { ltime, event }));
        });
    }

    /// Passes an event to the event stream. If the stream's queue is full, the event is dropped and counted.
    fn publish(&self, event: StreamEvent) {
        if self.stream.try_send(event).is_err() && !self.stream.is_closed() {
            metrics::counter!("quorate.events.user_dropped").increment(1);
        }
    }
}

fn to_consul_event(ltime: u64, event: &ConsulEvent, matches: bool) -> StreamEvent {
    let filter = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    StreamEvent::Fired {
        name: event.name.clone(),
        event_id: Some(event.id.clone()),
        payload: STANDARD.encode(&event.payload),
        ltime,
        matches_filters: matches,
        node_filter: filter(&event.node_filter),
        service_filter: filter(&event.service_filter),
        tag_filter: filter(&event.tag_filter),
    }
}

fn to_serf_event(event: &UserEvent) -> StreamEvent {
    StreamEvent::Fired {
        name: event.name.to_string(),
        event_id: None,
        payload: STANDARD.encode(&event.payload),
        ltime: event.ltime,
        matches_filters: true,
        node_filter: None,
        service_filter: None,
        tag_filter: None,
    }
}

fn to_query_event(query: &ReceivedQuery) -> StreamEvent {
    StreamEvent::Asked {
        name: query.name.clone(),
        payload: STANDARD.encode(&query.payload),
        ltime: query.ltime,
        from: query.from.clone(),
    }
}

#[cfg(test)]
mod tests;
