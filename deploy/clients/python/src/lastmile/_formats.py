"""Recognises stored values by their first bytes. See docs/reference/ciphertext-formats.md."""

ENVELOPE_PREFIX = b"lastmile-envelope-v"


def is_guess_limited(ciphertext: bytes) -> bool:
    """Recognises the ciphertext of a key with `maxDecryptions`."""
    return ciphertext.startswith(b"LMc") and ciphertext[6:7] == b"\x03"


def is_rsa(ciphertext: bytes) -> bool:
    """A forger gains nothing by changing this byte, because the broker decrypts with the algorithm that it names."""
    return ciphertext.startswith(b"LMc1") and ciphertext[6:7] == b"\x02"


def right_call_for(value: bytes) -> str | None:
    """Returns advice for a value that is not a direct ciphertext, if it has another known format."""
    if value.startswith(ENVELOPE_PREFIX):
        return "this is a Lastmile envelope: call `open` to read it, or `rewrap` to re-encrypt it"
    if _is_tink_envelope(value):
        return "this is a Tink envelope: call `decrypt` of Tink's KmsEnvelopeAead, with `lastmile.tink.Aead`"
    return None


def _is_tink_envelope(value: bytes) -> bool:
    # A keyset can put the byte 1 and a key ID first.
    envelope = value[5:] if value.startswith(b"\x01") else value
    # Tink stores the length of the wrapped key, and then that key.
    return envelope[4:7] == b"LMc" and int.from_bytes(envelope[:4], "big") <= len(envelope) - 4
