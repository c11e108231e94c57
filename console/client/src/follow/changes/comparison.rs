//! Derives changes from Consul's lists: reads one after the other, and compares each with its last state.
//!
//! Blocking queries are not used, because each would hold a connection and repeat its whole list after every write.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use console_platform::clock;
use console_ui::messages::KindId;
use console_ui::messages::changes::{Origin, Report, Subject};
use serde_json::Value;
use shared_api::changes::{Action, Change, Kind, RecentChanges, WINDOW_US};
use shared_api::query::FILTERED_BY_ACLS;
use shared_api::session::Session;
use shared_client::{Answer, Error};
use shared_time::WallTime;
use tokio::time::Instant;

use super::inventory::{self, Decode, Inventory};
use super::locks::Locks;
use crate::follow::agent_session::AgentSession;

const LIST_TIMEOUT: Duration = Duration::from_secs(20);
/// The pause after a read, as a multiple of its duration.
const PAUSE_FACTOR: u32 = 20;
/// The pause after the agent has refused a read. It is long because the agent logs each refusal as an error.
const REFUSAL_PAUSE: Duration = Duration::from_secs(300);
/// The most keys whose indexes are read. Consul returns the indexes of keys only together with their values, which is
/// too expensive for a larger store.
const KEYS_MAX: usize = 20_000;
/// The most policies whose rules are read in one round. Consul lists policies without them.
const POLICY_READS_MAX: usize = 100;

type Query = &'static [(&'static str, &'static str)];

struct List {
    subject: Subject,
    path: &'static str,
    query: Query,
    /// A cheap query that returns the same index as the list with a short body, to find out whether the list has
    /// changed.
    probe: Option<Query>,
    decode: Decode,
    /// The index of the last response, or 0 before the first one.
    index: u64,
    /// When the list is read next; `None` if it is not read again on this connection.
    due: Option<Instant>,
    has_failed: bool,
    is_filtered: bool,
    known: Option<Inventory>,
}

pub(super) struct Comparison {
    since: WallTime,
    lists: [List; 4],
    key_names: List,
    key_versions: List,
    /// Each index of the key store with the time at which it was first seen, oldest first. These times date the updates
    /// of keys that are read later.
    key_times: VecDeque<(u64, WallTime)>,
    /// The last read of the locks, and the time of the first.
    locks: Option<Locks>,
    locks_since: Option<WallTime>,
}

impl Comparison {
    pub(super) fn new() -> Self {
        let nodes = List::new(Subject::Registrations, "/v1/internal/ui/nodes", inventory::nodes);
        let keys = |subject, query, decode| List { query, ..List::new(subject, "/v1/kv/", decode) };
        Self {
            since: clock::now(),
            lists: [
                List { probe: Some(&[("filter", r#"Node == """#)]), ..nodes },
                List::new(Subject::Policies, "/v1/acl/policies", |body| inventory::acl(Kind::Policy, body)),
                List::new(Subject::Roles, "/v1/acl/roles", |body| inventory::acl(Kind::Role, body)),
                List::new(Subject::Tokens, "/v1/acl/tokens", |body| inventory::acl(Kind::Token, body)),
            ],
            key_names: List {
                probe: Some(&[("keys", ""), ("separator", "/")]),
                ..keys(Subject::KeyNames, &[("keys", "")], inventory::key_names)
            },
            key_versions: keys(Subject::KeyUpdates, &[("recurse", "")], inventory::key_versions),
            key_times: VecDeque::new(),
            locks: None,
            locks_since: None,
        }
    }

    /// Reads the lists that are due. The values of keys are transferred only while the changes are shown.
    pub(super) async fn next(&mut self, session: &AgentSession, is_shown: bool) -> Report {
        let mut changes = Vec::new();
        for list in &mut self.lists {
            let mut current = list.read(session).await;
            // The first report does not wait for the rules, since a verb needs no other.
            if list.subject == Subject::Policies && list.known.is_some() && !list.has_failed {
                list.read_rules(session, current.as_mut()).await;
            }
            changes.extend(current.map(|current| list.replace(current)).unwrap_or_default());
        }
        changes.extend(self.created_and_deleted_keys(session).await);
        if is_shown {
            changes.extend(self.updated_keys(session).await);
        }
        let lists = || self.lists.iter().chain([&self.key_names, &self.key_versions]);
        let unobserved = lists().filter(|list| list.has_failed).map(|list| list.subject).collect();
        let filtered = lists().any(|list| list.is_filtered);
        let recent = RecentChanges {
            since: self.since,
            locks_since: self.locks_since,
            filtered,
            changes,
            ..RecentChanges::default()
        };
        Report { origin: Origin::Comparison { unobserved }, recent }
    }

    async fn created_and_deleted_keys(&mut self, session: &AgentSession) -> Vec<Change> {
        let Some(mut names) = self.key_names.read(session).await else { return Vec::new() };
        let List { index, known, .. } = &self.key_names;
        names.inherit_versions(known.as_ref(), *index);
        if known.is_none() {
            self.key_versions.index = *index;
        }
        let now = clock::now();
        self.key_times.push_back((*index, now));
        // Keep one entry from before the last hour, so that older updates can be recognised as too old to show.
        while self.key_times.get(1).is_some_and(|(_, time)| now.micros() - time.micros() > WINDOW_US) {
            self.key_times.pop_front();
        }
        self.key_names.replace(names)
    }

    async fn updated_keys(&mut self, session: &AgentSession) -> Vec<Change> {
        let Some(known) = &mut self.key_names.known else { return Vec::new() };
        let is_too_large = known.len() > KEYS_MAX;
        self.key_versions.has_failed |= is_too_large;
        // The first handover is found only against a read from before it.
        if self.locks.is_none() && session.interest().borrow().lists.contains(&KindId::Locks) {
            self.key_versions.index = 0;
        }
        if is_too_large || self.key_versions.index >= self.key_names.index {
            return Vec::new();
        }
        let Some(mut versions) = self.key_versions.read(session).await else { return Vec::new() };
        let holdings = versions.take_holdings();
        let sessions = if holdings.is_empty() { Vec::new() } else { sessions(session).await };
        let locks = Locks::new(clock::now(), holdings, sessions);
        let time = |index| self.key_times.iter().find(|(seen, _)| *seen >= index).map_or_else(clock::now, |it| it.1);
        let earlier = self.locks.as_ref();
        let mut changes = earlier.map(|it| it.changes(&locks, self.key_versions.index, time)).unwrap_or_default();
        self.locks = Some(locks);
        self.locks_since.get_or_insert_with(clock::now);
        let locked: HashSet<_> = changes.iter().map(|change| Arc::clone(&change.object)).collect();
        let raised = known.raise_versions(versions).into_iter().filter(|(key, _)| !locked.contains(key));
        changes.extend(raised.map(|(key, index)| Change::new(key, Action::Written, index, time(index))));
        changes
    }
}

/// The sessions, which name the holders of locks. After a failure, those are unknown.
async fn sessions(session: &AgentSession) -> Vec<Session> {
    let _permit = session.shared_connection().await;
    let request = session.get("/v1/session/list").query("stale", "").within(LIST_TIMEOUT);
    request.json::<Option<Vec<Session>>>().await.ok().flatten().unwrap_or_default()
}

impl List {
    fn new(subject: Subject, path: &'static str, decode: Decode) -> Self {
        let due = Some(Instant::now());
        Self {
            subject,
            path,
            query: &[],
            probe: None,
            decode,
            index: 0,
            due,
            has_failed: false,
            is_filtered: false,
            known: None,
        }
    }

    /// Stores the current state of the list, and returns its differences to the previous one. Of the first state, these
    /// are the objects that it dates within the last hour.
    fn replace(&mut self, current: Inventory) -> Vec<Change> {
        let now = clock::now();
        let change = |object, action, time| Change::new(object, action, self.index, time);
        let changes = match &self.known {
            Some(known) => {
                let described = |(object, action)| {
                    let difference = known.difference(&current, &object).map(Arc::new);
                    Change { difference, ..change(object, action, now) }
                };
                known.differences(&current).into_iter().map(described).collect()
            }
            None => {
                let created = current.created_after(WallTime::from_micros(now.micros() - WINDOW_US));
                created.into_iter().map(|(object, time)| change(object, Action::Created, time)).collect()
            }
        };
        self.known = Some(current);
        changes
    }

    /// Reads the policies whose rules are unknown, for the `current` list, or else for the known one. After a failure,
    /// the rest waits for the next round.
    async fn read_rules(&mut self, session: &AgentSession, mut current: Option<&mut Inventory>) {
        if let Some((current, known)) = current.as_deref_mut().zip(self.known.as_ref()) {
            current.inherit_definitions(known);
        }
        let Some(policies) = current.or(self.known.as_mut()) else { return };
        for policy in policies.undefined().iter().take(POLICY_READS_MAX) {
            let _permit = session.shared_connection().await;
            let request = session.get(&format!("/v1/acl/policy/{}", policy.id)).query("stale", "").within(LIST_TIMEOUT);
            let Ok(definition) = request.json::<Value>().await else { return };
            policies.define(policy, &definition);
        }
    }

    /// Returns the list if it is due and has a higher index.
    async fn read(&mut self, session: &AgentSession) -> Option<Inventory> {
        self.due.filter(|due| *due <= Instant::now())?;
        let _permit = session.shared_connection().await;
        let begun = Instant::now();
        let result = self.fetch(session).await;
        // Consul: 401 means that ACLs are off, which is no failure of the list.
        self.has_failed = !matches!(result, Ok(_) | Err(Error::Status { code: 401, .. }));
        self.due = match result {
            Err(Error::Status { code: 401 | 404, .. } | Error::Decode { .. }) => None,
            Err(Error::Status { code: 403, .. }) => Some(begun + REFUSAL_PAUSE),
            _ => Some(begun + begun.elapsed() * PAUSE_FACTOR),
        };
        result.ok()?
    }

    async fn fetch(&mut self, session: &AgentSession) -> Result<Option<Inventory>, Error> {
        if self.index > 0
            && let Some(probe) = self.probe
        {
            let answer = self.send(session, probe).await?;
            let index = answer.index();
            // The connection is kept only if the body is read.
            answer.bytes().await?;
            if index <= Some(self.index) {
                return Ok(None);
            }
        }
        let answer = self.send(session, self.query).await?;
        let index = answer.index().unwrap_or(0);
        self.is_filtered = answer.header(FILTERED_BY_ACLS) == Some("true");
        // Ignore the response of a server that is behind, because it would seem to undo the latest changes.
        if index <= self.index {
            return Ok(None);
        }
        let decode = self.decode;
        let current = match answer.status() {
            404 => Inventory::default(),
            _ => answer.large_json_by(|mut body| decode(&mut body), decode).await?,
        };
        self.index = index;
        Ok(Some(current))
    }

    async fn send(&self, session: &AgentSession, query: Query) -> Result<Answer, Error> {
        let request = session.get(self.path).query("stale", "").within(LIST_TIMEOUT);
        let answer = query.iter().fold(request, |request, (name, value)| request.query(name, value)).send_any().await?;
        // Consul: a store without keys answers 404, with an index.
        let is_empty = answer.status() == 404 && answer.index().is_some();
        if answer.status() == 200 || is_empty { Ok(answer) } else { Err(answer.into_error().await) }
    }
}
