/** Checks that every current member enforces the restrictions that an assessment relied on. */

import { isFreeze, type Restriction, restrictionId } from '../../audit/query/restrictions.ts';
import { CUT_OFF, parseCutOff } from '../../state/cut-offs.ts';
import type { LoggedRestriction, LogSnapshot } from './log-snapshot.ts';
import { ReplicationEvidence } from './replication-evidence.ts';
import type { Unenforced } from './report.ts';

const MAX_NAMED = 3;

/**
 * Returns the restrictions that the log's broker lacks, and records a doubt or gap for those that it may lack.
 * Call it after every log is assessed.
 * @param former the origins of the brokers that left the cluster, or that a restore replaced
 */
export async function unenforcedAt(
  snapshot: LogSnapshot,
  former: ReadonlySet<string>,
): Promise<Unenforced[]> {
  const { source } = snapshot;
  const { checkRestrictions, address } = source;
  // A former member that still runs can still serve the attacker.
  if (checkRestrictions === undefined && former.has(source.origin)) return [];
  // Such a role may not ask, and its report is already incomplete.
  if (snapshot.coverage.scoped) return [];
  const restrictions = reliedOn(snapshot.all);
  if (restrictions.length === 0) return [];

  const member = source.origin || snapshot.coverage.start.origin || 'the broker';
  const answers = checkRestrictions === undefined ? [] : await checkRestrictions(restrictions);
  if (answers === undefined) {
    snapshot.gaps.add(
      `the broker did not say whether it enforces ${restrictionsText(restrictions)}: try again`,
    );
    return [];
  }

  const evidence = new ReplicationEvidence(snapshot);
  const unconfirmed: Restriction[] = [];
  for (const restriction of restrictions.filter((_, i) => answers[i] === undefined)) {
    if (!(await evidence.hasReceived(restriction))) unconfirmed.push(restriction);
  }
  if (unconfirmed.length > 0) {
    snapshot.containmentUnknown.add(
      `${member} may not have received ${restrictionsText(unconfirmed)}, so query the running brokers instead of copies`,
    );
  }
  const lacking = restrictions.filter((_, i) => answers[i] === false);
  return lacking.map(({ kind, subject }) => ({ member, address, kind, subject }));
}

function reliedOn(snapshots: readonly LogSnapshot[]): LoggedRestriction[] {
  const all = snapshots.flatMap(({ restrictions }) => [...restrictions.values()]);
  return [...new Map(all.map((one) => [restrictionId(one), one])).values()];
}

export function restrictionsText(restrictions: readonly Restriction[]): string {
  const named = restrictions.slice(0, MAX_NAMED).map(restrictionText).join(' and ');
  const more = restrictions.length - MAX_NAMED;
  return more > 0 ? `${named} and ${more} more` : named;
}

function restrictionText(restriction: Restriction): string {
  const { kind, subject } = restriction;
  if (kind === CUT_OFF) return `the cut-off of ${parseCutOff(restriction)?.workload}`;
  if (isFreeze(restriction)) return `the freeze of ${kind} ${subject}`;
  if (kind === 'revocation') return `the revocation of certificate ${subject.split(' ').at(-1)}`;
  return `the ${kind} of ${subject}`;
}
