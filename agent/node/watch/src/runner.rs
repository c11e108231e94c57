//! Runs the watches of the configuration: a task for each, which reads the HTTP API of this agent and calls the
//! handler. The calls of one watch never overlap. The agent starts and reloads the watches, and provides the [`Api`].

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use agent_config::watch::{Definition, Request, Response};
use agent_runtime::conditions;
use agent_runtime::tasks::Tasks;
use futures_util::future::BoxFuture;
use shared_api::conditions::Kind;
use tokio::sync::Notify;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::handler::Caller;
use super::progress::Progress;

/// The pause between two reads of a watch, however often its value changes.
const READ_INTERVAL: Duration = Duration::from_millis(50);
/// A call that takes longer is reported if a change waits for it. It is three times the default limit of an HTTP call.
const CALL_TIME_LONG: Duration = Duration::from_secs(30);

/// Reads this agent's HTTP API without a connection.
pub trait Api: Send + Sync {
    fn get(&self, request: Request, token: Option<String>) -> BoxFuture<'_, Response>;
}

/// The running watches. They end with their task group, which ends their handlers too.
pub struct Watches {
    api: Arc<dyn Api>,
    caller: Arc<Caller>,
    tasks: Tasks,
    running: Vec<Running>,
}

struct Running {
    definition: Arc<Definition>,
    stop: CancellationToken,
    restart: Arc<Notify>,
}

impl Watches {
    /// Creates an empty set of watches. `descriptors` is the limit of open files for handlers, if it differs from this
    /// process's.
    pub fn new(api: Arc<dyn Api>, descriptors: Option<u64>, tasks: &Tasks) -> Self {
        Self { api, caller: Arc::new(Caller::new(descriptors)), tasks: tasks.clone(), running: Vec::new() }
    }

    /// Runs these watches in place of the earlier ones. A watch that was running already starts anew. A handler that
    /// runs may finish.
    pub fn reload(&mut self, definitions: Vec<Definition>) {
        let mut before = std::mem::take(&mut self.running);
        for definition in definitions {
            let running = match before.iter().position(|running| *running.definition == definition) {
                Some(at) => before.swap_remove(at),
                None => self.start(definition),
            };
            running.restart.notify_one();
            self.running.push(running);
        }
        before.iter().for_each(|running| running.stop.cancel());
    }

    fn start(&self, definition: Definition) -> Running {
        let definition = Arc::new(definition);
        let stop = self.tasks.token().child_token();
        let restart = Arc::new(Notify::new());
        let watch = Watch {
            definition: Arc::clone(&definition),
            api: Arc::clone(&self.api),
            caller: Arc::clone(&self.caller),
            stop: stop.clone(),
            end: self.tasks.token(),
            restart: Arc::clone(&restart),
        };
        self.tasks.spawn("watch", async move {
            watch.run().await;
            conditions::clear(Kind::WatchFailed, &super::handler::subject(&watch.definition));
        });
        Running { definition, stop, restart }
    }
}

/// The task of one watch.
struct Watch {
    definition: Arc<Definition>,
    api: Arc<dyn Api>,
    caller: Arc<Caller>,
    /// Cancelled when the watch is removed from the configuration.
    stop: CancellationToken,
    /// Cancelled when the agent stops.
    end: CancellationToken,
    restart: Arc<Notify>,
}

impl Watch {
    async fn run(&self) {
        let plan = &self.definition.plan;
        let mut progress = Progress::default();
        loop {
            let read = async {
                let response = self.api.get(plan.request(progress.index()), plan.token.clone()).await;
                (response.index, progress.accept(plan, &response))
            };
            let result = tokio::select! {
                biased;
                () = self.stop.cancelled() => return,
                () = self.restart.notified() => None,
                result = read => Some(result),
            };
            let pause = match result {
                None => {
                    progress.restart(plan);
                    continue;
                }
                Some((index, Ok(value))) => {
                    if let Some(value) = value {
                        tokio::select! {
                            () = self.caller.call(&self.definition, index, value, &self.end) => {}
                            never = self.report_backlog(index) => match never {},
                        }
                    }
                    READ_INTERVAL
                }
                Some((_, Err(error))) => {
                    let retry = progress.fail();
                    tracing::error!(target: "agent.watch.watch", r#type = %plan.name, %error,
                        retry = %shared_go::duration::format(retry), "Watch errored");
                    retry
                }
            };
            tokio::select! {
                () = self.stop.cancelled() => return,
                () = self.restart.notified() => progress.restart(plan),
                () = sleep(pause) => {}
            }
        }
    }

    /// Sets the condition when a long call for the value at `index` holds a later value up. The call's end replaces it.
    async fn report_backlog(&self, index: u64) -> Infallible {
        let plan = &self.definition.plan;
        let is_later = |response: Response| response.index != index && plan.value(&response).is_ok();
        sleep(CALL_TIME_LONG).await;
        while !is_later(self.api.get(plan.request(Some(index)), plan.token.clone()).await) {
            sleep(CALL_TIME_LONG).await;
        }
        let limit = shared_go::duration::format(CALL_TIME_LONG);
        conditions::set(Kind::WatchFailed, &super::handler::subject(&self.definition), || {
            format!("the handler of a {} watch has run for more than {limit}, and a change waits for it", plan.name)
        });
        pending().await
    }
}
