"""Reads Lastmile's ciphertexts and envelopes with software keys.

    python3 reader.py < deploy/test-vectors/ciphertexts.json

It prints a JSON object with the SHA-256 of each vector's plaintext, or the reason why the vector is invalid.

This second implementation shows that docs/reference/ciphertext-formats.md is complete. Change it from that page
alone, never from the product's source.
"""

import base64
import hashlib
import hmac
import io
import json
import re
import sys
import unicodedata
from dataclasses import dataclass
from typing import Any

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

A256GCM, RSA_OAEP_256, A256GCM_COUNTED = 1, 2, 3
ENVELOPE_V1 = b"lastmile-envelope-v1\n"
ENVELOPE_V2 = b"lastmile-envelope-v2\n"
ENVELOPE_V3 = b"lastmile-envelope-v3\n"
ENVELOPE_V4 = b"lastmile-envelope-v4\n"
TAG_BYTES = 16
MAX_PLAINTEXT_BYTES = 65536
FRAME_BYTES = 65552
KEY_ALGORITHMS = {A256GCM: "A256GCM", RSA_OAEP_256: "RSA-OAEP-256", A256GCM_COUNTED: "A256GCM"}

Keys = dict[tuple[str, int, str], bytes]


class InvalidError(Exception):
    """The input does not decrypt."""


@dataclass(frozen=True)
class Inputs:
    """What a caller supplies beside the ciphertext. Keys are indexed by name, version and algorithm."""

    keys: Keys
    context: dict[str, str]
    associated_data: bytes


def require(condition: bool, problem: str) -> None:
    if not condition:
        raise InvalidError(problem)


def take(stream: io.BytesIO, count: int) -> bytes:
    data = stream.read(count)
    require(len(data) == count, "truncated")
    return data


def take_integer(stream: io.BytesIO, count: int) -> int:
    return int.from_bytes(take(stream, count), "big")


def open_gcm(key: bytes, nonce: bytes, sealed: bytes, associated_data: bytes) -> bytes:
    require(len(key) == 32, "not an AES-256 key")
    require(TAG_BYTES <= len(sealed) <= MAX_PLAINTEXT_BYTES + TAG_BYTES, "wrong length")
    try:
        return AESGCM(key).decrypt(nonce, sealed, associated_data)
    except InvalidTag as error:
        raise InvalidError("wrong tag") from error


def open_oaep(pkcs8: bytes, block: bytes) -> bytes:
    key = serialization.load_der_private_key(pkcs8, None)
    if not isinstance(key, rsa.RSAPrivateKey):
        raise InvalidError("not an RSA key")
    try:
        return key.decrypt(block, padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None))
    except ValueError as error:
        raise InvalidError("not an OAEP block") from error


def canonical(context: dict[str, str]) -> bytes:
    pairs = sorted(context.items(), key=lambda pair: pair[0].encode("utf-16-be"))
    return json.dumps(dict(pairs), ensure_ascii=False, separators=(",", ":")).encode()


@dataclass(frozen=True)
class Direct:
    """A parsed direct ciphertext."""

    magic: bytes
    header: bytes
    algorithm: int
    version: int
    name: str
    body: bytes


def parse_direct(data: bytes) -> Direct:
    stream = io.BytesIO(data)
    magic = take(stream, 4)
    require(magic in (b"LMc1", b"LMc2"), "unknown magic")
    length = take_integer(stream, 2)
    require(1 <= length - 5 <= 128, "wrong header length")
    algorithm = take_integer(stream, 1)
    version = take_integer(stream, 4)
    name = take(stream, length - 5).decode(errors="replace")
    return Direct(magic, data[4 : 6 + length], algorithm, version, name, stream.read())


def open_direct(direct: Direct, inputs: Inputs, callers_data: bytes) -> bytes:
    require(direct.algorithm in KEY_ALGORITHMS, "unknown algorithm")
    key = inputs.keys.get((direct.name, direct.version, KEY_ALGORITHMS[direct.algorithm]))
    if key is None:
        raise InvalidError("unknown key")
    if direct.algorithm == RSA_OAEP_256:
        require(direct.magic == b"LMc1", "RSA has no IV")
        require(not inputs.context and not callers_data, "RSA accepts no context or associated data")
        return open_oaep(key, direct.body)
    body = io.BytesIO(direct.body)
    iv_bytes = 12
    if direct.magic == b"LMc2":
        iv_bytes = take_integer(body, 1)
        require(13 <= iv_bytes <= 16, "wrong IV length")
    prefix = b"lastmile-ct-v1" + direct.header
    if inputs.context:
        context = canonical(inputs.context)
        prefix = b"lastmile-ct-v2" + direct.header + len(context).to_bytes(2, "big") + context
    return open_gcm(key, take(body, iv_bytes), body.read(), prefix + callers_data)


def open_transit(value: bytes, inputs: Inputs) -> bytes:
    match = re.fullmatch(rb"vault:v([0-9]+):([A-Za-z0-9+/]+={0,2})", value)
    if match is None:
        raise InvalidError("not a Transit value")
    return open_direct(parse_direct(base64.b64decode(match[2])), inputs, inputs.associated_data)


def open_recovery_record(record: bytes, inputs: Inputs, passcode: str) -> bytes:
    direct = parse_direct(record[16:])
    require(direct.algorithm == A256GCM_COUNTED, "not under maxDecryptions")
    password = unicodedata.normalize("NFKC", passcode).encode()
    derived = hashlib.scrypt(password, salt=record[:16], n=32768, r=8, p=1, dklen=32, maxmem=64 << 20)
    return open_direct(direct, inputs, derived)


def open_frames(key: bytes, frames: bytes, associated_data: bytes) -> bytes:
    require(len(frames) > 0, "no frame")
    plaintext = b""
    for index, start in enumerate(range(0, len(frames), FRAME_BYTES)):
        is_last = start + FRAME_BYTES >= len(frames)
        nonce = bytes(7) + index.to_bytes(4, "big") + bytes([is_last])
        plaintext += open_gcm(key, nonce, frames[start : start + FRAME_BYTES], associated_data)
    return plaintext


def derive_frame_key(magic: bytes, data_key: bytes, salt: bytes, commitment: bytes, associated_data: bytes) -> bytes:
    info = magic + hashlib.sha256(associated_data).digest()
    output = HKDF(hashes.SHA256(), length=64, salt=salt, info=info).derive(data_key)
    require(hmac.compare_digest(output[32:], commitment), "wrong commitment")
    return output[:32]


def open_envelope(data: bytes, inputs: Inputs, refuses_aes_v3: bool) -> bytes:
    stream = io.BytesIO(data)
    magic = take(stream, 21)
    require(magic in (ENVELOPE_V1, ENVELOPE_V2, ENVELOPE_V3, ENVELOPE_V4), "unknown magic")
    length = take_integer(stream, 4)
    require(1 <= length <= 65536, "wrong length of the wrapped key")
    wrapped = parse_direct(take(stream, length))
    callers_data = magic[:-1] + b"\0" + inputs.associated_data
    if magic == ENVELOPE_V3:
        require(wrapped.algorithm != A256GCM_COUNTED, "version 3 under maxDecryptions")
        require(wrapped.algorithm == RSA_OAEP_256 or not refuses_aes_v3, "version 3 under an AES key")
        callers_data = b""
    if magic == ENVELOPE_V4:
        require(wrapped.algorithm == A256GCM, "version 4 needs algorithm 1")
        callers_data = b"lastmile-envelope-v4\0"
    key = open_direct(wrapped, inputs, callers_data)
    require(len(key) == 32, "wrong length of the data key")
    if magic in (ENVELOPE_V3, ENVELOPE_V4):
        key = derive_frame_key(magic, key, take(stream, 32), take(stream, 32), inputs.associated_data)
    authenticated = data[: stream.tell()] if magic == ENVELOPE_V1 else magic
    return open_frames(key, stream.read(), hashlib.sha256(authenticated).digest())


def open_vector(vector: dict[str, Any], keys: Keys) -> bytes:
    data = b"".join(bytes(part) if isinstance(part, int) else bytes.fromhex(part) for part in vector["input"])
    inputs = Inputs(keys, vector.get("context", {}), bytes.fromhex(vector.get("associatedData", "")))
    if vector["format"] == "envelope":
        return open_envelope(data, inputs, vector.get("refuseAesEnvelopeV3", False))
    if vector["format"] == "transit":
        return open_transit(data, inputs)
    if vector["format"] == "recovery-record":
        return open_recovery_record(data, inputs, vector["passcode"])
    return open_direct(parse_direct(data), inputs, inputs.associated_data)


def main() -> None:
    file = json.loads(sys.stdin.buffer.read())
    keys = {(key["name"], key["version"], key["algorithm"]): bytes.fromhex(key["key"]) for key in file["keys"]}
    results = {}
    for vector in file["vectors"]:
        try:
            results[vector["name"]] = {"sha256": hashlib.sha256(open_vector(vector, keys)).hexdigest()}
        except InvalidError as error:
            results[vector["name"]] = {"invalid": str(error)}
    print(json.dumps(results, indent=2))


if __name__ == "__main__":
    main()
