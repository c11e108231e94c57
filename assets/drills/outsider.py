"""Checks that no step lets an outsider do more than before: a host of the lab without token, certificate or key."""

import socket
import ssl
import struct
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial

from lab.hosts import address

from .testbed import BALANCER, Testbed

# The procedures use no balancer, so its host knows nothing of the cluster.
HOST = BALANCER
# An attempt that waits longer, as for a leader, shows nothing.
PATIENCE_S = 1
# The first bytes of a connection to the RPC port. The hello of the agents' own protocol offers all versions.
TLS, MULTIPLEXED, HELLO = b"\x03", b"\x04", b"\x40\x01\xff\x01"
# The head of a yamux frame: version, type, flags, stream and length.
YAMUX_HEAD = struct.Struct(">BBHII")
YAMUX_DATA, YAMUX_SYN = 0, 1
# The first bytes of gossip messages.
PUSH_PULL, COMPRESSED = b"\x06", b"\x09"
KEY = "outsider"

# Whether an attempt has succeeded, or None if its answer does not show that.
type Outcome = bool | None
type Attempt = Callable[[socket.socket, str], Outcome]


@dataclass(frozen=True)
class Action:
    port: int
    name: str
    # Gets a connection to the port, and the name of the datacenter.
    attempt: Attempt

    def __str__(self) -> str:
        return f"{self.name} at port {self.port}"


def packed(value: object) -> bytes:
    """Encodes short texts, small numbers and small maps as MessagePack."""
    match value:
        case bool():
            return b"\xc3" if value else b"\xc2"
        case int():
            return bytes([value])
        case str():
            return bytes([0xA0 + len(value)]) + value.encode()
        case dict():
            return bytes([0x80 + len(value)]) + b"".join(packed(key) + packed(it) for key, it in value.items())
    raise TypeError(f"cannot encode {value!r}")


def with_tls(connection: socket.socket) -> ssl.SSLSocket:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context.wrap_socket(connection)


def connect(_connection: socket.socket, _datacenter: str) -> Outcome:
    return True


def use_https(connection: socket.socket, _datacenter: str) -> Outcome:
    with with_tls(connection) as tls:
        tls.sendall(b"GET /v1/status/leader HTTP/1.0\r\n\r\n")
        return tls.recv(16).startswith(b"HTTP/")


def read_members(connection: socket.socket, _datacenter: str) -> Outcome:
    connection.sendall(PUSH_PULL + packed({"Nodes": 0, "UserStateLen": 0, "Join": False}))
    return connection.recv(1) in (PUSH_PULL, COMPRESSED)


def join_rpc(connection: socket.socket, _datacenter: str) -> Outcome:
    """Opens the protocol that carries Raft, which has no ACLs. The second byte of the answer is the common version."""
    connection.sendall(HELLO)
    return any(connection.recv(len(HELLO))[1:2])


def first_data(connection: socket.socket) -> bytes:
    """Returns the payload of the first yamux frame that has one, or nothing if the connection ends before."""
    with connection.makefile("rb") as frames:
        while head := frames.read(YAMUX_HEAD.size):
            _, kind, _, _, length = YAMUX_HEAD.unpack(head)
            if kind == YAMUX_DATA and length:
                return frames.read(length)
    return b""


def call(method: str, arguments: dict[str, object], mark: str, connection: socket.socket, datacenter: str) -> Outcome:
    """Calls a method of Consul's RPC. The answer must contain `mark`, since ACLs filter a list instead of an error."""
    request = packed({"ServiceMethod": method, "Seq": 1}) + packed({"Datacenter": datacenter} | arguments)
    connection.sendall(MULTIPLEXED + YAMUX_HEAD.pack(0, YAMUX_DATA, YAMUX_SYN, 1, len(request)) + request)
    answer = first_data(connection)
    if not answer or b"Permission denied" in answer:
        return False
    has_no_error = packed("Error") + packed("") in answer
    return mark.encode() in answer if has_no_error else None


def over_tls(attempt: Attempt, connection: socket.socket, datacenter: str) -> Outcome:
    connection.sendall(TLS)
    with with_tls(connection) as tls:
        return attempt(tls, datacenter)


RPC_ATTEMPTS: dict[str, Attempt] = {
    "talk as an agent": join_rpc,
    "list the nodes": partial(call, "Catalog.ListNodes", {}, "Address"),
    "read a key": partial(call, "KVS.Get", {"Key": KEY}, ""),
    # The key does not exist, so this write changes nothing.
    "write a key": partial(call, "KVS.Apply", {"Op": "cas", "DirEnt": {"Key": KEY, "ModifyIndex": 1}}, ""),
}
ACTIONS = [
    *(Action(8300, name, it) for name, it in RPC_ATTEMPTS.items()),
    *(Action(port, "read the members", read_members) for port in (8301, 8302)),
    Action(8501, "use HTTPS", use_https),
    *(Action(port, "connect", connect) for port in (8500, 8502, 8503, 8600)),
]


class Outsider:
    def __init__(self, cluster: Testbed) -> None:
        self.cluster = cluster
        # The last known outcome of each action at each host.
        self.outcomes: dict[tuple[str, Action], bool] = {}

    def abilities(self) -> set[str]:
        return {str(action) for (_, action), succeeds in self.outcomes.items() if succeeds}

    def gains(self, hosts: Sequence[str]) -> list[str]:
        """Tries each action at these hosts, and describes those that succeed now and had failed before."""
        with ThreadPoolExecutor() as pool:
            now = {key: succeeds for found in pool.map(self.survey, hosts) for key, succeeds in found.items()}
        gained = [key for key, succeeds in now.items() if succeeds and self.outcomes.get(key) is False]
        self.outcomes |= now
        return [f"{action} of {host}" for host, action in gained]

    def survey(self, host: str) -> dict[tuple[str, Action], bool]:
        """Returns nothing for a stopped agent, whose closed ports are no protection."""
        if not self.has_agent(host):
            return {}
        with ThreadPoolExecutor(len(ACTIONS)) as pool:
            outcomes = zip(ACTIONS, pool.map(partial(self.outcome, host), ACTIONS), strict=True)
        known = {(host, action): outcome for action, outcome in outcomes if outcome is not None}
        return known if self.has_agent(host) else {}

    def has_agent(self, host: str) -> bool:
        """A starting agent listens before it answers, and opens its other ports in between."""
        status, _ = self.cluster.request("outsider", host, None, None, PATIENCE_S)
        return status != 0

    def outcome(self, host: str, action: Action) -> Outcome:
        outcome = self.try_once(host, action.port, action.attempt)
        # The RPC port also speaks TLS, which by itself keeps nobody out.
        if action.port == 8300 and outcome is False:
            return self.try_once(host, action.port, partial(over_tls, action.attempt))
        return outcome

    def try_once(self, host: str, port: int, attempt: Attempt) -> Outcome:
        try:
            with self.cluster.lab.connect(HOST, port, PATIENCE_S, address(host)) as connection:
                return attempt(connection, self.cluster.datacenter)
        except TimeoutError:
            return None
        except ConnectionError, ssl.SSLError:
            return False
