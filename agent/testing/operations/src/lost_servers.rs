//! The end of a recovery with `peers.json`: the servers that the file has left out return with writes that the
//! recovered ones lack. They must keep those until the operator runs the command that they print.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;

use crate::judge::{Failure, Kind};
use crate::perform::Run;
use crate::programs::Key;
use crate::site::{Role, data_dir, keys_on_disk, keys_set_aside};
use crate::steps::datacenter_of;

/// The time in which a server meets the other cluster, and reports that.
const REPORT_TIME: Duration = Duration::from_secs(20);
const COMMAND: &str = "data set-aside";

impl Run {
    pub(crate) fn bring_back_lost_servers(&mut self) -> Result<(), Failure> {
        let (lost, others): (Vec<_>, Vec<_>) =
            self.site.with_role(Role::Replaced).into_iter().partition(|host| self.left_out.contains(host));
        let is_ahead = |host: &String| !self.missing_among(host, keys_on_disk(&data_dir(host))).is_empty();
        let (ahead, behind): (Vec<_>, Vec<_>) = lost.iter().cloned().partition(is_ahead);
        let is_reported = !ahead.is_empty() && self.await_report(&ahead, &[others, behind].concat());
        for host in &lost {
            if let Some(key) = self.missing_among(host, keys_set_aside(&data_dir(host))).first() {
                return Err(Failure { kind: Kind::LostWrite, text: format!("{host} has given up {key} by itself") });
            }
        }
        for host in ahead.iter().filter(|_| is_reported) {
            self.note(format_args!("  sets the data of {host} aside"));
            self.halt(host, Signal::KILL);
            self.site.has_stopped(host);
            self.forfeit_replaced(host);
            if !self.site.command(host, &format!("{COMMAND} -data-dir={}", data_dir(host).display())) {
                return Err(Failure { kind: Kind::NoRecovery, text: format!("`{COMMAND}` fails on {host}") });
            }
            self.site.machine(host).is_retired = true;
            self.followed.insert("set aside");
        }
        Ok(())
    }

    /// Connects and starts these servers, and returns whether one prints the command. The `faulty` ones stay as they are.
    fn await_report(&mut self, servers: &[String], faulty: &[String]) -> bool {
        self.note(format_args!("  brings back {}", servers.join(" ")));
        self.heal_all_but(faulty);
        // Only a restart gives a running server the join addresses of recovered servers that have moved.
        for restarts in [false, true] {
            for server in servers {
                if restarts {
                    self.halt(server, Signal::KILL);
                }
                self.start(server);
            }
            sleep(REPORT_TIME);
            if servers.iter().any(|server| self.site.log(server).contains(COMMAND)) {
                return true;
            }
        }
        false
    }

    /// Returns those of a server's `keys` that were acknowledged, and that no member has or may lack.
    fn missing_among(&self, server: &str, mut keys: BTreeSet<Key>) -> BTreeSet<Key> {
        let datacenter = datacenter_of(server);
        for member in self.site.servers(datacenter) {
            keys = &keys - &keys_on_disk(&data_dir(&member));
        }
        let history = self.programs.history();
        keys.retain(|key| history.acknowledged.contains_key(key) && !self.forfeits[datacenter].keys.contains_key(key));
        keys
    }
}
