"""Reads and writes envelopes in memory, as docs/reference/ciphertext-formats.md specifies."""

import hashlib
import hmac
import secrets
from collections.abc import Callable
from dataclasses import dataclass

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from lastmile._fork import CRYPTO_LOCK
from lastmile._formats import ENVELOPE_PREFIX, is_guess_limited, is_rsa

DATA_KEY_BYTES = 32
_MAGICS = {version: ENVELOPE_PREFIX + b"%d\n" % version for version in (1, 2, 3, 4)}
_VERSIONS = {magic: version for version, magic in _MAGICS.items()}
_MAGIC_BYTES = len(_MAGICS[1])
_MAGIC_DIGESTS = {version: hashlib.sha256(magic).digest() for version, magic in _MAGICS.items()}
_LABELS = {version: ENVELOPE_PREFIX + b"%d\0" % version for version in (1, 2, 4)}
_SALTED_VERSIONS = (3, 4)
_SALT_BYTES = 32
_COMMITMENT_BYTES = 32
_MAX_WRAPPED_BYTES = 65_536
_FRAME_BYTES = 65_536
_TAG_BYTES = 16


class EnvelopeError(Exception):
    """The envelope is damaged, truncated or unsupported. Callers never see this type."""


@dataclass(slots=True)
class Header:
    """Everything before the frames. `salt` and `commitment` are empty before version 3."""

    version: int
    wrapped: bytes
    salt: bytes = b""
    commitment: bytes = b""

    def __post_init__(self) -> None:
        if not 1 <= len(self.wrapped) <= _MAX_WRAPPED_BYTES:
            raise EnvelopeError("the header is damaged")
        # After one unwrap, guesses at the associated data could be tested without the broker counting them.
        if self.version in _SALTED_VERSIONS and is_guess_limited(self.wrapped):
            raise EnvelopeError(f"a key with `maxDecryptions` cannot protect an envelope of version {self.version}")

    def __bytes__(self) -> bytes:
        length = len(self.wrapped).to_bytes(4, "big")
        return _MAGICS[self.version] + length + self.wrapped + self.salt + self.commitment


def is_aes_v3(version: int, wrapped: bytes) -> bool:
    """Returns True if the data key has no label, although its key could bind one."""
    return version == 3 and not is_rsa(wrapped)


def wrapping_data(version: int, associated_data: bytes = b"") -> bytes:
    """Returns the associated data of the wrapped key, which keeps it apart from the key's other ciphertexts."""
    if version == 3:
        return b""
    if version == 4:
        return _LABELS[4]
    return _LABELS[version] + associated_data


def may_be_data_key(plaintext: bytes, associated_data: bytes) -> bool:
    """Returns True if the plaintext of a direct ciphertext could be the data key of some envelope."""
    if len(plaintext) != DATA_KEY_BYTES:
        return False
    return not associated_data or associated_data.startswith(tuple(_LABELS.values()))


def read_header(value: bytes) -> Header | None:
    """Returns None if the value is not an envelope."""
    if not value.startswith(ENVELOPE_PREFIX):
        return None
    version = _VERSIONS.get(value[:_MAGIC_BYTES])
    if version is None:
        raise EnvelopeError("its envelope version is unknown: it is damaged, or needs a newer library")
    wrapped_at = _MAGIC_BYTES + 4
    salt_at = wrapped_at + int.from_bytes(value[_MAGIC_BYTES:wrapped_at], "big")
    is_salted = version in _SALTED_VERSIONS
    commitment_at = salt_at + (_SALT_BYTES if is_salted else 0)
    end = commitment_at + (_COMMITMENT_BYTES if is_salted else 0)
    if end > len(value):
        raise EnvelopeError("the value ends within its header")
    return Header(version, value[wrapped_at:salt_at], value[salt_at:commitment_at], value[commitment_at:end])


def frames_of(envelope: bytes, header: Header) -> memoryview:
    """Returns what follows the header."""
    return memoryview(envelope)[len(bytes(header)) :]


def seal_envelope(version: int, data_key: bytes, wrapped: bytes, associated_data: bytes, plaintext: bytes) -> bytes:
    """Writes version 3 or 4."""
    salt = secrets.token_bytes(_SALT_BYTES)
    cipher, commitment = _derive(version, data_key, salt, associated_data)
    header = Header(version, wrapped, salt, commitment)
    return b"".join([bytes(header), *_map_frames(cipher.encrypt, header, memoryview(plaintext), _FRAME_BYTES)])


def open_envelope(envelope: bytes, header: Header, data_key: bytes, associated_data: bytes) -> bytes:
    """Returns the plaintext only if every frame is authentic."""
    cipher, commitment = _derive(header.version, data_key, header.salt, associated_data)
    if not hmac.compare_digest(commitment, header.commitment):
        raise EnvelopeError("the associated data is wrong, or the header is damaged")
    try:
        return b"".join(_map_frames(cipher.decrypt, header, frames_of(envelope, header), _FRAME_BYTES + _TAG_BYTES))
    except InvalidTag:
        raise EnvelopeError("the value is damaged, or was cut off") from None


def _derive(version: int, data_key: bytes, salt: bytes, associated_data: bytes) -> tuple[AESGCM, bytes]:
    """Returns the cipher of the frames, and the commitment."""
    if len(data_key) != DATA_KEY_BYTES:
        raise EnvelopeError("the data key is not 32 bytes long")
    with CRYPTO_LOCK:
        if version not in _SALTED_VERSIONS:
            return AESGCM(data_key), b""
        info = _MAGICS[version] + hashlib.sha256(associated_data).digest()
        output = HKDF(hashes.SHA256(), DATA_KEY_BYTES + _COMMITMENT_BYTES, salt, info).derive(data_key)
        return AESGCM(output[:DATA_KEY_BYTES]), output[DATA_KEY_BYTES:]


def _map_frames(
    transform: Callable[[bytes, memoryview, bytes], bytes], header: Header, data: memoryview, size: int
) -> list[bytes]:
    bound = _MAGIC_DIGESTS[header.version]
    if header.version == 1:
        with CRYPTO_LOCK:
            bound = hashlib.sha256(bytes(header)).digest()
    results = []
    # Empty data is one frame too, so an envelope that has lost all its frames fails authentication.
    for index, start in enumerate(range(0, max(len(data), 1), size)):
        is_last = start + size >= len(data)
        nonce = bytes(7) + index.to_bytes(4, "big") + bytes([is_last])
        with CRYPTO_LOCK:
            results.append(transform(nonce, data[start : start + size], bound))
    return results
