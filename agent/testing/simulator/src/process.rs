//! Simulated processes: groups of threads with their own descriptors, environment and standard streams.
//!
//! They share the memory of the real process, so a program must keep no state of its own in statics.

use std::ffi::{CStr, CString};
use std::fs::File;
use std::os::fd::{AsRawFd, RawFd};

use crate::host::Host;
use crate::kernel::{self, Kernel};
use crate::scheduler::{self, ThreadId, Wait};

/// The stack of a main thread on Linux.
const STACK_BYTES: usize = 8 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Process(pub(crate) usize);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    Code(u8),
    Killed,
}

/// The files behind the standard streams. Without one, a process uses the stream of the test.
#[derive(Debug, Default)]
pub struct Stdio {
    pub input: Option<File>,
    pub output: Option<File>,
    pub error: Option<File>,
}

pub(crate) struct ProcessState {
    pub host: Host,
    pub is_frozen: bool,
    pub exit: Option<Exit>,
    /// The main thread, and the code that it has returned.
    returned: Option<(ThreadId, u8)>,
    environment: Vec<(String, CString)>,
    stdio: Stdio,
}

impl ProcessState {
    pub(crate) fn new(host: Host, environment: &[(&str, &str)], stdio: Stdio) -> Self {
        let variable = |(name, value): &(&str, &str)| (name.to_string(), CString::new(*value).expect("no NUL"));
        let environment = environment.iter().map(variable).collect();
        Self { host, is_frozen: false, exit: None, returned: None, environment, stdio }
    }

    pub(crate) fn variable(&self, name: &CStr) -> Option<&CStr> {
        let found = self.environment.iter().rfind(|(known, _)| known.as_bytes() == name.to_bytes());
        found.map(|(_, value)| value.as_c_str())
    }

    /// Returns the real descriptor behind a standard stream, and any other descriptor unchanged.
    pub(crate) fn redirect(&self, fd: RawFd) -> RawFd {
        let file = match fd {
            libc::STDIN_FILENO => &self.stdio.input,
            libc::STDOUT_FILENO => &self.stdio.output,
            libc::STDERR_FILENO => &self.stdio.error,
            _ => &None,
        };
        file.as_ref().map_or(fd, File::as_raw_fd)
    }
}

impl Process {
    pub(crate) const FIRST: Self = Self(0);

    /// Starts a process on the host of the calling thread. `environment` adds to the variables of the test.
    pub fn spawn(environment: &[(&str, &str)], stdio: Stdio, main: impl FnOnce() -> u8 + Send + 'static) -> Self {
        let run = || {
            let code = main();
            kernel::with(|kernel| kernel.process().returned = Some((kernel.scheduler.running, code)));
        };
        std::thread::Builder::new().stack_size(STACK_BYTES).spawn(run).expect("a thread");
        kernel::with(|kernel| {
            let process = Self(kernel.processes.len());
            // The new thread has not run yet, since this one has not blocked.
            let thread = kernel.scheduler.threads.last_mut().expect("the new thread");
            thread.process = process;
            kernel.processes.push(ProcessState::new(thread.host, environment, stdio));
            process
        })
    }

    /// Ends another process as SIGKILL does: no destructor runs, its connections are closed, and its files keep what it
    /// has written.
    pub fn kill(self) {
        kernel::with(|kernel| kernel.end_process(self, Exit::Killed));
    }

    /// Stops or continues the process, as SIGSTOP and SIGCONT do.
    pub fn set_frozen(self, is_frozen: bool) {
        kernel::with(|kernel| kernel.processes[self.0].is_frozen = is_frozen);
    }

    pub fn exit(self) -> Option<Exit> {
        kernel::with(|kernel| kernel.processes[self.0].exit)
    }

    pub fn wait(self) -> Exit {
        loop {
            if let Some(exit) = self.exit() {
                return exit;
            }
            scheduler::block(Wait::ProcessEnd(self), None);
        }
    }
}

impl Kernel {
    pub(crate) fn process(&mut self) -> &mut ProcessState {
        &mut self.processes[self.scheduler.current().process.0]
    }

    pub(crate) fn exit_if_main(&mut self, ended: ThreadId) {
        if let Some((main, code)) = self.process().returned
            && main == ended
        {
            let process = self.scheduler.current().process;
            self.end_process(process, Exit::Code(code));
        }
    }

    pub(crate) fn end_process(&mut self, process: Process, exit: Exit) {
        let state = &mut self.processes[process.0];
        if state.exit.is_some() {
            return;
        }
        state.exit = Some(exit);
        state.stdio = Stdio::default();
        for thread in 0..self.scheduler.threads.len() {
            if self.scheduler.threads[thread].process == process {
                self.scheduler.end_thread(thread);
            }
        }
        self.close_descriptors_of(process);
        self.close_files_of(process);
        self.scheduler.wake_all(Wait::ProcessEnd(process));
    }
}
