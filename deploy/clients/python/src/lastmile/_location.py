"""Handles a setting that should be the path of a secret, but may hold PEM text or the secret itself.

All clients have this rule. deploy/clients/secret-paths.json has its cases.
"""

import json
import re
from dataclasses import dataclass, field
from pathlib import Path

NOT_SHOWN = "<not shown: it may be a secret>"

_PEM_HEADER = re.compile(r"-----BEGIN [A-Z0-9 ]+-----")
# Parts of PEM, JSON, URLs, connection strings and padded base64.
_CONTENT = re.compile(r'[\x00-\x1f"=]|://|-----')
_FILE_EXTENSION = re.compile(
    r"\.(pem|key|crt|cer|cert|der|p8|pk8|p12|pfx|pub|asc|gpg|jwk|jwt|json|yaml|yml|txt|pin|pass|token)$"
)
_ROOTED_PATH = re.compile(r"^(\.\.?|~|\$\{?[A-Z_]+\}?|/[A-Z]?[a-z][a-z0-9._-]+)/")
_LOWER_CASE_PATH = re.compile(r"^([a-z._][a-z0-9._-]*)?(/[a-z0-9._-]+)+$")
_USUAL_FILE_NAME = re.compile(
    r"^((hsm|so|sa|id|tls|svid|client|broker)[-_])?(pin|token"
    r"|key|jwt|cert|bundle|rsa|ecdsa|ed25519)(file|[-_]?[a-z0-9])?$"
)


def _looks_random(text: str) -> bool:
    if re.search(r"[A-Za-z0-9]{24}", text):
        return True
    return len(text) >= 32 and text not in (text.lower(), text.upper())


def looks_like_path(value: str) -> bool:
    """A PIN or a password can be any word, so a value needs a positive sign of being a path."""
    if _CONTENT.search(value):
        return False
    if _FILE_EXTENSION.search(value):
        return True
    if _looks_random(value.rpartition("/")[2]):
        return False
    return any(shape.search(value) for shape in (_ROOTED_PATH, _LOWER_CASE_PATH, _USUAL_FILE_NAME))


def shown_name(name: str) -> str:
    """Returns what a message may say in place of a profile's name."""
    return NOT_SHOWN if _CONTENT.search(name) or _looks_random(name) else name


INVALID_TEXT = "is not valid text, so it is damaged or in another encoding, such as Windows-1252: save it as UTF-8"


def decode_text(content: bytes, errors: str = "strict") -> str:
    """Decodes UTF-8 or UTF-16 as `json.loads` does, with LF line ends. Raises a `UnicodeError` that holds `content`."""
    return content.decode(json.detect_encoding(content), errors).replace("\r\n", "\n").replace("\r", "\n")


@dataclass(frozen=True)
class Location:
    """A file, or the PEM text that a profile has in its place. Neither it nor its errors print a secret."""

    shown: str
    value: Path | bytes = field(repr=False)

    def __str__(self) -> str:
        return self.shown

    def read(self) -> bytes:
        """Returns PEM in UTF-8. Invalid bytes and the marks of concatenated files can stand outside its blocks."""
        return decode_text(self.read_bytes(), "replace").replace("\ufeff", "\n").encode()

    def read_bytes(self, limit: int = -1) -> bytes:
        """Returns the content, or raises an `OSError` without a file name."""
        if isinstance(self.value, bytes):
            return self.value
        try:
            with self.value.open("rb") as file:
                return file.read(limit)
        except OSError as error:
            failure = OSError(error.errno, error.strerror)
        except ValueError:
            failure = OSError(None, "Invalid file name")
        # Inside the handler, even `from None` would keep the original in `__context__`.
        raise failure


def file_location(directory: Path, written: str, setting: str) -> Location:
    """Returns the file that a setting names."""
    path = directory / written
    return Location(str(path) if looks_like_path(written) else f"{setting} {NOT_SHOWN}", path)


def pem_location(directory: Path, written: str, setting: str) -> Location:
    """Like `file_location`, but also accepts PEM text."""
    if not _PEM_HEADER.search(written):
        return file_location(directory, written, setting)
    shown = "<PEM text>" if "\n" in written.strip() else "<PEM text without line breaks>"
    return Location(f"{setting} {shown}", written.encode(errors="replace"))
