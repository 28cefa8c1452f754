"""The results of calls. `version` is the key version that was used, and no `repr` shows a secret."""

from dataclasses import dataclass, field
from typing import Any


@dataclass(frozen=True)
class LogPosition:
    """The position of a key use in the audit log."""

    origin: str
    leaf_index: int


def log_position(response: Any) -> LogPosition:
    """Reads the field `log` of a response."""
    return LogPosition(response.log.origin, response.log.leaf_index)


@dataclass(frozen=True)
class Signature:
    """The result of `Client.sign`."""

    signature: bytes
    version: int
    log: LogPosition


@dataclass(frozen=True)
class Verification:
    """The result of `Client.verify` and `Client.verify_mac`. Any other verdict than `valid` is an error."""

    valid: bool
    version: int
    versions_untried: bool

    def __bool__(self) -> bool:
        return self.valid


@dataclass(frozen=True)
class Jwt:
    """The result of `Client.sign_jwt`, in compact form."""

    jwt: str = field(repr=False)
    version: int
    log: LogPosition


@dataclass(frozen=True)
class Ciphertext:
    """The result of `Client.encrypt`, `Client.re_encrypt`, `Client.seal` and `Client.rewrap`."""

    ciphertext: bytes
    version: int
    log: LogPosition


@dataclass(frozen=True)
class Plaintext:
    """The result of `Client.decrypt` and `Client.open`."""

    plaintext: bytes = field(repr=False)
    version: int
    log: LogPosition


@dataclass(frozen=True)
class DataKey:
    """The result of `Client.generate_data_key`. Store `wrapped`, which `Client.decrypt` opens."""

    plaintext: bytes = field(repr=False)
    wrapped: bytes
    version: int
    log: LogPosition


@dataclass(frozen=True)
class Mac:
    """The result of `Client.mac`."""

    mac: bytes = field(repr=False)
    version: int
    log: LogPosition


@dataclass(frozen=True)
class PublicKey:
    """The result of `Client.get_public_key`.

    With `all`, `pem` and `jwks` have each token's key, and `kid` describes the first.
    `next_version` is the version in pre-activation, or 0, and `next_jwks` has its keys.
    """

    pem: str
    kid: str
    jwks: tuple[str, ...]
    algorithms: tuple[str, ...]
    version: int
    next_version: int
    next_jwks: tuple[str, ...]


@dataclass(frozen=True)
class KeySet:
    """The result of `Client.get_key_set`. `jwks` is a JWK Set (RFC 7517) as JSON text."""

    jwks: str
