/**
 * Decides whether a key had an approved and unused request at a past time. The log can rule that out, but cannot prove
 * it, because no entry says that a policy change or a freeze has voided a request.
 */

import { OPERATIONS } from '../../../approvals/audit/approval-entries.ts';
import type { History } from '../../../audit/history/history.ts';
import { messagesOf } from '../../../audit/history/verdict.ts';
import { allEntries, firstEntries, type LogQueries } from '../../../audit/query/queries.ts';
import { lastmileLine } from '../../../base/command-hint.ts';
import { advice, suggest } from '../../../common/advice.ts';
import { someOf } from '../../shared/lists.ts';
import { type Unknown, unknown } from './evidence.ts';

interface Asked {
  readonly key: string;
  readonly at: string;
  /** The longest `within` of the key's quorums at that time. An older request had expired, or was void. */
  readonly withinMs: number;
  /** The time of the restore that began the log, or empty. A restore voids every request. */
  readonly restoredAt: string;
}

interface Request {
  readonly id: string;
  readonly votesNeeded: number;
  readonly uses: number;
}

const DONE = { kind: 'approval', decision: 'allow', reason: '' };
const VOTES: readonly string[] = [OPERATIONS.approve, OPERATIONS.copyVote];
const CLOSINGS: readonly string[] = [OPERATIONS.reject, OPERATIONS.withdraw];

/** Returns nothing if the key certainly had no such request. */
export async function unknownApprovals(history: History, asked: Asked): Promise<Unknown[]> {
  const { key, at, withinMs, restoredAt } = asked;
  if (withinMs === 0) return [];
  const logBegan = restoredAt === '' ? 0 : Date.parse(restoredAt);
  const since = new Date(Math.max(logBegan, Date.parse(at) - withinMs)).toISOString();
  const { found, gaps } = await history.ask((log) => possiblyApproved(log, key, since, at), {
    about: 'report',
    since,
    until: at,
  });
  if (gaps.length > 0) {
    const message = `it is not known which requests were approved and still unused: ${messagesOf(gaps).join('; ')}`;
    return [unknown('approvals', message, gaps)];
  }
  const [first] = found;
  if (first === undefined) return [];
  const query = suggest(lastmileLine`audit query --approval ${first}`);
  const message = advice`it is not known whether these requests were still approved: ${someOf(found)}. They had votes and uses left, but a policy change or a freeze can void a request; see ${query}`;
  return [unknown('approvals', message)];
}

async function possiblyApproved(log: LogQueries, key: string, since: string, at: string): Promise<string[]> {
  const ids: string[] = [];
  for (const request of await unexpiredRequests(log, key, since, at)) {
    if (await isUsedUp(log, request, at)) continue;
    if (await isOpenWithVotes(log, request, at)) ids.push(request.id);
  }
  return ids;
}

async function unexpiredRequests(log: LogQueries, key: string, since: string, at: string) {
  const requests: Request[] = [];
  const openings = { ...DONE, operation: OPERATIONS.open, key, since, until: at };
  for await (const { entry } of allEntries(log, openings, { oldestFirst: true })) {
    const { approval, approvals = 1, act } = Object(entry.detail);
    const { notAfter, uses } = Object(act);
    if (Date.parse(notAfter) <= Date.parse(at)) continue;
    requests.push({ id: String(approval), votesNeeded: Number(approvals), uses: Number(uses) });
  }
  return requests;
}

async function isUsedUp(log: LogQueries, { id, uses }: Request, at: string): Promise<boolean> {
  const performed = { approval: id, performed: 'yes', until: at, not: { kind: 'approval' } };
  const [last] = (await firstEntries(log, performed, { limit: 1 })).entries;
  const cited = last?.entry.inputs?.['approval'] ?? last?.entry.detail?.['approval'];
  return Object(cited).use >= uses;
}

async function isOpenWithVotes(log: LogQueries, { id, votesNeeded }: Request, at: string): Promise<boolean> {
  const voters = new Set<unknown>();
  const decisions = { ...DONE, operation: [...VOTES, ...CLOSINGS], approval: id, until: at };
  for await (const { entry } of allEntries(log, decisions)) {
    if (CLOSINGS.includes(entry.operation)) return false;
    voters.add(entry.detail?.['approver']);
  }
  return voters.size >= votesNeeded;
}
