//! Tests of the cache on a server in memory, with an allocator that counts.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::calls::Read;
use agent_backend::calls::health::ServiceHealth;
use agent_backend::testing::{Server, soon};
use agent_backend::{Backend, ETag, Error, LazyAnswer, ReadOptions, Reply};
use agent_runtime::limits::SUBSCRIPTIONS;
use agent_runtime::scope::Scope;
use agent_runtime::weighted_cache::{self, Expiring};
use agent_runtime::{clock, conditions};
use agent_store::command::{NodeFields, Registration, ServiceFields};
use agent_store::query::InstanceHealth;
use bytes::Bytes;
use proptest::prelude::*;
use shared_acl::{Authorizer, DefaultPolicy, Rules};

use crate::feed::source::Source;
use crate::feed::state::{Standing, State};
use crate::readers::{IDLE_TIME_MAX, Readers, Value};
use crate::renderings::RENDERINGS_MAX;
use crate::{AgentCache, Answer, CacheControl, Cached, Encoded, Execution, Instances, Query, Row};

/// Counts the bytes that each thread has allocated and not freed.
struct Counting;

thread_local!(static ALLOCATED: Cell<isize> = const { Cell::new(0) });

#[global_allocator]
static ALLOCATOR: Counting = Counting;

#[expect(unsafe_code, reason = "passes each call on to the system's allocator")]
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATED.set(ALLOCATED.get() + layout.size().cast_signed());
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        ALLOCATED.set(ALLOCATED.get() - layout.size().cast_signed());
        unsafe { System.dealloc(pointer, layout) }
    }
}

/// An agent with a cache.
struct Agent {
    server: Server,
    cache: AgentCache,
}

impl Agent {
    async fn start(budget: usize) -> Self {
        Scope::enter_new();
        Self { server: Server::alone().await, cache: AgentCache::new(budget, false) }
    }

    fn backend(&self, token: u8) -> Backend {
        self.server.backend.with_token(&format!("token-{token}"))
    }

    fn query(&self, service: usize) -> Query {
        self.cache.query(&self.server.backend, &call(service))
    }

    fn counted(&self) -> usize {
        self.query(0).cache.table.lock().weight.all
    }

    fn has_reader(&self, service: usize) -> bool {
        self.query(service).inspect(|entry| !entry.readers.is_empty()) == Some(true)
    }

    async fn register(&self, service: usize, node: u8, size: usize) {
        let node = NodeFields { name: format!("node-{node}"), address: "10.0.0.1".to_owned(), ..Default::default() };
        let name = call(service).service;
        let meta = (size > 0).then(|| ("text".to_owned(), "x".repeat(size))).into_iter().collect();
        let service = ServiceFields { id: name.clone(), name, meta, ..Default::default() };
        let registration = Registration { node, service: Some(service), ..Default::default() };
        self.server.backend.write(registration.into()).await.unwrap();
    }

    async fn cached(&self, service: usize, token: u8) -> Cached<Answer> {
        self.query(service).cached(&self.backend(token), &call(service), ReadOptions::STALE).await.unwrap()
    }

    /// Reads as a token that cannot see every `token`th instance, and token 0 all of them.
    async fn plain(&self, service: usize, token: u8) -> Reply<Answer> {
        let reply = self.server.backend.call(call(service), ReadOptions::STALE).await.unwrap();
        let etag = Some(ETag(reply.index << 8 | u64::from(token)));
        let reply = Reply { etag, ..reply }.map(|all| {
            let visible = all.into_iter().zip(1..).filter(|(_, at)| !usize::is_multiple_of(*at, token.into()));
            LazyAnswer::<ServiceHealth>::Ready { answer: visible.map(|(it, _)| it).collect(), weight: 0 }
        });
        self.query(service).begin_read().complete(reply).await.unwrap()
    }

    /// Renders the rows that a filter selects, which is all of them for filter 0.
    async fn render(&self, service: usize, reply: &Reply<Answer>, filter: u64) {
        let encode = |row: &&Row| Ok(if row.id.is_multiple_of(filter) { Vec::new() } else { row.bytes.to_vec() });
        let rows = reply.answer.rows.iter().map(|row| &**row);
        let render = |last: Option<&Encoded>| last.cloned().unwrap_or_default().next(rows, [b"[", b",", b"]"], encode);
        let query = self.query(service);
        query.rendered_or::<Error>(&filter.to_string(), reply.index, reply.etag, render).await.unwrap();
    }

    /// Renders `text`, followed by the first letter of the last rendering.
    async fn text(&self, variant: &str, (index, etag): (u64, Option<ETag>), text: &str) -> Bytes {
        let render = |last: Option<&Encoded>| {
            let letter = last.map(|last| last.bytes().slice(..1)).unwrap_or_default();
            Ok::<_, Error>([text.as_bytes(), &letter].concat().into())
        };
        self.query(0).rendered_or(variant, index, etag, render).await.unwrap().bytes()
    }
}

fn call(service: usize) -> ServiceHealth {
    ServiceHealth::of(format!("service-{service}"))
}

fn at(index: u64, tag: u64) -> (u64, Option<ETag>) {
    (index, Some(ETag(tag)))
}

fn has_eviction_condition() -> bool {
    conditions::current().iter().any(|it| it.subject == "agent-cache")
}

#[derive(Clone, Debug)]
enum Step {
    Register { nodes: u8, size: usize },
    Plain { token: u8, filter: u64 },
    Cached { token: u8, filter: u64 },
    Dns,
}

fn steps() -> impl Strategy<Value = Vec<(usize, Step)>> {
    let size = prop_oneof![Just(0), 0..300_usize, 0..8_000_usize];
    let step = prop_oneof![
        (1..24_u8, size).prop_map(|(nodes, size)| Step::Register { nodes, size }),
        (0..5_u8, 0..12_u64).prop_map(|(token, filter)| Step::Plain { token, filter }),
        (0..5_u8, 0..12_u64).prop_map(|(token, filter)| Step::Cached { token, filter }),
        Just(Step::Dns),
    ];
    (1..10_usize).prop_flat_map(move |services| prop::collection::vec((0..services, step.clone()), 20..80))
}

/// Performs the steps, and returns the counted bytes and those that the allocator gets back from the cache.
async fn counted_and_allocated(budget: usize, steps: Vec<(usize, Step)>) -> (usize, usize) {
    let agent = Agent::start(budget).await;
    for (service, step) in steps {
        match step {
            Step::Register { nodes, size } => {
                for node in 0..nodes {
                    agent.register(service, node, size).await;
                }
            }
            Step::Plain { token, filter } => agent.render(service, &agent.plain(service, token).await, filter).await,
            Step::Cached { token, filter } => {
                agent.render(service, &agent.cached(service, token).await.reply, filter).await;
            }
            Step::Dns => {
                let reply = agent.plain(service, 0).await;
                let instances: Vec<InstanceHealth> = reply.answer.decode().unwrap();
                let found = Arc::new(Instances { instances, ..Default::default() });
                agent.query(service).keep_instances(reply.etag.unwrap(), &found);
            }
        }
        assert!(agent.counted() <= budget);
    }
    let feeds = agent.query(0).cache.feeds.clone();
    let is_settled = || agent.server.watches.counts().waiting + feeds.available_permits() == SUBSCRIPTIONS.max();
    let settle = async || {
        while !is_settled() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    soon(settle()).await;
    let counted = agent.counted();
    let before = ALLOCATED.get();
    agent.cache.set_budget(0);
    soon(settle()).await;
    let freed = before - ALLOCATED.get();
    assert_eq!(agent.counted(), 0);
    agent.server.end().await;
    (counted, freed.max(0).cast_unsigned())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn the_counted_bytes_follow_the_allocator_and_stay_within_the_budget(
        budget in prop_oneof![100_000..1_000_000_usize, Just(usize::MAX)],
        steps in steps(),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let (counted, allocated) = runtime.block_on(counted_and_allocated(budget, steps));
        prop_assert!(counted.abs_diff(allocated) <= allocated / 4, "{counted} counted, {allocated} allocated");
    }
}

#[tokio::test]
async fn plain_reads_and_renderings_never_evict_a_cached_answer() {
    let agent = Agent::start(200_000).await;
    for service in 0..20 {
        agent.register(service, 0, 50_000).await;
    }
    agent.cached(0, 0).await;
    for service in 1..20 {
        agent.render(service, &agent.plain(service, 0).await, 0).await;
    }
    assert!(agent.has_reader(0) && !has_eviction_condition());
    assert!(agent.query(1).entry.is_none() && agent.query(19).entry.is_some());
    for service in 1..4 {
        agent.cached(service, 0).await;
    }
    assert_eq!([0, 1, 2, 3].map(|service| agent.has_reader(service)), [false, true, true, true]);
    assert!(has_eviction_condition());
}

#[tokio::test]
async fn an_answer_above_the_budget_is_served_and_evicts_no_other() {
    let agent = Agent::start(100_000).await;
    agent.register(0, 0, 0).await;
    agent.register(1, 0, 200_000).await;
    agent.cached(0, 0).await;
    assert!(agent.cached(1, 0).await.reply.answer.weight() > 200_000);
    assert_eq!([0, 1].map(|service| agent.has_reader(service)), [true, false]);
}

#[tokio::test]
async fn a_blocking_query_above_the_budget_waits_at_the_server() {
    let agent = Agent::start(100_000).await;
    agent.register(0, 0, 200_000).await;
    let blocking = ReadOptions { min_index: agent.cached(0, 0).await.reply.index, ..ReadOptions::STALE };
    let change = async {
        while agent.server.watches.counts().waiting == 0 {
            let subscriptions = agent.query(0).inspect(|it| it.readers.is_empty() && it.readers.weight() > 0);
            assert_ne!(subscriptions, Some(true), "a subscription without a reader follows nothing");
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        agent.register(0, 1, 0).await;
    };
    let (query, backend, call) = (agent.query(0), agent.backend(0), call(0));
    let (changed, ()) = soon(async { tokio::join!(query.cached(&backend, &call, blocking), change) }).await;
    assert_eq!(changed.unwrap().reply.answer.rows.len(), 2);
}

#[tokio::test]
async fn made_up_names_keep_to_their_share_and_displace_no_answer_or_rendering() {
    const BUDGET: usize = 400_000;
    // The first size leaves room for more than the share, and the second for less.
    for size in [0, 185_000] {
        let agent = Agent::start(BUDGET).await;
        agent.register(0, 0, 0).await;
        agent.register(1, 0, size).await;
        agent.cached(0, 0).await;
        agent.render(1, &agent.plain(1, 0).await, 0).await;
        let before = agent.counted();
        for service in 2..300 {
            match service % 3 {
                0 => drop(agent.cached(service, 1).await),
                1 => agent.render(service, &agent.plain(service, 0).await, 0).await,
                _ => drop(
                    agent
                        .query(service)
                        .rendered_or::<Error>("", 1, Some(ETag(1)), |_| Ok(b"[]".to_vec().into()))
                        .await,
                ),
            }
        }
        assert!(agent.counted() - before <= BUDGET / 16, "{} after {before}", agent.counted());
        assert_eq!([0, 3, 297].map(|service| agent.has_reader(service)), [true, false, true]);
        assert_eq!(agent.query(1).renderings("0").etags().len(), 1);
        assert!(!has_eviction_condition());
    }
}

#[tokio::test]
async fn names_that_await_a_result_displace_no_rendering_even_if_its_readers_find_nothing() {
    let agent = Agent::start(1_000_000).await;
    agent.cached(0, 0).await;
    agent.text("k", at(1, 0), &"x".repeat(100_000)).await;
    agent.cached(1, 0).await;
    for service in 2..2_000 {
        agent.query(service).change(|entry| entry.readers.admit(&"token".into(), None, |_| false));
    }
    assert_eq!([2, 1_999].map(|service| agent.has_reader(service)), [false, true]);
    assert_eq!(agent.query(0).renderings("k").etags().len(), 1);
}

#[tokio::test]
async fn many_filters_of_a_changing_service_take_little_memory() {
    let agent = Agent::start(usize::MAX).await;
    for filter in 100..200 {
        agent.register(0, 0, 450_000 + filter).await;
        agent.render(0, &agent.plain(0, 0).await, filter as u64).await;
    }
    assert!(agent.counted() < 10 << 20, "{}", agent.counted());
}

#[tokio::test]
async fn a_cached_answer_stays_for_three_days_and_a_plain_one_for_minutes() {
    let agent = Agent::start(usize::MAX).await;
    agent.cached(0, 0).await;
    agent.plain(1, 0).await;
    weighted_cache::expire_all(clock::now() + (IDLE_TIME_MAX - Duration::from_secs(60))).await;
    assert!(agent.has_reader(0) && agent.query(1).entry.is_none());
    weighted_cache::expire_all(clock::now() + (IDLE_TIME_MAX + Duration::from_secs(60))).await;
    assert_eq!(agent.counted(), 0);
}

#[tokio::test]
async fn expiry_takes_the_oldest_entries_in_slices_and_locks_no_other() {
    let agent = Agent::start(usize::MAX).await;
    for service in 0..300 {
        agent.plain(service, 0).await;
    }
    let cache = agent.query(0).cache;
    let last_read = agent.query(0).entry.unwrap();
    let later = clock::now() + Duration::from_secs(3_600);
    {
        let _locked = last_read.lock();
        assert_eq!([cache.expire(clock::now(), 10), cache.expire(later, 10)], [0, 10]);
    }
    assert_eq!([0, 1, 10, 11].map(|service| agent.query(service).entry.is_some()), [true, false, false, true]);
    weighted_cache::expire_all(later).await;
    assert_eq!(agent.counted(), 0);
}

#[tokio::test]
async fn an_entry_that_is_being_read_forgets_its_idle_readers() {
    let agent = Agent::start(usize::MAX).await;
    agent.cached(0, 0).await;
    agent.cached(0, 1).await;
    let query = agent.query(0);
    let later = clock::now() + IDLE_TIME_MAX + Duration::from_secs(60);
    let active = agent.backend(1).secret();
    query.inspect(|entry| entry.readers.by_token.get_mut(&active).unwrap().read_at = later);
    let key = agent_codec::encode(&((ServiceHealth::METHOD, call(0)), agent.server.backend.datacenter()));
    assert!(query.cache.table.lock().find(&key, later).is_some());
    assert_eq!([0, 1].map(|token| query.has_reader(&agent.backend(token).secret())), [false, true]);
}

#[tokio::test]
async fn a_result_outlasts_a_change_of_permissions_that_allows_its_rows_but_only_stands_in() {
    let agent = Agent::start(usize::MAX).await;
    agent.register(0, 0, 0).await;
    agent.register(0, 1, 0).await;
    let service = r#"service "service-0" { policy = "read" }"#;
    let nodes = r#"node_prefix "" { policy = "read" }"#;
    let cases = [
        (format!("{service} {nodes}"), true),
        (format!(r#"{service} {nodes} node "other" {{ policy = "deny" }}"#), true),
        (format!(r#"{service} {nodes} node "node-1" {{ policy = "deny" }}"#), false),
        (nodes.to_owned(), false),
    ];
    agent.cached(0, 0).await;
    for ((rules, is_kept), number) in cases.into_iter().zip(1..) {
        agent.cached(0, number).await;
        let token = agent.backend(number).secret();
        let next = Arc::new(Authorizer::new([&Rules::parse(&rules).unwrap()], DefaultPolicy::Deny));
        let standing = agent.query(0).change(|entry| {
            entry.readers.admit(&token, Some(&next), |answer| call(0).may_show(answer, &next));
            entry.readers.visit(&token, None)
        });
        assert!(matches!(standing, Standing::Unknown(last) if last.is_some() == is_kept), "{rules}");
    }
}

#[tokio::test]
async fn tokens_share_rows_and_tags_and_a_row_goes_after_its_last_answer() {
    let agent = Agent::start(usize::MAX).await;
    for node in 0..3 {
        agent.register(0, node, 0).await;
    }
    let [all, part, same] = [agent.plain(0, 0).await, agent.plain(0, 2).await, agent.plain(0, 4).await];
    assert!(Arc::ptr_eq(&all.answer.rows[2], &part.answer.rows[1]));
    assert_eq!([part.etag, same.etag].map(|etag| etag == all.etag), [false, true]);
    let rows: Vec<_> = all.answer.rows.iter().map(Arc::downgrade).collect();
    drop((all, part, same));
    agent.register(0, 1, 1).await;
    agent.plain(0, 0).await;
    assert_eq!(rows.iter().map(|row| row.upgrade().is_some()).collect::<Vec<_>>(), [true, false, true]);
}

#[tokio::test]
async fn without_a_slot_another_tokens_subscription_confirms_a_result_or_each_read_asks() {
    let agent = Agent::start(usize::MAX).await;
    agent.cached(0, 0).await;
    let _taken = agent.query(0).cache.feeds.clone().try_acquire_many_owned(SUBSCRIPTIONS.max() as u32 - 1).unwrap();
    let is_hit = async |service, token| agent.cached(service, token).await.age.is_some();
    assert_eq!([is_hit(0, 1).await, is_hit(0, 1).await], [false, true]);
    assert_eq!([is_hit(1, 1).await, is_hit(1, 1).await], [false, false]);
    let index = agent.cached(0, 0).await.reply.index;
    agent.register(0, 0, 0).await;
    let blocking = ReadOptions { min_index: index, ..ReadOptions::STALE };
    for token in [1, 0] {
        let changed = soon(agent.query(0).cached(&agent.backend(token), &call(0), blocking)).await.unwrap();
        assert_eq!(changed.reply.answer.rows.len(), 1);
    }
    let blocking = ReadOptions { min_index: agent.cached(0, 0).await.reply.index, ..blocking };
    agent.register(0, 1, 0).await;
    let latest = soon(agent.query(0).cached(&agent.backend(0), &call(0), blocking)).await.unwrap();
    assert_eq!(agent.cached(0, 1).await.reply.index, latest.reply.index);
}

#[tokio::test]
async fn a_confirmed_result_has_the_leader_contact_of_the_subscription() {
    let agent = Agent::start(usize::MAX).await;
    let mut seen = agent.cached(0, 0).await;
    let _taken = agent.query(0).cache.feeds.clone().try_acquire_many_owned(SUBSCRIPTIONS.max() as u32 - 1).unwrap();
    agent.cached(0, 1).await;
    seen.reply.last_contact_ms = 60_000;
    let token = agent.backend(0).secret();
    agent.query(0).change(|entry| entry.readers.publish(&token, State::Current(seen, Default::default())));
    assert_eq!(agent.cached(0, 1).await.reply.last_contact_ms, 60_000);
}

#[tokio::test]
async fn an_unrestricted_read_leaves_no_result_for_narrower_permissions() {
    let agent = Agent::start(usize::MAX).await;
    let backend = agent.backend(0);
    let (token, name) = (backend.secret(), ("web", ""));
    let query = || agent.cache.query_of(&backend, &("PreparedQuery.Execute", name));
    let other_permissions = Arc::new(Authorizer::unrestricted());
    query().change(|entry| entry.readers.admit(&token, Some(&other_permissions), |_| true));
    let control = CacheControl { max_age: Duration::MAX, stale_if_error: Duration::MAX };
    agent.cache.execution(&backend, name, control, Box::pin(async { Ok(Execution::NotFound) })).await.unwrap();
    assert_eq!(query().inspect(|entry| entry.readers.by_token[&token].last.is_some()), Some(false));
}

#[test]
fn a_result_is_only_for_its_token_and_permissions() {
    let [before, after] = [(); 2].map(|()| Arc::new(Authorizer::unrestricted()));
    let mut readers = Readers::default();
    let has_result = |readers: &mut Readers, token| matches!(readers.visit(token, None), Standing::Unknown(Some(_)));
    readers.admit(&"one".into(), Some(&before), |_| true);
    readers.admit(&"two".into(), Some(&before), |_| true);
    readers.put("one", Some(Value::Datacenters([].into())), clock::now());
    assert_eq!([has_result(&mut readers, "one"), has_result(&mut readers, "two")], [true, false]);
    assert_eq!([&before, &after].map(|now| readers.by_token["one"].has_permissions(Some(now))), [true, false]);
    readers.admit(&"one".into(), Some(&after), |_| true);
    assert!(!has_result(&mut readers, "one"));
}

#[tokio::test]
async fn a_reply_is_rendered_once_for_each_tag_and_sees_the_last_one() {
    let agent = Agent::start(usize::MAX).await;
    let [older, newer, for_other_token] = [at(5, 1), at(6, 2), at(6, 3)];
    assert_eq!(tokio::join!(agent.text("k", older, "a"), agent.text("k", older, "b")), ("a".into(), "a".into()));
    assert_eq!(agent.text("k", newer, "c").await, "ca");
    assert_eq!(agent.text("k", for_other_token, "d").await, "dc");
    assert_eq!(agent.text("k", older, "e").await, "ed", "a newer state has dropped the older rendering");
    assert_eq!(agent.text("k", newer, "f").await, "ca");
    assert_eq!(agent.text("other", newer, "g").await, "g");
    let failed = agent.query(0).rendered_or("none", 6, newer.1, |_| Err(Error::NoLeader)).await;
    assert!(matches!(failed, Err(Error::NoLeader)));
    assert_eq!(agent.text("none", newer, "h").await, "h");
    assert_eq!([agent.text("k", (1, None), "i").await, agent.text("k", (1, None), "j").await], ["i", "j"]);
}

#[tokio::test]
async fn a_known_rendering_answers_a_conditional_read_after_its_eviction() {
    let agent = Agent::start(usize::MAX).await;
    agent.text("k", at(1, 0), "a").await;
    let known = agent.query(0).renderings("k");
    for tag in 1..=RENDERINGS_MAX {
        agent.text("k", at(1, tag as u64), "b").await;
    }
    let kept = agent.query(0).renderings("k").etags();
    assert_eq!((kept.len(), kept.contains(&ETag(0))), (RENDERINGS_MAX, false));
    let not_modified =
        Reply { etag: Some(ETag(0)), ..Reply::without_index(LazyAnswer::<ServiceHealth>::Encoded(Bytes::new())) };
    let body = agent.query(0).render("k", &known, not_modified, |_, _| Err(Error::NoLeader)).await;
    assert_eq!(body.unwrap().bytes(), "a");
}

#[tokio::test]
async fn a_request_that_gets_no_permit_is_refused_and_cached_replies_need_none() {
    let agent = Agent::start(usize::MAX).await;
    agent.text("k", at(1, 1), "a").await;
    let query = agent.query(0);
    let _taken = query.cache.renderings.take(usize::MAX).await;
    assert_eq!(agent.text("k", at(1, 1), "b").await, "a");
    agent.server.end().await;
    tokio::time::pause();
    let refused = query.rendered_or("k", 2, Some(ETag(2)), |_| Ok::<_, Error>(Encoded::default())).await;
    assert!(refused.is_err_and(|error| error.is_throttled_by_one()));
}
