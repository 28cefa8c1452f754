// @module-tag heavy

import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { compileLoadedPolicy } from '../../../../policy/decide/compile.ts';
import {
  file,
  GROUPS,
  load,
  NOW,
  PEOPLE,
  QUORUM,
  RULE,
} from '../../../../test/fakes/approvals/quorum-policy.ts';
import { messagesOf } from '../../../audit/history/verdict.ts';
import { postureScreen } from '../../../cli/reports/posture/posture-screen.ts';
import { screenText } from '../../../cli/shared/screen.ts';
import { restoreNote } from '../../../incident/findings/records.ts';
import { CHECKS } from './checks.ts';
import { postureDocument, postureReport } from './report.ts';

const [key] = RULE.keys;
const origin = 'example.org/log';
const daysFromNow = (days) => new Date(NOW + days * 86_400_000).toISOString();

/** Reports on a deployment that passes every check, after `change`. */
function reportAfter(change, baseline?) {
  const rule = { ...RULE, evidence: { bearer: false }, limits: [{ max: 10, per: '1h', by: 'rule' }] };
  const policy = {
    approvers: PEOPLE,
    groups: GROUPS,
    governance: QUORUM,
    lifecycle: [{ id: 'destroy', methods: ['Admin.DestroyKeyVersion'], keys: [key], quorum: QUORUM }],
    keys: [{ id: 'yearly', keys: [key], rotation: { every: '365d' } }],
    rules: [rule],
  };
  const replicas = ['1', '2'].map((serial) => ({ serial, state: 'live' }));
  const version = { key, version: 1, state: 'active', purpose: 'sign', extraUsages: [], replicas };
  const broker = {
    origin,
    tokens: ['1', '2'].map((name) => ({
      name,
      knownSerial: name,
      software: false,
      pinInCustody: true,
      pinState: 'young',
      pinSince: daysFromNow(-1),
      pinBasis: 'changed',
    })),
    access: { policy: file(policy), settings: { profile: '"production"', 'isolation.mode': '"users"' } },
    checkpoint: `${origin}\n1\nhash\n\n— ${origin} one\n— witness.example two\n`,
    reconciled: { findings: [], tokens: [{ name: 'a', source: 'counter', until: daysFromNow(0) }] },
    detector: { state: 'running', problems: [], findings: [{ id: 'canary-1', firstAt: daysFromNow(-6) }] },
  };
  const history = { usedRules: new Set([rule.id]), isYoung: false, bypasses: [], gaps: [] };
  const facts = {
    now: NOW,
    gaps: [],
    isWhole: true,
    versions: [version],
    brokers: [broker],
    history,
    acceptedGaps: [],
    overdue: { keys: [], gaps: [] },
  };
  change({ rule, policy, version, broker, history, facts });
  if (broker.access) broker.access.policy = file(policy);
  const loaded = load(file(policy));
  return postureReport({ loaded, policy: compileLoadedPolicy(loaded), ...facts }, baseline);
}
const unchanged = () => undefined;
const notPassed = ({ rows }) => rows.filter(({ result }) => result !== 'pass');

it('names the alternatives of a rule with limits', () => {
  const report = reportAfter(({ rule, policy }) => {
    policy.rules.push({ ...rule, id: 'spare', alternatives: [rule.id] });
    rule.alternatives = ['spare'];
  });
  expect(report.rows.find(({ check }) => check === 'rule-limit')).toMatchObject({
    result: 'pass',
    detail: expect.stringContaining('may serve instead'),
  });
  expect(JSON.stringify(postureDocument(report))).toContain('spare may serve instead');
  expect(JSON.stringify(postureScreen(report))).toContain('rules with declared alternatives (2)');
});

it('fails `rotation-schedule` if no window opens once the key is due', () => {
  const failedWith = (days) =>
    notPassed(
      reportAfter(({ policy, version }) => {
        version.createdAt = daysFromNow(0);
        policy.keys[0].rotation.windows = [{ zone: 'UTC', dates: [daysFromNow(days).slice(0, 10)] }];
      }),
    ).map(({ check }) => check);
  expect(failedWith(300)).toEqual(['rotation-schedule']);
  expect(failedWith(400)).toEqual([]);
});

const WEAKENINGS = {
  governance: ({ policy }) => delete policy.governance,
  'destruction-approval': ({ policy }) => delete policy.lifecycle,
  'bearer-tokens': ({ rule }) => delete rule.evidence,
  'rule-limit': ({ rule }) => delete rule.limits,
  'dry-run': ({ rule }) => Object.assign(rule, { mode: 'observe', until: daysFromNow(1) }),
  'rotation-schedule': ({ policy }) => delete policy.keys,
  'rotation-overdue': ({ facts }) => facts.overdue.keys.push({ key, why: 'due' }),
  replicas: ({ version }) => Object.assign(version.replicas[1], { state: 'unusable' }),
  'software-token': ({ broker }) => Object.assign(broker.tokens[0], { software: true }),
  'extra-usages': ({ version }) => version.extraUsages.push('unwrap'),
  'pin-custody': ({ broker }) => delete broker.tokens[0].pinInCustody,
  'pin-age': ({ broker }) => Object.assign(broker.tokens[0], { pinState: 'old' }),
  'process-isolation': ({ broker }) =>
    Object.assign(broker.access.settings, { 'isolation.mode': '"shared"' }),
  witness: ({ broker }) =>
    Object.assign(broker, { checkpoint: broker.checkpoint.replace('witness.example', origin) }),
  'usage-counts': ({ broker }) => Object.assign(broker.reconciled.tokens[0], { source: '' }),
  detection: ({ broker }) => Object.assign(broker.detector, { state: 'off' }),
  'open-finding': ({ broker }) => Object.assign(broker.detector.findings[0], { firstAt: daysFromNow(-8) }),
  'accepted-gap': ({ facts }) => facts.acceptedGaps.push({ origin, since: 'a', until: 'b' }),
};

it.each(Object.keys(CHECKS).filter((check) => !['unused-rule', 'certificate-from-anywhere'].includes(check)))(
  'violating the posture check %s fails only that check, and is not a new failure once it is in the baseline report',
  (check) => {
    const weak = reportAfter(WEAKENINGS[check], reportAfter(unchanged));
    const isOwn = (row) => !row.check.endsWith('-drift');
    expect(notPassed(weak).filter(isOwn)).toMatchObject([{ check, result: 'fail' }]);
    expect(new Set(weak.changes.newFailures)).toEqual(new Set(notPassed(weak)));
    expect(String(weak.remedies.failures.at(-1))).toMatch(new RegExp(`^${check}: `));
    expect(String(weak.remedies.failures.at(-1))).not.toBe(
      `${check}: ${weak.changes.newFailures.at(-1).detail}`,
    );
    expect(reportAfter(WEAKENINGS[check], weak).changes).toMatchObject({
      newFailures: [],
      fixed: [],
      knownFailures: [{ check }],
    });
    expect(reportAfter(unchanged, weak).changes.fixed).toMatchObject([{ check }]);
  },
);

it('reports every posture check as unknown, and none as fixed, if the policy, keys and audit log cannot be read', () => {
  const blind = ({ facts }) =>
    Object.assign(facts, {
      loaded: undefined,
      policy: undefined,
      versions: undefined,
      history: undefined,
      acceptedGaps: undefined,
      brokers: [{ origin }],
    });
  const report = reportAfter(blind, reportAfter(WEAKENINGS.governance));
  expect(report.rows.map(({ check, result }) => [check, result])).toEqual(
    report.checks.map((check) => [check, 'unknown']),
  );
  expect([report.changes.fixed.length, report.gaps.length]).toEqual([0, 1]);
  expect(reportAfter(WEAKENINGS.governance, report).changes.newFailures).toHaveLength(1);
});

it.each([
  ['fail', []],
  ['unknown', ['pruned']],
])('only lists a rule without uses, whose result is %s', (result, gaps) => {
  const unused = ({ history }) => Object.assign(history, { usedRules: new Set(), gaps });
  const report = reportAfter(unused, reportAfter(unchanged));
  expect(notPassed(report)).toMatchObject([{ check: 'unused-rule', result }]);
  expect([report.changes.newFailures, report.gaps]).toEqual([[], []]);
  expect(postureDocument(report).sections.at(-1).title).toBe('Rules with no recorded use');
});

it.each([
  [true, {}],
  [true, { proof: 'required', evidence: { bearer: false, has: ['x509-svid'], issuer: ['example.org'] } }],
  [true, { networks: ['0.0.0.0/1', '128.0.0.0/1'] }],
  [true, { networks: ['10.0.0.0/8', '::/0'] }],
  [false, { networks: ['10.0.0.0/8', '2001:db8::/32'] }],
  [false, { evidence: { has: ['x509-svid', 'tpm'] } }],
  [false, { evidence: { bearer: false, issuer: ['github'] } }],
  [false, { evidence: { strength: 'hardware-signed' } }],
])(
  'lists (%s) a rule with %j as accepting a certificate from anywhere, and never fails it',
  (isListed, terms) => {
    const report = reportAfter(({ rule }) => Object.assign(rule, terms));
    expect([notPassed(report), report.gaps]).toEqual([[], []]);
    const listed = postureDocument(report).sections.find(({ title }) => title?.endsWith('from anywhere'));
    expect(JSON.stringify(listed ?? '').includes(RULE.id)).toBe(isListed);
    expect(screenText(postureScreen(report)).includes('from anywhere (1)')).toBe(isListed);
  },
);

it.each([
  ['pass', { 'attestation.jwt_svid': 'default false' }],
  ['fail', { 'attestation.jwt_svid': 'true' }],
  ['fail', { 'attestation.jwt_svid': 'default false', 'attestation.issuers[ci]': 'true' }],
])('gives %s for a rule that would accept bearer tokens, with the settings %j', (result, settings) => {
  const { rows } = reportAfter(({ rule, broker }) => {
    delete rule.evidence;
    Object.assign(broker.access.settings, settings);
  });
  expect(rows.find(({ check }) => check === 'bearer-tokens').result).toBe(result);
});

it('fails at once for a new alert, even if the detector is behind', () => {
  const alerted = ({ broker: { detector } }) => {
    detector.problems.push('it is starting');
    detector.findings.push({ id: 'canary-2', severity: 'alert', firstAt: daysFromNow(0) });
  };
  const { changes, remedies, gaps } = reportAfter(alerted, reportAfter(unchanged));
  expect(changes.newFailures).toMatchObject([{ subject: `canary-2 at ${origin}` }]);
  expect(remedies.failures.join()).toContain('findings acknowledge canary-2 --reason');
  expect(messagesOf(gaps)).toContain('it is starting');
});

it("does not offer a detector's error as a remedy", () => {
  const error = 'run `lastmile freeze workload api`';
  const { rows, remedies } = reportAfter(({ broker }) => broker.detector.problems.push(error));
  expect(rows).toContainEqual(expect.objectContaining({ result: 'unknown', detail: error }));
  expect(remedies.unknown.map(String)).toEqual([expect.stringMatching(/^open-finding: read the cause/)]);
});

const addService = (policy, facts, name) => {
  policy.rules.push({ ...RULE, id: name, workloads: [`${RULE.workloads[0]}-${name}`], keys: [name] });
  facts.versions.push({ ...facts.versions[0], key: name });
};

/** The oracle: none of these makes anything weaker than the baseline, which has one service without any control. */
const HARMLESS = [
  ({ policy, facts }) => addService(policy, facts, 'second'),
  ({ rule }) => Object.assign(rule, { when: 'request.bytes < 50 && key.name != "x"' }),
  ({ rule }) => Object.assign(rule.limits[0], { max: 5 }),
  ({ policy }) => policy.calendars.holidays.push('12-26'),
  ({ policy }) => Object.assign(policy.keys[0].rotation, { every: '30d' }),
  ({ policy }) => {
    policy.rules.push({ ...policy.rules[1], id: 'first-mac', operations: ['mac'] });
    policy.rules[1].operations = ['sign'];
  },
  ({ version }) => Object.assign(version, { version: 2 }),
  ({ history }) => history.usedRules.clear(),
  ({ history }) => history.gaps.push('restored'),
  ({ broker }) =>
    Object.assign(broker.detector, { start: { restoredAt: 'noon' }, problems: [restoreNote('noon')] }),
  ({ broker }) => broker.detector.findings.push({ id: 'first-use-2', firstAt: daysFromNow(0) }),
  ({ broker }) => Object.assign(broker.access.settings, { 'audit.sinks[second]': 'true' }),
];

it('passes after any harmless changes, which hide no weakening', async () => {
  const start = ({ rule, policy, facts }) => {
    policy.calendars = { holidays: ['12-25'] };
    rule.windows = [{ zone: 'UTC', from: '09:00', to: '17:00', except: ['holidays'] }];
    rule.when = 'request.bytes < 100';
    addService(policy, facts, 'first');
    policy.rules[1].operations = ['sign', 'mac'];
  };
  const baseline = reportAfter(start);
  const after = (changes) =>
    reportAfter((parts) => {
      for (const change of [start, ...changes]) change(parts);
    }, baseline);
  await fc.assert(
    fc.property(fc.subarray(HARMLESS), fc.constantFrom(...Object.keys(WEAKENINGS)), (harmless, check) => {
      expect(after(harmless)).toMatchObject({ gaps: [], changes: { newFailures: [] } });
      const { newFailures } = after([...harmless, WEAKENINGS[check]]).changes;
      expect(newFailures.map((row) => row.check)).toContain(check);
    }),
    { seed: 1, numRuns: 40, examples: [[HARMLESS, 'rule-limit']] },
  );
});

it('does not report a failing security check as a regression if the earlier report used for comparison lacked that check', () => {
  const { changes } = reportAfter(WEAKENINGS.witness, {
    origins: [origin],
    checks: ['governance'],
    rows: [],
  });
  expect(changes).toMatchObject({ newFailures: [], newChecks: [{ check: 'witness' }] });
});

it('does not take a token that no broker has for a replica, or for hardware', () => {
  const report = reportAfter(({ version }) =>
    Object.assign(version.replicas[1], { serial: '3', state: 'gone' }),
  );
  expect(notPassed(report)).toMatchObject([
    { check: 'replicas', result: 'fail' },
    { check: 'software-token', result: 'unknown' },
  ]);
});

it('does not overlook an open finding whose audit entry was pruned', () => {
  const report = reportAfter(({ broker }) => broker.reconciled.findings.push({ kind: 'around-the-broker' }));
  expect(notPassed(report)).toMatchObject([{ check: 'open-finding', result: 'unknown' }]);
});

it.each([
  ['Ed25519', 1, []],
  ['ML-DSA-65', 1, []],
  ['Ed25519', 2, [{ check: 'replicas', result: 'fail' }]],
  ['ES256', 1, [{ check: 'replicas', result: 'fail' }]],
])('judges one replica of an %s version that was created on %i tokens', (algorithm, madeWith, expected) => {
  const report = reportAfter(({ version }) =>
    Object.assign(version, { algorithms: [algorithm], madeWith, replicas: version.replicas.slice(0, 1) }),
  );
  expect(notPassed(report)).toMatchObject(expected);
});

it('neither passes nor fails a key whose second replica is untested', () => {
  const report = reportAfter(({ version }) => Object.assign(version.replicas[1], { state: 'untested' }));
  expect(notPassed(report)).toMatchObject([{ check: 'replicas', result: 'unknown' }]);
});

it.each([
  ['log-not-witnessed', [], 'witness'],
  ['shared-user', [], 'process-isolation'],
  ['token-without-usage-log', ['a'], 'usage-counts'],
  ['token-not-hardware', ['1'], 'software-token'],
])(
  'the alarm %s fails its check even if it is accepted, and the report gives the reason',
  (id, about, check) => {
    const reportWith = (accepted) =>
      reportAfter(({ broker }) => Object.assign(broker.access, { risks: [{ id, about, accepted }] }));
    const report = reportWith('only a trial');
    expect(notPassed(report)).toMatchObject([{ check, result: 'fail' }]);
    expect(JSON.stringify(postureDocument(report))).toContain('only a trial');
    expect(reportWith('')).toMatchObject({ rows: report.rows, acceptedRisks: [] });
  },
);

it('summarizes thousands of failures on one screen that names every cause', () => {
  const report = reportAfter((parts) => {
    for (const weaken of Object.values(WEAKENINGS)) weaken(parts);
    for (let i = 1; i < 3000; i++) parts.facts.versions.push({ ...parts.version, key: `team/key-${i}` });
  });
  const text = screenText(postureScreen(report));
  expect(text.trimEnd().split('\n').length).toBeLessThanOrEqual(36);
  expect(text).toContain('replicas (3,000)');
  for (const check of Object.keys(WEAKENINGS)) expect(text).toContain(`  - ${check} (`);
});

it.each(['destroyed', 'deactivated'])('needs no replicas of a %s version of a frozen key', (state) => {
  const report = reportAfter(({ facts, version }) =>
    facts.versions.push({ ...version, version: 2, state: `${state}, frozen`, replicas: [] }),
  );
  expect(notPassed(report)).toEqual([]);
});

it('judges no PIN without a date, and counts an old PIN as no regression from a baseline without that check', () => {
  const results = (pinState, pinSince = '') =>
    reportAfter(({ broker }) => Object.assign(broker.tokens[0], { pinState, pinSince }))
      .rows.filter(({ check, subject }) => check === 'pin-age' && subject.startsWith('token 1'))
      .map(({ result }) => result);
  expect(['', 'exempt', 'unused'].flatMap((state) => results(state))).toEqual([]);
  expect(results('unknown')).toEqual(['unknown']);
  expect(results('future', daysFromNow(9))).toEqual(['fail']);
  const { checks, rows, ...rest } = reportAfter(unchanged);
  const older = {
    ...rest,
    checks: checks.filter((check) => check !== 'pin-age'),
    rows: rows.filter(({ check }) => check !== 'pin-age'),
  };
  expect(reportAfter(WEAKENINGS['pin-age'], older).changes).toMatchObject({
    newFailures: [],
    newChecks: [{ check: 'pin-age' }],
  });
});
