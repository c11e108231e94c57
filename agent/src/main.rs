//! The `agent` program. All code is in the library.

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    if let Some(code) = shared_client::answer_ssh_prompt() {
        return code;
    }
    agent::cli::main("agent", std::env::args_os().skip(1).collect())
}
