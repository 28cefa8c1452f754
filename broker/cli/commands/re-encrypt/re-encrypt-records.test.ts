import { hash } from 'node:crypto';
import { afterAll, beforeEach, describe, expect, it } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { refusal } from '../../../../test/fakes/network/fake-broker.ts';
import { sealInMemory } from '../../../client/envelope/envelope.ts';
import { ciphertextHeader, joinCiphertext } from '../../../keys/ciphertext.ts';
import { RecordForms } from './record-forms.ts';

const cli = await CommandLine.start();
afterAll(() => cli.stop());
beforeEach(() => {
  cli.answers('ReEncrypt', {
    ciphertext: Buffer.from('fbff', 'hex'),
    version: 7,
    log: {},
    encryptionContextBound: true,
  });
});
const RAW = '--raw --key-version 1';
const OWN = joinCiphertext(ciphertextHeader('A256GCM', 'k', 1), Buffer.alloc(12), Buffer.alloc(16));
const run = (lines: string | Buffer, flags = '') =>
  cli.run(`re-encrypt --records --key k --as payments ${flags}`.trim().split(' '), {
    stdin: Buffer.from(lines),
  });
const convert = (record: object, flags = '') =>
  run(JSON.stringify({ id: 1, ciphertext: 'A+A=', ...record }), flags);
const refuse = (...how: Parameters<typeof refusal>) =>
  cli.broker.answers.set('ReEncrypt', () => {
    throw refusal(...how);
  });
const hex = (bytes: unknown) => Buffer.from(bytes as Uint8Array).toString('hex');

it("binds a record to its own encryption context and to the command's", async () => {
  await convert({ encryptionContext: { customer: 'acme' } }, '--encryption-context table=cards');
  expect(cli.seen.encryptionContext).toEqual({ customer: 'acme', table: 'cards' });
});

it('prints each id unchanged, on one line of JSON that is safe on a terminal', async () => {
  const ids = [
    'ACME\u00a0GmbH',
    'a\u200cb',
    'a\u2028b\u2029c',
    '\x1b\x7f\x85\x9b\u202e',
    '\u{e0041}',
    '\ud800',
    'a\r\n',
  ];
  const { code, out } = await run(
    ids.map((id) => `${JSON.stringify({ id, ciphertext: null })}\r\n`).join(''),
  );
  expect(code).toBe(0);
  expect(out).toMatch(/^[ -~\n]+$/);
  expect(
    out
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line).id),
  ).toEqual(ids);
});

it('fails on a row that is not UTF-8, and converts the others', async () => {
  const row = '{"id":"Müller","ciphertext":"A+A=","encryptionContext":{"customer":"Müller"}}\n';
  const lines = Buffer.concat([Buffer.from(row), Buffer.from(row, 'latin1')]);
  expect(await run(lines, '--add-context')).toMatchObject({
    code: 1,
    out: '{"id":"Müller","ciphertext":"+/8="}\n',
    err: expect.stringMatching(/line 2: .*not UTF-8/),
  });
});

it('fails on a misspelt context instead of converting the record without one', async () => {
  expect(await convert({ encryption_context: { customer: 'acme' } })).toMatchObject({
    code: 1,
    out: '',
    err: expect.stringContaining('encryption_context'),
  });
});

it.each([
  ['--encryption-context a=1 --encryption-context a=2', 'given twice'],
  ['--encryption-context a', 'expected NAME=VALUE'],
  ['--raw', 'needs --key-version'],
  ['--key-version 1', 'need --raw'],
  ['--allow-aes-envelope-v3', 'needs --new-data-key'],
])('rejects %s', async (flags, message) => {
  expect(await convert({}, flags)).toMatchObject({ code: 2, err: expect.stringContaining(message) });
});

it.each([
  ['++//\nAA==\n', '', 'fbefff00', '+/8='],
  ['++//\r\nAA==\r\n', '', 'fbefff00', '+/8='],
  ['--__AA', '', 'fbefff00', '-_8'],
  ['--__AA==', '', 'fbefff00', '-_8='],
  ['++//AA', '', 'fbefff00', '+/8'],
  ['AAAA', '--output-encoding base64url-padded', '000000', '-_8='],
  ['AAAA', '--output-encoding base64-unpadded', '000000', '+/8'],
  ['--__AA==', '--output-encoding base64url', 'fbefff00', '-_8'],
  ['base64:type252:++//\nAA==', '', 'fbefff00', '+/8='],
  ['\\xc0de', '', 'c0de', '\\xfbff'],
  ['vault:v1:wN4=', '', 'c0de', 'vault:v7:+/8='],
  ['wN4=', '--output-encoding vault', 'c0de', 'vault:v7:+/8='],
  ['c0de', '--output-encoding base64', '73475e', '+/8='],
  ['0xc0', '--output-encoding base64', 'd31734', '+/8='],
  ['c0de', '--input-encoding hex', 'c0de', 'fbff'],
  ['C0DE', '--input-encoding hex', 'c0de', 'FBFF'],
  ['0xC0DE', '--input-encoding hex', 'c0de', '0xFBFF'],
  ["X'C0DE'", '--input-encoding hex', 'c0de', "X'FBFF'"],
])('reads %j with flags %j as %s and prints %s', async (text, flags, bytes, ciphertext) => {
  const { out } = await convert({ ciphertext: text, associatedData: text }, flags);
  expect(out).toBe(`${JSON.stringify({ id: 1, ciphertext })}\n`);
  expect([cli.seen.ciphertext, cli.seen.associatedData].map(hex)).toEqual([bytes, bytes]);
});

describe('a base64 record that does not show its form', () => {
  const rows = (texts: string[]) =>
    texts.map((ciphertext, id) => JSON.stringify({ id, ciphertext })).join('\n');
  const printed = (out: string) => out.match(/(?<="ciphertext":")[^"]*/g) ?? [];
  /** The result shows its alphabet, and is `growth` bytes longer. */
  const resultOf = (bytes: Uint8Array, growth: number) => Buffer.alloc(bytes.length + growth, 0xfb);
  function answer(growth: number): unknown[] {
    const requests: unknown[] = [];
    cli.broker.answers.set('ReEncrypt', ({ ciphertext }) => {
      requests.push(ciphertext);
      return { ciphertext: resultOf(ciphertext as Buffer, growth), version: 7, log: {} };
    });
    return requests;
  }

  it.each([
    { alphabet: 'base64', omitPadding: false },
    { alphabet: 'base64', omitPadding: true },
    { alphabet: 'base64url', omitPadding: false },
    { alphabet: 'base64url', omitPadding: true },
  ] as const)('takes it from earlier and later records: %j', async (form) => {
    answer(1);
    const generated = Array.from({ length: 40 }, (_, i) =>
      hash('sha256', `${i}`, 'buffer').subarray(0, 3 + (i % 20)),
    );
    const values = [Buffer.alloc(3), ...generated, Buffer.alloc(3)];
    const { code, out, err } = await run(rows(values.map((bytes) => bytes.toBase64(form))));
    expect([code, err]).toEqual([0, '42 re-encrypted\n']);
    expect(printed(out)).toEqual(values.map((bytes) => resultOf(bytes, 1).toBase64(form)));
  });

  it.each([
    [['AAA='], []],
    [['AAA'], []],
    [
      ['A+A=', 'AAA=', 'A-A='],
      ['+/s=', '-_s='],
    ],
  ])('fails without a request if %j leave its alphabet open', async (texts, results) => {
    const requests = answer(0);
    const { code, out, err } = await run(rows(texts));
    expect([code, printed(out), requests.length]).toEqual([1, results, results.length]);
    expect(err).toMatch(/base64 or base64url\nnext: add --output-encoding/);
  });

  it('needs no padding to be shown if the result has none', async () => {
    answer(0);
    expect(printed((await run(rows(['A-AA']))).out)).toEqual(['-_v7']);
  });

  it('pads the standard alphabet, unless another record is unpadded', async () => {
    answer(1);
    expect(printed((await run(rows(['A+AA', 'AAAA']))).out)).toEqual(['+/v7+w==', '+/v7+w==']);
    expect(printed((await run(rows(['A+AA', 'AAA']))).out)).toEqual(['+/v7+w', '+/v7']);
    expect(await run(rows(['AAA', 'AAA=', 'A+AA']))).toMatchObject({ code: 1 });
  });

  it('fails if the result needs the padding, and then sends no more such records', async () => {
    const requests = answer(1);
    const { code, out, err } = await run(rows(Array(100).fill('A-AA')));
    expect([code, out]).toEqual([1, '']);
    expect(err).toMatch(/is padded\nnext: add --output-encoding/);
    expect(requests.length).toBeLessThan(50);
  });

  it('holds a limited number of records while it waits for one that shows the form', async () => {
    answer(0);
    const nulls = '{"id":1,"ciphertext":null}\n'.repeat(1000);
    const { code, out } = await run(`${rows(['AAA='])}\n${nulls}${rows(['A-A='])}`);
    expect([code, printed(out)]).toEqual([1, ['-_s=']]);
  });

  it('holds at most 64 MiB while it waits', async () => {
    const stored = { bytes: { length: 16 << 20 }, form: { kind: 'base64', isPadded: true } };
    let read = 0;
    async function* records() {
      while (read++ < 100) yield { stored };
    }
    await new RecordForms(undefined).complete(records()).next();
    expect(read).toBe(4);
  });
});

it('declares the wrapped key of an envelope as a data key, and no other ciphertext', async () => {
  const none = Buffer.alloc(0);
  const dataKey = { envelopeVersion: 4, plaintext: Buffer.alloc(32), wrapped: OWN };
  const declared = [];
  for (const stored of [Buffer.concat(sealInMemory(dataKey, none, none)), OWN]) {
    await convert({ ciphertext: `\\x${hex(stored)}` });
    declared.push(Boolean(cli.seen.dataKey));
  }
  expect(declared).toEqual([true, false]);
});

it('copies NULL without a request, even if the customer is NULL too', async () => {
  refuse('INTERNAL', 'no', 'not to be asked');
  expect(await convert({ ciphertext: null, encryptionContext: { customer: null } })).toMatchObject({
    code: 0,
    out: '{"id":1,"ciphertext":null}\n',
    err: '0 re-encrypted, 1 null\n',
  });
});

it('never rounds the id of a row or a customer', async () => {
  const context = '{"customer":18446744073709551615}';
  for (const form of [context, JSON.stringify(context)]) {
    const { out } = await run(`{"id":9007199254740993,"ciphertext":"A+A=","encryptionContext":${form}}`);
    expect(out).toContain('{"id":9007199254740993,');
    expect(cli.seen.encryptionContext).toEqual({ customer: '18446744073709551615' });
  }
});

it('reads a byte order mark, CRLF and an array with one row on each line', async () => {
  expect(
    await run('\ufeff[{"id":1.0,"ciphertext":"A+A="}, \r\n {"id":"2","ciphertext":"A+A="}]\r\n'),
  ).toMatchObject({
    code: 0,
    out: '{"id":1,"ciphertext":"+/8="}\n{"id":"2","ciphertext":"+/8="}\n',
  });
});

it('joins a separate IV and tag, and ignores those of a migrated row', async () => {
  const parts = { iv: '01'.repeat(16), tag: '02'.repeat(16) };
  await convert({ ciphertext: 'c0de', ...parts }, `${RAW} --input-encoding hex`);
  expect(hex(cli.seen.ciphertext)).toBe(`c0de${parts.tag}`);
  expect(cli.seen.raw).toMatchObject({ iv: Buffer.alloc(16, 1) });
  await convert({ ciphertext: hex(OWN), ...parts }, `${RAW} --input-encoding hex`);
  expect(hex(cli.seen.ciphertext)).toBe(hex(OWN));
});

it.each([
  [{ ciphertext: undefined }, '', 'ciphertext'],
  ...['AAAAA', 'AA=', 'A+_A', 'AA AA', 'AA==AAAA', '\\xc0d', '\\xzz', 'vault:v0:AAAA'].map(
    (ciphertext): [object, string, string] => [{ ciphertext }, '', 'expected base64'],
  ),
  [{}, '--input-encoding hex', 'expected hex'],
  [{ ciphertext: '\\\\xc0de' }, '', 'psql -At'],
  [{ id: 1e30 }, '', 'id: '],
  [{ encryptionContext: { customer: null } }, '', 'customer: expected a string or an integer'],
  [{ encryptionContext: { customer: 1e30 } }, '', 'customer: expected a string or an integer'],
  [{ encryptionContext: null }, '--add-context', '--add-context needs'],
  [{ iv: 'AAAZ' }, '', 'need --raw'],
  [{ iv: 'AAAZ' }, RAW, 'iv: expected 12 to 16 bytes'],
  [{ tag: 'AAAZ' }, RAW, 'tag: expected 16 bytes'],
])('fails on the record %j with flags %j', async (record, flags, message) => {
  expect(await convert(record, flags)).toMatchObject({
    code: 1,
    out: '',
    err: expect.stringContaining(message),
  });
});

it('suggests the option only for a rejected record that looks like hex', async () => {
  const option = '--input-encoding hex';
  refuse('CIPHERTEXT_REJECTED', 'no', 'rejected');
  for (const ciphertext of ['c0de', 'C0DE00', '0xc0de', "X'C0DE'"])
    expect((await convert({ ciphertext })).err).toContain(option);
  for (const ciphertext of ['w+4=', '\\xc0de', ''])
    expect((await convert({ ciphertext })).err).not.toContain(option);
  expect((await convert({ ciphertext: 'c0de' }, option)).err).not.toContain(option);
  refuse('POLICY_DENIED', 'no', 'denied');
  expect((await convert({ ciphertext: 'c0de' }, '--output-encoding base64')).err).not.toContain(option);
});

it('names the operations that a denied workload needs', async () => {
  refuse('POLICY_DENIED', 'no', 'denied');
  expect((await convert({})).err).toMatch(/--as .* allow re-encrypt\n$/);
  expect((await convert({}, '--new-data-key')).err).toMatch(/re-encrypt, decrypt and generate-data-key\n$/);
});

it('advises one request id for all records whose outcome is unknown', async () => {
  refuse('INTERNAL', 'unknown', 'failed');
  const { err } = await run('{"id":1,"ciphertext":"A+A="}\n{"id":2,"ciphertext":"A+A="}');
  const ids = err.match(/--request-id \S+/g)!;
  expect(ids).toEqual([ids[0], ids[0]]);
});

it('reports a locked record when it adds a context', async () => {
  refuse('CIPHERTEXT_REJECTED', 'yes', 'rejected', { attempts_left: '0' });
  expect((await convert({}, '--add-context --encryption-context a=1')).err).toContain('is locked');
});

it("derives a record's request id from its ciphertext, and not from its associated data", async () => {
  const idOf = async (record: object) => {
    await convert(record, '--request-id 0123456789abcdef');
    return hex(cli.seen.requestId);
  };
  const first = await idOf({ associatedData: 'AAAA' });
  expect(await idOf({ associatedData: 'BBBB' })).toBe(first);
  expect(await idOf({ associatedData: 'AAAA', ciphertext: 'B+A=' })).not.toBe(first);
});

it('converts a JSON array on one line, and names the record that fails', async () => {
  const { code, out, err } = await run(
    '[{"id":9007199254740993,"ciphertext":null},{"id":2},{"id":3,"ciphertext":null}]',
  );
  expect(out).toBe('{"id":9007199254740993,"ciphertext":null}\n{"id":3,"ciphertext":null}\n');
  expect(err).toContain('line 1, record 2: ');
  expect(code).toBe(1);
});

it('explains that a record of an indented array spans several lines', async () => {
  const { err } = await run(JSON.stringify([{ id: 1, ciphertext: null }], null, 2));
  expect(err).toMatch(/^line 2: .*it spans several lines/);
});
