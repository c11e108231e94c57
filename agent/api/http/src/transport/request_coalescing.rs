//! Coalesces identical blocking queries. The first request watches the store; the others receive a copy of its
//! response.
//!
//! Fast-path requests with the same bytes have the same response, including its headers. The first one leads a group
//! and watches; later ones follow without a watch of their own, but with their own timeout. When the leader sees a
//! change, it detaches its followers before the response is rendered: a request that arrives later may need a newer
//! state.
//!
//! The response is written to all followers before any of their tasks wakes up, so that no follow-up request runs in
//! between. If a socket does not accept all bytes at once, its own task writes the rest.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll, Waker};

use agent_backend::SharedWatch;
use parking_lot::{Mutex, MutexGuard};
use tokio::net::TcpStream;

use super::encoded_response::EncodedResponse;

/// How many coalesced requests get the response written to their sockets before the writing task yields.
const BATCH: usize = 64;

/// The groups of identical requests of a listener, by request head.
#[derive(Default)]
pub(super) struct Coalescer(Mutex<Groups>);

type Groups = HashMap<Arc<[u8]>, Followers>;

/// Followers of a group, by address in memory.
type Followers = HashMap<usize, Arc<Waiter>>;

/// A blocking query as the rest of its group sees it.
pub(super) struct Waiter {
    coalescer: Arc<Coalescer>,
    state: Mutex<State>,
    response_bytes: AtomicUsize,
}

struct State {
    role: Role,
    /// The request head. All requests of a group share one allocation.
    key: Arc<[u8]>,
    waker: Option<Waker>,
    /// The waiter's socket. The task that writes another request's response to it takes it out.
    stream: Option<Arc<TcpStream>>,
    /// The followers that were taken out of this request's group when it saw a change, and that will receive its
    /// response.
    detached: Vec<Arc<Waiter>>,
    /// The writing of a response to many followers, in which this waiter's task is asked to help.
    broadcast: Option<Arc<Broadcast>>,
}

enum Role {
    /// Member of no group.
    Independent,
    /// Watches the store for its group.
    Leader,
    /// Waits for the leader's response.
    Follower,
    /// Has received the response of its leader.
    Served(Delivery),
}

/// A response that another request's task has written.
pub(super) struct Delivery {
    pub(super) response: Arc<EncodedResponse>,
    /// Number of bytes that the socket accepted. The rest is still to be written.
    pub(super) written: io::Result<usize>,
}

/// A message to the task of a waiting request.
pub(super) enum Signal {
    JoinBroadcast(Arc<Broadcast>),
    Served(Delivery),
}

/// The next step after a request's own task has produced a response.
pub(super) enum Completion {
    /// Send the response to the request's own client, and to these followers.
    Send(Vec<Arc<Waiter>>),
    /// Discard the response, because that of the group's leader is on its way.
    Discard,
}

/// A blocking query that may be coalesced. It leaves its group when dropped.
pub(super) struct CoalescedRequest(Arc<Waiter>);

impl Coalescer {
    /// Registers a blocking query for coalescing. Without a `stream`, the request's own task writes the group's
    /// response.
    pub(super) fn register(self: &Arc<Self>, head: &[u8], stream: Option<&Arc<TcpStream>>) -> CoalescedRequest {
        let state = Mutex::new(State {
            role: Role::Independent,
            key: head.into(),
            waker: None,
            stream: stream.map(Arc::clone),
            detached: Vec::new(),
            broadcast: None,
        });
        CoalescedRequest(Arc::new(Waiter { coalescer: Arc::clone(self), state, response_bytes: AtomicUsize::new(0) }))
    }

    /// Locks the groups. To avoid deadlocks, take this lock before that of any waiter.
    fn lock_groups(&self) -> MutexGuard<'_, Groups> {
        lock(&self.0)
    }
}

impl CoalescedRequest {
    pub(super) fn shared_watch(&self) -> Arc<dyn SharedWatch> {
        Arc::<Waiter>::clone(&self.0)
    }

    /// Waits for a signal from another request's task.
    pub(super) async fn signal(&self) -> Signal {
        poll_fn(|cx| {
            let mut state = lock(&self.0.state);
            if let Some(broadcast) = state.broadcast.take() {
                return Poll::Ready(Signal::JoinBroadcast(broadcast));
            }
            match std::mem::replace(&mut state.role, Role::Independent) {
                Role::Served(delivery) => return Poll::Ready(Signal::Served(delivery)),
                other => state.role = other,
            }
            state.register_waker(cx);
            Poll::Pending
        })
        .await
    }

    /// Called when the request's own task has produced a response.
    pub(super) fn complete(&self) -> Completion {
        if self.0.leave_group() {
            let followers = std::mem::take(&mut lock(&self.0.state).detached);
            let bytes = self.0.response_bytes.load(Relaxed);
            followers.iter().for_each(|follower| follower.response_bytes.store(bytes, Relaxed));
            Completion::Send(followers)
        } else {
            Completion::Discard
        }
    }
}

impl Drop for CoalescedRequest {
    fn drop(&mut self) {
        self.0.leave_group();
        let detached = {
            let mut state = lock(&self.0.state);
            state.stream = None;
            std::mem::take(&mut state.detached)
        };
        // This request is dropped before it has a response for its former followers, so they continue on their own.
        detached.into_iter().for_each(|waiter| waiter.set_role(Role::Independent));
    }
}

impl SharedWatch for Waiter {
    fn follows_another(self: Arc<Self>) -> bool {
        let mut groups = self.coalescer.lock_groups();
        let mut state = lock(&self.state);
        match state.role {
            Role::Leader => return false,
            Role::Follower | Role::Served(_) => return true,
            Role::Independent => {}
        }
        match groups.entry(Arc::clone(&state.key)) {
            Entry::Vacant(entry) => {
                entry.insert(Followers::new());
                state.role = Role::Leader;
                false
            }
            Entry::Occupied(mut entry) => {
                entry.get_mut().insert(self.id(), Arc::clone(&self));
                state.key = Arc::clone(entry.key());
                state.role = Role::Follower;
                true
            }
        }
    }

    fn poll_released(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut state = lock(&self.state);
        if matches!(state.role, Role::Independent | Role::Leader) {
            return Poll::Ready(());
        }
        state.register_waker(cx);
        Poll::Pending
    }

    fn leave(&self) {
        self.leave_group();
    }

    fn response_bytes(&self) -> &AtomicUsize {
        &self.response_bytes
    }

    fn on_change(&self) {
        let mut groups = self.coalescer.lock_groups();
        let mut state = lock(&self.state);
        match state.role {
            Role::Leader => {
                state.detached = groups.remove(&state.key).unwrap_or_default().into_values().collect();
                state.role = Role::Independent;
            }
            Role::Follower if self.remove_from(&mut groups, &state.key) => state.role = Role::Independent,
            _ => {}
        }
    }
}

impl Waiter {
    fn id(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    /// Returns false if this waiter was not among the group's followers.
    fn remove_from(&self, groups: &mut Groups, key: &[u8]) -> bool {
        groups.get_mut(key).is_some_and(|followers| followers.remove(&self.id()).is_some())
    }

    /// Leaves the group, and makes a follower the new leader if this was the leader. Returns false if the leader
    /// already has a response for this waiter.
    fn leave_group(&self) -> bool {
        let mut groups = self.coalescer.lock_groups();
        let mut state = lock(&self.state);
        match state.role {
            Role::Independent => return true,
            Role::Served(_) => return false,
            Role::Follower if !self.remove_from(&mut groups, &state.key) => return false,
            Role::Follower => {}
            Role::Leader => {
                let followers = groups.get_mut(&state.key);
                let next = followers.and_then(|all| all.keys().next().copied().and_then(|id| all.remove(&id)));
                match next {
                    Some(next) => next.set_role(Role::Leader),
                    None => drop(groups.remove(&state.key)),
                }
            }
        }
        state.role = Role::Independent;
        true
    }

    fn set_role(&self, role: Role) {
        let waker = {
            let mut state = lock(&self.state);
            state.role = role;
            state.waker.take()
        };
        waker.into_iter().for_each(Waker::wake);
    }

    /// Writes as much as the socket accepts without waiting.
    fn write(&self, response: &EncodedResponse) -> io::Result<usize> {
        // The socket is taken out, so that the waiter's task is the only user of its connection once it is served.
        let stream = lock(&self.state).stream.take();
        stream.map_or(Ok(0), |stream| response.write(&stream, 0))
    }
}

impl State {
    fn register_waker(&mut self, cx: &Context<'_>) {
        match &self.waker {
            Some(waker) if waker.will_wake(cx.waker()) => {}
            _ => self.waker = Some(cx.waker().clone()),
        }
    }
}

/// Writes one response to many followers. Several tasks may work on it.
pub(super) struct Broadcast {
    response: Arc<EncodedResponse>,
    count: usize,
    pending: Mutex<Vec<Arc<Waiter>>>,
    written: Mutex<Vec<(io::Result<usize>, Arc<Waiter>)>>,
}

impl Broadcast {
    /// Writes to all `followers`. Tasks of some followers help, up to one for each other worker thread.
    pub(super) async fn run(followers: Vec<Arc<Waiter>>, response: Arc<EncodedResponse>) {
        let threads = tokio::runtime::Handle::current().metrics().num_workers();
        let helpers = (threads - 1).min(followers.len() / BATCH);
        let helpers = followers[..helpers].to_vec();
        let written = Mutex::new(Vec::with_capacity(followers.len()));
        let broadcast = Arc::new(Self { response, count: followers.len(), pending: Mutex::new(followers), written });
        for helper in helpers {
            let waker = {
                let mut state = lock(&helper.state);
                state.broadcast = Some(Arc::clone(&broadcast));
                state.waker.clone()
            };
            waker.into_iter().for_each(Waker::wake);
        }
        broadcast.work().await;
    }

    /// Writes to pending followers until there are none. The task that finishes the last batch wakes all of them.
    pub(super) async fn work(self: &Arc<Self>) {
        loop {
            let batch = {
                let mut pending = lock(&self.pending);
                let at = pending.len().saturating_sub(BATCH);
                pending.split_off(at)
            };
            if batch.is_empty() {
                return;
            }
            let batch = batch.into_iter().map(|waiter| (waiter.write(&self.response), waiter)).collect::<Vec<_>>();
            let served = {
                let mut written = lock(&self.written);
                written.extend(batch);
                if written.len() == self.count { std::mem::take(&mut *written) } else { Vec::new() }
            };
            for (written, waiter) in served {
                waiter.set_role(Role::Served(Delivery { response: Arc::clone(&self.response), written }));
            }
            tokio::task::yield_now().await;
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    use super::*;

    /// A request and the client side of its connection.
    struct TestClient {
        request: CoalescedRequest,
        stream: TcpStream,
    }

    impl TestClient {
        async fn new(coalescer: &Arc<Coalescer>, head: &str) -> Self {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
            let address = listener.local_addr().expect("an address");
            let (client, accepted) = tokio::join!(TcpStream::connect(address), listener.accept());
            let stream = Arc::new(accepted.expect("accepted").0);
            stream.writable().await.expect("room to write");
            Self { request: coalescer.register(head.as_bytes(), Some(&stream)), stream: client.expect("connected") }
        }

        fn follows(&self) -> bool {
            self.request.shared_watch().follows_another()
        }

        fn is_released(&self) -> bool {
            poll_fn(|cx| self.request.shared_watch().poll_released(cx)).now_or_never().is_some()
        }

        async fn read(&mut self, count: usize) -> String {
            let mut bytes = vec![0; count];
            self.stream.read_exact(&mut bytes).await.expect("read");
            String::from_utf8(bytes).expect("text")
        }
    }

    fn followers(request: &CoalescedRequest) -> Vec<Arc<Waiter>> {
        match request.complete() {
            Completion::Send(followers) => followers,
            Completion::Discard => panic!("the leader has a response for it"),
        }
    }

    #[tokio::test]
    async fn first_request_leads_identical_ones() {
        let coalescer = Arc::new(Coalescer::default());
        let first = TestClient::new(&coalescer, "a").await;
        let mut others = Vec::new();
        for _ in 0..3 {
            others.push(TestClient::new(&coalescer, "a").await);
        }
        let different = TestClient::new(&coalescer, "b").await;
        assert!(!first.follows() && others.iter().all(TestClient::follows) && !different.follows());
        assert!(!first.follows() && others[0].follows(), "a second call gives the same result");
        first.request.shared_watch().on_change();
        let late = TestClient::new(&coalescer, "a").await;
        assert!(!late.follows(), "a request after the change leads a new group");
        let detached = followers(&first.request);
        assert_eq!(detached.len(), 3);
        assert!(matches!(others[0].request.complete(), Completion::Discard), "the leader has a response for it");
        Broadcast::run(detached, EncodedResponse::for_test("head", "-body")).await;
        for client in &mut others {
            let Signal::Served(delivery) = client.request.signal().await else { panic!("it was served") };
            assert_eq!((delivery.written.expect("written"), delivery.response.len()), (9, 9));
            assert_eq!(client.read(9).await, "head-body");
        }
        drop((late, different));
        assert!(coalescer.lock_groups().is_empty());
    }

    #[tokio::test]
    async fn follower_becomes_leader_when_the_leader_leaves() {
        let coalescer = Arc::new(Coalescer::default());
        let first = TestClient::new(&coalescer, "a").await;
        let second = TestClient::new(&coalescer, "a").await;
        assert!(!first.follows() && second.follows() && !second.is_released());
        assert!(followers(&first.request).is_empty(), "it timed out");
        assert!(second.is_released() && !second.follows());
        let third = TestClient::new(&coalescer, "a").await;
        assert!(third.follows());
        drop(second);
        assert!(third.is_released() && !third.follows());
        let fourth = TestClient::new(&coalescer, "a").await;
        assert!(fourth.follows());
        third.request.shared_watch().on_change();
        drop(third);
        assert!(fourth.is_released(), "it gets no response from its leader");
        assert!(!fourth.follows());
        drop(fourth);
        assert!(coalescer.lock_groups().is_empty());
    }

    #[tokio::test]
    async fn follower_can_leave_or_see_the_change_itself() {
        let coalescer = Arc::new(Coalescer::default());
        let first = TestClient::new(&coalescer, "a").await;
        let second = TestClient::new(&coalescer, "a").await;
        let third = TestClient::new(&coalescer, "a").await;
        assert!(!first.follows() && second.follows() && third.follows());
        drop(second);
        third.request.shared_watch().on_change();
        assert!(followers(&third.request).is_empty());
        first.request.shared_watch().on_change();
        assert!(followers(&first.request).is_empty());
        assert!(coalescer.lock_groups().is_empty());
    }

    #[tokio::test]
    async fn two_tasks_share_a_broadcast() {
        let coalescer = Arc::new(Coalescer::default());
        let first = TestClient::new(&coalescer, "a").await;
        let mut others = Vec::new();
        for _ in 0..3 * BATCH {
            others.push(TestClient::new(&coalescer, "a").await);
        }
        assert!(!first.follows() && others.iter().all(TestClient::follows));
        first.request.shared_watch().on_change();
        let broadcast = {
            let pending = followers(&first.request);
            Arc::new(Broadcast {
                response: EncodedResponse::for_test("x", ""),
                count: pending.len(),
                pending: Mutex::new(pending),
                written: Mutex::default(),
            })
        };
        tokio::join!(broadcast.work(), broadcast.work());
        for client in &mut others {
            assert!(matches!(client.request.signal().await, Signal::Served(_)));
            assert_eq!(client.read(1).await, "x");
        }
    }
}
