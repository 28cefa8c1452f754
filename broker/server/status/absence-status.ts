/** Describes the members that the cluster went on without after a failover, and what waits for them. */

import { lastmile } from '../../common/command-hint.ts';
import { type Absence, goOnCommand, isUnresolved } from '../../state/tables/absence-rows.ts';
import type { planExhaustion } from '../recovery/exhaust.ts';

const HELD =
  'budgets, guess limits, guards, earlier approvals, older unbound bearer tokens, key creation, key destruction and permissive policy changes';
const NOTHING_LOST =
  '`--nothing-lost` exhausts nothing, and is right only if the database lost no commit: after VACUUM FULL, or if the promoted standby was synchronous until the failover';
const SHOWN_RULES = 20;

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

/** What `go-on` does about lost uses of rate limits. A cluster can hold the limits only after its switch-over. */
export type RateLimitEffect = 'none' | 'held' | 'forgotten';

export function goOnWarning(
  usedUp: ReturnType<typeof planExhaustion>['usedUp'],
  rateLimits: RateLimitEffect,
): string {
  const { spentRules, frozenRules, voidApprovals, spentPoolKeys = 0 } = usedUp;
  const effects: string[] = [];
  if (spentRules.length > 0) {
    effects.push(
      `exhaust all that is left of the budgets (${shown(spentRules)}), permanently or until their calendar period ends`,
    );
  }
  if (frozenRules.length > 0) effects.push(`freeze the rules with guards (${shown(frozenRules)})`);
  if (voidApprovals > 0) effects.push(`void open approvals (${voidApprovals})`);
  if (spentPoolKeys > 0) effects.push(`spend the unclaimed pool keys (${spentPoolKeys})`);
  if (rateLimits === 'held') effects.push('keep any rate limits full for up to one period');
  if (rateLimits === 'forgotten') effects.push('let rate limits admit their lost uses again');
  const effect = effects.join(', and ') || 'exhaust nothing in the active policy';
  return `cluster: \`go-on\` would ${effect}; ${NOTHING_LOST}`;
}

function shown(rules: readonly string[]): string {
  const rest = rules.length > SHOWN_RULES ? ` and ${rules.length - SHOWN_RULES} more` : '';
  return `${rules.slice(0, SHOWN_RULES).join(', ')}${rest}`;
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
