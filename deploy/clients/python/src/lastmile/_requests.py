"""Defines the options of a call, and builds requests without quoting a bad value in an error."""

import dataclasses
import math
import secrets
from collections.abc import Buffer, Mapping
from typing import Any, TypedDict

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

from lastmile._errors import invalid_request
from lastmile._json import checked_members, json_object

type BytesLike = Buffer

# The broker's timers overflow soon after 24 days.
_MAX_TIMEOUT_SECONDS = 24 * 86_400


@dataclasses.dataclass(frozen=True, kw_only=True)
class RequestContext:
    """Your own description of a key use. It is audited, approvers see and sign it, and rules can require it."""

    tool: str = ""
    artefact: str = ""
    reason: str = ""
    ticket: str = ""


class CallOptions(TypedDict, total=False):
    """The keyword arguments that every key use accepts."""

    timeout: float | None
    """Seconds for the whole call, including retries. Defaults to the client's."""
    context: RequestContext | None
    """Describes the use in the audit log."""
    wait_for_approval: bool
    """Waits until the timeout instead of failing with APPROVAL_REQUIRED."""
    request_id: BytesLike | None
    """An idempotency key of 16 to 64 bytes, to retry from another process. Defaults to a random value."""


def checked_timeout(seconds: object) -> float:
    """Returns a timeout that the broker can honour."""
    if not isinstance(seconds, int | float) or math.isnan(seconds):
        raise invalid_request("timeout must be a number of seconds")
    return min(seconds, _MAX_TIMEOUT_SECONDS)


def checked_bytes(value: BytesLike, name: str) -> bytes:
    """Copies any other bytes-like value, so that a later change to it cannot affect the call."""
    if type(value) is bytes:
        return value
    try:
        return memoryview(value).tobytes()
    except TypeError, ValueError:
        raise invalid_request(f"`{name}` must be bytes or another bytes-like value") from None


def jwt_fields(
    claims: Mapping[str, object] | None, lifetime_seconds: int | None, payload: Mapping[str, object] | BytesLike | None
) -> dict[str, Any]:
    """Returns the fields that give a JWT its content."""
    if payload is None:
        if claims is None or lifetime_seconds is None:
            raise invalid_request("give either `claims` and `lifetime_seconds`, or `payload`")
        return {"claims": json_object(claims, "claims"), "lifetime_seconds": lifetime_seconds}
    if claims is not None or lifetime_seconds is not None:
        raise invalid_request("`payload` has its own claims and times: omit `claims` and `lifetime_seconds`")
    return {"payload": json_object(payload, "payload") if isinstance(payload, Mapping) else payload}


def content_field(message: BytesLike | None, digest: BytesLike | None) -> dict[str, Any]:
    """Returns the field that Sign and Verify work on."""
    if (message is None) == (digest is None):
        raise invalid_request("give either `message` or `digest`")
    return {"message": message} if digest is None else {"digest": digest}


def check_option_names(options: CallOptions) -> None:
    """Refuses a keyword that is no option, as Python would without `**options`."""
    for name in options.keys() - CallOptions.__optional_keys__:
        raise TypeError(f"unexpected keyword argument '{name}'")


def fill(request: Message, fields: dict[str, Any], options: CallOptions) -> None:
    """Sets the operation's own fields, and those of the options that it has."""
    check_option_names(options)
    for name, value in (_option_fields(request, options) | fields).items():
        if name not in request.DESCRIPTOR.fields_by_name:
            continue
        # Protobuf treats None as empty, which would encrypt nothing or bind no associated data.
        if value is None:
            raise invalid_request(f"`{name}` must not be None")
        if request.DESCRIPTOR.fields_by_name[name].type == FieldDescriptor.TYPE_BYTES:
            value = checked_bytes(value, name)
        # Protobuf would keep one value of a name that is repeated, or is given both as bytes and as a string.
        if name == "encryption_context":
            value = checked_members(value, name)
        try:
            request.MergeFrom(type(request)(**{name: value}))
        except TypeError, ValueError, AttributeError:
            raise invalid_request(f"`{name}` has the wrong type or is out of range") from None


def _option_fields(request: Message, options: CallOptions) -> dict[str, Any]:
    request_id = options.get("request_id")
    if request_id is None:
        request_id = getattr(request, "request_id", b"") or secrets.token_bytes(16)
    request_id = checked_bytes(request_id, "request_id")
    if not 16 <= len(request_id) <= 64:
        raise invalid_request("request_id must be 16 to 64 bytes")
    fields: dict[str, Any] = {"request_id": request_id, "wait_for_approval": options.get("wait_for_approval", False)}
    context = options.get("context")
    if context is None:
        return fields
    if not isinstance(context, RequestContext):
        raise invalid_request("context must be a RequestContext")
    return fields | {"context": dataclasses.asdict(context)}
