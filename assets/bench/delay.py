"""A delay between servers on loopback: policy routing sends their ports through delay.c."""

import contextlib
import socket
import statistics
from collections.abc import Iterator, Sequence
from pathlib import Path

from bench.agents import compile_c, ip, now, routing_rules
from lab.launcher import Launcher, wait_for

DEVICE = "delay"
ONE_WAY_US = 1000
# The delayed ports carry Raft and forwarded requests: 8300 for the agents, and 2380 for etcd.
PORTS = (8300, 2380)


@contextlib.contextmanager
def between_servers(one_way_us: int = ONE_WAY_US, ports: Sequence[int] = PORTS) -> Iterator[None]:
    with Launcher() as launcher:

        def device_index() -> int:
            launcher.check_running()
            return socket.if_nametoindex(DEVICE)

        launcher.launch("delay", [compile_c("delay", launcher.directory), DEVICE, str(one_way_us)])
        wait_for("the TUN device", device_index, 10, retry_on=(OSError,))
        settings = {"route_localnet": "1", "accept_local": "1", "rp_filter": "0"}
        for name, value in settings.items():
            for device in "all", DEVICE:
                Path("/proc/sys/net/ipv4/conf", device, name).write_text(value)
        # The device gets no IPv6 address, because getaddrinfo would then return no IPv4 addresses to h2load.
        ip(f"link set {DEVICE} addrgenmode none")
        ip(f"link set {DEVICE} mtu 65535 up")
        ip(f"route add 127.0.0.0/8 dev {DEVICE} src 127.0.0.1 table 1")
        # `iif lo` matches a packet as it is sent, and not when it returns from the device, so it is delayed once.
        rules = [f"pref 1 iif lo {end} {port} lookup 1" for port in ports for end in ("sport", "dport")]
        with routing_rules(*rules):
            yield
        launcher.check_running()


def round_trip_ms() -> float:
    """Returns the median for one byte over TCP, on the port of the servers."""
    address = ("127.0.0.254", PORTS[0])
    times = []
    with (
        socket.create_server(address) as listener,
        socket.create_connection(address, 5) as near,
        listener.accept()[0] as far,
    ):
        far.settimeout(5)
        for _ in range(100):
            began = now()
            near.send(b"x")
            far.send(far.recv(1))
            near.recv(1)
            times.append(now() - began)
    return statistics.median(times) * 1e3
