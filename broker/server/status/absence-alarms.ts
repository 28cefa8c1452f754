/** Describes the members that the cluster went on without after a failover, and what waits for them. */

import { commandName, lastmileLine } from '../../base/command-hint.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import { goOnStep } from '../../state/cluster/remedies.ts';
import { type Absence, isUnresolved } from '../../state/tables/absence-rows.ts';
import type { planExhaustion } from '../recovery/exhaust.ts';
import { clusterAlarm } from './cluster-alarm.ts';

const HELD =
  'budgets, guess limits, guards, earlier approvals, older unbound bearer tokens, key creation, key destruction and permissive policy changes';
const NOTHING_LOST =
  'exhausts nothing, and is right only if the database lost no commit: after VACUUM FULL, or if the promoted standby was synchronous until the failover';
const ABSENT = 'docs/runbooks/database-restored.md#a-member-is-absent-after-a-failover';
const WAITING = 'docs/runbooks/database-restored.md#waiting-for-a-broker';
const SHOWN_RULES = 20;

export function absentOrigins(absences: readonly Absence[]): readonly string[] {
  return [...new Set(absences.filter(isUnresolved).map(({ origin }) => origin))];
}

/** @param awaited the absent members, and any others whose records the cluster waits for */
export function absenceAlarms(absences: readonly Absence[], awaited: readonly string[]): Alarm[] {
  const unresolved = absences.filter(isUnresolved);
  const found = unresolved.map(absenceAlarm);
  if (unresolved.length > 0) found.push(holdAlarm(unresolved, awaited));
  return [...found, ...absences.filter((one) => one.awaitsPolicy).map(lostPolicyAlarm)];
}

function holdAlarm(unresolved: readonly Absence[], awaited: readonly string[]): Alarm {
  const origins = absentOrigins(unresolved);
  const names = origins.join(' and ');
  const lost = absentOrigins(unresolved.filter(({ state }) => state === 'lost'));
  const summary = `these wait for ${names}: ${HELD}; rate limits count as full for one period`;
  const facts = { about: origins, summary };
  const toStart = awaited.filter((origin) => !lost.includes(origin)).join(' and ');
  if (toStart === '') {
    return clusterAlarm('cluster-work-held', {
      ...facts,
      remedy: [goOnStep(awaited, 'the remaining budgets may be given up')],
    });
  }
  return clusterAlarm('cluster-work-held', {
    ...facts,
    remedy: [{ page: ABSENT, note: `start ${toStart}` }, goOnStep(awaited, `${toStart} cannot be started`)],
  });
}

export function goOnPreview(
  awaited: readonly string[],
  usedUp: ReturnType<typeof planExhaustion>['usedUp'],
  holdsRateLimits: boolean,
): Alarm {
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
  if (holdsRateLimits) effects.push('keep any rate limits full for up to one period');
  const effect = effects.join(', and ') || 'exhaust nothing in the active policy';
  const summary = `\`go-on\` would ${effect}`;
  return clusterAlarm('cluster-go-on-preview', {
    about: awaited,
    summary,
    remedy: [{ page: WAITING, note: `${commandName('cluster go-on --nothing-lost')} ${NOTHING_LOST}` }],
  });
}

export function failedGoOnPreview(awaited: readonly string[], why: string): Alarm {
  return clusterAlarm('cluster-go-on-preview', {
    about: awaited,
    summary: `cannot tell what \`go-on\` would exhaust: ${why}`,
    remedy: [{ page: WAITING }],
  });
}

function shown(rules: readonly string[]): string {
  const rest = rules.length > SHOWN_RULES ? ` and ${rules.length - SHOWN_RULES} more` : '';
  return `${rules.slice(0, SHOWN_RULES).join(', ')}${rest}`;
}

function absenceAlarm({ origin, since, state }: Absence): Alarm {
  const failover = `the database failover at ${new Date(since).toISOString()}`;
  const risk = 'its last freezes and other restrictions may be missing';
  if (state === 'lost') {
    return clusterAlarm('cluster-member-state-lost', {
      about: [origin],
      summary: `${origin} has returned without its state from before ${failover}: ${risk}`,
      remedy: [{ page: ABSENT, note: 'repeat those restrictions, and give up its records' }],
    });
  }
  return clusterAlarm('cluster-member-absent', {
    about: [origin],
    summary: `${origin} is absent since ${failover}: ${risk}`,
    remedy: [{ page: ABSENT, note: `repeat those restrictions, and start ${origin}` }],
  });
}

function lostPolicyAlarm({ origin, lostPolicy }: Absence): Alarm {
  const summary = `a database failover lost a policy change at ${origin}, and the policy has changed since`;
  const note = 'activate a policy that has both changes';
  return clusterAlarm('cluster-policy-change-lost', {
    about: [origin],
    summary,
    remedy: [
      { command: lastmileLine`policy show --hash ${lostPolicy}`, note: `read the lost policy at ${origin}` },
      { page: 'docs/guides/cluster.md#change-the-policy', note },
    ],
  });
}
