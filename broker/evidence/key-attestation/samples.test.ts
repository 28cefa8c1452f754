import { createPublicKey, hash, X509Certificate } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { describe, expect, it } from 'vitest';
import { googleJson, pem } from '../../../test/fakes/key-attestation.ts';
import { IS_FULL } from '../../../test/fakes/runner/property-runs.ts';
import { randomFrom, SEED } from '../../../test/fakes/runner/seed.ts';
import { CliError } from '../../common/errors/cli-error.ts';
import { pastedDer } from '../../common/text/pem.ts';
import type { EvidenceFile } from './attestation.ts';
import { inside, soleValue, TAG } from './der-values.ts';
import { readPrivateKey, SIGNATURE_BYTES } from './marvell-attributes.ts';
import { verifyAttestations } from './verify.ts';

const VECTORS = join(import.meta.dirname, '../../../../shared/vectors/key-attestation');
const NOW = new Date('2027-01-01T00:00:00Z');

const read = (name: string) => ({ name, bytes: readFileSync(join(VECTORS, name)) });
const verify = (files: readonly string[], roots: readonly string[], now = NOW) =>
  verifyAttestations(files.map(read), roots.map(read), now);
const refusal = (exitCode: number, text: string) =>
  expect.objectContaining({ exitCode, message: expect.stringContaining(text) });
const certificatesIn = (name: string) => pastedDer(read(name).bytes.toString(), 'CERTIFICATE');

function requestKey(name: string): Buffer {
  const [der] = pastedDer(read(name).bytes.toString(), 'CERTIFICATE REQUEST', 'NEW CERTIFICATE REQUEST');
  return inside(inside(soleValue(der!, TAG.sequence))[0])[2]!.whole;
}

/** The Marvell sample has no request, so its key is rebuilt from the point in its attribute 0x0120. */
function marvellKey(): Buffer {
  const bytes = gunzipSync(read('marvell/ec.dat.gz').bytes);
  const at = bytes.indexOf(Buffer.from('000001200000004104', 'hex')) + 9;
  const [x, y] = [at, at + 32].map((start) => bytes.toString('base64url', start, start + 32));
  const key = createPublicKey({ format: 'jwk', key: { kty: 'EC', crv: 'P-256', x: x!, y: y! } });
  return key.export({ type: 'spki', format: 'der' });
}

const LUNA = {
  format: 'luna',
  device: 'Thales Luna, serial 521174',
  deviceSerial: '521174',
  isExportable: undefined,
};
const SAMPLES = [
  {
    title: 'Luna RSA',
    files: ['luna/rsa-pkc.p7b'],
    root: 'luna/luna-rsa-root-certificate.pem',
    key: () => requestKey('luna/rsa-test.csr'),
    facts: LUNA,
  },
  {
    title: 'Luna EC',
    files: ['luna/ecc-pkc.p7b'],
    root: 'luna/luna-ecc-root-certificate.pem',
    key: () => requestKey('luna/ecc-test.csr'),
    facts: LUNA,
  },
  {
    title: 'YubiHSM',
    files: ['yubihsm/key.pem', 'yubihsm/device.pem', 'yubihsm/intermediate.pem'],
    root: 'yubihsm/root.pem',
    key: () => requestKey('yubihsm/key.csr'),
    facts: {
      format: 'yubihsm',
      device: 'YubiHSM 2, serial 20783176, firmware 2.2.0',
      deviceSerial: '20783176',
      isExportable: false,
    },
  },
  {
    title: 'Marvell',
    files: ['marvell/ec.dat.gz', 'marvell/chains.pem'],
    root: 'marvell/marvell-root-2024.pem',
    key: marvellKey,
    facts: {
      format: 'marvell',
      device: 'Marvell LiquidSecurity, serial 5.3G1953-ICM001225, partition 1',
      deviceSerial: '5.3G1953-ICM001225',
      isExportable: false,
    },
  },
];
const MARVELL = ['marvell/ec.dat.gz', 'marvell/chains.pem'];
const ROOTS = [...SAMPLES.map(({ root }) => root), 'marvell/google-root.pem', 'marvell/marvell-ls2-root.pem'];

/** Splits a file into binary parts. Google's certificates are left out, because nothing relies on them. */
function binaryParts(name: string): { name: string; bytes: Buffer }[] {
  if (name.endsWith('.gz')) return [{ name, bytes: gunzipSync(read(name).bytes) }];
  if (name.endsWith('.p7b')) return [read(name)];
  return certificatesIn(name)
    .slice(0, 2)
    .map((bytes) => ({ name, bytes }));
}

/** Whether a signature covers the byte. A Marvell attestation is signed whole. */
function signedTest({ name, bytes }: { name: string; bytes: Buffer }): (at: number) => boolean {
  if (name.endsWith('.gz')) return () => true;
  const outer = soleValue(bytes, TAG.sequence);
  const certificates = name.endsWith('.p7b')
    ? inside(inside(inside(inside(outer)[1], TAG.context0)[0])[3], TAG.context0)
    : [outer];
  const signed = certificates.map((certificate) => inside(certificate)[0]!.whole);
  return (at) =>
    signed.some(({ byteOffset, length }) => {
      const start = byteOffset - bytes.byteOffset;
      return at >= start && at < start + length;
    });
}

describe.skipIf(!existsSync(VECTORS))('real attestations in ../shared/vectors', () => {
  describe.for(SAMPLES)('$title', ({ files, root, key, facts }) => {
    it('verifies, and names the key and the device', () => {
      const { raw } = new X509Certificate(read(root).bytes);
      expect(verify(files, [root])).toEqual([
        {
          ...facts,
          file: files[0],
          publicKeySha256: hash('sha256', key()),
          root: { subject: expect.stringContaining('CN='), sha256: hash('sha256', raw) },
          isGenerated: true,
          outOfDate: undefined,
        },
      ]);
    });

    it('fails with every root but its own, even if that is among the evidence', () => {
      const others = ROOTS.filter((other) => other !== root);
      expect(() => verify([...files, root], others)).toThrow(refusal(2, 'needs the root'));
    });

    it('fails after a change to a signed byte, and no other change alters the result', {
      timeout: 300_000,
    }, () => {
      const parts = files.flatMap(binaryParts);
      const roots = [read(root)];
      const truth = verifyAttestations(parts, roots, NOW);
      const random = randomFrom(SEED);
      let refused = 0;
      for (const part of parts) {
        const isSigned = signedTest(part);
        for (let at = 0; at < part.bytes.length; at += IS_FULL ? 1 : 1 + Math.floor(random() * 40)) {
          const bytes = Buffer.from(part.bytes);
          bytes[at]! ^= 1 << Math.floor(random() * 8);
          const changed = parts.map((other) => (other === part ? { ...part, bytes } : other));
          const outcome = outcomeOf(changed, roots);
          if (outcome instanceof CliError) refused++;
          else expect([isSigned(at), outcome], `${part.name}, byte ${at}`).toEqual([false, truth]);
        }
      }
      expect(refused).toBeGreaterThan(50);
    });
  });

  it('verifies all vendors at once, in any order, and each statement once', () => {
    const files = SAMPLES.flatMap((sample) => sample.files);
    const results = verify([...files.toReversed(), ...files], ROOTS);
    expect(results).toEqual(SAMPLES.flatMap((sample) => verify(sample.files, [sample.root])).toReversed());
  });

  it("verifies a Luna's RSA key under the root's SHA-384 issue", () => {
    const reissued = 'luna/luna-rsa-root-reissued.pem';
    const [original] = verify(['luna/rsa-pkc.p7b'], ROOTS);
    const sha256 = hash('sha256', certificatesIn(reissued)[0]!);
    expect(sha256).not.toBe(original!.root.sha256);
    expect(verify(['luna/rsa-pkc.p7b'], [reissued])).toEqual([
      { ...original, root: { ...original!.root, sha256 } },
    ]);
  });

  it("verifies a P-256 key on a YubiHSM's firmware 2.4", () => {
    const files = [
      'yubihsm/yubihsm-2.4-key.pem',
      'yubihsm/yubihsm-2.4-device.pem',
      'yubihsm/intermediate.pem',
    ];
    const { publicKey } = new X509Certificate(read(files[0]!).bytes);
    expect(verify(files, ROOTS)).toMatchObject([
      {
        device: 'YubiHSM 2, serial 31650425, firmware 2.4.0',
        publicKeySha256: hash('sha256', publicKey.export({ type: 'spki', format: 'der' })),
        isGenerated: true,
        isExportable: false,
      },
    ]);
  });

  it("reads Marvell's imported RSA key as not generated, and refuses it under another card's chain", () => {
    const name = 'marvell/marvell-rsa-imported.dat.gz';
    const signed = gunzipSync(read(name).bytes).subarray(0, -SIGNATURE_BYTES);
    expect(readPrivateKey(signed)).toMatchObject({ isGenerated: false });
    expect(() => verify([name], ROOTS)).toThrow(refusal(2, 'lacks the certificate of its partition'));
    expect(() => verify([name, 'marvell/chains.pem'], ROOTS)).toThrow(refusal(4, 'was not given'));
  });

  it("reads the Marvell sample inside Google's JSON", () => {
    const attestation = googleJson(read('marvell/ec.dat.gz'), [read('marvell/chains.pem')]);
    const json = { name: 'marvell/ec.dat.gz', bytes: Buffer.from(JSON.stringify({ attestation })) };
    expect(verifyAttestations([json], ROOTS.map(read), NOW)).toEqual(verify(MARVELL, ROOTS));
  });

  it('reads a PKC as PEM', () => {
    const { name, bytes } = read('luna/ecc-pkc.p7b');
    const text = { name, bytes: Buffer.from(pem(bytes, 'PKCS7')) };
    expect(verifyAttestations([text], ROOTS.map(read), NOW)).toEqual(verify([name], ROOTS));
  });

  it("reports Marvell's expired root with its date, and prefers the renewed one", () => {
    const roots = ['marvell/marvell-root-2015.pem', 'marvell/marvell-root-2024.pem'];
    expect(verify(MARVELL, roots.slice(0, 1))).toMatchObject([
      { outOfDate: 'its chain expired on 2025-11-16' },
    ]);
    expect(verify(MARVELL, roots)).toEqual(verify(MARVELL, roots.slice(1)));
    expect(verify(MARVELL, roots.toReversed())).toEqual(verify(MARVELL, roots.slice(1)));
  });

  it("does not depend on the dates of Google's chain", () => {
    expect(verify(MARVELL, ROOTS, new Date('2030-03-01'))).toMatchObject([{ outOfDate: undefined }]);
  });

  it("accepts Google's chain in a file of its own, but never alone", () => {
    const certificates = certificatesIn('marvell/chains.pem').map((bytes, i) => ({
      name: `${i}.der`,
      bytes,
    }));
    const run = (chain: readonly EvidenceFile[]) =>
      verifyAttestations([read('marvell/ec.dat.gz'), ...chain], ROOTS.map(read), NOW);
    expect(run(certificates)).toHaveLength(1);
    expect(() => run(certificates.slice(2))).toThrow(refusal(2, "lacks Marvell's certificate of the card"));
  });
});

function outcomeOf(files: readonly EvidenceFile[], roots: readonly EvidenceFile[]): unknown {
  try {
    return verifyAttestations(files, roots, NOW);
  } catch (error) {
    return error;
  }
}
