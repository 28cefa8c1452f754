// @module-tag heavy

import { copyFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { compilePolicy } from '../../../policy/decide/compile.ts';
import { AgedLog, DAY_MS } from '../../../test/fakes/audit/aged-log.ts';
import { AuditLogFixture, draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { commandsOf, expectAlarm, expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { id, withTenants } from '../../../test/fakes/policy/tenant-policy.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { openAnomalyMonitor } from '../../server/wiring/anomalies.ts';
import { Freezes } from '../../state/freezes.ts';
import { RestrictionWrites } from '../../state/restriction-writes.ts';
import { anomalyAlarms } from './alarms.ts';
import { type AnomalyDetectionConfig, anomalyDetectionSchema } from './config.ts';
import { freezeWorkload } from './freeze.ts';
import { AnomalyMonitor, loadDetectorCode } from './monitor.ts';

await loadDetectorCode();

const policy = compilePolicy(
  withTenants({
    platform: {
      roles: [{ id: 'auditors', members: [id('human/bob')], allow: { methods: ['Audit.Query'] } }],
      keys: [{ id: 'decoys', keys: ['decoy/*'], canary: true }],
    },
    shop: { keys: [{ id: 'shop.decoy', keys: ['shop/decoy'], canary: true }] },
  }),
  { hash: 'h', administrators: [id('human/alice')] },
);
const CANARY = { key: 'decoy/root', decision: 'deny', reason: 'POLICY_DENIED' };
let fixture: AuditLogFixture;
let audit: Sequencer;
let directory: string;
let settings: AnomalyDetectionConfig;
let freezes: Freezes;
let notified: string[];

beforeEach(async () => {
  fixture = new AuditLogFixture();
  audit = await fixture.open();
  directory = mkdtempSync(join(tmpdir(), 'lastmile-findings-'));
  freezes = new Freezes(
    { put: async () => undefined, remove: async () => undefined },
    new RestrictionWrites(),
    [],
  );
  notified = [];
  configure({});
});
afterEach(async () => {
  await fixture.close();
  rmSync(directory, { recursive: true });
});

function configure(signals, more = {}) {
  settings = anomalyDetectionSchema.parse({ learning_period: '1h', signals, ...more });
}

async function start(more = {}) {
  const monitor = new AnomalyMonitor({
    audit,
    snapshotFile: join(directory, 'snapshot'),
    settings: () => settings,
    isCanary: (key) => policy.isCanary(key),
    measurements: () => ['claim:fleet:pcr7'],
    freeze: (finding) => freezeWorkload(finding, policy, freezes, audit),
    onFinding: (record) => notified.push(record.id),
    now: () => fixture.clock.now(),
    log: () => undefined,
    ...more,
  });
  expect(monitor.status().state).toBe(settings.enabled ? 'starting' : 'off');
  await monitor.check();
  return monitor;
}

const use = async (more = {}, workload = 'api') => (await audit.append(draftOf(workload, more))).leafIndex;
const signalsOf = (monitor) => monitor.findings().map(({ signal }) => signal);
const logged = () => audit.reader.query({ operation: 'anomaly.finding' });

async function learnt(more = {}) {
  const monitor = await start();
  await use(more);
  fixture.clock.jump(3_700_000);
  return monitor;
}

async function acknowledge(monitor, more = {}) {
  const detail = { ids: monitor.findings().map((one) => one.id), why: 'planned', ...more };
  const operation = 'Admin.AcknowledgeAnomalies';
  await monitor.apply(await use({ kind: 'method', operation, performed: 'yes', detail }, 'human/alice'));
}

test('with an empty audit log, the anomaly monitor reports the state `learning`, no backlog and no findings', async () => {
  const monitor = await start();
  expect(monitor.status()).toMatchObject({ state: 'learning', behind: 0, problems: [] });
  expect(monitor.findings()).toEqual([]);
});

test('detects a new key, issuer, network and attestation measurement from the audit index, without parsing entries', async () => {
  const from = (issuer, pcr7) => ({ evidence: [{ issuer, claims: { pcr7 } }] });
  const monitor = await learnt({ peer: '10.1.0.1:1', attested: from('fleet', 'aa') });
  await Promise.all(Array.from({ length: 4200 }, () => use({ kind: 'method' })));
  await use({ key: 'other', peer: '10.1.0.2:2', attested: from('fleet', 'bb') });
  await use({ peer: '192.0.2.1:3' });
  using parse = vi.spyOn(JSON, 'parse');
  await monitor.check();
  expect(signalsOf(monitor).sort()).toEqual(['first-use', 'new-issuer', 'new-measurement', 'new-network']);
  expect(parse.mock.calls.filter(([text]) => text.includes('"salt"'))).toEqual([]);
});

test("signed build provenance in a workload's evidence is not flagged as an unfamiliar identity issuer or hardware measurement", async () => {
  const attestation = {
    issuers: [],
    hardware: [],
    statements: [{ name: 'build', record: { pcr7: '/pcr7' } }],
  };
  const monitor = openAnomalyMonitor({
    configuration: {
      current: { state: directory, anomalyDetection: settings, trustDomains: [], attestation },
    },
    signedLog: { audit },
    policy: { current: policy },
    renewal: { lines: { isOptedIn: () => false } },
    pagesAndEgress: { enqueueNotification: () => undefined },
    log: () => undefined,
  });
  const signalsAfter = async (...more) => {
    await use({ attested: { evidence: [{ issuer: 'github' }, ...more] } });
    await monitor.check();
    return signalsOf(monitor);
  };
  await monitor.check();
  await signalsAfter();
  fixture.clock.jump(3_700_000);
  for (const pcr7 of ['aa', 'bb'])
    expect(await signalsAfter({ kind: 'statement', issuer: 'build', claims: { pcr7 } })).toEqual([]);
  expect(await signalsAfter({ issuer: 'gitlab' })).toEqual(['new-issuer']);
});

test('a new attestation measurement that the policy pins is acknowledged automatically, without a freeze or notification', async () => {
  configure({ 'new-measurement': 'freeze' }, { acknowledge_pinned: true });
  const from = (pcr7) => ({ rule: 'r', attested: { evidence: [{ issuer: 'fleet', claims: { pcr7 } }] } });
  const monitor = await start({ pinsOf: (rule) => (rule === 'r' ? ['fleet:pcr7=bb', 'fleet:pcr7=dd'] : []) });
  await use(from('aa'));
  fixture.clock.jump(3_700_000);
  await use(from('bb'));
  await monitor.check();
  const closed = [{ signal: 'new-measurement', acknowledged: true, acknowledgedBy: 'lastmile' }];
  expect(monitor.findings()).toMatchObject(closed);
  expect([notified, freezes.list()]).toEqual([[], []]);
  expect((await start()).findings()).toMatchObject(closed);
  await use(from('cc'));
  await monitor.check();
  expect(monitor.findings()).toMatchObject([...closed, { frozen: true }]);
  configure({});
  await use(from('dd'));
  await monitor.check();
  expect(notified).toHaveLength(2);
});

test('raises a finding for an audit entry that counts 500 policy denials, but not for 500 transient or authentication errors', async () => {
  configure({ 'denial-burst': 'freeze', canary: 'freeze' });
  const monitor = await learnt();
  const denials = { kind: 'refusals', decision: 'deny', detail: { count: 500 } };
  await use({ ...CANARY, subject: 'unauthenticated' });
  await use({ ...CANARY, reason: 'CREDENTIAL_WRONG_HOLDER' });
  await use({ ...denials, reason: 'SVID_EXPIRED' });
  await use({ ...denials, operation: '*' });
  await use({ ...denials, reason: 'BUSY' });
  await use({ ...denials, reason: 'APPROVAL_REQUIRED' });
  await monitor.check();
  expect([monitor.findings(), freezes.list()]).toEqual([[], []]);
  await use({ ...denials, reason: 'POLICY_DENIED' });
  await monitor.check();
  expect(monitor.findings()).toMatchObject([{ signal: 'denial-burst', count: 500, frozen: true }]);
});

test.each([
  ['key-use', 'sign', 'CREDENTIAL_FROZEN'],
  ['attestation', 'Attestation.Attest', 'EVIDENCE_UNTRUSTED'],
])(
  'does not freeze a workload for a burst of denials if the count may include %s denials that an impersonator caused',
  async (kind, operation, reason) => {
    configure({ 'denial-burst': 'freeze' });
    const monitor = await learnt();
    const ownDenialThenMixedCount = async () => {
      await use({ decision: 'deny', reason: 'RATE_LIMITED' });
      await use({ kind: 'refusals', operation: '*', decision: 'deny', detail: { count: 500 } });
      await monitor.check();
    };
    await use({ kind, operation, decision: 'deny', reason });
    await ownDenialThenMixedCount();
    expect([monitor.findings(), freezes.list()]).toEqual([[], []]);
    fixture.clock.jump(3 * 3_600_000);
    await ownDenialThenMixedCount();
    expect(monitor.findings()).toMatchObject([{ signal: 'denial-burst', frozen: false }]);
  },
);

test.each([
  ['canary', { key: 'decoy/root' }, 1],
  ['new-network', { peer: '192.0.2.1:3' }, 1],
  ['denial-burst', {}, 11],
])(
  'malformed requests raise a %s finding, but unlike policy denials they do not count towards an automatic freeze',
  async (signal, more, times) => {
    configure({ [signal]: 'freeze' });
    const monitor = await learnt();
    async function deny(reason, count) {
      for (let i = 0; i < count; i++) await use({ ...more, decision: 'deny', reason });
      await monitor.check();
    }
    await deny('REQUEST_INVALID', times);
    await deny('POLICY_DENIED', times - 1);
    expect([monitor.findings(), freezes.list()]).toMatchObject([[{ signal, frozen: false }], []]);
    await deny('POLICY_DENIED', 1);
    expect(monitor.findings()).toMatchObject([{ signal, frozen: true }]);
  },
);

test('a canary request freezes only the requesting workload, once, and a restart does not refreeze it after an unfreeze', async () => {
  configure({ canary: 'freeze' });
  const monitor = await start();
  const leaf = await use(CANARY);
  await monitor.check();
  expect(freezes.list()).toMatchObject([{ subject: id('api'), reason: `anomaly finding canary-${leaf}` }]);
  await freezes.lift(freezes.list()[0]);
  await use(CANARY);
  await monitor.check();
  const restarted = await start();
  expect(freezes.list()).toEqual([]);
  expect(restarted.findings()).toEqual(monitor.findings());
  expect(restarted.findings()).toMatchObject([{ count: 2, frozen: true }]);
  expect([notified.length, (await logged()).length]).toEqual([1, 1]);
});

test.each([
  ['an administrator', 'human/alice', 'decoy/root'],
  ['an auditor', 'human/bob', 'decoy/root'],
  ['a workload that requests a canary key defined by a tenant', 'api', 'shop/decoy'],
])('reports a canary key request without freezing the caller if it is %s', async (_name, workload, key) => {
  configure({ canary: 'freeze' });
  const monitor = await start();
  await use({ ...CANARY, key }, workload);
  await monitor.check();
  expect([monitor.findings(), freezes.list()]).toMatchObject([[{ signal: 'canary', frozen: false }], []]);
});

test('builds baselines from audit entries written before detection started or while it was off, without raising findings', async () => {
  configure({ canary: 'freeze', 'first-use': 'freeze' });
  await use();
  fixture.clock.jump(3_700_000);
  await use({ key: 'second' });
  await use(CANARY);
  const monitor = await start();
  configure({}, { enabled: false });
  await monitor.check();
  expect(monitor.status()).toMatchObject({ state: 'off', problems: [expect.stringContaining('is off')] });
  await use(CANARY);
  configure({ canary: 'freeze', 'first-use': 'freeze' });
  const restarted = await start();
  await use({ key: 'second' });
  await restarted.check();
  expect([restarted.findings(), freezes.list(), restarted.status().state]).toEqual([[], [], 'running']);
});

test('an anomaly signal configured as `off` writes no finding to the audit log', async () => {
  configure({ canary: 'off' });
  const monitor = await start();
  await use(CANARY);
  await monitor.check();
  expect(await logged()).toEqual([]);
});

test.each([
  [undefined, 1],
  [true, 2],
])(
  'an acknowledged anomaly stays acknowledged after a restart, and is raised again only if marked as misuse (misuse: %s)',
  async (misuse, findings) => {
    const monitor = await learnt();
    await use({ key: 'second' });
    await monitor.check();
    await acknowledge(monitor, { misuse });
    const restarted = await start();
    await use({ key: 'second' });
    await restarted.check();
    expect(restarted.findings()).toHaveLength(findings);
    expect(restarted.findings()[0]).toMatchObject({
      acknowledgedBy: id('human/alice'),
      acknowledgedReason: 'planned',
      misuse: misuse === true,
    });
  },
);

test.each([
  ['lost', (file) => rmSync(file), /rebuilt from the audit log/],
  ['damaged', (file) => writeFileSync(file, '{}\n1'), /discarded, because it is damaged/],
])(
  'rebuilds a %s detector snapshot file from the audit log, and warns about it for a week',
  async (_name, damage, problem) => {
    const monitor = await start();
    await use(CANARY);
    await monitor.check();
    damage(join(directory, 'snapshot'));
    const restarted = await start();
    expect(restarted.findings()).toEqual(monitor.findings());
    expect((await start()).status().problems.join()).toMatch(problem);
    fixture.clock.jump(8 * DAY_MS);
    expect(restarted.status().problems).toEqual([]);
  },
);

test('anomaly detection restores learned behaviour from its snapshot file after audit log pruning, and warns if that file is missing', async () => {
  await fixture.close();
  fixture = new AgedLog();
  audit = await fixture.begin();
  const monitor = await start();
  configure({}, { learning_period: '2h' });
  await monitor.check();
  copyFileSync(join(directory, 'snapshot'), join(directory, 'kept'));
  audit.retention.start(async () => ({}));
  await vi.waitFor(
    async () => {
      await audit.retention.run();
      expect(audit.reader.prunedBefore).toBe(256);
    },
    { timeout: 30_000 },
  );
  rmSync(join(directory, 'snapshot'));
  expect((await start()).status().problems).toEqual([expect.stringContaining('before #256 were pruned')]);
  const restarted = await start({ snapshotFile: join(directory, 'kept') });
  await use({ key: 'second' }, 'old');
  await restarted.check();
  expect(restarted.status().problems).toEqual([]);
  expect(restarted.findings().map(({ text }) => text)).toContainEqual(
    expect.stringContaining('key second for'),
  );
});

test('after a restore from backup, discards the detector snapshot of the previous audit log and warns about it', async () => {
  await use();
  const monitor = await start();
  configure({ canary: 'off' });
  await monitor.check();
  await fixture.close();
  fixture = new AuditLogFixture();
  audit = await fixture.open();
  await use({ kind: 'log', operation: 'log.restore', subject: 'lastmile' });
  expect((await start()).status().problems.join()).toMatch(/another audit log.*was restored at/);
});

test('anomaly detection stalls if the audit log cannot be read or written, then resumes without losing or repeating a finding', async () => {
  const monitor = await start();
  await use(CANARY);
  vi.spyOn(audit.reader, 'indexBlock').mockRejectedValueOnce(new Error('disk I/O error'));
  await monitor.check();
  expect(monitor.status()).toMatchObject({
    state: 'stalled',
    problems: [expect.stringContaining('disk I/O')],
  });
  vi.spyOn(audit, 'append').mockRejectedValueOnce(new Error('disk full'));
  await monitor.check();
  expect(monitor.status().state).toBe('stalled');
  await monitor.check();
  expect(monitor.status().problems).toEqual([]);
  expect(await logged()).toMatchObject([{ entry: { subject: 'lastmile', detail: { count: 1 } } }]);
});

test("reports a finding's escalation to an alert once, and keeps that severity even if the detector's saved state is lost", async () => {
  const onAlert = vi.fn();
  const monitor = await start({ onAlert });
  await use();
  fixture.clock.jump(3_700_000);
  await use({ key: 'second' });
  await monitor.check();
  expect(monitor.findings()).toMatchObject([{ severity: 'notice' }]);
  await use({ peer: '192.0.2.1:3' });
  await monitor.check();
  await start({ onAlert });
  rmSync(join(directory, 'snapshot'));
  expect((await start({ onAlert })).findings()).toMatchObject([{ severity: 'alert' }, { severity: 'alert' }]);
  expect([notified.length, onAlert.mock.calls.length]).toEqual([2, 2]);
});

test('assigns a severity to findings that were logged without one', async () => {
  for (const signal of ['canary', 'new-network'])
    await use({
      kind: 'log',
      operation: 'anomaly.finding',
      subject: 'lastmile',
      detail: { id: signal, signal },
    });
  expect((await start()).findings()).toMatchObject([{ severity: 'alert' }, { severity: 'notice' }]);
});

test.each([
  ['denial-burst', { decision: 'deny', reason: 'KEY_UNUSABLE' }],
  ['decryption-spike', { operation: 're-encrypt' }],
])(
  'traffic from key maintenance (denials for a disabled key, bulk re-encryption) raises %s but freezes no workload',
  async (signal, more) => {
    configure({ [signal]: 'freeze' });
    const monitor = await learnt();
    await Promise.all(Array.from({ length: 21 }, () => use(more)));
    await monitor.check();
    expect([signalsOf(monitor), freezes.list()]).toEqual([[signal], []]);
  },
);

test('while a live peer broker does not share its learned activity, a canary key triggers a freeze but first use of a key does not', async () => {
  configure({ 'first-use': 'freeze', canary: 'freeze' });
  const peers = () => [{ origin: 'old', silentMs: 0, isLive: true, reports: {} }];
  const monitor = await start({
    cluster: { origin: 'new', peers, report: vi.fn(), announce: vi.fn(), watch: vi.fn() },
  });
  await use();
  fixture.clock.jump(3_700_000);
  await use({ key: 'second' });
  await use(CANARY);
  await monitor.check();
  expect(
    monitor
      .findings()
      .map(({ signal, frozen }) => [signal, frozen])
      .sort(),
  ).toEqual([
    ['canary', true],
    ['first-use', false],
  ]);
});

/** Returns a peer that has learned the usual requests of `api`, and the options of a monitor beside it. */
async function besideTrainedPeer() {
  const report = vi.fn();
  const peer = { origin: 'peer', silentMs: 0, isLive: false, reports: {} };
  const cluster = { origin: 'self', peers: () => [peer], report, announce: vi.fn(), watch: vi.fn() };
  await use();
  await start({ cluster: { ...cluster, origin: 'peer' }, snapshotFile: join(directory, 'peer') });
  Object.assign(peer, { isLive: true, reports: { anomalies: report.mock.calls[0][1]() } });
  await fixture.close();
  fixture = new AuditLogFixture();
  audit = await fixture.open();
  fixture.clock.jump(3_700_000);
  return { peer, options: { cluster } };
}

test('a broker that rebuilds its baselines from its audit log still reports a key use that was confirmed as misuse', async () => {
  const { options } = await besideTrainedPeer();
  const monitor = await start(options);
  await use({ key: 'stolen' });
  await monitor.check();
  await acknowledge(monitor, { misuse: true });
  rmSync(join(directory, 'snapshot'));
  const rebuilt = await start(options);
  await use({ key: 'stolen' });
  await rebuilt.check();
  expect(signalsOf(rebuilt)).toEqual(['first-use', 'first-use']);
});

test('an anomaly still freezes a workload automatically after the broker restarts while its peer broker is down', async () => {
  configure({ 'first-use': 'freeze' });
  const { peer, options } = await besideTrainedPeer();
  await start(options);
  const { head } = peer.reports.anomalies;
  peer.reports.anomalies.page = { after: head, last: head, items: [] };
  peer.isLive = false;
  const restarted = await start(options);
  await use({ key: 'stolen' });
  await restarted.check();
  expect(restarted.findings()).toMatchObject([{ signal: 'first-use', frozen: true }]);
});

test('an anomaly that another broker declared as expected is reported if it recurs after this broker loses its detector state', async () => {
  const monitor = await learnt();
  const [since, until] = [0, DAY_MS].map((ms) => new Date(fixture.clock.now() + ms).toISOString());
  monitor.patterns.put({ id: 'p', signals: ['first-use'], workloads: [id('api')], max: 1, since, until });
  await use({ key: 'second' });
  await monitor.check();
  expect(notified).toEqual([]);
  rmSync(join(directory, 'snapshot'));
  const rebuilt = await start();
  const leaf = await use({ key: 'second' });
  await rebuilt.check();
  expect(notified).toEqual([`first-use-${leaf}`]);
});

test('a canary is more severe than a first use, and each alarm names its own findings but no workload', async () => {
  const monitor = await learnt();
  await use({ key: 'second' });
  for (let i = 0; i < 7; i++) await use(CANARY, `thief-${i}`);
  await monitor.check();
  const alarms = anomalyAlarms(monitor, settings);
  const [first, ...canaries] = monitor.findings().map((one) => one.id);
  expect(await expectAlarm('anomaly-notice', alarms)).toMatchObject({ severity: 'warning', about: [first] });
  const canary = await expectAlarm('canary-requested', alarms);
  expect(canary).toMatchObject({ severity: 'critical', about: canaries });
  expect(commandsOf(canary).at(-1)).toEqual([
    'findings',
    'acknowledge',
    ...canaries.slice(0, 5),
    '--reason',
    'advised',
  ]);
  expect(alarms.map(({ summary }) => summary)).toEqual([
    'open anomaly findings on this broker: 1 about new behaviour',
    'open anomaly findings on this broker: 7 about a request for a canary key',
  ]);
  expect(JSON.stringify(alarms)).not.toMatch(/spiffe:|decoy/);
});

test('a new key from a new network raises a critical alarm', async () => {
  const monitor = await learnt({ peer: '10.1.0.1:1' });
  await use({ key: 'second', peer: '192.0.2.1:3' });
  await monitor.check();
  expect((await expectAlarm('anomaly-alert', anomalyAlarms(monitor, settings))).severity).toBe('critical');
});

test('a detector that cannot read the index raises an alarm until it can', async () => {
  const monitor = await start();
  await use();
  const failing = vi.spyOn(audit.reader, 'indexBlock').mockRejectedValue(new Error('EIO'));
  await expectRemedy(
    'anomaly-detection-stalled',
    () => monitor.check().then(() => anomalyAlarms(monitor, settings)),
    () => failing.mockRestore(),
  );
});

test('baselines survive a restart while detection is off', async () => {
  const monitor = await learnt();
  await monitor.check();
  configure({}, { enabled: false });
  await monitor.check();
  await start();
  const restarted = await start();
  configure({});
  await restarted.check();
  await use();
  await use({ key: 'second' });
  await restarted.check();
  expect(restarted.findings()).toMatchObject([{ signal: 'first-use', key: 'second' }]);
});

test("a cluster member reports a peer's missing baselines and its open findings", async () => {
  configure({ 'first-use': 'freeze' });
  const peer = { origin: 'b', isLive: true, silentMs: 0, reports: {} };
  const cluster = { origin: 'a', peers: () => [peer], report: vi.fn(), announce: vi.fn(), watch: vi.fn() };
  const monitor = await start({ cluster });
  const alarms = () => monitor.check().then(() => anomalyAlarms(monitor, settings));
  await expectRemedy('anomaly-baselines-loading', alarms, ({ severity, remedy: [{ untilMs }] }) => {
    expect(severity).toBe('info');
    fixture.clock.jump(untilMs - fixture.clock.now());
  });
  await expectAlarm('anomaly-baselines-unshared', await alarms());
  const [name, report] = cluster.report.mock.calls[0];
  peer.reports = { [name]: { ...report(), run: 'other', open: 2, alerts: 1 } };
  await expectAlarm('anomalies-on-member', await alarms());
  expect(warningsOf(await alarms())).toEqual([
    expect.stringMatching(
      /^cluster: open anomaly findings on b: 2 \(alerts: 1\); .*`lastmile findings list`/,
    ),
  ]);
});
