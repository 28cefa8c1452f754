/** Follows docs/guides/migrate-ciphertexts.md, and runs the program in docs/reference/ciphertext-formats.md. */

import { execFileSync } from 'node:child_process';
import { createCipheriv } from 'node:crypto';
import { appendFileSync, cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { aesV3Envelope } from '../../fakes/aes-envelope-v3.ts';
import { runCommand } from '../../fakes/commands/run-command.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { entries, operator, status, workload } from '../../fakes/instance/instance-clients.ts';
import { MODULE, placeForeign } from '../../fakes/instance/instance-tokens.ts';

const page = (path) => readFileSync(new URL(`../../../docs/${path}.md`, import.meta.url), 'utf8');
const GUIDE = page('guides/migrate-ciphertexts');
const step = (start) => new RegExp(`^lastmile (${start}.*?)( <.*)?$`, 'm').exec(GUIDE)[1];
const key = 'legacy/cards';
const raw = { version: 1 };
const encryptionContext = { table: 'cards', customer: 'Zoë' };
const CONTEXT_FLAGS = '--encryption-context table=cards --encryption-context customer=Zoë';
const REJECTED = { reason: 'CIPHERTEXT_REJECTED' };

let instance: RunningInstance;
let client: Awaited<ReturnType<typeof workload>>;
let admin: Awaited<ReturnType<typeof operator>>;
const at = (name) => join(instance.directory, name);
const read = async (request) => Buffer.from((await client.decrypt({ key, ...request })).plaintext).toString();

function record(plaintext, associatedData = '', ivBytes = 12) {
  const iv = Buffer.alloc(ivBytes, 1);
  const gcm = createCipheriv('aes-256-gcm', Buffer.alloc(32, 7), iv).setAAD(Buffer.from(associatedData));
  return Buffer.concat([iv, gcm.update(plaintext), gcm.final(), gcm.getAuthTag()]);
}

async function run(line, input = '', expected = 0) {
  const words = line.match(/'.*?'|\S+/g).map((word) => word.replaceAll("'", ''));
  const settings = { stdin: input, env: {}, cwd: at('.') };
  const { code, out, err } = await runCommand([...words, '--instance', at('.')], settings);
  expect(code, err).toBe(expected);
  return { out, err };
}

async function rotateTo(next) {
  await run(step('keys rotate'));
  for await (const { keys } of client.watchKeys({ keys: [key] }))
    if (keys[0].versions.some(({ version, state }) => version === next && state === 'active')) break;
}

beforeAll(async () => {
  instance = await startInstance({
    prepare: async (directory) => {
      appendFileSync(join(directory, 'policy.yaml'), /```yaml(.*?)```/s.exec(GUIDE)[1]);
      await placeForeign({ directory, token: 'a' }, { make: 'hmac', keyType: 0x1f, ckaId: 'c0', bytes: 32 });
    },
  });
  client = await workload(instance, 'payments');
  admin = await operator(instance);
  mkdirSync(at('cards'));
  for (let i = 0; i < 20; i++) writeFileSync(at(`cards/${i}`), record(`card ${i}`));
});

afterAll(async () => {
  client?.close();
  admin?.close();
  await instance?.stop();
});

it('decrypts legacy AES-GCM records with an imported key, and warns that CBC data stays unreadable', async () => {
  const { err } = await run(
    `keys import ${key} --as-is --token a --cka-id c0 --purpose encrypt --algorithm A256GCM`,
  );
  expect(err).toMatch(/CBC.*unreadable/);
  expect((await run(step('decrypt'))).out).toBe('card 1');
  const line = `decrypt ${key} --raw --key-version 1 --iv-bytes 16 --associated-data row --as payments`;
  expect((await run(line, record('long IV', 'row', 16))).out).toBe('long IV');
  expect(await read({ raw, ciphertext: record('') })).toBe('');
  expect((await run(step('re-encrypt cards'), '', 1)).err).toContain('rotate it');
});

it('returns an identical error for every kind of invalid raw ciphertext, and keeps the tokens in service', async () => {
  const good = record('card');
  const requests = [
    ...[0, 12, 31].map((i) => ({ ciphertext: good.with(i, good[i] ^ 1) })),
    ...[0, 12, 27, 28, 31].map((length) => ({ ciphertext: good.subarray(0, length) })),
    ...[1, 16, 300].map((length) => ({ raw: { ...raw, iv: Buffer.alloc(length) } })),
    { associatedData: 'other' },
    { raw: { version: 9 } },
    { raw: { ...raw, algorithm: 'RSA-OAEP-256' } },
    { ciphertext: record('own', 'lastmile-ct-v2…'), associatedData: 'lastmile-ct-v2…' },
  ];
  const errors = await Promise.all(
    requests.map((more) => read({ raw, ciphertext: good, ...more }).catch((error) => error)),
  );
  expect(errors[0]).toMatchObject(REJECTED);
  expect(new Set(errors.map((error) => JSON.stringify([error.message, { ...error }]))).size).toBe(1);
  expect((await status(admin)).tokens.map(({ state }) => state)).toEqual(['ready', 'ready']);
});

it('after rotating an imported key, `re-encrypt` migrates a directory of legacy records and skips them on a second run', async () => {
  await rotateTo(2);
  expect(GUIDE).toContain((await run(step('re-encrypt cards'))).out);
  writeFileSync(at('cards/notes'), 'not a record');
  expect((await run(step('re-encrypt cards'), '', 1)).out).toContain('0 re-encrypted, 20 already');
  expect(readFileSync(at('cards/notes'), 'utf8')).toBe('not a record');
  expect(await read({ ciphertext: readFileSync(at('cards/7')) })).toBe('card 7');
  expect(await read({ raw, ciphertext: record('still') })).toBe('still');
});

it('`re-encrypt` calls a file up to date only if it has the context, and adds one only on request', async () => {
  mkdirSync(at('own'));
  const encrypt = `encrypt ${key} --as payments --out`;
  await run(`${encrypt} own/none`, 'card');
  await run(`${encrypt} own/large`, 'x'.repeat(100_000));
  await run(`${encrypt} own/same ${CONTEXT_FLAGS}`, 'card');
  await run(`${encrypt} own/other --encryption-context customer=globex`, 'card');
  const other = readFileSync(at('own/other'));
  const outstanding = async () => JSON.parse((await run(`keys outstanding ${key}@2 --json`)).out).total;
  const before = await outstanding();
  expect(before).toBe('24');

  const line = `re-encrypt own --key ${key} ${CONTEXT_FLAGS} --as payments --json`;
  const checked = await run(`${line} --raw --key-version 1`, '', 1);
  expect(JSON.parse(checked.out)).toMatchObject({ reEncrypted: 0, upToDate: 1, failed: 3 });
  expect(checked.err).toContain('--add-context');

  const added = await run(`${line} --add-context --request-id 0123456789abcdef0123456789abcdef`, '', 1);
  expect(JSON.parse(added.out)).toMatchObject({ reEncrypted: 2, upToDate: 1, failed: 1 });
  expect(readFileSync(at('own/other'))).toEqual(other);
  for (const name of ['none', 'large', 'same'])
    await run(`decrypt ${key} own/${name} ${CONTEXT_FLAGS} --as payments`);
  expect(await outstanding()).toBe(before);
});

it("`re-encrypt --records` keeps row order, binds each row's encryption context, and reports malformed lines", async () => {
  const rows = Array.from({ length: 40 }, (_, id) =>
    JSON.stringify({
      id,
      ciphertext: record(`card ${id}`, `${id}`).toString('base64'),
      associatedData: btoa(`${id}`),
      encryptionContext,
    }),
  );
  const { out, err } = await run(
    step('re-encrypt --records'),
    ['{id', '{"id":1,"ciphertext":"!"}', ...rows].join('\n'),
    1,
  );
  expect(err).toMatch(/line 1: .*not JSON: it has .*\nline 2: .*ciphertext.*\n40 re-encrypted/);
  const migrated = out
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
  expect(migrated.map(({ id }) => id)).toEqual([...rows.keys()]);
  const request = { ciphertext: Buffer.from(migrated[9].ciphertext, 'base64'), associatedData: '9' };
  expect(await read({ ...request, encryptionContext })).toBe('card 9');
  await expect(read(request)).rejects.toMatchObject(REJECTED);
  expect(await entries(admin, { operation: 're-encrypt', limit: 1 })).toMatchObject([
    { version: 2, inputs: { pinned: 1, rawCiphertext: true, encryption: encryptionContext } },
  ]);
});

it('encrypts and audits an empty plaintext, and decrypts it only with the same encryption context', async () => {
  const { ciphertext } = await client.encrypt({ key, plaintext: '', encryptionContext });
  expect(await entries(admin, { operation: 'encrypt', limit: 1 })).toMatchObject([{ input: { bytes: 0 } }]);
  expect(await read({ ciphertext, encryptionContext })).toBe('');
  await expect(read({ ciphertext })).rejects.toMatchObject(REJECTED);
});

it('a retried encryption returns the same ciphertext if its context fields are reordered, and is rejected if a value differs', async () => {
  const encrypt = (pairs) =>
    client.encrypt({ key, plaintext: 'x', encryptionContext: pairs }, { requestId: 'one-request-id-of-16' });
  expect(await encrypt({ a: '1', b: '2' })).toEqual(await encrypt({ b: '2', a: '1' }));
  const [repeat] = await entries(admin, { operation: 'encrypt', limit: 1 });
  expect(repeat.inputs).toEqual({ encryption: { a: '1', b: '2' } });
  await expect(encrypt({ a: '1', b: '3' })).rejects.toMatchObject({ reason: 'REQUEST_INVALID' });
});

it('the documented recovery program decrypts every AES ciphertext format through PKCS#11, without the broker', async () => {
  const large = 'x'.repeat(140_000);
  await run(`encrypt ${key} --out large ${CONTEXT_FLAGS} --as payments`, large);
  expect((await run(`decrypt ${key} large ${CONTEXT_FLAGS} --as payments`)).out).toBe(large);
  cpSync(at('tokens/a/objects'), at('copy'), { recursive: true });
  writeFileSync(at('copy.conf'), `directories.tokendir = ${at('copy')}\n`);
  const program = /```js(.*?)```/s.exec(page('reference/ciphertext-formats'))[1];
  const env = {
    MODULE,
    TOKEN: 'lastmile-a',
    PIN_FILE: at('secrets/token-a.pin'),
    SOFTHSM2_CONF: at('copy.conf'),
  };
  const decrypt = (input, more) =>
    execFileSync(process.execPath, ['--input-type=module', '-e', program], {
      input,
      env: { ...env, ...more },
    }).toString();
  expect(decrypt(`vault:v2:${readFileSync(at('cards/3'), 'base64')}`)).toBe('card 3');
  expect(decrypt(readFileSync(at('large')), { CONTEXT: '{"customer":"Zoë","table":"cards"}' })).toBe(large);
  writeFileSync(at('sealed'), await aesV3Envelope(client, { key, plaintext: large, associatedData: 'row' }));
  expect(decrypt(readFileSync(at('sealed')), { ASSOCIATED_DATA: 'row' })).toBe(large);
  await run('re-encrypt sealed --new-data-key --allow-aes-envelope-v3 --associated-data row --as payments');
  expect(decrypt(readFileSync(at('sealed')), { ASSOCIATED_DATA: 'row' })).toBe(large);
  const header = `\0\x11\x01\0\0\0\x01${key}`;
  const ciphertext = Buffer.concat([
    Buffer.from(`LMc2${header}\x10`),
    record('long IV', `lastmile-ct-v1${header}row`, 16),
  ]);
  expect(await read({ ciphertext, associatedData: 'row' })).toBe('long IV');
  expect(decrypt(ciphertext, { LABEL: 'foreign-c0', ASSOCIATED_DATA: 'row' })).toBe('long IV');
});

it('an envelope-encrypted file still decrypts with its encryption context after a key rotation, re-encryption and rollback', async () => {
  await rotateTo(3);
  await run('re-encrypt large --as payments', '', 1);
  expect((await run(`re-encrypt large ${CONTEXT_FLAGS} --as payments`)).out).toContain('1 re-encrypted');
  await run(`keys rotation roll-back ${key} --reason test`);
  expect((await run(`decrypt ${key} large ${CONTEXT_FLAGS} --as payments`)).out).toHaveLength(140_000);
  expect(await read({ raw, ciphertext: record('still') })).toBe('still');
});

it.each([
  ['decrypt k --raw', '--raw needs --key-version'],
  ['decrypt k --key-version 1', 'need --raw'],
  ['re-encrypt cards --raw --key-version 1', 'need --key'],
  ['re-encrypt', 'either paths or --records'],
  ['encrypt k --encryption-context a', 'NAME=VALUE'],
  ['encrypt k --encryption-context a=1 --encryption-context a=2', 'twice'],
])('rejects `%s` with a usage error', async (line, why) => {
  expect((await run(line, '', 2)).err).toContain(why);
});
