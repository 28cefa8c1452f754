// @module-tag heavy

/** Replays incidents into a cluster's logs, and compares every report's verdict with what the thief can still do. */

import { hash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { draftOf } from '../../../../test/fakes/audit-log-fixture.ts';
import { randomFrom, SEED } from '../../../../test/fakes/seed.ts';
import { spread, withOneMissing } from '../../../../test/fakes/spread-history.ts';
import { mergedLog } from '../../../audit/query/multi-log.ts';
import { mergeFacts } from '../../../incident/impact/assessment.ts';
import { assessImpact } from '../../../incident/impact/impact.ts';
import { cutOffSubject } from '../../../state/cut-offs.ts';
import { headline } from '../../console/views/headline.ts';
import { plainText } from '../../document/builders.ts';
import { gatherIncident } from '../../reports/incident.ts';
import { gatherPeriod } from '../../reports/periodic.ts';
import { containmentOf } from './containment.ts';
import { nextSteps } from './next-steps.ts';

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

  it('is not contained while the cut-off admits a key from before it', async () => {
    const history = [use('old'), FREEZE, cutOff(at(1), ['old']), UNFREEZE];
    expect(await impact(history)).toMatchObject({
      verdict: 'not-contained',
      steps: expect.stringContaining(digest('old')),
    });
  });

  it('has no verdict while an earlier alert can hide later requests', async () => {
    const history = [alert('f-1', at(0)), ...RECOVERED];
    expect(await impact(history)).toMatchObject({
      verdict: 'unknown',
      containment: expect.stringContaining('findings acknowledge f-1 --misuse'),
      uses: 1,
    });
    const notice = history.with(0, alert('f-1', at(0), { severity: 'notice' }));
    for (const clear of [[...history, acknowledge(true)], history.with(-1, denied('old')), notice]) {
      expect((await impact(clear)).verdict).toBe('contained');
    }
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
    expect(containment).toMatch(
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

it('ignores a cut-off while a broker of 0.4.0 runs', async () => {
  const attested = { evidence: [{ kind: 'oidc', digest: 'token', issuedAt: 0 }] };
  const attestation = use('old', 'Attestation.Attest', undefined, { kind: 'attestation', attested });
  await using one = await spread(
    [attestation, FREEZE, freezeKey('old'), cutOff(at(1)), UNFREEZE],
    ['a'],
    () => 0,
  );
  const [{ log }] = one.logs;
  const page = async (...query) => ({ ...(await log.page(...query)), start: { origin: '' } });
  expect((await impactOf([{ origin: 'a', log: { ...log, page } }], one.now)).verdict).toBe('not-contained');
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
