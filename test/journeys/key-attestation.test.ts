/**
 * An operator proves to an outside auditor that a YubiHSM generated a key, and follows docs/guides/attest-a-key.md
 * through a rotation. Yubico's real module and yubihsm-shell talk to a mock device, which attests under a test root.
 */

import { createPublicKey, generateKeyPairSync, hash } from 'node:crypto';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { Guide } from '../fakes/commands/guide.ts';
import { CA, certify, party, pem, testVendor } from '../fakes/key-attestation.ts';
import { YubiHsm } from './devices/yubihsm.ts';
import { eventually, Site } from './harness/site.ts';
import { vendorToken } from './harness/tokens.ts';

const KEY = 'payments/jwt';
const CHAIN = ['device.pem', 'intermediate.pem'];
const NEW_DOSSIER = '--require-attestation --out offered.html';

const opened = new AsyncDisposableStack();
let site: Site;
let auditor: Site;
let device: YubiHsm;
let guide: Guide;
/** The SHA-256 of each version's public key, as a verifier of its signatures computes it. */
const digests: string[] = [];

beforeAll(async () => {
  site = opened.adopt(await Site.create(), (created) => created.remove());
  auditor = opened.adopt(await Site.create(), (created) => created.remove());
  device = opened.adopt(new YubiHsm(), (started) => started.stop());
  const root = await party('Yubico YubiHSM Root CA', 'rsa');
  const intermediate = await party('Yubico YubiHSM 1 Sub-CA', 'rsa');
  await device.manufacture(intermediate);
  await device.start();
  site.write('intermediate.pem', pem(certify(intermediate, root, { extensions: [CA] })));
  const notAfter = new Date('2025-11-16T00:00:00Z');
  for (const one of [site, auditor]) {
    one.write('vendor-root.pem', pem(certify(root, root, { extensions: [CA] })));
    one.write('expired-root.pem', pem(certify(root, root, { extensions: [CA], notAfter })));
  }

  await site.init(vendorToken(site, device));
  await site.addWorkload('payments', ['sign']);
  await site.start();
  await eventually(() => site.run(site.printedStep('keys create')));
  await site.as('operator').run(`keys create ${KEY} --purpose sign --algorithm ES256`);
  auditor.write('log.vkey', await site.as('operator').run('audit verifier-key'));
  guide = site.guide('docs/guides/attest-a-key.md');
});
afterAll(() => opened.disposeAsync());

/** The tool would ask for the password on a terminal. */
const shellOptions = () => ({ ...device.placeholders, '--authkey 1': '--authkey 1 --password password' });

const vendorPage = (fill: Record<string, string>) =>
  site.guide('docs/hsm/yubihsm.md', { fill: { ...shellOptions(), ...fill } });

const yubihsmShell = (words: string) =>
  site.run(
    `yubihsm-shell --connector http://${device.placeholders['127.0.0.1:12345']} --password password ${words}`,
  );

async function ckaIdOf(version: number): Promise<string> {
  const { objects } = await site.as('operator').json('inventory');
  return objects.find((one: { key: string; version: number }) => one.key === KEY && one.version === version)
    .ckaId;
}

async function rememberPublicKey(version: number): Promise<string> {
  const publicKey = await site.as('payments').run(`public-key ${KEY} --key-version ${version}`);
  digests.push(hash('sha256', createPublicKey(publicKey).export({ type: 'spki', format: 'der' })));
  return publicKey;
}

function dossier(files: readonly string[], options = NEW_DOSSIER, root = 'vendor-root.pem') {
  const evidence = files.map((file) => `--attestation ${file}`).join(' ');
  return site.as('operator').attempt(`keys dossier ${KEY} ${evidence} --attestation-root ${root} ${options}`);
}

function verify(
  content: string | Buffer,
  options = '--attestation-root vendor-root.pem --require-attestation',
) {
  auditor.write('offered', content);
  return auditor.attempt(`lastmile audit verify --dossier offered --verifier-key @log.vkey ${options}`);
}

/** Returns each version's number, whether it is attested, and its digests. */
function versionsIn(json: string) {
  const { versions } = JSON.parse(json).attestation;
  return versions.map((one: { version: number; isAttested: boolean; keys: { sha256: string }[] }) => [
    one.version,
    one.isAttested,
    ...one.keys.map(({ sha256 }) => sha256),
  ]);
}

it("attests a key with the evidence that Yubico's tool fetches", async () => {
  const ckaId = await ckaIdOf(1);
  await guide.next('1.', { '7c1e': ckaId });
  await vendorPage({ '7c1e': ckaId }).follow('Key attestation');
  await guide.next('3.');

  expect(site.read('dossier.html').toString()).toMatch(/Key attestation.*YubiHSM 2, serial 12345678/s);
  auditor.write('public-key.pem', await rememberPublicKey(1));
  expect(site.read('dossier.html').toString()).toContain(digests[0]);
});

it('does not attest the version that a rotation adds, at the broker or offline', async () => {
  await guide.next('4.');
  auditor.write('rotated-key.pem', await eventually(() => rememberPublicKey(2)));
  site.write('before-rotation.html', site.read('dossier.html'));

  const result = await dossier(['key-1.pem', ...CHAIN]);
  const cause = expect.stringContaining(`not attested: ${KEY}@2 (no evidence was given`);
  expect(result).toMatchObject({ code: 5, err: cause });
  const offline = await verify(
    site.read('offered.html'),
    '--attestation-root vendor-root.pem --require-attestation --json',
  );
  expect(offline).toMatchObject({ code: 5, err: cause });
  expect(versionsIn(offline.out)).toEqual([
    [1, true, digests[0]],
    [2, false, digests[1]],
  ]);
});

it("refuses a chain that an attested key has extended, with the owner's own attestation key", async () => {
  const attest = '--action sign-attestation-certificate';
  await yubihsmShell(
    '--action generate-asymmetric-key --object-id 0xff00 --algorithm ecp256 --capabilities sign-attestation-certificate',
  );
  await yubihsmShell(`${attest} --object-id 0xff00 --attestation-id 0 --out owner.pem`);
  await yubihsmShell(
    '--action put-opaque --object-id 0xff00 --algorithm opaque-x509-certificate --informat PEM --in owner.pem',
  );
  await yubihsmShell(
    `${attest} --object-id 0x${await ckaIdOf(2)} --attestation-id 0xff00 --out extended.pem`,
  );

  expect(await dossier(['key-1.pem', 'extended.pem', 'owner.pem', ...CHAIN])).toMatchObject({
    code: 4,
    err: expect.stringMatching(/extended\.pem.*cannot vouch for another key/),
  });
});

it('refuses the evidence of another key on the same device', async () => {
  expect(await dossier(['key-1.pem', 'owner.pem', ...CHAIN])).toMatchObject({
    code: 2,
    err: expect.stringMatching(/owner\.pem.*no version of payments\/jwt/),
  });
});

it('attests both versions once the new evidence is added, and keeps the doubts that it does not answer', async () => {
  await vendorPage({ '7c1e': await ckaIdOf(2), 'key-1': 'key-2' }).next('Key attestation');
  await guide.next('4.');

  const { code, out } = await dossier([...CHAIN, 'key-2.pem', 'key-1.pem'], '--require-attestation --json');
  expect(code).toBe(0);
  expect(JSON.parse(out)).toMatchObject({
    verdict: 'unproven',
    concerns: [],
    unproven: expect.arrayContaining([expect.stringMatching(/usage count/)]),
    attestation: { isComplete: true },
  });
  site.write('dossier.json', out);
});

it('names an expired root as the cause, at the broker and offline', async () => {
  const cause = expect.stringContaining(`not attested: ${KEY}@1, ${KEY}@2 (its chain expired on 2025-11-16)`);
  const files = ['key-1.pem', 'key-2.pem', ...CHAIN];
  expect(await dossier(files, NEW_DOSSIER, 'expired-root.pem')).toMatchObject({ code: 5, err: cause });
  expect(await dossier(files, '--out offered.html', 'expired-root.pem')).toMatchObject({
    code: 0,
    err: cause,
  });
  expect(
    await verify(site.read('offered.html'), '--attestation-root expired-root.pem --require-attestation'),
  ).toMatchObject({ code: 5, err: cause });
});

it('warns of a private key that `cat *.pem` put among the evidence, and leaves it out', async () => {
  const secret = generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' });
  const files = ['key-1.pem', 'key-2.pem', ...CHAIN].map((name) => site.read(name));
  site.write('all.pem', [secret, ...files].join(''));

  const { code, out, err } = await dossier(['./all.pem'], '--require-attestation --json');
  expect({ code, err }).toEqual({ code: 0, err: expect.stringMatching(/all\.pem.*private key/) });
  const [embedded] = JSON.parse(out).attestationFiles;
  expect(embedded.name).toBe('all.pem');
  expect(Buffer.from(embedded.bytes, 'base64').toString()).toBe(files.join(''));
  expect(await verify(out)).toMatchObject({ code: 0, err: '' });
});

it('lets an auditor check the dossier on another machine, with the broker and the device stopped', async () => {
  await site.stop();
  await device.stop();
  auditor.write('dossier.html', site.read('dossier.html'));
  const page = auditor.guide('docs/guides/attest-a-key.md');

  expect(await page.next('5.')).toMatch(new RegExp(`@1\\s.*${digests[0]}.*@2\\s.*${digests[1]}`, 's'));
  expect(await page.next('5.')).toMatch(/expected public key is attested/);
  expect(guide.without('5.').left()).toEqual([]);
  expect(page.only('5.').left()).toEqual([]);
});

it('fails a dossier for another key than the auditor expects', async () => {
  const options = '--attestation-root vendor-root.pem --expect-key payments/root-ca';
  expect(await verify(site.read('dossier.html'), options)).toMatchObject({
    code: 4,
    err: expect.stringContaining(`about ${KEY}, not payments/root-ca`),
  });
});

it('fails a dossier from before the rotation, which lacks a public key that the auditor sees in use', async () => {
  const expected = '--expect-public-key public-key.pem --expect-public-key rotated-key.pem';
  const options = `--attestation-root vendor-root.pem --require-attestation --expect-key ${KEY} ${expected}`;
  expect(await verify(site.read('before-rotation.html'))).toMatchObject({ code: 0 });
  expect(await verify(site.read('before-rotation.html'), options)).toMatchObject({
    code: 5,
    err: expect.stringMatching(new RegExp(`${digests[1]}.*rotated-key\\.pem`)),
  });
  expect(await verify(site.read('dossier.html'), options)).toMatchObject({ code: 0 });
});

it("refuses the dossier without a root, or under another root with the vendor's name", async () => {
  expect(await verify(site.read('dossier.html'), '')).toMatchObject({
    code: 2,
    err: expect.stringContaining('--attestation-root'),
  });
  auditor.write('other-root.pem', (await testVendor('yubihsm')).root);
  expect(await verify(site.read('dossier.html'), '--attestation-root other-root.pem')).toMatchObject({
    code: 4,
    out: '',
  });
});

it("prints the logged public key, whichever key the dossier's text names", async () => {
  const { publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const other = hash('sha256', publicKey.export({ type: 'spki', format: 'der' }));
  const edited = site.read('dossier.html').toString().replaceAll(digests[1], other);
  expect(edited).toContain(other);

  const { out } = await verify(edited);
  expect(out).toContain(digests[1]);
  expect(out).not.toContain(other);
});

it("refuses a dossier that was edited to name another of the device's keys, with that key's genuine evidence", async () => {
  const evidence = site.read('owner.pem');
  const other = hash('sha256', createPublicKey(evidence).export({ type: 'spki', format: 'der' }));
  const text = site.read('dossier.json').toString();
  const edited = JSON.parse(text.replaceAll(digests[1], other));
  edited.attestationFiles.find(({ name }: { name: string }) => name === 'key-2.pem').bytes =
    evidence.toString('base64');

  // The digest is now also changed in the entry that a receipt covers.
  expect(await verify(JSON.stringify(edited))).toMatchObject({ code: 4, out: '' });
  const { receipts } = JSON.parse(text);
  expect(await verify(JSON.stringify({ ...edited, receipts }))).toMatchObject({
    code: 2,
    out: '',
    err: expect.stringContaining(other),
  });
});
