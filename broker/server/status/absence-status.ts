/** Describes the members that the cluster went on without after a failover, and what waits for them. */

import { lastmile } from '../../common/command-hint.ts';
import { type Absence, goOnCommand, isUnresolved } from '../../state/tables/absence-rows.ts';

const HELD =
  'budgets, guess limits, guards, earlier approvals, older unbound bearer tokens, key creation, key destruction and permissive policy changes';

export function absentOrigins(absences: readonly Absence[]): readonly string[] {
  return [...new Set(absences.filter(isUnresolved).map(({ origin }) => origin))];
}

export function absenceWarnings(absences: readonly Absence[]): readonly string[] {
  return [...holdWarnings(absences), ...absences.filter((one) => one.awaitsPolicy).map(lostPolicyWarning)];
}

function holdWarnings(absences: readonly Absence[]): readonly string[] {
  const origins = absentOrigins(absences);
  if (origins.length === 0) return [];
  const unresolved = absences.filter(isUnresolved);
  const names = origins.join(' and ');
  const isLost = unresolved.some(({ state }) => state === 'lost');
  const wayOut = isLost ? 'run' : `start ${names}, or if that is impossible, run`;
  return [
    ...unresolved.map(describeAbsence),
    `these wait for ${names}: ${HELD}; rate limits count as full for one period; ${wayOut} ${goOnCommand(origins)}`,
  ];
}

function describeAbsence({ origin, since, state }: Absence): string {
  const failover = `the database failover at ${new Date(since).toISOString()}`;
  const what =
    state === 'lost'
      ? `has returned without its state from before ${failover}`
      : `is absent since ${failover}`;
  return `${origin} ${what}: its last freezes and other restrictions may be missing`;
}

function lostPolicyWarning({ origin, lostPolicy }: Absence): string {
  return `a database failover lost a policy change at ${origin}, and the policy has changed since: read it there with ${lastmile`policy show --hash ${lostPolicy}`}, and activate a policy that has both changes`;
}
