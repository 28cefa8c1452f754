"""Reads a client profile, and refuses by name whatever this library lacks."""

import json
import os
import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from lastmile._errors import LastmileError, invalid_request
from lastmile._location import (
    INVALID_TEXT,
    NOT_SHOWN,
    Location,
    decode_text,
    file_location,
    looks_like_path,
    pem_location,
    shown_name,
)

_PRODUCTION_INSTANCE = Path("/etc/lastmile")
_FILE_FIELDS = ("certificate", "key", "trustBundle")
# `spiffeId` selects an SVID from a source. Without one it is a note, which `workload add --kubernetes` writes.
_SOURCE_FIELDS = ("workloadApi", "spiffeId")
_IGNORED_FIELDS = ("control", "controls", "archive", "brokerDnsName", "maintained")
_KNOWN_FIELDS = ("target", "brokerId", "evidence", "proof", *_FILE_FIELDS, *_SOURCE_FIELDS, *_IGNORED_FIELDS)
_AGENT_FIELDS = ("onBehalfOf", "statements", "statementSubject")
_AGENT_SOURCES = ("variable", "github", "workload-api", "command", "tpm")
_USE_AGENT = "this library lacks it; use lastmile-agent"
_MAX_SOURCES = 4
_TARGET = re.compile(r"(?:\[([0-9a-fA-F:.]+)\]|([^:\[\]/\s]+)):([0-9]{1,5})")
_SPIFFE_ID = re.compile(r"spiffe://[a-z0-9._-]{1,255}(?:/[a-zA-Z0-9._-]+)*")


@dataclass(frozen=True)
class Target:
    """The address of one broker."""

    host: str
    port: int
    text: str


@dataclass(frozen=True)
class TokenFile:
    """A file with a JWT of the kind `oidc` or `jwt-svid`."""

    path: Location
    kind: str


@dataclass(frozen=True)
class Profile:
    """A valid client profile. `files` maps `certificate`, `key` and `trustBundle` to their PEM, if they are set."""

    targets: tuple[Target, ...]
    broker_id: str
    files: dict[str, Location]
    tokens: tuple[TokenFile, ...]
    spiffe_id: str | None


def trust_domain_of(spiffe_id: str) -> str:
    """Returns `example.org` for `spiffe://example.org/lastmile/broker`."""
    return spiffe_id.split("/")[2]


def read_profile(name: str, instance: str | os.PathLike[str] | None, has_source: bool) -> Profile:
    """Reads `client/NAME.json`. `has_source` says whether the caller supplies the SVID."""
    if not re.fullmatch(r"[\w-]+", name, re.ASCII):
        raise invalid_request(f"`{shown_name(name)}` is not a valid profile name")
    directory = Path(_default_instance() if instance is None else instance).absolute()
    file = directory / "client" / f"{name}.json"
    is_shown = shown_name(name) == name and looks_like_path(str(file))
    location = Location(str(file) if is_shown else NOT_SHOWN, file)
    try:
        return _parse(json.loads(decode_text(location.read_bytes())), directory, has_source)
    except OSError as error:
        advice = "select its directory with `instance` or LASTMILE_INSTANCE"
        problem = f"cannot read the profile {location}: {error.strerror}; {advice}"
    except UnicodeError:
        problem = f"{file} {INVALID_TEXT}"
    except ValueError as error:
        problem = f"{file} is not JSON: {error}"
    except LastmileError as error:
        problem = f"{file}: {error.message}"
    # A parser's error holds the whole text, so it must not become this error's `__context__`.
    raise invalid_request(problem)


def profile_from_code(fields: object, instance: str | os.PathLike[str] | None, has_source: bool) -> Profile:
    """Like `read_profile`, for the fields themselves."""
    if not isinstance(fields, Mapping):
        raise invalid_request("`profile` must be a profile's name, or a mapping of its settings")
    return _parse(_as_json(fields), Path(instance or ".").absolute(), has_source)


def _as_json(value: object) -> object:
    """Converts the types in which a program holds paths and PEM text to those of a file."""
    if isinstance(value, Mapping):
        return {name: _as_json(member) for name, member in value.items()}
    if isinstance(value, list | tuple):
        return [_as_json(item) for item in value]
    if isinstance(value, bytes | os.PathLike):
        return os.fsdecode(value)
    return value


def _default_instance() -> Path:
    if "LASTMILE_INSTANCE" in os.environ:
        return Path(os.environ["LASTMILE_INSTANCE"])
    if not os.path.exists(".lastmile") and os.path.exists(_PRODUCTION_INSTANCE / "lastmile.yaml"):
        return _PRODUCTION_INSTANCE
    return Path(".lastmile")


def _parse(fields: object, directory: Path, has_source: bool) -> Profile:
    if not isinstance(fields, dict):
        raise invalid_request("must be a mapping of settings")
    for name in fields:
        _check_supported(name, has_source)
    _check_proof(fields.get("proof", "never"))
    broker_id = _text(fields, "brokerId")
    if not _SPIFFE_ID.fullmatch(broker_id):
        raise invalid_request(f"brokerId: `{broker_id}` is not a SPIFFE ID")
    targets = tuple(_target(text.strip()) for text in _text(fields, "target").split(","))
    tokens = _tokens(fields["evidence"], directory) if "evidence" in fields else ()

    files = {name: pem_location(directory, _text(fields, name), name) for name in _FILE_FIELDS if name in fields}
    # The broker binds a token to the first key that presents it, so a renewed key would replay the token.
    if tokens and (has_source or "certificate" in files):
        raise invalid_request(f"evidence beside `certificate` or an X509Source: {_USE_AGENT}")
    if has_source and files:
        raise invalid_request(f"{', '.join(files)}: `x509_source` replaces these files; remove them from the profile")
    if not has_source:
        _check_files(files, has_tokens=bool(tokens))
    spiffe_id = _text(fields, "spiffeId") if "spiffeId" in fields else None
    return Profile(targets, broker_id, files, tokens, spiffe_id)


def _check_supported(name: str, has_source: bool) -> None:
    if name in _AGENT_FIELDS:
        raise invalid_request(f"{name}: {_USE_AGENT}")
    if name == "login":
        raise invalid_request("login: this library cannot use a person's login; select a workload's profile")
    if name == "workloadApi" and not has_source:
        raise invalid_request(f"{name}: pass py-spiffe's X509Source as `x509_source`, or use lastmile-agent")
    if name not in _KNOWN_FIELDS:
        raise invalid_request(f"{name}: this library does not know this setting; remove it")


def _check_proof(mode: object) -> None:
    if mode not in ("when-required", "never"):
        raise invalid_request("proof: must be `when-required` or `never`; for signed requests, use lastmile-agent")


def _check_files(files: dict[str, Location], has_tokens: bool) -> None:
    if "certificate" not in files and not has_tokens:
        raise invalid_request("certificate: is missing; set `certificate` or `evidence` to identify the client")
    if "certificate" in files and "key" not in files:
        raise invalid_request("key: is missing")
    if "trustBundle" not in files:
        raise invalid_request("trustBundle: is missing")


def _text(fields: dict[str, Any], name: str, prefix: str = "") -> str:
    if name not in fields:
        raise invalid_request(f"{prefix}{name}: is missing")
    value = fields[name]
    if not isinstance(value, str) or not value:
        raise invalid_request(f"{prefix}{name}: must be a string that is not empty")
    return value


def _target(text: str) -> Target:
    match = _TARGET.fullmatch(text)
    if match is None or not 1 <= int(match[3]) <= 65535:
        raise invalid_request(f"target: `{text}` is not host:port")
    return Target(match[1] or match[2], int(match[3]), text)


def _tokens(evidence: object, directory: Path) -> tuple[TokenFile, ...]:
    sources = evidence if isinstance(evidence, list) else [evidence]
    if not 1 <= len(sources) <= _MAX_SOURCES:
        raise invalid_request(f"evidence: give 1 to {_MAX_SOURCES} sources")
    return tuple(_token(source, directory) for source in sources)


def _token(source: object, directory: Path) -> TokenFile:
    if not isinstance(source, dict):
        raise invalid_request("evidence: each source must be an object")
    origin = _text(source, "from", "evidence.")
    if origin in _AGENT_SOURCES:
        raise invalid_request(f"evidence from `{origin}`: {_USE_AGENT}")
    if origin != "file":
        raise invalid_request(f"evidence.from: must be `file`, not `{origin}`")
    for name in source:
        if name not in ("from", "path", "kind"):
            raise invalid_request(f"evidence: a source from `file` has no field `{name}`")
    kind = source.get("kind", "oidc")
    if kind not in ("oidc", "jwt-svid"):
        raise invalid_request("evidence.kind: must be `oidc` or `jwt-svid`")
    return TokenFile(file_location(directory, _text(source, "path", "evidence."), "evidence.path"), kind)
