"""HashiCorp's tests of their Go client, each of which starts its own agents."""

import os
import re
import shutil
import subprocess
import tomllib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from stack.install import GO_PACKAGES
from stack.sandbox import UNSHARE
from stack.steps import certificate, command, expect, record, step, tail, write

JOBS = 4
# Two listed tests wait for the CA until this limit.
TEST_SECONDS = 60
LIST = Path(__file__).with_name("go_client.toml")
# The agent's configuration, banner and log, which the tests print between their own lines.
AGENT_OUTPUT = re.compile(
    r".*(CONFIG JSON|\[(TRACE|DEBUG|INFO|WARN|ERROR)\]).*|^==> Starting(?s:.*?)as it occurs:", re.M
)


def binary(package: str) -> str:
    return f"{Path(package).name}.test"


def run_test(package: str, name: str) -> tuple[bool, str]:
    """Returns whether a test passed, and its output. A test that skips itself has not passed."""
    words = [*UNSHARE, "sh", "-ec", 'ip link set lo up; exec "$@"', "sh", binary(package)]
    words += ["-test.v", f"-test.run=^{name}$", f"-test.timeout={TEST_SECONDS}s"]
    done = subprocess.run(words, cwd=f"source/{package}", stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    output = done.stdout.decode(errors="replace")
    write(f"logs/{name}.log", output)
    return done.returncode == 0 and f"--- PASS: {name} (" in output and "--- SKIP" not in output, output


def run() -> None:
    with step("every listed test exists", is_needed=True):
        shutil.copytree(Path(os.environ["STACK_PREFIX"], "source"), "source", symlinks=True)
        # The certificates that come with the tests expired in 2022.
        folder = "source/test/client_certs"
        certificate(f"{folder}/rootca", "ca")
        certificate(f"{folder}/server", "consul.test", ca=f"{folder}/rootca")
        certificate(f"{folder}/client", "client.test", ca=f"{folder}/rootca")
        tests = {name: one for one in GO_PACKAGES for name in command(binary(one), "-test.list=^Test").split()}
        listed = {
            name: group["reason"] for group in tomllib.loads(LIST.read_text())["group"] for name in group["tests"]
        }
        expect(sorted(listed.keys() - tests.keys()), [])

    pool = ThreadPoolExecutor(JOBS)
    try:
        for name, (has_passed, output) in zip(tests, pool.map(run_test, tests.values(), tests), strict=True):
            if name in listed and has_passed:
                record("FAILED", name, f"passes, so its entry in {LIST.name} is stale")
            elif name in listed:
                record("listed", name, listed[name])
            elif has_passed:
                record("ok", name)
            else:
                record("FAILED", name, "\n" + tail(AGENT_OUTPUT.sub("", output), 30))
    finally:
        pool.shutdown(wait=False, cancel_futures=True)
