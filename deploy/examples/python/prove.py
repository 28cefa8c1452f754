#!/usr/bin/env python3
"""Proves that Lastmile made a signature, by linking it to an audit entry under a signed checkpoint.

    python3 prove.py --log copy/ --verifier-key log.vkey --signature message.sig --message message.txt

It needs a copy of the audit log's directory and the log's verifier keys (`lastmile audit verifier-key`), and does not
trust the broker or its software. It requires Python 3.14 or later (standard library only) and `openssl` 3.0 or later.
It follows public specifications: RFC 6962, c2sp.org/tlog-tiles, c2sp.org/signed-note and c2sp.org/tlog-checkpoint.
If the log's key was rotated, it follows the signed key lists in the log (docs/reference/audit-formats.md).

The signature file may hold a raw signature (r and s concatenated for ECDSA, as `lastmile sign` writes it), a DER
signature (`--der`), either of those in base64 or hex, a JWS or JWT, a DSSE envelope, or a DER or PEM certificate.

The audit entry records the signature's SHA-256. ECDSA signatures are malleable: (r, n - s) is as valid as (r, s).
The entry uses the raw form with the lower s, so this program normalises the signature before searching.

Exit codes: 0 proven; 1 no entry has this signature, or the content differs; 2 invalid arguments or input file;
4 the log failed verification; 5 the copy is incomplete.
"""

import argparse
import base64
import binascii
import hashlib
import json
import pathlib
import re
import subprocess
import sys
import tempfile

# The group order and scalar length in bytes of each curve (SEC 2).
CURVES = [
    (0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551, 32),
    (0xFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFEBAAEDCE6AF48A03BBFD25E8CD0364141, 32),
    (0xFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFC7634D81F4372DDF581A0DB248B0A77AECEC196ACCC52973, 48),
    (
        0x01FFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFA51868783BF2F966B7FCC0148F709A5D03BB5C9B8899C47AEBB6FB71E91386409,
        66,
    ),
]
TILE = 256
HASH = 32
ED25519_SPKI = bytes.fromhex("302a300506032b6570032100")
P256_SPKI = bytes.fromhex("3059301306072a8648ce3d020106082a8648ce3d03010703420004")
NOTE_ED25519, NOTE_ECDSA = b"\1", b"\2"
KEY_LIST = re.compile(
    r"lastmile-log-keys-v1\ntree (\d+) (\S+)\nkey (\S+)\n(?:next \S+\n)?((?:retired \S+\n)*)\n(?:.+\n)+"
)


class Unproven(Exception):
    """Ends the program with one of the exit codes above."""

    def __init__(self, code, message):
        super().__init__(message)
        self.code = code


def sha256(*parts):
    return hashlib.sha256(b"".join(parts)).digest()


def node(left, right):
    return sha256(b"\1", left, right)


def text64(data):
    return base64.b64encode(data).decode()


# The signature and the signed content.


def der_element(data, at):
    """Returns the tag, the content and the next element's offset."""
    if len(data) < at + 2:
        raise ValueError("ends early")
    tag, length, at = data[at], data[at + 1], at + 2
    if length >= 0x80:
        size = length & 0x7F
        length, at = int.from_bytes(data[at : at + size], "big"), at + size
    if len(data) < at + length:
        raise ValueError("ends early")
    return tag, data[at : at + length], at + length


def der_children(data):
    at, children = 0, []
    while at < len(data):
        start = at
        tag, content, at = der_element(data, at)
        children.append((tag, content, data[start:at]))
    return children


def sole(data, tag):
    found, content, end = der_element(data, 0)
    if found != tag or end != len(data):
        raise ValueError("another element")
    return content


def digests(signature):
    """Returns the base64url SHA-256 of each form in which an entry may record the signature."""
    forms = [signature]
    pairs = [
        (int.from_bytes(signature[:size], "big"), int.from_bytes(signature[size:], "big"), [(order, size)])
        for order, size in CURVES
        if len(signature) == 2 * size
    ]
    try:
        numbers = der_children(sole(signature, 0x30))
        if [tag for tag, _, _ in numbers] == [2, 2]:
            pairs.append((*(int.from_bytes(content, "big") for _, content, _ in numbers), CURVES))
    except ValueError:
        pass
    for r, s, curves in pairs:
        for order, size in curves:
            if 0 < r < order and 0 < s < order:
                forms.append(b"".join(n.to_bytes(size, "big") for n in (r, min(s, order - s))))
    return {base64.urlsafe_b64encode(sha256(form)).decode().rstrip("=") for form in forms}


def base64_of(text):
    text = "".join(text.split()).rstrip("=")
    return base64.b64decode(text.replace("-", "+").replace("_", "/") + "=" * (-len(text) % 4), validate=True)


def read_signed(data):
    """Returns the candidate signatures in the file, each with its signed content if the file includes it."""
    text = data.decode("ascii", "replace").strip()
    pem = re.fullmatch(r"-----BEGIN CERTIFICATE-----(.*?)-----END CERTIFICATE-----.*", text, re.DOTALL)
    der = base64_of(pem.group(1)) if pem else data
    try:
        parts = der_children(sole(der, 0x30))
        if [tag for tag, _, _ in parts] == [0x30, 0x30, 0x03]:
            return [(parts[2][1][1:], parts[0][2])]
    except ValueError:
        pass
    jws = re.fullmatch(r"([A-Za-z0-9_-]+\.[A-Za-z0-9_-]*)\.([A-Za-z0-9_-]+)", text)
    if jws:
        return [(base64_of(jws.group(2)), jws.group(1).encode())]
    # One binary signature in 256 also starts with a brace, but it is not valid UTF-8.
    if text.startswith("{") and data.decode("utf-8", "ignore").encode() == data:
        envelope = json.loads(text)
        payload, kind = base64_of(envelope["payload"]), envelope["payloadType"].encode()
        # The pre-authentication encoding of DSSE, "Signature Definition".
        pae = b"DSSEv1 %d %b %d %b" % (len(kind), kind, len(payload), payload)
        return [(base64_of(one["sig"]), pae) for one in envelope["signatures"]]
    found = [(data, None)]
    for decode, form in ((bytes.fromhex, r"[0-9A-Fa-f\s]+"), (base64_of, r"[A-Za-z0-9+/_=\s-]+")):
        if re.fullmatch(form, text):
            try:
                found.append((decode(text), None))
            except (ValueError, binascii.Error):
                pass
    return found


def is_of(entry, content):
    """True if the entry's input is this content or its digest."""
    hashes = [content] + [hashlib.new(name, content).digest() for name in ("sha384", "sha512")]
    said = entry.get("input", {}).get("sha256")
    return said in {base64.urlsafe_b64encode(sha256(one)).decode().rstrip("=") for one in hashes}


# The log.


class Log:
    """An audit log's directory, or a copy of it, in the c2sp.org/tlog-tiles layout."""

    def __init__(self, directory):
        self.directory = directory
        self.tiles = {}
        self.pruned = 0

    def file(self, name):
        path = self.directory / name
        return path.read_bytes() if path.is_file() else None

    def tile(self, level, index, width):
        """Returns at least `width` hashes or entries, from a full tile or a sufficiently wide partial one."""
        digits = f"{index % 1000:03d}"
        while index >= 1000:
            index //= 1000
            digits = f"x{index % 1000:03d}/{digits}"
        name = f"tile/{level}/{digits}"
        partial = self.directory / f"{name}.p"
        widths = sorted(int(path.name) for path in partial.iterdir() if path.name.isdigit()) if partial.is_dir() else []
        for path, has in [(f"{name}.p/{has}", has) for has in widths if has >= width] + [(name, TILE)]:
            data = self.file(path)
            if data is None:
                continue
            items = bundle(data, path) if level == "entries" else [data[at : at + HASH] for at in range(0, len(data), HASH)]
            if len(items) != has or (level != "entries" and len(data) != has * HASH):
                raise Unproven(4, f"{path} has not the {has} that its name says")
            return items
        if (self.directory / f"{name}.zst").is_file():
            raise Unproven(5, f"{name}.zst is compressed: use a plain copy from `lastmile audit copy`, or run `zstd -d` on each .zst file")
        raise Unproven(5, f"this copy lacks {name}, or as much of it as the checkpoint needs")

    def full(self, level, index, size):
        """Hash of the index-th subtree of 2**level leaves, in a tree of `size` leaves (RFC 6962, section 2.1)."""
        row, height = divmod(level, 8)
        first = index << height
        tile = first // TILE
        if (row, tile) not in self.tiles:
            width = min(TILE, size // TILE**row - tile * TILE)
            self.tiles[row, tile] = self.tile(row, tile, width)
        hashes = self.tiles[row, tile][first % TILE : first % TILE + (1 << height)]
        while len(hashes) > 1:
            hashes = [node(*hashes[at : at + 2]) for at in range(0, len(hashes), 2)]
        return hashes[0]

    def subtree(self, start, end, size):
        count = end - start
        if count & (count - 1) == 0:
            return self.full(count.bit_length() - 1, start // count, size)
        middle = start + split(count)
        return node(self.subtree(start, middle, size), self.subtree(middle, end, size))

    def inclusion(self, leaf, size):
        """Hashes from the leaf up to the root (RFC 6962, section 2.1.1)."""
        path, start, end = [], 0, size
        while end - start > 1:
            middle = start + split(end - start)
            if leaf < middle:
                path.append(self.subtree(middle, end, size))
                end = middle
            else:
                path.append(self.subtree(start, middle, size))
                start = middle
        return path[::-1]

    def entries(self, size):
        """Yields each entry's leaf index, leaf hash and bytes. The bytes are empty if the entry was pruned."""
        kept = self.read_pruned(size)
        for index in range((size + TILE - 1) // TILE):
            first, width = index * TILE, min(TILE, size - index * TILE)
            if first < self.pruned:
                for leaf, leaf_hash in enumerate(self.tile(0, index, TILE), first):
                    entry = kept.get(leaf, b"")
                    yield leaf, sha256(b"\0", entry) if entry else leaf_hash, entry
                continue
            for leaf, entry in enumerate(self.tile("entries", index, width)[:width], first):
                yield leaf, sha256(b"\0", entry), entry

    def read_pruned(self, size):
        """Returns the entries that retention kept, by leaf index, after checking them against the `log.prune` entry."""
        data = self.file("pruned")
        if data is None:
            return {}
        try:
            end, at, body = re.fullmatch(rb"lastmile-pruned-v1 (\d+) (\d+)\n(.*)", data, re.DOTALL).groups()
            kept = {json.loads(line)["leaf"]: line for line in body.split(b"\n")[1:-1]}
        except (AttributeError, ValueError, KeyError, TypeError) as error:
            raise Unproven(4, "the file pruned is malformed") from error
        self.pruned = int(end)
        if self.pruned % TILE or not self.pruned <= int(at) < size:
            raise Unproven(4, "the file pruned does not rest on an entry that the checkpoint covers")
        index, position = divmod(int(at), TILE)
        fields = json.loads(self.tile("entries", index, min(TILE, size - index * TILE))[position])
        detail = fields.get("detail", {})
        said = fields["subject"], fields["operation"], detail.get("size"), detail.get("sha256")
        if said != ("lastmile", "log.prune", self.pruned, sha256(body).hex()):
            raise Unproven(4, f"the file pruned is not the one that entry {int(at)} records")
        return kept


def bundle(data, path):
    entries, at = [], 0
    while at < len(data):
        end = at + 2 + int.from_bytes(data[at : at + 2], "big")
        if end > len(data):
            raise Unproven(4, f"{path} ends within an entry")
        entries.append(data[at + 2 : end])
        at = end
    return entries


def split(count):
    """The largest power of two below `count`."""
    return 1 << (count - 1).bit_length() - 1


def root_of(leaf_hash, leaf, size, path):
    """Computes the root from an inclusion proof (RFC 9162, section 2.1.3.2)."""
    at, last, result = leaf, size - 1, leaf_hash
    for step in path:
        if last == 0:
            return None
        if at % 2 == 1 or at == last:
            result = node(step, result)
            while at % 2 == 0 and at != 0:
                at, last = at // 2, last // 2
        else:
            result = node(result, step)
        at, last = at // 2, last // 2
    return result if last == 0 else None


def read_keys(text):
    """Parses one verifier key per line (c2sp.org/signed-note) into SubjectPublicKeyInfo by name and id."""
    keys = {}
    for line in text.split():
        name, key_id, encoded = line.split("+", 2)
        key = base64.b64decode(encoded, validate=True)
        if key[:-32] == NOTE_ED25519:
            spki, digest = ED25519_SPKI + key[1:], sha256(name.encode(), b"\n", key)
        elif key[:-64] == NOTE_ECDSA + P256_SPKI:
            spki, digest = key[1:], sha256(key[1:])
        else:
            raise ValueError(f"{line}: not an Ed25519 or ECDSA P-256 verifier key")
        if digest[:4].hex() != key_id:
            raise ValueError(f"{line}: the id of the verifier key does not match its hash")
        keys[name, digest[:4]] = spki
    if not keys:
        raise ValueError("no verifier key")
    return keys


def signed_by(text, signature, spki):
    with tempfile.TemporaryDirectory() as scratch:
        files = {"key": spki, "text": text, "signature": signature}
        for name, content in files.items():
            (pathlib.Path(scratch) / name).write_bytes(content)
        at = {name: str(pathlib.Path(scratch) / name) for name in files}
        command = ["openssl", "pkeyutl", "-verify", "-pubin", "-keyform", "DER", "-inkey", at["key"]]
        command += ["-rawin", "-in", at["text"], "-sigfile", at["signature"]]
        if spki.startswith(P256_SPKI):
            command += ["-digest", "sha256"]
        return subprocess.run(command, capture_output=True, check=False).returncode == 0


def is_signed(note, keys, origin, what):
    """True if a key with the log's name signed the note."""
    split_at = note.rindex("\n\n") + 1
    text, lines = note[:split_at], note[split_at + 1 : -1].split("\n")
    verified = False
    for line in lines:
        _, name, encoded = line.split(" ")
        signature = base64.b64decode(encoded, validate=True)
        key = keys.get((name, signature[:4]))
        if key is None or name != origin:
            continue
        if not signed_by(text.encode(), signature[4:], key):
            raise Unproven(4, f"{what} is not signed by {name}, although it says so")
        verified = True
    return verified


def follow(keys, lists, origin, leaf_hashes):
    """Returns the keys that are trusted after these key lists. A list counts if an unretired key signed it.

    A `next` key is never trusted, because a withheld list may have rolled back its rotation.
    """
    keys, retired = dict(keys), set()
    for note in lists:
        parts = KEY_LIST.fullmatch(note)
        if not parts:
            raise ValueError("a key list is malformed")
        if not is_signed(note, keys, origin, "a key list"):
            continue
        size, root, named, ended = parts.groups()
        if text64(all_of(leaf_hashes[: int(size)])) != root:
            raise Unproven(4, f"the first {size} entries are not those that a key list was signed over")
        for key in ended.split()[1::2]:
            retired.update(read_keys(key))
        named = read_keys(named)
        others = {known: key for known, key in keys.items() if known not in retired and known not in named}
        if is_signed(note, others, origin, "a key list"):
            raise Unproven(4, "a key list names another key without retiring its signer")
        keys = {known: key for known, key in {**keys, **named}.items() if known not in retired}
    return keys


def all_of(leaf_hashes):
    """Computes the Merkle root of the leaves (RFC 6962, section 2.1). An unpaired last node is promoted."""
    while len(leaf_hashes) > 1:
        pairs = [leaf_hashes[at : at + 2] for at in range(0, len(leaf_hashes), 2)]
        leaf_hashes = [node(*pair) if len(pair) == 2 else pair[0] for pair in pairs]
    return leaf_hashes[0] if leaf_hashes else sha256()


def find(log, size, wanted):
    """Returns the entries whose output digest is in `wanted`, all leaf hashes, and the key lists."""
    marks, found, leaf_hashes, lists = [mark.encode() for mark in [*wanted, "log.key-list"]], [], [], []
    for leaf, leaf_hash, entry in log.entries(size):
        leaf_hashes.append(leaf_hash)
        if not any(mark in entry for mark in marks):
            continue
        fields = json.loads(entry)
        if fields.get("output", {}).get("sha256") in wanted:
            found.append((leaf, entry, fields))
        if (fields.get("kind"), fields.get("operation")) == ("log", "log.key-list"):
            lists.append(fields["detail"]["list"])
    return found, leaf_hashes, lists


def prove(options):
    try:
        keys = read_keys(options.verifier_key.read_text())
        signed = read_signed(options.signature.read_bytes())
    except (ValueError, KeyError, TypeError) as error:
        raise Unproven(2, f"cannot make sense of it: {error}") from error
    log = Log(options.log)
    note = log.file("checkpoint")
    if note is None:
        raise Unproven(5, f"{options.log} has no checkpoint")
    try:
        note = note.decode()
        origin, size, root = note.split("\n")[:3]
        size, root = int(size), base64.b64decode(root, validate=True)
        # Fail early on a bad signature from a given key. The trusted keys are known only after reading the entries.
        is_signed(note, keys, origin, "the checkpoint")
    except ValueError as error:
        raise Unproven(4, f"the checkpoint is none: {error}") from error

    wanted = {digest: content for signature, content in signed for digest in digests(signature)}
    try:
        found, leaf_hashes, lists = find(log, size, wanted)
        if all_of(leaf_hashes) != root:
            hashes = ", or the hashes of the pruned ones in tile/0 are not" if log.pruned else ""
            raise Unproven(4, f"the entries are not those that the checkpoint signed{hashes}")
        keys = follow(keys, lists, origin, leaf_hashes)
    except (ValueError, KeyError, TypeError) as error:
        raise Unproven(4, f"an entry cannot be read: {error}") from error
    if not is_signed(note, keys, origin, "the checkpoint"):
        raise Unproven(4, "none of the verifier keys signed the checkpoint" + (", or it was retired" if lists else ""))
    if not found:
        if log.pruned:
            raise Unproven(5, f"no entry from {log.pruned} on is of this signature; those before are pruned")
        raise Unproven(1, f"no entry among the first {size} of {origin} is of this signature")
    leaf, entry, fields = found[0]
    path = log.inclusion(leaf, size)
    if root_of(leaf_hashes[leaf], leaf, size, path) != root:
        raise Unproven(4, f"entry {leaf} is not in the tree that the checkpoint signed, by the hashes in tile/")
    content = options.message.read_bytes() if options.message else wanted[fields["output"]["sha256"]]
    if content is not None and not is_of(fields, content):
        raise Unproven(1, f"entry {leaf} is of this signature, and of another content than this")

    print(f"signed     with {fields['key']}#{fields['version']}, {fields['algorithm']}, by {fields['operation']}")
    print(f"for        {fields['subject']}")
    print(f"at         {fields['time']}, by the clock of the broker")
    print(f"allowed by {fields.get('rule', '')} of policy {fields.get('policy', '')}")
    print(f"content    {'not compared: give --message' if content is None else f'these {len(content)} bytes'}")
    print(f"entry      {leaf} of {origin}, leaf hash {text64(leaf_hashes[leaf])}")
    for other, _, _ in found[1:]:
        print(f"           the same signature was made again: entry {other}")
    print(f"root       {text64(root)} over {size} entries, reached by {len(path)} hashes")
    print("checkpoint signed by the log's key; no witness is looked at here: its holder could have signed another log too")
    if options.proof:
        extra = ["extra " + text64("".join(lists).encode())] if lists else []
        lines = ["c2sp.org/tlog-proof@v1", *extra, f"index {leaf}", *map(text64, path)]
        options.proof.write_text("\n".join(lines) + "\n\n" + note, encoding="utf-8")
        options.proof.with_name(options.proof.name + ".entry").write_bytes(entry)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--log", type=pathlib.Path, required=True, help="directory of the log, or a copy of it")
    parser.add_argument("--verifier-key", type=pathlib.Path, required=True, help="file with the log's verifier keys")
    parser.add_argument("--signature", type=pathlib.Path, required=True, help="file with the signature")
    parser.add_argument("--message", type=pathlib.Path, help="file with the signed message")
    parser.add_argument(
        "--proof", type=pathlib.Path, help="write a c2sp.org/tlog-proof@v1 here, and the entry next to it, for sharing"
    )
    try:
        prove(parser.parse_args())
    except Unproven as unproven:
        print(f"error: {unproven}", file=sys.stderr)
        return unproven.code
    except OSError as error:
        print(f"error: {error}", file=sys.stderr)
        return 2
    return 0


if __name__ == "__main__":
    sys.exit(main())
