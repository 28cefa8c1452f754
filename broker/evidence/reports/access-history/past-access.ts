/** Gathers the inputs of the access model for a past time, and names each part that the logs cannot supply. */

import type { Freeze } from '../../../../policy/review/frozen.ts';
import type { KeyAbility } from '../../../../policy/review/permissions.ts';
import type { History } from '../../../audit/history/history.ts';
import { firstEntries } from '../../../audit/query/queries.ts';
import { someOf } from '../../shared/lists.ts';
import type { Logs } from '../log-records.ts';
import { administratorsOf } from './differences.ts';
import { evidenceAround, type Unknown, unknown } from './evidence.ts';
import { freezesAt } from './past-freezes.ts';
import { abilitiesAt } from './past-keys.ts';
import type { AccessState, AccessStep } from './steps.ts';
import { AccessTimeline } from './timeline.ts';

/** What a running broker reports now. */
interface Present {
  readonly frozen: readonly Freeze[];
  readonly abilities: readonly KeyAbility[];
}

export interface PastAccess extends Present {
  /** The policy's hash, or undefined if it is not known. */
  readonly policy: string | undefined;
  readonly administrators: readonly string[];
  /** The time of the restore that began that time's log, or empty. */
  readonly restoredAt: string;
  readonly unknowns: readonly Unknown[];
}

/**
 * The entries before `at` count, as in a period that ends then.
 * @param present undefined for a copy of the log. Read it before the logs, which then have the entries of all its changes.
 */
export async function accessAt(
  history: History,
  at: string,
  present: Present | undefined,
  onlyKey?: string,
): Promise<PastAccess> {
  const { found, gaps } = await history.ask((_log, logs) => gather(history, logs, at, present, onlyKey), {
    about: 'report',
    since: at,
    until: at,
  });
  // Retention keeps every activation and manifest.
  const unread = gaps.filter(({ cause }) => cause !== 'pruned').map(({ message }) => unknown('log', message));
  return { ...found, unknowns: [...unread, ...found.unknowns] };
}

async function gather(
  history: History,
  logs: Logs,
  at: string,
  present: Present | undefined,
  onlyKey: string | undefined,
): Promise<PastAccess> {
  const { steps, restoredAt, isReplaced } = (await AccessTimeline.read(logs)).deploymentAt(at);
  const count = steps.findLastIndex(({ cause }) => cause.time < at) + 1;
  const earlier = steps.slice(0, count);
  const state = earlier.at(-1)?.after;
  if (!state?.policy || restoredAt >= at) return nothingKnown(restoredAt || steps[0]?.cause.time);
  const isCurrent = present !== undefined && !isReplaced;
  const evidence = await evidenceAround(history, logs, { at, restoredAt, isCurrent });
  const freezes = freezesAt({ state, earlier, later: steps.slice(count) }, present?.frozen ?? [], evidence);
  const keys = await abilitiesAt(logs, present?.abilities ?? [], evidence, onlyKey);
  return {
    policy: state.policy,
    administrators: administratorsOf(state),
    frozen: freezes.frozen,
    abilities: keys.abilities,
    restoredAt,
    unknowns: [
      ...clockStep(earlier, at),
      ...unknownAdministrators(state),
      ...differingAdministrators(state),
      ...(await differingPolicies(logs, state, at)),
      ...freezes.unknowns,
      ...keys.unknowns,
    ],
  };
}

function nothingKnown(begins: string | undefined): PastAccess {
  const why = begins
    ? `the logs that were read begin at ${begins}`
    : 'the logs that were read name no policy';
  const message = `the policy, the administrators and the freezes of that time are not known: ${why}`;
  return {
    policy: undefined,
    administrators: [],
    frozen: [],
    abilities: [],
    restoredAt: '',
    unknowns: [unknown('policy', message)],
  };
}

function clockStep(earlier: readonly AccessStep[], at: string): Unknown[] {
  const early = earlier.find(({ cause }) => cause.time >= at);
  if (early === undefined) return [];
  const { leaf, time } = early.cause;
  const message = `a clock was set back after entry ${leaf} of ${early.member}, of ${time}, so it is not known which changes came before that time`;
  return [unknown('log', message)];
}

function unknownAdministrators({ administrators }: AccessState): Unknown[] {
  const unlisted = [...administrators].filter(([, own]) => own === undefined).map(([origin]) => origin);
  if (administrators.size === 0) {
    return [unknown('administrators', 'the administrators are not known: no broker had started yet')];
  }
  if (unlisted.length === 0) return [];
  const message = `the administrators of ${someOf(unlisted)} are not known, and are left out: its log did not have them then`;
  return [unknown('administrators', message)];
}

function differingAdministrators(state: AccessState): Unknown[] {
  const lists = [...state.administrators].filter(([, own]) => own !== undefined);
  const partial = administratorsOf(state).flatMap((id) => {
    const members = lists.filter(([, own]) => own?.includes(id)).map(([origin]) => origin);
    return members.length === lists.length ? [] : `${id} only of ${members.join(' and ')}`;
  });
  if (partial.length === 0) return [];
  return [
    unknown('members', `the members had different administrators, and all are shown: ${partial.join('; ')}`),
  ];
}

async function differingPolicies(
  logs: Logs,
  { policy, enforced }: AccessState,
  at: string,
): Promise<Unknown[]> {
  const others: string[] = [];
  for (const [origin, own] of enforced) {
    if (own !== policy && (await wasRunning(logs, origin, at))) {
      others.push(`${origin} still enforced ${own}`);
    }
  }
  if (others.length === 0) return [];
  const message = `the members enforced different policies, as in a staged rollout, and the newest is shown: ${others.join('; ')}`;
  return [unknown('members', message)];
}

/** A stopped member keeps its last policy, but serves nobody. */
async function wasRunning(logs: Logs, origin: string, at: string): Promise<boolean> {
  const log = logs.find((one) => one.origin === origin)?.log;
  if (log === undefined) return true;
  const [last] = (await firstEntries(log, { until: at }, { limit: 1 })).entries;
  if (last?.entry.operation === 'log.close') return false;
  const [next] = (await firstEntries(log, { since: at }, { limit: 1, oldestFirst: true })).entries;
  return next?.entry.operation !== 'log.open';
}
