//! Starts simulations. Each one gets a real process of its own, in which the test binary runs the calling test again.
//!
//! Two simulations in one process would share the locks and counters of libraries, and neither would repeat. The
//! process also takes with it the threads and the memory of the programs that were killed.

use std::hash::Hasher;
use std::ops::Range;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, fs, thread};

use crate::{kernel, libc_calls};

/// Set in the process of a simulation, to its seed.
const SEED_VARIABLE: &str = "QUORATE_SIMULATION";
/// Parts of the names of variables that would change what the simulated programs do.
const HIDDEN_VARIABLES: [&str; 6] = ["CONSUL_", "TOKIO_", "_PROXY", "NOTIFY_SOCKET", "WATCHDOG_", "JOURNAL_STREAM"];
const INPUT_FILE: &str = "simulation-input";
/// Has the trace, and then the result. It is missing if the simulation has not reached its end.
const RESULT_FILE: &str = "simulation-result";
/// Ends a simulation that hangs. It is far above what the longest one takes on a busy machine.
const REAL_TIME_MAX: Duration = Duration::from_secs(900);

/// Runs the rest of the calling test in a simulation, once for each of [`seeds`]. It must be the first statement.
#[macro_export]
macro_rules! simulate {
    () => {
        let Some(_simulation) = $crate::Simulation::of_this_test() else { return };
    };
}

/// Returns `count` fixed seeds. `SIM_SEED` sets another first seed, and `SIM_RUNS` another count.
pub fn seeds(count: u64) -> Range<u64> {
    let number = |name| env::var(name).ok().map(|text: String| text.parse().expect("a number in SIM_SEED or SIM_RUNS"));
    let first = number("SIM_SEED");
    let count = number("SIM_RUNS").unwrap_or(if first.is_some() { 1 } else { count });
    first.unwrap_or(0)..first.unwrap_or(0) + count
}

/// The simulation of this process. Dropping it ends the process.
pub struct Simulation {
    result: String,
}

impl Simulation {
    /// Starts the simulation if this process was started for one.
    fn enter() -> Option<Self> {
        let seed = env::var(SEED_VARIABLE).ok()?.parse().expect("a seed");
        libc_calls::limit_real_process(REAL_TIME_MAX);
        // A panic in any thread fails the simulation, as it ends the agent.
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            kernel::set_simulated(false);
            print(panic);
            libc_calls::exit_real_process(101);
        }));
        kernel::boot(seed);
        Some(Self { result: String::new() })
    }

    /// Implements [`simulate!`]. Returns none when the simulations have passed.
    #[expect(clippy::print_stderr, reason = "the test harness shows it with --nocapture")]
    pub fn of_this_test() -> Option<Self> {
        if let Some(simulation) = Self::enter() {
            return Some(simulation);
        }
        let simulator = Simulator::of_this_test();
        for seed in seeds(1) {
            let Outcome { result, printed, .. } = simulator.run(seed, "");
            assert!(result.is_some(), "{printed}\nthe simulation has failed; to repeat it, set SIM_SEED={seed}");
            eprint!("{printed}");
        }
        None
    }
}

impl Drop for Simulation {
    fn drop(&mut self) {
        let trace = kernel::with(|kernel| kernel.trace.finish());
        kernel::set_simulated(false);
        fs::write(RESULT_FILE, format!("{trace}\n{}", self.result)).expect("the result is written");
        libc_calls::exit_real_process(0);
    }
}

/// Runs one function in any number of simulations.
pub struct Simulator {
    test: String,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The result of the function; none after a panic or a hang.
    pub result: Option<String>,
    /// A digest of every switch between threads and of every packet, with their times.
    pub trace: u64,
    /// Standard error, which has the message of a panic.
    pub printed: String,
}

impl Simulator {
    /// Must be the first statement of a test or of `main`: in the process of a simulation, it runs `body` and does not
    /// return.
    pub fn new(body: impl FnOnce(&str) -> String) -> Self {
        if let Some(mut simulation) = Simulation::enter() {
            simulation.result = body(&fs::read_to_string(INPUT_FILE).expect("the input"));
        }
        Self::of_this_test()
    }

    fn of_this_test() -> Self {
        Self { test: thread::current().name().expect("the main thread and that of a test have names").to_owned() }
    }

    /// Runs the function with this input, in an empty working directory.
    pub fn run(&self, seed: u64, input: &str) -> Outcome {
        let directory = tempfile::tempdir().expect("a temporary directory");
        fs::write(directory.path().join(INPUT_FILE), input).expect("the input is written");
        let output = self.command(seed, directory.path()).output().expect("the test binary starts");
        let printed = String::from_utf8_lossy(&output.stderr);
        let written = fs::read_to_string(directory.path().join(RESULT_FILE)).unwrap_or_default();
        let Some((trace, result)) = written.split_once('\n') else {
            return Outcome { result: None, trace: 0, printed: format!("{printed}({})", output.status) };
        };
        Outcome { result: Some(result.to_owned()), trace: trace.parse().expect("a trace"), printed: printed.into() }
    }

    fn command(&self, seed: u64, directory: &Path) -> Command {
        let mut command = Command::new(env::current_exe().expect("the test binary"));
        command.args(["--exact", &self.test, "--include-ignored", "--nocapture", "--test-threads=1"]);
        let names = env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        for name in names.filter(|name| HIDDEN_VARIABLES.iter().any(|part| name.to_uppercase().contains(part))) {
            command.env_remove(name);
        }
        command.env(SEED_VARIABLE, seed.to_string()).env("TMPDIR", directory).env("TZ", "UTC");
        // Makes agents resolve names by the C library, which the simulator replaces.
        command.env("LOCALDOMAIN", "");
        // Hides the instruction RDRAND from aws-lc, which would mix it into the keys of TLS.
        command.env("OPENSSL_ia32cap", "~0x4000000000000000");
        // Lets glibc's allocator keep freed memory. Page faults otherwise take half the time of a test with large values.
        let allocator = "glibc.malloc.mmap_max=0:glibc.malloc.arena_max=1:glibc.malloc.trim_threshold=4000000000";
        command.env("GLIBC_TUNABLES", allocator);
        command.current_dir(directory).stdin(Stdio::null());
        command
    }
}
