"""Runs the doctor in a cluster."""

import json
import subprocess
import time
from typing import Any

from .testbed import Testbed


def doctor(cluster: Testbed, at: str) -> tuple[list[dict[str, Any]], float]:
    """Returns the findings and the seconds of one run. A run without a report has the finding "error"."""
    began = time.monotonic()
    failure = {"id": "error", "severity": "error", "subject": ""}
    try:
        done = cluster.use("doctor", "--json", at=at)
        findings = json.loads(done.stdout) if done.stdout else [failure | {"evidence": done.stderr.strip()}]
    except subprocess.TimeoutExpired as error:
        findings = [failure | {"evidence": f"no report within {error.timeout:.0f} s"}]
    return findings, time.monotonic() - began
