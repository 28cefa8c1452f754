"""Implements `seal`, `open` and `rewrap`: the broker handles the data key, and the data stays in this process."""

import dataclasses
import time
from collections.abc import Hashable, Mapping
from typing import Any

from lastmile import _envelope as envelope
from lastmile._cache import ONLY_HITS, CacheMissError, DataKeyCache, Fetch, FetchedKey
from lastmile._caller import Caller
from lastmile._envelope import DATA_KEY_BYTES, EnvelopeError, Header
from lastmile._errors import LastmileError, Performed
from lastmile._formats import is_guess_limited, right_call_for
from lastmile._requests import CallOptions, check_option_names
from lastmile._results import Ciphertext, Plaintext, log_position

# 64 KiB of plaintext, and room for the header.
_MAX_DIRECT_BYTES = 128 * 1024
# The broker refuses a label for an RSA key with the first, and `_generate_for` an AES key without one with the second.
_OTHER_KEY_TYPE_REASONS = ("REQUEST_INVALID", "KEY_UNUSABLE")
_AES_V3_REFUSAL = (
    "it is an envelope of version 3 under an AES key, which can be forged. If you stored such envelopes, convert them "
    "with `lastmile re-encrypt --new-data-key --allow-aes-envelope-v3`, and read them meanwhile with "
    "`allow_aes_envelope_v3=True`"
)
_DENIAL_HINTS = {
    "GenerateDataKey": "`seal` needs the operation generate-data-key",
    "Decrypt": "`open` needs the operation decrypt",
    "ReEncrypt": "`rewrap` needs the operation re-encrypt",
}


@dataclasses.dataclass(kw_only=True, repr=False)
class EnvelopeCall:
    """One call, whose requests share a deadline. `versions` is the client's cache of each key's envelope version."""

    caller: Caller
    versions: dict[str, int]
    cache: DataKeyCache | None
    allows_aes_v3: bool
    key: str
    associated_data: bytes
    encryption_context: Mapping[str, object]
    options: CallOptions

    def __post_init__(self) -> None:
        self._deadline = self.caller.deadline(self.options.get("timeout"))
        self._performed: Performed = "no"

    def seal(self, plaintext: bytes) -> Ciphertext:
        """Writes the newest envelope version that the key supports."""
        key = self._cached("seal", self._generate_newest)
        sealed = envelope.seal_envelope(
            key.envelope_version, key.plaintext, key.wrapped, self.associated_data, plaintext
        )
        return Ciphertext(sealed, key.version, key.log)

    def open(self, value: bytes) -> Plaintext:
        """Also reads a direct ciphertext."""
        try:
            header = _accepted_header(value, allows_aes_v3=self.allows_aes_v3)
            if header is None:
                return self._open_direct(value)
            key = self._unwrap(header)
            plaintext = envelope.open_envelope(value, header, key.plaintext, self.associated_data)
        except EnvelopeError as error:
            raise self._rejection("open", error) from None
        return Plaintext(plaintext, key.version, key.log)

    def rewrap(self, value: bytes) -> Ciphertext:
        """Keeps the frames and the envelope version. Also re-encrypts a direct ciphertext."""
        try:
            header = _accepted_header(value, allows_aes_v3=False)
            if header is not None and header.version == 1:
                raise EnvelopeError("an envelope of version 1 needs a new data key: call `open` and then `seal`")
            response = self._use_stored("ReEncrypt", value, header, data_key=header is not None)
            rewrapped = response.ciphertext
            if header is not None:
                rewrapped = _rewrapped_header(header, rewrapped) + envelope.frames_of(value, header)
        except EnvelopeError as error:
            raise self._rejection("rewrap", error) from None
        return Ciphertext(rewrapped, response.version, log_position(response))

    def _open_direct(self, value: bytes) -> Plaintext:
        response = self._use_stored("Decrypt", value, None)
        # Whoever can write to the database could store an envelope's wrapped key as a value.
        if envelope.may_be_data_key(response.plaintext, self.associated_data):
            raise EnvelopeError("it may be the data key of an envelope; if it is a value, call `decrypt`")
        return Plaintext(response.plaintext, response.version, log_position(response))

    def _unwrap(self, header: Header) -> FetchedKey:
        """Never returns a key that `seal` has cached, because the permission to encrypt is not one to decrypt."""

        def fetch(share: bool) -> FetchedKey:
            key = self._use_stored("Decrypt", b"", header)
            is_shared = share and key.cacheable and len(key.plaintext) == DATA_KEY_BYTES
            return FetchedKey(key.plaintext, header.wrapped, header.version, key.version, log_position(key), is_shared)

        if not header.salt:
            return fetch(False)
        # Only the broker checks the label, so a key that it unwrapped for one version must not open another.
        return self._cached((header.version, header.wrapped), fetch)

    def _cached(self, use: Hashable, fetch: Fetch) -> FetchedKey:
        if self.cache is None or self.options.get("wait_for_approval"):
            return fetch(False)
        check_option_names(self.options)
        # Rules can require a request context, so a call with another one must not inherit the decision.
        scope = (use, self.key, tuple(sorted(self.encryption_context.items())), self.options.get("context"))
        try:
            hash(scope)
        except TypeError:
            # The request reports which argument has the wrong type.
            return fetch(False)
        key = self.cache.get(scope, self._deadline, fetch)
        self._performed = "yes"
        return key

    def _generate_newest(self, share: bool) -> FetchedKey:
        """Looks the key's type up first, because the broker would audit a label for an RSA key as a refusal."""
        expected = self.versions.get(self.key) or self._look_up_version()
        try:
            return self._generate_for(expected, share)
        except LastmileError as error:
            if error.reason not in _OTHER_KEY_TYPE_REASONS:
                raise
            # An imported key version can have another type than the one before it.
            current = self._look_up_version()
            if current == expected:
                raise
        return self._generate_for(current, share)

    def _look_up_version(self) -> int:
        for listed in self._call("ListKeys", keys=[self.key]).keys:
            if listed.key == self.key:
                self.versions[self.key] = 3 if "RSA-OAEP-256" in listed.algorithms else 4
                return self.versions[self.key]
        # The request for the data key reports why the key is missing.
        return 4

    def _generate_for(self, version: int, share: bool) -> FetchedKey:
        label = envelope.wrapping_data(version)
        key = self._use("GenerateDataKey", length=DATA_KEY_BYTES, associated_data=label, shared=share)
        if len(key.plaintext) != DATA_KEY_BYTES or not key.wrapped:
            raise LastmileError("PROTOCOL_MISMATCH", "the response has no data key of 32 bytes", "yes")
        if is_guess_limited(key.wrapped):
            message = "the key has `maxDecryptions`, and an envelope would allow unlimited guesses: use `encrypt`"
            raise LastmileError("KEY_UNUSABLE", message, "yes")
        if envelope.is_aes_v3(version, key.wrapped):
            message = "the key changed from RSA to AES during the call: seal the value again"
            raise LastmileError("KEY_UNUSABLE", message, "yes")
        return FetchedKey(key.plaintext, key.wrapped, version, key.version, log_position(key), share and key.cacheable)

    def _use_stored(self, method: str, value: bytes, header: Header | None, **fields: Any) -> Any:
        if header is None:
            return self._use(method, ciphertext=value, associated_data=self.associated_data, **fields)
        label = envelope.wrapping_data(header.version, self.associated_data)
        return self._use(method, ciphertext=header.wrapped, associated_data=label, **fields)

    def _use(self, method: str, **fields: Any) -> Any:
        try:
            response = self._call(method, key=self.key, encryption_context=self.encryption_context, **fields)
        except LastmileError as error:
            if error.reason != "POLICY_DENIED":
                raise
            message = f"{error.message}; {_DENIAL_HINTS[method]}"
            raise LastmileError(error.reason, message, error.performed, error.metadata, error.retry_after) from None
        self._performed = "yes"
        return response

    def _call(self, method: str, **fields: Any) -> Any:
        if ONLY_HITS.get():
            raise CacheMissError
        return self.caller.call(method, {**self.options, "timeout": self._deadline - time.monotonic()}, **fields)

    def _rejection(self, verb: str, error: EnvelopeError) -> LastmileError:
        return LastmileError("CIPHERTEXT_REJECTED", f"cannot {verb} the ciphertext: {error}", self._performed)


def _accepted_header(value: bytes, *, allows_aes_v3: bool) -> Header | None:
    """Returns None for what may be a direct ciphertext."""
    header = envelope.read_header(value)
    if header is not None:
        if envelope.is_aes_v3(header.version, header.wrapped) and not allows_aes_v3:
            raise EnvelopeError(_AES_V3_REFUSAL)
        return header
    if advice := right_call_for(value):
        raise EnvelopeError(advice)
    if len(value) > _MAX_DIRECT_BYTES:
        raise EnvelopeError("it is not an envelope, and is too long for a direct ciphertext")
    return None


def _rewrapped_header(header: Header, wrapped: bytes) -> bytes:
    """The result replaces the stored value, and a broker that ignores `data_key` does not check the key's type."""
    if envelope.is_aes_v3(header.version, wrapped):
        raise EnvelopeError(
            "its key changed from RSA to AES: replace its data key with `lastmile re-encrypt --new-data-key`"
        )
    return bytes(dataclasses.replace(header, wrapped=wrapped))
