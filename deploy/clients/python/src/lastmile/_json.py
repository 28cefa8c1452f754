"""Writes claims as JSON, and refuses a value that JSON would lose or change. Errors name its path, never the value."""

import json
import math
from collections.abc import Mapping

from lastmile._errors import invalid_request


def json_object(members: object, name: str) -> bytes:
    """Returns a mapping as compact UTF-8 JSON."""
    try:
        checked = _checked_value(checked_members(members, name), name)
        return json.dumps(checked, ensure_ascii=False, separators=(",", ":")).encode()
    except RecursionError:
        problem = "contains itself, or is nested too deeply"
    except ValueError:
        problem = "has a lone surrogate, or an integer that is too long"
    # An encoder's error holds the whole text, so it must not become this error's `__context__`.
    raise invalid_request(f"`{name}` {problem}")


def checked_members(members: object, path: str) -> dict[str, object]:
    """Returns a copy of a mapping whose keys are distinct strings."""
    if not isinstance(members, Mapping):
        raise invalid_request(f"`{path}` must be a mapping")
    copy: dict[str, object] = {}
    for name, member in members.items():
        if not isinstance(name, str):
            raise invalid_request(f"`{path}` has a key of the type {type(name).__name__}: keys must be strings")
        if name in copy:
            raise invalid_request(f"`{path}` has the key {name!r} twice")
        copy[name] = member
    return copy


def _checked_value(value: object, path: str) -> object:
    if isinstance(value, float) and not math.isfinite(value):
        raise invalid_request(f"`{path}` is not a finite number, which JSON cannot represent")
    if value is None or isinstance(value, str | int | float):
        return value
    if isinstance(value, Mapping):
        return {name: _checked_value(member, f"{path}.{name}") for name, member in checked_members(value, path).items()}
    if isinstance(value, tuple) and hasattr(value, "_fields"):
        raise invalid_request(f"`{path}` is a named tuple, whose names JSON would lose: pass a dict or a list")
    if isinstance(value, list | tuple):
        return [_checked_value(item, f"{path}[{index}]") for index, item in enumerate(value)]
    raise invalid_request(f"`{path}` has the type {type(value).__name__}, which JSON cannot represent")
