"""Changes a value in the Raft snapshots of servers, so that their states differ while all checksums hold."""

import signal
import zlib
from collections.abc import Mapping
from pathlib import Path

from lab.cluster import until
from lab.launcher import Settings

from .testbed import Testbed

FREQUENT_SNAPSHOTS: Settings = {"raft_snapshot_threshold": 1, "raft_snapshot_interval": "2s"}
PLANTED_KEY = "kv/planted"
RIGHT_VALUE = "1111122222"


def plant_difference(cluster: Testbed, data_dirs: Mapping[str, Path]) -> None:
    """Gives each of these servers another wrong value. The cluster must have FREQUENT_SNAPSHOTS."""
    right = RIGHT_VALUE.encode()

    def newest(host: str) -> list[Path]:
        return sorted(data_dirs[host].glob("raft/snapshots/*.snap"))[-1:]

    def has_value(host: str) -> bool:
        return any(right in it.read_bytes() for it in newest(host))

    until("the key is written", lambda: cluster.ask(PLANTED_KEY, body=RIGHT_VALUE))
    until("the snapshots have it", lambda: all(map(has_value, data_dirs)))
    for host in data_dirs:
        cluster.stop(host, signal.SIGTERM)
    for host in data_dirs:
        [file] = newest(host)
        data = file.read_bytes().replace(right, host.encode().rjust(len(right), b"3"))
        file.write_bytes(data[:12] + zlib.crc32(data[16:]).to_bytes(4, "little") + data[16:])
        cluster.start(host)
