"""Defines the error of every failed call, and converts gRPC statuses to it."""

import contextlib
import re
from collections.abc import Mapping
from typing import Any, Literal

import grpc
from google.protobuf.message import DecodeError
from google.rpc import error_details_pb2, status_pb2

Performed = Literal["no", "yes", "unknown"]
"""Whether the key was used. `yes` means that the result was withheld."""

_PERFORMED: Mapping[str, Performed] = {"no": "no", "yes": "yes"}
_SECONDS = re.compile(r"(\d{1,9}(?:\.\d{1,9})?)s")


class LastmileError(Exception):
    """A failed call. Match on `reason`, not on the message.

    Attributes:
        reason: A stable identifier such as `POLICY_DENIED`. `Reason` has a constant for each.
        message: What failed. It never contains a plaintext, token or key.
        performed: Whether any attempt of the call used the key.
        metadata: Details from the broker, such as the ID of an approval request in `approval`.
        retry_after: Seconds until a retry may succeed, if the broker says so.
    """

    def __init__(
        self,
        reason: str,
        message: str,
        performed: Performed = "no",
        metadata: Mapping[str, str] | None = None,
        retry_after: float | None = None,
    ) -> None:
        super().__init__(reason, message)
        self.reason = reason
        self.message = message
        self.performed = performed
        self.metadata: Mapping[str, str] = dict(metadata or {})
        self.retry_after = retry_after

    def __str__(self) -> str:
        return f"{self.reason}: {self.message} (performed: {self.performed})"


class Retryable(LastmileError):
    """An error that the client may have cured, for example with a new credential. Callers never see this type."""


def copy_of(error: LastmileError, performed: Performed, kind: type[LastmileError] = LastmileError) -> LastmileError:
    """Returns a new error, because threads that raise the same object would share its traceback."""
    return kind(error.reason, error.message, performed, error.metadata, error.retry_after)


def invalid_request(message: str) -> LastmileError:
    """Returns the error for a bad argument or client profile."""
    return LastmileError("REQUEST_INVALID", message)


def from_rpc_error(error: grpc.RpcError) -> LastmileError:
    """Converts a status from the broker, or one that gRPC generated itself."""
    trailers: Any = error.trailing_metadata()
    for name, value in trailers or ():
        if name != "grpc-status-details-bin":
            continue
        with contextlib.suppress(DecodeError):
            if refusal := _from_status(status_pb2.Status.FromString(value)):
                return refusal
    return _without_details(error.code(), error.details() or "")


def _from_status(status: status_pb2.Status) -> LastmileError | None:
    info = error_details_pb2.ErrorInfo()
    entry = error_details_pb2.RequestInfo()
    for detail in status.details:
        # Unpack ignores a message of another type.
        detail.Unpack(info)
        detail.Unpack(entry)
    if info.domain != "lastmile":
        return None

    metadata = dict(info.metadata)
    performed = _PERFORMED.get(metadata.pop("performed", ""), "unknown")
    if entry.request_id:
        metadata["entry"] = entry.request_id
    message = status.message
    if info.reason == "POLICY_DENIED" and "needs" in metadata:
        message += f"; this library cannot supply what the rule needs ({metadata['needs']}), but lastmile-agent can"
    seconds = _SECONDS.fullmatch(metadata.get("retry_after", ""))
    return LastmileError(info.reason, message, performed, metadata, float(seconds[1]) if seconds else None)


def _without_details(code: grpc.StatusCode, details: str) -> LastmileError:
    # gRPC says this only of a call that it never sent, or that the broker's GOAWAY declared unprocessed.
    if code == grpc.StatusCode.UNAVAILABLE and details.startswith("failed to connect to all addresses"):
        return LastmileError("BROKER_UNREACHABLE", "the connection to the broker has ended")
    # A gateway that stops can reset the stream, which gRPC reports as CANCELLED.
    if code in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.CANCELLED):
        return LastmileError("CONNECTION_LOST", f"the connection to the broker broke: {details}", "unknown")
    if code == grpc.StatusCode.DEADLINE_EXCEEDED:
        return LastmileError("DEADLINE_EXCEEDED", "no answer before the deadline", "unknown")
    if code == grpc.StatusCode.UNIMPLEMENTED:
        return LastmileError("PROTOCOL_MISMATCH", "the broker does not know this method")
    return LastmileError("INTERNAL", details, "unknown")
