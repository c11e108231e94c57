//! The descriptors of simulated sockets, eventfds and epoll instances, and the notification of their waiters.

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::RawFd;

use libc::{EBADF, EINVAL, ENOTSOCK, EPOLLERR, EPOLLHUP, EPOLLIN, EPOLLOUT, c_int};

use crate::kernel::{Kernel, Result};
use crate::network::Socket;
use crate::process::Process;
use crate::scheduler::Wait;

/// Above all real descriptors, so that the number alone says who handles a call. No number is used twice.
pub(crate) const FIRST_FD: RawFd = 1 << 24;

pub(crate) type ObjectId = u64;

/// The kernel object behind a descriptor.
pub(crate) enum Object {
    Socket(Box<Socket>),
    EventFd(u64),
    Epoll(Epoll),
}

/// An epoll instance. It is edge-triggered, as tokio uses it.
#[derive(Default)]
pub(crate) struct Epoll {
    interests: BTreeMap<ObjectId, Interest>,
    /// The objects that have changed since the last wait.
    changed: BTreeSet<ObjectId>,
}

#[derive(Clone, Copy)]
pub(crate) struct Interest {
    pub events: c_int,
    pub token: u64,
}

#[derive(Default)]
pub(crate) struct Descriptors {
    table: BTreeMap<RawFd, (Process, ObjectId)>,
    pub objects: BTreeMap<ObjectId, Object>,
    /// The number of descriptors of each object that has any.
    references: BTreeMap<ObjectId, usize>,
    /// The epoll instances that each object is registered with.
    watchers: BTreeMap<ObjectId, BTreeSet<ObjectId>>,
    descriptors_total: RawFd,
    objects_total: ObjectId,
}

impl Kernel {
    pub(crate) fn add_object(&mut self, object: Object) -> ObjectId {
        let descriptors = &mut self.descriptors;
        descriptors.objects_total += 1;
        descriptors.objects.insert(descriptors.objects_total, object);
        descriptors.objects_total
    }

    /// Gives the current process a new descriptor for an object.
    pub(crate) fn add_descriptor(&mut self, object: ObjectId) -> RawFd {
        let descriptors = &mut self.descriptors;
        let fd = FIRST_FD + descriptors.descriptors_total;
        descriptors.descriptors_total += 1;
        descriptors.table.insert(fd, (self.scheduler.current().process, object));
        *descriptors.references.entry(object).or_default() += 1;
        fd
    }

    pub(crate) fn open(&mut self, object: Object) -> RawFd {
        let id = self.add_object(object);
        self.add_descriptor(id)
    }

    pub(crate) fn object_id(&self, fd: RawFd) -> Result<ObjectId> {
        self.descriptors.table.get(&fd).map(|(_, object)| *object).ok_or(EBADF)
    }

    pub(crate) fn object(&mut self, id: ObjectId) -> Result<&mut Object> {
        self.descriptors.objects.get_mut(&id).ok_or(EBADF)
    }

    pub(crate) fn socket(&mut self, id: ObjectId) -> Result<&mut Socket> {
        match self.object(id)? {
            Object::Socket(socket) => Ok(socket),
            _ => Err(ENOTSOCK),
        }
    }

    fn epoll(&mut self, id: ObjectId) -> Result<&mut Epoll> {
        match self.object(id)? {
            Object::Epoll(epoll) => Ok(epoll),
            _ => Err(EINVAL),
        }
    }

    pub(crate) fn close(&mut self, fd: RawFd) -> Result<()> {
        let (_, id) = self.descriptors.table.remove(&fd).ok_or(EBADF)?;
        let references = self.descriptors.references.remove(&id).unwrap_or(1) - 1;
        if references > 0 {
            self.descriptors.references.insert(id, references);
            return Ok(());
        }
        for epoll in self.descriptors.watchers.remove(&id).unwrap_or_default() {
            // The instance may have been closed first.
            let _ = self.set_interest(epoll, id, None);
        }
        if self.socket(id).is_ok() {
            return self.close_socket(id);
        }
        self.descriptors.objects.remove(&id);
        Ok(())
    }

    pub(crate) fn close_descriptors_of(&mut self, process: Process) {
        let owned = self.descriptors.table.iter().filter(|(_, (owner, _))| *owner == process);
        for fd in owned.map(|(fd, _)| *fd).collect::<Vec<_>>() {
            self.close(fd).expect("an open descriptor");
        }
    }

    /// Wakes the threads and epoll instances that wait for a change of this object.
    pub(crate) fn notify(&mut self, id: ObjectId) {
        self.scheduler.wake_all(Wait::Object(id));
        for watcher in self.descriptors.watchers.get(&id).into_iter().flatten() {
            if let Some(Object::Epoll(epoll)) = self.descriptors.objects.get_mut(watcher) {
                epoll.changed.insert(id);
                self.scheduler.wake_all(Wait::Object(*watcher));
            }
        }
    }

    /// Returns those of the `wanted` epoll events that hold now. Errors and hang-ups are always wanted.
    pub(crate) fn readiness(&self, id: ObjectId, wanted: c_int) -> c_int {
        let events = match self.descriptors.objects.get(&id) {
            Some(Object::Socket(socket)) => socket.readiness(),
            Some(Object::EventFd(1..)) => EPOLLIN | EPOLLOUT,
            _ => 0,
        };
        events & (wanted | EPOLLERR | EPOLLHUP)
    }

    /// Registers an object with an epoll instance, or removes it.
    pub(crate) fn set_interest(&mut self, epoll: ObjectId, id: ObjectId, interest: Option<Interest>) -> Result<()> {
        let Some(interest) = interest else {
            self.epoll(epoll)?.interests.remove(&id);
            return Ok(());
        };
        self.epoll(epoll)?.interests.insert(id, interest);
        self.descriptors.watchers.entry(id).or_default().insert(epoll);
        self.notify(id);
        Ok(())
    }

    pub(crate) fn take_events(&mut self, epoll: ObjectId, count_max: usize) -> Result<Vec<Interest>> {
        let mut found = Vec::new();
        while found.len() < count_max
            && let Some(id) = self.epoll(epoll)?.changed.pop_first()
        {
            let Some(interest) = self.epoll(epoll)?.interests.get(&id).copied() else { continue };
            let events = self.readiness(id, interest.events);
            if events != 0 {
                found.push(Interest { events, ..interest });
            }
        }
        Ok(found)
    }
}
