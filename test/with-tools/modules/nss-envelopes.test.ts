// @module-tag slow

/** Takes files of an RSA key through rotations. The tests share one broker and run in order. */

import { appendFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { parseDocument } from 'yaml';
import { connect } from '../../../broker/client/client.ts';
import { ByteSource } from '../../../broker/client/envelope/byte-source.ts';
import { sealEnvelope, wrappingAssociatedData } from '../../../broker/client/envelope/envelope.ts';
import { roleUsers } from '../../../hsm-adapters/processes/isolation.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { entries, operator, PAYMENTS, workload } from '../../fakes/instance/instance-clients.ts';
import { startNss } from './nss-module.ts';

const RULE = `
  - id: files
    workloads: ["${PAYMENTS}"]
    keys: ["files/*"]
    operations: [encrypt, decrypt, re-encrypt, generate-data-key]
`;
const BOUND = '--associated-data orders --as payments';
const opened = new AsyncDisposableStack();
const sizes = new Map<string, number>();
let instance: RunningInstance;
let version = 1;
const at = (name: string) => join(instance.directory, name);
const attempt = (line: string, input = '') =>
  typeIn(instance.directory, line.split(' '), input, { LASTMILE_INSTANCE: instance.directory });
const formatOf = (name: string) => /^(LMc|lastmile-envelope-v\d)/.exec(readFileSync(at(name), 'latin1'))[0];
const framesOf = (name: string) => readFileSync(at(name)).subarray(-1000).toString('hex');

async function run(line: string, input = ''): Promise<string> {
  const { code, out, err } = await attempt(line, input);
  expect(code, `${line}\n${err}`).toBe(0);
  return out;
}

async function encrypt(name: string, size: number, flags = BOUND): Promise<string> {
  sizes.set(name, size);
  await run(`encrypt files/box --out ${name} ${flags}`, 'x'.repeat(size));
  return formatOf(name);
}

async function expectReadable(names: readonly string[], flags = BOUND): Promise<void> {
  for (const name of names)
    expect(await run(`decrypt files/box ${name} ${flags}`), name).toBe('x'.repeat(sizes.get(name)));
}

async function rotate(): Promise<void> {
  await run(`keys prepare files/box --token first --reason test`);
  await run(`keys activate files/box@${++version} --reason test`);
}

/** The count of an RSA version is never complete. */
async function outstanding(of: number): Promise<number> {
  const { code, out } = await attempt(`keys outstanding files/box@${of} --json`);
  expect(code).toBe(5);
  return Number(JSON.parse(out).total);
}

beforeAll(async () => {
  instance = await startInstance({
    prepare: async (directory) => {
      const config = parseDocument(readFileSync(join(directory, 'lastmile.yaml'), 'utf8'));
      const nss = startNss(roleUsers({ uidBase: config.getIn(['isolation', 'uid_base']) }).worker(2));
      opened.defer(nss.stop);
      const { groups: _groups, hangLimitMs: _limit, pin, ...token } = nss.tokens[0];
      config.addIn(['tokens'], { ...token, pin: { file: pin.path } });
      writeFileSync(join(directory, 'lastmile.yaml'), String(config));
      appendFileSync(join(directory, 'policy.yaml'), RULE);
    },
  });
  opened.defer(() => instance.stop());
  mkdirSync(at('bound'));
  await run(
    'keys create files/box --purpose encrypt --algorithm RSA-OAEP-256 --modulus-bits 2048 --token first',
  );
});
afterAll(() => opened.disposeAsync());

it('uses version 3 for whatever an RSA key cannot encrypt directly, without a refusal', async () => {
  expect(await encrypt('fits', 190, '--as payments')).toBe('LMc');
  expect(await encrypt('longer', 191, '--as payments')).toBe('lastmile-envelope-v3');
  await expectReadable(['fits', 'longer'], '--as payments');
  for (const size of [0, 1, 200_000])
    expect(await encrypt(`bound/${size}`, size)).toBe('lastmile-envelope-v3');
  await expectReadable(['bound/0', 'bound/1', 'bound/200000']);
  expect(await attempt('decrypt files/box bound/1 --as payments')).toMatchObject({ code: 4, out: '' });
  await using admin = await operator(instance);
  expect(await entries(admin, { key: 'files/box', decision: 'deny' })).toEqual([]);
});

it('keeps the frames in a rewrap, and replaces them with the data key', async () => {
  const frames = framesOf('bound/200000');
  const names = ['bound/0', 'bound/1', 'bound/200000'];
  await rotate();
  expect(await run(`re-encrypt bound ${BOUND}`)).toMatch(/^3 re-encrypted/);
  await expectReadable(names);
  expect(framesOf('bound/200000')).toBe(frames);
  expect(await attempt('re-encrypt bound --new-data-key --as payments')).toMatchObject({ code: 1 });
  expect(await run(`re-encrypt bound --new-data-key ${BOUND}`)).toMatch(/^3 re-encrypted/);
  await expectReadable(names);
  expect(framesOf('bound/200000')).not.toBe(frames);
  expect([await outstanding(1), await outstanding(2)]).toEqual([2, 3]);
});

it.each([
  ['', true],
  ['--new-data-key ', false],
])('re-encrypts an envelope in a record with "%s"', async (flag, keepsFrames) => {
  const name = 'bound/200000';
  const frames = framesOf(name);
  const row = JSON.stringify({ id: 1, ciphertext: readFileSync(at(name), 'base64') });
  const { ciphertext } = JSON.parse(await run(`re-encrypt --records --key files/box ${flag}${BOUND}`, row));
  writeFileSync(at(name), Buffer.from(ciphertext, 'base64'));
  await expectReadable([name]);
  expect([framesOf(name) === frames, await outstanding(2)]).toEqual([keepsFrames, 3]);
});

it.each([
  [2, '', true],
  [4, '', true],
  [3, '--new-data-key --allow-aes-envelope-v3 ', false],
] as const)(
  'adds a context to version %d under an AES key with "%s"',
  async (envelopeVersion, flag, keepsFrames) => {
    const key = `files/aes-${envelopeVersion}-${keepsFrames}`;
    await run(`keys create ${key} --purpose encrypt --algorithm A256GCM`);
    await using client = await workload(instance, 'payments');
    const bound = Buffer.from('orders');
    const dataKey = await client.generateDataKey({
      key,
      associatedData: wrappingAssociatedData(envelopeVersion, bound),
    });
    const content = ByteSource.of(Buffer.alloc(2000, 'x'));
    writeFileSync(at('aes'), await buffer(sealEnvelope({ ...dataKey, envelopeVersion }, bound, content)));
    const frames = framesOf('aes');
    const withContext = `--encryption-context customer=acme ${BOUND}`;
    await run(`re-encrypt aes --add-context ${flag}${withContext}`);
    expect(framesOf('aes') === frames).toBe(keepsFrames);
    expect(await run(`decrypt ${key} aes ${withContext}`)).toBe('x'.repeat(2000));
    expect((await attempt(`decrypt ${key} aes ${BOUND}`)).err).toContain('CIPHERTEXT_REJECTED');
    expect(await run(`keys outstanding ${key}@1`)).toContain('\n1 in total');
  },
);

it('keeps version 3 for an RSA key in a service that has moved to version 4, without a refusal', async () => {
  await using client = await connect({
    profile: 'payments',
    instance: instance.directory,
    deadlineMs: 60_000,
    envelopeVersion: 4,
    refuseAesEnvelopeV3: true,
  });
  const field = { key: 'files/box', associatedData: 'orders' };
  writeFileSync(
    at('field'),
    (await client.seal({ ...field, plaintext: 'x' }, { waitForApproval: true })).ciphertext,
  );
  await run(`re-encrypt field --new-data-key --envelope-version 4 --refuse-aes-envelope-v3 ${BOUND}`);
  const { plaintext } = await client.open({ ...field, ciphertext: readFileSync(at('field')) });
  expect([formatOf('field'), String(Buffer.from(plaintext))]).toEqual(['lastmile-envelope-v3', 'x']);
  await using admin = await operator(instance);
  expect(await entries(admin, { key: 'files/box', decision: 'deny' })).toEqual([]);
});

it('`audit find` follows the envelope of an RSA key back to a read before its rewrap', async () => {
  await using client = await workload(instance, 'payments');
  const key = 'files/traced';
  await run(
    `keys create ${key} --purpose encrypt --algorithm RSA-OAEP-256 --modulus-bits 2048 --token first`,
  );
  for (const isRead of [true, false]) {
    const { ciphertext } = await client.seal({ key, plaintext: 'card' });
    if (isRead) await client.open({ key, ciphertext });
    writeFileSync(at('traced'), (await client.rewrap({ key, ciphertext })).ciphertext);
    expect(await attempt('audit find --file traced --operation decrypt --as auditor')).toMatchObject({
      code: isRead ? 0 : 4,
      out: expect.stringMatching(isRead ? /^traced: OPENED once/ : /^traced: not opened/),
    });
  }
});
