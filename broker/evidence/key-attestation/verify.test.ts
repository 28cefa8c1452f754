import { createPublicKey, ECDH, generateKeyPairSync, hash, type KeyObject, sign } from 'node:crypto';
import { gunzipSync, gzipSync } from 'node:zlib';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import {
  CA,
  type CertificateOptions,
  certify,
  extension,
  type Format,
  lunaRole,
  type MarvellObject,
  marvellAttestation,
  marvellObjects,
  type Party,
  party,
  pem,
  pemFile,
  pkcs7,
  TEST_SERIAL,
  testVendor,
  yubihsmDevice,
  yubihsmKey,
} from '../../../test/fakes/key-attestation.ts';
import { runsOf } from '../../../test/fakes/runner/property-runs.ts';
import { CliError } from '../../common/errors/cli-error.ts';
import { encodeDer } from '../../common/text/der.ts';
import { pastedDer } from '../../common/text/pem.ts';
import { type EvidenceFile, MAX_EVIDENCE_BYTES } from './attestation.ts';
import { MalformedError } from './der-values.ts';
import { readPrivateKey } from './marvell-attributes.ts';
import { verifyAttestations } from './verify.ts';

const NOW = new Date('2027-01-01T00:00:00Z');
const FORMATS: Format[] = ['luna', 'yubihsm', 'marvell'];
const BY_ATTESTED_KEY = 'cannot vouch for another key';

const vendors = {
  luna: await testVendor('luna'),
  yubihsm: await testVendor('yubihsm'),
  marvell: await testVendor('marvell'),
};
const key = await party('Key');
const rsaKey = await party('RSA key', 'rsa');
const rsaSigner = await party('RSA signer', 'rsa');
const [first, second, third, fourth, owner] = await Promise.all([
  party(''),
  party(''),
  party(''),
  party(''),
  party(''),
]);

const named = (one: Party, name: string): Party => ({ ...one, name });
const spki = (publicKey: KeyObject) => publicKey.export({ type: 'spki', format: 'der' });
const pemOf = ({ publicKey }: Party) => pem(spki(publicKey), 'PUBLIC KEY');
const file = (name: string, bytes: Uint8Array | string): EvidenceFile => ({
  name,
  bytes: Buffer.from(bytes),
});
const rootOf = (format: Format) => file(`${format}-root.pem`, vendors[format].root);
const selfSigned = (root: Party, extensions = [CA]) =>
  pemFile('root.pem', certify(root, root, { extensions }));
const verify = (files: readonly EvidenceFile[], roots = FORMATS.map(rootOf)) =>
  verifyAttestations(files, roots, NOW);
const refusal = (exitCode: number, text: string) =>
  expect.objectContaining({ exitCode, message: expect.stringContaining(text) });

describe.for(FORMATS)('%s', (format) => {
  const vendor = vendors[format];

  it.for([key, rsaKey])('attests $name', async (subject) => {
    const statement = await vendor.attest(pemOf(subject), { serial: 200 });
    expect(verify([...vendor.chain, statement, { ...statement, name: 'copy' }])).toMatchObject([
      {
        format,
        file: statement.name,
        publicKeySha256: hash('sha256', spki(subject.publicKey)),
        deviceSerial: '200',
        isGenerated: true,
        isExportable: format === 'luna' ? undefined : false,
        outOfDate: undefined,
      },
    ]);
  });

  it('reports a chain that is out of date', async () => {
    const files = [await vendor.attest(pemOf(key), { notAfter: new Date('2026-02-03') }), ...vendor.chain];
    expect(verify(files)).toMatchObject([{ outOfDate: 'its chain expired on 2026-02-03' }]);
    expect(verifyAttestations(files, [rootOf(format)], new Date('2019-01-01'))).toMatchObject([
      { outOfDate: 'its chain is not valid until 2020-01-01' },
    ]);
  });

  it.for([key, rsaKey])('refuses a chain that an attested key has extended to $name', async (subject) => {
    const files = [...(await vendor.extend(pemOf(subject))), ...vendor.chain];
    expect(() => verify(files)).toThrow(refusal(4, BY_ATTESTED_KEY));
  });

  it("takes no root from the evidence, and no other vendor's root", async () => {
    const files = [await vendor.attest(pemOf(key)), ...vendor.chain, rootOf(format)];
    const others = FORMATS.filter((other) => other !== format).map(rootOf);
    expect(() => verify(files, others)).toThrow(refusal(2, 'needs the root'));
  });

  it('accepts a root that was reissued with another string type in its name', async () => {
    const files = [await vendor.attest(pemOf(key)), ...vendor.chain, rootOf(format)];
    const reissued = pastedDer(vendor.root, 'CERTIFICATE').map((der) =>
      Buffer.from(der.toString('hex').replaceAll('06035504030c', '060355040313'), 'hex'),
    );
    const evidence = format === 'luna' ? files.slice(0, 1) : files;
    expect(verify(evidence, [pemFile('root.pem', ...reissued)])).toMatchObject([{ format }]);
  });

  it('refuses a root with the right name and another key', async () => {
    const files = [await vendor.attest(pemOf(key)), ...vendor.chain];
    const impostor = file('root.pem', (await testVendor(format)).root);
    expect(() => verify(files, [impostor])).toThrow(refusal(4, 'is wrong'));
  });

  it('gives the true result or a CliError for damaged files', async () => {
    const statement = await vendor.attest(pemOf(key));
    const binary = ({ bytes }: EvidenceFile): Buffer => {
      const certificates = pastedDer(Buffer.from(bytes).toString(), 'CERTIFICATE');
      if (certificates.length > 0) return Buffer.concat(certificates);
      return bytes[0] === 0x1f ? gunzipSync(bytes) : Buffer.from(bytes);
    };
    const files = [statement, ...vendor.chain].map((one) => file(one.name, binary(one)));
    const roots = [rootOf(format)];
    const truth = verify(files, roots);
    const property = fc.property(fc.nat(files.length - 1), EDITS, (target, edits) => {
      const damaged = files.map((one, i) => (i === target ? file(one.name, edited(one.bytes, edits)) : one));
      let results: unknown;
      try {
        results = verify(damaged, roots);
      } catch (error) {
        expect(error).toBeInstanceOf(CliError);
        return;
      }
      expect(results).toEqual(truth);
    });
    await fc.assert(property, { numRuns: runsOf(2000) });
  }, 120_000);
});

const EDITS = fc.array(
  fc.record({
    at: fc.noBias(fc.nat()),
    removed: fc.nat(3),
    added: fc.uint8Array({ maxLength: 3 }),
    isInPlace: fc.boolean(),
  }),
  { minLength: 1, maxLength: 3 },
);

function edited(
  original: Uint8Array,
  edits: readonly { at: number; removed: number; added: Uint8Array; isInPlace: boolean }[],
): Buffer {
  return edits.reduce((bytes, { at, removed, added, isInPlace }) => {
    const start = at % bytes.length;
    const end = start + (isInPlace ? added.length : removed);
    return Buffer.concat([bytes.subarray(0, start), added, bytes.subarray(end)]);
  }, Buffer.from(original));
}

it.for(['yubihsm', 'marvell'] as const)('reports an imported and an exportable key on %s', async (format) => {
  const vendor = vendors[format];
  const imported = await vendor.attest(pemOf(key), { isGenerated: false });
  const exportable = await vendor.attest(pemOf(rsaKey), { isExportable: true });
  expect(verify([imported, exportable, ...vendor.chain])).toMatchObject([
    { isGenerated: false, isExportable: false },
    { isGenerated: true, isExportable: true },
  ]);
});

describe("a Luna's roles", () => {
  const root = named(first, 'Root');
  const device = named(second, 'Device');
  const leaf = certify(key, device, { extensions: [lunaRole(13)] });
  const deviceAs = (...usages: number[]) => certify(device, root, { extensions: [lunaRole(...usages), CA] });
  const run = (certificates: Buffer[], rootExtensions = [lunaRole(14)]) =>
    verify([file('pkc', pkcs7(...certificates))], [selfSigned(root, rootExtensions)]);

  it('accepts the certificates in any order', () => {
    expect(run([deviceAs(15), leaf])).toMatchObject([{ device: 'Thales Luna', deviceSerial: undefined }]);
  });

  it.for([[12], [14], [15, 13]])('refuses the usage %i in the place of the hardware origin', (usages) => {
    expect(() => run([leaf, deviceAs(...usages)])).toThrow(refusal(4, 'in the place of'));
  });

  it('refuses a root without the role', () => {
    expect(() => run([leaf, deviceAs(15)], [CA])).toThrow(refusal(4, 'in the place of the Luna ECC root'));
  });

  it('accepts another issue of the root in the PKC, and nothing else', () => {
    expect(run([leaf, deviceAs(15), certify(root, root)])).toHaveLength(1);
    for (const extra of [certify(owner, root), certify(root, owner)])
      expect(() => run([leaf, deviceAs(15), extra])).toThrow(refusal(4, 'no part of its chain'));
  });

  it('accepts a PKC whose copy of the root has a SHA-1 signature, under any issue of the root', () => {
    const rsaRoot = named(rsaSigner, 'Root');
    const asRoot = { extensions: [lunaRole(14)] };
    const firstIssue = certify(rsaRoot, rsaRoot, { ...asRoot, digest: 'sha1' });
    const pkc = file(
      'pkc',
      pkcs7(leaf, certify(device, rsaRoot, { extensions: [lunaRole(15)] }), firstIssue),
    );
    for (const issue of [firstIssue, certify(rsaRoot, rsaRoot, asRoot)])
      expect(verify([pkc], [pemFile('root.pem', issue)])).toHaveLength(1);
  });

  it('checks the roles of certificates outside PKCS#7, in one file or several', () => {
    const runLoose = (...files: EvidenceFile[]) => verify(files, [selfSigned(root, [lunaRole(14)])]);
    const other = certify(owner, device, { extensions: [lunaRole(13)] });
    expect(runLoose(pemFile('both.pem', leaf, deviceAs(15), other, deviceAs(15)))).toHaveLength(2);
    expect(runLoose(pemFile('leaf.pem', leaf), pemFile('device.pem', deviceAs(15)))).toHaveLength(1);
    expect(() => runLoose(pemFile('all.pem', leaf, deviceAs(12)))).toThrow(refusal(4, 'in the place of'));
    const extended = certify(fourth, key, { extensions: [lunaRole(13)] });
    expect(() => runLoose(pemFile('all.pem', extended, leaf, deviceAs(15)))).toThrow(
      refusal(4, BY_ATTESTED_KEY),
    );
  });

  it('names the format that has the whole chain', () => {
    expect(() => run([leaf])).toThrow(
      expect.objectContaining({ exitCode: 2, advice: expect.stringContaining('Chrysalis-ITS') }),
    );
  });

  it("does not take a device's own certificate for a statement", () => {
    expect(() => run([deviceAs(15)])).toThrow(refusal(2, 'unknown format'));
  });
});

describe("a YubiHSM's roles", () => {
  const root = named(first, 'Yubico YubiHSM Root CA');
  const intermediate = named(second, 'Yubico YubiHSM 1 Sub-CA');
  const device = named(third, 'YubiHSM Attestation (1)');
  const asDevice = { extensions: [...yubihsmDevice(), CA] };
  const asCa = { extensions: [CA] };
  const chain = [certify(device, intermediate, asDevice), certify(intermediate, root, asCa)];
  const statement = (signer = device, options: CertificateOptions = {}, subject = key) =>
    certify(subject, signer, { extensions: [...yubihsmDevice(), ...yubihsmKey()], ...options });
  const run = (...certificates: Buffer[]) =>
    verify([pemFile('all.pem', ...certificates)], [selfSigned(root)]);

  it.for([0x00, 0x02, 0x03, 0x11, 0x12])('does not count the origin %i as generated', (origin) => {
    const extensions = [...yubihsmDevice(), ...yubihsmKey(origin)];
    expect(run(statement(device, { extensions }), ...chain)).toMatchObject([{ isGenerated: false }]);
  });

  it('names a missing device certificate or intermediate', () => {
    expect(() => run(statement(), chain[1]!)).toThrow(refusal(2, "lacks the YubiHSM's device certificate"));
    expect(() => run(statement(), chain[0]!)).toThrow(refusal(2, "lacks Yubico's YubiHSM intermediate"));
  });

  it("refuses the owner's attestation key, whatever its template says", () => {
    const genuine = statement(device, {}, named(owner, 'Attested'));
    const template = named(owner, 'YubiHSM Attestation (2)');
    const forged = statement(template);
    const templates = [
      [],
      [certify(template, template, asDevice)],
      [certify(template, named(fourth, 'CA'), asDevice)],
    ];
    for (const extra of templates)
      expect(() => run(forged, genuine, ...extra, ...chain)).toThrow(refusal(4, BY_ATTESTED_KEY));
    expect(() => run(statement(named(owner, device.name)), ...chain)).toThrow(refusal(4, 'is wrong'));
  });

  it('refuses a device certificate that a device signed', () => {
    const template = named(owner, 'YubiHSM Attestation (2)');
    expect(() => run(statement(template), certify(template, device, asDevice), ...chain)).toThrow(
      refusal(4, "in the place of Yubico's YubiHSM intermediate"),
    );
  });

  it('refuses a statement that skips the device', () => {
    expect(() => run(statement(intermediate), ...chain)).toThrow(
      refusal(4, "in the place of the YubiHSM's device"),
    );
  });

  it('refuses an intermediate that is not a CA', () => {
    expect(() => run(statement(), chain[0]!, certify(intermediate, root))).toThrow(
      refusal(4, 'in the place of'),
    );
  });

  it("refuses a key that another vendor's device attested", async () => {
    const pkc = await vendors.luna.attest(pemOf(owner));
    const files = [pemFile('forged.pem', statement(named(owner, 'Any'))), pkc];
    expect(() => verify(files)).toThrow(refusal(4, BY_ATTESTED_KEY));
  });

  it("is not anchored by another vendor's root", () => {
    const other = named(first, 'localca.liquidsecurity.cavium.com');
    const files = [pemFile('all.pem', statement(), chain[0]!, certify(intermediate, other, asCa))];
    expect(() => verify(files, [selfSigned(other)])).toThrow(
      refusal(4, "in the place of Yubico's YubiHSM root"),
    );
  });

  it("accepts only the YubiHSM branch under Yubico's shared root", () => {
    const shared = named(first, 'Yubico Attestation Root 1');
    const upper = named(fourth, 'Yubico Attestation Intermediate B 1');
    const under = (name: string) => {
      const branch = named(second, name);
      const above = [
        certify(device, branch, asDevice),
        certify(branch, upper, asCa),
        certify(upper, shared, asCa),
      ];
      return verify([pemFile('all.pem', statement(), ...above)], [selfSigned(shared)]);
    };
    expect(under('YubiHSM Attestation B2 1')).toHaveLength(1);
    expect(() => under('Yubico PIV Attestation B2 1')).toThrow(refusal(4, 'in the place of'));
  });

  it("refuses another serial number than the device's", () => {
    const extensions = [...yubihsmDevice('5'), ...yubihsmKey()];
    expect(() => run(statement(device, { extensions }), ...chain)).toThrow(
      refusal(4, 'another serial number'),
    );
  });

  it.for<[string, Buffer[]]>([
    ['an extension twice', [...yubihsmKey(0x02), ...yubihsmKey(0x01)]],
    ['extensions is missing', yubihsmKey().slice(0, 1)],
    [
      'unknown size',
      [extension('1.3.6.1.4.1.41482.4.3', encodeDer(0x03, Buffer.of(0, 1, 1))), yubihsmKey()[1]!],
    ],
    ['unknown critical extension', [...yubihsmKey(), extension('1.2.3', Buffer.of(5, 0), true)]],
  ])('refuses a signed statement with the fault "%s"', ([fault, extensions]) => {
    const faulty = statement(device, { extensions: [...yubihsmDevice(), ...extensions] });
    expect(() => run(faulty, ...chain)).toThrow(refusal(2, fault));
  });

  it('refuses SHA-1 and a short RSA key', () => {
    const short = { name: device.name, ...generateKeyPairSync('rsa', { modulusLength: 1024 }) };
    const long = named(rsaSigner, device.name);
    const signedBy = (signer: Party, digest: 'sha1' | 'sha256') =>
      run(statement(signer, { digest }), certify(signer, intermediate, asDevice), chain[1]!);
    expect(signedBy(long, 'sha256')).toHaveLength(1);
    expect(() => signedBy(long, 'sha1')).toThrow(refusal(2, 'is not supported'));
    expect(() => signedBy(short, 'sha256')).toThrow(refusal(4, 'is wrong'));
  });

  describe("the key's encoding", () => {
    const algorithm = spki(key.publicKey).subarray(2, 20);
    const withPoint = (point: Uint8Array) => encodeDer(0x30, algorithm, encodeDer(0x03, Buffer.of(0), point));

    it('does not change its digest', () => {
      const point = ECDH.convertKey(
        spki(key.publicKey).subarray(-97),
        'secp384r1',
        undefined,
        undefined,
        'compressed',
      );
      const compressed = withPoint(point as Buffer);
      expect(createPublicKey({ key: compressed, format: 'der', type: 'spki' }).equals(key.publicKey)).toBe(
        true,
      );
      expect(run(statement(device, { spki: compressed }), ...chain)).toMatchObject([
        { publicKeySha256: hash('sha256', spki(key.publicKey)) },
      ]);
    });

    it('must not be the point at infinity', () => {
      expect(() => run(statement(device, { spki: withPoint(Buffer.of(0)) }), ...chain)).toThrow(
        refusal(2, 'infinity'),
      );
    });
  });

  it("refuses a certificate that embeds another's PEM", () => {
    const embedded = extension('1.2.3', Buffer.from(`\n${pem(statement(device, {}, rsaKey))}`));
    const extensions = [...yubihsmDevice(), ...yubihsmKey(), embedded];
    expect(() => run(statement(device, { extensions }), ...chain)).toThrow(refusal(2, 'invalid encoding'));
  });

  it('escapes hostile names in messages', () => {
    const hostile = file('a\u001b[2J\n.der', statement(named(device, 'b\u202e\u009b\nc')));
    expect(() => verify([hostile])).toThrow(
      expect.objectContaining({ message: expect.stringMatching(/^[ -~]+$/) }),
    );
  });

  it('stops on a pool with very many paths', () => {
    const copies = (make: () => Buffer) => Array.from({ length: 110 }, make);
    const ca = named(rsaSigner, intermediate.name);
    let day = 0;
    const notAfter = () => new Date(Date.UTC(2030, 0, ++day));
    const devices = copies(() => certify(device, ca, { ...asDevice, notAfter: notAfter() }));
    const intermediates = copies(() => certify(ca, root, { ...asCa, notAfter: notAfter() }));
    const files = [pemFile('pool.pem', statement(), ...devices, ...intermediates)];
    expect(() => verify(files, [])).toThrow(refusal(2, 'limit of 10000 signature checks'));
  }, 60_000);
});

describe("a Marvell card's roles and objects", () => {
  const root = named(first, 'cavium-liquidsecurity-ls2');
  const card = named(second, `HSM:${TEST_SERIAL}, for FIPS mode`);
  const partition = named(rsaSigner, `HSM:${TEST_SERIAL}:PARTN:3, for FIPS mode`);
  const chain = [certify(partition, card), certify(card, root)];
  const [publicObject, privateObject] = marvellObjects(key.publicKey);
  const genuine = marvellAttestation([publicObject, privateObject], partition);
  const run = (bytes: Buffer, certificates = chain, trusted = root) =>
    verify([file('key.dat', bytes), pemFile('chain.pem', ...certificates)], [selfSigned(trusted)]);
  const runObjects = (...objects: MarvellObject[]) => run(marvellAttestation(objects, partition));
  const withValue = (type: number, ...value: number[]): MarvellObject =>
    privateObject.map((attribute) => (attribute[0] === type ? [type, Buffer.from(value)] : attribute));

  it.for<[string, MarvellObject, object]>([
    ['nothing', privateObject, { isGenerated: true, isExportable: false }],
    ['not local', withValue(0x163, 0), { isGenerated: false, isExportable: false }],
    ['extractable', withValue(0x162, 1), { isExportable: true }],
    ['once extractable', withValue(0x164, 0), { isExportable: true }],
  ])('reads only the private object: %s', ([, object, facts]) => {
    expect(runObjects(publicObject, object)).toMatchObject([facts]);
    expect(runObjects(object)).toMatchObject([facts]);
  });

  it.for<[string, MarvellObject[]]>([
    ['last object is not a private key', [privateObject, publicObject]],
    ['last object is not a private key', [withValue(0, 4)]],
    ['first object is not a public key', [privateObject, privateObject]],
    ['data after the attributes', [publicObject, privateObject, privateObject]],
    ['name different keys', [marvellObjects(rsaKey.publicKey)[0], privateObject]],
    ['0x163 twice', [publicObject, [[0x163, Buffer.of(0)], ...privateObject]]],
    ['0x164 is missing', [publicObject, privateObject.filter(([type]) => type !== 0x164)]],
    ['wrong size', [withValue(0x1003, 1, 2, 3)]],
    ['neither true nor false', [publicObject, withValue(0x162, 2)]],
  ])('refuses signed objects with the fault "%s"', ([fault, objects]) => {
    expect(() => runObjects(...objects)).toThrow(refusal(2, fault));
  });

  it.for<[string, number, number]>([
    ['failed command', 0, 1],
    ['overlap its header', 12, genuine.length - 256 - 8],
    ['does not follow its header', 36, 0x0010_0000],
  ])('refuses a signed header with the fault "%s"', ([fault, at, value]) => {
    const signed = Buffer.from(genuine.subarray(0, -256));
    signed.writeUInt32BE(value, at);
    const bytes = Buffer.concat([signed, sign('sha256', signed, partition.privateKey)]);
    expect(() => run(bytes)).toThrow(refusal(2, fault));
  });

  it('tells a missing chain from a wrong signature', () => {
    expect(() => verify([file('key.dat', genuine)])).toThrow(
      refusal(2, 'lacks the certificate of its partition'),
    );
    expect(() => run(marvellAttestation([privateObject], rsaKey))).toThrow(refusal(4, 'signature is wrong'));
  });

  it("refuses a chain of the manufacturer's shape under the owner's root", () => {
    const google = named(owner, 'Hawksbill Root v1 prod');
    expect(() => run(genuine, [chain[0]!, certify(card, google)], google)).toThrow(
      refusal(2, "lacks Marvell's certificate of the card"),
    );
  });

  it('refuses a card that signs the attestation itself', () => {
    const rsaCard = named(rsaSigner, card.name);
    expect(() => run(genuine, [certify(rsaCard, root)])).toThrow(refusal(4, 'is not a partition'));
  });

  it('refuses a partition in the place of the card', () => {
    const other = named(second, `HSM:${TEST_SERIAL}:PARTN:1, for FIPS mode`);
    expect(() => run(genuine, [certify(partition, other), certify(other, root)])).toThrow(
      refusal(4, 'in the place of'),
    );
  });

  it('refuses a partition of another card', () => {
    const stray = certify(named(partition, 'HSM:9:PARTN:3, for FIPS mode'), card);
    expect(() => run(genuine, [stray, chain[1]!])).toThrow(refusal(4, 'another card'));
  });

  it("refuses an attested key in the place of a partition or a card, with the owner's certificate for it", async () => {
    for (const attested of [partition, card]) {
      const pkc = await vendors.luna.attest(pemOf(attested));
      const files = [file('key.dat', genuine), pemFile('chain.pem', ...chain), pkc];
      expect(() => verify(files, [selfSigned(root), rootOf('luna')])).toThrow(refusal(4, BY_ATTESTED_KEY));
    }
  });

  it('parses any signed bytes to a result or a MalformedError', async () => {
    const property = fc.property(EDITS, (edits) => {
      try {
        expect(readPrivateKey(edited(genuine.subarray(0, -256), edits)).publicKeySha256).toHaveLength(64);
      } catch (error) {
        expect(error).toBeInstanceOf(MalformedError);
      }
    });
    await fc.assert(property, { numRuns: runsOf(20_000) });
  });
});

describe('the search for a chain', () => {
  const issuer = named(second, 'Issuer');
  /** Certificates that differ only in their signatures. */
  const copies = (der: Buffer) =>
    Array.from({ length: 101 }, (_, i) => Buffer.concat([der.subarray(0, -1), Buffer.of(i)]));
  const issuers = pemFile('issuers.pem', ...copies(certify(issuer, owner)));
  const unsupported = (subject: Party) =>
    pemFile('sha1.pem', ...copies(certify(subject, named(rsaSigner, 'Issuer'), { digest: 'sha1' })));
  const LIMIT = refusal(2, 'limit of 10000 rejected certificate chains');
  const partition = named(rsaSigner, 'HSM:1:PARTN:1');
  const statement = file('key.dat', marvellAttestation(marvellObjects(key.publicKey), partition));

  it('counts candidates that are rejected without a signature check', () => {
    expect(() => verify([statement, unsupported(partition), issuers])).toThrow(LIMIT);
  });

  it('counts candidates whose issuer is missing, across statements', () => {
    const root = named(first, 'cavium-liquidsecurity-ls2');
    const card = named(third, 'HSM:1');
    const chain = pemFile('chain.pem', certify(partition, card), certify(card, root));
    const statements = Array.from({ length: 100 }, (_, i) => {
      const object: MarvellObject = [...marvellObjects(key.publicKey)[1], [0x0102, Buffer.of(i)]];
      return file('key.dat', marvellAttestation([object], partition));
    });
    const run = (given: EvidenceFile[]) =>
      verify([...given, chain, unsupported(partition)], [selfSigned(root)]);
    expect(() => run(statements)).toThrow(LIMIT);
    expect(run(Array(100).fill(statement))).toHaveLength(1);
  });
});

describe('files', () => {
  it('may have a byte-order mark, CRLF and text around PEM blocks', async () => {
    const files = [await vendors.yubihsm.attest(pemOf(key)), ...vendors.yubihsm.chain];
    const pasted = ({ name, bytes }: EvidenceFile) =>
      file(name, `\ufeffsubject=x\n${Buffer.from(bytes)}Done\n`.replaceAll('\n', '\r\n'));
    expect(verify(files.map(pasted), [pasted(rootOf('yubihsm'))])).toEqual(verify(files));
  });

  it.for<[string, Uint8Array | string]>([
    ['has an unknown format', ''],
    ['has an unknown format', pemOf(key)],
    ['cannot be read', spki(key.publicKey)],
    ['cannot be read: it has a PEM block without its END line', '-----BEGIN CERTIFICATE-----\nAAAA\n'],
    ['cannot be read: its gzip data is damaged', gzipSync('text').subarray(0, 12)],
    [
      'cannot be read: a certificate is larger',
      certify(key, key, { extensions: [extension('1.2.3', Buffer.alloc(17_000))] }),
    ],
    ['is larger than 256 KiB', Buffer.alloc(MAX_EVIDENCE_BYTES + 1)],
    ['is larger than 256 KiB after decompression', gzipSync(Buffer.alloc(MAX_EVIDENCE_BYTES + 1))],
    ['holds no key attestation', certify(key, key)],
  ])('exit 2 for one that %s', ([problem, bytes]) => {
    expect(() => verify([file('given', bytes)])).toThrow(refusal(2, `\`given\` ${problem}`));
  });

  it('exit 2 for a root file without a certificate', () => {
    expect(() => verify([], [file('root', 'text')])).toThrow(refusal(2, '`root` holds no root certificate'));
  });

  it('are limited in number, as are their certificates', () => {
    const der = certify(rsaKey, key);
    expect(() => verify(Array(513).fill(file('one', der)))).toThrow(refusal(2, 'limit of 512 files'));
    const many = file('many', Buffer.concat(Array(100).fill(der)));
    expect(() => verify(Array(41).fill(many))).toThrow(refusal(2, 'limit of 4096 certificates'));
  }, 60_000);

  it('of arbitrary bytes give a CliError', async () => {
    const start = fc.constantFrom('', '\x30', '\x30\x02', '\x1f\x8b', '\xff\xfe', '-----BEGIN PKCS7-----\n');
    const property = fc.property(start, fc.uint8Array({ maxLength: 400 }), (prefix, rest) => {
      const given = file('given', Buffer.concat([Buffer.from(prefix, 'latin1'), rest]));
      expect(() => verify([given], [])).toThrow(CliError);
      expect(() => verify([], [given])).toThrow(CliError);
    });
    await fc.assert(property, { numRuns: runsOf(5000) });
  });
});
