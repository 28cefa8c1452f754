import { existsSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { afterAll, expect, it } from 'vitest';
import { CommandLine } from '../../../test/fakes/command-line.ts';

const cli = await CommandLine.start();
afterAll(() => cli.stop());
for (const name of ['data', 'lib', 'backup/state']) mkdirSync(cli.path(name), { recursive: true });
for (const name of ['backup/manifest.json', 'lib/module.so']) writeFileSync(cli.path(name), '');
symlinkSync('data', cli.path('link'));
const INIT = `init --production --own-ca --directory etc --data data --administrator spiffe://prod.example/human/alice --module ${cli.path('lib/module.so')} --label a --pin-file pin --ca-dir ca`;

it.each([
  ['--ca-dir etc/ca', 'must be outside'],
  ['--ca-dir link/new/ca', 'must be outside'],
  ['--ca-dir backup/ca', 'must be outside'],
  ['--ca-passphrase-file data/passphrase', 'must be outside'],
  ['--pin-file absent', 'there is no file'],
])('rejects %s before it tests the token or writes a file', async (flags, message) => {
  expect(await cli.run(`${INIT} ${flags}`.split(' '))).toMatchObject({
    code: 2,
    err: expect.stringContaining(message),
  });
  expect(cli.calls).toEqual([]);
  expect(existsSync(cli.path('etc'))).toBe(false);
});
