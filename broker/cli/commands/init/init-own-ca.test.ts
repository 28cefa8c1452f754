// @module-tag heavy

import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { afterAll, describe, expect, it, onTestFinished } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';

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
  ['--pin-file ./absent', 'there is no file'],
])('rejects %s before it tests the token or writes a file', async (flags, message) => {
  expect(await cli.run(`${INIT} ${flags}`.split(' '))).toMatchObject({
    code: 2,
    err: expect.stringContaining(message),
  });
  expect(cli.calls).toEqual([]);
  expect(existsSync(cli.path('etc'))).toBe(false);
});

describe('after the token test', () => {
  const PIN_TIME = new Date('2020-01-01');
  // The PIN is only copied from a directory that is hidden from the systemd unit, which TMPDIR may not be.
  const hidden = mkdtempSync('/tmp/lastmile-pin-');
  afterAll(() => rmSync(hidden, { recursive: true }));
  writeFileSync(`${hidden}/pin`, '123456', { mode: 0o600 });
  utimesSync(`${hidden}/pin`, PIN_TIME, PIN_TIME);
  writeFileSync(cli.path('passphrase'), 'a long passphrase', { mode: 0o600 });

  function init(directory: string, examined = {}, sessions = 2) {
    onTestFinished(() => void cli.calls.splice(0));
    cli.doctorReport = {
      tokens: [],
      closed: [],
      findings: [],
      profile: { name: 'generic' },
      recommended: `tokens: [{sessions: ${sessions}}]`,
      examined: { end: 'done', login: 'accepted', loads: [{ wrong: 0 }], logKey: 'Ed25519', ...examined },
    };
    return cli.run(
      `${INIT} --pin-file ${hidden}/pin --ca-passphrase-file passphrase --directory ${directory}`.split(' '),
    );
  }

  it.each([
    [
      'gave a wrong result',
      {
        loads: [
          { wrong: 0, sessions: 1 },
          { wrong: 1, sessions: 1 },
        ],
      },
      'not usable in production',
    ],
    ['rejected the PIN', { login: 'rejected' }, 'login failed'],
  ])('writes nothing if the token %s', async (_, examined, message) => {
    expect(await init('etc', examined)).toMatchObject({ code: 1, err: expect.stringContaining(message) });
    expect(existsSync(cli.path('etc'))).toBe(false);
  });

  it('accepts a module that is wrong only under concurrency, and only with one session', async () => {
    const examined = { sessions: { opened: 10 }, loads: [{ wrong: 1, failed: 0, sessions: 2 }] };
    expect((await init('single --sessions 2', examined, 1)).err).toContain('not usable in production');
    expect(await init('single', examined, 1)).toMatchObject({ code: 0 });
    expect(readFileSync(cli.path('single/lastmile.yaml'), 'utf8')).toMatch(/sessions: 1$/m);
  });

  it('refuses to repeat the set-up with another administrator', async () => {
    expect(await init('twice')).toMatchObject({ code: 0 });
    const { err } = await init('twice --administrator spiffe://prod.example/human/bob');
    expect(err).toContain('lastmile.yaml already exists with other content');
  });

  it.each([
    ['size', '1234567', PIN_TIME],
    ['time', '654321', new Date('2021-01-01')],
  ])('neither uses nor replaces a PIN copy of another %s', async (_, other, time) => {
    // The PIN is only copied to a directory that the systemd unit can see.
    const directory = mkdtempSync('/dev/shm/lastmile-');
    onTestFinished(() => rmSync(directory, { recursive: true }));
    const copy = `${directory}/secrets/token-a.pin`;
    mkdirSync(`${directory}/secrets`, { mode: 0o700 });
    writeFileSync(copy, other, { mode: 0o600 });
    utimesSync(copy, time, time);
    expect((await init(directory)).err).toContain(`${copy} already exists with other content`);
    expect(readFileSync(copy, 'utf8')).toBe(other);
    expect(existsSync(`${directory}/lastmile.yaml`)).toBe(false);
  });
});

it('does not adopt a policy that is already in the directory', async () => {
  mkdirSync(cli.path('used'));
  writeFileSync(cli.path('used/policy.yaml'), 'version: 1\n');
  const { err } = await cli.run(`${INIT} --directory used`.split(' '));
  expect(err).toContain('policy.yaml already exists with other content');
});
