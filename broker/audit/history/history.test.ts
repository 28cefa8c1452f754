import { describe, expect, it } from 'vitest';
import { History } from './history.ts';
import { verdictOf } from './verdict.ts';

const THEN = '2026-01-01T00:00:00.000Z';
const LATER = '2026-01-02T00:00:00.000Z';

function logOf(origin: string, coverage = {}, more = {}) {
  const answer = async () => ({ origin, entries: [], groups: [], start: {}, ...coverage });
  return { origin, log: { page: answer, count: answer }, ...more };
}

const copyOf = (origin: string, more = {}) =>
  logOf(origin, { origin: undefined }, { directory: 'd', ...more });
const formerMembers = [{ origin: 'b', leftAt: THEN }];
const WHOLE = ['visible-entries', 'all-entries', 'report'];
const WITH_FORMER = ['matches', 'comparison', ...WHOLE];
const ENTRIES = ['selected-logs', 'other-period', ...WITH_FORMER];
const BROKERS = ['selected-brokers', 'all-brokers'];
const ALL = [...BROKERS, ...ENTRIES];

describe.each([
  ['were pruned', [logOf('a', { start: { prunedBefore: 256 } })], ENTRIES],
  ['may be lost', [logOf('a', { start: { losses: [{ leaf: 1, since: '', until: THEN }] } })], ENTRIES],
  ['created by a restore', [logOf('a', { start: { restoredAt: THEN } })], ENTRIES],
  [
    'b is missing',
    [logOf('a', {}, { unread: ['b is missing'] })],
    [...BROKERS, 'selected-logs', 'matches', ...WHOLE],
  ],
  ['other brokers', [logOf('a', { otherOrigins: ['b'] })], ['all-brokers', ...WHOLE]],
  ['reach only 1 of 2', [logOf('a', { otherOrigins: ['b'] }, { unread: [] })], ['all-brokers', ...WHOLE]],
  ['a member of the cluster until', [logOf('a', { formerMembers })], WITH_FORMER],
  ['the copy of b ends', [logOf('a', { formerMembers }), copyOf('b')], ['other-period', ...WITH_FORMER]],
  ['the copy of a ends', [copyOf('a')], ['report', 'other-period', 'comparison']],
  ['your role', [logOf('a', { scoped: true })], ['all-entries', 'report']],
  ['only in segments', [copyOf('a', { omitted: ['only in segments'] })], ['all-entries']],
])('the gap "%s"', (text, logs, affected) => {
  it('is in the answer to exactly the questions that need those entries', async () => {
    const found = [];
    for (const about of ALL) {
      const { gaps } = await new History(logs).ask((log) => log.page({}), { about });
      if (gaps.some(({ message }) => String(message).includes(text))) found.push(about);
    }
    expect(found.sort()).toEqual(affected.toSorted());
  });
});

it.each(ALL)('a healthy cluster has no gap for %s', async (about) => {
  const logs = [
    logOf('a', { otherOrigins: ['b'], formerMembers: [{ origin: 'c', leftAt: THEN }] }, { unread: [] }),
    logOf('b', { otherOrigins: ['a'] }),
  ];
  expect(await new History(logs).gaps({ about, since: LATER })).toEqual([]);
});

it('finds the gaps for a role that may count entries, but not query them', async () => {
  const one = logOf('a', { formerMembers, start: { prunedBefore: 256 } });
  one.log.page = () => Promise.reject(Object.assign(new Error('no'), { reason: 'POLICY_DENIED' }));
  const { gaps } = await new History([one]).ask((log) => log.count({}, []), { about: 'all-entries' });
  expect(gaps).toMatchObject([{ cause: 'pruned' }, { cause: 'unread' }]);
});

it('gives no answer if the search for gaps fails', async () => {
  const one = logOf('a');
  one.log.page = () => Promise.reject(new Error('down'));
  await expect(new History([one]).ask((log) => log.count({}, []), { about: 'all-entries' })).rejects.toThrow(
    'down',
  );
});

it('stops querying after its time limit', async () => {
  const history = new History([logOf('a')]).withTimeLimit(0);
  await expect(history.gaps({ about: 'matches' })).rejects.toThrow('it stopped after');
});

const OPEN = { cause: 'lost', message: 'lost' };
const ACCEPTED = { ...OPEN, accepted: { by: 'alice' } };

it.each([
  ['no gap', [], 'complete', 'complete'],
  ['an accepted gap', [ACCEPTED], 'accepted', 'incomplete'],
  ['an accepted and an open gap', [ACCEPTED, OPEN], 'incomplete', 'incomplete'],
])('judges a listing and an absence over %s', (_, gaps, listing, absence) => {
  expect(verdictOf(gaps, 'listing').status).toBe(listing);
  expect(verdictOf(gaps, 'absence').status).toBe(absence);
});

it.each([
  [255, ['pruned', 'lost', 'unread']],
  [256, ['lost', 'unread']],
  [300, ['unread']],
])('the entries from leaf %i on have the gaps %j', async (fromLeaf, causes) => {
  const losses = [{ leaf: 300, since: THEN, until: LATER }];
  const start = { restoredAt: THEN, prunedBefore: 256, losses, uncomparedUntil: LATER };
  const gaps = await new History([logOf('a', { start })]).gaps({ about: 'selected-logs', fromLeaf });
  expect(gaps.map(({ cause }) => cause)).toEqual(causes);
});
