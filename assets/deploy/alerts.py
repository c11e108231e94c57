"""Checks alerts.yml with promtool, on the series of running agents. Usage: python3 -m deploy.alerts [AGENT]

As scraped they must raise no alert. With the values of a fault in place of theirs, they must raise exactly its alert.
"""

import json
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

from lab import programs
from lab.cluster import Cluster
from lab.credentials import TOKEN, acl, certify
from lab.http_client import fetch
from lab.isolation import isolate
from lab.launcher import Settings, wait_for

RULES = Path(__file__).resolve().with_name("alerts.yml")
# The address and the datacenter of each agent.
AGENTS = {"server": ("127.0.0.2", "fra"), "client": ("127.0.0.3", "fra"), "secondary": ("127.0.0.4", "sin")}


def instances(**by_status: str) -> dict[str, str]:
    return {f"quorate_service_instances/{status}": values for status, values in by_status.items()}


# For each alert, values for 30 minutes in promtool's notation. NAME/VALUE selects by `status` or `severity`.
FAULTS = {
    "AgentDown": {"up": "1 0x29", "consul_version": "1 stale"},
    "NoLeader": {"consul_server_isLeader": "0x30"},
    "NoFailureTolerance": {"consul_raft_peers": "3x30"},
    "ServerUnhealthy": {"consul_autopilot_healthy": "0x30"},
    "FrequentElections": {"quorate_raft_term": "1+1x30"},
    "SlowCommits": {"consul_raft_commitTime_sum": "0+300x30", "consul_raft_commitTime_count": "0+1x30"},
    "DiskFull": {"quorate_raft_refused_no_space": "0x29 1"},
    "DiskHangs": {"quorate_raft_disk_hangs": "0x29 1"},
    "SnapshotsFail": {"quorate_raft_snapshots_failed": "0x29 1"},
    "StateDiffers": {"quorate_raft_digest_differs": "1x30"},
    "Overloaded": {"quorate_rpc_writes_refused": "0+1x30"},
    "MembersFailed": {"quorate_members_lan": "1x30"},
    "ServiceDown": instances(passing="0x30", critical="2x30"),
    "ServiceDegraded": instances(critical="1x30"),
    "AgentCondition": {"quorate_conditions_agents/warning": "1x30"},
    "FileDescriptors": {"process_open_fds": "900x30", "process_max_fds": "1024x30"},
    "CertificateExpires": {"consul_agent_tls_cert_expiry": "86400x30"},
    "CertificateNotRenewed": {"quorate_tls_auto_encrypt_renewal": "-1x30"},
    "CaRootExpires": {"consul_mesh_active_root_ca_expiry": "86400x30"},
    "AclReplicationFails": {"quorate_acl_replication_failing": "1x30"},
    "BackupOverdue": {"quorate_backup_age": "7000+60x30"},
    "BackupFails": {"quorate_backup_failing": "1x30"},
    "AuditEventsLost": {"quorate_audit_dropped": "0x29 1"},
}
# The alert that must fire, if any, and the values of the series that raise it.
type Case = tuple[str | None, dict[str, str]]
BORDERLINE: list[Case] = [
    ("ServiceDegraded", instances(passing="0x30", warning="2x30")),
    ("ServiceDegraded", instances(passing="0x30", warning="1x30", critical="1x30")),
    ("ServiceDown", instances(passing="0x30", critical="1x30", maintenance="1x30")),
    (None, instances(passing="0x30", maintenance="2x30")),
    (None, instances(maintenance="1x30")),
    (None, {"quorate_conditions_agents/advice": "1x30"}),
    # A deployment of ten minutes, and the restart of an only instance.
    (None, instances(critical="0x20 1x9")),
    (None, instances(passing="1x29 0", critical="0x29 1")),
]
# Series that Grafana's dashboard 13396 has panels for. Only agents with ACLs export them.
DASHBOARD_SERIES = {"consul_acl_ResolveToken_count", "consul_acl_apply_count"}

# A scraped series: its name, its labels and its value.
type Sample = tuple[str, str, str]
# Series that agents export only after a fault, because their labels name the fault. A scrape never has them.
AFTER_A_FAULT: list[Sample] = [("quorate_raft_digest_differs", '{job="fra",server="server",table="kv"}', "0")]


def settings(directory: Path, name: str) -> Settings:
    _, datacenter = AGENTS[name]
    common = {
        "datacenter": datacenter,
        "primary_datacenter": "fra",
        "acl": acl(initial_management=TOKEN, agent=TOKEN, replication=TOKEN),
        "verify_server_hostname": True,
    }
    if name == "client":
        return common | {"ca_file": f"{directory}/ca.pem", "auto_encrypt": {"tls": True}}
    common |= certify(directory, name, [f"DNS:server.{datacenter}.consul"])
    if name == "server":
        common["backup"] = {"directory": f"{directory}/backups"}
        common["audit"] = {"enabled": True, "sink": {"main": {"path": f"{directory}/audit.json"}}}
        return common | {"auto_encrypt": {"allow_tls": True}}
    alone = {"server": True, "bootstrap_expect": 1, "retry_join": None}
    return common | alone | {"retry_join_wan": [AGENTS["server"][0]], "retry_interval_wan": "1s"}


def scrape(names: set[str]) -> list[Sample]:
    """Returns the agents' samples of the named series. Raises `LookupError` if no agent has one of the series."""
    samples = list(AFTER_A_FAULT)
    for instance, (address, job) in AGENTS.items():
        url = f"http://{address}:8500/v1/agent/metrics?format=prometheus"
        text = fetch("GET", url, token=TOKEN, timeout_s=10).checked().text + "\nup 1"
        for name, labels, value in re.findall(r"^(\w+)(?:\{(.*)\})? (\S+)$", text, re.M):
            if name in names:
                samples.append((name, f'{{job="{job}",instance="{instance}",{labels}}}', value))
    if missing := names - {name for name, _, _ in samples}:
        raise LookupError(f"no agent has {', '.join(sorted(missing))}")
    return samples


def values(sample: Sample, fault: dict[str, str]) -> str:
    name, labels, value = sample
    status = "".join(re.findall(r'(?:status|severity)="(\w+)"', labels))
    return fault.get(f"{name}/{status}") or fault.get(name, f"{value}x30")


def case(samples: list[Sample], alert: str | None, fault: dict[str, str]) -> dict[str, Any]:
    series = [{"series": sample[0] + sample[1], "values": values(sample, fault)} for sample in samples]
    expected = [{"labels": f'{{alertname="Quorate{alert}"}}', "value": 1}] if alert else []
    firing = {"expr": 'group by (alertname) (ALERTS{alertstate="firing"})', "eval_time": "30m", "exp_samples": expected}
    return {"interval": "1m", "input_series": series, "promql_expr_test": [firing]}


def evaluate(samples: list[Sample], cases: list[Case], directory: Path) -> list[Sample]:
    """Returns the samples, or raises `ValueError` with the output of promtool."""
    file = directory / "test.json"
    file.write_text(json.dumps({"rule_files": [str(RULES)], "tests": [case(samples, *each) for each in cases]}))
    done = subprocess.run(["promtool", "test", "rules", file], capture_output=True, text=True, check=False)
    if done.returncode:
        raise ValueError(done.stdout + done.stderr)
    return samples


def main() -> None:
    programs.require("promtool", "openssl")
    agent = programs.executable(sys.argv[1]) if sys.argv[1:] else programs.built("agent")
    isolate()
    subprocess.run(["promtool", "check", "rules", RULES], check=True)
    rules = RULES.read_text()
    if untested := set(re.findall(r"alert: (?:Quorate)?(\w+)", rules)) - FAULTS.keys():
        sys.exit(f"add {', '.join(untested)} to FAULTS")
    names = {"up", *re.findall(r"\b(?:consul|quorate|process)_\w+", rules), *DASHBOARD_SERIES}
    addresses = {name: address for name, (address, _) in AGENTS.items()}
    with Cluster(agent, addresses, [addresses["server"]]) as cluster:
        certify(cluster.directory, "ca")
        for name in AGENTS:
            cluster.configure(name, settings(cluster.directory, name))
            cluster.start(name)

        def healthy() -> list[Sample]:
            cluster.check_running()
            return evaluate(scrape(names), [(None, {})], cluster.directory)

        samples = wait_for("no alert fires", healthy, every_s=1, retry_on=(OSError, LookupError, ValueError))
        evaluate(samples, [*FAULTS.items(), *BORDERLINE], cluster.directory)
    print(f"healthy agents raise no alert, and each of {len(FAULTS)} faults raises its own")


if __name__ == "__main__":
    main()
