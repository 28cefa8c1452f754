from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class GetChallengeRequest(_message.Message):
    __slots__ = ("tpm_keys",)
    TPM_KEYS_FIELD_NUMBER: _ClassVar[int]
    tpm_keys: bytes
    def __init__(self, tpm_keys: _Optional[bytes] = ...) -> None: ...

class GetChallengeResponse(_message.Message):
    __slots__ = ("challenge", "tpm_credential_blob", "tpm_encrypted_secret", "tpm_pcrs", "statement_types")
    CHALLENGE_FIELD_NUMBER: _ClassVar[int]
    TPM_CREDENTIAL_BLOB_FIELD_NUMBER: _ClassVar[int]
    TPM_ENCRYPTED_SECRET_FIELD_NUMBER: _ClassVar[int]
    TPM_PCRS_FIELD_NUMBER: _ClassVar[int]
    STATEMENT_TYPES_FIELD_NUMBER: _ClassVar[int]
    challenge: bytes
    tpm_credential_blob: bytes
    tpm_encrypted_secret: bytes
    tpm_pcrs: _containers.RepeatedScalarFieldContainer[int]
    statement_types: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, challenge: _Optional[bytes] = ..., tpm_credential_blob: _Optional[bytes] = ..., tpm_encrypted_secret: _Optional[bytes] = ..., tpm_pcrs: _Optional[_Iterable[int]] = ..., statement_types: _Optional[_Iterable[str]] = ...) -> None: ...

class Evidence(_message.Message):
    __slots__ = ("kind", "content")
    KIND_FIELD_NUMBER: _ClassVar[int]
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    kind: str
    content: bytes
    def __init__(self, kind: _Optional[str] = ..., content: _Optional[bytes] = ...) -> None: ...

class AttestRequest(_message.Message):
    __slots__ = ("challenge", "evidence", "subject_token", "bind_to_key", "key_signature", "statement_subject")
    CHALLENGE_FIELD_NUMBER: _ClassVar[int]
    EVIDENCE_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_TOKEN_FIELD_NUMBER: _ClassVar[int]
    BIND_TO_KEY_FIELD_NUMBER: _ClassVar[int]
    KEY_SIGNATURE_FIELD_NUMBER: _ClassVar[int]
    STATEMENT_SUBJECT_FIELD_NUMBER: _ClassVar[int]
    challenge: bytes
    evidence: _containers.RepeatedCompositeFieldContainer[Evidence]
    subject_token: Evidence
    bind_to_key: bool
    key_signature: bytes
    statement_subject: str
    def __init__(self, challenge: _Optional[bytes] = ..., evidence: _Optional[_Iterable[_Union[Evidence, _Mapping]]] = ..., subject_token: _Optional[_Union[Evidence, _Mapping]] = ..., bind_to_key: bool = ..., key_signature: _Optional[bytes] = ..., statement_subject: _Optional[str] = ...) -> None: ...

class AttestResponse(_message.Message):
    __slots__ = ("credential", "expires_in_ms", "identity", "ignored_statements")
    CREDENTIAL_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_IN_MS_FIELD_NUMBER: _ClassVar[int]
    IDENTITY_FIELD_NUMBER: _ClassVar[int]
    IGNORED_STATEMENTS_FIELD_NUMBER: _ClassVar[int]
    credential: str
    expires_in_ms: int
    identity: Identity
    ignored_statements: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, credential: _Optional[str] = ..., expires_in_ms: _Optional[int] = ..., identity: _Optional[_Union[Identity, _Mapping]] = ..., ignored_statements: _Optional[_Iterable[str]] = ...) -> None: ...

class AppraisedEvidence(_message.Message):
    __slots__ = ("kind", "strength", "issuer", "sub", "claims", "issued_at_ms", "bearer", "digest")
    class ClaimsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    KIND_FIELD_NUMBER: _ClassVar[int]
    STRENGTH_FIELD_NUMBER: _ClassVar[int]
    ISSUER_FIELD_NUMBER: _ClassVar[int]
    SUB_FIELD_NUMBER: _ClassVar[int]
    CLAIMS_FIELD_NUMBER: _ClassVar[int]
    ISSUED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    BEARER_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    kind: str
    strength: str
    issuer: str
    sub: str
    claims: _containers.ScalarMap[str, str]
    issued_at_ms: int
    bearer: bool
    digest: str
    def __init__(self, kind: _Optional[str] = ..., strength: _Optional[str] = ..., issuer: _Optional[str] = ..., sub: _Optional[str] = ..., claims: _Optional[_Mapping[str, str]] = ..., issued_at_ms: _Optional[int] = ..., bearer: bool = ..., digest: _Optional[str] = ...) -> None: ...

class Identity(_message.Message):
    __slots__ = ("spiffe_id", "credential_sha256", "not_after_ms", "evidence", "subject", "subject_evidence", "prior_actors")
    SPIFFE_ID_FIELD_NUMBER: _ClassVar[int]
    CREDENTIAL_SHA256_FIELD_NUMBER: _ClassVar[int]
    NOT_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    EVIDENCE_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_EVIDENCE_FIELD_NUMBER: _ClassVar[int]
    PRIOR_ACTORS_FIELD_NUMBER: _ClassVar[int]
    spiffe_id: str
    credential_sha256: str
    not_after_ms: int
    evidence: _containers.RepeatedCompositeFieldContainer[AppraisedEvidence]
    subject: str
    subject_evidence: AppraisedEvidence
    prior_actors: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, spiffe_id: _Optional[str] = ..., credential_sha256: _Optional[str] = ..., not_after_ms: _Optional[int] = ..., evidence: _Optional[_Iterable[_Union[AppraisedEvidence, _Mapping]]] = ..., subject: _Optional[str] = ..., subject_evidence: _Optional[_Union[AppraisedEvidence, _Mapping]] = ..., prior_actors: _Optional[_Iterable[str]] = ...) -> None: ...

class GetIdentityRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class OwnRule(_message.Message):
    __slots__ = ("id", "keys", "operations", "missing")
    ID_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    OPERATIONS_FIELD_NUMBER: _ClassVar[int]
    MISSING_FIELD_NUMBER: _ClassVar[int]
    id: str
    keys: _containers.RepeatedScalarFieldContainer[str]
    operations: _containers.RepeatedScalarFieldContainer[str]
    missing: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, id: _Optional[str] = ..., keys: _Optional[_Iterable[str]] = ..., operations: _Optional[_Iterable[str]] = ..., missing: _Optional[_Iterable[str]] = ...) -> None: ...

class GetIdentityResponse(_message.Message):
    __slots__ = ("identity", "proven", "rules", "roles")
    IDENTITY_FIELD_NUMBER: _ClassVar[int]
    PROVEN_FIELD_NUMBER: _ClassVar[int]
    RULES_FIELD_NUMBER: _ClassVar[int]
    ROLES_FIELD_NUMBER: _ClassVar[int]
    identity: Identity
    proven: bool
    rules: _containers.RepeatedCompositeFieldContainer[OwnRule]
    roles: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, identity: _Optional[_Union[Identity, _Mapping]] = ..., proven: bool = ..., rules: _Optional[_Iterable[_Union[OwnRule, _Mapping]]] = ..., roles: _Optional[_Iterable[str]] = ...) -> None: ...

class RenewCertificateRequest(_message.Message):
    __slots__ = ("public_key", "old_key_signature", "new_key_signature", "client_time_ms", "trusted_roots", "require_valid_at_client_time")
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    OLD_KEY_SIGNATURE_FIELD_NUMBER: _ClassVar[int]
    NEW_KEY_SIGNATURE_FIELD_NUMBER: _ClassVar[int]
    CLIENT_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    TRUSTED_ROOTS_FIELD_NUMBER: _ClassVar[int]
    REQUIRE_VALID_AT_CLIENT_TIME_FIELD_NUMBER: _ClassVar[int]
    public_key: bytes
    old_key_signature: bytes
    new_key_signature: bytes
    client_time_ms: int
    trusted_roots: _containers.RepeatedScalarFieldContainer[str]
    require_valid_at_client_time: bool
    def __init__(self, public_key: _Optional[bytes] = ..., old_key_signature: _Optional[bytes] = ..., new_key_signature: _Optional[bytes] = ..., client_time_ms: _Optional[int] = ..., trusted_roots: _Optional[_Iterable[str]] = ..., require_valid_at_client_time: bool = ...) -> None: ...

class RenewCertificateResponse(_message.Message):
    __slots__ = ("certificate", "not_after_ms", "trust_bundle")
    CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    NOT_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    TRUST_BUNDLE_FIELD_NUMBER: _ClassVar[int]
    certificate: str
    not_after_ms: int
    trust_bundle: str
    def __init__(self, certificate: _Optional[str] = ..., not_after_ms: _Optional[int] = ..., trust_bundle: _Optional[str] = ...) -> None: ...
