"""Sends the unary requests of KeyUse. Every operation gets its deadline, retries and response checks here."""

import contextvars
import threading
import time
import weakref
from typing import Any

from google.protobuf.message import Message

from lastmile._errors import LastmileError, invalid_request
from lastmile._formats import is_guess_limited, right_call_for
from lastmile._requests import CallOptions, checked_timeout, fill
from lastmile._retry import RetriedCall
from lastmile._transport import Transport
from lastmile.v1 import key_use_pb2 as api

CANCELLED: contextvars.ContextVar[threading.Event | None] = contextvars.ContextVar("cancelled", default=None)
"""Once this event is set, the calls of the context make no further attempt."""

_UNARY_METHODS = [
    method.name for method in api.DESCRIPTOR.services_by_name["KeyUse"].methods if not method.server_streaming
]
# A generated secret is handed out once, so these get no request ID to repeat.
_GENERATES_SECRET = ("GenerateDataKey", "GenerateRandom")


def new_request(method: str) -> Message:
    """Returns an empty request for a method such as `Sign`."""
    if method not in _UNARY_METHODS:
        raise invalid_request(f"`method` must name a unary method of KeyUse: {', '.join(_UNARY_METHODS)}")
    request: Message = getattr(api, f"{method}Request")()
    return request


class Caller:
    """No background thread refers to it, so its connections end when the application drops it."""

    def __init__(self, transport: Transport, timeout: float) -> None:
        self._transport = transport
        self._timeout = timeout
        weakref.finalize(self, transport.abandon).atexit = False

    def deadline(self, timeout: object) -> float:
        """Returns the value of `time.monotonic` at which a call that starts now must end."""
        return time.monotonic() + (self._timeout if timeout is None else checked_timeout(timeout))

    def call(self, method: str, options: CallOptions, /, **fields: Any) -> Any:
        """Builds a request from its fields, and returns the response."""
        return self.send(method, new_request(method), fields, options)

    def send(self, method: str, request: Message, fields: dict[str, Any], options: CallOptions) -> Any:
        """Completes the request in place and only once, so every attempt has the same request ID."""
        fill(request, fields, options)
        if method in _GENERATES_SECRET:
            request.ClearField("request_id")
        deadline = self.deadline(options.get("timeout"))
        ciphertext = getattr(request, "ciphertext", b"")
        # The broker charges each retry of such a ciphertext.
        is_idempotent = not is_guess_limited(ciphertext)
        call = RetriedCall(deadline, is_idempotent, getattr(request, "wait_for_approval", False), self._transport.sleep)
        try:
            response = call.run(lambda: self._attempt(method, request, deadline))
        except LastmileError as error:
            # The broker gives this advice itself, unless the request was too large to reach it.
            advice = right_call_for(ciphertext)
            if advice and " envelope" not in error.message:
                message = f"{error.message}; {advice}"
                raise LastmileError(error.reason, message, error.performed, error.metadata, error.retry_after) from None
            raise
        if getattr(request, "encryption_context", None) and not response.encryption_context_bound:
            raise LastmileError("PROTOCOL_MISMATCH", "the broker ignored the encryption context", "yes")
        if getattr(request, "with_previous", False) and not response.key_set:
            raise LastmileError("PROTOCOL_MISMATCH", "the broker returned no key set")
        _check_verdict(response)
        return response

    def _attempt(self, method: str, request: Message, deadline: float) -> Any:
        cancelled = CANCELLED.get()
        if cancelled is not None and cancelled.is_set():
            raise _Abandoned
        return self._transport.attempt(f"KeyUse/{method}", request, getattr(api, f"{method}Response"), deadline)


def _check_verdict(response: Message) -> None:
    """Raises if the response says that a signature or a MAC is not valid."""
    if not isinstance(response, api.VerifyResponse | api.VerifyMacResponse) or response.valid:
        return
    subject = "MAC" if isinstance(response, api.VerifyMacResponse) else "signature"
    metadata = {"version": str(response.version)}
    if response.versions_untried:
        message = f"no key version that the broker tried matches the {subject}, but it left others untried"
        raise LastmileError("VERIFICATION_INCOMPLETE", f"{message}: set `version`", "yes", metadata)
    raise LastmileError("VERIFICATION_FAILED", f"the {subject} is not valid", "yes", metadata)


class _Abandoned(Exception):
    """Ends a call whose result nobody awaits. It is no `LastmileError`, so nothing retries it."""
