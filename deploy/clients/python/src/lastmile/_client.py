"""The client and its operations."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Any, Self, Unpack

from google.protobuf.message import Message

from lastmile._cache import DataKeyCache, DataKeyCacheLimits
from lastmile._caller import Caller, new_request
from lastmile._errors import invalid_request
from lastmile._identity import X509Source, open_identity
from lastmile._json import checked_members
from lastmile._profile import profile_from_code, read_profile
from lastmile._requests import BytesLike, CallOptions, checked_bytes, checked_timeout, content_field, jwt_fields
from lastmile._results import (
    Ciphertext,
    DataKey,
    Jwt,
    KeySet,
    Mac,
    Plaintext,
    PublicKey,
    Signature,
    Verification,
    log_position,
)
from lastmile._sealing import EnvelopeCall
from lastmile._transport import Transport
from lastmile.v1 import key_use_pb2 as api


def connect(
    profile: str | Mapping[str, object],
    *,
    instance: str | os.PathLike[str] | None = None,
    timeout: float = 5.0,
    x509_source: X509Source | None = None,
    data_key_cache: DataKeyCacheLimits | None = None,
    allow_aes_envelope_v3: bool = False,
    refuse_aes_envelope_v3: bool = False,
) -> Client:
    """Returns a client for a client profile. The first call dials.

    Args:
        profile: The name given to `lastmile workload add`, which writes `client/NAME.json`, or that file's fields.
            Relative paths among such fields start at `instance`, or else at the working directory.
        instance: The instance directory. Defaults to LASTMILE_INSTANCE, else `./.lastmile`, or `/etc/lastmile` if
            only that exists.
        timeout: The default number of seconds for a call, including its retries.
        x509_source: py-spiffe's source of the SVID and trust bundle, in place of files. The caller closes it.
        data_key_cache: Lets `seal` and `open` reuse data keys. The broker neither audits nor limits those uses.
        allow_aes_envelope_v3: Lets `open` read envelopes of version 3 under an AES key, which can be forged, until the
            stored ones are converted.
        refuse_aes_envelope_v3: Has no effect.

    Raises:
        LastmileError: REQUEST_INVALID for a bad client profile, or SVID_MISSING or SVID_INVALID for its files.
    """
    # The string "false", as from an environment variable, would count as true.
    if not isinstance(allow_aes_envelope_v3, bool):
        raise invalid_request("`allow_aes_envelope_v3` must be True or False")
    if not isinstance(data_key_cache, DataKeyCacheLimits | None):
        raise invalid_request("`data_key_cache` must be a DataKeyCacheLimits or None")
    if isinstance(profile, str):
        settings = read_profile(profile, instance, has_source=x509_source is not None)
    else:
        settings = profile_from_code(profile, instance, has_source=x509_source is not None)
    transport = Transport(settings, open_identity(settings, x509_source))
    return Client(transport, checked_timeout(timeout), allow_aes_envelope_v3, data_key_cache)


class Client:
    """Uses keys through a broker. Create it with `connect`, and share it between threads and forked children.

    Every operation blocks, takes the keywords of `CallOptions`, and raises `LastmileError` if it fails. A `version` of
    0 selects the active one, and a key with only one algorithm needs no `algorithm`.
    """

    def __init__(
        self,
        transport: Transport,
        timeout: float,
        allow_aes_envelope_v3: bool = False,
        data_key_cache: DataKeyCacheLimits | None = None,
    ) -> None:
        self._transport = transport
        self._caller = Caller(transport, timeout)
        self._call = self._caller.call
        self._allows_aes_v3 = allow_aes_envelope_v3
        self._envelope_versions: dict[str, int] = {}
        self._cache = None if data_key_cache is None else DataKeyCache(data_key_cache)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Waits up to 5 seconds for the calls in flight, and then ends this process's connections.

        Calls that take longer, calls with `wait_for_approval` and later calls fail with CLIENT_CLOSED.
        """
        if self._cache is not None:
            self._cache.close()
        self._transport.close()

    def sign(
        self,
        key: str,
        message: BytesLike | None = None,
        *,
        digest: BytesLike | None = None,
        der: bool = False,
        algorithm: str = "",
        version: int = 0,
        **options: Unpack[CallOptions],
    ) -> Signature:
        """Signs a message of up to 1 MiB, or its digest. An ECDSA signature is r||s, unless `der` is set."""
        fields = content_field(message, digest) | {"signature_format": _format(der)}
        response = self._call("Sign", options, key=key, algorithm=algorithm, version=version, **fields)
        return Signature(response.signature, response.version, log_position(response))

    def verify(
        self,
        key: str,
        message: BytesLike | None = None,
        *,
        signature: BytesLike,
        digest: BytesLike | None = None,
        der: bool = False,
        algorithm: str = "",
        version: int = 0,
        **options: Unpack[CallOptions],
    ) -> Verification:
        """Verifies a signature, also of an older version.

        Raises:
            LastmileError: VERIFICATION_FAILED if it is not valid, or VERIFICATION_INCOMPLETE if older versions were
                left untried.
        """
        fields = content_field(message, digest) | {"signature": signature, "signature_format": _format(der)}
        response = self._call("Verify", options, key=key, algorithm=algorithm, version=version, **fields)
        return Verification(response.valid, response.version, response.versions_untried)

    def sign_jwt(
        self,
        key: str,
        claims: Mapping[str, object] | None = None,
        *,
        lifetime_seconds: int | None = None,
        payload: Mapping[str, object] | BytesLike | None = None,
        typ: str = "",
        algorithm: str = "",
        version: int = 0,
        **options: Unpack[CallOptions],
    ) -> Jwt:
        """Signs a JWT. The broker sets the header, and adds `iat`, `exp` and `jti` to `claims`.

        To set those yourself, give a finished `payload` instead, which needs a rule with `jwt.finishedPayload`.
        `typ` defaults to `JWT`.
        """
        fields = jwt_fields(claims, lifetime_seconds, payload) | {"type": typ}
        response = self._call("SignJwt", options, key=key, algorithm=algorithm, version=version, **fields)
        return Jwt(response.jwt, response.version, log_position(response))

    def encrypt(
        self,
        key: str,
        plaintext: BytesLike,
        *,
        associated_data: BytesLike = b"",
        encryption_context: Mapping[str, str] | None = None,
        algorithm: str = "",
        version: int = 0,
        **options: Unpack[CallOptions],
    ) -> Ciphertext:
        """Encrypts up to 64 KiB. Rules and the audit log see `encryption_context`, but not `associated_data`."""
        fields = _binding(associated_data, encryption_context) | {"plaintext": plaintext}
        response = self._call("Encrypt", options, key=key, algorithm=algorithm, version=version, **fields)
        return Ciphertext(response.ciphertext, response.version, log_position(response))

    def decrypt(
        self,
        key: str,
        ciphertext: BytesLike,
        *,
        associated_data: BytesLike = b"",
        encryption_context: Mapping[str, str] | None = None,
        **options: Unpack[CallOptions],
    ) -> Plaintext:
        """Decrypts a ciphertext or a wrapped data key."""
        fields = _binding(associated_data, encryption_context) | {"ciphertext": ciphertext}
        response = self._call("Decrypt", options, key=key, **fields)
        return Plaintext(response.plaintext, response.version, log_position(response))

    def re_encrypt(
        self,
        key: str,
        ciphertext: BytesLike,
        *,
        associated_data: BytesLike = b"",
        encryption_context: Mapping[str, str] | None = None,
        **options: Unpack[CallOptions],
    ) -> Ciphertext:
        """Re-encrypts a ciphertext under the active version, without revealing the plaintext."""
        fields = _binding(associated_data, encryption_context) | {"ciphertext": ciphertext}
        response = self._call("ReEncrypt", options, key=key, **fields)
        return Ciphertext(response.ciphertext, response.version, log_position(response))

    def seal(
        self,
        key: str,
        plaintext: BytesLike,
        *,
        associated_data: BytesLike = b"",
        encryption_context: Mapping[str, str] | None = None,
        **options: Unpack[CallOptions],
    ) -> Ciphertext:
        """Encrypts a value of any size locally under a data key, as an envelope that every client reads."""
        call = self._envelope_call(key, associated_data, encryption_context, options)
        return call.seal(checked_bytes(plaintext, "plaintext"))

    def open(
        self,
        key: str,
        ciphertext: BytesLike,
        *,
        associated_data: BytesLike = b"",
        encryption_context: Mapping[str, str] | None = None,
        **options: Unpack[CallOptions],
    ) -> Plaintext:
        """Decrypts the output of `seal`, `encrypt` or `lastmile encrypt`. Damage gives CIPHERTEXT_REJECTED."""
        call = self._envelope_call(key, associated_data, encryption_context, options)
        return call.open(checked_bytes(ciphertext, "ciphertext"))

    def rewrap(
        self,
        key: str,
        ciphertext: BytesLike,
        *,
        associated_data: BytesLike = b"",
        encryption_context: Mapping[str, str] | None = None,
        **options: Unpack[CallOptions],
    ) -> Ciphertext:
        """Moves the output of `seal` or `encrypt` to the active version. It neither reads nor checks sealed data.

        If a thief may know an envelope's data key, it fails with KEY_UNUSABLE: call `open` and then `seal`.
        """
        call = self._envelope_call(key, associated_data, encryption_context, options)
        return call.rewrap(checked_bytes(ciphertext, "ciphertext"))

    def generate_data_key(
        self,
        key: str,
        *,
        length: int = 32,
        associated_data: BytesLike = b"",
        encryption_context: Mapping[str, str] | None = None,
        version: int = 0,
        **options: Unpack[CallOptions],
    ) -> DataKey:
        """Generates a data key of 16, 24, 32, 48 or 64 bytes. It sends no request ID, so each retry gets a new key."""
        fields = _binding(associated_data, encryption_context) | {"length": length}
        response = self._call("GenerateDataKey", options, key=key, version=version, **fields)
        return DataKey(response.plaintext, response.wrapped, response.version, log_position(response))

    def mac(
        self, key: str, message: BytesLike, *, algorithm: str = "", version: int = 0, **options: Unpack[CallOptions]
    ) -> Mac:
        """Computes an HMAC."""
        response = self._call("Mac", options, key=key, message=message, algorithm=algorithm, version=version)
        return Mac(response.mac, response.version, log_position(response))

    def verify_mac(
        self,
        key: str,
        message: BytesLike,
        *,
        mac: BytesLike,
        algorithm: str = "",
        version: int = 0,
        **options: Unpack[CallOptions],
    ) -> Verification:
        """Verifies an HMAC, also of an older version, with the errors of `verify`."""
        response = self._call(
            "VerifyMac", options, key=key, message=message, mac=mac, algorithm=algorithm, version=version
        )
        return Verification(response.valid, response.version, response.versions_untried)

    def get_public_key(
        self,
        key: str,
        *,
        version: int = 0,
        passive: bool = False,
        with_next: bool = False,
        all: bool = False,
        timeout: float | None = None,
    ) -> PublicKey:
        """Returns a public key, and makes the caller a consumer for which a rotation waits.

        Set `with_next` if you also accept `next_jwks`, or `passive` if you do not verify with the result.
        A verifier of JWTs needs `get_key_set`, which also has the previous versions.
        A version with a key pair on each token needs `all`.
        """
        fields = {"key": key, "version": version, "passive": passive, "with_next": with_next, "all": all}
        response = self._call("GetPublicKey", {"timeout": timeout}, **fields)
        jwks = (response.jwk, *response.other_jwks)
        if len(jwks) > 1 and not all:
            raise invalid_request(
                f"{key}@{response.version} has {len(jwks)} key pairs, one on each token, so one public key verifies "
                "only some of its signatures: use `get_key_set`, or set `all`"
            )
        upcoming = (response.next_version, tuple(response.next_jwks))
        return PublicKey(response.pem, response.kid, jwks, tuple(response.algorithms), response.version, *upcoming)

    def get_key_set(self, key: str, *, timeout: float | None = None) -> KeySet:
        """Returns every version that a verifier should accept: the previous ones, the active one and the next.

        It makes the caller a consumer for which a rotation waits.
        """
        response = self._call("GetPublicKey", {"timeout": timeout}, key=key, with_next=True, with_previous=True)
        return KeySet(response.key_set)

    def call(self, method: str, request: Message, **options: Unpack[CallOptions]) -> Any:
        """Calls any unary method of KeyUse, with a message of `lastmile.v1.key_use_pb2`, which it does not change.

        Example:
            client.call("GenerateRandom", GenerateRandomRequest(length=32)).random
        """
        copy = new_request(method)
        if not isinstance(request, type(copy)):
            raise invalid_request(f"`request` must be a lastmile.v1.key_use_pb2.{method}Request")
        copy.CopyFrom(request)
        return self._caller.send(method, copy, {}, options)

    def _envelope_call(
        self, key: str, associated_data: BytesLike, encryption_context: Mapping[str, str] | None, options: CallOptions
    ) -> EnvelopeCall:
        if not isinstance(key, str):
            raise invalid_request("`key` must be a string")
        return EnvelopeCall(
            caller=self._caller,
            versions=self._envelope_versions,
            cache=self._cache,
            allows_aes_v3=self._allows_aes_v3,
            key=key,
            associated_data=checked_bytes(associated_data, "associated_data"),
            encryption_context=checked_members(encryption_context or {}, "encryption_context"),
            options=options,
        )


def _format(der: bool) -> api.SignatureFormat:
    return api.SIGNATURE_FORMAT_DER if der else api.SIGNATURE_FORMAT_RAW


def _binding(associated_data: BytesLike, encryption_context: Mapping[str, str] | None) -> dict[str, Any]:
    return {"associated_data": associated_data, "encryption_context": encryption_context or {}}
