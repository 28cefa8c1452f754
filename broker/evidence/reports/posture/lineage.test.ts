import { expect, it } from 'vitest';
import { file, RULE } from '../../../../test/fakes/approvals/quorum-policy.ts';
import { newRestoredOrigin } from '../../../audit/restored-origin.ts';
import { parseBaseline } from './baseline.ts';
import { lineageOf } from './lineage.ts';
import { postureReport } from './report.ts';

const FIRST = 'example.org/log';
const SECOND = newRestoredOrigin(FIRST);
const THIRD = newRestoredOrigin(SECOND);

function broker(origin, { profile = 'production', isSealed = true, findings = [] } = {}) {
  const settings = { profile: `"${profile}"`, 'audit.origin': `"${origin}"` };
  return {
    origin,
    access: { policy: file({ rules: [RULE] }), settings },
    tokens: [{ name: 'open' }, { name: 'sealed', pinInCustody: isSealed }],
    detector: { state: 'running', problems: [], findings },
    reconciled: { findings: [], tokens: [] },
  };
}

function factsOf(brokers) {
  return { now: 0, gaps: [], isWhole: true, versions: [], brokers, history: { bypasses: [] } };
}

/** `page` is what each broker reports about its log. */
async function compared(before, after, page) {
  const log = { page: async () => page };
  const origins = after.map(({ origin }) => origin);
  const lineage = await lineageOf(origins.map((origin) => ({ origin, log })));
  const text = JSON.stringify(postureReport(factsOf(before), undefined));
  const { changes, rows } = postureReport(
    factsOf(after),
    parseBaseline(text, 'f', origins, lineage),
    lineage,
  );
  expect(rows.filter(({ check, result }) => check.endsWith('-drift') && result === 'unknown')).toEqual([]);
  return changes.newFailures.map(({ check, subject }) => `${check} ${subject}`);
}
const restoredFrom = (predecessor) => ({ start: { predecessor } });
const without = (...origins) => ({ formerMembers: origins.map((origin) => ({ origin })) });

it.each([
  ['one restore', FIRST, SECOND, FIRST],
  ['two restores', FIRST, THIRD, SECOND],
  ['a second restore of the same backup', SECOND, THIRD, FIRST],
])('compares a broker with its baseline through %s', async (_, old, origin, predecessor) => {
  const page = restoredFrom(predecessor);
  expect(await compared([broker(old)], [broker(origin)], page)).toEqual([]);
  const weak = broker(origin, { profile: 'development', isSealed: false });
  expect(await compared([broker(old)], [weak], page)).toEqual([
    `settings-drift profile at ${origin}`,
    `pin-custody token sealed at ${origin}`,
  ]);
});

it('refuses the baseline of a log that the restored one does not follow', async () => {
  const other = [broker(`${FIRST}/2`)];
  await expect(compared(other, [broker(SECOND)], restoredFrom(FIRST))).rejects.toThrow('is the baseline of');
  await expect(compared([broker(FIRST)], [broker(SECOND)], {})).rejects.toThrow('is the baseline of');
});

it("does not take a finding for the predecessor's one with the same id", async () => {
  const findings = [{ id: 'canary-1', severity: 'alert' }];
  expect(
    await compared([broker(FIRST, { findings })], [broker(SECOND, { findings })], restoredFrom(FIRST)),
  ).toEqual([`open-finding canary-1 at ${SECOND}`]);
});

it('only lists a member that has left the cluster', async () => {
  expect(await compared([broker('a'), broker('b')], [broker('a')], without('b'))).toEqual([]);
});

it('fails for a replacement, and holds it to the settings of the member that it replaced', async () => {
  expect(await compared([broker('a')], [broker('b')], without('a'))).toEqual(['settings-drift b']);
  const after = [broker('a'), broker('c', { profile: 'development' })];
  expect(await compared([broker('a'), broker('b')], after, without('b'))).toEqual([
    'settings-drift c',
    'settings-drift profile at c',
  ]);
});
