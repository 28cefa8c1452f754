"""Signs, encrypts and decrypts with keys that a Lastmile broker holds.

Example:
    with lastmile.connect("payments") as client:
        signature = client.sign("payments/jwt", b"order 4711").signature
"""

from lastmile._cache import DataKeyCacheLimits
from lastmile._client import Client, connect
from lastmile._errors import LastmileError, Performed
from lastmile._identity import X509Source
from lastmile._reasons import Reason
from lastmile._requests import CallOptions, RequestContext
from lastmile._results import (
    Ciphertext,
    DataKey,
    Jwt,
    KeySet,
    LogPosition,
    Mac,
    Plaintext,
    PublicKey,
    Signature,
    Verification,
)

__all__ = [
    "CallOptions",
    "Ciphertext",
    "Client",
    "DataKey",
    "DataKeyCacheLimits",
    "Jwt",
    "KeySet",
    "LastmileError",
    "LogPosition",
    "Mac",
    "Performed",
    "Plaintext",
    "PublicKey",
    "Reason",
    "RequestContext",
    "Signature",
    "Verification",
    "X509Source",
    "connect",
]
