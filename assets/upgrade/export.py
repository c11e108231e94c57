"""Records the directory that `console export` of a release writes, and checks that a build plans and applies it."""

import json
import subprocess
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from upgrade.state import HOSTS, ROOT, ReleaseCluster, strip

# Releases before 0.5.0 have no such file.
ARCHIVE = "export.tar.xz"
COMMAND_LIMIT_S = 120
# The lists of the exported objects other than keys, each with the path that deletes an object.
LISTS = {
    "query": "query",
    "acl/binding-rules": "acl/binding-rule",
    "acl/roles": "acl/role",
    "acl/policies": "acl/policy",
}
# A directory has no IDs, indexes, locks or tokens of queries.
NOT_EXPORTED = {"ID", "Hash", "CreateIndex", "ModifyIndex", "RaftIndex", "LockIndex", "Session", "Token"}


def run(console: str, *words: str | Path) -> subprocess.CompletedProcess[str]:
    argv = [console, *words, "--addr", f"{HOSTS['one']}:8500", "--token", ROOT]
    return subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=COMMAND_LIMIT_S)


def failure(what: str, done: subprocess.CompletedProcess[str]) -> str | None:
    return f"{what} exits with {done.returncode}\n{done.stdout[-600:]}{done.stderr}" if done.returncode else None


def record(console: str, cluster: ReleaseCluster, out: Path) -> None:
    if text := failure("console export", run(console, "export", cluster.directory / "export")):
        raise ChildProcessError(text)
    with tarfile.open(out / ARCHIVE, "w:xz") as tar:
        tar.add(cluster.directory / "export", "export")


def contents(cluster: ReleaseCluster) -> dict[str, Any]:
    """Reads the exported objects without the console, whose plan would miss what it fails to read from the files."""
    lists = {path: cluster.get(path) for path in ("kv/?recurse", *LISTS)}
    # The list of policies lacks their rules.
    lists["acl/policies"] = [cluster.get(f"acl/policy/{policy['ID']}") for policy in lists["acl/policies"]]
    for policy in lists["acl/policies"]:
        # An export ends each file of rules with a newline.
        policy["Rules"] = policy["Rules"].rstrip("\n")
    return {name: strip(rows, NOT_EXPORTED) for name, rows in lists.items()}


def locks_without_a_file(cluster: ReleaseCluster, directory: Path) -> set[str]:
    """Since 0.6.0, an export leaves out the keys that a session holds."""
    held = [row["Key"] for row in cluster.get("kv/?recurse") if row.get("Session")]
    return {key for key in held if not (directory / "keys" / key).exists()}


def delete_exported(cluster: ReleaseCluster) -> None:
    cluster.call("DELETE", "kv/?recurse")
    for path, of_one in LISTS.items():
        for row in cluster.get(path):
            is_built_in = row["ID"].startswith("00000000-0000-0000-0000-")
            if not is_built_in and not row.get("Session"):
                cluster.call("DELETE", f"{of_one}/{row['ID']}")


def check(console: str, cluster: ReleaseCluster, release: Path) -> Iterator[str | None]:
    """Plans the directory against the release's restored backup. Then deletes its objects, and applies it."""
    subprocess.run(["tar", "--no-same-owner", "-xf", release / ARCHIVE, "-C", cluster.directory], check=True)
    directory = cluster.directory / "export"
    yield failure("the plan of the restored data", run(console, "plan", directory, "--prune"))
    before = contents(cluster)
    left_out = locks_without_a_file(cluster, directory)
    before["kv/?recurse"] = [row for row in before["kv/?recurse"] if row["Key"] not in left_out]
    delete_exported(cluster)
    if text := failure("apply", run(console, "apply", directory, "--yes")):
        yield text
        return
    yield failure("the plan after apply", run(console, "plan", directory, "--prune"))
    for name, rows in contents(cluster).items():
        changed = [row for row in before[name] if row not in rows] + [row for row in rows if row not in before[name]]
        yield f"apply has changed {name}: {json.dumps(changed):.600}" if changed else None
