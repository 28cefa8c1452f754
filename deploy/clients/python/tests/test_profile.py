import json
import os
from pathlib import Path
from unittest import mock

from support import InstanceTest

import lastmile
from lastmile._attestation import _read_token
from lastmile._identity import _kept_key, _Reloaded
from lastmile._location import pem_location
from lastmile._profile import read_profile

FILE = {"from": "file", "path": "token"}
CASES = json.loads((Path(__file__).parents[2] / "secret-paths.json").read_bytes())


class ProfileTest(InstanceTest):
    def open(self, source=None, **fields):
        self.write_profile(**{"target": "127.0.0.1:7443"} | fields)
        lastmile.connect("app", instance=self.instance, x509_source=source).close()

    def test_repeats_the_first_read_during_a_renewal(self):
        switched = mock.Mock(**{"read.side_effect": [FileNotFoundError(), b"new"]})
        self.assertEqual(_Reloaded(bytes, switched).read(), b"new")

    def test_refuses_by_name_what_it_lacks(self):
        for text, fields in [
            ("proof: .*lastmile-agent", {"proof": "always"}),
            ("onBehalfOf: .*lastmile-agent", {"onBehalfOf": FILE}),
            ("statementSubject: .*lastmile-agent", {"statementSubject": "sha256:00"}),
            ("`github`: .*lastmile-agent", {"evidence": [FILE, {"from": "github"}]}),
            ("evidence.from: .*`url`", {"evidence": {"from": "url", "path": "token"}}),
            ("evidence.kind", {"evidence": FILE | {"kind": "nitro"}}),
            ("no field `audience`", {"evidence": FILE | {"audience": "a"}}),
            ("evidence: give 1 to 4", {"evidence": []}),
            ("evidence beside `certificate`.*lastmile-agent", {"evidence": FILE}),
            ("login: ", {"login": {}}),
            ("workloadApi: .*x509_source", {"workloadApi": True}),
            ("insecure: ", {"insecure": True}),
            ("brokerId: .*not a SPIFFE ID", {"brokerId": "broker"}),
            ("target: `b:0`", {"target": "a:1,b:0"}),
            ("certificate: is missing", {"certificate": None}),
            ("key: is missing", {"key": None}),
            ("trustBundle: is missing", {"trustBundle": None}),
        ]:
            with self.subTest(text):
                self.assertRegex(self.fails("REQUEST_INVALID", self.open, **fields).message, f"app.json: .*{text}")

    def test_refuses_files_and_tokens_beside_a_source(self):
        bare = {"certificate": None, "key": None, "trustBundle": None}
        for name, value in (dict.fromkeys(bare, "own.pem") | {"evidence": FILE}).items():
            error = self.fails("REQUEST_INVALID", self.open, mock.Mock(), **bare | {name: value})
            self.assertIn(f"app.json: {name}", error.message)

    def test_a_missing_file_is_svid_missing(self):
        for name in ("certificate", "key", "trustBundle"):
            self.fails("SVID_MISSING", self.open, **{name: "missing.pem"})

    def test_reads_the_default_instance_and_a_file_from_windows(self):
        self.write_profile(target="a:1, [::1]:2", control="a:2", maintained="yes", proof="when-required")
        file = self.instance / "client/app.json"
        file.write_bytes(b"\xef\xbb\xbf" + file.read_bytes() + b"\r\n")
        with mock.patch.dict(os.environ, LASTMILE_INSTANCE=str(self.instance)):
            profile = read_profile("app", None, has_source=False)
        self.assertEqual([(target.host, target.port) for target in profile.targets], [("a", 1), ("::1", 2)])
        self.assertEqual(profile.files["key"].value, self.instance / "own.key")

    def test_reads_files_as_editors_and_shells_save_them(self):
        clean = {name: (self.instance / name).read_text() for name in ("ca.pem", "own.pem", "own.key", "token")}
        for mark, line_end, encoding in [
            ("\ufeff", "\r\n", "utf-16-le"),
            ("\ufeff", "\n", "utf-16-be"),
            ("\ufeff", "\r", "utf-8"),
        ]:
            with self.subTest(encoding):
                for name, text in clean.items():
                    (self.instance / name).write_bytes((mark + text.replace("\n", line_end)).encode(encoding))
                self.open()
                self.open(certificate=None, evidence=FILE)
                [token] = read_profile("app", self.instance, has_source=False).tokens
                self.assertEqual(_read_token(token).decode(), clean["token"].strip())

    def test_refuses_invalid_text_except_outside_pem_blocks(self):
        roots = self.instance / "ca.pem"
        roots.write_bytes(b"# M\xfcller\n" + roots.read_bytes())
        self.open(certificate=None, evidence=FILE)
        [token] = read_profile("app", self.instance, has_source=False).tokens
        (self.instance / "token").write_bytes(b"e30.e30.\xfc")
        self.assertIn("save it as UTF-8", self.fails("EVIDENCE_UNAVAILABLE", _read_token, token).message)
        (self.instance / "client/app.json").write_bytes(b'{"key": "M\xfcller"}')
        refusal = self.fails("REQUEST_INVALID", lastmile.connect, "app", instance=self.instance)
        self.assertIn("save it as UTF-8", refusal.message)

    def test_does_not_cut_a_long_utf16_token(self):
        (self.instance / "token").write_text("e30.e30." + "A" * 1_000_000, "utf-16")
        self.open(certificate=None, evidence=FILE)
        [token] = read_profile("app", self.instance, has_source=False).tokens
        self.fails("EVIDENCE_UNAVAILABLE", _read_token, token)

    def test_refuses_a_missing_or_malformed_profile(self):
        (self.instance / "client/cut.json").write_text("{")
        for name, text in [("none", "cannot read"), ("cut", "is not JSON"), ("../app", "not a valid profile name")]:
            self.assertIn(text, self.fails("REQUEST_INVALID", lastmile.connect, name, instance=self.instance).message)

    def test_creates_the_key_file_of_a_kubernetes_profile_once(self):
        kept = {"certificate": None, "key": "client/app.key", "evidence": FILE}
        kept |= {"spiffeId": "spiffe://example.org/kubernetes/ns/billing/sa/api", "brokerDnsName": "lastmile.internal"}
        self.open(**kept)
        file = self.instance / "client/app.key"
        key = file.read_bytes()
        self.open(**kept)
        self.assertEqual((file.read_bytes(), file.stat().st_mode & 0o777), (key, 0o600))
        self.assertEqual(sorted(os.listdir(file.parent)), ["app.json", "app.key"])

    def test_refuses_an_unusable_key_without_quoting_it(self):
        (self.instance / "own.key").write_text("hunter2")
        self.assertNotIn("hunter2", str(self.fails("SVID_INVALID", self.open)))
        self.assertNotIn("hunter2", str(self.fails("SVID_INVALID", self.open, certificate=None, evidence=FILE)))

    def hides(self, secret, call, *arguments, **keywords):
        with self.assertRaises(lastmile.LastmileError) as raised:
            call(*arguments, **keywords)
        error = raised.exception
        while error is not None:
            self.assertNotIn(secret, f"{error} {error!r} {vars(error)}")
            error = error.__context__

    def test_accepts_pem_text_and_any_file_name(self):
        files = {"certificate": "own.pem", "key": "own.key", "trustBundle": "ca.pem"}
        texts = {name: (self.instance / file).read_text() for name, file in files.items()}
        self.open(**texts)
        self.assertNotIn(texts["key"].splitlines()[2], repr(read_profile("app", self.instance, has_source=False)))
        self.open(**texts | {"certificate": None, "evidence": FILE})
        (self.instance / "Odd name").write_text(texts["key"])
        self.open(key="Odd name")

    def test_names_a_missing_path(self):
        (self.instance / "token").unlink()
        for path in CASES["paths"]:
            self.assertIn(str(self.instance / path), self.fails("SVID_MISSING", self.open, key=path).message)

    def test_quotes_no_secret_in_place_of_a_path(self):
        for case in CASES["content"] + CASES["words"]:
            with self.subTest(case["what"]):
                for name in ("certificate", "key", "trustBundle"):
                    self.hides(case["secret"], self.open, **{name: case["value"]})
                self.hides(case["secret"], _kept_key, pem_location(self.instance / "absent", case["value"], "key"))
                self.open(certificate=None, evidence=FILE | {"path": case["value"]})
                self.hides(case["secret"], _read_token, read_profile("app", self.instance, has_source=False).tokens[0])

    def test_quotes_neither_content_as_a_name_nor_a_malformed_profile(self):
        for case in CASES["content"]:
            self.hides(case["secret"], lastmile.connect, case["value"], instance=self.instance)
        for text in (b'{"key": hunter2}', b'{"key": "hunter2\xff"}'):
            (self.instance / "client/app.json").write_bytes(text)
            self.hides("hunter2", lastmile.connect, "app", instance=self.instance)
