// @module-tag slow

/**
 * An operator follows "Detect direct use" in docs/hsm/nethsm.md, with Nitrokey's real module on a mock device. A second
 * program then uses the keys with the same passphrase. Each test builds on those before it.
 */

import { afterAll, beforeAll, expect, it } from 'vitest';
import { parse } from 'yaml';
import { NetHsm } from './devices/nethsm.ts';
import { eventually, Site } from './harness/site.ts';
import { type Token, vendorToken } from './harness/tokens.ts';

const KEY = 'payments/jwt';
const CREATE = '--purpose sign --algorithm ES256';

const opened = new AsyncDisposableStack();
let site: Site;
let device: NetHsm;
let token: Token;
let operator: ReturnType<Site['as']>;

beforeAll(async () => {
  site = opened.adopt(await Site.create(), (created) => created.remove());
  device = opened.adopt(new NetHsm(), (started) => started.stop());
  await device.start();
  token = vendorToken(site, device);
  await site.init(token);
  await site.addWorkload('payments', ['sign']);
  await site.start();
  await eventually(() => site.run(site.printedStep('keys create')));
  operator = site.as('operator');
  site.write('digest', Buffer.alloc(32, 1));
});
afterAll(() => opened.disposeAsync());

const sign = (key = KEY) => site.as('payments').run(`sign ${key} digest --out signature`);
const alarms = async () => JSON.parse((await operator.attempt('status --json')).out).alarms;
const reconcile = async () => JSON.parse((await operator.attempt('audit reconcile --json')).out);
const dossier = async (key: string) => JSON.parse((await operator.attempt(`keys dossier ${key} --json`)).out);
const CLEAN = { findings: [], problems: [] };

async function signDirectly(version: string): Promise<void> {
  const { objects } = await operator.json('inventory');
  const { ckaId } = objects.find((one) => `${one.key}#${one.version}` === version);
  await site.run(
    `P11NETHSM_CONFIG_FILE=nethsm.conf pkcs11-tool --module ${token.module} --login --pin '${device.pin}' ` +
      `--sign --mechanism ECDSA --id ${ckaId} --input-file digest --output-file stolen`,
  );
}

it("the alarm points to the vendor's page, and the page's settings end it", async () => {
  const unobserved = async () => (await alarms()).find(({ id }) => id === 'token-without-usage-log');
  expect((await unobserved()).remedy[0].page).toBe('docs/hsm/nethsm.md#detect-direct-use');
  const page = site.guide('docs/hsm/nethsm.md');
  const { tokens, reconciliation } = parse(page.take('Detect direct use', device.placeholders));
  site.editConfig((config) => {
    config.tokens[0].usage_api = {
      ...tokens[0].usage_api,
      sha256_fingerprints: [device.placeholders.FINGERPRINT],
    };
    config.reconciliation = reconciliation;
  });
  await operator.run('config reload');
  expect(await unobserved()).toBeUndefined();
  // No `audit reconcile` is needed for the first reading.
  await eventually(async () =>
    expect(await operator.run('audit list --operation reconcile --json')).toMatch(/"until"/),
  );
  expect(await reconcile()).toMatchObject(CLEAN);
});

it('a rotation, restarts and an upgrade raise nothing, and leave no doubt about direct use', async () => {
  await operator.run(`keys create ${KEY} ${CREATE}`);
  await sign();
  await operator.run(`keys rotate ${KEY} --overlap 0 --reason journey`);
  await sign();
  for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
    await site.restart(signal);
    await sign();
    expect(await reconcile(), signal).toMatchObject(CLEAN);
  }
  await operator.run('upgrade --reason journey');
  await sign();
  expect(await reconcile()).toMatchObject(CLEAN);
  expect((await alarms()).filter(({ id }) => /usage|reconcil|bypass/.test(id))).toEqual([]);
  expect(await dossier(KEY)).toMatchObject({
    verdict: 'unproven',
    concerns: [],
    unproven: [
      'Version 1 has unverified attributes on token a: CKA_COPYABLE, CKA_LOCAL.',
      'Version 2 has unverified attributes on token a: CKA_COPYABLE, CKA_LOCAL.',
      'Token a is not known to keep keys in hardware.',
    ],
  });
});

it('one direct signature raises `around-the-broker`, also with a retired version or a key that was never read', async () => {
  await operator.run(`keys deactivate ${KEY}@1 --reason journey`);
  await eventually(async () =>
    expect(await operator.run(`keys retire ${KEY} --older-than 1s --reason journey`)).toContain(
      'jwt@1 retired',
    ),
  );
  await operator.run(`keys create payments/new ${CREATE}`);
  const versions = [`${KEY}#1`, `${KEY}#2`, 'payments/new#1'];
  for (const version of versions) await signDirectly(version);
  await sign();
  const { findings } = await reconcile();
  expect(findings.map(({ kind, key, count }) => `${kind} ${key} ${count}`).sort()).toEqual(
    versions.map((version) => `around-the-broker ${version} 1`),
  );
  expect((await alarms()).map(({ id }) => id)).toContain('broker-bypassed');
  await operator.run('audit acknowledge a --reason journey');
});

it('a power cut is a gap, and the next direct signature is detected again', async () => {
  await operator.run(`keys create payments/cut ${CREATE}`);
  await device.saveCounters();
  await sign('payments/cut');
  expect(await reconcile()).toMatchObject(CLEAN);
  device.cutPower();
  expect(await reconcile()).toMatchObject({ findings: [], problems: [expect.stringContaining('gap')] });
  const { verdict, unproven } = await dossier('payments/cut');
  expect([verdict, unproven]).toEqual([
    'unproven',
    expect.arrayContaining([expect.stringContaining('Direct use')]),
  ]);
  await signDirectly('payments/cut#1');
  expect((await reconcile()).findings).toMatchObject([{ kind: 'around-the-broker', count: '1' }]);
  await operator.run('audit acknowledge a --reason journey');
  expect(await reconcile()).toMatchObject(CLEAN);
});

it('a use during the hourly save is a gap, and does not cover the next direct signature', async () => {
  await device.saveCounters(() => sign('payments/cut'));
  expect(await reconcile()).toMatchObject({ findings: [], problems: [expect.stringContaining('gap')] });
  await signDirectly('payments/cut#1');
  expect((await reconcile()).findings).toMatchObject([{ kind: 'around-the-broker', count: '1' }]);
  await operator.run('audit acknowledge a --reason journey');
});

it('no counter is read while logins are held', async () => {
  await operator.run('tokens hold a --reason journey');
  const before = device.directRequests;
  expect((await reconcile()).problems).toEqual([expect.stringContaining('logins are held')]);
  expect(device.directRequests).toBe(before);
  await operator.run('tokens release a --use pin --reason journey');
  await eventually(async () => expect(await reconcile()).toMatchObject(CLEAN));
  expect(device.failedLogins).toBe(0);
});
