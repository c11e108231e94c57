//! Restores machines from backups, one alone or all from backups of different ages, and wipes them.

use std::time::Duration;

use agent_runtime::clock;
use rand::Rng as _;
use tokio::time::sleep;

use super::client::leader;
use super::disk::{CrashDisk, held};
use super::schedule::{FOUNDERS, MACHINES};
use super::world::{STEP, World};

/// Time until a machine returns with a restored disk. By then the others have a leader.
const RESTORED_AFTER: Duration = Duration::from_secs(3);
/// A time that is longer than any message takes to arrive.
const ARRIVED_AFTER: Duration = Duration::from_millis(500);
/// Time limit for the restored cluster to write beyond the newest backup.
const OVERTAKEN_WITHIN: Duration = Duration::from_secs(30);
/// How many entries the restored cluster writes beyond the newest backup, so that the judge gets to compare the state
/// of the server with that backup.
const OVERTAKEN_BY: u64 = 32;

impl World {
    pub(super) fn backs_up(&mut self, n: usize) {
        let machine = &mut self.machines[n];
        machine.old_disk = machine.up.is_some().then(|| machine.disk.crash(&mut self.rng));
    }

    /// Restarts a machine with its backup. There are no other faults meanwhile, since the lost entries must be on the
    /// other disks.
    pub(super) async fn restores(&mut self, n: usize) {
        let Some(disk) = self.machines[n].old_disk.take() else { return };
        self.heal();
        self.settle().await;
        if self.is_over() {
            return;
        }
        self.stop(n, false);
        // Messages already sent must reach the judge before it forgets the server's votes.
        sleep(ARRIVED_AFTER).await;
        let machine = &mut self.machines[n];
        // The disk may have been full at the time of the backup.
        disk.harm(|faults| faults.full = false);
        machine.disk = disk;
        machine.on_at = machine.on_at.map(|_| clock::now() + RESTORED_AFTER);
        held(&self.judge).forget_votes(machine.id.into());
        self.settle().await;
    }

    /// Backs up all machines, restarts them, and later backs up `newest` again. Then restores the other machines, which
    /// reuse terms and indexes that are in the later backup, and restores `newest` last. The server on `newest` must
    /// stop, or get the state of the others.
    pub(super) async fn restores_all(&mut self, newest: usize) {
        self.heal();
        self.settle().await;
        let voters = self.voters_if_all_run().unwrap_or_default();
        if self.is_over() || voters.len() < 3 || !voters.contains(&newest) {
            return;
        }
        let backed_up = held(&self.judge).last_applied();
        for &n in &voters {
            self.backs_up(n);
        }
        for &n in &voters {
            self.stop(n, false);
        }
        self.settle().await;
        let writing = Duration::from_millis(self.rng.random_range(0..400));
        self.run_for(writing).await;
        self.backs_up(newest);
        for &n in &voters {
            self.stop(n, false);
        }
        // Waits until clients have their results, and messages have reached the judge.
        sleep(RESTORED_AFTER).await;
        let forgotten = held(&self.judge).rewind(backed_up);
        for &n in &voters {
            let machine = &mut self.machines[n];
            machine.disk = machine.old_disk.take().expect("it was running");
            machine.on_at = (n != newest).then(clock::now);
        }
        self.machines.iter_mut().for_each(|machine| machine.old_disk = None);
        let writes = self.rng.random_range(2..40);
        self.run_until_applied(backed_up + writes).await;

        let machine = &mut self.machines[newest];
        (machine.may_diverge, machine.on_at) = (true, Some(clock::now()));
        held(&self.judge).excuse(machine.id.into(), format!("s{newest}.{}", machine.starts + 1), forgotten);
        self.run_until_applied(forgotten.max(backed_up + writes) + OVERTAKEN_BY).await;
        self.settle().await;
        self.machines[newest].may_diverge = false;
    }

    /// Stops the founder `behind` during some writes, and then empties the disk of `wiped`. Only the third founder has
    /// those writes now, and it is cut off from `behind`. The wiped server must not help `behind` to win an election.
    pub(super) async fn wipes(&mut self, wiped: usize, behind: usize) {
        self.heal();
        self.settle().await;
        if self.is_over() || self.voters_if_all_run() != Some((0..FOUNDERS).collect()) {
            return;
        }
        self.stop(behind, false);
        self.machines[behind].on_at = None;
        let applied = held(&self.judge).last_applied();
        self.run_until_applied(applied + OVERTAKEN_BY).await;
        for n in 0..FOUNDERS {
            self.stop(n, false);
        }
        // Messages already sent must reach the judge before it forgets the server's votes.
        sleep(ARRIVED_AFTER).await;
        self.empty(wiped);
        self.machines[..FOUNDERS].iter_mut().for_each(|machine| machine.on_at = Some(clock::now()));
        let holder = (0..FOUNDERS).find(|n| ![wiped, behind].contains(n)).expect("a third founder");
        self.net.cut(self.machines[holder].at, self.machines[behind].at);
        self.run_for(RESTORED_AFTER).await;
        self.heal();
        self.settle().await;
    }

    /// The voters, provided that exactly their machines are running.
    fn voters_if_all_run(&self) -> Option<Vec<usize>> {
        let peers = leader(&self.running)?.state().borrow().peers.clone();
        let is_voter = |n: &usize| peers.iter().any(|peer| peer.voter && peer.id == self.machines[*n].id.to_string());
        let voters: Vec<usize> = (0..MACHINES).filter(is_voter).collect();
        let running: Vec<usize> = (0..MACHINES).filter(|n| self.machines[*n].on_at.is_some()).collect();
        (running == voters).then_some(voters)
    }

    /// Wipes a machine's disk, as the error of a server with a diverged log advises.
    pub(super) fn empty(&mut self, n: usize) {
        self.log(format!("s{n} is emptied"));
        self.stop(n, false);
        let machine = &mut self.machines[n];
        machine.old_disk = None;
        (machine.disk, machine.noted, machine.may_diverge) = (CrashDisk::new(self.rng.random()), false, false);
        machine.on_at = Some(clock::now() + RESTORED_AFTER);
        held(&self.judge).forget_votes(machine.id.into());
        self.is_emptied[n] = true;
    }

    async fn run_for(&mut self, span: Duration) {
        let until = clock::now() + span;
        while clock::now() < until && !self.is_over() {
            self.supervise().await;
            sleep(STEP).await;
        }
    }

    async fn run_until_applied(&mut self, index: u64) {
        let until = clock::now() + OVERTAKEN_WITHIN;
        while held(&self.judge).last_applied() < index && !self.is_over() {
            self.run_for(STEP).await;
            if clock::now() > until {
                self.violation(format!("the restored servers do not reach entry {index}"));
            }
        }
    }
}
