//! The lab of the `Vagrantfile` in network namespaces: runs `assets/lab/provision` for each machine with private
//! copies of the directories that it writes to, then the command of the installed unit.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use crate::support::Host;
use crate::support::namespaces::Namespaces;
use crate::support::{eventually, http_request, scratch};

/// The steps of Vagrant and systemd on a machine.
const MACHINE: &str = r#"
set -eu
root=$1 agent=$2 assets=$3 role=$4 address=$5
mkdir -p "$root/opt/quorate" "$root/opt/quorate-assets" "$root/bin" "$root/lib"
cp -a /etc "$root/etc"
for program in bin/systemctl opt/quorate/console; do
    printf '#!/bin/sh\n' >"$root/$program"
    chmod 755 "$root/$program"
done
touch "$root/opt/quorate/agent"
mount --bind "$agent" "$root/opt/quorate/agent"
mount --bind "$assets" "$root/opt/quorate-assets"
mount --rbind "$root/opt" /opt
mount --bind "$root/etc" /etc
mount --bind "$root/bin" /usr/local/bin
mount --bind "$root/lib" /var/lib
export PATH="/usr/local/bin:$PATH"
/opt/quorate-assets/lab/provision "$role" "$address"
install -d -o quorate -g quorate -m 0700 /var/lib/quorate
command=$(sed -n 's/^ExecStart=//p' /etc/systemd/system/quorate.service)
exec setpriv --reuid=quorate --regid=quorate --clear-groups --no-new-privs $command
"#;

/// A running machine. Killed when dropped.
struct Machine {
    host: Arc<Host>,
    agent: Child,
    log: PathBuf,
}

impl Machine {
    fn start(host: &Arc<Host>, name: &str, role: &str, dir: &Path) -> Self {
        let root = dir.join(name);
        std::fs::create_dir(&root).expect("a directory");
        let log = dir.join(format!("{name}.log"));
        let output = File::create(&log).expect("a log file");
        let mut command = Command::new("unshare");
        command.args(["--mount", "--uts", "sh", "-c", &format!("hostname {name}\n{MACHINE}"), name]).arg(&root);
        command.args([env!("CARGO_BIN_EXE_agent"), concat!(env!("CARGO_MANIFEST_DIR"), "/../assets")]);
        command.args([role, &host.address]).stdin(Stdio::null());
        command.stdout(output.try_clone().expect("a second handle")).stderr(output);
        let agent = host.within(|| command.spawn().expect("`unshare` starts"));
        Self { host: Arc::clone(host), agent, log }
    }

    /// Waits until its agent lists `count` members.
    #[track_caller]
    fn lists(&self, count: usize, path: &str) {
        let ask = || http_request("127.0.0.1:8500", &format!("GET {path}"), "", Duration::from_secs(10));
        let log = || std::fs::read_to_string(&self.log).unwrap_or_default();
        let list = || match self.host.within(ask) {
            Ok(answer) => (answer.json().as_array().map_or(0, Vec::len), answer.body),
            Err(error) => (0, format!("{error}\n{}", log())),
        };
        eventually(path, list, |(listed, _)| *listed == count);
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        // The error is ignored, because the agent may have stopped already.
        let _ = self.agent.kill();
        let _ = self.agent.wait();
    }
}

/// Names and roles from the `Vagrantfile`.
fn machines() -> Vec<(&'static str, &'static str)> {
    let text = include_str!("../../../Vagrantfile");
    let table = text.lines().find_map(|line| line.strip_prefix("MACHINES = {")).expect("the machines");
    let words: Vec<_> = table.split('"').skip(1).step_by(2).collect();
    words.as_chunks().0.iter().map(|&[name, address]| (name, address)).collect()
}

#[test]
#[ignore = "needs root"]
fn the_machines_of_the_lab_are_one_cluster() {
    let machines = machines();
    assert_eq!(machines.len(), 5);
    let lan = Namespaces::new(machines.len());
    let dir = scratch();
    let started = lan.hosts.iter().zip(&machines);
    let running: Vec<_> = started.map(|(host, (name, role))| Machine::start(host, name, role, dir.path())).collect();
    for machine in &running {
        machine.lists(3, "/v1/status/peers");
        machine.lists(5, "/v1/agent/members");
        machine.lists(5, "/v1/catalog/nodes");
    }
}
