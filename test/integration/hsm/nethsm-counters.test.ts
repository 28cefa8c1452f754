/** A real worker, on SoftHSM2, reads counters from the mock NetHSM. test/journeys/nethsm-reconciliation.test.ts adds Nitrokey's module. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import type { TokenConfig } from '../../../hsm-adapters/adapter.ts';
import { SupervisedChild } from '../../../hsm-adapters/processes/child-process.ts';
import { pinSource } from '../../../hsm-adapters/supervisor/pin-source.ts';
import { createTokenAdapter } from '../../../hsm-adapters/supervisor/token-supervisor.ts';
import { UseMeter } from '../../../hsm-adapters/supervisor/use-meter.ts';
import { workerSpec } from '../../../hsm-adapters/supervisor/worker-start.ts';
import { MODULE } from '../../fakes/instance/instance-tokens.ts';
import { FakeLedger } from '../../fakes/tokens/fake-token-worker.ts';
import { createToken } from '../../fakes/vendor-token.ts';
import { becomes } from '../../fault/tokens/harness.ts';
import { NetHsm } from '../../journeys/devices/nethsm.ts';

const ON_SOFTHSM = { type: 'ec', label: 'old', id: Buffer.from('old') } as const;
const hex = (id: string) => Buffer.from(id, 'latin1').toString('hex');

async function start({ fingerprint = '', moreConfig = '', spec = {} } = {}) {
  const device = new NetHsm();
  const directory = mkdtempSync(join(tmpdir(), 'lastmile-nethsm-'));
  await device.start();
  device.addKey('one', 'ES256');
  device.addKey('0---00FF', 'ES256');
  const url = `https://${device.placeholders['nethsm.example.org']}/api/v1`;
  const [path, moduleConfig] = [join(directory, 'pin'), join(directory, 'p11nethsm.conf')];
  writeFileSync(path, device.pin, { mode: 0o600 });
  writeFileSync(moduleConfig, `operator: { username: operator }\nurl: ${url}\n${moreConfig}`);
  const owner = { uid: process.getuid!(), gid: process.getgid!() };
  const fingerprints = [fingerprint || device.placeholders.FINGERPRINT.replaceAll(':', '').toLowerCase()];
  const config: TokenConfig = {
    name: 'a',
    module: MODULE,
    profile: 'softhsm2',
    label: 'a',
    pin: { kind: 'file', path },
    sessions: 2,
    directory,
    environment: {
      SOFTHSM2_CONF: createToken(directory, { label: 'a', pin: device.pin, owner, keys: [ON_SOFTHSM] }),
    },
    groups: [],
    hangLimitMs: 120_000,
    usageApi: { url, user: 'operator', fingerprints, moduleConfig },
  };
  const [meter, ledger] = [new UseMeter(), new FakeLedger()];
  const logins = { hold: undefined as string | undefined, isPinBeingReplaced: false };
  const token = createTokenAdapter({
    config,
    meter,
    ledger,
    log: () => undefined,
    loginCheck: () => logins.hold,
    isPinBeingReplaced: () => logins.isPinBeingReplaced,
    startWorker: (usual, handlers) => new SupervisedChild({ ...usual, ...spec }, handlers),
  });
  onTestFinished(async () => {
    await token.close();
    await device.stop();
    rmSync(directory, { recursive: true });
  });
  await becomes(token, ({ state }) => state === 'ready');
  const { serial } = token.info!;
  return {
    config,
    device,
    token,
    logins,
    readAttribute: (source: number, ids: string[]) =>
      meter.of(serial).readCounters({ source, ckaIds: ids.map(hex) }),
    lastLogin: () => ledger.lookup(serial, `file:${path}`),
    read: (ids = ['one', '\x00\xff']) =>
      meter.of(serial).readCounters({ source: 'api', ckaIds: ids.map(hex) }),
  };
}

it('reads the counters of plain and encoded IDs, names absent keys, and outlasts an outage', async () => {
  const { device, read, token } = await start();
  for (const outage of device.outages) {
    await device.beginOutage(outage);
    expect(await read(), outage).toMatchObject({
      problem: expect.stringMatching(/status|refused|ECONN|hang up/),
    });
    await device.recover();
  }
  // The refused login has barred the user for a second.
  await expect.poll(async () => (await read())?.problem, { timeout: 60_000 }).toBeUndefined();
  expect(await read(['one', '\x00\xff', 'other', '../system/info'])).toEqual({
    counters: new Map([
      [hex('one'), 0],
      ['00ff', 0],
    ]),
    absent: new Set([hex('other'), hex('../system/info')]),
  });
  expect([token.state, token.restarts]).toEqual(['ready', 0]);
});

it.each([
  ['the certificate has another fingerprint', { fingerprint: '00'.repeat(32) }, 'sha256_fingerprints'],
  ['the module retries requests', { moreConfig: 'retries: { count: 3, delay_seconds: 1 }' }, '`retries`'],
  [
    'the worker was started like any other',
    { spec: { needsNetwork: undefined } },
    /--allow-net|ERR_ACCESS_DENIED/,
  ],
])('sends no PIN and keeps serving if %s', async (_, options, why) => {
  const { device, read, token } = await start(options);
  expect((await read())?.problem).toMatch(why);
  expect([device.directRequests, token.state]).toEqual([0, 'ready']);
});

it('sends no PIN while logins are held or the PIN is replaced, and gives only this worker the network', async () => {
  const { config, device, read, logins } = await start();
  logins.hold = 'its logins are held';
  await expect(read()).rejects.toThrow('its logins are held');
  Object.assign(logins, { hold: undefined, isPinBeingReplaced: true });
  await expect(read()).rejects.toThrow('the new PIN');
  expect(device.directRequests).toBe(0);
  logins.isPinBeingReplaced = false;
  await read();
  expect(device.directRequests).toBe(2);

  const pin = pinSource(config.pin, () => undefined);
  const ofPinChange = workerSpec(config, pin, undefined, undefined, { next: pin, receipt: '/receipt' });
  const withoutApi = workerSpec({ ...config, usageApi: undefined }, pin, undefined);
  expect([ofPinChange.needsNetwork, withoutApi.needsNetwork]).toEqual([undefined, undefined]);
});

it('ends a reading at the first refused login, and does not block the token', async () => {
  const { device, read, token, lastLogin } = await start();
  await device.beginOutage('cut off from its database');
  expect((await read())?.problem).toContain('refused the passphrase');
  expect([device.directRequests, token.state, await lastLogin()]).toEqual([1, 'ready', 'clear']);
});

it('reads an attribute of a key that was never bound, and tells an absent key from one without the attribute', async () => {
  const { readAttribute } = await start();
  // CKA_CLASS stands in for a counter, because SoftHSM2 has none. A private key's is 3.
  expect(await readAttribute(0, ['old', 'other'])).toEqual({
    counters: new Map([[hex('old'), 3]]),
    absent: new Set([hex('other')]),
  });
  expect(await readAttribute(0x8000_0101, ['old'])).toEqual({ counters: new Map(), absent: new Set() });
});
