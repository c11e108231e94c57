//! Programs that write and delete trees all the time, as Terraform does, and now and then undo a deletion.

use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, sleep};
use std::time::Duration;

use agent_launcher::Host;
use serde_json::{Value, json};

use crate::judge::{Failure, Kind};
use crate::site::{command, value};
use crate::steps::Step;

/// A tree has 96 KiB, so a program deletes as much as the smallest drawn disk holds in about two minutes.
const KEYS: usize = 8;
const VALUE_BYTES: usize = 12 << 10;
const PAUSE: Duration = Duration::from_millis(700);
/// One tree in this many is restored.
const TREES_PER_RESTORE: usize = 8;
pub(crate) const DISABLE_UNDO: &str = "kv history -disable-trash";

#[derive(Clone, Default)]
pub(crate) struct Trees(Arc<Mutex<Restores>>);

#[derive(Default)]
pub(crate) struct Restores {
    /// The restores that returned every key.
    pub whole: usize,
    /// The restores that exited with an error.
    pub failed: usize,
    /// The first restore that reported a success, and left keys out.
    partial: Option<String>,
}

struct Program {
    trees: Trees,
    host: Arc<Host>,
    form: Step,
}

impl Trees {
    pub(crate) fn restores(&self) -> MutexGuard<'_, Restores> {
        self.0.lock().expect("a panic ends the simulation")
    }

    /// Starts the program of a client's host. It runs until the simulation ends.
    pub(crate) fn start(&self, name: &str, host: &Arc<Host>, form: &Step) {
        let program = Program { trees: self.clone(), host: Arc::clone(host), form: form.clone() };
        let name = name.to_owned();
        thread::spawn(move || {
            for number in 1..=usize::MAX {
                let folder = format!("trees/{name}/{number}/");
                if program.write_and_delete(&folder).is_some() && number % TREES_PER_RESTORE == 0 {
                    program.restore(&folder);
                    program.delete(&folder);
                }
                sleep(PAUSE);
            }
        });
    }

    pub(crate) fn judge(&self) -> Option<Failure> {
        self.restores().partial.clone().map(|text| Failure { kind: Kind::PartialRestore, text })
    }
}

impl Program {
    fn write_and_delete(&self, folder: &str) -> Option<()> {
        // The judge of lost writes reads a log up to its first block of zeros, so this is `xxx…` in base64.
        let text = "eHh4".repeat(VALUE_BYTES / 3);
        let set = |at| json!({ "KV": { "Verb": "set", "Key": format!("{folder}tree/{at}"), "Value": text } });
        value(&self.host, "PUT /v1/txn", &Value::from_iter((0..KEYS).map(set)).to_string())?;
        if self.form.has("no-undo") {
            // The operator may have replaced the cluster.
            command(&self.host, DISABLE_UNDO);
        }
        self.delete(&format!("{folder}tree/"))
    }

    fn delete(&self, prefix: &str) -> Option<()> {
        let line = format!("DELETE /v1/kv/{prefix}?recurse");
        (0..self.form.repetitions()).try_for_each(|_| value(&self.host, &line, "").map(drop))
    }

    /// Restores the deleted tree, after a small deletion within it that must not hide the large one.
    fn restore(&self, folder: &str) -> Option<()> {
        let witness = format!("{folder}witness");
        value(&self.host, &format!("PUT /v1/kv/{witness}"), "")?;
        value(&self.host, &format!("PUT /v1/kv/{folder}tree/small/key"), "")?;
        self.delete(&format!("{folder}tree/small/"))?;
        let line = format!("kv restore -recurse {folder}tree/");
        let successes = (0..self.form.repetitions()).filter(|_| command(&self.host, &line)).count();
        if successes == 0 {
            self.trees.restores().failed += 1;
            return None;
        }
        let listed = value(&self.host, &format!("GET /v1/kv/{folder}?keys&consistent"), "")?;
        // Without the witness, the operator has chosen a state from before the deletion.
        let keys = listed.as_array().filter(|keys| keys.contains(&json!(witness)))?;
        let found = (0..KEYS).filter(|at| keys.contains(&json!(format!("{folder}tree/{at}")))).count();
        let mut restores = self.trees.restores();
        if found == KEYS {
            restores.whole += 1;
        } else {
            restores.partial.get_or_insert(format!("`{line}` has succeeded with {found} of {KEYS} keys"));
        }
        Some(())
    }
}
