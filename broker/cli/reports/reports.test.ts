// @module-tag heavy

import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { auditedChange } from '../../audit/entry/audited-change.ts';
import type { EntryDraft } from '../../audit/entry/entry.ts';
import { messagesOf } from '../../audit/history/verdict.ts';
import type { Coverage, LogQueries } from '../../audit/query/queries.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { Failure } from '../../common/errors/failure.ts';
import { renderHtml } from '../../evidence/document/html.ts';
import { renderMarkdown } from '../../evidence/document/markdown.ts';
import { gatherIncident } from '../../evidence/reports/incident.ts';
import { incidentDocument } from '../../evidence/reports/incident-document.ts';
import { describeChange } from '../../evidence/reports/log-records.ts';
import { overdueRotations } from '../../evidence/reports/overdue-rotations.ts';
import { gatherPeriod, usesOverTime } from '../../evidence/reports/periodic/periodic.ts';
import { periodicDocument } from '../../evidence/reports/periodic/periodic-document.ts';
import { incidentScreen } from './incident-screen.ts';

const THIEF = 'spiffe://example.org/thief';
const [MINUTE, DAY] = [60_000, 86_400_000];
const MARKUP = '<script>alert(1)</script> | [x](http://example.org)\n# y';
let fixture: AuditLogFixture;
let log: Sequencer;

beforeEach(async () => {
  fixture = new AuditLogFixture();
  log = await fixture.open();
});
afterEach(() => fixture.close());

const now = () => new Date(fixture.clock.now()).toISOString();
const pass = (ms: number) => void fixture.clock.advance(ms);
const use = async (who = 'thief', more: Partial<EntryDraft> = {}) =>
  (await log.append(draftOf(who, { version: 1, performed: 'yes', ...more }))).leafIndex;
const admin = async (
  method: string,
  detail: EntryDraft['detail'],
  more: Partial<EntryDraft> = {},
  run: () => unknown = () => undefined,
) =>
  (
    await auditedChange(
      log,
      draftOf('operator', { kind: 'method', operation: `Admin.${method}`, detail, ...more }),
      run,
    )
  ).leafIndex;
const freeze = (why: string, more: Partial<EntryDraft> = {}, subject = { what: 'workload', whom: THIEF }) =>
  admin('Freeze', { ...subject, why }, { kind: 'freeze', key: undefined, ...more });
const unfreeze = (why: string) =>
  admin('Unfreeze', { what: 'workload', whom: THIEF, why }, { kind: 'unfreeze', key: undefined });
const acknowledge = (id: string, why: string) =>
  admin('AcknowledgeAnomalies', { ids: [id], why }, { key: undefined });
const activate = (why: string, version = 2) =>
  admin('ActivateKeyVersion', { why, version, settings: { version, state: 'active' } });
async function finding(workload = THIEF, text = 'first use', firstAt = now(), signal = 'first-use') {
  const id = `first-use-${log.size}`;
  const detail = { id, signal, workload, text, firstAt, leaves: [0] };
  const draft = { kind: 'log', subject: 'lastmile', operation: 'anomaly.finding', decision: 'allow', detail };
  await log.append(draft as EntryDraft);
  return id;
}

function logs(coverage: Partial<Coverage> = {}) {
  const whole = log.reader.queries();
  const queries: LogQueries = {
    page: async (...asked) => ({ ...(await whole.page(...asked)), origin: 'a', ...coverage }),
    count: async (...asked) => ({ ...(await whole.count(...asked)), ...coverage }),
  };
  return [{ origin: 'a', log: queries }];
}
const incident = (reference = 'INC-12', more = {}, from = logs()) =>
  gatherIncident(from, { reference, ...more }, fixture.clock.now());
const partial = (): [Partial<Coverage>, RegExp][] => [
  [{ scoped: true }, /only part of the log/],
  [{ prunedBefore: 1, start: { prunedBefore: 1, retainedSince: now() } }, /pruned/],
  [{ start: { restoredAt: now(), predecessor: 'old' } }, /created by a restore/],
  [{ otherOrigins: ['example.org/b'] }, /example.org\/b.*--also/],
];

describe('incident report', () => {
  const emergency = (callerContext) =>
    use('job', { rule: 'hotfix', inputs: { breakGlass: true }, callerContext });
  const conclusionOf = (report) => incidentScreen({ ...report, detector: null }).conclusion.map(String);

  it('opens with the emergency uses that name the incident, whether or not a command does', async () => {
    await emergency({ reason: 'inc-12: outage' });
    await emergency({ reason: 'INC-123: another outage' });
    const alone = await incident();
    expect(alone.emergencyUses).toMatchObject([{ rule: 'hotfix', count: 1, reason: 'inc-12: outage' }]);
    expect(conclusionOf(alone)[0]).toMatch(
      /^Emergency access: \S+job used payments.jwt to sign at .* hotfix/,
    );
    expect(alone.verdict).not.toBe('contained');
    pass(MINUTE);
    await freeze('INC-12');
    await emergency({ reason: 'outage', ticket: 'INC-12' });
    const report = await incident();
    expect(report.start.time).toBe(report.actions[0].time);
    expect(renderMarkdown(incidentDocument(report)).match(/Emergency access: sign/g)).toHaveLength(2);
  });

  it('points to the ordinary requests that name the incident, if nothing else does', async () => {
    await use('job', { callerContext: { ticket: 'INC-12' } });
    const error = await incident().catch((thrown) => thrown);
    expect(error.exitCode).toBe(1);
    expect(String(error.advice)).toMatch(/^1 request names it.*audit query --ticket '\*INC-12\*'/);
  });

  it.each([true, false])('says first who lifted a freeze and why (with requests: %s)', async (isActive) => {
    if (isActive) await use();
    await freeze('INC-12');
    expect((await incident()).liftedFreezes).toEqual([]);
    pass(MINUTE);
    await unfreeze('false alarm');
    const report = await incident();
    const sentence =
      /spiffe:..example.org.operator lifted the freeze of workload \S+thief at .*: "false alarm"/;
    expect(conclusionOf(report)[0]).toMatch(sentence);
    expect(JSON.stringify(incidentDocument(report).sections[0].blocks[0])).toContain('lifted the freeze');
    expect(report.verdict).not.toBe('contained');
    await freeze('INC-12 after all');
    expect((await incident()).liftedFreezes).toEqual([]);
  });

  it('matches the incident ID in command reasons as a whole word, so INC-1 does not match INC-12', async () => {
    const matching = ['INC-1', 'see (inc-1).', 'INC-1: stolen', 'INC-7,INC-1', 'INC-1-followup'];
    for (const why of [...matching, 'INC-12', 'ZINC-1', 'INC-1a', 'INC-1.2', 'INC-1-2', 'truncated INC-1…'])
      await admin('DrainToken', { why });
    expect((await incident('INC-1')).actions.map(({ reason }) => reason)).toEqual(matching);
    await expect(incident('INC.1')).rejects.toThrow('no command in the audit log has `INC.1` in its reason');
  });

  it('does not list failed, denied or dry-run commands, or workload requests that cite the incident, as response actions', async () => {
    await admin('RotateKey', { why: 'INC-12' }, {}, () => {
      throw new Failure('CONFLICT', 'busy');
    }).catch(() => undefined);
    await use('operator', {
      kind: 'method',
      operation: 'Admin.RevokeCertificates',
      detail: { why: 'INC-12', dryRun: true },
    });
    await use('operator', {
      kind: 'method',
      operation: 'Admin.DrainToken',
      performed: 'unknown',
      detail: { why: 'INC-12', stage: 'begun' },
    });
    await use('thief', {
      kind: 'method',
      operation: 'Admin.Freeze',
      decision: 'deny',
      detail: { why: 'INC-12' },
    });
    await freeze('new issuer INC-123', { subject: 'lastmile' });
    await use('thief', { callerContext: { ticket: 'INC-12' } });
    await use('thief', { callerContext: { reason: 'INC-123' } });
    const report = await incident();
    expect(report).toMatchObject({ actions: [], rotations: [], impact: [], timeToFreeze: { ms: null } });
    expect(report.attempts.map(({ outcome }) => outcome)).toEqual(['failed', 'no-effect', 'unknown']);
    expect(report.claims).toMatchObject([{ workload: THIEF, text: 'INC-12', count: 1 }]);
    expect(report.open.map(String)).toEqual([expect.stringContaining('no outcome is recorded')]);
    await expect(incident('INC-123')).rejects.toMatchObject({ exitCode: 1 });
  });

  it('includes related anomaly findings and the automatic freeze, and measures the time to freeze from the first anomaly', async () => {
    await acknowledge(await finding(), 'a deployment');
    await freeze('INC-3');
    await unfreeze('INC-3');
    await use();
    pass(DAY);
    const began = now();
    await use();
    pass(2000);
    const related = await finding(THIEF, 'new network', began);
    await finding('spiffe://example.org/other');
    await freeze(related, { subject: 'lastmile' });
    pass(MINUTE);
    const closed = await finding();
    await acknowledge(closed, 'INC-12');
    const report = await incident();
    expect(report.findings.map(({ id }) => id)).toEqual([related, closed]);
    expect(report.actions.map(describeChange)).toEqual([
      `Freeze workload ${THIEF}`,
      `Acknowledge anomalies ${closed}`,
    ]);
    expect(report).toMatchObject({
      start: { time: began },
      timeToFreeze: { ms: 2000 },
      impact: [{ uses: 2 }],
      usesBefore: 1,
      gaps: [],
    });
    expect(report.open.join('\n')).toContain(`lastmile findings acknowledge ${related} --reason INC-12`);
    expect((await incident('INC-12', { since: began })).impact).toMatchObject([{ uses: 1 }]);
  });

  it('measures the time from detecting a request spike to the freeze, but counts affected key uses from the start of the spike', async () => {
    const began = now();
    await use();
    pass(30 * MINUTE);
    await finding(THIEF, 'many uses', began, 'unusual-rate');
    pass(MINUTE);
    await freeze('INC-12');
    expect(await incident()).toMatchObject({
      timeToFreeze: { ms: MINUTE },
      firstSignAt: began,
      impact: [{ uses: 1 }],
    });
  });

  it('counts the key uses that preceded an automatic freeze, even if an operator first cites the incident ID ten days later', async () => {
    await use('thief', { operation: 'decrypt' });
    pass(DAY);
    await freeze('canary', { subject: 'lastmile' });
    pass(10 * DAY);
    await unfreeze('INC-12');
    expect(await incident()).toMatchObject({
      impact: [{ uses: 1 }],
      containment: expect.stringMatching(/^Contained at the broker\. .*assumes that the issuer has revoked/),
    });
  });

  it("is not contained until an unfrozen workload's earlier key is frozen, and spares its new key", async () => {
    await use('thief', { operation: 'decrypt', credential: 'stolen', credentialKey: 'k' });
    await freeze('INC-12');
    pass(MINUTE);
    await unfreeze('INC-12');
    pass(MINUTE);
    await use('thief', { operation: 'decrypt', credential: 'new', credentialKey: 'newKey' });
    const { containment, open } = await incident();
    expect(containment).toMatch(/^Not contained.*was unfrozen/);
    expect(open.join('\n').match(/lastmile freeze [^`]*/g)).toEqual([
      `lastmile freeze workload ${THIEF} --reason INC-12`,
      'lastmile freeze credential stolen k --reason INC-12',
    ]);
    await freeze('INC-12', {}, { what: 'credential', whom: 'k' });
    expect((await incident()).containment).toMatch(/^Contained/);
  });

  it("counts a frozen workload's earlier key use even if it happened after another workload in the incident was unfrozen", async () => {
    await freeze('INC-12');
    await unfreeze('INC-12');
    pass(MINUTE);
    await use('other');
    await freeze('INC-12', {}, { what: 'workload', whom: 'spiffe://example.org/other' });
    expect((await incident()).impact).toMatchObject([{ uses: 1 }]);
  });

  it('asks for --detected-at instead of reporting the time from detection to freeze if no finding precedes the freeze', async () => {
    const detectedAt = now();
    await use();
    pass(MINUTE);
    await freeze('INC-12');
    expect((await incident()).timeToFreeze).toMatchObject({
      ms: null,
      text: expect.stringContaining('--detected-at'),
    });
    expect((await incident('INC-12', { detectedAt })).timeToFreeze.ms).toBe(MINUTE);
    const summary = renderMarkdown(incidentDocument(await incident('INC-12', { detectedAt })));
    expect(summary).toContain('1 min, to the first freeze');
  });

  it('asks to notify the data owners only if data was disclosed', async () => {
    await use();
    await freeze('INC-12');
    expect((await incident()).open.join()).not.toContain('Notify');
    for (const _ of [1, 2]) await use('thief', { operation: 'decrypt', key: 'payments/data' });
    const { open, impact } = await incident();
    expect(open.filter((step) => /notify/i.test(step))).toHaveLength(1);
    expect(impact).toMatchObject([{ decrypted: { count: 2 } }]);
  });

  it("lists every step of the incident's key rotation, even steps that do not cite the incident ID, but no later rotation", async () => {
    await admin('StartRotationPlan', { why: 'INC-12', plan: 'p', keys: ['payments/jwt@1', 'b/key@1'] });
    pass(MINUTE);
    await activate('verifiers are ready');
    const half = await incident();
    expect(half.timeToRotate).toMatchObject({ ms: null, text: expect.stringContaining('1 of 2') });
    expect(half.open.map(String)).toEqual([expect.stringContaining('Finish the rotation of b/key')]);
    pass(MINUTE);
    await admin(
      'ActivateKeyVersion',
      { why: 'INC-12', by: 'operator', version: 2 },
      { subject: 'lastmile', key: 'b/key' },
    );
    await admin('DeactivateKeyVersion', { why: 'tidy', version: 1 });
    pass(DAY);
    await admin('RotateKey', { why: 'yearly' });
    await activate('yearly', 3);
    const report = await incident();
    expect(report.actions.map(({ reason }) => reason)).toEqual([
      'INC-12',
      'verifiers are ready',
      'INC-12',
      'tidy',
    ]);
    expect(report).toMatchObject({ timeToRotate: { ms: 2 * MINUTE }, open: [] });
  });

  it('lists an immediate key rotation only once, and omits the time-to-rotate figure after the rotation is rolled back', async () => {
    await admin('RotateKey', { why: 'INC-12' }, {}, () => activate('INC-12'));
    expect((await incident()).rotations).toMatchObject([{ state: 'activated' }]);
    await admin('RollBackRotation', { why: 'callers fail' });
    expect(await incident()).toMatchObject({
      rotations: [{ state: 'rolled back' }],
      timeToRotate: { ms: null },
    });
  });

  it("stops counting a workload's key uses once it is unfrozen, and reports the keys it used as misused, not stolen", async () => {
    await use();
    await use('other');
    await freeze('INC-12');
    await freeze('INC-12', {}, { what: 'key', whom: 'payments/jwt' });
    expect((await incident()).open.join()).toContain(`unfreeze workload ${THIEF} --new-credentials`);
    pass(MINUTE);
    await unfreeze('redeployed');
    pass(MINUTE);
    await use();
    const { impact, open } = await incident();
    expect(impact).toMatchObject([{ uses: 1, keys: [{ harm: 'misused' }] }]);
    expect(open.join()).not.toContain(THIEF);
  });

  it('warns that the audit log is partial, even if no entry cites the incident ID', async () => {
    await use();
    await freeze('INC-12');
    for (const [coverage, text] of partial()) {
      expect(incidentDocument(await incident('INC-12', {}, logs(coverage))).gaps.join()).toMatch(text);
      await expect(incident('INC-9', {}, logs(coverage))).rejects.toMatchObject({
        exitCode: 5,
        message: expect.stringMatching(text),
      });
    }
  });

  it('is marked incomplete if an unfreeze cites the incident but the matching freeze was pruned from the audit log', async () => {
    const start = { prunedBefore: 1, retainedSince: now() };
    pass(30 * DAY);
    await use();
    await admin('DrainToken', { why: 'INC-12' });
    const recent = await incident('INC-12', {}, logs({ start }));
    expect(recent.gaps).toEqual([]);
    expect(renderMarkdown(incidentDocument(recent))).toContain('Older commands with this reference');
    await unfreeze('INC-12');
    expect(messagesOf((await incident('INC-12', {}, logs({ start }))).gaps).join()).toContain('pruned');
  });

  it('is marked incomplete if built from a copy of the audit log that does not end with a broker shutdown', async () => {
    await use();
    await freeze('INC-12');
    const copy = [{ origin: 'a', log: log.reader.queries() }];
    expect(messagesOf((await incident('INC-12', {}, copy)).gaps)).toEqual([
      expect.stringContaining('the copy of a ends'),
    ]);
    await expect(incident('INC-9', {}, copy)).rejects.toMatchObject({ exitCode: 5 });
  });

  it('combines several logs, and names the log of each entry', async () => {
    await use();
    const other = new AuditLogFixture();
    const first = logs({ otherOrigins: ['b'] });
    log = await other.open();
    await freeze('INC-12');
    const report = await incident('INC-12', {}, [...first, { ...logs()[0]!, origin: 'b' }]);
    await other.close();
    expect(report).toMatchObject({
      gaps: [],
      actions: [{ origin: 'b' }],
      impact: [{ uses: 1 }, { uses: 0 }],
    });
  });
});

describe('audit report', () => {
  const period = (days: number) => ({
    since: new Date(fixture.clock.now() - days * DAY).toISOString(),
    until: now(),
  });
  const markdown = async (from = logs(), render: typeof renderMarkdown = renderMarkdown) => {
    const report = {
      ...(await gatherPeriod(from, period(1))),
      overdueRotations: { keys: [], stalled: null },
      detector: 'off',
    };
    return render(periodicDocument(report, await usesOverTime(from, period(1))));
  };

  it('compares totals with the previous period, and counts every denial in an aggregated audit entry', async () => {
    await use();
    pass(DAY);
    for (const who of ['a', 'a', 'b']) await use(who);
    await use('thief', { decision: 'deny', reason: 'POLICY_DENIED' });
    await use('thief', {
      kind: 'refusals',
      decision: 'deny',
      reason: 'POLICY_DENIED',
      detail: { count: 40 },
    });
    await use('a', { decision: 'deny', reason: 'BUSY' });
    await use('a', { kind: 'refusals', decision: 'deny', reason: 'BUSY', detail: { count: 7 } });
    await use('x', { kind: 'policy', operation: 'activate', detail: { before: 'a', after: 'a' } });
    await use('x', {
      kind: 'policy',
      operation: 'activate',
      detail: { before: 'a', after: 'b', differences: ['rule r is added'] },
    });
    await finding();
    await unfreeze('done');
    pass(DAY);
    const { totals, previous, refused } = await gatherPeriod(logs(), period(1));
    expect(totals).toEqual({ uses: 3, workloads: 2, refused: 41, findings: 1, accessChanges: 2 });
    expect(previous.totals).toEqual({ uses: 1, workloads: 1, refused: 0, findings: 0, accessChanges: 0 });
    expect(refused).toMatchObject([{ workload: THIEF, count: 41 }]);
    expect(await markdown()).toMatch(
      /Key uses:\*\* 3 \(up from 1\).*Anomaly detection is off.*thief.*first use.*rule r is added/s,
    );
  });

  it('opens with emergency access and lists it by approval, but no ordinary approval or use that did not run', async () => {
    const under = (id: string, emergency: boolean, policy = 'sha256:a') => ({
      rule: 'break-glass',
      policy,
      inputs: { approval: { id, emergency, votes: [] } },
      callerContext: { ticket: 'INC-7' },
    });
    await use('earlier', under('0', true));
    pass(2 * DAY);
    const leaf = await use('release', under('1', true));
    await use('release', under('1', true));
    await use('release', { ...under('1', true), performed: 'no', reason: 'TOKEN_UNREACHABLE' });
    await use('ordinary', under('2', false, 'sha256:b'));
    await use('plain');
    pass(MINUTE);
    const { emergencyUses, headline } = await gatherPeriod(logs(), period(1));
    expect(emergencyUses).toMatchObject([
      { leaf, approval: '1', rule: 'break-glass', ticket: 'INC-7', count: 2 },
    ]);
    expect(headline).toEqual({
      tone: 'warning',
      text: 'Emergency access was used: payments/jwt by spiffe://example.org/release.',
    });
    expect(await markdown()).toMatch(/## Emergency access.*break-glass.*INC-7/s);
  });

  it('counts routine errors, such as a pending approval or an expired credential, neither as denials nor as key uses', async () => {
    await use('a');
    await use('a', { reason: 'APPROVAL_REQUIRED', performed: 'no' });
    await use('a', { kind: 'refusals', decision: 'deny', reason: 'APPROVAL_REQUIRED', detail: { count: 5 } });
    await use('b', { reason: 'TOKEN_UNREACHABLE', performed: 'no' });
    for (const reason of ['CREDENTIAL_EXPIRED', 'EVIDENCE_UNVERIFIABLE', 'EVIDENCE_REPLAYED'])
      await use('b', { kind: 'attestation', decision: 'deny', reason });
    const detail = { count: 9, reasons: { untrusted: 2, 'too-many-connections': 7 } };
    await use('', { kind: 'refusals', operation: 'gateway.handshake', decision: 'deny', detail });
    pass(MINUTE);
    const { totals, refused } = await gatherPeriod(logs(), period(1));
    expect(totals).toMatchObject({ uses: 1, workloads: 1, refused: 3 });
    expect(refused.map(({ reason }) => reason)).toEqual(['untrusted', 'EVIDENCE_REPLAYED']);
    expect(await markdown()).toMatch(/Not counted.*connections.* 7.*APPROVAL.*REQUIRED.* 6/);
    const { intervals } = await usesOverTime(logs(), period(1));
    expect(intervals.flatMap(({ values }) => values).filter(Boolean)).toEqual([1]);
  });

  it('is marked incomplete if its period includes a possible loss of audit entries that an operator accepted with `audit accept`', async () => {
    const gaps = async (days: number, until = now()) =>
      messagesOf((await gatherPeriod(logs(), { ...period(days), until })).gaps);
    const before = now();
    pass(DAY);
    await use();
    pass(DAY);
    await use('', { kind: 'log', operation: 'log.accept', detail: { why: 'the disk failed' } });
    pass(DAY);
    expect(await gaps(2)).toEqual([expect.stringContaining('may be lost')]);
    expect([await gaps(0.5), await gaps(9, before)]).toEqual([[], []]);
  });

  it('turns an accepted gap into a note and concludes nothing from it, while the incident report stays incomplete', async () => {
    await use();
    await freeze('INC-12');
    await unfreeze('INC-12');
    const loss = { leaf: 1, since: now(), until: new Date(fixture.clock.now() + 30 * DAY).toISOString() };
    pass(30.5 * DAY);
    await use();
    pass(MINUTE);
    const open = await gatherPeriod(logs({ start: { origin: 'a', losses: [loss] } }), period(1));
    expect(open.gapAdvice.join()).toContain('audit accept-gap');
    const acceptedGaps = [{ ...loss, origin: 'a', by: 'admin', at: now(), reason: 'disk' }];
    const accepted = logs({ start: { origin: 'a', losses: [loss], acceptedGaps } });
    expect(await gatherPeriod(accepted, period(1))).toMatchObject({
      gaps: [],
      acceptedGaps: [expect.stringContaining('admin accepted this gap')],
      headline: { tone: 'warning' },
    });
    expect(await markdown(accepted)).not.toContain('None.');
    const since = new Date(Date.parse(loss.since) + DAY).toISOString();
    expect(await gatherPeriod(accepted, { since, until: loss.until })).toMatchObject({
      totals: { uses: 0 },
      gaps: [{ message: expect.stringContaining('admin accepted this gap') }],
      gapAdvice: expect.arrayContaining([expect.stringContaining('--since')]),
    });
    expect(await incident('INC-12', {}, accepted)).toMatchObject({
      gaps: [{ message: expect.stringContaining('admin accepted this gap') }],
      gapAdvice: expect.arrayContaining([expect.stringContaining('--since')]),
    });
  });

  it("lists a workload's denied Admin.ListRotations calls, although generating the report also calls that method", async () => {
    const denial = { kind: 'method', decision: 'deny', reason: 'POLICY_DENIED' } as const;
    await use('thief', { ...denial, operation: 'Admin.ListRotations' });
    pass(MINUTE);
    const { refused, notes } = await gatherPeriod(logs(), period(1));
    expect(refused).toMatchObject([{ workload: THIEF, operation: 'Admin.ListRotations', count: 1 }]);
    expect(notes.join()).toContain('include 1 for Admin.ListRotations');
  });

  it('makes no comparison with a period that the log does not cover', async () => {
    const retainedSince = now();
    pass(1.5 * DAY);
    expect(await markdown()).toMatch(/No comparison.*the log begins on/);
    pass(0.5 * DAY);
    expect(await markdown()).toContain('Compared with');
    const pruned = await gatherPeriod(logs({ start: { prunedBefore: 1, retainedSince } }), period(1));
    expect(pruned).toMatchObject({
      gaps: [],
      previous: { totals: null, gaps: [expect.stringContaining('pruned')] },
    });
  });

  it("makes no comparison with a period that needs a former member's log", async () => {
    pass(0.5 * DAY);
    const formerMembers = [{ origin: 'b', leftAt: now() }];
    pass(1.5 * DAY);
    expect(await gatherPeriod(logs({ formerMembers }), period(1))).toMatchObject({
      gaps: [],
      previous: { totals: null, gaps: [expect.stringContaining('the log of b')] },
    });
  });

  it('says that a key may be overdue if entries with its uses were lost', async () => {
    const policy = Buffer.from(
      'version: 1\nrules: []\nkeys:\n  - { id: k, keys: [k], rotation: { afterUses: 1000 } }\n',
    );
    const keys = [{ key: 'k', version: 1, state: 'active', createdAt: now() }];
    const answer = async () => ({ policy, keys, abilities: keys, rotations: [], now: now() });
    const gaps = [];
    const lost = logs({ start: { losses: [{ leaf: 1, since: '', until: now() }] } });
    await overdueRotations(lost, gaps, { admin: answer, audit: answer });
    expect(gaps).toMatchObject([{ key: 'k', message: expect.stringContaining('k may be overdue') }]);
  });

  it('lists no wallet key that only a wildcard schedules', async () => {
    const policy = Buffer.from('version: 1\nkeys:\n  - { id: k, keys: ["*"], rotation: { every: 30d } }\n');
    const active = { version: 1, state: 'active', createdAt: '2020-01-01T00:00:00.000Z', operation: 'sign' };
    const keys = ['ES256', 'ES256K'].map((name) => ({ ...active, key: name, algorithms: [name] }));
    const answer = async () => ({ policy, keys, abilities: keys, rotations: [], now: now() });
    const overdue = await overdueRotations(logs(), [], { admin: answer, audit: answer });
    expect(overdue.keys).toMatchObject([{ key: 'ES256' }]);
  });

  it('lists an overdue key that is frozen', async () => {
    const policy = Buffer.from('version: 1\nkeys:\n  - { id: k, keys: [k], rotation: { every: 30d } }\n');
    const keys = [{ key: 'k', version: 1, state: 'active, frozen', createdAt: '2020-01-01T00:00:00.000Z' }];
    const answer = async () => ({ policy, keys, abilities: keys, rotations: [], now: now() });
    const overdue = await overdueRotations(logs(), [], { admin: answer, audit: answer });
    expect(overdue.keys).toMatchObject([{ key: 'k', version: 1 }]);
  });

  it('says when the log is empty or partial', async () => {
    const [{ log: whole }] = logs() as [{ origin: string; log: LogQueries }];
    const empty: LogQueries = {
      page: () => whole.page({ anyOf: [] }),
      count: () => whole.count({ anyOf: [] }, []),
    };
    expect(await markdown([{ origin: 'a', log: empty }])).toContain('the log has no entries');
    for (const [coverage, text] of partial()) {
      const page = await markdown(logs(coverage));
      expect(page).toMatch(text);
      expect(page).not.toContain('None.');
    }
  });

  it('escapes HTML and Markdown from audit entries, as the incident report does', async () => {
    await use('thief', {
      key: MARKUP,
      decision: 'deny',
      reason: 'POLICY_DENIED',
      callerContext: { reason: `INC-12 ${MARKUP}` },
    });
    await finding(THIEF, MARKUP);
    await freeze(`INC-12 ${MARKUP}`);
    pass(MINUTE);
    const document = incidentDocument(await incident());
    for (const html of [renderHtml(document), await markdown(logs(), renderHtml)]) {
      expect(html).toContain('alert(1)');
      expect(html).not.toContain('<script');
    }
    for (const text of [renderMarkdown(document), await markdown()])
      expect(text.replaceAll(/`[^`\n]+`/g, '')).not.toMatch(/(?<!\\)(<script|\[x)|^# y/m);
  });
});

it("the periodic report's headline shows a finding that escalated to an alert, and whether its workload is frozen", async () => {
  const period = { since: '2000-01-01T00:00:00.000Z', until: '2100-01-01T00:00:00.000Z' };
  const headline = async () => (await gatherPeriod(logs(), period)).headline;
  const append = (kind, operation, detail) =>
    log.append({ kind, operation, detail, subject: 'lastmile', decision: 'allow' });
  await use('thief', { operation: 'decrypt', credential: 'stolen', credentialKey: 'k' });
  const id = await finding();
  expect(await headline()).toEqual({ tone: 'warning', text: 'Open notices to review: 1.' });
  await append('log', 'anomaly.update', { finding: id, alertReason: 'several signals' });
  expect((await headline()).text).toMatch(/^Open alerts \(1\): first-use.*Not contained/);
  await append('freeze', 'Admin.Freeze', { what: 'workload', whom: THIEF, isAdministrator: false });
  expect((await headline()).text).toContain(`${THIEF}: Contained at the broker`);
  const partial = await gatherPeriod(logs({ otherOrigins: ['b'] }), period);
  expect(partial.headline.text).toMatch(/does not show whether this is contained.*assessment is incomplete/);
  await append('unfreeze', 'Admin.Unfreeze', { what: 'workload', whom: THIEF });
  expect((await headline()).text).toMatch(/Not contained.*unfrozen since/);
});

it("the periodic report's headline shows an open alert, active freeze or confirmed misuse that began before the period", async () => {
  const id = await finding(THIEF, 'decoy', now(), 'canary');
  await freeze('INC-12');
  async function nextWeek(during?) {
    fixture.clock.jump(7 * DAY);
    const since = now();
    await during?.();
    pass(MINUTE);
    return (await gatherPeriod(logs(), { since, until: now() })).headline;
  }
  expect((await nextWeek()).text).toMatch(/^Open alerts \(1\).*Still frozen/);
  const confirm = () => admin('AcknowledgeAnomalies', { ids: [id], misuse: true });
  expect((await nextWeek(confirm)).text).toMatch(/^Confirmed misuse/);
  await unfreeze('redeployed');
  expect((await nextWeek()).tone).toBe('good');
});

it("the incident report counts a key's uses between two freezes", async () => {
  const key = { what: 'key', whom: 'payments/jwt' };
  const lift = () => admin('Unfreeze', { ...key, why: 'INC-12' }, { kind: 'unfreeze' });
  const hold = () => freeze('INC-12', {}, key);
  for (const step of [use, hold, lift, use, hold]) {
    await step();
    pass(MINUTE);
  }
  expect((await incident()).impact).toMatchObject([{ uses: 2 }]);
});
