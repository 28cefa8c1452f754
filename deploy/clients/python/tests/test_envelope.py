import hashlib
import json
from pathlib import Path
from unittest import mock

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import padding
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from support import GUESS_LIMITED, TIMEOUT, InstanceTest, refuse

import lastmile
from lastmile._envelope import read_header

PUBLISHED = json.loads((Path(__file__).parents[3] / "test-vectors/ciphertexts.json").read_text(encoding="utf-8"))
KEYS = {key["name"].encode(): bytes.fromhex(key["key"]) for key in PUBLISHED["keys"]}
RSA_KEY = serialization.load_der_private_key(KEYS[b"vectors/rsa"], None)
VECTORS = {vector["name"]: vector for vector in PUBLISHED["vectors"] if vector["format"] == "envelope"}
AES = b"LMc1\0\0\1"
RSA = b"LMc1\0\0\2"
LABEL = b"lastmile-envelope-v4\0"


def input_of(name):
    return b"".join(bytes(part) if isinstance(part, int) else bytes.fromhex(part) for part in VECTORS[name]["input"])


def binding_of(name):
    associated_data = bytes.fromhex(VECTORS[name].get("associatedData", ""))
    return {"associated_data": associated_data, "encryption_context": VECTORS[name].get("context")}


def unwrap(request):
    """Decrypts a direct ciphertext with the published keys."""
    end = 6 + int.from_bytes(request.ciphertext[4:6], "big")
    header = request.ciphertext[4:end]
    body = request.ciphertext[end:]
    if header[2] == 2:
        if request.associated_data or request.encryption_context:
            raise ValueError
        return RSA_KEY.decrypt(body, padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None))
    bound = b"lastmile-ct-v1" + header
    if pairs := sorted(request.encryption_context.items(), key=lambda pair: pair[0].encode("utf-16-be")):
        context = json.dumps(dict(pairs), ensure_ascii=False, separators=(",", ":")).encode()
        bound = b"lastmile-ct-v2" + header + len(context).to_bytes(2, "big") + context
    iv_bytes = 12
    if request.ciphertext.startswith(b"LMc2"):
        iv_bytes = body[0]
        body = body[1:]
    return AESGCM(KEYS[header[7:]]).decrypt(body[:iv_bytes], body[iv_bytes:], bound + request.associated_data)


def decrypt(request, context):
    try:
        return {"plaintext": unwrap(request), "encryption_context_bound": True}
    except (InvalidTag, LookupError, ValueError):
        return refuse(context, "CIPHERTEXT_REJECTED")


class EnvelopeTest(InstanceTest):
    def setUp(self):
        super().setUp()
        self.fake = self.broker()
        self.fake.answers["Decrypt"] = decrypt
        self.client = self.connect(self.fake)
        options = {"allow_aes_envelope_v3": True, "refuse_aes_envelope_v3": True}
        self.allowing = lastmile.connect("app", instance=self.instance, timeout=TIMEOUT, **options)
        self.addCleanup(self.allowing.close)

    def wrap_as(self, wrapped, data_key=bytes(32)):
        algorithm = "RSA-OAEP-256" if wrapped[6] == 2 else "A256GCM"
        bound = {"encryption_context_bound": True}
        self.fake.answers["ListKeys"] = lambda *_: {"keys": [{"key": "other"}, {"key": "k", "algorithms": [algorithm]}]}
        self.fake.answers["GenerateDataKey"] = lambda *_: {"plaintext": data_key, "wrapped": wrapped} | bound
        self.fake.answers["ReEncrypt"] = lambda *_: {"ciphertext": wrapped} | bound

    def test_opens_the_valid_vectors_and_rejects_the_others(self):
        self.assertGreater(len(VECTORS), 80)
        for name, vector in VECTORS.items():
            client = self.client if vector.get("refuseAesEnvelopeV3") else self.allowing
            with self.subTest(name):
                try:
                    outcome = hashlib.sha256(client.open("k", input_of(name), **binding_of(name)).plaintext).hexdigest()
                except lastmile.LastmileError as error:
                    outcome = error.reason
                self.assertEqual(outcome, "CIPHERTEXT_REJECTED" if "invalid" in vector else vector["plaintextSha256"])

    def test_writes_the_vectors_byte_for_byte(self):
        for kind in ("4", "4, empty", "4, one full frame", "4, three frames", "3, RSA"):
            name = f"envelope {kind}"
            plaintext = self.client.open("k", input_of(name), **binding_of(name)).plaintext
            unwrapped = self.fake.requests("Decrypt")[-1]
            self.wrap_as(unwrapped.ciphertext, unwrap(unwrapped))
            with mock.patch("secrets.token_bytes", return_value=read_header(input_of(name)).salt):
                sealed = self.connect(self.fake).seal("k", memoryview(plaintext), **binding_of(name))
            self.assertEqual(sealed.ciphertext, input_of(name), name)
            self.assertEqual(self.fake.requests("GenerateDataKey")[-1].associated_data, unwrapped.associated_data)

    def test_a_rewrap_replaces_only_the_wrapped_key(self):
        for name in ("envelope 2", "envelope 4"):
            expected = input_of(f"{name}, rewrapped")
            self.wrap_as(read_header(expected).wrapped)
            self.assertEqual(self.client.rewrap("k", input_of(name), **binding_of(name)).ciphertext, expected)
            self.assertEqual(len(unwrap(self.fake.requests("ReEncrypt")[-1])), 32)

    def test_a_rewrap_declares_a_data_key_but_no_other_ciphertext(self):
        self.wrap_as(RSA)
        for value in (input_of("envelope 2"), input_of("envelope 3, RSA"), input_of("envelope 4"), AES):
            self.client.rewrap("k", value)
        self.assertEqual([sent.data_key for sent in self.fake.requests("ReEncrypt")], [True, True, True, False])

    def test_opens_aes_version_3_only_if_allowed_and_never_rewraps_it(self):
        for operation in (self.client.open, self.client.rewrap, self.allowing.rewrap):
            message = self.fails("CIPHERTEXT_REJECTED", operation, "k", input_of("envelope 3")).message
            self.assertIn("`lastmile re-encrypt --new-data-key --allow-aes-envelope-v3`", message)
            self.assertIn("allow_aes_envelope_v3=True", message)
        self.assertEqual(self.fake.calls, [])
        self.fails("REQUEST_INVALID", lastmile.connect, "app", instance=self.instance, allow_aes_envelope_v3="false")

    def test_refuses_a_rewrap_whose_result_a_reader_would_refuse(self):
        self.wrap_as(AES)
        self.fails("CIPHERTEXT_REJECTED", self.client.rewrap, "k", input_of("envelope 1"))
        self.fails("CIPHERTEXT_REJECTED", self.allowing.rewrap, "k", input_of("envelope 3, RSA"), performed="yes")
        self.wrap_as(GUESS_LIMITED)
        self.fails("CIPHERTEXT_REJECTED", self.client.rewrap, "k", input_of("envelope 4"), performed="yes")

    def test_follows_a_change_of_the_keys_type(self):
        def sealed_version():
            return read_header(self.client.seal("k", b"p").ciphertext).version

        self.wrap_as(RSA)
        self.assertEqual((sealed_version(), sealed_version(), len(self.fake.requests("ListKeys"))), (3, 3, 1))
        self.wrap_as(AES)
        self.assertEqual(sealed_version(), 4)
        self.wrap_as(RSA)
        self.fake.refuse_once("GenerateDataKey", "REQUEST_INVALID")
        self.assertEqual(sealed_version(), 3)

    def test_a_denial_names_the_operation(self):
        for call, method, hint in [
            (self.client.seal, "GenerateDataKey", "`seal` needs the operation generate-data-key"),
            (self.client.open, "Decrypt", "`open` needs the operation decrypt"),
            (self.client.rewrap, "ReEncrypt", "`rewrap` needs the operation re-encrypt"),
        ]:
            self.fake.answers[method] = lambda _, context: refuse(context, "POLICY_DENIED", window="closed")
            for value in (AES, input_of("envelope 4")):
                error = self.fails("POLICY_DENIED", call, "k", value)
                self.assertEqual((error.message, error.metadata), (f"refused; {hint}", {"window": "closed"}))

    def test_refuses_an_unfit_data_key(self):
        self.wrap_as(GUESS_LIMITED)
        self.fails("KEY_UNUSABLE", self.client.seal, "k", b"p", performed="yes")
        self.wrap_as(AES, bytes(16))
        self.fails("PROTOCOL_MISMATCH", self.client.seal, "k", b"p", performed="yes")

    def test_opens_a_direct_ciphertext_unless_it_may_be_a_data_key(self):
        self.fake.answers["Decrypt"] = lambda *_: {"plaintext": bytes(32)}
        self.assertEqual(self.client.open("k", AES, associated_data=b"row").plaintext, bytes(32))
        for label in (b"", LABEL, b"lastmile-envelope-v2\0row"):
            self.fails("CIPHERTEXT_REJECTED", self.client.open, "k", AES, associated_data=label, performed="yes")

    def test_names_the_right_call_for_another_format(self):
        tink = len(AES).to_bytes(4, "big") + AES + bytes(28)
        for operation, value, advice in [
            (self.client.open, tink, "KmsEnvelopeAead"),
            (self.client.open, b"\1abcd" + tink, "KmsEnvelopeAead"),
            (self.client.rewrap, tink, "KmsEnvelopeAead"),
            (self.client.decrypt, tink, "KmsEnvelopeAead"),
            (self.client.decrypt, input_of("envelope 4"), "`open`"),
            (self.client.open, b"lastmile-envelope-v5\n", "newer library"),
            (self.client.open, bytes(200_000), "too long"),
        ]:
            self.assertIn(advice, self.fails("CIPHERTEXT_REJECTED", operation, "k", value).message)
