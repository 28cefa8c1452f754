/** Finds the policy changes that gave a workload access to keys or took it away, with their authors. */

import { type AccessLine, accessLinesOf, isCaveat } from '../../../../policy/diff/logged-lines.ts';
import {
  type Authorship,
  authorshipOf,
  isAnnounced,
  overriddenRules,
} from '../../../audit/entry/policy-author.ts';
import { type Gap, unreadGap } from '../../../audit/history/verdict.ts';
import type { Citation } from '../../../incident/impact/report.ts';
import { type Change, citationOf, type Logs } from '../log-records.ts';
import type { ReadPolicy } from '../stored-policy.ts';
import { Votes } from './approvals.ts';
import { PastPolicies } from './past-policies.ts';
import { isCatchUp, NO_TEXTS, policyLines } from './policy-changes.ts';
import { AccessTimeline } from './timeline.ts';

export interface Grant extends Citation, Authorship {
  readonly policy: string;
  /** True if the author is only a claim. */
  readonly isAnnounced: boolean;
  readonly proposedBy: string | undefined;
  readonly approvedBy: readonly string[];
  /** The rules whose votes access to a broker's host replaced. */
  readonly overridden: readonly string[];
  readonly reason: string;
  readonly access: readonly AccessLine[];
}

const FIND_TEXTS = 'for earlier changes, ask a running broker that enforced those policies';

/** Returns the changes newest first. `advice` says how to close or avoid the `gaps`. */
export async function grantsOf(
  logs: Logs,
  { workload, since = '' }: { readonly workload: string; readonly since?: string | undefined },
  read: ReadPolicy,
): Promise<{ readonly changes: Grant[]; readonly gaps: Gap[]; readonly advice: string[] }> {
  const changes: Grant[] = [];
  const uncompared: Change[] = [];
  let isTextMissing = false;
  const policies = new PastPolicies(read);
  for (const step of (await AccessTimeline.read(logs)).stepsIn({ since })) {
    const { cause, before, after, activations = [] } = step;
    if (after.policy === undefined || after.policy === before.policy) continue;
    // Access that the workload had when the logs begin is listed there.
    const lines = await policyLines(
      { ...step, before: { ...before, policy: before.policy ?? '' } },
      policies,
    );
    if (lines.some((line) => line.endsWith(NO_TEXTS))) isTextMissing = true;
    if (lines.some(isCaveat)) uncompared.push(cause);
    // Random bytes involve no key, and are often open to every workload.
    const access = accessLinesOf(lines, workload).filter(({ what }) => !/^(wider )?random\b/.test(what));
    if (access.length === 0) continue;
    const { approvedBy } = (await Votes.read(logs, activations)).of(activations);
    changes.unshift({ ...citationOf(cause), policy: after.policy, ...authorsOf(cause), approvedBy, access });
  }
  const last = uncompared.at(-1);
  if (last === undefined) return { changes, gaps: [], advice: [] };
  const problem = `${uncompared.length} of the policies could not be compared in full with the one before; the latest is entry ${last.leaf}, of ${last.time}`;
  const after = new Date(Date.parse(last.time) + 1).toISOString();
  const skip = `to list only the changes after entry ${last.leaf}, repeat the command with --since ${after}`;
  return { changes, gaps: [unreadGap(problem)], advice: isTextMissing ? [skip, FIND_TEXTS] : [skip] };
}

function authorsOf(change: Change) {
  const { detail, reason, proposedBy } = change;
  const authorship = authorshipOf(detail);
  const isPartial = isCatchUp(change) && authorship.by.startsWith('spiffe://');
  const partial = { by: '', editors: [authorship.by], attribution: 'partial' };
  return {
    ...(isPartial ? partial : authorship),
    isAnnounced: isAnnounced(detail),
    overridden: overriddenRules(detail),
    proposedBy,
    reason,
  };
}
