//! Ends the process at a panic, in whichever thread.
//!
//! A panic is a bug, and may have left shared state half changed. Everything acknowledged is on disk, so the agent
//! recovers as from a kill, and the followers of a leader elect at once.

/// Prints the panic to standard error and exits with 1. It does not abort, because a core dump would contain tokens and
/// keys.
#[expect(clippy::exit, clippy::disallowed_methods, reason = "a panic does not return to main")]
pub(crate) fn install() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        std::process::exit(1);
    }));
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    const IS_CHILD: &str = "QUORATE_TEST_PANICS";

    #[test]
    fn a_panic_in_another_thread_ends_the_process() {
        if std::env::var_os(IS_CHILD).is_some() {
            super::install();
            let _ = std::thread::spawn(|| panic!("a broken invariant")).join();
            return;
        }
        let arguments = ["a_panic_in_another_thread_ends_the_process", "--nocapture"];
        let child = Command::new(std::env::current_exe().unwrap()).args(arguments).env(IS_CHILD, "1").output().unwrap();
        let printed = String::from_utf8_lossy(&child.stderr);
        assert_eq!(child.status.code(), Some(1), "{printed}");
        assert!(printed.contains("a broken invariant"), "{printed}");
    }
}
