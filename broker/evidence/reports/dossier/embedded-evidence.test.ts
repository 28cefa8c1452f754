import { gunzipSync, gzipSync } from 'node:zlib';
import { expect, it } from 'vitest';
import { certify, party, pem, pkcs7, testVendor } from '../../../../test/fakes/key-attestation.ts';
import { zip } from '../../../../test/fakes/releases/signed-files.ts';
import { encodeDer } from '../../../common/text/der.ts';
import { inside, soleValue, TAG } from '../../key-attestation/der-values.ts';
import { readEvidence, readRoots } from '../../key-attestation/evidence-files.ts';
import { verifyAttestations, verifyContents, withoutOtherKeys } from '../../key-attestation/verify.ts';
import { embeddedEvidence } from './embedded-evidence.ts';

const NOW = new Date('2027-01-01T00:00:00Z');
const SECRET = Buffer.from('the PIN is 648219');
const owner = await party('Owner');
const publicPem = owner.publicKey.export({ type: 'spki', format: 'pem' });
const vendors = await Promise.all(['luna', 'yubihsm', 'marvell'].map(testVendor));
const [pkc, statement, dat] = await Promise.all(
  vendors.map(async (one) => (await one.attest(publicPem)).bytes),
);
const yubihsm = Buffer.concat([statement, vendors[1].chain[0].bytes]);
const marvellChain = vendors[2].chain[0].bytes;
const roots = vendors.map(({ root }) => ({ name: 'root', bytes: Buffer.from(root) }));
const joined = (...parts) => Buffer.concat(parts.map((part) => Buffer.from(part)));

/** Also checks that the embedded files attest what the given ones do. */
function embed(named) {
  const files = Object.entries(named).map(([name, bytes]) => ({ name, bytes }));
  const { attestations, chains } = verifyContents(readEvidence(files), readRoots(roots), NOW);
  const embedded = embeddedEvidence(files, chains);
  const unnamed = (all) => all.map(({ file: _file, ...rest }) => rest);
  expect(unnamed(verifyAttestations(embedded, roots, NOW))).toEqual(unnamed(attestations));
  return Object.fromEntries(embedded.map(({ name, bytes }) => [name, bytes]));
}

function withGzipName(bytes) {
  const zipped = gzipSync(bytes);
  zipped[3] = 0x08;
  return joined(zipped.subarray(0, 10), SECRET, [0], zipped.subarray(10));
}

function withMoreMembers(der) {
  const [type, content] = inside(soleValue(der, TAG.sequence));
  const [version, digests, data, certificates] = inside(inside(content, TAG.context0)[0]);
  const secret = encodeDer(TAG.octetString, SECRET);
  const signed = encodeDer(TAG.sequence, data.content, encodeDer(TAG.context0, secret));
  const rest = [certificates.whole, encodeDer(0xa1, secret), encodeDer(TAG.set, secret)];
  const signedData = encodeDer(TAG.sequence, version.whole, digests.whole, signed, ...rest);
  return encodeDer(TAG.sequence, type.whole, encodeDer(TAG.context0, signedData), secret);
}

const encrypted = { type: 'pkcs8', format: 'pem', cipher: 'aes-256-cbc', passphrase: 'x' };
const stranger = await party('A client');

it.each([
  ['text', joined(SECRET, '\n')],
  ['a private key', owner.privateKey.export({ type: 'sec1', format: 'pem' })],
  ['an encrypted private key', owner.privateKey.export(encrypted)],
  ['an OpenSSH private key', pem(SECRET, 'OPENSSH PRIVATE KEY')],
  ['a certificate of no chain', pem(certify(stranger, stranger))],
])('leaves out %s around the PEM blocks, also inside gzip', (_, extra) => {
  const bytes = joined(extra, statement, extra, vendors[1].chain[0].bytes, extra);
  expect(embed({ all: bytes })).toEqual({ all: yubihsm });
  expect(embed({ all: gzipSync(bytes) })).toEqual({ all: yubihsm });
  expect(embed({ pkc: joined(extra, pem(pkc, 'PKCS7'), extra) })).toEqual({ pkc });
});

it('leaves out the content, CRLs and signers of a PKCS#7 structure, and what follows it', () => {
  expect(embed({ pkc: joined(withMoreMembers(pkc), '\n\n') })).toEqual({ pkc });
});

it("leaves out gzip's header and trailing bytes", () => {
  const files = { dat: joined(withGzipName(gunzipSync(dat)), [0], SECRET), chain: marvellChain };
  expect(embed(files)).toEqual({ dat: gunzipSync(dat), chain: marvellChain });
});

it('leaves out directories, and keeps two files of one name apart', () => {
  expect(embed({ '/home/alice/a/key': pkc, 'b/key': yubihsm })).toEqual({ key: pkc, 'key (2)': yubihsm });
});

it.each([
  ['PKCS#8', { type: 'pkcs8' }],
  ['SEC 1', { type: 'sec1' }],
  ['encrypted PKCS#8', encrypted],
])('leaves out a DER private key in %s, which the reader reports', (_, options) => {
  const bytes = joined(pkc, owner.privateKey.export({ ...options, format: 'der' }));
  expect(embed({ pkc: bytes })).toEqual({ pkc });
  expect(readEvidence([{ name: 'pkc', bytes }])).toMatchObject([{ hasPrivateKey: true }]);
});

it('refuses other bytes after DER', () => {
  expect(() => embed({ pkc: joined(pkc, SECRET) })).toThrow(expect.objectContaining({ exitCode: 2 }));
});

it('packs the loose certificates of a Luna as PKCS#7, without the root', () => {
  const [chain] = readEvidence([{ name: 'pkc', bytes: pkc }])[0].bundles;
  const ders = chain.map(({ der }) => der);
  const printed = joined(...ders.map((der) => `subject=${SECRET}\n${pem(der)}`));
  expect(embed({ printed })).toEqual({ printed: pkcs7(...ders.slice(0, -1)) });
});

it("skips a Luna's loose certificate beside other evidence, if it has no chain or is for another key", async () => {
  const other = await vendors[0].attest(stranger.publicKey.export({ type: 'spki', format: 'pem' }));
  const [chain] = readEvidence([other])[0].bundles;
  const printed = chain.map(({ der }) => pem(der));
  expect(embed({ all: joined(yubihsm, printed[0]) })).toEqual({ all: yubihsm });

  const verified = (files) => verifyContents(readEvidence(files), readRoots(roots), NOW);
  const files = [{ name: 'all', bytes: joined(yubihsm, ...printed) }];
  const both = verified(files);
  const held = both.attestations.map(({ publicKeySha256 }) => ({ sha256: publicKeySha256 }));
  expect(withoutOtherKeys(both, held).attestations).toHaveLength(2);
  const own = withoutOtherKeys(both, []);
  expect(own.attestations).toMatchObject([{ format: 'yubihsm' }]);
  expect(embeddedEvidence(files, own.chains)).toEqual([{ name: 'all', bytes: yubihsm }]);
  const alone = verified([{ name: 'printed', bytes: joined(...printed) }]);
  expect(withoutOtherKeys(alone, []).attestations).toMatchObject([{ format: 'luna' }]);
});

it("leaves out the other fields of Google's JSON", () => {
  const certChains = { caviumCerts: [`${SECRET}\n${marvellChain}`] };
  const attestation = { format: 'CAVIUM_V2_COMPRESSED', content: dat.toString('base64'), certChains };
  const json = Buffer.from(JSON.stringify({ name: `${SECRET}`, attestation }));
  expect(embed({ json })).toEqual({ json: gunzipSync(dat), 'json (2)': marvellChain });
});

it("leaves out a ZIP's other members, and the names of all", () => {
  const archive = zip({
    [`${SECRET}.dat`]: dat,
    'chain.pem': marvellChain,
    'notes.txt': SECRET,
    'key.der': owner.privateKey.export({ type: 'pkcs8', format: 'der' }),
  });
  expect(readEvidence([{ name: 'zip', bytes: archive }]).at(-1)).toMatchObject({ hasPrivateKey: true });
  expect(embed({ zip: archive })).toEqual({ zip: gunzipSync(dat), 'zip (2)': marvellChain });
});
