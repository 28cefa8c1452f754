import { createReadStream, createWriteStream, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { connect, type Lastmile } from '../../../broker/client/client.ts';
import { sealInMemory } from '../../../broker/client/envelope/envelope.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, runLastmile, startInstance } from '../../fakes/instance/instance.ts';

const bound = { key: 'payments/data', associatedData: 'row 1', encryptionContext: { customer: 'acme' } };
let instance: RunningInstance;
/** Writes version 3. */
let client: Lastmile;
/** Writes version 4, and refuses version 3. */
let converted: Lastmile;

beforeAll(async () => {
  instance = await startInstance();
  const options = {
    profile: 'payments',
    instance: instance.directory,
    strict: true,
    deadlineMs: 60_000,
    dataKeyCache: { maxAgeMs: 3_600_000, maxUses: 100 },
  };
  client = await connect({ ...options, envelopeVersion: 3 });
  converted = await connect({ ...options, refuseAesEnvelopeV3: true });
});
afterAll(async () => {
  client?.close();
  converted?.close();
  await instance?.stop();
});

const at = (name: string): string => join(instance.directory, name);
const cli = (...args: string[]): Promise<string> =>
  runLastmile([...args, ...BOUND_FLAGS, '--instance', instance.directory, '--timeout', '60']);

const REJECTED = { reason: 'CIPHERTEXT_REJECTED' };
const BOUND_FLAGS = [
  '--associated-data',
  'row 1',
  '--encryption-context',
  'customer=acme',
  '--as',
  'payments',
];
const attempt = (line: string, flags = BOUND_FLAGS, input = '') =>
  typeIn(instance.directory, [...line.split(' '), ...flags, '--timeout', '60'], input, {
    LASTMILE_INSTANCE: instance.directory,
  });
const versionOf = (envelope: Uint8Array) => Number(String.fromCharCode(envelope[19]));
const wrappedOf = (envelope: Uint8Array) =>
  envelope.subarray(25, 25 + Buffer.from(envelope).readUInt32BE(21));
const rowOf = (envelope: Uint8Array) => JSON.stringify({ id: 1, ciphertext: envelope.toBase64() });
const textOf = async (reader: Lastmile, ciphertext: Uint8Array) =>
  Buffer.from((await reader.open({ ...bound, ciphertext })).plaintext).toString();

test('the CLI decrypts and re-encrypts what `sealStream` writes, and `open` reads the result', async () => {
  const plaintext = Buffer.alloc(200_000, 'report');
  writeFileSync(at('plain'), plaintext);
  await pipeline(
    client.sealStream({ ...bound, plaintext: createReadStream(at('plain')) }),
    createWriteStream(at('sealed')),
  );
  await pipeline(
    converted.sealStream({ ...bound, plaintext: createReadStream(at('plain')) }),
    createWriteStream(at('labelled')),
  );
  expect((await attempt(`decrypt ${bound.key} labelled --refuse-aes-envelope-v3`)).out).toBe(
    String(plaintext),
  );
  await cli('decrypt', bound.key, at('sealed'), '--out', at('opened'));
  expect(readFileSync(at('opened')).equals(plaintext)).toBe(true);
  await runLastmile([
    'keys',
    'rotate',
    bound.key,
    '--reason',
    'test',
    '--instance',
    instance.directory,
    '--timeout',
    '60',
  ]);
  const activeVersion = async () => (await client.listKeys({ keys: [bound.key] }))[0]?.activeVersion;
  await expect.poll(activeVersion, { timeout: 120_000 }).toBe(2);
  for (const [name, version] of [
    ['sealed', 3],
    ['labelled', 4],
  ] as const) {
    await cli('re-encrypt', at(name));
    const ciphertext = readFileSync(at(name));
    const opened = await client.open({ ...bound, ciphertext });
    expect([plaintext.equals(opened.plaintext), opened.version, versionOf(ciphertext)]).toEqual([
      true,
      2,
      version,
    ]);
  }
});

test.each([0, 32, 200_000])('`open` reads what the CLI writes for %i bytes', async (size) => {
  const plaintext = Buffer.alloc(size, 'report');
  writeFileSync(at(`plain-${size}`), plaintext);
  await cli('encrypt', bound.key, at(`plain-${size}`), '--out', at(`encrypted-${size}`));
  const opened = await client.open({ ...bound, ciphertext: readFileSync(at(`encrypted-${size}`)) });
  expect(plaintext.equals(opened.plaintext)).toBe(true);
});

test('fields share one wrapped key, and none opens with another encryption context', async () => {
  const [first, second] = await Promise.all(
    ['a', 'b'].map((plaintext) => client.seal({ ...bound, plaintext })),
  );
  const wrappedEnd = 25 + Buffer.from(first.ciphertext).readUInt32BE(21);
  expect(second.ciphertext.subarray(0, wrappedEnd)).toEqual(first.ciphertext.subarray(0, wrappedEnd));
  expect((await client.open({ ...bound, ...second })).plaintext).toEqual(Uint8Array.of(98));
  const other = { ...bound, ...second, encryptionContext: { customer: 'other' } };
  await expect(client.open(other)).rejects.toMatchObject({ reason: 'CIPHERTEXT_REJECTED' });
});

test('a wrapped key of version 4 is no encrypted note, and an encrypted note is no data key', async () => {
  const notes = { ...bound, associatedData: '' };
  const { ciphertext } = await converted.seal({ ...bound, plaintext: 'card' });
  await expect(converted.decrypt({ ...notes, ciphertext: wrappedOf(ciphertext) })).rejects.toMatchObject(
    REJECTED,
  );
  const note = Buffer.alloc(32, 'note');
  const { ciphertext: wrapped } = await converted.encrypt({ ...notes, plaintext: note });
  const fromNote = (envelopeVersion: 3 | 4) =>
    Buffer.concat(
      sealInMemory({ envelopeVersion, plaintext: note, wrapped }, Buffer.from('row 1'), Buffer.from('other')),
    );
  // This puts the note in the cache, as a key for version 3 only.
  expect(await textOf(client, fromNote(3))).toBe('other');
  await expect(textOf(client, fromNote(4))).rejects.toMatchObject(REJECTED);
  const markedAsRsa = fromNote(3).with(31, 2);
  for (const envelope of [fromNote(3), fromNote(4), markedAsRsa])
    await expect(textOf(converted, envelope)).rejects.toMatchObject(REJECTED);
});

test('an envelope does not open with the magic of the other version, even if its key is cached', async () => {
  for (const [writer, other] of [
    [client, '4'],
    [converted, '3'],
  ] as const) {
    const { ciphertext } = await writer.seal({ ...bound, plaintext: 'card' });
    expect(await textOf(client, ciphertext)).toBe('card');
    await expect(textOf(client, ciphertext.with(19, other.charCodeAt(0)))).rejects.toMatchObject(REJECTED);
  }
});

test.each([
  [3, 3, 're-encrypt'],
  [3, 2, 're-encrypt --new-data-key'],
  [3, 4, 're-encrypt --new-data-key --envelope-version 4'],
  [4, 4, 're-encrypt --refuse-aes-envelope-v3'],
  [4, 4, 're-encrypt --new-data-key'],
] as const)(
  'a file and a record of version %i have version %i after `%s`, and count once',
  async (from, to, line) => {
    await using writer = await connect({
      profile: 'payments',
      instance: instance.directory,
      deadlineMs: 60_000,
      envelopeVersion: from,
    });
    const file = await writer.seal({ ...bound, plaintext: 'card' });
    const record = await writer.seal({ ...bound, plaintext: 'card' });
    const outstanding = async () =>
      Number(
        JSON.parse((await attempt(`keys outstanding ${bound.key}@${file.version} --json`, [])).out).total,
      );
    const before = await outstanding();
    writeFileSync(at('card'), file.ciphertext);
    expect(await attempt(`${line} card`)).toMatchObject({ code: 0, err: '' });
    const { out } = await attempt(
      `${line} --records --key ${bound.key}`,
      BOUND_FLAGS,
      rowOf(record.ciphertext),
    );
    for (const result of [readFileSync(at('card')), Buffer.from(JSON.parse(out).ciphertext, 'base64')])
      expect([versionOf(result), await textOf(to === 3 ? client : converted, result)]).toEqual([to, 'card']);
    expect([before >= 2, await outstanding()]).toEqual([true, before]);
  },
);

test.each([
  ['decrypt payments/data old', 4],
  ['re-encrypt old', 1],
  ['re-encrypt old --new-data-key', 1],
  ['re-encrypt --records --key payments/data --new-data-key', 1],
])('`%s --refuse-aes-envelope-v3` exits %i for version 3', async (line, code) => {
  const { ciphertext } = await client.seal({ ...bound, plaintext: 'card' });
  writeFileSync(at('old'), ciphertext);
  const result = await attempt(`${line} --refuse-aes-envelope-v3`, BOUND_FLAGS, rowOf(ciphertext));
  expect(result).toMatchObject({ code, err: expect.stringContaining('refuses envelopes of version 3') });
  expect(readFileSync(at('old')).equals(ciphertext)).toBe(true);
});

test("`audit find` traces an envelope's wrapped key, but does not vouch for its content", async () => {
  const find = (content: Uint8Array) => {
    writeFileSync(at('found'), content);
    return attempt('audit find --file found --as auditor', []);
  };
  for (const writer of [client, converted]) {
    const { ciphertext } = await writer.seal({ ...bound, plaintext: 'card' });
    expect(await find(ciphertext)).toMatchObject({
      code: 5,
      out: expect.stringMatching(/DATA KEY ONLY.*generate-data-key/s),
    });
    for (const foreign of [ciphertext.with(60, ciphertext[60] ^ 1), ciphertext.subarray(0, 30)])
      expect(await find(foreign)).toMatchObject({ code: 4, out: expect.stringContaining('NOT FOUND') });
  }
});
