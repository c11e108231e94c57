"""The procedures of security.md."""

import json
from functools import partial

from lab.cluster import until
from lab.hosts import address
from lab.issuer import Issuer

from .. import kinds, outsider, resolver
from ..kinds import SECURE
from ..reader import Reader, expect
from ..testbed import CLIENT, OPERATOR, SERVERS
from .procedure import AGENTS, UNSECURED_KINDS, add_server, expect_registration, form, procedure, restart_in_turn

ACLS = "security#acls"
AUTO_ENCRYPT = "security#certificates-from-the-servers"
LOGIN = "security#login"
LOST_TOKEN = "security#replace-a-lost-management-token"
RENEW = "security#renew-the-certificates"
ROTATE_BUILT_IN_CA = "security#rotate-the-built-in-ca"
ROTATE_CA = "security#rotate-the-ca"
ROTATE_KEY = "security#rotate-the-gossip-key"
RUNNING = "security#a-running-cluster"
SWITCH_TO_TLS = "security#switch-to-tls"

FILE_SERVER = """
import http.server, os, socketserver, sys
os.chdir(sys.argv[1])
socketserver.TCPServer(("", 80), http.server.SimpleHTTPRequestHandler).serve_forever()
"""


def form_secured(reader: Reader) -> None:
    kinds.form_secured(reader)
    reader.workload.start()


def findings(reader: Reader, rule: str) -> str:
    """Returns the evidence of the doctor's findings by this rule."""
    report = reader.shell("n1", "console doctor --json >report.json 2>/dev/null || [ $? != 1 ]; cat report.json")
    return "; ".join(it["evidence"] for it in json.loads(report) if it["id"] == rule)


def expect_refusal(reader: Reader, host: str) -> None:
    reader.shell(host, "CONSUL_HTTP_TOKEN= agent kv put web/test 1 2>&1 | grep 403")


def expect_operator_access(reader: Reader) -> None:
    https = f"CONSUL_HTTP_ADDR=https://{address('n1')}:8501"
    reader.shell(OPERATOR, f"cd secured/operator; . ./environment; {https} agent members")


def expect_outsider(reader: Reader, abilities: set[str]) -> None:
    def is_as_expected() -> bool:
        reader.expect_no_opening("the last step")
        return reader.outsider.abilities() == abilities

    until(f"an outsider can do exactly this: {', '.join(sorted(abilities)) or 'nothing'}", is_as_expected)


def expect_secured(reader: Reader) -> None:
    for host in AGENTS:
        expect_registration(reader, host)
        expect_refusal(reader, host)
    expect_operator_access(reader)
    expect_outsider(reader, set())
    unprotected = findings(reader, "unprotected")
    expect(not unprotected, unprotected)


@procedure(RUNNING, on=UNSECURED_KINDS, restarts_client=True)
def secure_running(reader: Reader) -> None:
    form(reader)
    reader.follow(SECURE, before="secure issue")
    gossip = set() if reader.gossip_key else {f"read the members at port {it}" for it in (8301, 8302)}
    expect_outsider(reader, gossip | {f"{it} at port 8300" for it in outsider.RPC_ATTEMPTS})
    reader.follow(RUNNING, before="round 2")
    for host in AGENTS:
        printed = reader.shell(host, "agent validate /etc/quorate")
        expect("transition.hcl" not in printed, f"validate objects to the manual's file: {printed}")
    restart_in_turn(reader)
    for step in reader.steps(RUNNING, "round 2"):
        if "rm " in step.text:
            kinds.secure(reader, "acl bootstrap")
        reader.take(step)
        restart_in_turn(reader)
    expect_secured(reader)


@procedure(SECURE, restarts_client=True, may_lose_lock=True)
def secure(reader: Reader) -> None:
    """Secured hosts take the steps before their first start."""
    form(reader)
    if not reader.is_secured:
        kinds.secure(reader)
    expect_secured(reader)
    if reader.gossip_key:
        expect(keys(reader) == {reader.gossip_key}, "the gossip key has changed")


@procedure(AUTO_ENCRYPT, ROTATE_BUILT_IN_CA)
def secure_auto_encrypt(reader: Reader) -> None:
    command = "agent secure init -auto-encrypt secured"
    expect(f"`{command}`" in reader.sections[AUTO_ENCRYPT].prose, f"{AUTO_ENCRYPT} does not print {command!r}")
    with reader.replacing({"agent secure init secured": command}):
        form_secured(reader)
    expect_secured(reader)
    kept = reader.cluster.path(CLIENT, f"{reader.data_dir(CLIENT)}/auto-encrypt.json")
    first = kept.read_text()
    reader.follow(ROTATE_BUILT_IN_CA)
    expect(len(reader.cluster.ask("connect/ca/roots")["Roots"]) == 2, "there is no new root")
    until("the client renews its certificate", lambda: kept.read_text() != first)


@procedure(RENEW, ROTATE_CA, restarts_client=True)
def renew_and_rotate_ca(reader: Reader) -> None:
    with reader.replacing({"secure issue": "secure issue -days 20"}):
        form_secured(reader)
    expect(findings(reader, "certificate-expiring"), "the doctor does not report the certificates")
    reader.follow(RENEW)
    until("the doctor reports no certificate", lambda: not findings(reader, "certificate-expiring"))
    trusted = reader.cluster.path(CLIENT, "/etc/quorate/tls/ca.pem")
    old_ca = trusted.read_text()
    for step in reader.steps(ROTATE_CA):
        reader.take(step)
        reader.follow(RENEW)
        expect_operator_access(reader)
    expect(old_ca.strip() not in trusted.read_text(), "the old CA is still trusted")
    # Only new connections show whether the new certificates are accepted.
    restart_in_turn(reader)


@procedure(SWITCH_TO_TLS, on=UNSECURED_KINDS, restarts_client=True)
def switch_to_tls(reader: Reader) -> None:
    form(reader)
    reader.follow(SWITCH_TO_TLS, before="round 1")
    for step in reader.steps(SWITCH_TO_TLS, "round 1"):
        reader.take(step)
        for host in AGENTS:
            reader.quote(SWITCH_TO_TLS, "systemctl reload", host)
        reader.workload.await_progress()
    until("the doctor reports no agent without TLS", lambda: "TLS" not in findings(reader, "unprotected"))
    restart_in_turn(reader)


def keys(reader: Reader) -> set[str]:
    return {
        key for pool in until("the keyring", lambda: reader.cluster.ask("operator/keyring")) for key in pool["Keys"]
    }


@procedure(ROTATE_KEY)
def rotate_gossip_key(reader: Reader) -> None:
    """A fresh cluster is secured first, to get a key. A migrated one has Consul's."""
    kinds.form(reader)
    if not reader.gossip_key and not reader.is_secured:
        kinds.secure(reader)
    reader.workload.start()
    reader.cluster.await_pools()
    [old_key] = keys(reader)
    reader.follow(ROTATE_KEY, before="-install")
    reader.gossip_key = reader.last_output.split()[-1]
    reader.words |= {"OLD_KEY": old_key, "NEW_KEY": reader.gossip_key}
    reader.follow(ROTATE_KEY, "-install")
    for host in AGENTS:
        reader.shell(host, f"if grep -rF {old_key} /etc/quorate/; then false; fi")
    add_server(reader, "n6")
    expect(keys(reader) == {reader.gossip_key}, "a keyring has another key")


def resolves_servers(reader: Reader, host: str) -> bool:
    query = resolver.query("consul.service.consul")
    with reader.cluster.lab.connect(host, 8600, 30) as connection, connection.makefile("rb") as response:
        connection.sendall(len(query).to_bytes(2) + query)
        # The length and the header of the response, up to its number of answers.
        return any(response.read(10)[8:])


@procedure(ACLS, on=UNSECURED_KINDS, restarts_client=True, may_lose_lock=True)
def enable_acls(reader: Reader) -> None:
    form(reader)
    reader.follow(ACLS, before="set-agent-token dns")
    reader.follow(SECURE, "systemctl restart", before="-name names")
    reader.follow(ACLS, "set-agent-token dns")
    for host in AGENTS:
        until(f"the DNS of {host} has an answer", partial(resolves_servers, reader, host))
        expect_registration(reader, host)
        expect_refusal(reader, host)


@procedure(LOST_TOKEN, LOGIN)
def replace_token_and_log_in(reader: Reader) -> None:
    cluster = reader.cluster
    form_secured(reader)
    reader.find_leader()
    reader.quote(LOST_TOKEN, "curl")
    reader.follow(LOST_TOKEN)
    reader.use_token(reader.words["SECRETID"])

    issuer = Issuer()
    cluster.write_file(CLIENT, "job.jwt", issuer.sign({"aud": "consul.io", "project": "web"}))
    (cluster.directory / "issuer").mkdir()
    (cluster.directory / "issuer/keys").write_text(json.dumps(issuer.key_set()))
    cluster.serve("issuer", OPERATOR, 80, ["python3", "-c", FILE_SERVER, str(cluster.directory / "issuer")])
    reader.words["https://ci.example.com"] = f"http://{address(OPERATOR)}"
    reader.follow(LOGIN)
    expect(cluster.ask("acl/tokens?authmethod=ci", SERVERS[0]) == [], "the token of the login is left")
