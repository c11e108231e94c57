//! Keeps the datacenters that the screen has shown, so that a return finds their events, actions and undo.

use color_eyre::eyre::Result;
use console_ui::update::visit::Kept;

use crate::main_loop::{self, Closed, DemoControl, Launch, Next};

/// The most datacenters that are kept. The one that was left longest ago is forgotten first.
const KEPT_MAX: usize = 16;

#[derive(Debug, Default)]
pub struct Visited {
    /// The datacenters that were shown, oldest first.
    visits: Vec<Visit>,
    /// The cluster that the last screen asked for.
    next: Option<Next>,
}

#[derive(Debug)]
struct Visit {
    context: Option<String>,
    addresses: Vec<String>,
    kept: Kept,
}

impl Visited {
    /// Runs the screen like [`main_loop::run`], starting from what an earlier visit has learned about this datacenter.
    pub fn run(&mut self, launch: Launch, demo: Option<&mut dyn DemoControl>) -> Result<Closed> {
        let context = launch.preferences.context.clone();
        let addresses: Vec<String> = launch.agents.iter().map(|agent| agent.address.clone()).collect();
        let kept = self.take(context.as_deref(), &addresses);
        let (closed, kept) = main_loop::resume(launch, demo, kept)?;
        if self.visits.len() >= KEPT_MAX {
            self.visits.remove(0);
        }
        self.visits.push(Visit { context, addresses, kept });
        self.next.clone_from(&closed.next);
        Ok(closed)
    }

    /// Removes and returns the kept state of the cluster that a new screen opens. It is looked up by the agents'
    /// addresses first, since a failed switch reopens the same ones. Otherwise it is looked up by the datacenter's
    /// name, since its servers may have changed.
    fn take(&mut self, context: Option<&str>, addresses: &[String]) -> Option<Kept> {
        let of_context = || self.visits.iter().enumerate().filter(|(_, visit)| visit.context.as_deref() == context);
        let is_asked_for = |visit: &Visit| matches!(&self.next, Some(Next::Datacenter(name)) if visit.kept.cluster.datacenter.as_ref() == Some(name));
        let by_address = of_context().find(|(_, visit)| visit.addresses == addresses);
        let (at, _) = by_address.or_else(|| of_context().find(|(_, visit)| is_asked_for(visit)))?;
        Some(self.visits.remove(at).kept)
    }
}
