import { expect, it } from 'vitest';
import { History } from '../../../audit/history/history.ts';
import type { LogQueries } from '../../../audit/query/queries.ts';
import { findMatch, matchText } from './freeze-match.ts';

const LOGIN = 'spiffe://example.org/login';

/** A log that has the given names, and no entry for the subject. */
function logOf(names: readonly string[], coverage = {}): LogQueries {
  const groups = names.map((name) => ({ values: [name], lastAt: '2026-03-01T00:00:00.000Z' }));
  const answer = async () => ({ entries: [], groups, prunedBefore: 0, ...coverage }) as never;
  return { page: answer, count: answer };
}

async function hint(log: LogQueries, kind: string, subject: string): Promise<string> {
  return matchText(
    kind,
    subject,
    await findMatch(
      { history: new History([{ origin: '', log }]), serialOf: async (name) => name },
      kind,
      subject,
    ),
  );
}

it.each([
  [
    'workload',
    `${LOGIN}/a_b_c_d`,
    [`${LOGIN}/a_5fb_5fc_5fe`, `${LOGIN}/a_5fb_5fc_5fd`],
    /mean \S+\/a_5fb_5fc_5fd\?/,
  ],
  ['subject', `${LOGIN}/alcie`, [`${LOGIN}/bob`, `${LOGIN}/alice`], /mean \S+\/alice\?/],
  ['workload', `${LOGIN}/carol`, [`${LOGIN}/bob`], /never seen in the audit log$/],
  ['workload', `${LOGIN}/a_b`, [], /writes _ as _5f/],
  ['claim', 'ci:run=4712', ['4711'], /mean ci:run=4711\?/],
  ['trust-domain', 'example.org', [`${LOGIN}/bob`], /last seen at 2026-03-01/],
])('says what a freeze of %s %s matched', async (kind, subject, names, expected) => {
  expect(await hint(logOf(names), kind, subject)).toMatch(expected);
});

it.each([
  ['scoped', logOf([], { scoped: true })],
  ['pruned', logOf([], { prunedBefore: 5 })],
  ['restored', logOf([], { start: { restoredAt: '2026-01-01' } })],
  ['one of two', logOf([], { otherOrigins: ['b'] })],
  ['that of a survivor', logOf([], { formerMembers: [{ origin: 'b', leftAt: '2026-01-01' }] })],
  ['unreadable', { ...logOf([]), page: () => Promise.reject(new Error('denied')) }],
])('does not say "never seen" if the log is %s', async (_, log) => {
  expect(await hint(log, 'rule', 'r')).toMatch(
    /^warning: rule r was not found, but the search is incomplete/,
  );
});
