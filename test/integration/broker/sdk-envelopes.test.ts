import { createReadStream, createWriteStream, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { connect, type Lastmile } from '../../../broker/client/client.ts';
import { sealInMemory } from '../../../broker/client/envelope/envelope.ts';
import { aesV3Envelope } from '../../fakes/aes-envelope-v3.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, runLastmile, startInstance } from '../../fakes/instance/instance.ts';

const bound = { key: 'payments/data', associatedData: 'row 1', encryptionContext: { customer: 'acme' } };
let instance: RunningInstance;
let client: Lastmile;
/** Also reads version 3. */
let allowing: Lastmile;

beforeAll(async () => {
  instance = await startInstance();
  const options = {
    profile: 'payments',
    instance: instance.directory,
    deadlineMs: 60_000,
    dataKeyCache: { maxAgeMs: 3_600_000, maxUses: 100 },
  };
  client = await connect(options);
  allowing = await connect({ ...options, allowAesEnvelopeV3: true, refuseAesEnvelopeV3: true });
});
afterAll(async () => {
  client?.close();
  allowing?.close();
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
const rowOf = (envelope: Uint8Array) =>
  `${JSON.stringify({ id: 1, ciphertext: `\\x${envelope.toHex()}` })}\n`;
const envelopesIn = (rows: string) =>
  rows
    .trim()
    .split('\n')
    .map((row) => Buffer.from(JSON.parse(row).ciphertext.slice(2), 'hex'));
const activeVersion = async () => (await client.listKeys({ keys: [bound.key] }))[0]?.activeVersion;

async function stored(version: 3 | 4, writer = client): Promise<Buffer> {
  const field = { ...bound, plaintext: 'card' };
  return version === 3
    ? await aesV3Envelope(writer, field)
    : Buffer.from((await writer.seal(field)).ciphertext);
}

/** Runs the command that a failure printed, and returns its output. */
async function follow(failure: string, input = ''): Promise<string> {
  const line = /^next: .*`lastmile (.*)`$/m.exec(failure)[1];
  const words = line.match(/'.*?'|\S+/g).map((word) => word.replaceAll("'", ''));
  const { code, out, err } = await typeIn(instance.directory, words, input, {
    LASTMILE_INSTANCE: instance.directory,
  });
  expect(code, err).toBe(0);
  return out;
}

const textOf = async (reader: Lastmile, ciphertext: Uint8Array) =>
  Buffer.from((await reader.open({ ...bound, ciphertext })).plaintext).toString();

test('the CLI decrypts and re-encrypts what `sealStream` writes, and `open` reads the result', async () => {
  const plaintext = Buffer.alloc(200_000, 'report');
  writeFileSync(at('plain'), plaintext);
  await pipeline(
    client.sealStream({ ...bound, plaintext: createReadStream(at('plain')) }),
    createWriteStream(at('sealed')),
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
  await expect.poll(activeVersion, { timeout: 120_000 }).toBe(2);
  await cli('re-encrypt', at('sealed'));
  const ciphertext = readFileSync(at('sealed'));
  const opened = await client.open({ ...bound, ciphertext });
  expect([plaintext.equals(opened.plaintext), opened.version, versionOf(ciphertext)]).toEqual([true, 2, 4]);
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
  const { ciphertext } = await client.seal({ ...bound, plaintext: 'card' });
  await expect(client.decrypt({ ...notes, ciphertext: wrappedOf(ciphertext) })).rejects.toMatchObject(
    REJECTED,
  );
  const note = Buffer.alloc(32, 'note');
  const { ciphertext: wrapped } = await client.encrypt({ ...notes, plaintext: note });
  const fromNote = (envelopeVersion: 3 | 4) =>
    Buffer.concat(
      sealInMemory({ envelopeVersion, plaintext: note, wrapped }, Buffer.from('row 1'), Buffer.from('other')),
    );
  // This puts the note in the cache, as a key for version 3 only.
  expect(await textOf(allowing, fromNote(3))).toBe('other');
  await expect(textOf(allowing, fromNote(4))).rejects.toMatchObject(REJECTED);
  const markedAsRsa = fromNote(3).with(31, 2);
  for (const envelope of [fromNote(3), fromNote(4), markedAsRsa])
    await expect(textOf(client, envelope)).rejects.toMatchObject(REJECTED);
});

test('an envelope does not open with the magic of the other version, even if its key is cached', async () => {
  for (const [version, other] of [
    [3, '4'],
    [4, '3'],
  ] as const) {
    const ciphertext = await stored(version);
    expect(await textOf(allowing, ciphertext)).toBe('card');
    await expect(textOf(allowing, ciphertext.with(19, other.charCodeAt(0)))).rejects.toMatchObject(REJECTED);
  }
});

test.each([
  [3, 're-encrypt --new-data-key --allow-aes-envelope-v3'],
  [4, 're-encrypt --refuse-aes-envelope-v3'],
  [4, 're-encrypt --new-data-key'],
] as const)(
  'a file and a record of version %i have version 4 after `%s`, and count once',
  async (from, line) => {
    await using writer = await connect({
      profile: 'payments',
      instance: instance.directory,
      deadlineMs: 60_000,
    });
    const file = await stored(from, writer);
    const record = await stored(from, writer);
    const outstanding = async () =>
      Number(
        JSON.parse((await attempt(`keys outstanding ${bound.key}@${await activeVersion()} --json`, [])).out)
          .total,
      );
    const before = await outstanding();
    writeFileSync(at('card'), file);
    expect(await attempt(`${line} card`)).toMatchObject({ code: 0, err: '' });
    const { out } = await attempt(`${line} --records --key ${bound.key}`, BOUND_FLAGS, rowOf(record));
    for (const result of [readFileSync(at('card')), ...envelopesIn(out)])
      expect([versionOf(result), await textOf(client, result)]).toEqual([4, 'card']);
    expect([before >= 2, await outstanding()]).toEqual([true, before]);
  },
);

test('`decrypt` reads version 3 only with the option that its refusal names', async () => {
  writeFileSync(at('old'), await stored(3));
  const line = `decrypt ${bound.key} old`;
  expect(await attempt(line)).toMatchObject({
    code: 4,
    out: '',
    err: expect.stringMatching(
      /re-encrypt FILE --new-data-key --allow-aes-envelope-v3.* with --allow-aes-envelope-v3/,
    ),
  });
  expect(await attempt(`${line} --allow-aes-envelope-v3`)).toMatchObject({ code: 0, out: 'card' });
});

test.each([
  're-encrypt old',
  're-encrypt old --new-data-key',
  're-encrypt --records --key payments/data',
  're-encrypt --records --key payments/data --new-data-key',
])('`%s` refuses version 3, and prints the command that converts it', async (line) => {
  const ciphertext = await stored(3);
  writeFileSync(at('old'), ciphertext);
  const { code, out, err } = await attempt(line, BOUND_FLAGS, rowOf(ciphertext));
  expect([code, out.includes('ciphertext'), readFileSync(at('old'))]).toEqual([1, false, ciphertext]);
  const converted = await follow(err, rowOf(ciphertext));
  const [result] = line.includes('--records') ? envelopesIn(converted) : [readFileSync(at('old'))];
  expect(await textOf(client, result)).toBe('card');
});

test('`re-encrypt` does not take --allow-aes-envelope-v3 for a rewrap', async () => {
  expect(await attempt('re-encrypt old --allow-aes-envelope-v3')).toMatchObject({ code: 2 });
});

test("`audit find` traces an envelope's wrapped key, but does not vouch for its content", async () => {
  const find = (content: Uint8Array) => {
    writeFileSync(at('found'), content);
    return attempt('audit find --file found --as auditor', []);
  };
  for (const ciphertext of [await stored(3), await stored(4)]) {
    expect(await find(ciphertext)).toMatchObject({
      code: 5,
      out: expect.stringMatching(/DATA KEY ONLY.*generate-data-key/s),
    });
    for (const foreign of [ciphertext.with(60, ciphertext[60] ^ 1), ciphertext.subarray(0, 30)])
      expect(await find(foreign)).toMatchObject({ code: 4, out: expect.stringContaining('NOT FOUND') });
  }
});

test('after a theft, rewraps fail, and the printed command replaces every data key', async () => {
  const dataKeyOf = async (envelope: Uint8Array) => {
    const request = { ...bound, ciphertext: wrappedOf(envelope), associatedData: 'lastmile-envelope-v4\0' };
    return (await client.decrypt(request)).plaintext.toHex();
  };
  await using writer = await connect({
    profile: 'payments',
    instance: instance.directory,
    deadlineMs: 60_000,
    dataKeyCache: { maxAgeMs: 3_600_000, maxUses: 100 },
  });
  const stolen = await activeVersion();
  const shared = [await stored(4, writer), await stored(4, writer)];
  expect(await attempt(`keys rotate ${bound.key} --reason test`, [])).toMatchObject({ code: 0 });
  await expect.poll(activeVersion, { timeout: 120_000 }).toBe(stolen + 1);
  const rows = [...shared, (await client.rewrap({ ...bound, ciphertext: shared[0] })).ciphertext];
  const known = await dataKeyOf(shared[0]);
  expect(
    await attempt(`keys compromise ${bound.key}@${stolen} --still-decrypt --reason test`, []),
  ).toMatchObject({ code: 0 });

  for (const ciphertext of rows)
    await expect(client.rewrap({ ...bound, ciphertext })).rejects.toMatchObject({ reason: 'KEY_UNUSABLE' });
  const input = rows.map(rowOf).join('');
  const records = await attempt(`re-encrypt --records --key ${bound.key}`, BOUND_FLAGS, input);
  expect(records).toMatchObject({ code: 1, out: '' });
  for (const [i, row] of rows.entries()) writeFileSync(at(`row-${i}`), row);
  const files = await attempt('re-encrypt row-0 row-1 row-2');
  expect([files.code, readFileSync(at('row-0'))]).toEqual([1, rows[0]]);

  await follow(files.err);
  const results = [
    ...envelopesIn(await follow(records.err, input)),
    ...rows.map((_, i) => readFileSync(at(`row-${i}`))),
  ];
  expect(await Promise.all(results.map((result) => textOf(client, result)))).toEqual(Array(6).fill('card'));
  expect(new Set([known, ...(await Promise.all(results.map(dataKeyOf)))]).size).toBe(7);
});
