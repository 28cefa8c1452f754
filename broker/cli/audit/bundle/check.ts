/** Verifies a bundle with the approvals in it, and sums up what its entries tell. */

import { type Gap, gapsIn } from '../../../audit/query/completeness.ts';
import { BundleError, type Chunks } from '../../../audit/tlog/bundle/records.ts';
import { membersOf } from '../../../audit/tlog/bundle/references.ts';
import type { BundledEntry, EntryChecks } from '../../../audit/tlog/bundle/section.ts';
import {
  type BundleReport,
  type BundleTrust,
  type ProvenBundle,
  verifyBundle,
} from '../../../audit/tlog/bundle/verify-bundle.ts';
import { lastmile } from '../../../common/command-hint.ts';
import { auditUse } from '../approvals/audit-approvals.ts';
import { outcomeOf } from '../query/entry-table.ts';

/** @throws what reading `chunks` throws */
export function checkBundle(
  chunks: Chunks,
  trust: BundleTrust,
  onEntry?: (entry: BundledEntry) => void,
): Promise<BundleReport> {
  return verifyBundle(chunks, trust, { checkApproval, ...(onEntry && { onEntry }) });
}

/** `restore` gives each log that it begins such an origin. The origin is signed, so this needs no broker. */
const RESTORED_ORIGIN = /\/restored-[0-9a-f]{16}$/;

/**
 * A restored log covers a bundle's period only if the bundle proves that the log existed when the period began.
 *
 * @param predecessors by origin, as the brokers name them; a bundle does not contain them
 */
export function gapsOfBundle(
  { subject, from, logs }: Pick<ProvenBundle, 'subject' | 'from' | 'logs'>,
  predecessors: ReadonlyMap<string, string> = new Map(),
): Gap[] {
  const query = lastmile`audit query --workload ${subject} --since ${from} --all --directory DIR`;
  return logs
    .filter(({ origin }) => RESTORED_ORIGIN.test(origin))
    .flatMap(({ origin, provenSince }) => {
      const start = { restoredAt: provenSince, predecessor: predecessors.get(origin) ?? `of ${origin}` };
      return gapsIn(start, { since: from }, `run ${query}`);
    });
}

const checkApproval: EntryChecks['checkApproval'] = async (use, attachments) => {
  const checked = await auditUse(use, {
    origin: use.origin,
    entry: async (leafIndex) => ({ leafIndex, entry: attachments.cited(leafIndex) ?? {} }),
    policy: async (hash) => attachments.policy(hash),
  });
  if (checked === undefined) return false;
  const vote = checked.votes.find(({ problem }) => problem !== undefined);
  const problem = vote === undefined ? checked.problems[0] : `the vote of ${vote.approver} ${vote.problem}`;
  if (problem !== undefined)
    throw new BundleError('approval', `entry ${use.leafIndex} is not covered by its approval: ${problem}`);
  return checked.untold.length === 0;
};

interface ActivityRow {
  readonly operation: string;
  readonly key: string;
  readonly outcome: string;
  readonly rule: string;
  /** Requests: an entry `refusals` stands for several. */
  count: number;
}

/** Of each outcome: callers choose the key names of refused requests, and must not crowd out what was allowed. */
const MAX_ROWS = 500;

/** What a subject did with which keys under which rules. Beyond `MAX_ROWS`, the rest is one row of `*`. */
export class Activity {
  readonly #byOutcome = new Map<string, Map<string, ActivityRow>>();

  readonly add = ({ entry }: BundledEntry): void => {
    const outcome = outcomeOf(entry);
    const rows = this.#byOutcome.get(outcome) ?? new Map<string, ActivityRow>();
    this.#byOutcome.set(outcome, rows);
    const version = entry['version'] === undefined ? '' : `#${entry['version']}`;
    let cells = [`${entry['operation']}`, `${entry['key'] ?? '-'}${version}`, `${entry['rule'] || '-'}`];
    if (rows.size >= MAX_ROWS && !rows.has(cells.join('\n'))) cells = ['*', '*', '*'];
    const [operation = '', key = '', rule = ''] = cells;
    const id = cells.join('\n');
    const row = rows.get(id) ?? { operation, key, outcome, rule, count: 0 };
    row.count += entry['kind'] === 'refusals' ? Number(membersOf(entry['detail'])['count']) : 1;
    rows.set(id, row);
  };

  /** The commonest first. */
  get rows(): readonly ActivityRow[] {
    return [...this.#byOutcome.values()]
      .flatMap((rows) => [...rows.values()])
      .sort((a, b) => b.count - a.count);
  }
}
