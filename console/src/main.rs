//! The `console` program: the command line of `console/verbs`, and the bundled agent.

#[cfg(feature = "demo")]
mod demo;

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    if let Some(code) = shared_client::answer_ssh_prompt() {
        return code;
    }
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    #[cfg(feature = "demo")]
    match arguments.first() {
        Some(verb) if verb == "agent" => demo::run_agent(arguments),
        Some(verb) if verb == agent::cli::SUPERVISOR => agent::cli::main("console agent", arguments),
        Some(verb) if verb == shared_api::sandbox::ARGUMENT => agent::agent::sandbox::run(),
        _ => console_verbs::cli::main(arguments, Some(demo::run)),
    }
    #[cfg(not(feature = "demo"))]
    match arguments.first() {
        Some(verb) if verb == shared_api::sandbox::ARGUMENT => ExitCode::from(shared_api::sandbox::NO_AGENT),
        _ => console_verbs::cli::main(arguments, None),
    }
}
