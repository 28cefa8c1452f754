// @module-tag slow
// @module-tag starts-first

/**
 * An operator maintains two HSMs with 1,000 key versions while a workload uses 100 keys. No request may fail, and the
 * SDK's retries are off. For a smaller estate, set LASTMILE_ESTATE_VERSIONS=100.
 */

import { createRequire } from 'node:module';
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import type { LastmileClient } from '../../broker/client/client.ts';
import { type ControlClient, connectControl } from '../../broker/client/control-client.ts';
import { roleUsers } from '../../hsm-adapters/processes/isolation.ts';
import type { Filling } from '../fakes/commands/guide.ts';
import { ALWAYS } from '../fakes/modules/faulty-cryptoki.ts';
import { FlatCryptoki } from '../fakes/modules/flat-cryptoki.ts';
import { type EstateKey, SteadyUse } from './estate/steady-use.ts';
import { installedSdk } from './harness/packages.ts';
import { eventually, Site } from './harness/site.ts';
import { connectOptions } from './rotation/direct.ts';

const VERSIONS = Number(process.env['LASTMILE_ESTATE_VERSIONS'] || 1000);
const USED_KEYS = keysOf('shop', Math.ceil(VERSIONS / 10));
const IDLE_KEYS = keysOf('archive', VERSIONS - USED_KEYS.length);
/** Long enough for requests to meet untested keys. `npm run bench -- --only estate` measures at 10 ms. */
const ROUND_TRIP_MS = 1;
const FIRST_PIN = 'first-pin';
const NEXT_PIN = 'the-next-pin';

const opened = new AsyncDisposableStack();
let site: Site;
let operator: ReturnType<Site['as']>;
/** Creates the estate and observes it. A command for each key or poll would take most of the journey's time. */
let control: ControlClient;
let client: LastmileClient;
let a: FlatCryptoki;
let b: FlatCryptoki;
let use: SteadyUse;

function keysOf(team: string, count: number): EstateKey[] {
  return Array.from({ length: count }, (_, i) => ({
    key: `${team}/key-${i}`,
    purpose: i % 2 === 0 ? 'sign' : 'encrypt',
  }));
}

async function createKeys(keys: readonly EstateKey[]): Promise<void> {
  for (const { key, purpose } of keys)
    await control.admin('CreateKey', {
      key,
      purpose,
      algorithms: [purpose === 'sign' ? 'ES256' : 'A256GCM'],
    });
}

/** Returns the arguments of the `lastmile` commands in a block of the manual. */
function commandsIn(block: string): string[] {
  return block.match(/(?<=^lastmile ).*/gm) ?? expect.unreachable(`no command in: ${block}`);
}

/** Runs the first block under a guide's heading as the operator. */
async function follow(page: string, heading: string, fill: Filling = {}): Promise<void> {
  const block = site.guide(`docs/guides/${page}.md`).take(heading, fill);
  for (const command of commandsIn(block)) {
    // This one contacts no broker, so it takes no client profile.
    if (command === 'config share') await site.run(`lastmile ${command}`);
    else await operator.run(command);
  }
}

function setTokens(settings: object): void {
  site.editConfig(({ tokens }) => {
    for (const token of tokens) Object.assign(token, settings);
  });
}

async function token(name: string) {
  const { tokens } = await control.admin('ListTokens', {});
  return tokens.find((one) => one.name === name) ?? expect.unreachable(`no token ${name}`);
}

function untilHealthy(name: string): Promise<void> {
  return eventually(async () => {
    const { state, untestedKeys, unusableKeys, marks } = await token(name);
    expect({ state, untestedKeys, unusableKeys, marks }).toEqual({
      state: 'ready',
      untestedKeys: 0,
      unusableKeys: [],
      marks: [],
    });
  });
}

/** Waits for one more use of every key. Each test reports only the failures since the previous one. */
async function expectNoFailure(): Promise<void> {
  await use.round();
  const failures = use.failures.splice(0);
  expect(failures.slice(0, 5), `${failures.length} requests failed`).toEqual([]);
}

beforeAll(async () => {
  a = opened.use(new FlatCryptoki('hsm-a', FIRST_PIN));
  b = opened.use(new FlatCryptoki('hsm-b', FIRST_PIN));
  for (const [position, device] of [a, b].entries())
    device.restrictTo(roleUsers({ uidBase: 64_000 }).worker(position)!);
  site = opened.adopt(await Site.create(), (created) => created.remove());
  const pin = { file: site.write('first.pin', FIRST_PIN) };
  await site.init({ name: 'a', ...a.settings, pin }, { name: 'b', ...b.settings, pin });
  setTokens({ sessions: 16 });
  await site.addWorkload('shop', ['sign', 'verify', 'encrypt', 'decrypt']);
  await site.start();
  operator = site.as('operator');
  control = opened.use(await connectControl(connectOptions(site, 'operator', 'control')));
  await untilHealthy('a');
  await untilHealthy('b');
  // The device has no Ed25519.
  for (const step of ['keys create lastmile/log', 'audit verifier-key'])
    await operator.run(site.printedStep(step).replace('lastmile ', '').replace('Ed25519', 'ES256'));
  // The keys in use come last by age and by name, so the background tests reach them last.
  await createKeys([...IDLE_KEYS, ...USED_KEYS]);
  for (const device of [a, b]) device.delay(ROUND_TRIP_MS);

  const installed = createRequire(await installedSdk());
  const options = { ...connectOptions(site, 'shop', 'target'), maxAttempts: 1 };
  client = opened.use(await installed('lastmile-client').connect(options));
  use = opened.adopt(new SteadyUse(client, USED_KEYS), (running) => running.stop());
  use.start();
});

afterEach(async ({ task }) => {
  if (task.result?.state !== 'fail') return;
  const { out, err } = await operator.attempt('status');
  process.stderr.write(`${(err + out).slice(0, 3000)}\n${site.broker?.output().slice(-3000)}\n`);
});

afterAll(() => opened.disposeAsync());

it('both tokens hold the whole estate, and every key in use serves', async () => {
  for (const name of ['a', 'b']) {
    const { keys } = await token(name);
    expect(keys.filter((key) => !key.startsWith('lastmile/'))).toHaveLength(VERSIONS);
  }
  await expectNoFailure();
});

it('a bulk rotation replaces every key in use and fails no request', async () => {
  await follow('rotate-keys', 'Rotate in bulk', {
    'born-on:firmware<7.8.4': 'shop/*',
    'token=b': "'shop/*'",
    '--overlap 1h': '--overlap 1s',
  });
  await eventually(() => expect([...use.versions.values()]).toEqual(USED_KEYS.map(() => 2)));
  await expectNoFailure();
});

it('a worker that crashes in a signature returns by itself and fails no request', async () => {
  const { restarts } = await token('a');
  a.faults.crash('C_Sign');
  await eventually(async () => {
    await use.burst();
    expect(a.faults.fired('C_Sign')).toBe(1);
  });
  await eventually(async () => expect((await token('a')).restarts).toBe(restarts + 1));
  await untilHealthy('a');
  await expectNoFailure();
});

it('a PIN change on both tokens fails no request and no login', async () => {
  const pin = { file: site.write('next.pin', NEXT_PIN) };
  setTokens({ next_pin: pin });
  await follow('maintain-tokens', 'Change a PIN');
  setTokens({ pin, next_pin: undefined });
  await operator.run('config reload');
  await site.run('rm first.pin');
  expect([a.pin, b.pin]).toEqual([NEXT_PIN, NEXT_PIN]);
  expect([a.faults.wrongPins, b.faults.wrongPins]).toEqual([0, 0]);
  await expectNoFailure();
});

it('a firmware update after which one token refuses to encrypt fails no request, and `status` names the fault', async () => {
  const guide = site.guide('docs/guides/maintain-tokens.md');
  const [drain = ''] = commandsIn(guide.take('Readmit a token'));
  const [readmit = ''] = commandsIn(
    guide.take('Readmit a token', { '91aa03c4f6b27e58/7.9/fips': 'hsm-b/7.9/unknown' }),
  );
  await operator.run(drain);
  // In FIPS mode, many HSMs refuse an IV that they did not generate.
  b.faults.flash(7, 9);
  b.faults.fail('C_EncryptInit', 'CKR_MECHANISM_PARAM_INVALID', ALWAYS);
  expect(await operator.run(readmit)).toContain('b fails to');
  await use.burst();
  await expectNoFailure();

  expect(await token('b')).toMatchObject({ firmware: '7.9' });
  const { out, err } = await operator.attempt('status');
  expect(err + out).toContain('token b fails to encrypt A256GCM');
  const signatures = b.faults.calls('C_Sign');
  await eventually(async () => {
    await use.burst();
    expect(b.faults.calls('C_Sign'), 'token b still signs').toBeGreaterThan(signatures);
  });
});

it('a live upgrade beside the refusing token tests every version and fails no request', async () => {
  const { workerPid } = await token('a');
  await follow('upgrade', '');
  const upgraded = await token('a');
  expect(upgraded.workerPid).not.toBe(workerPid);
  expect(upgraded.untestedKeys).toBe(0);
  await use.burst();
  await expectNoFailure();
});

it('the token returns to full service by itself once it encrypts again', async () => {
  await eventually(async () => {
    await use.burst();
    expect((await token('b')).marks).not.toEqual([]);
  });
  const encryptions = b.faults.calls('C_Encrypt');
  b.faults.heal();
  await untilHealthy('b');
  await eventually(() => expect(b.faults.calls('C_Encrypt')).toBeGreaterThan(encryptions));
  await expectNoFailure();
});

it('after a restart every key serves, earlier ciphertexts decrypt and the audit log verifies', async () => {
  await use.stop();
  await site.restart();
  // Only waits for the client to reconnect: this call uses no key.
  await eventually(() => client.identity());
  await use.burst();
  expect(use.failures).toEqual([]);
  expect(await use.readBack()).toBe(2 * USED_KEYS.filter(({ purpose }) => purpose === 'encrypt').length);
  expect([a.faults.wrongPins, b.faults.wrongPins]).toEqual([0, 0]);
  expect(await operator.run('audit verify --verifier-key @log.vkey')).toMatch(/^result: +valid$/m);
});
