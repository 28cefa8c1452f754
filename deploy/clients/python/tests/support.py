"""A certificate authority, a fake broker on loopback, and an instance directory."""

import datetime
import json
import os
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from google.rpc import error_details_pb2, status_pb2

import lastmile
from lastmile.v1 import attestation_pb2, key_use_pb2

BROKER = "spiffe://example.org/lastmile/broker"
WORKLOAD = "spiffe://example.org/orders"
TOKEN = "e30.e30.c2VjcmV0"
# The header of a ciphertext under `maxDecryptions`.
GUESS_LIMITED = b"LMc\0\0\0\3"
# It only ends a call that hangs.
TIMEOUT = 120


class Certificate:
    def __init__(self, *uris, issuer=None, is_ca=False, days=1):
        self.key = ec.generate_private_key(ec.SECP256R1())
        serial = x509.random_serial_number()
        self.name = x509.Name.from_rfc4514_string(f"CN={serial}")
        now = datetime.datetime.now(datetime.UTC)
        builder = (
            x509.CertificateBuilder((issuer or self).name, self.name, self.key.public_key(), serial)
            .not_valid_before(now - datetime.timedelta(days=2))
            .not_valid_after(now + datetime.timedelta(days=days))
            .add_extension(x509.BasicConstraints(is_ca, None), critical=True)
        )
        if uris:
            names = x509.SubjectAlternativeName(map(x509.UniformResourceIdentifier, uris))
            builder = builder.add_extension(names, critical=False)
        self.certificate = builder.sign((issuer or self).key, hashes.SHA256())
        self.pem = self.certificate.public_bytes(serialization.Encoding.PEM) + (issuer.pem if issuer else b"")
        self.key_pem = self.key.private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )


def refuse(context, reason, performed="no", **metadata):
    status = status_pb2.Status(message="refused")
    info = error_details_pb2.ErrorInfo(reason=reason, domain="lastmile", metadata=metadata | {"performed": performed})
    status.details.add().Pack(info)
    status.details.add().Pack(error_details_pb2.RetryInfo(retry_delay={"seconds": 1}))
    context.set_trailing_metadata([("grpc-status-details-bin", status.SerializeToString())])
    context.abort(grpc.StatusCode.FAILED_PRECONDITION, "refused")


class FakeBroker(grpc.GenericRpcHandler):
    """`answers` maps a method to a function of the request and gRPC's context, which returns the response's fields."""

    def __init__(self, certificate, client_ca, options):
        self.calls = []
        self.answers = {
            "Sign": lambda request, _: {"signature": request.message},
            "Attest": lambda *_: {"credential": f"c{len(self.requests('Attest'))}", "expires_in_ms": 3_600_000},
        }
        self.server = grpc.server(ThreadPoolExecutor(32), [self], options=options)
        credentials = grpc.ssl_server_credentials([(certificate.key_pem, certificate.pem)], client_ca, bool(client_ca))
        self.target = f"127.0.0.1:{self.server.add_secure_port('127.0.0.1:0', credentials)}"
        self.server.start()

    def requests(self, method):
        return [request for name, request in self.calls if name == method]

    def refuse_once(self, method, reason, performed="no"):
        usual = self.answers.get(method, lambda *_: {})

        def answer(_, context):
            self.answers[method] = usual
            refuse(context, reason, performed)

        self.answers[method] = answer

    def service(self, details):
        method = details.method.rpartition("/")[2]
        api = key_use_pb2 if "KeyUse" in details.method else attestation_pb2

        def answer(data, context):
            request = getattr(api, f"{method}Request").FromString(data)
            self.calls.append((method, request))
            fields = self.answers.get(method, lambda *_: {})(request, context)
            return getattr(api, f"{method}Response")(**fields).SerializeToString()

        return grpc.unary_unary_rpc_method_handler(answer)


def serve_data_keys(broker, mode="plain"):
    """Wraps a key by putting a header before it. deploy/clients/data-key-cache.json explains the modes."""
    header = b"LMc1\0\0\1"

    def answer(context, plaintext, may_cache):
        if mode == "POLICY_DENIED":
            refuse(context, mode)
        return {"plaintext": plaintext, "cacheable": may_cache and mode == "plain", "encryption_context_bound": True}

    def generate(request, context):
        key = os.urandom(request.length)
        shared = request.shared and mode != "quorum"
        return answer(context, key, request.shared) | {"wrapped": header + key, "shared": shared}

    broker.answers["ListKeys"] = lambda *_: {"keys": [{"key": "k"}]}
    broker.answers["GenerateDataKey"] = generate
    broker.answers["Decrypt"] = lambda request, context: answer(context, request.ciphertext[len(header) :], True)


class InstanceTest(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.instance = Path(directory.name)
        (self.instance / "client").mkdir()
        self.ca = Certificate(is_ca=True)
        (self.instance / "ca.pem").write_bytes(self.ca.pem)
        (self.instance / "token").write_text(f"{TOKEN}\n")
        self.renew()

    def renew(self):
        own = Certificate(WORKLOAD, issuer=self.ca)
        (self.instance / "own.pem").write_bytes(own.pem)
        (self.instance / "own.key").write_bytes(own.key_pem)

    def broker(self, certificate=None, client_ca=None, options=()):
        broker = FakeBroker(certificate or Certificate(BROKER, issuer=self.ca), client_ca, options)
        self.addCleanup(lambda: broker.server.stop(None).wait())
        return broker

    def write_profile(self, **fields):
        """A field that is None is left out."""
        usual = {"brokerId": BROKER, "certificate": "own.pem", "key": "own.key", "trustBundle": "ca.pem"}
        profile = {name: value for name, value in (usual | fields).items() if value is not None}
        (self.instance / "client/app.json").write_text(json.dumps(profile))

    def connect(self, broker, x509_source=None, **fields):
        self.write_profile(**{"target": broker.target} | fields)
        client = lastmile.connect("app", instance=self.instance, timeout=TIMEOUT, x509_source=x509_source)
        self.addCleanup(client.close)
        return client

    def connect_pod(self, broker):
        return self.connect(broker, certificate=None, key=None, evidence={"from": "file", "path": "token"})

    def fails(self, reason, call, *arguments, performed="no", **keywords):
        with self.assertRaises(lastmile.LastmileError) as raised:
            call(*arguments, **keywords)
        error = raised.exception
        self.assertEqual(
            (type(error), error.reason, error.performed), (lastmile.LastmileError, reason, performed), error
        )
        return error
