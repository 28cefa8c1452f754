/** Adds key attestations to dossiers on a real broker, and checks them again offline. The evidence is made under test roots. */

import { createHash, createPublicKey, generateKeyPairSync } from 'node:crypto';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { findSoftHsm2 } from '../../../broker/server/dev/module-path.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { pem as pemOf, testVendor } from '../../fakes/key-attestation.ts';
import { VendorModule } from '../../fakes/vendor-module.ts';

/** Each token has its own Ed25519 key pair. */
const PAIRS = 'vault/pairs';
const SINGLE = 'vault/single';
const REPLICATED = 'vault/replicated';
let instance: RunningInstance;
let device: VendorModule;
const vendors = {};

const path = (name) => join(instance.directory, name);
const offline = (line) => typeIn(instance.directory, line.split(' '));
const run = (line) => offline(`${line} --instance ${instance.directory}`);
const verify = (file, more = '') =>
  offline(`audit verify --dossier ${file} --verifier-key @log.vkey ${more}`.trim());
const digestOf = (pem) =>
  createHash('sha256')
    .update(createPublicKey(pem).export({ type: 'spki', format: 'der' }))
    .digest('hex');
const errorOf = ({ err }) => /^error: .*/ms.exec(err)?.[0];
const strayKey = () =>
  generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ type: 'spki', format: 'pem' });

const privateKeyPem = () =>
  generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' });

async function done(line) {
  const { code, out, err } = await run(line);
  expect(code, `${line}: ${err}`).toBe(0);
  return out;
}

async function publicKeysOf(key) {
  const { versions } = JSON.parse(await done(`keys dossier ${key} --json`));
  return versions.flatMap(({ replicas }) => replicas.map(({ publicKeyPem }) => publicKeyPem));
}

/** Returns what each self-test of the key reported, oldest first. */
async function custodiesOf(key) {
  const { entries } = JSON.parse(await done(`audit query --key ${key} --operation prove --json`));
  return entries.toSorted((a, b) => a.entry.leaf - b.entry.leaf).map(({ entry }) => entry.detail.custody);
}

/** Writes evidence for the public keys, and returns the options that name it and its root. */
async function evidence(format, pems, options = {}) {
  const vendor = vendors[format];
  const statements = [];
  for (const pem of pems) statements.push(await vendor.attest(pem, options));
  const files = [...statements, ...vendor.chain];
  for (const { name, bytes } of files) await writeFile(path(name), bytes);
  return `${files.map(({ name }) => `--attestation ${name}`).join(' ')} --attestation-root ${format}.root`;
}

beforeAll(async () => {
  // Evidence for a key that SoftHSM2 generated is a contradiction, so the module hides its name.
  device = new VendorModule(findSoftHsm2(), { manufacturer: 'Another vendor' });
  instance = await startInstance({
    prepare: (directory) =>
      editYaml({ directory }, (yaml) => {
        for (const i of [0, 1]) {
          yaml.setIn(['tokens', i, 'module'], device.module);
          yaml.setIn(['tokens', i, 'profile'], 'generic');
          for (const [name, value] of Object.entries(device.environment)) {
            yaml.setIn(['tokens', i, 'environment', name], value);
          }
        }
      }),
  });
  for (const format of ['luna', 'yubihsm', 'marvell']) {
    vendors[format] = await testVendor(format);
    await writeFile(path(`${format}.root`), vendors[format].root);
  }
  await done(`keys create ${PAIRS} --purpose sign --algorithm Ed25519 --token a --token b`);
  await done(`keys create ${SINGLE} --purpose sign --algorithm ES256 --token a`);
  await writeFile(path('log.vkey'), await done('audit verifier-key'));
});
afterAll(async () => {
  await instance?.stop();
  device?.remove();
});

it.each([
  ['luna', 'dossier.md', 'may be cloned to others'],
  ['yubihsm', 'dossier.html', 'does not export it'],
  ['marvell', 'dossier.json', 'does not export it'],
])('%s evidence in %s verifies offline, and the check prints its digest', async (format, file, claim) => {
  const [pem] = await publicKeysOf(SINGLE);
  await done(`keys dossier ${SINGLE} ${await evidence(format, [pem])} --require-attestation --out ${file}`);
  expect(await readFile(path(file), 'utf8')).toContain('bypassing the broker, cannot be ruled out');
  const { code, out, err } = await verify(file, `--attestation-root ${format}.root --require-attestation`);
  expect(code, err).toBe(0);
  expect(out).toContain(`${SINGLE}@1\n  public key SHA-256 ${digestOf(pem)}\n`);
  expect(out.replaceAll(/\s+/g, ' ')).toMatch(new RegExp(`Attested: .*${claim}`));
});

it("the offline check needs the auditor's own root", async () => {
  expect(await verify('dossier.md')).toMatchObject({
    code: 2,
    err: expect.stringContaining('--attestation-root'),
  });
  expect(await verify('dossier.md', '--attestation-root marvell.root')).toMatchObject({ code: 2, out: '' });
});

it('the offline check ignores the text of a dossier, and matches evidence only to verified receipts', async () => {
  const dossier = JSON.parse(await readFile(path('dossier.json'), 'utf8'));
  const [pem] = await publicKeysOf(SINGLE);
  const stray = strayKey();
  const files = [await vendors.marvell.attest(stray), ...vendors.marvell.chain];
  dossier.attestationFiles = files.map(({ name, bytes }) => ({
    name,
    bytes: Buffer.from(bytes).toString('base64'),
  }));
  const renamed = (value) => JSON.stringify(value).replaceAll(digestOf(pem), digestOf(stray));

  await writeFile(
    path('forged'),
    JSON.stringify({ ...JSON.parse(renamed(dossier)), receipts: dossier.receipts }),
  );
  expect(await verify('forged', '--attestation-root marvell.root')).toMatchObject({
    code: 2,
    err: expect.stringContaining(digestOf(stray)),
  });
  await writeFile(path('forged'), renamed(dossier));
  expect(await verify('forged', '--attestation-root marvell.root')).toMatchObject({ code: 4, out: '' });
  await writeFile(path('forged'), JSON.stringify({ ...dossier, attestationFiles: [] }));
  expect((await verify('forged', '--attestation-root marvell.root --require-attestation')).code).toBe(5);
});

it("a version is attested only with evidence for each token's key pair, also offline", async () => {
  const pems = await publicKeysOf(PAIRS);
  const offlineCode = async () =>
    (await verify('pairs.md', '--attestation-root yubihsm.root --require-attestation')).code;
  const dossier = async (some) =>
    await run(
      `keys dossier ${PAIRS} ${await evidence('yubihsm', some)} --require-attestation --out pairs.md`,
    );
  expect(await dossier(pems.slice(1))).toMatchObject({
    code: 5,
    err: expect.stringContaining(`not attested: ${PAIRS}@1`),
  });
  expect(await offlineCode()).toBe(5);
  expect((await dossier(pems)).code).toBe(0);
  expect(await offlineCode()).toBe(0);
});

it('an expired chain is reported with its date, and attests nothing', async () => {
  const options = await evidence('yubihsm', await publicKeysOf(SINGLE), {
    notAfter: new Date('2021-03-04T00:00Z'),
  });
  const { code, out } = await run(`keys dossier ${SINGLE} ${options} --require-attestation`);
  expect(code).toBe(5);
  expect(out).toMatch(/Not attested: .*expired on 2021-03-04/);
  expect(out).not.toContain('## Concerns');
});

it.each([
  ['expired on 2021-03-04', { notAfter: new Date('2021-03-04T00:00Z') }],
  ['is or was exportable', { isExportable: true }],
  ['may be imported', { isGenerated: false }],
])('both commands name the cause "%s", and do not ask for more evidence', async (cause, statement) => {
  const options = await evidence('marvell', await publicKeysOf(SINGLE), statement);
  const created = await run(`keys dossier ${SINGLE} ${options} --require-attestation --out cause.md`);
  const checked = await verify('cause.md', '--attestation-root marvell.root --require-attestation');
  expect(created).toMatchObject({ code: 5, err: expect.stringContaining(cause) });
  expect(created.err).not.toContain('with evidence for each');
  expect([checked.code, errorOf(checked)]).toEqual([5, errorOf(created)]);
});

it("a dossier has no file's directory, and warns of a private key in a root's file", async () => {
  const [pem] = await publicKeysOf(SINGLE);
  const { bytes } = await vendors.luna.attest(pem);
  await mkdir(path('project-falcon'));
  await writeFile(path('project-falcon/key.p7b'), bytes);
  await writeFile(path('project-falcon/root.pem'), vendors.luna.root + privateKeyPem());
  const { code, err } = await run(
    `keys dossier ${SINGLE} --attestation project-falcon/key.p7b --attestation-root project-falcon/root.pem --out single.json`,
  );
  const out = await readFile(path('single.json'), 'utf8');
  expect({ code, err }).toEqual({ code: 0, err: expect.stringMatching(/root\.pem` holds a private key/) });
  expect(out).not.toContain('falcon');

  // Release 0.8.0 embedded such a file whole.
  const whole = Buffer.from(privateKeyPem() + pemOf(bytes, 'PKCS7')).toString('base64');
  await writeFile(
    path('old'),
    JSON.stringify({ ...JSON.parse(out), attestationFiles: [{ name: 'all', bytes: whole }] }),
  );
  expect(await verify('old', '--attestation-root luna.root --require-attestation')).toMatchObject({
    code: 0,
    err: expect.stringContaining('`all` holds a private key: it is in the dossier'),
  });
});

it('an expected public key needs evidence, and an expected name must be the only one', async () => {
  const [attested, bare] = await publicKeysOf(PAIRS);
  await done(`keys dossier ${PAIRS} ${await evidence('luna', [attested])} --out half.json`);
  await writeFile(path('attested.pem'), attested);
  await writeFile(path('both.pem'), attested + bare);
  const expecting = (options, file = 'half.json') => verify(file, `--attestation-root luna.root ${options}`);
  expect((await expecting(`--expect-key ${PAIRS} --expect-public-key attested.pem`)).code).toBe(0);
  expect(await expecting('--expect-public-key both.pem')).toMatchObject({
    code: 5,
    err: expect.stringMatching(new RegExp(`${digestOf(bare)}.*no evidence was given`)),
  });
  expect((await expecting(`--expect-key ${PAIRS}@1`)).code).toBe(2);
  expect((await run(`audit verify --expect-key ${PAIRS}`)).code).toBe(2);

  const mixed = JSON.parse(await readFile(path('half.json'), 'utf8'));
  mixed.receipts.push(...JSON.parse(await readFile(path('dossier.json'), 'utf8')).receipts);
  await writeFile(path('mixed'), JSON.stringify({ ...mixed, key: SINGLE }));
  expect(await expecting(`--expect-key ${SINGLE}`, 'mixed')).toMatchObject({
    code: 4,
    err: expect.stringContaining(`about ${PAIRS} as well as ${SINGLE}`),
  });
});

it('a file for no version of the key exits with 2, and names the file', async () => {
  const options = await evidence('luna', [strayKey()]);
  const { code, out, err } = await run(`keys dossier ${SINGLE} ${options}`);
  expect({ code, out }).toEqual({ code: 2, out: '' });
  expect(err).toContain(options.split(' ')[1]);
  expect(err).toContain(`no version of ${SINGLE}`);
});

it('a secret key is never attested', async () => {
  expect((await run('keys dossier payments/data --require-attestation')).code).toBe(5);
});

it('the options of an attestation are refused for anything but a dossier', async () => {
  expect((await run('audit verify --require-attestation')).code).toBe(2);
});

it('evidence for a key on a software token is a concern, and attests nothing offline either', async () => {
  await instance.end();
  device.set({ manufacturer: undefined });
  await editYaml(instance, (yaml) => {
    for (const i of [0, 1]) yaml.setIn(['tokens', i, 'profile'], 'softhsm2');
  });
  instance = await instance.serveAgain();
  await expect.poll(() => custodiesOf(SINGLE)).toContain('software');
  await done('keys create vault/soft --purpose sign --algorithm ES256 --token a');
  await done(
    `keys dossier vault/soft ${await evidence('marvell', await publicKeysOf('vault/soft'))} --out soft.json`,
  );
  expect(JSON.parse(await readFile(path('soft.json'), 'utf8'))).toMatchObject({
    verdict: 'concerns',
    unproven: expect.arrayContaining([expect.stringContaining('is a software token')]),
  });
  const { code, out } = await verify('soft.json', '--attestation-root marvell.root --require-attestation');
  expect(code).toBe(5);
  expect(out.replaceAll(/\s+/g, ' ')).toContain('A software token has held this key');
});

/** Runs the dossier and its offline check, which must end with the same exit code and error. */
async function bothVerdicts(key, format) {
  const [pem] = await publicKeysOf(key);
  const created = await run(
    `keys dossier ${key} ${await evidence(format, [pem])} --require-attestation --out both.md`,
  );
  const checked = await verify('both.md', `--attestation-root ${format}.root --require-attestation`);
  expect([checked.code, errorOf(checked)]).toEqual([created.code, errorOf(created)]);
  return created;
}

it('a replicated key keeps its doubt, and evidence that it never left a device is a concern', async () => {
  await done(`keys create ${REPLICATED} --purpose sign --algorithm ES256 --token a --token b`);
  const [pem] = await publicKeysOf(REPLICATED);
  const dossier = async (format) =>
    JSON.parse(await done(`keys dossier ${REPLICATED} ${await evidence(format, [pem])} --json`));
  const unproven = expect.arrayContaining([expect.stringContaining('kept no other copy')]);
  expect(await dossier('luna')).toMatchObject({
    verdict: 'unproven',
    unproven,
    attestation: { versions: [{ causes: [{ kind: 'software' }] }] },
  });
  expect(await dossier('yubihsm')).toMatchObject({
    verdict: 'concerns',
    unproven,
    attestation: { isComplete: false },
  });
  expect((await bothVerdicts(REPLICATED, 'luna')).code).toBe(5);
  expect(await bothVerdicts(REPLICATED, 'yubihsm')).toMatchObject({
    code: 5,
    err: expect.stringContaining('in wrapped form'),
  });
});

it('one self-test on a software token counts in both commands, whatever came before and after it', async () => {
  await instance.end();
  device.set({ manufacturer: 'Another vendor' });
  await editYaml(instance, (yaml) => {
    for (const i of [0, 1]) yaml.setIn(['tokens', i, 'profile'], 'generic');
  });
  instance = await instance.serveAgain();
  await expect.poll(async () => (await custodiesOf(SINGLE)).at(-1)).not.toBe('software');
  expect((await custodiesOf(SINGLE)).slice(1, -1)).toContain('software');

  expect(await bothVerdicts(SINGLE, 'luna')).toMatchObject({
    code: 5,
    err: expect.stringContaining('(a software token has held it)'),
  });
});
