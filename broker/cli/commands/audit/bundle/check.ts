/** Verifies an audit bundle and its approvals, and summarises its entries. */

import type { CheckedUse } from '../../../../approvals/audit/logged-use.ts';
import { citedApproval, countingPolicy } from '../../../../approvals/audit/used-approval.ts';
import { gapsIn } from '../../../../audit/history/log-gaps.ts';
import type { Gap } from '../../../../audit/history/verdict.ts';
import { requestsIn } from '../../../../audit/query/denials.ts';
import type { LogStart } from '../../../../audit/query/queries.ts';
import { BundleError, type Chunks } from '../../../../audit/tlog/bundle/records.ts';
import type { BundledEntry, EntryChecks } from '../../../../audit/tlog/bundle/section.ts';
import {
  type BundleReport,
  type BundleTrust,
  type ProvenBundle,
  verifyBundle,
} from '../../../../audit/tlog/bundle/verify-bundle.ts';
import { lastmile } from '../../../../base/command-hint.ts';
import { outcomeOf } from '../../../../evidence/query/entry-outcome.ts';
import { verifyEntryApproval } from '../approvals/audit-approvals.ts';

export function checkBundle(
  chunks: Chunks,
  trust: BundleTrust,
  onEntry?: (entry: BundledEntry, approval: CheckedUse | undefined) => void,
): Promise<BundleReport> {
  const approvals = new WeakMap<BundledEntry, CheckedUse | undefined>();
  return verifyBundle(chunks, trust, {
    checkApproval: async (use, attachments) => {
      const approval = await verifiedApproval(use, attachments);
      approvals.set(use, approval);
      if (approval === undefined) return 'incomplete';
      return approval.untold.length === 0 ? 'complete' : 'without-policy';
    },
    onEntry: (entry) => onEntry?.(entry, approvals.get(entry)),
  });
}

/** Matches the origin of a restored log. The origin is signed, so detecting a restore needs no broker. */
const RESTORED_ORIGIN = /\/restored-[0-9a-f]{16}$/;

/**
 * A restored log covers the period only if the bundle proves that the log existed when the period began.
 * @param starts each log's predecessor and losses, by origin; only brokers report these
 */
export function gapsOfBundle(
  { subject, from, to, logs }: Pick<ProvenBundle, 'subject' | 'from' | 'to' | 'logs'>,
  starts: ReadonlyMap<string, LogStart> = new Map(),
): Gap[] {
  const query = lastmile`audit query --workload ${subject} --since ${from} --all --directory DIR`;
  const lost = [...starts.values()].flatMap(({ losses = [], uncomparedUntil = '' }) =>
    gapsIn({ losses, uncomparedUntil }, { since: from, until: to }, ''),
  );
  return logs
    .filter(({ origin }) => RESTORED_ORIGIN.test(origin))
    .flatMap(({ origin, provenSince }) => {
      const start = {
        restoredAt: provenSince,
        predecessor: starts.get(origin)?.predecessor || `of ${origin}`,
      };
      return gapsIn(start, { since: from }, `run ${query}`);
    })
    .concat(lost);
}

const NEEDS_POLICY = 'who was enrolled then';

/** Returns undefined if a check could not be run, except for want of the policy text. @throws BundleError if one fails */
async function verifiedApproval(
  use: BundledEntry,
  attachments: Parameters<EntryChecks['checkApproval']>[1],
): Promise<CheckedUse | undefined> {
  const checked = await verifyEntryApproval(use, {
    origin: use.origin,
    entry: async (leafIndex) => ({ leafIndex, entry: attachments.cited(leafIndex) ?? {} }),
    policy: async (hash) => attachments.policy(hash),
    evidence: async (digest) => attachments.evidence(digest),
  });
  if (checked === undefined) return undefined;
  const vote = checked.votes.find(({ problem }) => problem !== undefined);
  const problem = vote === undefined ? checked.problems[0] : `the vote of ${vote.approver} ${vote.problem}`;
  if (problem !== undefined)
    throw new BundleError('approval', `entry ${use.leafIndex} is not covered by its approval: ${problem}`);
  const cited = citedApproval(use.entry);
  const policy = cited && countingPolicy(cited, use.entry);
  const isPolicyWithheld = policy !== undefined && attachments.policy(policy) === undefined;
  if (!isPolicyWithheld) return checked.untold.length === 0 ? checked : undefined;
  // This excludes a legacy record, which without its policy does not even show how many votes it needed.
  return checked.untold.join() === NEEDS_POLICY ? checked : undefined;
}

interface ActivityRow {
  readonly operation: string;
  readonly key: string;
  readonly outcome: string;
  readonly rule: string;
  /** Number of requests. One `refusals` entry stands for several. */
  count: number;
}

/** Applies per outcome: callers choose the key names in denials, which must not displace allowed requests. */
const MAX_ROWS = 500;

/** Counts a subject's requests by operation, key, rule and outcome. Rows beyond `MAX_ROWS` merge into one `*` row. */
export class Activity {
  readonly #byOutcome = new Map<string, Map<string, ActivityRow>>();
  /** The number of entries that the `*` rows stand for. */
  merged = 0;

  readonly add = ({ entry }: BundledEntry): void => {
    const outcome = outcomeOf(entry);
    const rows = this.#byOutcome.get(outcome) ?? new Map<string, ActivityRow>();
    this.#byOutcome.set(outcome, rows);
    const version = entry['version'] === undefined ? '' : `#${entry['version']}`;
    let cells = [`${entry['operation']}`, `${entry['key'] ?? '-'}${version}`, `${entry['rule'] || '-'}`];
    if (rows.size >= MAX_ROWS && !rows.has(cells.join('\n'))) {
      cells = ['*', '*', '*'];
      this.merged++;
    }
    const [operation = '', key = '', rule = ''] = cells;
    const id = cells.join('\n');
    const row = rows.get(id) ?? { operation, key, outcome, rule, count: 0 };
    for (const { count } of requestsIn(entry)) row.count += count;
    rows.set(id, row);
  };

  get rows(): readonly ActivityRow[] {
    return [...this.#byOutcome.values()]
      .flatMap((rows) => [...rows.values()])
      .sort((a, b) => b.count - a.count);
  }
}
