/** `audit collect-yubihsm` with the real yubihsm-shell on a mock device, without a broker. Each test builds on those before it. */

import { existsSync } from 'node:fs';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { YubiHsm } from './devices/yubihsm.ts';
import { eventually, Site } from './harness/site.ts';

const opened = new AsyncDisposableStack();
const device = opened.adopt(new YubiHsm(), (started) => started.stop());
let site: Site;
let connector: string;

const collect = (login = '--auth-key 3 --password-file collector.password') =>
  `lastmile audit collect-yubihsm ${connector} ${login} --log uses.log`;
const administer = (words: string) => site.run(`yubihsm-shell ${connector} --password password ${words}`);

beforeAll(async () => {
  await device.start();
  site = opened.adopt(await Site.create(), (created) => created.remove());
  connector = `--connector http://${device.placeholders['127.0.0.1:12345']}`;
  site.write('administrator.password', 'password\n');
  device.addKey('signing', 'ES256', 0x7c1e);
});
afterAll(() => opened.disposeAsync());

it('neither the collector nor the page raises a level under force-audit, which would stop the device', async () => {
  const forceAudit = (level: string) =>
    administer(`--action put-option --opt-name force-audit --opt-value ${level}`);
  const command = collect('--auth-key 1 --password-file administrator.password');
  await forceAudit('01');
  const { code, err } = await site.attempt(command);
  expect([code, err]).toEqual([2, expect.stringContaining('force-audit to 00')]);
  expect(err).not.toContain('command-audit to');

  const levels = device.log.levels();
  const [check = ''] = site.guide('docs/hsm/yubihsm.md').take('Prepare the device').split('\n(umask');
  const filled = check.replaceAll('--connector http://127.0.0.1:12345', `${connector} --password password`);
  expect((await site.attempt(filled)).code).toBe(1);
  expect(device.log.levels()).toEqual(levels);

  await administer('--action put-option --opt-name command-audit --opt-value 5001');
  for (let i = 0; i < 62; i++) device.log.record({ command: 0x50, authKey: 1 });
  expect(await site.attempt(command)).toMatchObject({ code: 2, err: expect.stringContaining('log is full') });
  device.log.reset();
});

it('exits without a usage log while the device does not log key uses, and prints the value that the page sets', async () => {
  const { code, err } = await site.attempt(collect('--auth-key 1 --password-file administrator.password'));
  expect(code).toBe(2);
  expect(existsSync(site.path('uses.log'))).toBe(false);
  const value = /command-audit to (\w{40}),/.exec(err)?.[1];
  expect(site.guide('docs/hsm/yubihsm.md').take('Prepare the device')).toContain(`--opt-value ${value}\n`);

  const fill = { ...device.placeholders, '--authkey 1': '--authkey 1 --password password' };
  await site.guide('docs/hsm/yubihsm.md', { fill }).follow('Prepare the device');
});

it('tries a wrong password once', async () => {
  const before = device.failedLogins;
  const result = await site.attempt(collect('--auth-key 3 --password-file administrator.password'));
  expect(result).toMatchObject({
    code: 2,
    err: expect.stringContaining('no authentication key 3 with this password'),
  });
  expect(device.failedLogins).toBe(before + 1);
});

it('exits if its key is missing or lacks a capability', async () => {
  const login = '--auth-key 4 --password-file administrator.password';
  expect(await site.attempt(collect(login))).toMatchObject({
    code: 2,
    err: expect.stringContaining('no authentication key 4'),
  });
  await administer(
    '--action put-authentication-key --object-id 4 --capabilities get-log-entries --new-password password',
  );
  expect(await site.attempt(collect(login))).toMatchObject({
    code: 2,
    err: expect.stringContaining('needs the capabilities'),
  });
});

it('refuses an ambiguous ID, and does not print a password that is given as its file', async () => {
  expect(await site.attempt(collect('--auth-key 0011 --password-file collector.password'))).toMatchObject({
    code: 2,
    err: expect.stringContaining('as hex with 0x'),
  });
  const result = await site.attempt(collect('--auth-key 3 --password-file hunter2'));
  expect(result).toMatchObject({ code: 2, err: expect.not.stringContaining('hunter2') });
});

it('outlasts an outage, refuses a second collector, and writes a signature once', async () => {
  await device.beginOutage('refusing connections');
  expect((await site.attempt(`${collect()} --once`)).code).toBe(3);
  const collector = site.spawn(`${collect()} --json`);
  await collector.says(/"event": ?"failing"/);
  await device.recover();
  await collector.says(/"event": ?"collecting"/);
  expect(await site.attempt(`${collect()} --once`)).toMatchObject({
    code: 1,
    err: expect.stringContaining('another collector'),
  });

  await administer('--action sign-ecdsa --object-id 0x7c1e --algorithm ecdsa-sha256 --in collector.password');
  const uses = () =>
    site
      .read('uses.log')
      .toString()
      .match(/^[^#\n].*/gm);
  await eventually(() => expect(uses()).not.toBeNull());
  collector.child.kill('SIGKILL');
  await collector.ended;
  await site.run(`${collect()} --once`);
  expect(uses()).toEqual([
    expect.stringMatching(/^\S+Z 12345678 7c1e sign-ecdsa key-type=asymmetric auth-key=0x0001 /),
  ]);
});
