//! Runs a verb of the console as a simulated process.

use std::fs::{self, File};
use std::io::{self, Write};
use std::panic;
use std::process::ExitCode;
use std::time::Duration;

use agent_launcher::scratch;
use agent_simulator::{Exit, Process, Stdio};
use console_verbs::cli;

/// Returns the exit code, and standard output followed by standard error.
pub(crate) fn run(environment: &[(&str, &str)], arguments: &[&str]) -> (u8, String) {
    let home = scratch();
    let paths = ["output", "error"].map(|name| home.path().join(name));
    let [output, error] = paths.each_ref().map(|path| Some(File::create(path).expect("a file")));
    // The process inherits the variables of the test, which would lead it to the developer's own files.
    let directory = home.path().to_str().expect("UTF-8");
    let directories = ["HOME", "XDG_CONFIG_HOME", "XDG_STATE_HOME"].map(|name| (name, directory));
    let environment = [&directories[..], &[("RUST_LIB_BACKTRACE", "0")], environment].concat();
    let words = arguments.iter().map(Into::into).collect();
    let main = move || {
        let code = cli::main(words, None);
        io::stdout().flush().expect("the output is written");
        (0..=u8::MAX).find(|number| ExitCode::from(*number) == code).expect("an exit code is a byte")
    };
    // All simulated processes share the panic hook. The console replaces it before it first blocks, with one whose
    // report the test would not show.
    let hook = panic::take_hook();
    let process = Process::spawn(&environment, Stdio { input: None, output, error }, main);
    std::thread::sleep(Duration::from_micros(1));
    panic::set_hook(hook);
    let Exit::Code(code) = process.wait() else { panic!("console {arguments:?} was killed") };
    let text = paths.map(|path| fs::read(path).expect("its output")).concat();
    (code, String::from_utf8_lossy(&text).into_owned())
}
