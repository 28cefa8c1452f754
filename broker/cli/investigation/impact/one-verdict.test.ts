// @module-tag heavy

/** Replays incidents into a cluster's logs, and compares every report's verdict with what the thief can still do. */

import { hash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { draftOf } from '../../../../test/fakes/audit/audit-log-fixture.ts';
import { spread, withOneMissing } from '../../../../test/fakes/audit/spread-history.ts';
import { randomFrom, SEED } from '../../../../test/fakes/runner/seed.ts';
import { mergedLog } from '../../../audit/query/multi-log.ts';
import { headline } from '../../../console/views/headline.ts';
import { plainText } from '../../../evidence/document/builders.ts';
import { containmentOf } from '../../../evidence/impact/containment.ts';
import { nextSteps } from '../../../evidence/impact/next-steps.ts';
import { gatherIncident } from '../../../evidence/reports/incident.ts';
import { gatherPeriod } from '../../../evidence/reports/periodic/periodic.ts';
import { mergeFacts } from '../../../incident/impact/assessment.ts';
import { assessImpact } from '../../../incident/impact/impact.ts';
import { cutOffSubject } from '../../../state/cut-offs.ts';

const API = 'spiffe://example.org/api';
const ALL_TIME = { since: '2000-01-01T00:00:00.000Z', until: '2100-01-01T00:00:00.000Z' };
const START = await (async () => {
  await using empty = await spread([], ['a'], () => 0);
  return empty.now - 1;
})();
/** The time of a history's entry. */
const at = (index) => new Date(START + index + 1).toISOString();
const digest = (name) => hash('sha256', name);

const use = (key, operation = 'decrypt', version = 1, more = {}) =>
  draftOf('api', {
    operation,
    version,
    performed: 'yes',
    credential: digest(`certificate of ${key}`),
    credentialKey: digest(key),
    ...more,
  });
const denied = (key) =>
  use(key, 'sign', 1, { decision: 'deny', performed: 'no', reason: 'CREDENTIAL_FROZEN' });
const operate = (kind, operation, detail, more = {}) =>
  draftOf('operator', { kind, operation, performed: 'yes', detail: { why: 'INC-1', ...detail }, ...more });
const freeze = (what, whom, more = {}) =>
  operate('freeze', 'Admin.Freeze', { what, whom, isAdministrator: false, ...more });
const unfreeze = (what, whom, more = {}) => operate('unfreeze', 'Admin.Unfreeze', { what, whom, ...more });
const freezeKey = (key, more = {}) => freeze('credential', digest(key), more);
const cutOff = (time, admitted = [], more = {}) =>
  freeze('cut-off', cutOffSubject({ workload: API, time, admitted: admitted.map(digest) }), more);
const withdraw = (version) =>
  operate(
    'method',
    'Admin.CompromiseKeyVersion',
    { settings: { version, state: 'compromised' } },
    { version },
  );
const alert = (id, firstAt, more = {}) => ({
  kind: 'log',
  subject: 'lastmile',
  operation: 'anomaly.finding',
  decision: 'allow',
  detail: { id, signal: 'canary', severity: 'alert', workload: API, firstAt, leaves: [], ...more },
});
const acknowledge = (misuse, id = 'f-1') =>
  operate('method', 'Admin.AcknowledgeAnomalies', { ids: [id], misuse });
const [FREEZE, UNFREEZE] = [freeze('workload', API), unfreeze('workload', API)];

async function impactOf(logs, now, query = {}) {
  const suspects = [{ kind: 'workload', name: API }];
  const merged = mergeFacts(await assessImpact(logs, { suspects, limit: 50, ...query }, now), 50);
  return { ...containmentOf(merged), uses: merged.uses, steps: nextSteps(merged).join('\n') };
}

async function impact(history, query = {}) {
  await using one = await spread(history, ['a'], () => 0);
  return await impactOf(one.logs, one.now, query);
}

/** Returns the sentences of `audit impact`, the incident report, the periodic report and the console's overview. */
async function verdictsOf(logs, now) {
  const finding = { id: 'canary-1', severity: 'alert', workload: API, firstAt: at(0), leaves: [] };
  const client = { admin: async () => ({ freezes: [] }) };
  const blocks = await headline({ client, log: mergedLog(logs), period: ALL_TIME }, [finding]);
  const incident = await gatherIncident(logs, { reference: 'INC-1' }, now).catch((error) => {
    if (!/the search is incomplete/.test(String(error))) throw error;
  });
  return [
    (await impactOf(logs, now)).containment,
    incident?.containment ?? '',
    (await gatherPeriod(logs, ALL_TIME, now)).headline.text,
    blocks.map(({ text }) => plainText(text)).join(' '),
  ];
}

/** The thief has every old key. The oracle follows what it can still do, and which versions it signed with. */
function incident(random) {
  const chance = (share) => random() < share;
  const keys = ['a', 'b', 'c'].filter((_, i) => i === 0 || chance(0.5));
  const misused = new Set();
  const steal = (key, version) => {
    if (!chance(0.5)) return use(key, 'decrypt', version);
    misused.add(version);
    return use(key, 'sign', version);
  };
  const history = [...keys.map((key) => steal(key, 1)), alert('canary-1', at(0)), FREEZE];
  const frozenAt = at(history.length - 1);
  history.push(acknowledge(true, 'canary-1'));
  const ending = ['still frozen', 'new credentials', 'new credentials', 'by hand'][Math.floor(random() * 4)];
  let working = [];
  if (ending === 'new credentials') {
    const admitted = chance(0.5) ? ['new'] : [];
    history.push(...admitted.map(denied), ...keys.map((key) => freezeKey(key)), cutOff(frozenAt, admitted));
  }
  if (ending === 'by hand') {
    working = keys.filter(() => chance(0.5));
    history.push(...keys.filter((key) => !working.includes(key)).map((key) => freezeKey(key)));
  }
  if (ending !== 'still frozen') {
    history.push(UNFREEZE, use('other', 'decrypt', 1, { subject: 'spiffe://example.org/other' }));
    history.push(
      use('new', 'sign', 2),
      ...keys.map((key) => (working.includes(key) ? steal(key, 3) : denied(key))),
    );
  }
  if (chance(0.5)) history.push(...working.splice(0).map((key) => freezeKey(key)));
  for (const version of [...misused].filter(() => chance(0.8))) {
    history.push(withdraw(version));
    misused.delete(version);
  }
  return { history, isLockedOut: working.length === 0, isContained: working.length + misused.size === 0 };
}

describe.each(Array.from({ length: 24 }, (_, round) => round))('random incident %i', (round) => {
  const random = randomFrom(SEED * 1000 + round);
  const { history, isLockedOut, isContained } = incident(random);
  // A finding is acknowledged at the broker that raised it.
  const places = history.map(({ detail }) => (detail?.id || detail?.ids ? 0 : Math.floor(random() * 2)));

  it('is contained in every report exactly if the oracle says so, and in none without a whole log', async () => {
    await using cluster = await spread(history, ['a', 'b'], (i) => places[i]);
    const { logs, now } = cluster;
    const { verdict, containment, steps } = await impactOf(logs, now);
    expect(verdict).toBe(isContained ? 'contained' : 'not-contained');
    for (const text of await verdictsOf(logs, now)) expect(text).toContain(containment);
    if (isLockedOut) expect(steps).not.toContain('payments/jwt@2');
    const partial = (await withOneMissing(logs))[round % 4];
    for (const text of await verdictsOf(partial, now)) expect(text).not.toContain('Contained at');
  });
});

describe('a workload that its owner got back', () => {
  const RECOVERED = [
    use('old'),
    FREEZE,
    freezeKey('old'),
    cutOff(at(1)),
    UNFREEZE,
    use('x', 'random', 1, { subject: 'other' }),
    use('new', 'sign', 2),
  ];
  const LATER = at(RECOVERED.length - 1);

  it('is advised the two commands first, and then states what the verdict assumes', async () => {
    const { steps } = await impact([use('old')]);
    expect(steps.match(/(?<=lastmile )\w*freeze \w+ \S+ \S+/g)).toEqual([
      `freeze workload ${API} --reason`,
      `unfreeze workload ${API} --new-credentials`,
    ]);
    const after = await impact(RECOVERED);
    expect(after).toMatchObject({
      verdict: 'contained',
      uses: 1,
      steps: expect.not.stringContaining('freeze'),
    });
    expect(after.containment).toMatch(/assumes that the issuer has revoked the old credentials\.$/);
    expect((await impact(RECOVERED.toSpliced(3, 1))).containment).toMatch(/the log shows all of them\.$/);
  });

  it('is not contained while a key from before the window works', async () => {
    const history = [use('standby'), ...RECOVERED];
    const open = await impact(history, { since: at(1) });
    expect(open).toMatchObject({
      verdict: 'not-contained',
      steps: expect.stringContaining(digest('standby')),
    });
    expect((await impact([...history, freezeKey('standby')], { since: at(1) })).verdict).toBe('contained');
  });

  it.each([
    ['a second freeze', [FREEZE]],
    ['a freeze of the new key', [freezeKey('new')]],
    ['a later alert', [alert('f-1', LATER)]],
    ['confirmed later misuse', [alert('f-1', LATER, { severity: 'notice' }), acknowledge(true)]],
  ])('has its later uses counted after %s', async (_what, more) => {
    expect(await impact([...RECOVERED, ...more])).toMatchObject({ verdict: 'not-contained', uses: 2 });
  });

  it.each([
    ['a notice', [alert('f-1', LATER, { severity: 'notice' })]],
    ['an alert that was legitimate', [alert('f-1', LATER), acknowledge(false)]],
    // The log begins with two entries of its own.
    [
      "an alert about the thief's denied requests",
      [denied('old'), alert('f-1', LATER, { leaves: [RECOVERED.length + 2] })],
    ],
  ])('stays contained after %s', async (_what, more) => {
    expect(await impact([...RECOVERED, ...more])).toMatchObject({ verdict: 'contained', uses: 1 });
  });

  it("does not take a removal, which spares other issuers' credentials, for a cut-off", async () => {
    const removal = cutOffSubject({ workload: API, time: at(1), admitted: [], isRemoval: true });
    const history = [use('old'), FREEZE, freezeKey('old')];
    const withRemoval = await impact([...history, freeze('cut-off', removal), UNFREEZE]);
    expect(withRemoval).toEqual(await impact([...history, freezeKey('other'), UNFREEZE]));
    expect(withRemoval).not.toEqual(await impact([...history, cutOff(at(1)), UNFREEZE]));
  });

  it('is not contained while the cut-off admits a key from before it', async () => {
    const history = [use('old'), FREEZE, cutOff(at(1), ['old']), UNFREEZE];
    expect(await impact(history)).toMatchObject({
      verdict: 'not-contained',
      steps: expect.stringContaining(digest('old')),
    });
  });

  it('has no verdict while an earlier alert can hide later requests', async () => {
    const history = [alert('f-1', at(0)), ...RECOVERED];
    const open = await impact(history);
    expect(open).toMatchObject({ verdict: 'unknown', uses: 1 });
    expect(open.containment.parts).toContainEqual({
      command: "lastmile findings acknowledge f-1 --misuse --reason '…'",
    });
    const notice = history.with(0, alert('f-1', at(0), { severity: 'notice' }));
    for (const clear of [[...history, acknowledge(true)], history.with(-1, denied('old')), notice]) {
      expect((await impact(clear)).verdict).toBe('contained');
    }
  });

  it("names a running member's log in the commands that close its finding", async () => {
    await using two = await spread([alert('f-1', at(0)), ...RECOVERED], ['a', 'b'], () => 1);
    const members = two.logs.map((log) => ({ ...log, address: `${log.origin}:7444` }));
    expect(String((await impactOf(members, two.now)).containment)).toContain('acknowledge f-1@b --misuse');
    const { open } = await gatherIncident(members, { reference: 'INC-1' }, two.now);
    expect(open.join()).toContain('acknowledge f-1@b --reason');
  });

  it('is contained after an older gap only once that is accepted, and never over it', async () => {
    await using one = await spread(RECOVERED, ['a'], () => 0);
    const [{ log }] = one.logs;
    const loss = { leaf: 0, since: ALL_TIME.since, until: '2001-01-01T00:00:00.000Z' };
    const lacking = (acceptedGaps) => {
      const start = { origin: 'a', losses: [loss], acceptedGaps };
      return [
        {
          origin: 'a',
          log: { ...log, page: async (...query) => ({ ...(await log.page(...query)), start }) },
        },
      ];
    };
    const accepted = lacking([{ ...loss, origin: 'a', by: 'admin', at: at(0), reason: 'disk' }]);
    expect((await impactOf(lacking([]), one.now, { since: at(0) })).verdict).toBe('unknown');
    expect((await impactOf(accepted, one.now)).verdict).toBe('unknown');
    const { containment } = await impactOf(accepted, one.now, { since: at(0) });
    expect(String(containment)).toMatch(
      /^Contained at the broker\. This assumes that no stolen key .* is not frozen\), and that no login or CA from the accepted gap/,
    );
    expect(await gatherIncident(accepted, { reference: 'INC-1' }, one.now)).toMatchObject({ containment });
  });

  it('is a new incident if the window starts after the unfreeze', async () => {
    expect(await impact(RECOVERED, { since: LATER })).toMatchObject({ verdict: 'not-contained', uses: 1 });
  });

  it('keeps its incident report when a second incident freezes the new key', async () => {
    const second = { why: 'INC-2' };
    const again = [
      freeze('workload', API, second),
      freezeKey('new', second),
      unfreeze('workload', API, second),
    ];
    await using one = await spread([...RECOVERED, ...again], ['a'], () => 0);
    const unfrozenAt = new Map([[API, at(4)]]);
    expect(await impactOf(one.logs, one.now, { unfrozenAt })).toMatchObject({
      verdict: 'contained',
      uses: 1,
    });
  });
});

it.each([
  ['no credential was replaced', [use('old'), FREEZE, UNFREEZE]],
  ['the log shows no earlier credential', [FREEZE, UNFREEZE]],
  [
    'the unfreeze has no outcome',
    [use('old'), FREEZE, freezeKey('old'), { ...UNFREEZE, performed: 'unknown' }],
  ],
])('an unfreeze clears no later use if %s', async (_why, history) => {
  const later = [use('x', 'random', 1, { subject: 'other' }), use('new', 'sign', 2)];
  const { verdict, steps } = await impact([...history, ...later]);
  expect([verdict, steps]).toEqual(['not-contained', expect.stringContaining('payments/jwt@2')]);
});

it.each([
  [0, 'contained'],
  [START + 60_000, 'not-contained'],
])('with a cut-off, a stolen token that is dated %i leaves the verdict %s', async (issuedAt, verdict) => {
  const attested = { evidence: [{ kind: 'oidc', digest: 'token', issuedAt }] };
  const attestation = use('old', 'Attestation.Attest', undefined, { kind: 'attestation', attested });
  expect((await impact([attestation, FREEZE, freezeKey('old'), cutOff(at(1)), UNFREEZE])).verdict).toBe(
    verdict,
  );
});

it("gives the workload's verdict in the periodic report if only the cited credential is frozen", async () => {
  const history = [
    use('old'),
    use('other'),
    alert('f-1', at(0), { leaves: [2] }),
    freezeKey('old'),
    freeze('credential', digest('certificate of old')),
  ];
  await using one = await spread(history, ['a'], () => 0);
  const { headline } = await gatherPeriod(one.logs, ALL_TIME, one.now);
  expect(headline.text).toContain(`${API}: Not contained: workload ${API} is not frozen`);
});

it('counts an unfrozen rule as contained only for a window that ends by its unfreeze, as the incident report does', async () => {
  const history = [use('old', 'decrypt', 1, { rule: 'r' }), freeze('rule', 'r'), unfreeze('rule', 'r')];
  await using one = await spread(history, ['a'], () => 0);
  const suspects = [{ kind: 'rule', name: 'r' }];
  expect((await impactOf(one.logs, one.now, { suspects })).verdict).toBe('not-contained');
  const { verdict, containment } = await impactOf(one.logs, one.now, { suspects, until: at(2) });
  expect([verdict, containment]).toEqual([
    'contained',
    expect.stringContaining('assumes that rule r was safe'),
  ]);
  expect(await gatherIncident(one.logs, { reference: 'INC-1' }, one.now)).toMatchObject({ containment });
});

it('lists the unfreeze after the steps that undo the harm and preserve the evidence', async () => {
  const steps = (await impact([use('a', 'sign'), FREEZE])).steps.split('\n');
  expect(steps[0]).toContain('keys rotate');
  expect(steps.at(-1)).toContain(`unfreeze workload ${API}`);
});

describe('a restriction that only one member logged', () => {
  const certificate = { serial: '4a', authorityKeyId: 'ca', name: `${API}/login`, notAfter: START + 60_000 };
  const login = use('old', 'sign-certificate', 1, { detail: { certificate } });
  const revoke = (more = {}) =>
    operate('method', 'Admin.RevokeCertificates', { revocation: { serials: { ca: ['4a'] } } }, more);
  const evidence = [{ kind: 'oidc', issuer: 'ci', sub: 'job', digest: 'token', claims: { run: '7' } }];
  const job = use('old', 'decrypt', 1, { attested: { evidence }, rule: 'r' });
  const of = (kind, name, more = {}) => ({ suspects: [{ kind, name }], ...more });
  const recovered = [use('old'), FREEZE, freezeKey('old'), cutOff(at(1)), UNFREEZE];
  const tokens = [{ name: 'hsm', serial: 'S1' }];
  const manifest = operate('software-generation', 'start', { peers: ['b'], tokens });
  const fingerprint = digest('certificate of old');
  const lacks = (kind) => async (asked) => asked.map((one) => one.kind !== kind);
  const asking = (logs, checkRestrictions) => logs.with(1, { ...logs[1], checkRestrictions });

  it.each([
    ['workload', [use('old'), FREEZE]],
    ['credential', [use('old'), freeze('workload', API, { isAdministrator: true }), freezeKey('old')]],
    ['credential', [use('old'), freezeKey('old')], of('credential', fingerprint)],
    ['credential', recovered],
    ['cut-off', recovered],
    ['issuer', [job, freeze('issuer', 'ci')], of('issuer', 'ci')],
    ['claim', [job, freeze('claim', 'ci:run=7')], of('issuer', 'ci', { claims: new Map([['run', ['7']]]) })],
    ['rule', [job, freeze('rule', 'r')], of('rule', 'r')],
    [
      'token',
      [
        manifest,
        use('old', 'sign', 1, { attempts: [{ token: 'S1', outcome: 'ok', performed: 'yes', micros: 1 }] }),
        freeze('token', 'S1'),
        withdraw(1),
      ],
      of('token', 'hsm'),
    ],
    ['withdrawal', [use('old', 'sign'), FREEZE, withdraw(1)]],
    ['compromise', [login, FREEZE, { ...withdraw(1), version: undefined }]],
    ['revocation', [login, FREEZE, revoke()]],
    ['revocation', [login, FREEZE, revoke({ performed: 'unknown', reason: 'STATE_UNAVAILABLE' })]],
  ])(
    'contains the incident only if the other member enforces it: %s (case %#)',
    async (kind, history, query = {}) => {
      await using cluster = await spread(history, ['a', 'b'], () => 0);
      const given = (check) => impactOf(asking(cluster.logs, check), cluster.now, query);
      expect(await given(lacks('nothing'))).toMatchObject({ verdict: 'contained' });
      expect(await given(lacks(kind))).toMatchObject({
        verdict: 'not-contained',
        steps: expect.stringMatching(/^Repeat .* at b/),
      });
      expect(await given(async () => undefined)).toMatchObject({ verdict: 'unknown' });
    },
  );

  it('names the member that lacks it in every report', async () => {
    await using cluster = await spread([use('old'), alert('canary-1', at(0)), FREEZE], ['a', 'b'], () => 0);
    for (const text of await verdictsOf(asking(cluster.logs, lacks('workload')), cluster.now)) {
      expect(text).toContain(`Not contained: b does not enforce the freeze of workload ${API}.`);
    }
  });

  it('does not matter if the verdict does not need it', async () => {
    const history = [use('old'), FREEZE, freezeKey('old'), freeze('rule', 'other'), withdraw(1)];
    await using cluster = await spread(history, ['a', 'b'], () => 0);
    const logs = asking(cluster.logs, async (asked) => asked.map(({ kind }) => kind === 'workload'));
    expect((await impactOf(logs, cluster.now)).verdict).toBe('contained');
  });

  const event = (operation, detail = {}) => operate('log', operation, detail);
  const [SENT, IDLE] = [event('freezes.sent'), event('log.heads')];
  const UNSENT = freeze('workload', API, { sent: 'no' });
  const absence = (member, state) => event('cluster.absence', { member, state });
  const a = (version, draft) => ({ log: 0, version, draft });
  const b = (version, draft = IDLE) => ({ log: 1, version, draft });
  /** The start entry follows the log's own two entries, both uses and the freeze. */
  const withdrawal = (version, more = {}) => [
    a(1, use('old', 'sign')),
    a(2, FREEZE),
    a(2, { ...withdraw(1), performed: 'unknown' }),
    a(version, { ...withdraw(1), detail: { ...withdraw(1).detail, begun: 5, ...more } }),
    b(9),
  ];

  it.each([
    ['it was sent and received', 'contained', [a(2, FREEZE), b(2)]],
    ['the member fell behind', 'unknown', [a(2, FREEZE), b(1)]],
    ['it was never sent', 'unknown', [a(1, SENT), a(1, UNSENT), b(9)]],
    ['it was never stored', 'unknown', [a(1, freeze('workload', API, { durable: 'no' })), b(9)]],
    ['its outcome is unknown', 'unknown', [a(1, { ...FREEZE, performed: 'unknown' }), b(9)]],
    ['it was sent later', 'contained', [a(1, UNSENT), a(2, SENT), a(3, SENT), b(2)]],
    ['it was sent later, but not received', 'unknown', [a(1, UNSENT), a(2, SENT), b(1)]],
    ['it was repeated at the member', 'contained', [a(1, UNSENT), b(1, UNSENT)]],
    ['a member with a slow clock lifted it', 'unknown', [b(3, UNFREEZE), a(2, FREEZE), a(3, IDLE)]],
    ['it was lifted and made again', 'contained', [a(2, FREEZE), b(3, UNFREEZE), a(4, FREEZE), b(4)]],
    ['another freeze was lifted', 'contained', [a(2, FREEZE), b(3, unfreeze('rule', 'r'))]],
    ['its origin then missed a failover', 'unknown', [a(2, FREEZE), b(3, absence('a', 'skipped'))]],
    ['the member is absent since a failover', 'unknown', [a(1, absence('b', 'open')), a(2, FREEZE), b(3)]],
    ['an absence ended before it', 'contained', [a(1, absence('b', 'returned')), a(2, FREEZE), b(3)]],
    ['a withdrawal advanced the journal', 'contained', withdrawal(3)],
    ['a withdrawal did not advance the journal', 'unknown', withdrawal(2)],
    ['a withdrawal was not sent', 'unknown', withdrawal(3, { sent: 'no' })],
  ])('if a member cannot be asked and %s, the verdict is %s', async (_how, verdict, later) => {
    const steps = [a(1, use('old')), ...later];
    const history = steps.map(({ draft }) => draft);
    await using cluster = await spread(
      history,
      ['a', 'b'],
      (i) => steps[i].log,
      (i) => steps[i].version,
    );
    expect((await impactOf(cluster.logs, cluster.now)).verdict).toBe(verdict);
  });

  it.each([
    [at(0), 'unknown'],
    [at(1), 'contained'],
  ])('after a restore that read its log until %s, the verdict is %s', async (knownUntil, verdict) => {
    await using cluster = await spread([use('old'), FREEZE], ['a', 'b'], () => 0);
    const [old, { log }] = cluster.logs;
    const start = { origin: 'b', predecessor: 'a', knownUntil };
    const page = async (...query) => ({ ...(await log.page(...query)), start });
    expect((await impactOf([old, { origin: 'b', log: { ...log, page } }], cluster.now)).verdict).toBe(
      verdict,
    );
  });
});

describe('a lifted freeze in an incident report', () => {
  const OTHER = 'spiffe://example.org/aip';
  const lifted = (kind, name) => [freeze(kind, name), unfreeze(kind, name)];
  const request = use('other', 'decrypt', 1, { subject: OTHER });

  async function report(history, since?) {
    await using one = await spread([...history, use('old'), FREEZE], ['a', 'b'], (i) => i % 2);
    return await gatherIncident(one.logs, { reference: 'INC-1', since }, one.now);
  }

  it.each([
    ['workload', OTHER],
    ['subject', OTHER],
    ['credential', digest('typo')],
    ['claim', 'ci:run=77'],
  ])('of a mistyped %s stays in the timeline, and changes no verdict', async (kind, name) => {
    const found = await report(lifted(kind, name));
    expect(found).toMatchObject({
      verdict: 'contained',
      gaps: [],
      subjects: [{ name: API }],
      notes: [expect.stringContaining(name)],
      timeToFreeze: { to: { time: at(3) } },
    });
    expect(found.actions.map(({ detail }) => detail.whom)).toEqual([name, name, API]);
    expect(found.open.join()).not.toContain(name);
  });

  it('of a workload that made requests only before the period changes no verdict', async () => {
    expect((await report([request, ...lifted('workload', OTHER)], at(1))).verdict).toBe('contained');
  });

  const forOther = use('old', 'decrypt', 1, { attested: { onBehalfOf: { subject: OTHER } } });
  const unrecorded = use('old', 'decrypt', 1, { attested: { evidence: [{ kind: 'oidc', issuer: 'ci' }] } });
  it.each([
    ['a request before it', [request, ...lifted('workload', OTHER)]],
    ['a request after it', [...lifted('workload', OTHER), request]],
    ['a request on behalf of its subject', [forOther, ...lifted('subject', OTHER)]],
    ['requests that do not record its claim', [unrecorded, ...lifted('claim', 'ci:run=7')]],
    [
      'a confirmed finding',
      [alert('f-1', at(0), { workload: OTHER }), use('old'), acknowledge(true), ...lifted('workload', OTHER)],
    ],
  ])('counts after %s', async (_what, history) => {
    const { verdict, subjects } = await report(history);
    expect(subjects).toHaveLength(2);
    expect(verdict).not.toBe('contained');
  });
});
