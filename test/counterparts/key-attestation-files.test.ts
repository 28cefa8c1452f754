/** Key attestations verify after real programs have packed or converted them. */

import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { verifyAttestations } from '../../broker/evidence/key-attestation/verify.ts';
import { party, testVendor } from '../fakes/key-attestation.ts';
import { must } from './support.ts';

const NOW = new Date('2027-01-01T00:00:00Z');
const cwd = mkdtempSync(join(tmpdir(), 'lastmile-evidence-'));
afterAll(() => rmSync(cwd, { recursive: true }));

const publicPem = async (type) =>
  (await party('Key', type)).publicKey.export({ type: 'spki', format: 'pem' }).toString();
const read = (name) => ({ name, bytes: readFileSync(join(cwd, name)) });
const verify = (vendor, ...files) =>
  verifyAttestations(files, [{ name: 'root.pem', bytes: Buffer.from(vendor.root) }], NOW);

const marvell = await testVendor('marvell');
const attestation = await marvell.attest(await publicPem('ec'));
mkdirSync(join(cwd, 'bundle/chains'), { recursive: true });
writeFileSync(join(cwd, 'bundle/attestation.dat'), attestation.bytes);
writeFileSync(join(cwd, 'bundle/chains/chains.pem'), marvell.chain[0]!.bytes);
writeFileSync(join(cwd, 'bundle/notes.txt'), 'Exported for the audit.\n');

const python = (method, zip64 = 'False', setUp = '') => [
  '-c',
  `import zipfile
${setUp}
with zipfile.ZipFile('out.zip', 'w', zipfile.${method}) as archive:
    for name in ['bundle/attestation.dat', 'bundle/chains/chains.pem']:
        with archive.open(name, 'w', force_zip64=${zip64}) as member:
            member.write(open(name, 'rb').read())`,
];

it.for<[string, string, string[]]>([
  ['folders', 'python3', ['-m', 'zipfile', '--create', 'out.zip', 'bundle']],
  ['stored files', 'python3', python('ZIP_STORED')],
  ['ZIP64 headers', 'python3', python('ZIP_DEFLATED', 'True')],
  ['a ZIP64 directory', 'python3', python('ZIP_DEFLATED', 'True', 'zipfile.ZIP64_LIMIT = 0')],
  ['data descriptors', 'jar', ['--create', '--file', 'out.zip', 'bundle']],
])('reads a ZIP archive with %s from %s', { timeout: 60_000 }, async ([, program, args]) => {
  await must(program, args, { cwd });
  const [truth] = verify(marvell, attestation, ...marvell.chain);
  expect(verify(marvell, read('out.zip'))).toEqual([{ ...truth, file: 'out.zip/bundle/attestation.dat' }]);
});

it('names a compression method that it cannot unpack', async () => {
  await must('python3', python('ZIP_BZIP2'), { cwd });
  expect(() => verify(marvell, read('out.zip'))).toThrow('a method other than deflate');
});

it.for(['rsa', 'ec'])(
  'reads what `openssl pkcs7 -print_certs` prints of a PKC for an %s key',
  async (type) => {
    const luna = await testVendor('luna');
    writeFileSync(join(cwd, 'key.p7b'), (await luna.attest(await publicPem(type))).bytes);
    const [truth] = verify(luna, read('key.p7b'));
    for (const options of [[], ['-text']]) {
      const print = ['pkcs7', '-inform', 'DER', '-in', 'key.p7b', '-print_certs', '-out', 'key.pem'];
      await must('openssl', [...print, ...options], { cwd });
      expect(verify(luna, read('key.pem'))).toEqual([{ ...truth, file: 'key.pem' }]);
    }
  },
);
