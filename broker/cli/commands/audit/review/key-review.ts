/** Implements `lastmile audit access-review --key`, which says who has power over one key now. */

import { InvalidArgumentError } from 'commander';
import { isKeyName } from '../../../../../policy/names/key-name.ts';
import type { AccessModel } from '../../../../../policy/review/access-model.ts';
import { matchesId } from '../../../../../policy/review/frozen.ts';
import { accessToKey } from '../../../../../policy/review/key-access.ts';
import type { KeyUser } from '../../../../../policy/review/key-users.ts';
import { matchesPattern, parseSpiffeIdPattern } from '../../../../../policy/rule/pattern.ts';
import { countAll, type Period } from '../../../../audit/query/queries.ts';
import { modelOf } from '../../../../evidence/query/active-policy.ts';
import type { OpenHistory } from '../../../../evidence/query/open-log.ts';
import { unknownNames, unknownNamesJson } from '../../../../evidence/query/unknown-names.ts';
import { unknownApprovals } from '../../../../evidence/reports/access-history/past-approvals.ts';
import { reviewKeyNow } from '../../../../evidence/reports/access-review/key-review.ts';
import { isDenial } from '../../../../evidence/shared/denied-request.ts';
import { clientOf } from '../../../investigation/query/open-history.ts';
import { reviewedPolicy } from '../../../investigation/query/reviewed-policy.ts';
import type { CliContext } from '../../../shared/context.ts';
import type { PastInputs } from './past-review.ts';

interface Asked {
  readonly key: string;
  readonly policy?: string | undefined;
  readonly since?: string | undefined;
}

export function oneKey(text: string): string {
  if (isKeyName(text)) return text;
  throw new InvalidArgumentError('Give the name of one key, without a version, such as payments/jwt.');
}

export async function reviewKey(
  context: CliContext,
  { key, policy, since }: Asked,
  opened: OpenHistory,
  past?: PastInputs,
) {
  const access = past ?? (await clientOf(opened).audit('GetAccess', {}));
  const { loaded, hash } = await reviewedPolicy(context, policy, access);
  const model = modelOf(loaded, access);
  const sources = past ? undefined : { ...opened, client: clientOf(opened) };
  const found = sources
    ? await reviewKeyNow(sources, model, key, policy === undefined)
    : accessToKey(model, key);
  const hasWildcard = found.workloads.some(({ isWildcard }) => isWildcard);
  const logged = hasWildcard ? await loggedWorkloads(opened, { since, until: past?.now }) : [];
  const unknown = found.hasUsableVersion ? [] : await unknownNames(opened, [{ kind: 'key', name: key }]);
  const approved = past
    ? await approvedThen(opened, past, model, key)
    : { approved: access.granted.filter((one) => one.key === key) };
  return {
    policy: hash,
    now: access.now,
    ...found,
    workloads: found.workloads.map((user) => ({ ...user, seen: seenMatches(user, logged) })),
    ...approved,
    ...unknownNamesJson(unknown),
  };
}

/** `approved` is null unless the logs show that there were none. */
async function approvedThen(
  { history }: OpenHistory,
  { now: at, restoredAt }: PastInputs,
  model: AccessModel,
  key: string,
) {
  const lifecycle = model.loaded.lifecycle.filter(
    ({ keys }) => keys === undefined || keys.some((pattern) => matchesPattern(pattern, key.split('/'))),
  );
  const rules = new Set([...model.rulesFor(key), ...lifecycle].map(({ id }) => id));
  const quorums = model.policy.quorums.filter(({ rule }) => rules.has(rule));
  const withinMs = Math.max(0, ...quorums.map(({ quorum }) => quorum.withinMs));
  const gaps = await unknownApprovals(history, { key, at, withinMs, restoredAt });
  return { approved: gaps.length === 0 ? [] : null, gaps };
}

/** These only illustrate a wildcard, so neither a gap in the log nor a role without `Audit.Count` fails the review. */
async function loggedWorkloads({ history }: OpenHistory, period: Period): Promise<string[]> {
  try {
    const { found } = await history.ask((log) => countAll(log, { ...period }, ['workload']), {
      about: 'selected-brokers',
    });
    return found.groups.flatMap(({ values }) => values).filter((id) => id.startsWith('spiffe://'));
  } catch (error) {
    if (isDenial(error)) return [];
    throw error;
  }
}

/** Leaves out the frozen ones, which `frozenMatches` has. */
function seenMatches({ identity, isWildcard, frozenMatches }: KeyUser, logged: readonly string[]): string[] {
  if (!isWildcard) return [];
  const pattern = parseSpiffeIdPattern(identity);
  return logged.filter((id) => matchesId(pattern, id) && !frozenMatches.includes(id)).sort();
}
