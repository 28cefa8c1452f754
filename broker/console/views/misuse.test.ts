// @module-tag heavy

/** Reads the top of the Overview after thefts, freezes, departures and used-up limits. */

import { describe, expect, it } from 'vitest';
import { API, caller, digest, HOUR, linksIn, TheftHistory } from '../../../test/fakes/audit/theft-history.ts';
import { plainText } from '../../evidence/document/builders.ts';
import { renderMarkdown } from '../../evidence/document/markdown.ts';
import { gatherIncident } from '../../evidence/reports/incident.ts';
import { gatherPeriod } from '../../evidence/reports/periodic/periodic.ts';
import { cutOffSubject } from '../../state/cut-offs.ts';

const OWNER = caller('owner', '10.1.0.2');
const THIEF = caller('stolen', '203.0.113.7');
const MONTH = 30 * 24 * HOUR;
const ALL_TIME = { since: '2000-01-01T00:00:00.000Z', until: '2100-01-01T00:00:00.000Z' };

async function top(history: TheftHistory, address = '/', logs = history.logs): Promise<string> {
  const { blocks } = (await history.show(address, logs)).sections[0]!;
  return blocks.flatMap((block) => ('text' in block ? [plainText(block.text)] : [])).join('\n');
}

function setAccess(
  history: TheftHistory,
  policy = '',
  administrators = ['spiffe://example.org/operator'],
): void {
  history.answers['GetAccess'] = { policy: Buffer.from(policy), administrators };
}

async function confirmedTheft(): Promise<TheftHistory> {
  const history = await TheftHistory.open();
  await history.use(OWNER, 'mac', 'webhook');
  await history.use(THIEF, 'sign', 'jwt');
  await history.confirm(await history.alert('canary', THIEF));
  history.clock.jump(MONTH);
  return history;
}

describe('confirmed misuse', () => {
  it('stays in a later and an earlier period until it is contained, and returns with an unfreeze', async () => {
    await using history = await confirmedTheft();
    for (const address of ['/', '/?since=2020-01-01&until=2020-01-02'])
      expect(await top(history, address)).toMatch(/^Confirmed misuse outside this period: .*Not contained/);
    await history.freeze('workload', API);
    await history.withdraw('jwt');
    expect(await top(history)).toContain('Not contained: an affected key is not withdrawn');
    await history.withdraw('webhook');
    expect(await top(history)).not.toContain('misuse');
    await history.unfreeze('workload', API);
    expect(await top(history)).toMatch(/Confirmed misuse.*Not contained/);
  });

  it('has the verdict of its credential in every answer, if only that was frozen', async () => {
    await using history = await confirmedTheft();
    await history.freezeCertificate('stolen');
    expect(await top(history)).toMatch(/Confirmed misuse.*, with .*Not contained: an affected key/);
    await history.withdraw('jwt');
    expect(await top(history)).not.toContain('misuse');
    const now = history.clock.now();
    const { containment } = await gatherIncident(history.logs, { reference: 'INC-1' }, now);
    expect(String(containment)).toMatch(/^Contained/);
    const { href } = linksIn(await history.show('/?period=90d')).find(({ text }) => text === 'Impact')!;
    expect(href).toContain(`credential=${THIEF.credential}`);
    for (const address of ['/?period=90d', href, `/impact?workload=${API}&period=90d`])
      expect(await top(history, address)).toContain(String(containment));
    expect(String((await gatherPeriod(history.logs, ALL_TIME, now)).headline.text)).toContain(
      `${containment} This assumes that the thief has no other credential`,
    );
  });

  it.each([
    [
      'another stolen credential works',
      (history) => history.use(caller('second', '203.0.113.7'), 'decrypt', 'data'),
    ],
    ['the workload was frozen too', (history) => history.freeze('workload', API)],
    ['an alert is open', (history) => history.alert('canary', THIEF)],
    ['a finding names no credential', async (history) => history.confirm(await history.alert('canary', {}))],
  ])("is not contained by one credential's freeze while %s", async (_while, more) => {
    await using history = await confirmedTheft();
    await more(history);
    await history.freezeCertificate('stolen');
    await history.withdraw('jwt');
    expect(await top(history)).toMatch(/Confirmed misuse.*Not contained/);
  });

  it.each([
    [2, false],
    [9, true],
  ])('stays if another credential outdid the burst while it was open (%i uses)', async (uses, stays) => {
    await using history = await TheftHistory.open();
    await history.use(OWNER, 'mac', 'webhook');
    history.clock.jump(3 * HOUR);
    await history.use(THIEF, 'sign', 'jwt', 5);
    const finding = await history.alert('unusual-rate', THIEF);
    await history.use(OWNER, 'sign', 'jwt', uses);
    await history.confirm(finding);
    await history.freezeCertificate('stolen');
    await history.withdraw('jwt');
    history.clock.jump(MONTH);
    expect(/Confirmed misuse.*Not contained/.test(await top(history))).toBe(stays);
    await history.freezeCertificate('owner');
    await history.withdraw('webhook');
    expect(await top(history)).not.toContain('misuse');
  });

  it('gives no verdict about its credential alone while an alert is open', async () => {
    await using history = await confirmedTheft();
    await history.freezeCertificate('stolen');
    const address = `/impact?workload=${API}&period=90d`;
    expect(await top(history, address)).toContain('For the stolen credential:');
    await history.alert('canary', THIEF);
    expect(await top(history, address)).not.toContain('For the stolen credential:');
  });

  it('stays while a member that is not read leaves its verdict unknown', async () => {
    await using history = await TheftHistory.open(['a', 'b']);
    await history.confirm(await history.alert('canary', THIEF));
    await history.freeze('workload', API);
    history.clock.jump(MONTH);
    expect(await top(history, '/', history.logs.slice(1))).toMatch(
      /^Confirmed misuse.*does not show whether/,
    );
  });

  it('is not replaced by a later theft if an unfreeze left it uncontained', async () => {
    await using history = await confirmedTheft();
    await history.freeze('workload', API);
    await history.unfreeze('workload', API);
    history.clock.jump(MONTH);
    await history.alert('canary', caller('last', '10.1.0.2'));
    await history.freeze('workload', API);
    expect(await top(history)).toMatch(/^Confirmed misuse.*Not contained: an affected key/);
  });

  it("stays if the detector's list is cut short", async () => {
    await using history = await confirmedTheft();
    Object.assign(history.answers['ListFindings']!, {
      findings: [],
      problems: ['only the newest are listed'],
    });
    expect(await top(history)).toMatch(/^Confirmed misuse.*Not contained/);
  });

  it.each([
    ['workload', API],
    ['cut-off', cutOffSubject({ workload: API, time: ALL_TIME.until, admitted: [] })],
    ['credential', THIEF.credential],
  ])('leaves once its entries are pruned, but only after a freeze of its %s', async (kind, subject) => {
    await using history = await TheftHistory.open();
    await history.freezeCertificate('earlier');
    await history.confirm(await history.alert('canary', THIEF));
    history.clock.jump(MONTH);
    await history.freeze('workload', `${API}-other`);
    const [{ origin, log }] = history.logs;
    const page = async (...query) => ({ ...(await log.page(...query)), prunedBefore: 99 });
    const pruned = [{ origin, log: { ...log, page } }];
    expect(await top(history, '/', pruned)).toMatch(/^Confirmed misuse.*Not contained/);
    await history.freeze(kind, subject);
    expect(await top(history, '/', pruned)).not.toContain('misuse');
  });

  it('is the only one shown among many that are contained', async () => {
    await using history = await TheftHistory.open();
    for (let n = 0; n < 13; n++) {
      const subject = `${API}-${n}`;
      await history.confirm(await history.alert('canary', caller(`stolen ${n}`, '203.0.113.7', { subject })));
      if (n !== 11) await history.freeze('workload', subject);
    }
    history.clock.jump(MONTH);
    expect((await top(history)).match(/.*misuse.*/g)).toEqual([
      expect.stringMatching(/^Confirmed misuse outside this period: \S+-11\. Not contained/),
    ]);
  });

  it("does not count the owner's months after an earlier, contained theft", async () => {
    await using history = await confirmedTheft();
    await history.freeze('workload', API);
    const cutOff = cutOffSubject({ workload: API, time: history.time, admitted: [] });
    for (const name of ['owner', 'stolen']) await history.freezeCertificate(name);
    for (const key of ['jwt', 'webhook']) await history.withdraw(key);
    await history.freeze('cut-off', cutOff);
    await history.unfreeze('workload', API);
    history.clock.jump(HOUR);
    await history.use(caller('next', '10.1.0.2'), 'sign', 'innocent');
    history.clock.jump(MONTH);
    await history.alert('canary', caller('last', '10.1.0.2'));
    await history.freeze('workload', API);
    expect(await top(history)).toMatch(/^Suspected misuse: \S+ Contained at the broker/);
  });
});

it('sums up departures apart from the freezes, of which the newest come first', async () => {
  await using history = await TheftHistory.open();
  setAccess(history);
  await history.freeze('workload', API, { why: 'left' });
  for (const name of ['ann', 'bob', 'cyd']) {
    await history.freeze('approver', name, { why: 'left' });
    await history.freeze('workload', `spiffe://example.org/login/${digest(name)}`, { why: 'left' });
    await history.operate('method', 'Admin.ProposePolicy', { why: `remove ${name}: left` });
  }
  await history.freeze('workload', 'spiffe://example.org/admin/dan', { why: 'left', isAdministrator: true });
  await history.operate('method', 'config.edit', {});
  await history.freeze(
    'cut-off',
    cutOffSubject({ workload: `${API}-old`, time: history.time, admitted: [], isRemoval: true }),
  );
  await history.freeze('approver', 'eve', { why: 'left' });
  const text = await top(history);
  expect(text).toContain(`Frozen now: approver eve, workload ${API}.`);
  expect(text).toContain('Removed, and still blocked: 4 people and 1 workload.');
});

describe('a freeze is no departure', () => {
  it('if its administrator remains one after an edit of the configuration', async () => {
    await using history = await TheftHistory.open();
    setAccess(history, '', [API]);
    await history.freeze('workload', API, { isAdministrator: true });
    await history.operate('method', 'config.edit', {});
    expect(await top(history)).toContain(`Frozen now: workload ${API}.`);
  });

  it.each([
    ['the policy still names its workload', (history) => setAccess(history, `workloads: [${API}]`)],
    ['the policy cannot be read', (history) => delete history.answers['GetAccess']],
    ['its workload has an alert', (history) => history.alert('canary', THIEF)],
  ])("if it only has the reason of a person's removal, and %s", async (_and, more) => {
    await using history = await TheftHistory.open();
    setAccess(history);
    await more(history);
    await history.freeze('approver', 'bob');
    await history.freeze('workload', API);
    await history.operate('method', 'Admin.ProposePolicy', { why: 'remove bob: INC-1' });
    expect(await top(history)).toContain(`Frozen now: workload ${API}.`);
  });
});

it('shows each used-up limit that resets, however many callers have used up another', async () => {
  await using history = await TheftHistory.open();
  const resetsAt = '2030-01-01T00:00:00.000Z';
  const counter = { subject: API, by: 'workload', unit: 'requests', per: '1d', max: 2, left: 0, resetsAt };
  const counters = [
    ...Array(7).fill({ ...counter, limit: 'rolling' }),
    { ...counter, limit: 'monthly', per: 'month' },
  ];
  history.answers['ListBudgets'] = { usedUp: true, counters, omitted: 0 };
  expect(await top(history)).toMatch(
    /limit rolling \(2 per 1d\) is used up.*and for 6 more\.\nThe limit monthly/,
  );
});

it("shows a budget's alarm beside other faults, and before standing risks", async () => {
  await using history = await TheftHistory.open();
  const ids = [
    'token-not-hardware',
    'log-not-witnessed',
    'backup-old',
    'sink-behind',
    'sink-behind',
    'sink-behind',
  ];
  const alarms = [...ids, 'budget-low'].map((id, n) => {
    return {
      id,
      severity: 'warning',
      about: [`${n}`],
      summary: `${id} ${n}`,
      remedy: [],
      needsPerson: true,
      accepted: '',
    };
  });
  history.answers['GetStatus'] = { state: 'serving', alarms, warnings: [], brokers: [] };
  expect(renderMarkdown(await history.show('/'))).toMatch(/sink-behind 3.*budget-low 6.*Show 4 more/s);
});
