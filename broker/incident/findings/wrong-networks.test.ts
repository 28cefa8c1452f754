// @module-tag heavy

/** A credential in a wrong network raises one alert, and nothing that it sends from there stops its owner. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { callerOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { SIGNALS } from '../anomaly/signals.ts';
import { anomalyAlarms } from './alarms.ts';
import { type AnomalyDetectionConfig, anomalyDetectionSchema } from './config.ts';
import { AnomalyMonitor, loadDetectorCode } from './monitor.ts';
import { WrongNetworkAlerts } from './wrong-networks.ts';

await loadDetectorCode();

const HOME = '10.1.0.1';
const THIEF = '203.0.113.9';
const { subject: API } = draftOf('api');
const freeze = vi.fn(async () => true);
const onAlert = vi.fn();
let fixture: AuditLogFixture;
let audit: Sequencer;
let directory: string;
let settings: AnomalyDetectionConfig;
let monitor: AnomalyMonitor;
let alerts: WrongNetworkAlerts;

beforeEach(async () => {
  fixture = new AuditLogFixture();
  audit = await fixture.open();
  audit.worksFrom = (_workload, address) => address === HOME;
  directory = mkdtempSync(join(tmpdir(), 'lastmile-findings-'));
  const signals = Object.fromEntries(SIGNALS.map((signal) => [signal, 'freeze']));
  settings = anomalyDetectionSchema.parse({ learning_period: '1h', signals });
  freeze.mockClear();
  onAlert.mockClear();
  start();
});
afterEach(async () => {
  await fixture.close();
  rmSync(directory, { recursive: true });
});

function start(): void {
  const log = () => undefined;
  monitor = new AnomalyMonitor({
    audit,
    snapshotFile: join(directory, 'snapshot'),
    settings: () => settings,
    isCanary: (key) => key === 'decoy',
    measurements: () => [],
    freeze,
    onFinding: log,
    onAlert,
    now: () => fixture.clock.now(),
    log,
  });
  alerts = new WrongNetworkAlerts({ monitor, audit, log });
}

async function report(addresses: readonly string[], workload = API): Promise<void> {
  for (const address of addresses) alerts.report({ ...callerOf(workload), peer: `${address}:1` }, 'sign');
  await alerts.settled();
}

const counts = () => monitor.openFindings().map(({ network, count }) => [network, count]);

test.each([true, false])(
  'raises one alert for each workload and network, without a baseline (detection: %s)',
  async (enabled) => {
    settings = { ...settings, enabled };
    await report([THIEF, '203.0.113.10', '[2001:db8::1]', '']);
    await report([THIEF]);
    await report([THIEF], `${API}2`);
    expect(counts()).toEqual([
      ['203.0.113.0/24', 3],
      ['2001:db8::/48', 1],
      ['', 1],
      ['203.0.113.0/24', 1],
    ]);
    expect(monitor.findings()[0]).toMatchObject({ workload: API, text: expect.stringContaining(THIEF) });
    expect([onAlert.mock.calls.length, freeze.mock.calls.length]).toEqual([4, 0]);
    await expectAlarm('anomaly-alert', anomalyAlarms(monitor, settings));
  },
);

test('raises none again after a restart, until the finding is acknowledged', async () => {
  await report([THIEF]);
  start();
  await report([THIEF]);
  const ids = monitor.findings().map(({ id }) => id);
  expect(ids).toHaveLength(1);
  const acknowledgement = { kind: 'method', operation: 'Admin.AcknowledgeAnomalies', performed: 'yes' };
  await monitor.apply(
    (await audit.append(draftOf('alice', { ...acknowledgement, detail: { ids } }))).leafIndex,
  );
  await report([THIEF]);
  expect(monitor.findings().map(({ acknowledged }) => acknowledged)).toEqual([true, undefined]);
});

test("counts a workload's ninth and later networks in its eighth finding", async () => {
  await report(Array.from({ length: 50 }, (_, i) => `203.0.${i}.1`));
  expect(counts().map(([, count]) => count)).toEqual([1, 1, 1, 1, 1, 1, 1, 43]);
});

test('keeps at most 1,000 open, and then says that some are missing', async () => {
  await monitor.check();
  for (let i = 0; i < 1000; i++) await report([THIEF], `${API}${i}`);
  expect(monitor.status().problems).toEqual([]);
  await report([THIEF]);
  expect(monitor.findings()).toHaveLength(1000);
  expect(monitor.status().problems).toEqual([expect.stringContaining('some were not raised')]);
});

/** After the learning period, sends 50 denials that would each be new to the detector. */
async function signalsAfterDenials(address: string, more: object = {}): Promise<string[]> {
  await monitor.check();
  await audit.append(draftOf('api', { peer: `${HOME}:1` }));
  fixture.clock.jump(3_700_000);
  const denial = { decision: 'deny', reason: 'POLICY_DENIED', attested: { evidence: [{ issuer: 'other' }] } };
  for (let i = 0; i < 50; i++) {
    await audit.appendRefusal(draftOf('api', { ...denial, peer: `${address}:1`, ...more }));
  }
  await audit.flushRefusals();
  await monitor.check();
  return monitor.findings().map(({ signal }) => signal);
}

test('the detector leaves a denial that only the address caused to this alert', async () => {
  audit.worksFrom = () => true;
  expect(await signalsAfterDenials(THIEF, { detail: { wrongNetwork: 'sole-cause' } })).toEqual([]);
});

test.each(['POLICY_DENIED', 'CIPHERTEXT_REJECTED'])(
  "the detector reports %s from outside the workload's networks, and freezes nothing",
  async (reason) => {
    const signals = await signalsAfterDenials(THIEF, { key: 'decoy', reason });
    expect(signals).toEqual(['canary', 'new-issuer', 'new-network', 'denial-burst']);
    expect(freeze).not.toHaveBeenCalled();
  },
);

test('the same denials from its own network freeze the workload', async () => {
  expect(await signalsAfterDenials(HOME, { key: 'decoy' })).toEqual(['canary', 'new-issuer', 'denial-burst']);
  expect(freeze).toHaveBeenCalledTimes(3);
});
