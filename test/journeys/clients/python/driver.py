"""Drives the installed Python library. See ../driver.ts for the protocol."""

import dataclasses
import json
import multiprocessing
import os
import re
import sys
import threading
import traceback
import warnings

import jwt
import lastmile
import lastmile.tink
from lastmile.v1 import key_use_pb2
from tink import TinkError, aead

# py-spiffe imports names that `cryptography` has deprecated.
with warnings.catch_warnings():
    warnings.simplefilter("ignore")
    from spiffe import X509Source

BYTES = ("message", "digest", "signature", "plaintext", "ciphertext", "associated_data", "mac", "sealed", "request")
clients = {}
sources = {}
output = threading.Lock()


def snake_case(name):
    return re.sub("[A-Z]", lambda capital: f"_{capital[0].lower()}", name)


def connect(name, profile=None, inline=None, workload_api=None, default_deadline_ms=None, **options):
    source = X509Source(socket_path=workload_api) if workload_api else None
    if default_deadline_ms is not None:
        options["timeout"] = default_deadline_ms / 1000
    clients[name] = lastmile.connect(inline or profile, x509_source=source, **options)
    if source is not None:
        sources[name] = source
    return {}


def close(name):
    clients[name].close()
    # An open source is always in a gRPC call, which would spoil a later fork.
    if name in sources:
        sources.pop(name).close()
    return {}


def envelope(client, key):
    return aead.KmsEnvelopeAead(aead.aead_key_templates.AES256_GCM, lastmile.tink.Aead(client, key))


def sign_in_forks(client, children, **request):
    """The parent signs too, so the next request forks a connected client."""
    fork = multiprocessing.get_context("fork")
    signatures = fork.SimpleQueue()

    def sign():
        signatures.put(client.sign(**request).signature.hex())

    processes = [fork.Process(target=sign) for _ in range(children)]
    # A child closes its `sys.stdin`, which needs the lock that the main thread holds while it reads.
    sys.stdin = None
    for process in processes:
        process.start()
    client.sign(**request)
    for process in processes:
        process.join()
    return {"signatures": [signatures.get() for process in processes if process.exitcode == 0]}


def verify_jwt(client, **request):
    token = request.pop("jwt")
    keys = {jwk["kid"]: jwt.PyJWK(jwk) for jwk in json.loads(client.get_key_set(**request).jwks)["keys"]}
    kid = jwt.get_unverified_header(token).get("kid")
    if kid not in keys:
        raise jwt.InvalidTokenError("unknown key")
    return {"claims": jwt.decode(token, keys[kid], algorithms=["ES256"], audience="bank", leeway=5)}


def call(client, method, request, **options):
    message = getattr(key_use_pb2, f"{method}Request").FromString(request)
    return {"response": client.call(method, message, **options).SerializeToString()}


def operation(client, op, **request):
    if "sealed" in request:
        request["ciphertext"] = request.pop("sealed")
    result = dataclasses.asdict(getattr(client, snake_case(op))(**request))
    if op in ("seal", "rewrap"):
        result["sealed"] = result.pop("ciphertext")
    return result | {"leafIndex": result.pop("log", {}).get("leaf_index")}


def run(op, client, deadline_ms=None, **request):
    if op == "connect":
        return connect(client, **request)
    if op == "close":
        return close(client)
    request |= {name: bytes.fromhex(request[name]) for name in BYTES if name in request}
    if op == "tinkEncrypt":
        tink = envelope(clients[client], request["key"])
        return {"ciphertext": tink.encrypt(request["plaintext"], request["associated_data"])}
    if op == "tinkDecrypt":
        tink = envelope(clients[client], request["key"])
        return {"plaintext": tink.decrypt(request["ciphertext"], request["associated_data"])}
    if "claims_source" in request:
        request["claims"] = eval(bytes.fromhex(request.pop("claims_source")))
    request["timeout"] = deadline_ms and deadline_ms / 1000
    if "context" in request:
        request["context"] = lastmile.RequestContext(**request["context"])
    if special := {"signInForks": sign_in_forks, "verifyJwt": verify_jwt, "call": call}.get(op):
        return special(clients[client], **request)
    return operation(clients[client], op, **request)


def outcome(request):
    try:
        return {"result": run(**{snake_case(name): value for name, value in request.items()})}
    # Python refuses an unknown keyword with a TypeError.
    except (TinkError, jwt.InvalidTokenError, TypeError) as error:
        return {"error": {"message": str(error)}}
    except lastmile.LastmileError as error:
        fields = {name: getattr(error, name) for name in ("reason", "performed", "message", "metadata")}
        return {"error": fields | {"retryAfterMs": error.retry_after and error.retry_after * 1000}}


def answer(request):
    line = json.dumps({"id": request.pop("id"), **outcome(request)}, default=bytes.hex)
    with output:
        print(line, flush=True)


def crash(failure):
    traceback.print_exception(failure.exc_value)
    os._exit(1)


def main():
    threading.excepthook = crash
    aead.register()
    threads = []
    for line in sys.stdin:
        threads.append(threading.Thread(target=answer, args=[json.loads(line)]))
        threads[-1].start()
    for thread in threads:
        thread.join()
    for name in clients:
        close(name)


main()
