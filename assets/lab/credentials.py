"""The certificates, the gossip key and the tokens of the production set-up."""

import base64
import subprocess
import uuid
from collections.abc import Sequence
from pathlib import Path

from lab.launcher import Settings

GOSSIP_KEY = base64.b64encode(bytes(range(32))).decode()
ROTATED_KEY = base64.b64encode(bytes(range(224, 256))).decode()
# The management token.
TOKEN = "6f1d2a9e-0000-4000-8000-00000000c0de"
ACL: Settings = {"enabled": True, "default_policy": "deny"}
# Encrypts gossip, verifies the servers, and serves HTTPS. It needs the settings of `certify`.
ENCRYPTION: Settings = {
    "encrypt": GOSSIP_KEY,
    "verify_outgoing": True,
    "verify_server_hostname": True,
    "ports": {"https": 8501},
}


def acl(**tokens: str) -> Settings:
    """Returns the `acl` block of an agent with these tokens. Consul 1.8.7 calls `initial_management` `master`."""
    return ACL | {"tokens": tokens}


def grant(access: str, *resources: str) -> str:
    return "".join(f'{it}_prefix "" {{ policy = "{access}" }}\n' for it in resources)


# The ACL rules of each token by name, except the agents' tokens.
RULES = {
    "dns": grant("read", "node", "service", "query"),
    "application": grant("write", "service", "key", "session") + grant("read", "node"),
    "read-only": grant("read", "agent", "node", "service", "key", "session", "event", "query")
    + 'operator = "read"\nkeyring = "read"\nacl = "read"',
    "operator": grant("write", "agent", "node", "service", "key", "session", "event", "query")
    + 'operator = "write"\nkeyring = "write"\nacl = "read"',
    "replication": grant("read", "service") + 'operator = "write"\nacl = "write"',
}


def agent_rules(node: str) -> str:
    return f'node "{node}" {{ policy = "write" }}\n' + grant("read", "node", "service")


def secret(name: str) -> str:
    """Returns the token of a key of `RULES`, of a host's agent, or of "management"."""
    return TOKEN if name == "management" else str(uuid.uuid5(uuid.UUID(TOKEN), name))


def certify(directory: Path, name: str, alternative_names: Sequence[str] = (), days: int = 365) -> Settings:
    """Writes NAME.pem and NAME.pem.key, and returns an agent's settings for them. Make "ca" first, which signs."""
    argv = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    argv += ["-days", str(days), "-subj", f"/CN={name}", "-out", f"{name}.pem", "-keyout", f"{name}.pem.key"]
    if name == "ca":
        # Python's default context verifies strictly, and refuses a CA without this extension.
        argv += ["-addext", "keyUsage=critical,digitalSignature,keyCertSign,cRLSign"]
    else:
        argv += ["-CA", "ca.pem", "-CAkey", "ca.pem.key", "-addext", "basicConstraints=critical,CA:FALSE"]
        argv += ["-addext", "extendedKeyUsage=serverAuth,clientAuth"]
        argv += ["-addext", f"subjectAltName={','.join([f'DNS:{name}', *alternative_names])}"]
    subprocess.run(argv, cwd=directory, check=True, capture_output=True)
    stem = f"{directory}/{name}.pem"
    return {"ca_file": f"{directory}/ca.pem", "cert_file": stem, "key_file": f"{stem}.key"}
