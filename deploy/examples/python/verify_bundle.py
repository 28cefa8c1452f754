#!/usr/bin/env python3
"""Verifies a Lastmile audit bundle independently of Lastmile.

    python3 verify_bundle.py payments.bundle --verifier-key log.vkey --witness-policy witnesses.policy

This single file can be shared with a bundle. It needs Python 3.14 or later (standard library only), `openssl` 3.0 or
later, and `ssh-keygen` 8.2 or later if approvers sign with SSH keys. The format is in
docs/reference/bundle-format.md; it builds on RFC 6962 and on c2sp.org's signed-note, tlog-checkpoint, tlog-cosignature
and tlog-policy. Get the keys and the witness policy from a trusted source, not from the bundle's sender.

Exit codes: 0 valid; 2 invalid arguments or input file, or a missing tool; 4 the bundle failed verification;
5 the bundle is valid but incomplete. Withheld policy texts, runtime manifests and entries that are proven to be no
key uses are only notes.
"""

import argparse
import base64
import contextlib
import datetime
import functools
import hashlib
import json
import pathlib
import re
import subprocess
import sys
import tempfile
import urllib.parse

FIELDS = {
    **dict.fromkeys(["lastmile-audit-bundle", "subject", "origins", "checkpoint", "end"], 1),
    **dict.fromkeys(["period", "key-list", "policy", "evidence"], 2),
    **dict.fromkeys(["cited", "entry", "withheld"], 3),
    **dict.fromkeys(["from", "to"], 4),
}
MAX_LINE_BYTES = 12 << 20
MAX_JSON_BYTES = 65535
MAX_HASHES = 106
REMEMBERED = {"policy": 8, "evidence": 512, "cited": 512}
CLOCK_SKEW_SECONDS = 300
LOG_KEY, ECDSA_LOG_KEY, WITNESS_KEY = 1, 2, 4
KEY_LIST = re.compile(r"lastmile-log-keys-v1\ntree (\S+) (\S+)\nkey (\S+)\n(?:next (\S+)\n)?((?:retired \S+\n)*)")
ORIGINS = re.compile(r"lastmile-origins-v1\nissued (\S+)\nexpires (\S+)\n((?:log \S+ \S+ \S+\n)+)")
RESTORED_ORIGIN = re.compile(r".*/restored-[0-9a-f]{16}")
MALFORMED = (ValueError, LookupError, TypeError, AttributeError, OverflowError, RecursionError)


class Refused(Exception):
    """The bundle failed verification. The arguments are the part and the problem."""


@contextlib.contextmanager
def part(name):
    """Attributes any parsing or validation error in the block to this part of the bundle."""
    try:
        yield
    except MALFORMED as error:
        raise Refused(name, str(error) if isinstance(error, ValueError) else f"malformed: {error!r}") from error


def need(holds, problem):
    if not holds:
        raise ValueError(problem)


# Encodings. Only the canonical form of each value is accepted.


def sha256(*parts):
    return hashlib.sha256(b"".join(parts)).digest()


def from64(text):
    data = base64.b64decode(text, validate=True)
    need(base64.b64encode(data).decode() == text, "not canonical base64")
    return data


def to_url64(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def from_url64(text):
    return base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))


def hash_of(text):
    data = from_url64(text)
    need(len(data) == 32 and to_url64(data) == text, "not a hash")
    return data


def hashes_of(field):
    data = b"" if field == "-" else from64(field)
    need(field and len(data) % 32 == 0, "a hash has 32 bytes")
    need(len(data) <= 32 * MAX_HASHES, f"a proof has more than {MAX_HASHES} hashes")
    return [data[at : at + 32] for at in range(0, len(data), 32)]


def json_of(data):
    need(len(data) <= MAX_JSON_BYTES, f"it is longer than {MAX_JSON_BYTES} bytes")
    return json.loads(data.decode())


def is_count(value):
    return type(value) is int and 0 <= value < 2**53


def count_of(text):
    need(re.fullmatch(r"0|[1-9][0-9]{0,15}", text) and is_count(int(text)), "not a decimal number below 2^53")
    return int(text)


def seconds_of(time):
    return datetime.datetime.fromisoformat(time).timestamp()


def time_of(seconds):
    moment = datetime.datetime.fromtimestamp(seconds, datetime.UTC)
    return moment.strftime("%Y-%m-%dT%H:%M:%S.000Z")


def checked_time(text):
    """Validates a timestamp in the audit entry format, which sorts correctly as text."""
    form = r"[1-9]\d{3}-\d\d-\d\dT(?!24)\d\d:\d\d:\d\d\.\d{3}Z"
    need(re.fullmatch(form, text, re.ASCII), "a time is written like 2026-03-01T12:00:00.000Z")
    seconds_of(text)
    return text


def members(value):
    return value if isinstance(value, dict) else {}


# Signature verification, using openssl and ssh-keygen.


@functools.lru_cache(maxsize=256)
def succeeds(command, **files):
    """True if the command exits with 0 in a directory with these files. `message` is also its standard input."""
    with tempfile.TemporaryDirectory() as scratch:
        for name, content in files.items():
            pathlib.Path(scratch, name).write_bytes(content)
        ran = subprocess.run(command.split(), cwd=scratch, input=files["message"], capture_output=True, check=False)
        return ran.returncode == 0


def openssl_verifies(algorithm, spki, message, signature):
    """Verifies a signature. `algorithm` is a JOSE name, and ECDSA signatures are DER."""
    command = "openssl pkeyutl -verify -pubin -keyform DER -inkey key -rawin -in message -sigfile signature"
    if algorithm not in ("Ed25519", "EdDSA"):
        need(re.fullmatch(r"[ERP]S(256|384|512)", algorithm), "an unknown algorithm")
        command += f" -digest sha{algorithm[2:]}"
    if algorithm.startswith("PS"):
        command += " -pkeyopt rsa_padding_mode:pss -pkeyopt rsa_pss_saltlen:digest"
    return succeeds(command, key=spki, message=message, signature=signature)


def der(tag, content):
    if len(content) < 0x80:
        return bytes([tag, len(content)]) + content
    length = len(content).to_bytes(4, "big").lstrip(b"\0")
    return bytes([tag, 0x80 + len(length)]) + length + content


def der_integers(*values):
    numbers = [int.from_bytes(value, "big") for value in values]
    return der(0x30, b"".join(der(2, n.to_bytes(n.bit_length() // 8 + 1, "big")) for n in numbers))


# The content of AlgorithmIdentifier: RFC 8410, RFC 5480, RFC 3279.
KEY_TYPES = {
    "Ed25519": "06032b6570",
    "P-256": "06072a8648ce3d020106082a8648ce3d030107",
    "P-384": "06072a8648ce3d020106052b81040022",
    "P-521": "06072a8648ce3d020106052b81040023",
    "RSA": "06092a864886f70d0101010500",
}
# The curve y**2 = x**3 - 3x + b (SEC 2, section 2.4.2).
P256_PRIME = 2**256 - 2**224 + 2**192 + 2**96 - 1
P256_B = 0x5AC635D8AA3A93E7B3EBBD55769886BC651D06B0CC53B0F63BCE3C3E27D2604B


def spki_of(key_type, *numbers):
    """SubjectPublicKeyInfo of x (Ed25519), of x and y (ECDSA), or of n and e (RSA)."""
    if key_type == "RSA":
        key = der_integers(*numbers)
    else:
        key = (b"" if key_type == "Ed25519" else b"\4") + b"".join(numbers)
    return der(0x30, der(0x30, bytes.fromhex(KEY_TYPES[key_type])) + der(3, b"\0" + key))


# Signed notes: checkpoints, key lists, the list of origins. A key is (name, id, SubjectPublicKeyInfo, algorithm).


def key_of(vkey, key_type=LOG_KEY):
    name, key_id, encoded = vkey.split("+", 2)
    key = from64(encoded)
    if key_type == LOG_KEY and len(key) == 92 and key[0] == ECDSA_LOG_KEY:
        algorithm, spki, digest = "ES256", spki_of("P-256", key[-64:]), sha256(key[1:])
        x, y = (int.from_bytes(half, "big") for half in (key[-64:-32], key[-32:]))
        is_point = max(x, y) < P256_PRIME and (x**3 - 3 * x + P256_B - y**2) % P256_PRIME == 0
        need(key[1:] == spki and is_point, "not an uncompressed P-256 key")
    else:
        need(len(key) == 33 and key[0] == key_type, "not a key for this purpose")
        algorithm, spki, digest = "Ed25519", spki_of("Ed25519", key[1:]), sha256(name.encode(), b"\n", key)
    need(digest[:4].hex() == key_id, "the id of a key is not its hash")
    return name, digest[:4], spki, algorithm


class Note:
    def __init__(self, field):
        whole = from64(field).decode()
        need(len(whole) <= 1 << 20 and not re.search("[\0-\t\v-\x1f\x7f-\x9f]", whole), "not a signed note")
        need("\n\n" in whole and whole.endswith("\n"), "the note has no signatures")
        split = whole.rindex("\n\n") + 1
        self.text, self.lines = whole[:split], []
        for line in whole[split + 1 : -1].split("\n"):
            match = re.fullmatch("\u2014 ([^\\s+]+) (\\S+)", line)
            need(match and len(from64(match[2])) > 4 and len(self.lines) < 100, "a signature line is malformed")
            self.lines.append((match[1], from64(match[2])))

    def signatures(self, key):
        return [signature[4:] for name, signature in self.lines if (name, signature[:4]) == key[:2]]

    def signers(self, keys):
        """Returns the keys that signed the note. A signature line that names one of `keys` must verify."""
        named = {key for key in keys if self.signatures(key)}
        for key in named:
            holds = openssl_verifies(key[3], key[2], self.text.encode(), self.signatures(key)[0])
            need(holds, f"the signature of {key[0]} is wrong")
        return named

    def cosigned_at(self, key):
        """The time of this witness's cosignature, or None."""
        times = []
        for signature in self.signatures(key):
            seconds = int.from_bytes(signature[:8], "big")
            message = f"cosignature/v1\ntime {seconds}\n{self.text}".encode()
            need(openssl_verifies("Ed25519", key[2], message, signature[8:]), f"the cosignature of {key[0]} is wrong")
            times.append(time_of(seconds))
        return times[0] if times else None


class WitnessPolicy:
    """c2sp.org/tlog-policy."""

    def __init__(self, text):
        self.logs, self.witnesses, self.groups, self.quorum = set(), {}, {}, None
        for line in text.splitlines():
            if line.strip() and not line.lstrip().startswith("#"):
                self.add(*line.split())
        need(self.quorum, "the witness policy has no quorum line")

    def add(self, keyword, name, *rest):
        defined = {*self.witnesses, *self.groups}
        is_new = name not in defined | {"none"}
        if keyword == "log":
            self.logs.add(key_of(name))
        elif keyword == "witness" and is_new:
            key = key_of(rest[0], WITNESS_KEY)
            need(all(key[2] != other[2] for other in self.witnesses.values()), "two witnesses have the same key")
            self.witnesses[name] = key
        elif keyword == "group" and is_new:
            names = rest[1:]
            threshold = int({"any": 1, "all": len(names)}.get(rest[0], rest[0]))
            free = defined.difference(*(taken for _, taken in self.groups.values()))
            need(1 <= threshold <= len(names) == len(free & set(names)), f"the group {name} is malformed")
            self.groups[name] = threshold, names
        else:
            need(keyword == "quorum" and not (is_new or rest or self.quorum), f"unexpected line: {keyword} {name}")
            self.quorum = name

    def is_quorum(self, cosigners):
        met = set(cosigners)
        for name, (threshold, names) in self.groups.items():
            if len(met & set(names)) >= threshold:
                met.add(name)
        return self.quorum in met


# Merkle proofs.


def is_consistent(old_size, old_root, size, root, proof):
    """RFC 9162, section 2.1.4.2."""
    if old_size == 0 or old_size >= size:
        return not proof and old_size <= size and old_root == (root if old_size else sha256())
    path = [old_root, *proof] if old_size & (old_size - 1) == 0 else proof
    if not path:
        return False
    at, last, old, new = old_size - 1, size - 1, path[0], path[0]
    while at & 1:
        at, last = at >> 1, last >> 1
    for step in path[1:]:
        if last == 0:
            return False
        if at & 1 or at == last:
            old, new = sha256(b"\1", step, old), sha256(b"\1", step, new)
            while at and not at & 1:
                at, last = at >> 1, last >> 1
        else:
            new = sha256(b"\1", new, step)
        at, last = at >> 1, last >> 1
    return (last, old, new) == (0, old_root, root)


class Tree:
    """A signed Merkle tree. It caches the nodes on the path from the root to the last proven leaf."""

    def __init__(self, size, root):
        self.size, self.proven_since = size, None
        self.path = [None] * (size - 1).bit_length() + [(0, root)]

    def prove(self, leaf, proof, digest):
        leaf, proof, below = count_of(leaf), hashes_of(proof), []
        need(leaf < self.size and len(digest) == 32, f"entry {leaf} is not in the log")
        index = leaf
        while proof and len(below) < len(self.path) - 1:
            has_right = (index + 1) << len(below) < self.size
            below.append((index, digest))
            if index & 1:
                digest = sha256(b"\1", proof.pop(0), digest)
            elif has_right:
                digest = sha256(b"\1", digest, proof.pop(0))
            index >>= 1
        need(not proof and self.path[len(below)] == (index, digest), f"entry {leaf} is not proven to be in the log")
        self.path[: len(below)] = below
        return leaf

    def entry(self, leaf, proof, text):
        """Verifies an entry's inclusion, and returns the parsed entry and its leaf hash."""
        digest = sha256(b"\0", text.encode())
        with part("inclusion"):
            leaf = self.prove(leaf, proof, digest)
        with part("chain"):
            entry = json_of(text.encode())
            need((entry["v"], entry["leaf"], type(entry["time"])) == (1, leaf, str), f"{leaf} is no entry of version 1")
        self.proven_since = min(self.proven_since or entry["time"], entry["time"])
        return entry, digest


# A chain head is the seq, base64url leaf hash and leaf index of a subject's newest entry.
NO_HEAD = (-1, "", -1)


def proven_head(commitment, subject, proof):
    """Returns the subject's chain head, proven against a `log.heads` entry (docs/reference/audit-formats.md)."""
    said = [commitment[name] for name in ("kind", "subject", "operation")]
    need(said == ["log", "lastmile", "log.heads"], f"entry {commitment['leaf']} is no `log.heads`")
    need(set(proof) - {"siblings"} in (set(), {"head"}, {"other"}), "the map proof is malformed")
    key, digest, head = sha256(b"\2", subject.encode()), bytes(32), NO_HEAD
    if "head" in proof:
        head = seq, last, leaf = tuple(proof["head"][name] for name in ("seq", "head", "leaf"))
        need(len(proof["head"]) == 3 and is_count(seq) and is_count(leaf), "the map proof is malformed")
        digest = sha256(b"\4", key, sha256(b"\3", seq.to_bytes(8, "big"), hash_of(last), leaf.to_bytes(8, "big")))
    if "other" in proof:
        other = hash_of(proof["other"]["key"])
        need(len(proof["other"]) == 2 and other != key, "the map proof passes the subject's head off as another's")
        digest = sha256(b"\4", other, hash_of(proof["other"]["value"]))
    for depth, sibling in reversed(list(enumerate(map(hash_of, proof["siblings"])))):
        is_right = key[depth // 8] & 0x80 >> depth % 8
        digest = sha256(b"\5", sibling + digest if is_right else digest + sibling)
    need(digest == hash_of(commitment["detail"]["root"]), "the map proof does not lead to the root of the map")
    return head


# Approvals.


def act_digest(document):
    return sha256(b"lastmile-act-v1\0", document)


def sshsig_verifies(key, signature, document):
    command = "ssh-keygen -Y verify -f signers -I approver -n lastmile-approval@v1 -s signature"
    signers = " ".join(["approver", *key.split()[:2]]) + "\n"
    armored = "".join(line.strip() + "\n" for line in signature["signature"].strip().splitlines())
    return succeeds(command, signers=signers.encode(), signature=armored.encode(), message=document)


def jws_verifies(key, signature, document):
    """RFC 7515 with a detached payload, encoded or not (RFC 7797)."""
    protected, _, value = signature["signature"].strip().split(".")
    header, jwk, value = json.loads(from_url64(protected)), json.loads(key), from_url64(value)
    numbers = [from_url64(jwk[name]) for name in {"OKP": "x", "EC": "xy", "RSA": "ne"}[jwk["kty"]]]
    if jwk["kty"] == "EC":
        value = der_integers(value[: len(value) // 2], value[len(value) // 2 :])
    message = protected.encode() + b"." + (document if header.get("b64") is False else to_url64(document).encode())
    spki = spki_of(jwk.get("crv", "RSA"), *numbers)
    return header["typ"] == "lastmile-approval+jws" and openssl_verifies(header["alg"], spki, message, value)


def cose_key(data):
    """Parses a COSE key: a CBOR map (RFC 8949) that holds only small integers and byte strings."""
    items, at = [], 1
    while at < len(data):
        major, value, at = data[at] >> 5, data[at] & 31, at + 1
        need(major <= 2 and value <= 25, "not a COSE key")
        if value >= 24:
            value, at = int.from_bytes(data[at : at + value - 23], "big"), at + value - 23
        items.append([value, -1 - value, data[at : at + value]][major])
        at += value if major == 2 else 0
    return dict(zip(items[::2], items[1::2]))


def webauthn_verifies(key, signature, document):
    """Verifies an assertion for the origin that it claims (Web Authentication, section 7.2)."""
    cose = cose_key(from_url64(key))
    algorithm, key_type, labels = {
        -7: ("ES256", "P-256", (-2, -3)),
        -8: ("Ed25519", "Ed25519", (-2,)),
        -257: ("RS256", "RSA", (-1, -2)),
    }[cose[3]]
    data, client, value = (from_url64(signature[name]) for name in ("authenticatorData", "clientDataJson", "signature"))
    said = json.loads(client)
    return (
        (said["type"], said["challenge"]) == ("webauthn.get", to_url64(act_digest(document)))
        and not said.get("crossOrigin")
        and data[:32] == sha256(urllib.parse.urlsplit(said["origin"]).hostname.encode())
        and openssl_verifies(algorithm, spki_of(key_type, *map(cose.get, labels)), data + sha256(client), value)
    )


VOTE_METHODS = {"sshsig": sshsig_verifies, "jws": jws_verifies, "webauthn": webauthn_verifies}


def is_in_policy(key, policy):
    """True if the encoded key occurs in the policy text, even across lines. Finding its owner would need YAML."""
    digits = key["publicKey"]
    if key["method"] == "jws":
        jwk = json.loads(digits)
        digits = jwk["n" if jwk["kty"] == "RSA" else "x"]
    if key["method"] == "sshsig":
        digits = digits.split()[1]
    return digits.rstrip("=").encode() in policy.translate(None, b" \t\r\n\\")


def check_approval(use, approval, origin, recent):
    """Checks that enough distinct approvers signed a request that matches the use. False if evidence is missing."""
    if not {"opened", "use", "at", "rule", "authority", "policy"} <= set(approval):
        return False
    cited, policy = recent["cited"], recent["policy"].get(approval.get("policy"))
    opened, votes = cited[str(approval["opened"])], [cited[str(leaf)] for leaf in approval["votes"]]
    act = opened["detail"]["act"]
    # This equals RFC 8785, because an approval request has only ASCII member names and integers.
    document = json.dumps(act, sort_keys=True, separators=(",", ":"), ensure_ascii=False).encode()
    # A clustered broker cites its local copies of other brokers' entries.
    if opened["operation"] == "Approvals.CopyRequest":
        origin = opened["detail"]["from"]["origin"]
    else:
        need(opened["operation"] == "Approvals.Open", f"entry {opened['leaf']} asks for no approval")
    need(act_digest(document)[:16].hex() == approval["id"], "the approval is of another act")
    for vote in votes:
        key, signature = vote["detail"]["key"], vote["detail"]["signature"]
        is_vote = vote["operation"] in ("Approvals.Approve", "Approvals.CopyVote") and vote["decision"] == "allow"
        need(is_vote and opened["leaf"] < vote["leaf"] < use["leaf"], f"entry {vote['leaf']} is no vote before the use")
        verifies = VOTE_METHODS[key["method"]]
        need(verifies(key["publicKey"], signature, document), f"the vote in entry {vote['leaf']} does not verify")
        need(policy is None or is_in_policy(key, policy), f"the key in entry {vote['leaf']} is not in the policy")
    people = {vote["detail"]["approver"] for vote in votes}
    parts = act.get("all")
    if "any" in act:
        need(approval.get("branch") in range(len(act["any"])), "the use names no branch of the act")
        parts = act["any"][approval["branch"]]
    if parts is not None:
        # The use names each vote's part. Only the policy says who belongs to its groups.
        seats, counts = approval["seats"], [one["approvals"] for one in parts]
        is_full = all(seats.count(index) == count for index, count in enumerate(counts))
        need(is_full and len(seats) == len(votes) == sum(counts), "the votes do not fill the seats")
    needed = len(votes) if parts is not None else opened["detail"]["approvals"]
    need(len(people) == len(votes) >= max(1, needed), "too few different people approved")
    if "waitSeconds" in act:
        met_at = max(seconds_of(act["notBefore"]) * 1000, *(one["detail"]["signature"]["countsFrom"] for one in votes))
        need(approval["at"] >= met_at + act["waitSeconds"] * 1000, "the use came before the end of the waiting period")
    check_act(act, use, approval, origin)
    if act["content"]["kind"] == "manifest":
        return check_listed(act, use, approval, recent["evidence"].get(approval["manifest"]))
    return True


def as_logged(digest):
    """An entry records a SHA-256 digest as it is, and a longer one by its SHA-256."""
    return to_url64(digest if len(digest) == 32 else sha256(digest))


def is_approved_input(content, signed):
    """True if the input of a raw signature, which has the digest `signed`, is the approved content."""
    if content["kind"] == "shown" and content["type"] == "openpgp-certification":
        return signed == as_logged(bytes.fromhex(json.loads(content["text"])["signedDigest"]))
    if content["sha256"] == signed:
        return True
    return content["kind"] == "not-shown" and content["sha256"] == to_url64(sha256(from_url64(signed)))


def check_listed(act, use, approval, manifest):
    """Checks that use N signed line N of the approved checksum list. False if the list or the input is missing."""
    if manifest is None or "input" not in use:
        return False
    need(to_url64(sha256(manifest)) == act["content"]["sha256"], "the act says otherwise: list")
    digest = bytes.fromhex(manifest.split(b"\n")[approval["use"] - 1].partition(b" ")[0].decode())
    length = use["input"]["bytes"] if use["input"]["kind"] == "digest" else 32
    need((len(digest), as_logged(digest)) == (length, use["input"]["sha256"]), "the approved list has another file")
    return True


def approved_context(act, use):
    """Returns the use's context as approvers sign it, with an encryption context as part of the artefact."""
    context, pairs = dict(members(use.get("callerContext"))), members(use.get("inputs")).get("encryption")
    if pairs is not None:
        text = json.dumps(pairs, separators=(",", ":"), ensure_ascii=False)
        context["artefact"] = context.get("artefact", "") + "\nencryption context: " + text
    # A bound grant that names no tool covers every tool.
    if act["content"]["kind"] == "any" and "bound" in act and "tool" not in members(act.get("context")):
        context.pop("tool", None)
    return context


def check_act(act, use, approval, origin):
    is_policy, content = use["kind"] == "policy", act["content"]
    done = {
        "origin": origin,
        "requester": use["detail"]["by"] if is_policy else use["subject"],
        "key": use.get("key", ""),
        "rule": approval["rule"],
        "authority": approval["authority"],
    }
    # For a standing grant, the rule restricts the operation and the content.
    if content["kind"] != "any":
        done["operation"] = ("policy." if is_policy else "") + use["operation"]
        if use["kind"] == "key-use":
            done.update(algorithm=use.get("algorithm", ""), version=use["inputs"].get("pinned", 0))
        need(approval["content"] == content["sha256"], "the act says otherwise: content")
        if act["operation"] == "sign" and "input" in use and content["kind"] != "manifest":
            need(is_approved_input(content, use["input"]["sha256"]), "the act says otherwise: content")
    for name, value in done.items():
        need(act[name] == value, f"the act says otherwise: {name}")
    acted_for = [members(members(one).get("onBehalfOf")).get("subject") for one in (act, use.get("attested"))]
    need(acted_for[0] == acted_for[1], "the act says otherwise: onBehalfOf")
    need(members(act.get("context")) == approved_context(act, use), "the act says otherwise: context")
    need(1 <= approval["use"] <= act["uses"], "the act says otherwise: uses")
    at, doubt = approval["at"] / 1000, approval.get("doubt", 0) / 1000
    need(seconds_of(act["notBefore"]) <= at + doubt < seconds_of(act["notAfter"]), "the act is of another time")
    # A retry with the same idempotency key can run again for a day, under the first try's use of the approval.
    delay = 25 * 3600 if "request" in use else 15 * 60
    need(abs(seconds_of(use["time"]) - at) <= delay + doubt, "the entry is of another time than the use")


def approval_of(entry):
    approval = members(members(entry.get("inputs")).get("approval", members(entry.get("detail")).get("approval")))
    return approval if isinstance(approval.get("id"), str) else {}


def references(entry):
    """Yields the record kind, name and report category of each attachment that the entry refers to."""
    approval, attested = approval_of(entry), members(entry.get("attested"))
    pieces = [*attested.get("evidence", []), members(attested.get("onBehalfOf")).get("evidence")]
    digests = [("policy", one.get("policy")) for one in (entry, approval)]
    digests += [("evidence", members(piece).get("digest")) for piece in pieces]
    digests.append(("evidence", approval.get("manifest")))
    leaves = [("approval", leaf) for leaf in (approval.get("opened"), *approval.get("votes", []))]
    leaves.append(("software", entry.get("generation")))
    yield from ((what, name, what) for what, name in digests if name)
    yield from (("cited", str(leaf), what) for what, leaf in leaves if is_count(leaf))


# The bundle.


class Records:
    """Reads the lines of a bundle with one line of lookahead."""

    def __init__(self, file):
        self.file, self.digest, self.line, self.next, self.kind = file, hashlib.sha256(), 0, None, None

    def expect(self, holds, problem):
        if not holds:
            self.line += 1
            raise Refused("file", problem)

    def peek(self):
        if self.next is None:
            self.next = self.file.readline(MAX_LINE_BYTES)
            self.expect(self.next.endswith(b"\n"), "the file ends before its last line, or a line is too long")
            self.kind = self.next.partition(b" ")[0].decode("latin-1")
            self.expect(self.kind in FIELDS, "this is not a line of an audit bundle")
        return self.kind

    def take(self, kind):
        self.expect(self.peek() == kind, f"`{self.kind}` stands where `{kind}` is expected")
        line, self.next, self.line = self.next, None, self.line + 1
        if kind != "end":
            self.digest.update(line)
        with part("file"):
            fields = line[:-1].decode().split(" ", FIELDS[kind])[1:]
            need(len(fields) == FIELDS[kind], f"`{kind}` has {FIELDS[kind]} fields")
        return fields


def read_checkpoint(records, pinned, listed):
    """Verifies the checkpoint through the key lists. Returns the note, origin, tree size and root hash."""
    with part("checkpoint"):
        note = Note(*records.take("checkpoint"))
        origin, size, root = note.text.split("\n")[:3]
        size, root = count_of(size), from64(root)
        need(origin and len(root) == 32 and "\n\n" not in note.text, "not a checkpoint")
    keys = {key for key in pinned if key[0] == origin} or {key for key in listed if key[0] == origin}
    retired, is_continued = set(), True
    while records.peek() == "key-list":
        with part("key-list"):
            proof, encoded = records.take("key-list")
            proof, key_list = hashes_of(proof), Note(encoded)
            match = KEY_LIST.fullmatch(key_list.text)
            need(match, "not a key list")
            old_size, old_root, key = count_of(match[1]), from64(match[2]), key_of(match[3])
            ended = set(map(key_of, match[5].split()[1::2]))
            # A `next` key is not trusted, because its rotation may have been rolled back.
            named = {key, key_of(match[4] or match[3]), *ended}
            signers = key_list.signers(keys)
            if signers:
                need({name for name, *_ in named} == {origin}, "the key list names a key of another log")
                need(signers <= ended | {key}, "the key list names another key without retiring its signer")
                is_continued &= is_consistent(old_size, old_root, size, root, proof)
                retired |= ended
                keys = (keys | {key}) - retired
    with part("checkpoint"):
        need(note.signers(keys), f"no known key signed the checkpoint of {origin}")
    with part("key-list"):
        need(is_continued, "the log does not go on from the tree that a key list was signed over")
    return note, origin, size, root


def check_witnesses(note, policy, to):
    with part("cosignature"):
        times = {name: note.cosigned_at(key) for name, key in policy.witnesses.items()}
        times = {name: time for name, time in times.items() if time}
        is_witnessed = policy.is_quorum(times)
        need(is_witnessed or policy.quorum == "none", "the witnesses that cosigned are no quorum")
    timely = [name for name, time in times.items() if seconds_of(time) + CLOCK_SKEW_SECONDS >= seconds_of(to)]
    if is_witnessed and not policy.is_quorum(timely):
        raise Refused("period", "the witnesses cosigned before the period was over")
    return {"isWitnessed": is_witnessed, "cosigners": [{"name": name, "time": time} for name, time in times.items()]}


class Section:
    """The subject's chain in one log, between two proven heads."""

    def __init__(self, records, claim, origin, tree):
        self.records, self.claim, self.origin, self.tree = records, claim, origin, tree
        self.head, self.unclaimed, self.recent = NO_HEAD, set(), {kind: {} for kind in REMEMBERED}
        self.before_withheld = None
        self.report = dict.fromkeys(["inPeriod", "outsidePeriod", "withheld", "approved"], 0)
        self.report["lacking"] = dict.fromkeys(["policy", "evidence", "approval", "software"], 0)

    def verify(self):
        records, report = self.records, self.report
        with part("period"):
            if records.peek() == "from":
                self.head = self.read_bound("from")
                need(report["from"]["time"] < self.claim["from"], "the first `log.heads` is not before the period")
            last = self.read_bound("to")
            is_after = report["to"]["leafIndex"] > report.get("from", {}).get("leafIndex", -1)
            need(is_after and report["to"]["time"] >= self.claim["to"], "the second `log.heads` is not after the period")
        with part("chain"):
            while records.peek() not in ("checkpoint", "end"):
                self.read_record(records.peek())
            need(self.head == last, "the chain does not end with the entry that the log committed to")
        self.require_claimed()
        return {**report, "provenSince": self.tree.proven_since}

    def read_bound(self, kind):
        proof, *fields = self.records.take(kind)
        entry, _ = self.tree.entry(*fields)
        self.report[kind] = {"leafIndex": entry["leaf"], "time": entry["time"]}
        with part("map-proof"):
            return proven_head(entry, self.claim["subject"], json_of(from64(proof)))

    def read_record(self, kind):
        if kind in ("policy", "evidence"):
            name, content = self.records.take(kind)
            with part(kind):
                digest = ("sha256:" if kind == "policy" else "") + sha256(from64(content)).hex()
                need(name == digest, f"the {kind} does not have the digest that it is named by")
            self.attach(kind, name, from64(content))
        elif kind == "cited":
            entry, _ = self.tree.entry(*self.records.take(kind))
            self.attach(kind, str(entry["leaf"]), entry)
        elif kind == "withheld":
            leaf, proof, digest = self.records.take(kind)
            with part("inclusion"):
                leaf = self.tree.prove(leaf, proof, from64(digest))
            self.before_withheld = self.before_withheld or self.head
            self.advance(leaf, from64(digest))
            self.report["withheld"] += 1
        else:
            self.add_entry(*self.tree.entry(*self.records.take("entry")))

    def attach(self, kind, name, value):
        recent = self.recent[kind]
        recent.pop(name, None)
        recent[name] = value
        if len(recent) > REMEMBERED[kind]:
            del recent[next(iter(recent))]
        self.unclaimed.add((kind, name))
        if len(self.unclaimed) > REMEMBERED["cited"]:
            self.require_claimed()

    def require_claimed(self):
        if self.unclaimed:
            raise Refused("file", "no entry refers to " + " ".join(min(self.unclaimed)))

    def advance(self, leaf, digest):
        need(leaf > self.head[2], f"entry {leaf} is out of order")
        self.head = self.head[0] + 1, to_url64(digest), leaf

    def count(self, name, more=1):
        self.report[name] = self.report.get(name, 0) + more

    def end_withheld_run(self, last_use):
        """Compares with the head before the run, because a forger can choose the run's own leaf indexes."""
        before, self.before_withheld = self.before_withheld, None
        if before and type(last_use) is int and -1 <= last_use <= before[2]:
            self.count("withheldNonUses", self.head[0] - before[0])

    def add_entry(self, entry, digest):
        due = self.claim["subject"], self.head[0] + 1, self.head[1]
        need((entry["subject"], entry["seq"], entry["prev"]) == due, f"entry {entry['leaf']} is not the chain's next")
        self.end_withheld_run(entry.get("lastUse"))
        self.advance(entry["leaf"], digest)
        lacking, approval = set(), approval_of(entry)
        for kind, name, what in references(entry):
            self.unclaimed.discard((kind, name))
            if name not in self.recent[kind]:
                lacking.add(what)
        self.require_claimed()
        if approval and "approval" not in lacking:
            with part("approval"):
                is_whole = check_approval(entry, approval, self.origin, self.recent)
            if is_whole:
                self.count("approved" if approval["policy"] in self.recent["policy"] else "approvedWithoutPolicy")
                if self.recent["cited"][str(approval["opened"])]["operation"] == "Approvals.CopyRequest":
                    self.count("askedElsewhere")
            else:
                lacking.add("approval")
        for what in lacking:
            self.report["lacking"][what] += 1
        self.report["inPeriod" if self.claim["from"] <= entry["time"] < self.claim["to"] else "outsidePeriod"] += 1


def read_claim(records):
    with part("file"):
        need(records.take("lastmile-audit-bundle") == ["v1"], "this verifier knows bundles of version 1 only")
        (subject,) = records.take("subject")
        need(re.fullmatch("[!-~]{1,2048}", subject), "a subject is printable ASCII")
    with part("period"):
        start, end = map(checked_time, records.take("period"))
        need(start < end, "the period ends before it begins")
    return {"subject": subject, "from": start, "to": end}


def read_origins(records, keys, claim):
    """Returns the listed logs' keys and a report that initially marks every log of the period as missing."""
    fields = records.take("origins") if records.peek() == "origins" else None
    if not keys:
        return set(), None
    with part("origins"):
        need(fields, "the bundle has no list of origins")
        note = Note(*fields)
        match = ORIGINS.fullmatch(note.text)
        need(note.signers(keys) and match, "not a list of origins that a known key signed")
        listed, serving = set(), []
        for _, vkey, start, end in map(str.split, match[3].splitlines()):
            listed.add(key_of(vkey))
            has_begun = start == "-" or checked_time(start) <= claim["to"]
            if has_begun and (end == "-" or checked_time(end) > claim["from"]):
                serving.append(key_of(vkey)[0])
        return listed, {"issued": checked_time(match[1]), "expires": checked_time(match[2]), "missing": serving}


def verify_records(records, pinned, origins_keys, policy, accept_withheld):
    claim, logs = read_claim(records), {}
    listed, origins = read_origins(records, origins_keys, claim)
    while not logs or records.peek() != "end":
        note, origin, size, root = read_checkpoint(records, pinned, listed)
        log = {"origin": origin, "treeSize": size, "rootHash": base64.b64encode(root).decode()}
        log.update(check_witnesses(note, policy, claim["to"]))
        if origin in logs:
            raise Refused("origins", f"the bundle has {origin} twice")
        logs[origin] = {**log, **Section(records, claim, origin, Tree(size, root)).verify()}
    if records.take("end") != [records.digest.hexdigest()]:
        raise Refused("file", "the file does not have the digest that its last line says")
    records.expect(not records.file.read(1), "something follows the last line")
    report = {**claim, "logs": list(logs.values())}
    if origins:
        report["origins"] = {**origins, "missing": [origin for origin in origins["missing"] if origin not in logs]}
    return {"verdict": "incomplete" if any(lacks(report, accept_withheld)) else "sound", **report}


def verify(file, verifier_keys="", origins_keys="", witness_policy="quorum none", accept_withheld=False):
    """Verifies a bundle file opened in binary mode. Keys and policy are text; invalid ones raise ValueError."""
    try:
        policy = WitnessPolicy(witness_policy)
        pinned, origins_keys = (set(map(key_of, text.split())) for text in (verifier_keys, origins_keys))
    except MALFORMED as error:
        raise ValueError(f"a key or the witness policy is malformed: {error}") from error
    need(pinned or policy.logs or origins_keys, "without --verifier-key or --origins-key a bundle proves nothing")
    records = Records(file)
    try:
        return verify_records(records, pinned or policy.logs, origins_keys, policy, accept_withheld)
    except Refused as refused:
        return {"verdict": "changed", "part": refused.args[0], "line": records.line, "message": refused.args[1]}


# The text report.


# What a bundle may withhold, with its name in the report and what could not be checked without it.
ACTIVITY = {
    "content": ("content", "only their number is proven, and they may include key uses"),
    "evidence": ("evidence", "it was not compared with its digest"),
    "approval": ("complete approval", "who approved was not checked"),
}
BACKGROUND = {
    "non-use": ("content", "the log proves that no key use is among them"),
    "enrolment": ("voters' policy", "the votes are validly signed, but who was enrolled was not checked"),
    "policy": ("policy text", "the bundle names the rules, but cannot show what they allowed"),
    "software": ("runtime manifest", "the bundle cannot show which software and configuration the broker ran"),
}


def withheld(report, kinds, verb=""):
    for log in report["logs"]:
        counts = {"non-use": log.get("withheldNonUses", 0), "enrolment": log.get("approvedWithoutPolicy", 0)}
        counts.update(log["lacking"], content=log["withheld"] - counts["non-use"])
        for kind, (name, consequence) in kinds.items():
            if counts[kind]:
                yield f"the {name} of {counts[kind]} of the entries of {log['origin']}{verb}: {consequence}"


def notes(report, accept_withheld):
    if accept_withheld:
        yield from (f"accepted without {text}" for text in withheld(report, ACTIVITY))
    yield from withheld(report, BACKGROUND, " is withheld")


def lacks(report, accept_withheld):
    if not accept_withheld:
        yield from withheld(report, ACTIVITY)
    for log in report["logs"]:
        if RESTORED_ORIGIN.fullmatch(log["origin"]) and report["from"] < log["provenSince"]:
            yield f"the time before {log['provenSince']}: a restore created {log['origin']}"
    if "origins" in report:
        yield from (f"the log {origin}, which the list of origins names" for origin in report["origins"]["missing"])
        if report["origins"]["expires"] < report["to"]:
            yield f"a list of origins for the time after {report['origins']['expires']}"


def proves(report):
    for log in report["logs"]:
        count = log["inPeriod"] + log["outsidePeriod"] + log["withheld"]
        span = f"{log['from']['time'] if 'from' in log else 'its beginning'} and {log['to']['time']}"
        yield f"entries of this subject in {log['origin']} between {span}: exactly {count}"
        if log["isWitnessed"]:
            yield "its checkpoint is cosigned by " + ", ".join("{name} ({time})".format(**w) for w in log["cosigners"])
        if log["approved"]:
            yield f"the approvals of {log['approved']} of them are signed by keys that occur in the policy text"
    if report["verdict"] == "sound":
        if not any(any(log["lacking"].values()) for log in report["logs"]):
            yield "every policy text, piece of evidence and runtime manifest that the entries cite is included, unchanged"
        if "origins" in report:
            yield f"all brokers are included, according to the list of origins issued at {report['origins']['issued']}"


def does_not_prove(report):
    for log in report["logs"]:
        if not log["isWitnessed"]:
            yield f"that the holder of the key of {log['origin']} signed no other history: use --witness-policy"
    if "origins" not in report:
        yield "that there is no other broker: that requires a list of origins and --origins-key"
    elif report["origins"]["issued"] < report["to"]:
        yield f"that no broker was added after {report['origins']['issued']}"
    if any(log["approved"] for log in report["logs"]):
        yield "who owns the approval keys, or that the votes meet the quorum: this program does not parse YAML"
    if any("askedElsewhere" in log for log in report["logs"]):
        yield "that the other brokers at which approvals were requested belong to the same cluster"
    yield "that the map and time in `log.heads` match the rest of the log: a monitor checks that"
    yield "that the broker's clock was correct, or that it evaluated evidence and rules correctly"
    yield "that no key was used without an entry: a bundle cannot detect broker bypass"


def rows(report, accept_withheld):
    if report["verdict"] == "changed":
        where = "{part}, at line {line}".format(**report)
        return {"result": ["INVALID"], "part": [where], "problem": [report["message"]]}
    return {
        "subject": [report["subject"]],
        "period": ["{from} to {to}".format(**report)],
        "entries": [str(sum(log["inPeriod"] for log in report["logs"]))],
        "checkpoint": ["{origin}, size {treeSize}, root {rootHash}".format(**log) for log in report["logs"]],
        "result": ["valid" if report["verdict"] == "sound" else "INCOMPLETE"],
        "proves": proves(report),
        "lacks": lacks(report, accept_withheld),
        "notes": notes(report, accept_withheld),
        "does not prove": does_not_prove(report),
    }


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add_file = functools.partial(parser.add_argument, type=pathlib.Path, metavar="FILE")
    add_file("bundle", metavar="BUNDLE")
    add_file("--verifier-key", dest="verifier_keys", help="the logs' verifier keys, one per line")
    add_file("--origins-key", dest="origins_keys", help="the key that signs the list of origins")
    add_file("--witness-policy", help="the witnesses that must have cosigned (c2sp.org/tlog-policy)")
    parser.add_argument("--accept-withheld", action="store_true", help="accept withheld entries, evidence and approvals")
    parser.add_argument("--json", action="store_true", help="print JSON")
    options = vars(parser.parse_args())
    bundle, as_json = options.pop("bundle"), options.pop("json")
    accept_withheld = options.pop("accept_withheld")
    try:
        trust = {name: path.read_text(encoding="utf-8") for name, path in options.items() if path}
        need(all(text.strip() for text in trust.values()), "a given file is empty")
        # An openssl that cannot verify Ed25519 would make every bundle look forged.
        usage = subprocess.run(["openssl", "pkeyutl", "-help"], capture_output=True, check=False)
        need(b"-rawin" in usage.stdout + usage.stderr, "OpenSSL 3.0 or later is needed")
        with bundle.open("rb") as file:
            need(not file.peek(1).startswith(b"{"), f"{bundle} is not an audit bundle: an export as JSON has no proofs")
            report = verify(file, **trust, accept_withheld=accept_withheld)
    except (OSError, ValueError) as error:
        print(f"error: {error}", file=sys.stderr)
        return 2
    if as_json:
        print(json.dumps(report, indent=2))
    else:
        for name, lines in rows(report, accept_withheld).items():
            for at, line in enumerate(lines):
                # Escape text from the bundle, so that it cannot control the terminal.
                print(f"{'' if at else name + ':':16}{line.encode('unicode_escape').decode()}")
    return {"sound": 0, "changed": 4, "incomplete": 5}[report["verdict"]]


if __name__ == "__main__":
    sys.exit(main())
