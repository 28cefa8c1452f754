"""Repeats one job with the library, or with `cryptography`. See service.ts."""

import hmac
import os
import sys
import time
from collections.abc import Callable

import lastmile
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256

job, count, size = sys.argv[1:]
message = bytes([7]) * int(size)
secret = os.urandom(32)
aes = AESGCM(secret)
private = ec.generate_private_key(ec.SECP256R1())
public = private.public_key()
ECDSA = ec.ECDSA(SHA256())
SIGNING = "payments/jwt"
DATA = "payments/data"

cache = {"data_key_cache": lastmile.DataKeyCacheLimits(max_age=600, max_uses=10_000)} if job == "seal-cached" else {}
client = lastmile.connect("payments", timeout=28, **cache)
signature = client.sign(SIGNING, message).signature if job == "verify" else private.sign(message, ECDSA)


def check(plaintext: bytes) -> None:
    if plaintext != message:
        sys.exit("the plaintext differs")


def seal() -> None:
    check(client.open(DATA, client.seal(DATA, message).ciphertext).plaintext)


def plain_encrypt() -> None:
    iv = os.urandom(12)
    check(aes.decrypt(iv, aes.encrypt(iv, message, None), None))


JOBS: dict[str, Callable[[], object]] = {
    "sign": lambda: client.sign(SIGNING, message),
    "verify": lambda: client.verify(SIGNING, message, signature=signature),
    "sign-jwt": lambda: client.sign_jwt("payments/statements", {"aud": "bank"}, lifetime_seconds=60),
    "mac": lambda: client.mac("payments/webhook", message),
    "encrypt": lambda: check(client.decrypt(DATA, client.encrypt(DATA, message).ciphertext).plaintext),
    "seal": seal,
    "seal-cached": seal,
    "plain-sign": lambda: private.sign(message, ECDSA),
    "plain-verify": lambda: public.verify(signature, message, ECDSA),
    "plain-mac": lambda: hmac.digest(secret, message, "sha256"),
    "plain-encrypt": plain_encrypt,
}

JOBS[job]()
before = time.process_time()
for _ in range(int(count)):
    JOBS[job]()
print("cpu_ms", (time.process_time() - before) * 1000, file=sys.stderr)
client.close()
