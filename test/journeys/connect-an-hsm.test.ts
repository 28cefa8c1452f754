// @module-tag slow

/**
 * Runs every command of docs/guides/connect-an-hsm.md, on the token of its section "Try SoftHSM2". The host has the
 * default paths, and no systemd. Each test builds on those before it.
 */

import { afterAll, beforeAll, expect, it } from 'vitest';
import { parse } from 'yaml';
import type { Guide } from '../fakes/commands/guide.ts';
import { MODULE } from '../fakes/instance/instance-tokens.ts';
import { installedCommands } from './harness/packages.ts';
import { eventually, type Site } from './harness/site.ts';
import { softHsmToken } from './harness/tokens.ts';
import { createHost, openTutorial } from './production/tutorial.ts';

const CONFIG = '/etc/lastmile/lastmile.yaml';
const OVERRIDES = { omits: ['CKA_COPYABLE'], private_public_keys: true };
/** The figures that depend on the machine's speed. */
const RATES = { '5007/s': '…', '542/s': '…', '`sessions: 8`': '…' };

let site: Site;
let guide: Guide;

beforeAll(async () => {
  site = await createHost(await installedCommands());
  // As Debian's package does. The host's /var/lib starts empty.
  await site.run('install -d -m 2770 -g softhsm /var/lib/softhsm /var/lib/softhsm/tokens');
  guide = site.guide('docs/guides/connect-an-hsm.md', {
    fill: { 'sudo ': '', '/opt/hsm/lib/libpkcs11.so': MODULE },
  });
  guide.without('Try SoftHSM2');
});

afterAll(() => site?.remove());

it('finds and tests a new SoftHSM2 token, and leaves no key on it', async () => {
  const softHsm = site.guide('docs/guides/connect-an-hsm.md').only('Try SoftHSM2');
  await softHsm.follow();
  expect(softHsm.left()).toEqual([]);
  const listObjects = () => site.run("find /var/lib/softhsm/tokens -name '*.object'");
  const before = await listObjects();

  await guide.follow('1.');
  await guide.follow('2.', RATES);
  expect(await listObjects()).toBe(before);
});

it('writes the overrides to the configuration of a broker that has its own SPIFFE issuer', async () => {
  await guide.next('3.');
  const { tokens } = parse(site.read(CONFIG).toString());
  expect(tokens).toMatchObject([
    { profile: 'generic', label: 'payments', sessions: 16, overrides: OVERRIDES },
  ]);
  await site.run('rm -rf /etc/lastmile /var/lib/lastmile');
});

it('adds a second token to a running broker, which then signs with it', async () => {
  const pin = { file: 'token.pin' };
  const first = { name: 'a', module: MODULE, profile: 'softhsm2', label: 'payments', pin, environment: {} };
  const tutorial = await openTutorial(site, first);
  await tutorial.next('2.');
  await tutorial.next('3.');

  const second = softHsmToken(site, 'second', 1);
  const [entry] = parse(guide.take('Add the overrides')).tokens;
  site.write(`/etc/lastmile/${entry.pin.file}`, site.read('second.pin'));
  site.editConfig(({ tokens }) =>
    tokens.push({ ...entry, label: second.label, environment: second.environment }),
  );
  const slots = await site.run(
    `SOFTHSM2_CONF=${second.environment['SOFTHSM2_CONF']} softhsm2-util --show-slots`,
  );
  const [, serial = ''] = /Serial number: +(\w+)/.exec(slots) ?? [];
  await guide.follow('Add the overrides', { aac104f604513526: serial });
  expect(guide.left()).toEqual([]);

  await eventually(async () => expect(await site.run('lastmile tokens list')).toMatch(/^b +ready /m));
  await site.run('lastmile keys create orders/jwt --purpose sign --algorithm ES256 --token b');
  await tutorial.next('4.', { 'create orders/jwt (sign, ES256)': 'keep orders/jwt…' });
  await tutorial.next('5.');
  expect(site.read('root/first.sig')).toHaveLength(64);
});
