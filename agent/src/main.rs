//! The `agent` program. All code is in the library.

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    if let Some(code) = shared_client::answer_ssh_prompt() {
        return code;
    }
    let mut arguments = std::env::args_os();
    let program = agent::cli::program_name(&arguments.next().unwrap_or_default());
    agent::cli::main(program, arguments.collect())
}
