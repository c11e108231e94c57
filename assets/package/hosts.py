"""Builds the packages on Debian 13, and follows the manual with them under that system's systemd.

Each check has a machine of its own, and also asserts what must still work after the manual's steps.
The checks follow install.md. Then each procedure of the drill `manual` runs on each kind of host.
Needs root, mmdebstrap and systemd-nspawn.
"""

import argparse
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from drills import manual as drill
from drills import pages
from drills.reader import Kind
from lab import programs
from lab.hosts import Lab, address
from lab.launcher import Launcher

from .machine import SLOW_LIMIT_S, CheckError, Machine, boot, debian_root, nspawn, output
from .systemd import INSTALL, Machines, install_into

# The DNS server of the lab's network, and the one name that it knows.
UPSTREAM, ORDINARY_NAME, ORDINARY_ADDRESS = "n1", "www.example.com", "192.0.2.7"
# Plays the user's editor: makes the package's configuration that of a single server.
EDITOR = """#!/bin/bash
sed -i 's/^#server/server/; s/^#bootstrap_expect.*/bootstrap_expect = 1/' "${@: -1}"
"""
# The programs are compiled already, so this host's cargo only lists their crates.
BUILD = """
export PATH=$PATH:/rust/bin CARGO_HOME=/cargo CARGO_NET_OFFLINE=true
QUORATE_PROGRAMS=/programs DPKG_DEB_COMPRESSOR_TYPE=none /source/assets/package/build deb tar /OUT
"""


@dataclass
class Manual:
    docs: Path

    def block(self, page: str, text: str) -> str:
        """Returns the first code block that contains the text."""
        blocks = pages.BLOCK.findall((self.docs / page).read_text())
        steps = [step for language, block in blocks for step in pages.steps_of(language, block)]
        return self.first([step.text for step in steps if text in step.text], page, text)

    def quote(self, page: str, beginning: str) -> str:
        """Returns the first command or path in the prose that has this beginning."""
        return self.first(
            re.findall(f"`({re.escape(beginning)}[^`]*)`", (self.docs / page).read_text()), page, beginning
        )

    @staticmethod
    def first(found: list[str], page: str, text: str) -> str:
        if not found:
            raise CheckError(f"{page} lacks {text!r}")
        return found[0]


def install(machine: Machine) -> None:
    machine.run(INSTALL)


def start(machine: Machine, manual: Manual) -> None:
    machine.write("/opt/editor", EDITOR)
    machine.run("chmod +x /opt/editor; export EDITOR=/opt/editor\n" + manual.block("install.md", "sudoedit"))
    machine.eventually("console status")


def expect_failed_start(machine: Machine, remedy: str) -> None:
    machine.expect("if systemctl restart quorate; then exit 1; fi", "exited with error code")
    machine.eventually("journalctl -u quorate", remedy)


def expect_recorder(machine: Machine, manual: Manual) -> None:
    machine.run(manual.quote("install.md", "sudo systemctl enable --now quorate-recorder"))
    # A recorder that has failed is restarted, so its state alone proves nothing.
    has_started = "find /var/lib/quorate-recorder -type f -size +0 | grep . || systemctl status quorate-recorder"
    machine.eventually(has_started, "/var/lib/quorate-recorder/")
    machine.expect("systemctl show quorate-recorder", "ActiveState=active", "NRestarts=0")


def package(machine: Machine, manual: Manual) -> None:
    machine.run(manual.quote("install.md", "apt install"))
    machine.expect("systemctl show quorate", "ActiveState=inactive")
    start(machine, manual)
    expect_recorder(machine, manual)
    process = machine.run("systemctl show -p MainPID quorate")
    machine.write("/etc/quorate/web.hcl", 'service { name = "web" }')
    machine.run(manual.quote("install.md", "systemctl reload"))
    machine.eventually("agent catalog services", "web")
    install(machine)
    machine.expect("systemctl show quorate", process)
    machine.expect("systemctl stop quorate; systemctl show quorate", "ActiveState=inactive", "Result=success")
    machine.expect("systemctl start quorate; dpkg --purge quorate; systemctl show quorate", "ActiveState=inactive")
    machine.run("test ! -e /usr/bin/agent; test -d /var/lib/quorate/raft")


def tarball(machine: Machine, manual: Manual) -> None:
    machine.run("cd /OUT\n" + manual.block("install.md", "sudo tar"))
    start(machine, manual)
    expect_recorder(machine, manual)


def paths(machine: Machine, manual: Manual) -> None:
    install(machine)
    machine.run(manual.block("install.md", "/opt/consul"))
    machine.write("/etc/quorate/paths.hcl", 'data_dir = "/opt/consul"\nlog_file = "/var/log/consul/"')
    start(machine, manual)
    machine.run("test -d /opt/consul/raft; grep -r leader /var/log/consul")
    machine.run("install -d -o quorate /srv/consul; sed -i s,/opt,/srv, /etc/quorate/paths.hcl")
    expect_failed_start(machine, "ReadWritePaths")
    machine.write("/etc/systemd/system/quorate.service.d/override.conf", manual.block("install.md", "ReadWritePaths"))
    machine.run("systemctl daemon-reload; systemctl restart quorate; test -d /srv/consul/raft")


def certificates(machine: Machine, manual: Manual) -> None:
    install(machine)
    machine.run("cd /etc/quorate; agent tls ca create; agent tls cert create -server")
    machine.write("/etc/quorate/dns.hcl", manual.block("install.md", "dns_tls"))
    start(machine, manual)
    for protocol in "+tls", "+https":
        machine.eventually(manual.quote("install.md", f"dig {protocol}"), "ANSWER: 1")
    machine.run("if agent validate /etc/quorate 2>&1 | grep chown; then exit 1; fi; chown root: /etc/quorate/*-key.pem")
    machine.expect("agent validate /etc/quorate", "consul-0-key.pem: permission denied", "chown quorate:")
    expect_failed_start(machine, "chown")


def recorder_after_migration(machine: Machine, manual: Manual) -> None:
    install(machine)
    machine.run("useradd --system --user-group consul; install -d -o consul /opt/consul")
    machine.write("/etc/consul.d/consul.hcl", 'data_dir = "/opt/consul"\nserver = true\nbootstrap_expect = 1')
    machine.run(manual.block("migrate.md", "quorate.service.d"))
    machine.run("systemctl start quorate")
    machine.eventually("console status")
    expect_recorder(machine, manual)


def forward(machine: Machine, manual: Manual, unit: str, directory: str, text: str, lookup: str) -> None:
    """Gives a working resolver the manual's block with this text, and looks up both kinds of names."""
    install(machine)
    start(machine, manual)
    machine.expect(f"{lookup} {ORDINARY_NAME}", ORDINARY_ADDRESS)
    machine.write(manual.quote("install.md", directory), manual.block("install.md", text))
    machine.run(f"systemctl restart {unit}")
    machine.eventually(f"{lookup} {ORDINARY_NAME}", ORDINARY_ADDRESS)
    machine.eventually(f"{lookup} consul.service.consul", "172.20.20.")


def resolved(machine: Machine, manual: Manual) -> None:
    # The link gets its DNS server as from a DHCP client, which repeats that when resolved restarts.
    lookup = f"resolvectl dns eth0 {address(UPSTREAM)}; getent ahostsv4"
    forward(machine, manual, "systemd-resolved", "/etc/systemd/resolved", "[Resolve]", lookup)


def unbound(machine: Machine, manual: Manual) -> None:
    # DNSSEC stays on, except for the ordinary name, which the lab cannot sign.
    zone = f'forward-zone:\n  name: "."\n  forward-addr: {address(UPSTREAM)}\n'
    machine.write("/etc/unbound/unbound.conf.d/lab.conf", f'server:\n  domain-insecure: "{ORDINARY_NAME}"\n{zone}')
    machine.run("systemctl stop systemd-resolved; systemctl start unbound")
    forward(machine, manual, "unbound", "/etc/unbound/", "forward-zone", "dig +short @127.0.0.1")


def dnsmasq(machine: Machine, manual: Manual) -> None:
    machine.write("/etc/dnsmasq.d/lab", f"server={address(UPSTREAM)}")
    machine.run("systemctl stop systemd-resolved; systemctl start dnsmasq")
    forward(machine, manual, "dnsmasq", "/etc/dnsmasq.d/", "server=/consul/", "dig +short @127.0.0.1")


type Check = Callable[[Machine, Manual], None]
CHECKS: dict[str, Check] = {
    it.__name__.replace("_", "-"): it
    for it in (package, paths, certificates, recorder_after_migration, resolved, unbound, dnsmasq, tarball)
}


def build(root: Path, source: Path, built: Path, out: Path) -> None:
    """Builds the packages in the machines' root."""
    binds = [f"--bind-ro={source}:/source", f"--bind-ro={built}:/programs", f"--bind={out}:/OUT"]
    # Cargo's directory is read-only in the root, so it must hold every crate beforehand.
    output(["cargo", "fetch", "--locked", f"--manifest-path={source}/Cargo.toml"], SLOW_LIMIT_S)
    toolchain = output(["rustc", "--print=sysroot"]).strip()
    crates = os.environ.get("CARGO_HOME") or Path.home() / ".cargo"
    binds += [f"--bind-ro={toolchain}:/rust", f"--bind-ro={crates}:/cargo"]
    with nspawn(root, "build") as command:
        output([*command, *binds, "--private-network", "--console=pipe", "sh", "-ec", BUILD], SLOW_LIMIT_S)


def run_checks(names: list[str], root: Path, out: Path, manual: Manual) -> bool:
    lab = Lab(f"hosts-{os.getpid()}")

    def run(number: int, name: str) -> bool:
        began = time.monotonic()
        failure = ""
        with boot(root, f"n{number}", lab.namespace(f"n{number}"), out) as machine:
            try:
                CHECKS[name](machine, manual)
            except (CheckError, TimeoutError, subprocess.TimeoutExpired) as error:
                failure = f"\n{error}\n" + machine.run("journalctl -q -n 12 -u quorate -u quorate-recorder")
        print(f"{'FAILED' if failure else 'ok':6} {time.monotonic() - began:3.0f} s  {name}{failure}", flush=True)
        return not failure

    record = f"--host-record={ORDINARY_NAME},{ORDINARY_ADDRESS}"
    server = ["chroot", str(root), "dnsmasq", "--no-daemon", "--no-resolv", "--no-hosts", record]
    lab.up(len(names) + 1)
    try:
        with Launcher() as launcher, ThreadPoolExecutor(3) as pool:
            launcher.launch("upstream", lab.command(UPSTREAM, server))
            return all(list(pool.map(run, range(2, len(names) + 2), names)))
    finally:
        lab.down()


def run_procedures(cases: list[drill.Case], debian: Path, out: Path, built: Path, args: argparse.Namespace) -> bool:
    with tempfile.TemporaryDirectory(prefix="machines-") as temporary:
        root = Path(temporary, "root")
        install_into(root, debian, out, programs.real_consul())
        results = drill.run_all(lambda name: Machines(name, root, out, built), cases, 0, args.jobs, args.verbose)
    drill.print_summary(results)
    return all(results.values())


def main() -> None:
    parser = argparse.ArgumentParser("python3 -m package.hosts", description=__doc__)
    about = f"procedures, or some of {', '.join(CHECKS)} (default: all)"
    parser.add_argument("names", nargs="*", metavar="NAME", help=about)
    parser.add_argument("--kind", choices=[it.value for it in Kind], help="procedures only on this kind of host")
    parser.add_argument("--jobs", type=int, default=4, help="procedures at a time")
    parser.add_argument("--verbose", action="store_true", help="print all steps of the procedures")
    parser.add_argument("--programs", type=Path, help="the directory of agent and console (default: the release build)")
    parser.add_argument("--packages", type=Path, help="a directory with the packages (default: build them)")
    args = parser.parse_args()
    checks = [it for it in CHECKS if it in args.names or not args.names]
    names = [it for it in args.names if it not in CHECKS]
    procedures = drill.choose(names, is_quick=False) if names or not args.names else []
    cases = [drill.Case(it, kind) for it in procedures for kind in it.kinds if args.kind in (None, kind.value)]
    built = (args.programs or Path(programs.built("agent")).parent).resolve()
    programs.require("mmdebstrap", "systemd-nspawn", "ip", "openssl", "setpriv", "ssh-keygen")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    root = debian_root()
    with tempfile.TemporaryDirectory(prefix="packages-") as temporary:
        out = (args.packages or Path(temporary)).resolve()
        if not args.packages:
            out.chmod(0o755)
            build(root, pages.DOCS.parents[1], built, out)
        have_checks_passed = not checks or run_checks(checks, root, out, Manual(pages.DOCS))
        have_procedures_passed = not cases or run_procedures(cases, root, out, built, args)
    sys.exit(0 if have_checks_passed and have_procedures_passed else 1)


if __name__ == "__main__":
    try:
        main()
    except CheckError as error:
        sys.exit(str(error))
