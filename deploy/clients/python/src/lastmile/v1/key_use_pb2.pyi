from google.rpc import status_pb2 as _status_pb2
from lastmile.v1 import common_pb2 as _common_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class SignatureFormat(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SIGNATURE_FORMAT_RAW: _ClassVar[SignatureFormat]
    SIGNATURE_FORMAT_DER: _ClassVar[SignatureFormat]
SIGNATURE_FORMAT_RAW: SignatureFormat
SIGNATURE_FORMAT_DER: SignatureFormat

class SignRequest(_message.Message):
    __slots__ = ("key", "version", "algorithm", "message", "digest", "openpgp_certification", "signature_format", "manifest", "request_id", "wait_for_approval", "emergency", "context")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    ALGORITHM_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    OPENPGP_CERTIFICATION_FIELD_NUMBER: _ClassVar[int]
    SIGNATURE_FORMAT_FIELD_NUMBER: _ClassVar[int]
    MANIFEST_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    WAIT_FOR_APPROVAL_FIELD_NUMBER: _ClassVar[int]
    EMERGENCY_FIELD_NUMBER: _ClassVar[int]
    CONTEXT_FIELD_NUMBER: _ClassVar[int]
    key: str
    version: int
    algorithm: str
    message: bytes
    digest: bytes
    openpgp_certification: OpenPgpCertification
    signature_format: SignatureFormat
    manifest: bytes
    request_id: bytes
    wait_for_approval: bool
    emergency: bool
    context: _common_pb2.RequestContext
    def __init__(self, key: _Optional[str] = ..., version: _Optional[int] = ..., algorithm: _Optional[str] = ..., message: _Optional[bytes] = ..., digest: _Optional[bytes] = ..., openpgp_certification: _Optional[_Union[OpenPgpCertification, _Mapping]] = ..., signature_format: _Optional[_Union[SignatureFormat, str]] = ..., manifest: _Optional[bytes] = ..., request_id: _Optional[bytes] = ..., wait_for_approval: bool = ..., emergency: bool = ..., context: _Optional[_Union[_common_pb2.RequestContext, _Mapping]] = ...) -> None: ...

class OpenPgpCertification(_message.Message):
    __slots__ = ("public_key", "user_id", "signed_at", "subpackets")
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    USER_ID_FIELD_NUMBER: _ClassVar[int]
    SIGNED_AT_FIELD_NUMBER: _ClassVar[int]
    SUBPACKETS_FIELD_NUMBER: _ClassVar[int]
    public_key: bytes
    user_id: bytes
    signed_at: int
    subpackets: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, public_key: _Optional[bytes] = ..., user_id: _Optional[bytes] = ..., signed_at: _Optional[int] = ..., subpackets: _Optional[_Iterable[bytes]] = ...) -> None: ...

class SignResponse(_message.Message):
    __slots__ = ("signature", "version", "log", "manifest_kept")
    SIGNATURE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    LOG_FIELD_NUMBER: _ClassVar[int]
    MANIFEST_KEPT_FIELD_NUMBER: _ClassVar[int]
    signature: bytes
    version: int
    log: _common_pb2.LogPosition
    manifest_kept: bool
    def __init__(self, signature: _Optional[bytes] = ..., version: _Optional[int] = ..., log: _Optional[_Union[_common_pb2.LogPosition, _Mapping]] = ..., manifest_kept: bool = ...) -> None: ...

class SignStreamRequest(_message.Message):
    __slots__ = ("request_id", "sign", "timeout_ms", "traceparent", "proof")
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    SIGN_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    TRACEPARENT_FIELD_NUMBER: _ClassVar[int]
    PROOF_FIELD_NUMBER: _ClassVar[int]
    request_id: str
    sign: SignRequest
    timeout_ms: int
    traceparent: str
    proof: bytes
    def __init__(self, request_id: _Optional[str] = ..., sign: _Optional[_Union[SignRequest, _Mapping]] = ..., timeout_ms: _Optional[int] = ..., traceparent: _Optional[str] = ..., proof: _Optional[bytes] = ...) -> None: ...

class SignStreamResponse(_message.Message):
    __slots__ = ("request_id", "signed", "error")
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    SIGNED_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    request_id: str
    signed: SignResponse
    error: _status_pb2.Status
    def __init__(self, request_id: _Optional[str] = ..., signed: _Optional[_Union[SignResponse, _Mapping]] = ..., error: _Optional[_Union[_status_pb2.Status, _Mapping]] = ...) -> None: ...

class VerifyRequest(_message.Message):
    __slots__ = ("key", "version", "algorithm", "message", "digest", "signature", "signature_format", "request_id", "context")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    ALGORITHM_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    SIGNATURE_FIELD_NUMBER: _ClassVar[int]
    SIGNATURE_FORMAT_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    CONTEXT_FIELD_NUMBER: _ClassVar[int]
    key: str
    version: int
    algorithm: str
    message: bytes
    digest: bytes
    signature: bytes
    signature_format: SignatureFormat
    request_id: bytes
    context: _common_pb2.RequestContext
    def __init__(self, key: _Optional[str] = ..., version: _Optional[int] = ..., algorithm: _Optional[str] = ..., message: _Optional[bytes] = ..., digest: _Optional[bytes] = ..., signature: _Optional[bytes] = ..., signature_format: _Optional[_Union[SignatureFormat, str]] = ..., request_id: _Optional[bytes] = ..., context: _Optional[_Union[_common_pb2.RequestContext, _Mapping]] = ...) -> None: ...

class VerifyResponse(_message.Message):
    __slots__ = ("valid", "version", "versions_untried")
    VALID_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    VERSIONS_UNTRIED_FIELD_NUMBER: _ClassVar[int]
    valid: bool
    version: int
    versions_untried: bool
    def __init__(self, valid: bool = ..., version: _Optional[int] = ..., versions_untried: bool = ...) -> None: ...

class EncryptRequest(_message.Message):
    __slots__ = ("key", "version", "algorithm", "plaintext", "associated_data", "encryption_context", "request_id", "wait_for_approval", "emergency", "context")
    class EncryptionContextEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    KEY_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    ALGORITHM_FIELD_NUMBER: _ClassVar[int]
    PLAINTEXT_FIELD_NUMBER: _ClassVar[int]
    ASSOCIATED_DATA_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTION_CONTEXT_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    WAIT_FOR_APPROVAL_FIELD_NUMBER: _ClassVar[int]
    EMERGENCY_FIELD_NUMBER: _ClassVar[int]
    CONTEXT_FIELD_NUMBER: _ClassVar[int]
    key: str
    version: int
    algorithm: str
    plaintext: bytes
    associated_data: bytes
    encryption_context: _containers.ScalarMap[str, str]
    request_id: bytes
    wait_for_approval: bool
    emergency: bool
    context: _common_pb2.RequestContext
    def __init__(self, key: _Optional[str] = ..., version: _Optional[int] = ..., algorithm: _Optional[str] = ..., plaintext: _Optional[bytes] = ..., associated_data: _Optional[bytes] = ..., encryption_context: _Optional[_Mapping[str, str]] = ..., request_id: _Optional[bytes] = ..., wait_for_approval: bool = ..., emergency: bool = ..., context: _Optional[_Union[_common_pb2.RequestContext, _Mapping]] = ...) -> None: ...

class EncryptResponse(_message.Message):
    __slots__ = ("ciphertext", "version", "log", "encryption_context_bound")
    CIPHERTEXT_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    LOG_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTION_CONTEXT_BOUND_FIELD_NUMBER: _ClassVar[int]
    ciphertext: bytes
    version: int
    log: _common_pb2.LogPosition
    encryption_context_bound: bool
    def __init__(self, ciphertext: _Optional[bytes] = ..., version: _Optional[int] = ..., log: _Optional[_Union[_common_pb2.LogPosition, _Mapping]] = ..., encryption_context_bound: bool = ...) -> None: ...

class RawCiphertext(_message.Message):
    __slots__ = ("version", "algorithm", "iv")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    ALGORITHM_FIELD_NUMBER: _ClassVar[int]
    IV_FIELD_NUMBER: _ClassVar[int]
    version: int
    algorithm: str
    iv: bytes
    def __init__(self, version: _Optional[int] = ..., algorithm: _Optional[str] = ..., iv: _Optional[bytes] = ...) -> None: ...

class DecryptRequest(_message.Message):
    __slots__ = ("key", "ciphertext", "associated_data", "encryption_context", "raw", "request_id", "wait_for_approval", "emergency", "context")
    class EncryptionContextEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    KEY_FIELD_NUMBER: _ClassVar[int]
    CIPHERTEXT_FIELD_NUMBER: _ClassVar[int]
    ASSOCIATED_DATA_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTION_CONTEXT_FIELD_NUMBER: _ClassVar[int]
    RAW_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    WAIT_FOR_APPROVAL_FIELD_NUMBER: _ClassVar[int]
    EMERGENCY_FIELD_NUMBER: _ClassVar[int]
    CONTEXT_FIELD_NUMBER: _ClassVar[int]
    key: str
    ciphertext: bytes
    associated_data: bytes
    encryption_context: _containers.ScalarMap[str, str]
    raw: RawCiphertext
    request_id: bytes
    wait_for_approval: bool
    emergency: bool
    context: _common_pb2.RequestContext
    def __init__(self, key: _Optional[str] = ..., ciphertext: _Optional[bytes] = ..., associated_data: _Optional[bytes] = ..., encryption_context: _Optional[_Mapping[str, str]] = ..., raw: _Optional[_Union[RawCiphertext, _Mapping]] = ..., request_id: _Optional[bytes] = ..., wait_for_approval: bool = ..., emergency: bool = ..., context: _Optional[_Union[_common_pb2.RequestContext, _Mapping]] = ...) -> None: ...

class DecryptResponse(_message.Message):
    __slots__ = ("plaintext", "version", "log", "sealed_plaintext", "encryption_context_bound", "cacheable")
    PLAINTEXT_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    LOG_FIELD_NUMBER: _ClassVar[int]
    SEALED_PLAINTEXT_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTION_CONTEXT_BOUND_FIELD_NUMBER: _ClassVar[int]
    CACHEABLE_FIELD_NUMBER: _ClassVar[int]
    plaintext: bytes
    version: int
    log: _common_pb2.LogPosition
    sealed_plaintext: str
    encryption_context_bound: bool
    cacheable: bool
    def __init__(self, plaintext: _Optional[bytes] = ..., version: _Optional[int] = ..., log: _Optional[_Union[_common_pb2.LogPosition, _Mapping]] = ..., sealed_plaintext: _Optional[str] = ..., encryption_context_bound: bool = ..., cacheable: bool = ...) -> None: ...

class ReEncryptRequest(_message.Message):
    __slots__ = ("key", "ciphertext", "associated_data", "encryption_context", "raw", "add_encryption_context", "discard", "data_key", "request_id", "wait_for_approval", "emergency", "context")
    class EncryptionContextEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    KEY_FIELD_NUMBER: _ClassVar[int]
    CIPHERTEXT_FIELD_NUMBER: _ClassVar[int]
    ASSOCIATED_DATA_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTION_CONTEXT_FIELD_NUMBER: _ClassVar[int]
    RAW_FIELD_NUMBER: _ClassVar[int]
    ADD_ENCRYPTION_CONTEXT_FIELD_NUMBER: _ClassVar[int]
    DISCARD_FIELD_NUMBER: _ClassVar[int]
    DATA_KEY_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    WAIT_FOR_APPROVAL_FIELD_NUMBER: _ClassVar[int]
    EMERGENCY_FIELD_NUMBER: _ClassVar[int]
    CONTEXT_FIELD_NUMBER: _ClassVar[int]
    key: str
    ciphertext: bytes
    associated_data: bytes
    encryption_context: _containers.ScalarMap[str, str]
    raw: RawCiphertext
    add_encryption_context: bool
    discard: bool
    data_key: bool
    request_id: bytes
    wait_for_approval: bool
    emergency: bool
    context: _common_pb2.RequestContext
    def __init__(self, key: _Optional[str] = ..., ciphertext: _Optional[bytes] = ..., associated_data: _Optional[bytes] = ..., encryption_context: _Optional[_Mapping[str, str]] = ..., raw: _Optional[_Union[RawCiphertext, _Mapping]] = ..., add_encryption_context: bool = ..., discard: bool = ..., data_key: bool = ..., request_id: _Optional[bytes] = ..., wait_for_approval: bool = ..., emergency: bool = ..., context: _Optional[_Union[_common_pb2.RequestContext, _Mapping]] = ...) -> None: ...

class ReEncryptResponse(_message.Message):
    __slots__ = ("ciphertext", "version", "log", "encryption_context_bound")
    CIPHERTEXT_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    LOG_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTION_CONTEXT_BOUND_FIELD_NUMBER: _ClassVar[int]
    ciphertext: bytes
    version: int
    log: _common_pb2.LogPosition
    encryption_context_bound: bool
    def __init__(self, ciphertext: _Optional[bytes] = ..., version: _Optional[int] = ..., log: _Optional[_Union[_common_pb2.LogPosition, _Mapping]] = ..., encryption_context_bound: bool = ...) -> None: ...

class MacRequest(_message.Message):
    __slots__ = ("key", "version", "algorithm", "message", "request_id", "wait_for_approval", "emergency", "context")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    ALGORITHM_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    WAIT_FOR_APPROVAL_FIELD_NUMBER: _ClassVar[int]
    EMERGENCY_FIELD_NUMBER: _ClassVar[int]
    CONTEXT_FIELD_NUMBER: _ClassVar[int]
    key: str
    version: int
    algorithm: str
    message: bytes
    request_id: bytes
    wait_for_approval: bool
    emergency: bool
    context: _common_pb2.RequestContext
    def __init__(self, key: _Optional[str] = ..., version: _Optional[int] = ..., algorithm: _Optional[str] = ..., message: _Optional[bytes] = ..., request_id: _Optional[bytes] = ..., wait_for_approval: bool = ..., emergency: bool = ..., context: _Optional[_Union[_common_pb2.RequestContext, _Mapping]] = ...) -> None: ...

class MacResponse(_message.Message):
    __slots__ = ("mac", "version", "log")
    MAC_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    LOG_FIELD_NUMBER: _ClassVar[int]
    mac: bytes
    version: int
    log: _common_pb2.LogPosition
    def __init__(self, mac: _Optional[bytes] = ..., version: _Optional[int] = ..., log: _Optional[_Union[_common_pb2.LogPosition, _Mapping]] = ...) -> None: ...

class VerifyMacRequest(_message.Message):
    __slots__ = ("key", "version", "algorithm", "message", "mac", "request_id", "context")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    ALGORITHM_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    MAC_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    CONTEXT_FIELD_NUMBER: _ClassVar[int]
    key: str
    version: int
    algorithm: str
    message: bytes
    mac: bytes
    request_id: bytes
    context: _common_pb2.RequestContext
    def __init__(self, key: _Optional[str] = ..., version: _Optional[int] = ..., algorithm: _Optional[str] = ..., message: _Optional[bytes] = ..., mac: _Optional[bytes] = ..., request_id: _Optional[bytes] = ..., context: _Optional[_Union[_common_pb2.RequestContext, _Mapping]] = ...) -> None: ...

class VerifyMacResponse(_message.Message):
    __slots__ = ("valid", "version", "log", "versions_untried")
    VALID_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    LOG_FIELD_NUMBER: _ClassVar[int]
    VERSIONS_UNTRIED_FIELD_NUMBER: _ClassVar[int]
    valid: bool
    version: int
    log: _common_pb2.LogPosition
    versions_untried: bool
    def __init__(self, valid: bool = ..., version: _Optional[int] = ..., log: _Optional[_Union[_common_pb2.LogPosition, _Mapping]] = ..., versions_untried: bool = ...) -> None: ...

class GenerateDataKeyRequest(_message.Message):
    __slots__ = ("key", "version", "length", "associated_data", "encryption_context", "shared", "request_id", "wait_for_approval", "emergency", "context")
    class EncryptionContextEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    KEY_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    LENGTH_FIELD_NUMBER: _ClassVar[int]
    ASSOCIATED_DATA_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTION_CONTEXT_FIELD_NUMBER: _ClassVar[int]
    SHARED_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    WAIT_FOR_APPROVAL_FIELD_NUMBER: _ClassVar[int]
    EMERGENCY_FIELD_NUMBER: _ClassVar[int]
    CONTEXT_FIELD_NUMBER: _ClassVar[int]
    key: str
    version: int
    length: int
    associated_data: bytes
    encryption_context: _containers.ScalarMap[str, str]
    shared: bool
    request_id: bytes
    wait_for_approval: bool
    emergency: bool
    context: _common_pb2.RequestContext
    def __init__(self, key: _Optional[str] = ..., version: _Optional[int] = ..., length: _Optional[int] = ..., associated_data: _Optional[bytes] = ..., encryption_context: _Optional[_Mapping[str, str]] = ..., shared: bool = ..., request_id: _Optional[bytes] = ..., wait_for_approval: bool = ..., emergency: bool = ..., context: _Optional[_Union[_common_pb2.RequestContext, _Mapping]] = ...) -> None: ...

class GenerateDataKeyResponse(_message.Message):
    __slots__ = ("plaintext", "wrapped", "version", "log", "sealed_plaintext", "encryption_context_bound", "shared", "cacheable")
    PLAINTEXT_FIELD_NUMBER: _ClassVar[int]
    WRAPPED_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    LOG_FIELD_NUMBER: _ClassVar[int]
    SEALED_PLAINTEXT_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTION_CONTEXT_BOUND_FIELD_NUMBER: _ClassVar[int]
    SHARED_FIELD_NUMBER: _ClassVar[int]
    CACHEABLE_FIELD_NUMBER: _ClassVar[int]
    plaintext: bytes
    wrapped: bytes
    version: int
    log: _common_pb2.LogPosition
    sealed_plaintext: str
    encryption_context_bound: bool
    shared: bool
    cacheable: bool
    def __init__(self, plaintext: _Optional[bytes] = ..., wrapped: _Optional[bytes] = ..., version: _Optional[int] = ..., log: _Optional[_Union[_common_pb2.LogPosition, _Mapping]] = ..., sealed_plaintext: _Optional[str] = ..., encryption_context_bound: bool = ..., shared: bool = ..., cacheable: bool = ...) -> None: ...

class GenerateRandomRequest(_message.Message):
    __slots__ = ("length", "request_id")
    LENGTH_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    length: int
    request_id: bytes
    def __init__(self, length: _Optional[int] = ..., request_id: _Optional[bytes] = ...) -> None: ...

class GenerateRandomResponse(_message.Message):
    __slots__ = ("random", "log")
    RANDOM_FIELD_NUMBER: _ClassVar[int]
    LOG_FIELD_NUMBER: _ClassVar[int]
    random: bytes
    log: _common_pb2.LogPosition
    def __init__(self, random: _Optional[bytes] = ..., log: _Optional[_Union[_common_pb2.LogPosition, _Mapping]] = ...) -> None: ...

class GetPublicKeyRequest(_message.Message):
    __slots__ = ("key", "version", "all", "accepts", "with_next", "passive", "holder", "with_previous")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    ALL_FIELD_NUMBER: _ClassVar[int]
    ACCEPTS_FIELD_NUMBER: _ClassVar[int]
    WITH_NEXT_FIELD_NUMBER: _ClassVar[int]
    PASSIVE_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    WITH_PREVIOUS_FIELD_NUMBER: _ClassVar[int]
    key: str
    version: int
    all: bool
    accepts: _containers.RepeatedScalarFieldContainer[str]
    with_next: bool
    passive: bool
    holder: str
    with_previous: bool
    def __init__(self, key: _Optional[str] = ..., version: _Optional[int] = ..., all: bool = ..., accepts: _Optional[_Iterable[str]] = ..., with_next: bool = ..., passive: bool = ..., holder: _Optional[str] = ..., with_previous: bool = ...) -> None: ...

class GetPublicKeyResponse(_message.Message):
    __slots__ = ("pem", "jwk", "kid", "version", "algorithms", "other_jwks", "next_version", "next_jwks", "active_versions", "needs", "may_confirm", "key_set")
    PEM_FIELD_NUMBER: _ClassVar[int]
    JWK_FIELD_NUMBER: _ClassVar[int]
    KID_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    ALGORITHMS_FIELD_NUMBER: _ClassVar[int]
    OTHER_JWKS_FIELD_NUMBER: _ClassVar[int]
    NEXT_VERSION_FIELD_NUMBER: _ClassVar[int]
    NEXT_JWKS_FIELD_NUMBER: _ClassVar[int]
    ACTIVE_VERSIONS_FIELD_NUMBER: _ClassVar[int]
    NEEDS_FIELD_NUMBER: _ClassVar[int]
    MAY_CONFIRM_FIELD_NUMBER: _ClassVar[int]
    KEY_SET_FIELD_NUMBER: _ClassVar[int]
    pem: str
    jwk: str
    kid: str
    version: int
    algorithms: _containers.RepeatedScalarFieldContainer[str]
    other_jwks: _containers.RepeatedScalarFieldContainer[str]
    next_version: int
    next_jwks: _containers.RepeatedScalarFieldContainer[str]
    active_versions: _containers.RepeatedScalarFieldContainer[int]
    needs: str
    may_confirm: bool
    key_set: str
    def __init__(self, pem: _Optional[str] = ..., jwk: _Optional[str] = ..., kid: _Optional[str] = ..., version: _Optional[int] = ..., algorithms: _Optional[_Iterable[str]] = ..., other_jwks: _Optional[_Iterable[str]] = ..., next_version: _Optional[int] = ..., next_jwks: _Optional[_Iterable[str]] = ..., active_versions: _Optional[_Iterable[int]] = ..., needs: _Optional[str] = ..., may_confirm: bool = ..., key_set: _Optional[str] = ...) -> None: ...

class ListKeysRequest(_message.Message):
    __slots__ = ("keys",)
    KEYS_FIELD_NUMBER: _ClassVar[int]
    keys: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, keys: _Optional[_Iterable[str]] = ...) -> None: ...

class ListKeysResponse(_message.Message):
    __slots__ = ("keys",)
    KEYS_FIELD_NUMBER: _ClassVar[int]
    keys: _containers.RepeatedCompositeFieldContainer[UsableKey]
    def __init__(self, keys: _Optional[_Iterable[_Union[UsableKey, _Mapping]]] = ...) -> None: ...

class UsableKey(_message.Message):
    __slots__ = ("key", "active_version", "purpose", "algorithms", "operations", "pool")
    KEY_FIELD_NUMBER: _ClassVar[int]
    ACTIVE_VERSION_FIELD_NUMBER: _ClassVar[int]
    PURPOSE_FIELD_NUMBER: _ClassVar[int]
    ALGORITHMS_FIELD_NUMBER: _ClassVar[int]
    OPERATIONS_FIELD_NUMBER: _ClassVar[int]
    POOL_FIELD_NUMBER: _ClassVar[int]
    key: str
    active_version: int
    purpose: str
    algorithms: _containers.RepeatedScalarFieldContainer[str]
    operations: _containers.RepeatedScalarFieldContainer[str]
    pool: PoolKey
    def __init__(self, key: _Optional[str] = ..., active_version: _Optional[int] = ..., purpose: _Optional[str] = ..., algorithms: _Optional[_Iterable[str]] = ..., operations: _Optional[_Iterable[str]] = ..., pool: _Optional[_Union[PoolKey, _Mapping]] = ...) -> None: ...

class PoolKey(_message.Message):
    __slots__ = ("name", "state", "version", "id", "label")
    NAME_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    LABEL_FIELD_NUMBER: _ClassVar[int]
    name: str
    state: str
    version: int
    id: bytes
    label: bytes
    def __init__(self, name: _Optional[str] = ..., state: _Optional[str] = ..., version: _Optional[int] = ..., id: _Optional[bytes] = ..., label: _Optional[bytes] = ...) -> None: ...

class ClaimKeyRequest(_message.Message):
    __slots__ = ("pool", "algorithm", "rsa_bits", "id", "label", "release", "request_id", "context")
    POOL_FIELD_NUMBER: _ClassVar[int]
    ALGORITHM_FIELD_NUMBER: _ClassVar[int]
    RSA_BITS_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    LABEL_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    CONTEXT_FIELD_NUMBER: _ClassVar[int]
    pool: str
    algorithm: str
    rsa_bits: int
    id: bytes
    label: bytes
    release: str
    request_id: bytes
    context: _common_pb2.RequestContext
    def __init__(self, pool: _Optional[str] = ..., algorithm: _Optional[str] = ..., rsa_bits: _Optional[int] = ..., id: _Optional[bytes] = ..., label: _Optional[bytes] = ..., release: _Optional[str] = ..., request_id: _Optional[bytes] = ..., context: _Optional[_Union[_common_pb2.RequestContext, _Mapping]] = ...) -> None: ...

class ClaimKeyResponse(_message.Message):
    __slots__ = ("key", "version", "log")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    LOG_FIELD_NUMBER: _ClassVar[int]
    key: str
    version: int
    log: _common_pb2.LogPosition
    def __init__(self, key: _Optional[str] = ..., version: _Optional[int] = ..., log: _Optional[_Union[_common_pb2.LogPosition, _Mapping]] = ...) -> None: ...

class WatchKeysRequest(_message.Message):
    __slots__ = ("cursor", "keys", "accepts", "passive")
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    ACCEPTS_FIELD_NUMBER: _ClassVar[int]
    PASSIVE_FIELD_NUMBER: _ClassVar[int]
    cursor: str
    keys: _containers.RepeatedScalarFieldContainer[str]
    accepts: _containers.RepeatedScalarFieldContainer[str]
    passive: bool
    def __init__(self, cursor: _Optional[str] = ..., keys: _Optional[_Iterable[str]] = ..., accepts: _Optional[_Iterable[str]] = ..., passive: bool = ...) -> None: ...

class WatchKeysResponse(_message.Message):
    __slots__ = ("keys", "cursor", "left_off")
    KEYS_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    LEFT_OFF_FIELD_NUMBER: _ClassVar[int]
    keys: _containers.RepeatedCompositeFieldContainer[WatchedKey]
    cursor: str
    left_off: int
    def __init__(self, keys: _Optional[_Iterable[_Union[WatchedKey, _Mapping]]] = ..., cursor: _Optional[str] = ..., left_off: _Optional[int] = ...) -> None: ...

class WatchedKey(_message.Message):
    __slots__ = ("key", "purpose", "versions", "needs", "may_confirm")
    KEY_FIELD_NUMBER: _ClassVar[int]
    PURPOSE_FIELD_NUMBER: _ClassVar[int]
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    NEEDS_FIELD_NUMBER: _ClassVar[int]
    MAY_CONFIRM_FIELD_NUMBER: _ClassVar[int]
    key: str
    purpose: str
    versions: _containers.RepeatedCompositeFieldContainer[WatchedVersion]
    needs: str
    may_confirm: bool
    def __init__(self, key: _Optional[str] = ..., purpose: _Optional[str] = ..., versions: _Optional[_Iterable[_Union[WatchedVersion, _Mapping]]] = ..., needs: _Optional[str] = ..., may_confirm: bool = ...) -> None: ...

class WatchedVersion(_message.Message):
    __slots__ = ("version", "state", "algorithms", "kids", "jwks", "used_from", "state_since", "rolled_back", "resumed")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    ALGORITHMS_FIELD_NUMBER: _ClassVar[int]
    KIDS_FIELD_NUMBER: _ClassVar[int]
    JWKS_FIELD_NUMBER: _ClassVar[int]
    USED_FROM_FIELD_NUMBER: _ClassVar[int]
    STATE_SINCE_FIELD_NUMBER: _ClassVar[int]
    ROLLED_BACK_FIELD_NUMBER: _ClassVar[int]
    RESUMED_FIELD_NUMBER: _ClassVar[int]
    version: int
    state: str
    algorithms: _containers.RepeatedScalarFieldContainer[str]
    kids: _containers.RepeatedScalarFieldContainer[str]
    jwks: _containers.RepeatedScalarFieldContainer[str]
    used_from: str
    state_since: str
    rolled_back: bool
    resumed: bool
    def __init__(self, version: _Optional[int] = ..., state: _Optional[str] = ..., algorithms: _Optional[_Iterable[str]] = ..., kids: _Optional[_Iterable[str]] = ..., jwks: _Optional[_Iterable[str]] = ..., used_from: _Optional[str] = ..., state_since: _Optional[str] = ..., rolled_back: bool = ..., resumed: bool = ...) -> None: ...

class ConfirmKeyVersionRequest(_message.Message):
    __slots__ = ("key", "version")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    key: str
    version: int
    def __init__(self, key: _Optional[str] = ..., version: _Optional[int] = ...) -> None: ...

class ConfirmKeyVersionResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class OwnApproval(_message.Message):
    __slots__ = ("id", "state", "operation", "key", "approvals", "approvals_needed", "used", "uses", "not_after", "bound", "key_version")
    class BoundEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    ID_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    OPERATION_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    APPROVALS_FIELD_NUMBER: _ClassVar[int]
    APPROVALS_NEEDED_FIELD_NUMBER: _ClassVar[int]
    USED_FIELD_NUMBER: _ClassVar[int]
    USES_FIELD_NUMBER: _ClassVar[int]
    NOT_AFTER_FIELD_NUMBER: _ClassVar[int]
    BOUND_FIELD_NUMBER: _ClassVar[int]
    KEY_VERSION_FIELD_NUMBER: _ClassVar[int]
    id: str
    state: str
    operation: str
    key: str
    approvals: int
    approvals_needed: int
    used: int
    uses: int
    not_after: str
    bound: _containers.ScalarMap[str, str]
    key_version: int
    def __init__(self, id: _Optional[str] = ..., state: _Optional[str] = ..., operation: _Optional[str] = ..., key: _Optional[str] = ..., approvals: _Optional[int] = ..., approvals_needed: _Optional[int] = ..., used: _Optional[int] = ..., uses: _Optional[int] = ..., not_after: _Optional[str] = ..., bound: _Optional[_Mapping[str, str]] = ..., key_version: _Optional[int] = ...) -> None: ...

class ListOwnApprovalsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListOwnApprovalsResponse(_message.Message):
    __slots__ = ("approvals",)
    APPROVALS_FIELD_NUMBER: _ClassVar[int]
    approvals: _containers.RepeatedCompositeFieldContainer[OwnApproval]
    def __init__(self, approvals: _Optional[_Iterable[_Union[OwnApproval, _Mapping]]] = ...) -> None: ...

class WithdrawOwnApprovalRequest(_message.Message):
    __slots__ = ("id", "unless_needed")
    ID_FIELD_NUMBER: _ClassVar[int]
    UNLESS_NEEDED_FIELD_NUMBER: _ClassVar[int]
    id: str
    unless_needed: bool
    def __init__(self, id: _Optional[str] = ..., unless_needed: bool = ...) -> None: ...

class WithdrawOwnApprovalResponse(_message.Message):
    __slots__ = ("approval",)
    APPROVAL_FIELD_NUMBER: _ClassVar[int]
    approval: OwnApproval
    def __init__(self, approval: _Optional[_Union[OwnApproval, _Mapping]] = ...) -> None: ...

class GetReceiptRequest(_message.Message):
    __slots__ = ("leaf_index", "origin", "with_approval")
    LEAF_INDEX_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    WITH_APPROVAL_FIELD_NUMBER: _ClassVar[int]
    leaf_index: int
    origin: str
    with_approval: bool
    def __init__(self, leaf_index: _Optional[int] = ..., origin: _Optional[str] = ..., with_approval: bool = ...) -> None: ...

class GetReceiptResponse(_message.Message):
    __slots__ = ("receipt", "entry", "leaf_hash", "approval_request", "votes", "manifest")
    RECEIPT_FIELD_NUMBER: _ClassVar[int]
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    LEAF_HASH_FIELD_NUMBER: _ClassVar[int]
    APPROVAL_REQUEST_FIELD_NUMBER: _ClassVar[int]
    VOTES_FIELD_NUMBER: _ClassVar[int]
    MANIFEST_FIELD_NUMBER: _ClassVar[int]
    receipt: str
    entry: bytes
    leaf_hash: bytes
    approval_request: CitedEntry
    votes: _containers.RepeatedCompositeFieldContainer[CitedEntry]
    manifest: bytes
    def __init__(self, receipt: _Optional[str] = ..., entry: _Optional[bytes] = ..., leaf_hash: _Optional[bytes] = ..., approval_request: _Optional[_Union[CitedEntry, _Mapping]] = ..., votes: _Optional[_Iterable[_Union[CitedEntry, _Mapping]]] = ..., manifest: _Optional[bytes] = ...) -> None: ...

class CitedEntry(_message.Message):
    __slots__ = ("receipt", "entry")
    RECEIPT_FIELD_NUMBER: _ClassVar[int]
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    receipt: str
    entry: bytes
    def __init__(self, receipt: _Optional[str] = ..., entry: _Optional[bytes] = ...) -> None: ...

class GetTrailRequest(_message.Message):
    __slots__ = ("since", "until", "page_token")
    SINCE_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    since: str
    until: str
    page_token: str
    def __init__(self, since: _Optional[str] = ..., until: _Optional[str] = ..., page_token: _Optional[str] = ...) -> None: ...

class GetTrailResponse(_message.Message):
    __slots__ = ("content", "next_page_token", "subject", "origin", "until", "verifier_keys")
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    VERIFIER_KEYS_FIELD_NUMBER: _ClassVar[int]
    content: bytes
    next_page_token: str
    subject: str
    origin: str
    until: str
    verifier_keys: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, content: _Optional[bytes] = ..., next_page_token: _Optional[str] = ..., subject: _Optional[str] = ..., origin: _Optional[str] = ..., until: _Optional[str] = ..., verifier_keys: _Optional[_Iterable[str]] = ...) -> None: ...

class SignJwtRequest(_message.Message):
    __slots__ = ("key", "version", "algorithm", "claims", "lifetime_seconds", "type", "not_before", "payload", "spki_kid", "certificate", "embed_jwk", "request_id", "wait_for_approval", "emergency", "context")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    ALGORITHM_FIELD_NUMBER: _ClassVar[int]
    CLAIMS_FIELD_NUMBER: _ClassVar[int]
    LIFETIME_SECONDS_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    NOT_BEFORE_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    SPKI_KID_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    EMBED_JWK_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    WAIT_FOR_APPROVAL_FIELD_NUMBER: _ClassVar[int]
    EMERGENCY_FIELD_NUMBER: _ClassVar[int]
    CONTEXT_FIELD_NUMBER: _ClassVar[int]
    key: str
    version: int
    algorithm: str
    claims: bytes
    lifetime_seconds: int
    type: str
    not_before: str
    payload: bytes
    spki_kid: bool
    certificate: bytes
    embed_jwk: bool
    request_id: bytes
    wait_for_approval: bool
    emergency: bool
    context: _common_pb2.RequestContext
    def __init__(self, key: _Optional[str] = ..., version: _Optional[int] = ..., algorithm: _Optional[str] = ..., claims: _Optional[bytes] = ..., lifetime_seconds: _Optional[int] = ..., type: _Optional[str] = ..., not_before: _Optional[str] = ..., payload: _Optional[bytes] = ..., spki_kid: bool = ..., certificate: _Optional[bytes] = ..., embed_jwk: bool = ..., request_id: _Optional[bytes] = ..., wait_for_approval: bool = ..., emergency: bool = ..., context: _Optional[_Union[_common_pb2.RequestContext, _Mapping]] = ...) -> None: ...

class SignJwtResponse(_message.Message):
    __slots__ = ("jwt", "version", "log")
    JWT_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    LOG_FIELD_NUMBER: _ClassVar[int]
    jwt: str
    version: int
    log: _common_pb2.LogPosition
    def __init__(self, jwt: _Optional[str] = ..., version: _Optional[int] = ..., log: _Optional[_Union[_common_pb2.LogPosition, _Mapping]] = ...) -> None: ...

class SignCertificateRequest(_message.Message):
    __slots__ = ("key", "version", "algorithm", "profile", "csr", "public_key", "lifetime_seconds", "request_id", "wait_for_approval", "emergency", "context")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    ALGORITHM_FIELD_NUMBER: _ClassVar[int]
    PROFILE_FIELD_NUMBER: _ClassVar[int]
    CSR_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    LIFETIME_SECONDS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    WAIT_FOR_APPROVAL_FIELD_NUMBER: _ClassVar[int]
    EMERGENCY_FIELD_NUMBER: _ClassVar[int]
    CONTEXT_FIELD_NUMBER: _ClassVar[int]
    key: str
    version: int
    algorithm: str
    profile: str
    csr: bytes
    public_key: PublicKeyApplicant
    lifetime_seconds: int
    request_id: bytes
    wait_for_approval: bool
    emergency: bool
    context: _common_pb2.RequestContext
    def __init__(self, key: _Optional[str] = ..., version: _Optional[int] = ..., algorithm: _Optional[str] = ..., profile: _Optional[str] = ..., csr: _Optional[bytes] = ..., public_key: _Optional[_Union[PublicKeyApplicant, _Mapping]] = ..., lifetime_seconds: _Optional[int] = ..., request_id: _Optional[bytes] = ..., wait_for_approval: bool = ..., emergency: bool = ..., context: _Optional[_Union[_common_pb2.RequestContext, _Mapping]] = ...) -> None: ...

class PublicKeyApplicant(_message.Message):
    __slots__ = ("spki", "subject", "dns_names", "uris", "email_addresses", "ip_addresses", "kid")
    SPKI_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    DNS_NAMES_FIELD_NUMBER: _ClassVar[int]
    URIS_FIELD_NUMBER: _ClassVar[int]
    EMAIL_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    IP_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    KID_FIELD_NUMBER: _ClassVar[int]
    spki: bytes
    subject: _containers.RepeatedCompositeFieldContainer[SubjectAttribute]
    dns_names: _containers.RepeatedScalarFieldContainer[str]
    uris: _containers.RepeatedScalarFieldContainer[str]
    email_addresses: _containers.RepeatedScalarFieldContainer[str]
    ip_addresses: _containers.RepeatedScalarFieldContainer[str]
    kid: str
    def __init__(self, spki: _Optional[bytes] = ..., subject: _Optional[_Iterable[_Union[SubjectAttribute, _Mapping]]] = ..., dns_names: _Optional[_Iterable[str]] = ..., uris: _Optional[_Iterable[str]] = ..., email_addresses: _Optional[_Iterable[str]] = ..., ip_addresses: _Optional[_Iterable[str]] = ..., kid: _Optional[str] = ...) -> None: ...

class SubjectAttribute(_message.Message):
    __slots__ = ("type", "value")
    TYPE_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    type: str
    value: str
    def __init__(self, type: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...

class SignCertificateResponse(_message.Message):
    __slots__ = ("certificate", "version", "log")
    CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    LOG_FIELD_NUMBER: _ClassVar[int]
    certificate: bytes
    version: int
    log: _common_pb2.LogPosition
    def __init__(self, certificate: _Optional[bytes] = ..., version: _Optional[int] = ..., log: _Optional[_Union[_common_pb2.LogPosition, _Mapping]] = ...) -> None: ...

class SignDsseRequest(_message.Message):
    __slots__ = ("key", "version", "algorithm", "payload_type", "payload", "request_id", "wait_for_approval", "emergency", "context")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    ALGORITHM_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_TYPE_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    WAIT_FOR_APPROVAL_FIELD_NUMBER: _ClassVar[int]
    EMERGENCY_FIELD_NUMBER: _ClassVar[int]
    CONTEXT_FIELD_NUMBER: _ClassVar[int]
    key: str
    version: int
    algorithm: str
    payload_type: str
    payload: bytes
    request_id: bytes
    wait_for_approval: bool
    emergency: bool
    context: _common_pb2.RequestContext
    def __init__(self, key: _Optional[str] = ..., version: _Optional[int] = ..., algorithm: _Optional[str] = ..., payload_type: _Optional[str] = ..., payload: _Optional[bytes] = ..., request_id: _Optional[bytes] = ..., wait_for_approval: bool = ..., emergency: bool = ..., context: _Optional[_Union[_common_pb2.RequestContext, _Mapping]] = ...) -> None: ...

class SignDsseResponse(_message.Message):
    __slots__ = ("envelope", "version", "log")
    ENVELOPE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    LOG_FIELD_NUMBER: _ClassVar[int]
    envelope: bytes
    version: int
    log: _common_pb2.LogPosition
    def __init__(self, envelope: _Optional[bytes] = ..., version: _Optional[int] = ..., log: _Optional[_Union[_common_pb2.LogPosition, _Mapping]] = ...) -> None: ...

class SignSshCertificateRequest(_message.Message):
    __slots__ = ("key", "version", "algorithm", "public_key", "type", "principals", "lifetime_seconds", "key_id", "extensions", "critical_options", "request_id", "wait_for_approval", "emergency", "context")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    ALGORITHM_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    PRINCIPALS_FIELD_NUMBER: _ClassVar[int]
    LIFETIME_SECONDS_FIELD_NUMBER: _ClassVar[int]
    KEY_ID_FIELD_NUMBER: _ClassVar[int]
    EXTENSIONS_FIELD_NUMBER: _ClassVar[int]
    CRITICAL_OPTIONS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    WAIT_FOR_APPROVAL_FIELD_NUMBER: _ClassVar[int]
    EMERGENCY_FIELD_NUMBER: _ClassVar[int]
    CONTEXT_FIELD_NUMBER: _ClassVar[int]
    key: str
    version: int
    algorithm: str
    public_key: str
    type: str
    principals: _containers.RepeatedScalarFieldContainer[str]
    lifetime_seconds: int
    key_id: str
    extensions: _containers.RepeatedScalarFieldContainer[str]
    critical_options: _containers.RepeatedScalarFieldContainer[str]
    request_id: bytes
    wait_for_approval: bool
    emergency: bool
    context: _common_pb2.RequestContext
    def __init__(self, key: _Optional[str] = ..., version: _Optional[int] = ..., algorithm: _Optional[str] = ..., public_key: _Optional[str] = ..., type: _Optional[str] = ..., principals: _Optional[_Iterable[str]] = ..., lifetime_seconds: _Optional[int] = ..., key_id: _Optional[str] = ..., extensions: _Optional[_Iterable[str]] = ..., critical_options: _Optional[_Iterable[str]] = ..., request_id: _Optional[bytes] = ..., wait_for_approval: bool = ..., emergency: bool = ..., context: _Optional[_Union[_common_pb2.RequestContext, _Mapping]] = ...) -> None: ...

class SignSshCertificateResponse(_message.Message):
    __slots__ = ("certificate", "version", "log", "serial")
    CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    LOG_FIELD_NUMBER: _ClassVar[int]
    SERIAL_FIELD_NUMBER: _ClassVar[int]
    certificate: str
    version: int
    log: _common_pb2.LogPosition
    serial: str
    def __init__(self, certificate: _Optional[str] = ..., version: _Optional[int] = ..., log: _Optional[_Union[_common_pb2.LogPosition, _Mapping]] = ..., serial: _Optional[str] = ...) -> None: ...
