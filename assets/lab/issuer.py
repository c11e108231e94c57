"""An identity provider for logins: an RSA key that signs JWTs with `openssl`."""

import base64
import json
import subprocess
import tempfile
import time


def _openssl(*words: str, stdin: bytes = b"") -> bytes:
    return subprocess.run(["openssl", *words], input=stdin, capture_output=True, check=True).stdout


def _encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class Issuer:
    def __init__(self) -> None:
        self._key = _openssl("genrsa", "2048")
        self.public_key = _openssl("rsa", "-pubout", stdin=self._key).decode()

    def key_set(self) -> dict[str, object]:
        """Returns the public key as a JWKS."""
        modulus = _openssl("rsa", "-noout", "-modulus", stdin=self._key).decode().removeprefix("Modulus=")
        return {"keys": [{"kty": "RSA", "e": "AQAB", "n": _encode(bytes.fromhex(modulus))}]}

    def sign(self, claims: dict[str, object], algorithm: str = "RS256") -> str:
        """Returns a JWT for the next hour, unless the claims say otherwise.

        `algorithm` goes only into the header: the signature is always RS256.
        """
        now = int(time.time())
        parts = [{"alg": algorithm, "typ": "JWT"}, {"iat": now, "nbf": now, "exp": now + 3600, **claims}]
        text = ".".join(_encode(json.dumps(part).encode()) for part in parts)
        with tempfile.NamedTemporaryFile() as key:
            key.write(self._key)
            key.flush()
            return f"{text}.{_encode(_openssl('dgst', '-sha256', '-sign', key.name, stdin=text.encode()))}"
