"""Supplies the certificate, key and trust bundle of each new connection."""

import contextlib
import datetime
import os
import tempfile
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Protocol

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.x509.oid import ExtendedKeyUsageOID

from lastmile._errors import LastmileError, invalid_request
from lastmile._fork import CRYPTO_LOCK
from lastmile._location import Location
from lastmile._profile import Profile, trust_domain_of

_Pair = tuple[Sequence[x509.Certificate], PrivateKeyTypes]
_UNUSABLE = (OSError, ValueError, TypeError, UnsupportedAlgorithm)


class X509Source(Protocol):
    """What the client needs of py-spiffe's `X509Source`."""

    def get_x509_context(self) -> Any:
        """Returns the current SVID and trust bundles."""


@dataclass(frozen=True)
class Identity:
    """The workload's chain and key, and the roots that it trusts."""

    chain: Sequence[x509.Certificate]
    key: PrivateKeyTypes = field(repr=False)
    roots: Sequence[x509.Certificate]


def open_identity(profile: Profile, source: X509Source | None) -> Callable[[], Identity]:
    """Returns a function that gives the current identity. Raises an error if there is none now."""
    load = _from_files(profile.files) if source is None else _from_source(source, profile)
    load()
    return load


class _Reloaded[T]:
    """Rereads related files, and keeps the last valid set while the new one is invalid or half replaced."""

    def __init__(self, parse: Callable[..., T], *paths: Location) -> None:
        self._parse = parse
        self._paths = paths
        self._last: tuple[list[bytes], T] | None = None

    def _load(self) -> T:
        contents = [path.read() for path in self._paths]
        with CRYPTO_LOCK:
            if self._last is None or self._last[0] != contents:
                self._last = (contents, self._parse(*contents))
            return self._last[1]

    def read(self) -> T:
        # A renewal can switch both files between the reads of the certificate and the key.
        with contextlib.suppress(*_UNUSABLE):
            return self._load()
        try:
            return self._load()
        except _UNUSABLE as error:
            if self._last is not None:
                return self._last[1]
            reason = "SVID_MISSING" if isinstance(error, OSError) else "SVID_INVALID"
            problem = _describe(error)
        raise LastmileError(reason, f"cannot use {' and '.join(map(str, self._paths))}: {problem}")


class _KeyMismatchError(ValueError):
    """The key does not belong to the certificate."""


def _describe(error: Exception) -> str:
    """The error itself can quote a secret, so callers raise theirs after the handler, with no `__context__`."""
    if isinstance(error, OSError):
        return str(error.strerror)
    if isinstance(error, _KeyMismatchError):
        return "the key does not belong to the certificate"
    return "the PEM is malformed, encrypted or of another kind"


def _from_files(files: dict[str, Location]) -> Callable[[], Identity]:
    roots = _Reloaded(x509.load_pem_x509_certificates, files["trustBundle"])
    if "certificate" in files:
        pair = _Reloaded(_parse_pair, files["certificate"], files["key"])
        return lambda: Identity(*pair.read(), roots.read())
    # The key exists before any fork, because the broker binds a token to the first key that presents it.
    with CRYPTO_LOCK:
        key = _kept_key(files["key"]) if "key" in files else ec.generate_private_key(ec.SECP256R1())
        certificate = _self_signed(key)
    return lambda: Identity([certificate], key, roots.read())


def _parse_pair(chain_pem: bytes, key_pem: bytes) -> _Pair:
    chain = x509.load_pem_x509_certificates(chain_pem)
    key = serialization.load_pem_private_key(key_pem, None)
    if chain[0].public_key() != key.public_key():
        raise _KeyMismatchError
    return chain, key


def _kept_key(location: Location) -> ec.EllipticCurvePrivateKey:
    try:
        if isinstance(location.value, Path) and not location.value.exists():
            _create_key_file(location.value)
        key = serialization.load_pem_private_key(location.read(), None)
    except _UNUSABLE as error:
        problem = f"cannot read or create a P-256 key in {location}: {_describe(error)}"
    else:
        if isinstance(key, ec.EllipticCurvePrivateKey) and key.curve.name == "secp256r1":
            return key
        problem = f"{location} holds another kind of key than P-256"
    raise LastmileError("SVID_INVALID", problem)


def _create_key_file(path: Path) -> None:
    """Creates the file atomically, with mode 0600. If several processes race, one wins and all read its key."""
    pem = ec.generate_private_key(ec.SECP256R1()).private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    with tempfile.NamedTemporaryFile(dir=path.parent, prefix=f"{path.name}.") as draft:
        draft.write(pem)
        draft.flush()
        os.fsync(draft.fileno())
        with contextlib.suppress(FileExistsError):
            os.link(draft.name, path)


def _self_signed(key: ec.EllipticCurvePrivateKey) -> x509.Certificate:
    """Returns a certificate that carries only the key (RFC 8705, section 2.2).

    The broker checks its dates in the handshake, so they do not depend on this clock or on how long the process runs.
    """
    name = x509.Name.from_rfc4514_string("CN=lastmile-client")
    return (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number())
        .not_valid_before(datetime.datetime(2000, 1, 1, tzinfo=datetime.UTC))
        .not_valid_after(datetime.datetime(9999, 12, 31, 23, 59, 59, tzinfo=datetime.UTC))
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH]), critical=False)
        .sign(key, hashes.SHA256())
    )


def _from_source(source: X509Source, profile: Profile) -> Callable[[], Identity]:
    owner = os.getpid()
    trust_domain = trust_domain_of(profile.broker_id)

    def load() -> Identity:
        if os.getpid() != owner:
            raise invalid_request("an X509Source gets no updates after a fork; create it and the client in the child")
        try:
            context = source.get_x509_context()
        except Exception as error:
            raise LastmileError("SVID_MISSING", f"the X509Source has no SVID: {error}") from error
        svid = context.default_svid
        if profile.spiffe_id not in (None, str(svid.spiffe_id)):
            advice = f"select {profile.spiffe_id} with its `svid_picker`"
            raise invalid_request(f"spiffeId: the X509Source supplies {svid.spiffe_id}; {advice}")
        # The CA of a federated trust domain must not vouch for the broker.
        for bundle in context.x509_bundle_set.bundles:
            if bundle.trust_domain.name == trust_domain and bundle.x509_authorities:
                return Identity(svid.cert_chain, svid.private_key, list(bundle.x509_authorities))
        raise LastmileError("BROKER_UNTRUSTED", f"the X509Source has no trust bundle for {trust_domain}")

    return load
