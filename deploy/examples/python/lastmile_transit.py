"""Signs, encrypts and decrypts through the Transit socket of lastmile-agent, using only the standard library.

See docs/integrations/go-and-python.md.
"""

import base64
import collections
import contextlib
import http.client
import json
import os
import socket
import urllib.parse

Signed = collections.namedtuple("Signed", "signature version")
PublicKey = collections.namedtuple("PublicKey", "public_key version")


class LastmileError(Exception):
    """A refused request. `reason`, such as POLICY_DENIED, and `performed` are None if the agent itself refused."""

    def __init__(self, message, reason=None, performed=None):
        super().__init__(message)
        self.reason, self.performed = reason, performed


class Client:
    """A thread-safe client. The agent's --timeout and --wait-for-approval limit each call."""

    def __init__(self, path=None):
        self._path = path or os.environ.get("LASTMILE_TRANSIT_SOCKET")
        if not self._path:
            raise ValueError("no socket: run under `lastmile-agent exec`, which sets LASTMILE_TRANSIT_SOCKET")

    def public_key(self, key, version=0):
        """Returns PEM (for Ed25519, raw base64) and its version. Version 0 is the active one."""
        found = self._call("keys", key)
        version = version or found["latest_version"]
        public_key = found["keys"].get(str(version), {}).get("public_key")
        if public_key is None:
            raise LastmileError(f"{key}@{version} has no single usable ECDSA, RSA or Ed25519 public key")
        return PublicKey(public_key, version)

    def sign(self, key, message, version=0, **parameters):
        """Returns the signature's bytes and its version. `parameters` are Transit's, such as `hash_algorithm`."""
        signed = self._call("sign", key, input=_base64(message), key_version=version, **parameters)
        # Accepts both alphabets, because marshaling_algorithm="jws" gives unpadded base64url.
        encoded = signed["signature"].split(":")[2].replace("-", "+").replace("_", "/")
        return Signed(base64.b64decode(encoded + "=" * (-len(encoded) % 4)), signed["key_version"])

    def encrypt(self, key, plaintext, associated_data=b""):
        """Returns a `vault:vVERSION:...` string."""
        result = self._call("encrypt", key, plaintext=_base64(plaintext), associated_data=_base64(associated_data))
        return result["ciphertext"]

    def decrypt(self, key, ciphertext, associated_data=b""):
        """Returns the plaintext's bytes. The ciphertext names its version."""
        result = self._call("decrypt", key, ciphertext=ciphertext, associated_data=_base64(associated_data))
        return base64.b64decode(result["plaintext"])

    def _call(self, endpoint, key, **body):
        path = f"/v1/transit/{endpoint}/{urllib.parse.quote(key, safe='')}"
        with contextlib.closing(http.client.HTTPConnection("localhost")) as connection:
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.connect(os.fspath(self._path))
            connection.request("POST" if body else "GET", path, json.dumps(body) if body else None)
            with connection.getresponse() as response:
                result = json.load(response)
        if response.status != 200:
            raise LastmileError("; ".join(result["errors"]), result.get("reason"), result.get("performed"))
        return result["data"]


def _base64(data):
    return base64.b64encode(data).decode()
