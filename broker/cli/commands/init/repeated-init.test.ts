// @module-tag heavy

import { mkdtempSync, rmSync } from 'node:fs';
import { afterAll, describe, expect, it } from 'vitest';
import { runCommand } from '../../../../test/fakes/commands/run-command.ts';

// The systemd sandbox hides /tmp.
const cwd = mkdtempSync('/dev/shm/lastmile-init-');
afterAll(() => rmSync(cwd, { recursive: true }));
const INIT = 'init --production --administrator spiffe://example.org/human/alice --module /hsm.so';

async function init(flags: string) {
  return await runCommand(`${INIT} ${flags}`.split(' '), { cwd, env: { PATH: process.env['PATH'] } });
}

async function unapplied(flags: string): Promise<string | undefined> {
  const { code, err } = await init(flags);
  expect(code, err).toBe(0);
  return /not applied: (.*)/.exec(err)?.[1];
}

describe.each([
  [
    '--directory host --data data --label a --for systemd --sessions 3 --env A=1 --device usb --pin-file pin',
    [
      '--sessions 4',
      '--env B=2',
      '--group daemon',
      '--device /dev/hsm',
      '--profile softhsm2',
      '--label b',
      '--module /other.so',
      '--module-directory /opt',
      '--pin-file ./other.pin',
      '--login crypto-user --profile luna',
      '--overrides {"max_message_bytes":4096}',
      '--log-key ES256',
      '--user 4711',
      '--broker-id spiffe://example.org/other',
      '--certificate c',
      '--private-key ./k.pem',
      '--trust-bundle b',
      '--listen 127.0.0.1',
      '--workloads-port 1',
      '--control-port 2',
      '--metrics-port 3',
      '--data other',
    ],
  ],
  [
    '--directory box --data data --label a --for container --image hsm:10 --control-port 8444',
    ['--image hsm:1', '--control-port 2'],
  ],
  ['--directory overlay --label a --for kubernetes --image hsm:1', ['--image hsm:2', '--hsm 192.0.2.1:1']],
])('a repeated `init %s`', (first, others) => {
  it('has applied the same options', async () => {
    expect(await unapplied(first)).toBeUndefined();
    expect(await unapplied(first)).toBeUndefined();
  });

  it.each(others)('names %s', async (other) => {
    expect((await unapplied(`${first} ${other}`))?.split(', ')).toContain(other.split(' ')[0]);
  });
});

it('a repeated `init` names only the options that differ', async () => {
  const first = '--directory plain --data data --label a --sessions 3';
  await unapplied(first);
  expect(await unapplied(`${first} --for systemd --env A=1`)).toBe('--for, --env');
});

it('`init --user` leaves the instance to root, and refuses a data directory that contains it', async () => {
  const { out } = await init('--directory root/etc --data root/data --label a --user 4712');
  expect([...new Set(out.match(/chown -R 4712.*/g))]).toEqual([`chown -R 4712:4712 ${cwd}/root/data`]);
  expect(out).toContain(`chown -R 0:4712 ${cwd}/root/etc`);
  expect(await init('--directory one/etc --data one --label a --user 4712')).toMatchObject({
    code: 2,
    err: expect.stringContaining('would give'),
  });
});
