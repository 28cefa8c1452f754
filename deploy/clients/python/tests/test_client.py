import array
import collections
import hashlib
import http
import math
import threading
import time
import types
from concurrent.futures import Future, ThreadPoolExecutor
from unittest import mock

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, utils
from support import BROKER, GUESS_LIMITED, TIMEOUT, TOKEN, InstanceTest, refuse

import lastmile
from lastmile.v1 import key_use_pb2 as api


class RequestTest(InstanceTest):
    def test_attempts_share_a_request_id_and_a_data_key_has_none(self):
        broker = self.broker()
        client = self.connect(broker)
        broker.refuse_once("Sign", "TOKEN_UNREACHABLE", "unknown")
        client.sign("k", b"m")
        client.sign("k", b"m")
        client.generate_data_key("k")
        first, retry, second, data_key = [request.request_id for _, request in broker.calls]
        self.assertEqual((len(first), retry, data_key), (16, first, b""))
        self.assertNotEqual(first, second)

    def test_a_guess_limited_ciphertext_is_not_sent_again_if_it_may_have_run(self):
        broker = self.broker()
        client = self.connect(broker)
        for method, operation in [("Decrypt", client.decrypt), ("ReEncrypt", client.re_encrypt)]:
            broker.refuse_once(method, "TOKEN_UNREACHABLE", "unknown")
            self.fails("TOKEN_UNREACHABLE", operation, "k", GUESS_LIMITED, performed="unknown")
            for other in (b"LMc\0\0\0\2", b"abc\0\0\0\3", b"LMc"):
                broker.refuse_once(method, "TOKEN_UNREACHABLE", "unknown")
                operation("k", other)

    def test_fetches_a_public_key_passively_or_with_the_next_version(self):
        broker = self.broker()
        fields = {"jwk": "a", "next_version": 2, "next_jwks": ["b", "c"]}
        broker.answers["GetPublicKey"] = lambda *_: fields
        client = self.connect(broker)
        client.get_public_key("k", passive=True)
        key = client.get_public_key("k", with_next=True)
        self.assertEqual((key.jwks, key.next_version, key.next_jwks), (("a",), 2, ("b", "c")))
        self.assertEqual([(sent.passive, sent.with_next) for _, sent in broker.calls], [(True, False), (False, True)])

    def test_returns_a_whole_key_set_or_an_error(self):
        broker = self.broker()
        client = self.connect(broker)
        self.assertIn("no key set", self.fails("PROTOCOL_MISMATCH", client.get_key_set, "k").message)
        broker.answers["GetPublicKey"] = lambda *_: {"key_set": '{"keys":[]}'}
        self.assertEqual(client.get_key_set("k").jwks, '{"keys":[]}')
        self.assertEqual(broker.calls[-1][1], api.GetPublicKeyRequest(key="k", with_next=True, with_previous=True))

    def test_a_generic_call_has_the_same_retries_and_checks(self):
        broker = self.broker()
        client = self.connect(broker)
        request = api.SignCertificateRequest(key="k", wait_for_approval=True)
        broker.refuse_once("SignCertificate", "TOKEN_UNREACHABLE", "unknown")
        self.assertIsInstance(client.call("SignCertificate", request), api.SignCertificateResponse)
        client.call("ClaimKey", api.ClaimKeyRequest(request_id=bytes(20)))
        client.call("GenerateRandom", api.GenerateRandomRequest(request_id=bytes(20)))
        first, retry, claim, random = [sent for _, sent in broker.calls]
        self.assertEqual((first, first.wait_for_approval), (retry, True))
        self.assertEqual([len(sent.request_id) for sent in (request, first, claim, random)], [0, 16, 20, 0])
        bound = api.EncryptRequest(encryption_context={"a": "b"})
        self.fails("PROTOCOL_MISMATCH", client.call, "Encrypt", bound, performed="yes")
        self.fails("REQUEST_INVALID", client.call, "SignStream", api.SignStreamRequest())
        self.fails("REQUEST_INVALID", client.call, "Sign", request)

    def test_accepts_any_bytes_like_value(self):
        client = self.connect(self.broker())
        for message in (bytearray(b"ab"), memoryview(b"a-b-")[::2], array.array("H", b"ab")):
            self.assertEqual(client.sign("k", message, request_id=bytearray(16)).signature, b"ab")
        for other in ("ab", 2, [97], None):
            self.fails("REQUEST_INVALID", client.seal, "k", other)

    def test_signs_a_finished_payload_only_without_claims(self):
        broker = self.broker()
        client = self.connect(broker)
        client.sign_jwt("k", payload={"exp": 1})
        client.sign_jwt("k", payload=b'{ "exp": 1 }')
        self.fails("REQUEST_INVALID", client.sign_jwt, "k", {}, payload={"exp": 1})
        self.fails("REQUEST_INVALID", client.sign_jwt, "k", {})
        self.assertEqual([sent.payload for _, sent in broker.calls], [b'{"exp":1}', b'{ "exp": 1 }'])

    def test_connects_from_a_profile_in_code(self):
        files = {"certificate": self.instance / "own.pem", "key": "own.key", "trustBundle": self.ca.pem}
        profile = {"target": self.broker().target, "brokerId": BROKER} | files
        with lastmile.connect(profile, instance=self.instance, timeout=TIMEOUT) as client:
            self.assertEqual(client.sign("k", b"m").signature, b"m")
        self.assertIn("broker_id", self.fails("REQUEST_INVALID", lastmile.connect, profile | {"broker_id": ""}).message)
        self.fails("REQUEST_INVALID", lastmile.connect, None)

    def test_takes_the_retry_time_only_from_the_metadata(self):
        broker = self.broker()
        client = self.connect(broker)
        broker.answers["Sign"] = lambda _, context: refuse(context, "RATE_LIMITED", retry_after="900.5s")
        self.assertEqual(self.fails("RATE_LIMITED", client.sign, "k", b"m").retry_after, 900.5)
        broker.answers["Sign"] = lambda _, context: refuse(context, "POLICY_DENIED")
        self.assertIsNone(self.fails("POLICY_DENIED", client.sign, "k", b"m").retry_after)

    def test_refuses_a_result_that_ignored_the_encryption_context(self):
        client = self.connect(self.broker())
        bound = {"encryption_context": {"tenant": "acme"}, "performed": "yes"}
        for operation in (client.encrypt, client.decrypt, client.re_encrypt):
            self.fails("PROTOCOL_MISMATCH", operation, "k", b"data", **bound)
        self.fails("PROTOCOL_MISMATCH", client.generate_data_key, "k", **bound)

    def test_refuses_bad_arguments_without_quoting_them(self):
        broker = self.broker()
        client = self.connect(broker)
        for keywords in [
            {"plaintext": "hunter2"},
            {"plaintext": None},
            {"associated_data": None},
            {"version": -1},
            {"encryption_context": {"a": 1}},
            {"request_id": b"short"},
            {"timeout": "5"},
            {"context": {"tool": "a"}},
        ]:
            error = self.fails("REQUEST_INVALID", client.encrypt, "k", **{"plaintext": b"p"} | keywords)
            self.assertIn(*keywords, error.message)
            self.assertNotIn("hunter2", repr(error))
        self.fails("REQUEST_INVALID", client.sign, "k", b"m", digest=b"d")
        self.fails("REQUEST_INVALID", client.sign_jwt, "k", {"a": b"b"}, lifetime_seconds=1)
        self.assertRaisesRegex(TypeError, "aad", client.encrypt, "k", b"p", aad=b"a")
        self.assertEqual(broker.calls, [])

    def test_results_hide_secrets(self):
        broker = self.broker()
        broker.answers["Decrypt"] = broker.answers["GenerateDataKey"] = lambda *_: {"plaintext": b"hunter2"}
        client = self.connect(broker)
        self.assertNotIn("hunter2", repr([client.decrypt("k", b"c"), client.generate_data_key("k")]))

    def test_returns_only_for_a_valid_signature_or_mac(self):
        broker = self.broker()
        broker.answers["Verify"] = broker.answers["VerifyMac"] = lambda request, _: {
            "valid": request.key == "valid",
            "versions_untried": request.key == "untried",
            "version": 3,
        }
        client = self.connect(broker)
        self.assertEqual(client.verify("valid", b"m", signature=b"s"), lastmile.Verification(True, 3, False))
        for verify in (
            lambda key: client.verify(key, b"m", signature=b"s"),
            lambda key: client.verify_mac(key, b"m", mac=b"s"),
            lambda key: client.call("Verify", api.VerifyRequest(key=key)),
        ):
            self.assertTrue(verify("valid").valid)
            error = self.fails("VERIFICATION_FAILED", verify, "forged", performed="yes")
            self.assertEqual(error.metadata, {"version": "3"})
            self.fails("VERIFICATION_INCOMPLETE", verify, "untried", performed="yes")

    def test_exports_no_single_key_for_several(self):
        broker = self.broker()
        broker.answers["GetPublicKey"] = lambda *_: {"version": 3, "jwk": "a", "other_jwks": ["b"], "key_set": "{}"}
        client = self.connect(broker)
        self.assertIn("k@3 has 2 key pairs", self.fails("REQUEST_INVALID", client.get_public_key, "k").message)
        self.assertEqual(client.get_public_key("k", all=True).jwks, ("a", "b"))
        self.assertTrue(broker.calls[-1][1].all)
        self.assertEqual(client.get_key_set("k").jwks, "{}")

    def test_refuses_claims_that_json_would_lose_or_change(self):
        class Repeating(dict):
            def items(self):
                return [("a", 1), ("a", 2)]

        broker = self.broker()
        client = self.connect(broker)
        circle = []
        circle.append(circle)
        named = collections.namedtuple("Named", "role")("hunter2")
        values = [{"hunter2"}, math.nan, -math.inf, {1: "a"}, {None: "a"}, Repeating(), named, Future(), iter("a")]
        for value in values:
            claims = {"scope": [value]}
            for keywords in ({"claims": claims, "lifetime_seconds": 1}, {"payload": claims}):
                message = self.fails("REQUEST_INVALID", client.sign_jwt, "k", **keywords).message
                self.assertIn(".scope[0]`", message)
                self.assertNotIn("hunter2", message)
        for claims in (set(), "", [("a", 1), ("a", 2)], {1: "a"}, {"a": circle}, {"a": "\ud800"}):
            self.fails("REQUEST_INVALID", client.sign_jwt, "k", claims, lifetime_seconds=1)
        for pairs in ({"a": "1", b"a": "2"}, Repeating(a="1")):
            self.fails("REQUEST_INVALID", client.encrypt, "k", b"p", encryption_context=pairs)
        self.assertEqual(broker.calls, [])

    def test_signs_claims_that_json_keeps(self):
        broker = self.broker()
        shared = ("é", None, True)
        claims = {http.HTTPMethod.GET: http.HTTPStatus.OK, "a": shared, "b": types.MappingProxyType({"c": shared})}
        self.connect(broker).sign_jwt("k", claims, lifetime_seconds=1)
        self.assertEqual(
            broker.calls[0][1].claims.decode(), '{"GET":200,"a":["é",null,true],"b":{"c":["é",null,true]}}'
        )

    def test_refuses_an_unknown_keyword_in_every_call(self):
        broker = self.broker()
        client = self.connect(broker)
        for name in ("sign", "encrypt", "decrypt", "re_encrypt", "seal", "open", "rewrap", "mac"):
            self.assertRaisesRegex(TypeError, "aad", getattr(client, name), "k", b"p", aad=b"a")
        self.assertEqual(broker.calls, [])


class AttestationTest(InstanceTest):
    def setUp(self):
        super().setUp()
        self.fake = self.broker()
        self.fake.answers["Sign"] = lambda _, context: {
            "signature": dict(context.invocation_metadata())["lastmile-credential"].encode()
        }
        self.client = self.connect_pod(self.fake)
        self.clock = mock.Mock(return_value=time.monotonic())
        # The clock stands still, so the attestation's own deadline must not be near.
        patch = mock.patch.multiple("lastmile._attestation", time=mock.Mock(monotonic=self.clock), _ATTEST_SECONDS=600)
        patch.start()
        self.addCleanup(patch.stop)

    def credential(self, _=None):
        return self.client.sign("k", b"m").signature

    def test_concurrent_calls_share_one_attestation(self):
        with ThreadPoolExecutor(8) as pool:
            self.assertEqual(set(pool.map(self.credential, range(8))), {b"c1"})
        self.assertEqual(self.fake.requests("Attest")[0].evidence[0].content, TOKEN.encode())

    def test_signs_with_the_key_of_a_certificate_that_is_valid_by_any_clock(self):
        self.credential()
        certificate = self.client._transport._load_identity().chain[0]
        self.assertEqual((certificate.not_valid_before_utc.year, certificate.not_valid_after_utc.year), (2000, 9999))
        raw = self.fake.requests("Attest")[0].key_signature
        signature = utils.encode_dss_signature(int.from_bytes(raw[:32], "big"), int.from_bytes(raw[32:], "big"))
        message = f"lastmile-attest-v1\n\ncertificate\noidc {hashlib.sha256(TOKEN.encode()).hexdigest()}"
        certificate.public_key().verify(signature, message.encode(), ec.ECDSA(hashes.SHA256()))

    def test_attests_again_after_a_stale_credential_but_reports_a_freeze(self):
        self.fake.refuse_once("Sign", "CREDENTIAL_REVOKED")
        self.assertEqual(self.credential(), b"c2")
        self.fake.refuse_once("Sign", "CREDENTIAL_FROZEN")
        self.fails("CREDENTIAL_FROZEN", self.credential)

    def test_calls_do_not_wait_for_a_renewal(self):
        self.credential()
        started = threading.Event()
        released = threading.Event()
        self.addCleanup(released.set)
        self.fake.answers["GetChallenge"] = lambda *_: started.set() or released.wait() and {}
        self.clock.return_value += 1801
        self.assertEqual(self.credential(), b"c1")
        started.wait()
        self.assertEqual(self.credential(), b"c1")
        released.set()
        while self.credential() == b"c1":
            time.sleep(0.01)
        self.assertEqual(self.credential(), b"c2")

    def test_a_rejected_token_is_not_sent_again_at_once(self):
        self.fake.answers["Attest"] = lambda _, context: refuse(context, "EVIDENCE_EXPIRED")
        for _ in range(5):
            self.fails("EVIDENCE_EXPIRED", self.credential)
        self.assertEqual(len(self.fake.requests("Attest")), 1)

    def test_a_file_with_another_secret_is_not_sent(self):
        (self.instance / "token").write_text("hvs.hunter2.abc")
        self.assertNotIn("hunter2", str(self.fails("EVIDENCE_UNAVAILABLE", self.credential)))
        self.assertEqual(self.fake.calls, [])
