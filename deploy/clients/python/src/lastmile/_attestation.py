"""Exchanges token files for a credential, and renews it. See docs/reference/credentials-and-proofs.md."""

import base64
import contextlib
import hashlib
import json
import re
import threading
import time
from collections.abc import Sequence
from typing import cast

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, utils

from lastmile._connection import Connection
from lastmile._errors import LastmileError, Retryable, copy_of
from lastmile._fork import CRYPTO_LOCK
from lastmile._green import start_thread
from lastmile._location import INVALID_TEXT, decode_text
from lastmile._profile import TokenFile
from lastmile._retry import is_retryable
from lastmile.v1 import attestation_pb2 as api

# Calls share an attestation, so their deadlines do not apply to it.
_ATTEST_SECONDS = 15.0
# A failure is repeated to callers for this long, before the client asks the broker again.
_REJECTION_SECONDS = 1.0
_OUTAGE_SECONDS = 0.05
_TRANSIENT_REASONS = ("DEADLINE_EXCEEDED", "CANCELLED", "EVIDENCE_CHALLENGE_INVALID", "EVIDENCE_UNVERIFIABLE")
_MAX_TOKEN_BYTES = 64 * 1024
_JWT = re.compile(rb"([\w-]+)\.[\w-]+\.[\w-]*")


class Attester:
    """Holds the credential of one connection.

    The first call after half of its lifetime starts a renewal and proceeds with the current one. An idle client does
    nothing.
    """

    def __init__(self, connection: Connection, tokens: Sequence[TokenFile]) -> None:
        self._connection = connection
        self._tokens = tokens
        self._changed = threading.Condition()
        self._credential = ""
        self._usable_until = 0.0
        self._due_at = 0.0
        self._is_attesting = False
        self._failure: LastmileError | None = None

    def credential(self, deadline: float) -> str:
        """Returns a valid credential, or nothing if the certificate alone is the identity."""
        if not self._tokens:
            return ""
        with self._changed:
            if not self._is_attesting and time.monotonic() >= self._due_at:
                start_thread("lastmile-attester", self._renew)
                self._is_attesting = True
            self._changed.wait_for(lambda: self._is_usable() or not self._is_attesting, deadline - time.monotonic())
            if self._is_usable():
                return self._credential
            if self._is_attesting:
                raise LastmileError("DEADLINE_EXCEEDED", "the deadline passed while the client was attesting")
            if self._failure is not None:
                raise copy_of(self._failure, "no", type(self._failure))
            raise Retryable("CREDENTIAL_EXPIRED", "the new credential expired before it could be used")

    def discard(self, credential: str) -> None:
        """Forgets a credential that the broker has rejected, unless another call has already replaced it."""
        with self._changed:
            if credential == self._credential:
                self._credential = ""
                self._usable_until = self._due_at = 0.0

    def _is_usable(self) -> bool:
        return time.monotonic() < self._usable_until

    def _renew(self) -> None:
        try:
            self._attest()
        except LastmileError as error:
            self._note_failure(error)
        finally:
            with self._changed:
                self._is_attesting = False
                self._changed.notify_all()

    def _attest(self) -> None:
        call = self._connection.call
        deadline = time.monotonic() + _ATTEST_SECONDS
        evidence = [api.Evidence(kind=token.kind, content=_read_token(token)) for token in self._tokens]
        issued = call("Attestation/GetChallenge", api.GetChallengeRequest(), api.GetChallengeResponse, deadline)
        lines = ["lastmile-attest-v1", issued.challenge.hex(), "certificate"]
        lines += [f"{item.kind} {hashlib.sha256(item.content).hexdigest()}" for item in evidence]
        # A profile with tokens has no certificate, so its key is P-256.
        signature = _sign(cast(ec.EllipticCurvePrivateKey, self._connection.identity.key), "\n".join(lines).encode())
        request = api.AttestRequest(challenge=issued.challenge, evidence=evidence, key_signature=signature)
        asked_at = time.monotonic()
        response = call("Attestation/Attest", request, api.AttestResponse, deadline)
        if not re.fullmatch(r"[!-~]{1,8192}", response.credential):
            raise LastmileError("PROTOCOL_MISMATCH", "the Attest response has no credential")
        lifetime = response.expires_in_ms / 1000
        with self._changed:
            self._credential = response.credential
            self._due_at = asked_at + lifetime / 2
            self._usable_until = asked_at + 0.95 * lifetime
            self._failure = None

    def _note_failure(self, error: LastmileError) -> None:
        is_transient = error.reason in _TRANSIENT_REASONS or is_retryable(error, is_idempotent=True)
        now = time.monotonic()
        with self._changed:
            self._failure = copy_of(error, "no", Retryable if is_transient else LastmileError)
            if self._is_usable():
                # Try more often as the expiry approaches, but not on every call.
                self._due_at = now + max(_REJECTION_SECONDS, (self._usable_until - now) / 8)
            else:
                self._due_at = now + (_OUTAGE_SECONDS if is_transient else _REJECTION_SECONDS)


def _read_token(token: TokenFile) -> bytes:
    try:
        content = token.path.read_bytes(_MAX_TOKEN_BYTES + 1)
    except OSError as error:
        raise LastmileError("EVIDENCE_UNAVAILABLE", f"no JWT from the file {token.path}: {error.strerror}") from None
    problem = "does not hold a JWT in compact form"
    try:
        jwt = decode_text(content).strip().encode()
        # A wrong path must not send another secret to the broker.
        if len(content) <= _MAX_TOKEN_BYTES and _is_jwt(jwt):
            return jwt
    except UnicodeError:
        problem = INVALID_TEXT
    # The decoder's error holds the whole token, so it must not become this error's `__context__`.
    raise LastmileError("EVIDENCE_UNAVAILABLE", f"the file {token.path} {problem}")


def _is_jwt(text: bytes) -> bool:
    if match := _JWT.fullmatch(text):
        with contextlib.suppress(ValueError):
            return isinstance(json.loads(base64.urlsafe_b64decode(match[1] + b"==")), dict)
    return False


def _sign(key: ec.EllipticCurvePrivateKey, message: bytes) -> bytes:
    """Signs with ES256 (RFC 7518)."""
    with CRYPTO_LOCK:
        r, s = utils.decode_dss_signature(key.sign(message, ec.ECDSA(hashes.SHA256())))
    return r.to_bytes(32, "big") + s.to_bytes(32, "big")
