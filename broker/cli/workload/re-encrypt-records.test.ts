import { afterAll, expect, it } from 'vitest';
import { CommandLine } from '../../../test/fakes/command-line.ts';

const cli = await CommandLine.start();
afterAll(() => cli.stop());
cli.answers('ReEncrypt', {
  ciphertext: Buffer.from('new'),
  version: 1,
  log: {},
  encryptionContextBound: true,
});
const convert = (record: object, flags = '') =>
  cli.run(`re-encrypt --records --key k --as payments ${flags}`.trim().split(' '), {
    stdin: Buffer.from(JSON.stringify({ id: 1, ciphertext: 'AAAA', ...record })),
  });

it("binds a record to its own encryption context and to the command's", async () => {
  await convert({ encryptionContext: { customer: 'acme' } }, '--encryption-context table=cards');
  expect(cli.seen.encryptionContext).toEqual({ customer: 'acme', table: 'cards' });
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
])('rejects %s', async (flags, message) => {
  expect(await convert({}, flags)).toMatchObject({ code: 2, err: expect.stringContaining(message) });
});
