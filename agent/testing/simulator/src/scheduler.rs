//! Runs one thread at a time, and advances the clock when all are blocked.
//!
//! When a thread blocks, the seed chooses its successor among the runnable threads. Only `chaos` preempts one.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use rand::seq::IteratorRandom;

use crate::descriptors::ObjectId;
use crate::host::Host;
use crate::kernel::{self, Kernel};
use crate::libc_calls::threads::{open_gate, pass_gate};
use crate::process::Process;
use crate::udp::Datagram;

pub(crate) type ThreadId = usize;
/// The time of an event, and a number that keeps simultaneous events in the order of their scheduling.
pub(crate) type EventKey = (Duration, u64);
/// The futex on which a real thread sleeps while another one runs.
pub(crate) type Gate = &'static AtomicU32;

/// The cause for which a blocked thread is woken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Wait {
    Deadline,
    Futex(usize),
    Object(ObjectId),
    ThreadEnd(ThreadId),
    ProcessEnd(Process),
    Disk(Host),
    /// A preempted thread waits for its deadline, or for a yield in its process.
    Yield(Process),
}

pub(crate) enum Event {
    TimeOut(ThreadId),
    Transmit(ObjectId),
    Keepalive(ObjectId),
    Datagram(Datagram),
}

pub(crate) struct Thread {
    pub process: Process,
    /// The host of the sockets that the thread creates, and of its wall clock.
    pub host: Host,
    pub handle: Option<libc::pthread_t>,
    pub has_ended: bool,
    gate: Gate,
    wait: Option<Wait>,
    deadline: Option<EventKey>,
    has_timed_out: bool,
}

impl Thread {
    fn new(process: Process, host: Host) -> Self {
        let gate = Box::leak(Box::default());
        Self { process, host, handle: None, has_ended: false, gate, wait: None, deadline: None, has_timed_out: false }
    }
}

pub(crate) struct Scheduler {
    pub threads: Vec<Thread>,
    pub running: ThreadId,
    runnable: Vec<ThreadId>,
    waiters: BTreeMap<Wait, VecDeque<ThreadId>>,
    events: BTreeMap<EventKey, Event>,
    events_total: u64,
}

impl Scheduler {
    pub(crate) fn new(host: Host) -> Self {
        Self {
            threads: vec![Thread::new(Process::FIRST, host)],
            running: 0,
            runnable: Vec::new(),
            waiters: BTreeMap::new(),
            events: BTreeMap::new(),
            events_total: 0,
        }
    }

    pub(crate) fn current(&mut self) -> &mut Thread {
        &mut self.threads[self.running]
    }

    /// Adds a runnable thread to the current process.
    pub(crate) fn add_thread(&mut self) -> (ThreadId, Gate) {
        let thread = Thread::new(self.current().process, self.current().host);
        let added = (self.threads.len(), thread.gate);
        self.runnable.push(self.threads.len());
        self.threads.push(thread);
        added
    }

    pub(crate) fn schedule(&mut self, at: Duration, event: Event) -> EventKey {
        self.events_total += 1;
        let key = (at, self.events_total);
        self.events.insert(key, event);
        key
    }

    pub(crate) fn cancel(&mut self, key: Option<EventKey>) {
        if let Some(key) = key {
            self.events.remove(&key);
        }
    }

    /// Wakes the threads that have waited longest, and returns their number.
    pub(crate) fn wake(&mut self, wait: Wait, count_max: usize) -> usize {
        let mut count = 0;
        while count < count_max
            && let Some(&thread) = self.waiters.get(&wait).and_then(VecDeque::front)
        {
            self.end_wait(thread);
            self.runnable.push(thread);
            count += 1;
        }
        count
    }

    pub(crate) fn wake_all(&mut self, wait: Wait) {
        self.wake(wait, usize::MAX);
    }

    /// Never runs the thread again. If it has not returned, it sleeps at its gate until the real process exits.
    pub(crate) fn end_thread(&mut self, thread: ThreadId) {
        self.end_wait(thread);
        self.runnable.retain(|other| *other != thread);
        self.threads[thread].has_ended = true;
        self.wake_all(Wait::ThreadEnd(thread));
    }

    fn end_wait(&mut self, thread: ThreadId) {
        let deadline = self.threads[thread].deadline.take();
        self.cancel(deadline);
        let Some(wait) = self.threads[thread].wait.take() else { return };
        let waiters = self.waiters.entry(wait).or_default();
        waiters.retain(|other| *other != thread);
        if waiters.is_empty() {
            self.waiters.remove(&wait);
        }
    }
}

impl Kernel {
    /// Handles events until a thread can run, makes it the current one, and returns its gate.
    fn switch(&mut self) -> Gate {
        loop {
            while let Some(due) = self.scheduler.events.first_entry().filter(|next| next.key().0 <= self.now) {
                let event = due.remove();
                self.handle(event);
            }
            let Scheduler { runnable, threads, events, .. } = &mut self.scheduler;
            let may_run = |at: &usize| !self.processes[threads[runnable[*at]].process.0].is_frozen;
            if let Some(chosen) = (0..runnable.len()).filter(may_run).choose(&mut self.rng) {
                let thread = runnable.swap_remove(chosen);
                self.scheduler.running = thread;
                self.record(thread);
                return self.scheduler.current().gate;
            }
            let (&(next_time, _), _) = events.first_key_value().expect("deadlock: all threads wait without a deadline");
            self.now = next_time;
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::TimeOut(thread) => {
                self.scheduler.end_wait(thread);
                self.scheduler.threads[thread].has_timed_out = true;
                self.scheduler.runnable.push(thread);
            }
            Event::Transmit(socket) => self.transmit(socket),
            Event::Keepalive(socket) => self.send_keepalive(socket),
            Event::Datagram(datagram) => self.deliver_datagram(datagram),
        }
    }
}

/// Blocks the calling thread. Returns false if the deadline came before the thread was woken.
pub(crate) fn block(wait: Wait, deadline: Option<Duration>) -> bool {
    let (own, next) = kernel::with(|kernel| {
        let scheduler = &mut kernel.scheduler;
        let id = scheduler.running;
        scheduler.waiters.entry(wait).or_default().push_back(id);
        let deadline = deadline.map(|at| scheduler.schedule(at, Event::TimeOut(id)));
        let thread = scheduler.current();
        thread.wait = Some(wait);
        thread.deadline = deadline;
        thread.has_timed_out = false;
        (thread.gate, kernel.switch())
    });
    if !std::ptr::eq(own, next) {
        open_gate(next);
        pass_gate(own);
    }
    kernel::with(|kernel| !kernel.scheduler.current().has_timed_out)
}

pub(crate) fn deadline_in(time: Duration) -> Duration {
    kernel::with(|kernel| kernel.now.saturating_add(time))
}

pub(crate) fn sleep(time: Duration) {
    block(Wait::Deadline, Some(deadline_in(time)));
}

/// Takes the calling thread out of the simulation, and runs the next one.
pub(crate) fn exit_thread() {
    let next = kernel::with(|kernel| {
        let id = kernel.scheduler.running;
        kernel.scheduler.end_thread(id);
        kernel.exit_if_main(id);
        kernel.switch()
    });
    kernel::set_simulated(false);
    open_gate(next);
}
