//! Tells the audit log which changes a request makes, whichever endpoint or page it came by.

use agent_store::command::Command;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use crate::requests::wire::sent_change::of_command;

/// Gets each change as a method of Consul's RPC, with its arguments.
type Observer = Box<dyn Fn(&'static str, &[u8]) + Send>;

tokio::task_local! {
    static OBSERVER: Observer;
}

/// Runs `work`, and shows `observer` each change that it attempts.
pub fn observe_changes<'a, T: 'a>(observer: Observer, work: BoxFuture<'a, T>) -> BoxFuture<'a, T> {
    OBSERVER.scope(observer, work).boxed()
}

/// Shows the observer a change that another task will write. `command` is called only under an observer.
pub fn note_change(command: impl FnOnce() -> Command) {
    if OBSERVER.try_with(|_| ()).is_ok() {
        note(&command());
    }
}

pub(super) fn note(command: &Command) {
    // `try_with` fails if there is no observer, and nothing is to be done then.
    let _ = OBSERVER.try_with(|observer| of_command(command).inspect(|call| observer(call.method, &call.arguments)));
}
