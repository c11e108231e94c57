//! Random plans on a whole agent, with interruptions, lost requests and responses, and a second writer.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};

use agent_simulator::simulate;
use console_client::base::job_error::JobError;
use console_client::plan::keys::{self, Keys};
use console_client::plan::{Store, WriteError, apply};
use console_plan::journal::Journal;
use console_plan::object::{Content, Name, State};
use console_plan::transaction::Size;
use console_plan::{Plan, Step, Wanted};
use console_platform::executor::Executor;
use console_ui::messages::backup::{Backup, Entry};
use console_ui::messages::key_plan::{Intent, PlanRequest, Record};
use console_ui::messages::key_query::{Origin, Selection};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use shared_client::{Client, Settings};

use crate::dev_agent::DevAgent;
use crate::plans::{proposal, settings};

const SEEDS: u64 = 40;
/// The names of the keys. Some of them cannot be written in a URL.
const NAMES: [&str; 10] = ["", "1", "10", "2", "a b", "é", "x//y", "x/z", "\n", "?"];
const ROUNDS_MAX: usize = 100;

/// The keys below a folder of their own, behind an unreliable connection.
struct World {
    client: Client,
    root: String,
    rng: Mutex<SmallRng>,
    /// The second writer's changes. It changes each key at most once.
    theirs: Mutex<Wanted>,
}

impl World {
    fn draw<T>(&self, draw: impl FnOnce(&mut SmallRng) -> T) -> T {
        draw(&mut self.rng.lock().expect("no panic"))
    }

    fn chance(&self, probability: f64) -> bool {
        self.draw(|rng| rng.random_bool(probability))
    }

    fn theirs(&self) -> Wanted {
        self.theirs.lock().expect("no panic").clone()
    }

    fn folder(&self, name: &str) -> String {
        format!("{}{name}/", self.root)
    }

    /// A random subset of the keys of a folder. They have few different values, so that some steps of a plan are done
    /// already.
    fn random_keys(&self, folder: &str, share: f64) -> BTreeMap<String, Entry> {
        let entry =
            || Entry { value: vec![0xff].into(), flags: self.draw(|rng| rng.random_range(0..2)), ..Entry::default() };
        NAMES.iter().filter(|_| self.chance(share)).map(|name| (self.folder(folder) + name, entry())).collect()
    }

    async fn state(&self) -> State {
        keys::under(&self.client, &self.root).await.expect("the keys").state
    }

    async fn set(&self, wanted: Wanted) {
        let plan = Plan::between(&self.state().await, wanted);
        if !plan.is_empty() {
            Keys::new(&self.client).write(&plan.steps).await.expect("a write");
        }
    }

    async fn interfere(&self, may_delete: bool) {
        let folder = self.folder(if self.chance(0.5) { "from" } else { "to" });
        let name = Name::key(folder + self.draw(|rng| NAMES.choose(rng)).expect("a name"));
        if self.theirs().contains_key(&name) {
            return;
        }
        let deletes = may_delete && self.chance(0.4) && self.state().await.contains_key(&name);
        let content = (!deletes).then(|| Content::Value { bytes: name.text.clone().into(), flags: 7 });
        self.set([(name.clone(), content.clone())].into()).await;
        self.theirs.lock().expect("no panic").insert(name, content);
    }

    fn intent(&self) -> Intent {
        match self.draw(|rng| rng.random_range(0..4)) {
            0 => Intent::Delete(vec![self.folder("from"), self.folder("to")]),
            1 => {
                let backup = Arc::new(Backup { keys: self.random_keys("from", 0.8), ..Backup::default() });
                Intent::Restore(Origin::Backup { backup, keys: Selection::prefix(&self.root) })
            }
            kind => Intent::Copy { from: self.folder("from"), to: self.folder("to"), removes: kind == 3 },
        }
    }

    /// Makes and applies a plan, with random interruptions. Returns the journal unless the plan is refused or has no
    /// effect.
    async fn attempt(&self, settings: &Settings, intent: &Intent, earlier: Option<&Journal>) -> Option<Journal> {
        let earlier = earlier.map(|journal| Arc::new(Record { journal: journal.clone(), ..Record::default() }));
        let mut journal =
            proposal(settings, PlanRequest { intent: intent.clone(), earlier }).await.ok()?.journal.clone();
        let mut progress =
            |_: &Journal| if self.chance(0.2) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) };
        // An error is ignored, because a conflict counts as one more interruption.
        let _ = apply(self, &mut journal, &mut progress).await;
        (journal.has_effect() || journal.total() == 0).then_some(journal)
    }
}

impl Store for World {
    fn read<'a>(&'a self, steps: &'a [Step]) -> BoxFuture<'a, Result<State, JobError>> {
        async move { Keys::new(&self.client).read(steps).await }.boxed()
    }

    fn write<'a>(&'a self, steps: &'a [Step]) -> BoxFuture<'a, Result<State, WriteError>> {
        async move {
            let lost = || WriteError::Unknown(JobError::Refused("no response".into()));
            if self.chance(0.25) {
                self.interfere(true).await;
            }
            // A deletion whose response was lost cannot be told from the same deletion by somebody else.
            let current = self.state().await;
            if self.chance(0.1) && steps.iter().all(|step| step.is_expected(&current)) {
                return Err(lost());
            }
            let written = Keys::new(&self.client).write(steps).await?;
            if self.chance(0.2) {
                self.interfere(false).await;
                return Err(lost());
            }
            Ok(written)
        }
        .boxed()
    }

    fn limit(&self) -> Size {
        Size { operations: self.draw(|rng| rng.random_range(3..9)), bytes: usize::MAX }
    }
}

/// Returns the number of plans that were interrupted after a part of their steps.
async fn check(settings: &Settings, seed: u64) -> usize {
    let client = Client::new(settings).expect("valid settings");
    let rng = Mutex::new(SmallRng::seed_from_u64(seed));
    let world = World { client, root: format!("{seed}/"), rng, theirs: Mutex::default() };
    let keys = world.random_keys("from", 0.7).into_iter().chain(world.random_keys("to", 0.1));
    let content = |entry: Entry| Some(Content::Value { bytes: entry.value, flags: entry.flags });
    world.set(keys.map(|(key, entry)| (Name::key(key), content(entry))).collect()).await;
    let before = world.state().await;
    let intent = world.intent();

    let Some(mut journal) = world.attempt(settings, &intent, None).await else { return 0 };
    let mut interruptions = 0;
    let mut is_repeated = false;
    while !journal.rest().is_empty() && world.chance(0.7) {
        interruptions += 1;
        let repeats = world.chance(0.5);
        is_repeated |= repeats;
        let next = if repeats { &intent } else { &Intent::Finish };
        journal = world.attempt(settings, next, Some(&journal)).await.unwrap_or(journal);
    }
    let mut next = Intent::Undo;
    for round in 0.. {
        assert!(round < ROUNDS_MAX, "seed {seed}: the undo never ends");
        let Some(undo) = world.attempt(settings, &next, Some(&journal)).await else { continue };
        if undo.rest().is_empty() {
            break;
        }
        journal = undo;
        next = Intent::Finish;
    }

    let after = world.state().await;
    let theirs = world.theirs();
    let is_move = matches!(intent, Intent::Copy { removes: true, .. });
    for (folder, other) in [("from", "to"), ("to", "from")] {
        for key in NAMES {
            let name = Name::key(world.folder(folder) + key);
            // Some keys are not checked: if the second writer changes one half of a move, both halves stay, and a
            // repeated move also moves keys that are new.
            let is_held = is_move && theirs.contains_key(&Name::key(world.folder(other) + key));
            let expected = match theirs.get(&name) {
                Some(content) if !(is_held && is_repeated) => content.as_ref(),
                None if !is_held => before.get(&name).map(|stored| &stored.content),
                _ => continue,
            };
            assert_eq!(after.get(&name).map(|stored| &stored.content), expected, "seed {seed}: {name:?}, {intent:?}");
        }
    }
    interruptions
}

#[test]
fn nothing_of_another_writer_is_lost_and_an_undo_gives_the_state_before() {
    simulate!();
    let agent = DevAgent::start("");
    let executor = Executor::new().expect("a runtime");
    let settings = settings(&agent.address);
    let interruptions: usize = (0..SEEDS).map(|seed| executor.block_on(check(&settings, seed))).sum();
    assert!(interruptions > 5, "only {interruptions} plans were continued");
}
