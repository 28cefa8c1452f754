/** Decides the `quorum`, `windows` and `limits` that `workload add` writes. It adds a term, and never changes one. */

import { isDeepStrictEqual } from 'node:util';
import { isCalendarUnit } from '../../../../policy/counting/calendar-period.ts';
import { claimsToBind } from '../../../../policy/load/run-binding.ts';
import { parseSpiffeIdPattern } from '../../../../policy/rule/pattern.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { Issuer } from '../../../identity/oidc/issuer.ts';
import type { AddFlags } from './flags.ts';
import type { Instance } from './instance.ts';
import type { Limit, Window } from './term-flags.ts';

const DEFAULT_WITHIN = '1h';

type Seats = { readonly approvals?: number; readonly of?: unknown };
type Quorum = Seats & { readonly all?: readonly Seats[]; readonly within: string };

export type WrittenRule = Instance['rules'][number] & {
  readonly quorum?: Quorum;
  readonly windows?: readonly Window[];
};

/**
 * @param issuers those that may vouch for the workload
 * @throws CliError if the rule has another quorum
 */
export function quorumToWrite(
  rule: WrittenRule,
  { quorum: seats, within }: AddFlags,
  issuers: readonly Issuer[],
): Pick<WrittenRule, 'quorum'> {
  if (seats === undefined) return {};
  const old = rule.quorum;
  if (old !== undefined) {
    const isSame = haveSameItems(old.all ?? [{ approvals: old.approvals, of: old.of }], seats);
    if (isSame && old.within === (within ?? old.within)) return {};
    throw otherTermsError(rule, 'quorum', '--quorum');
  }
  const sources = issuers.map(({ name, record, spiffeId }) => ({
    issuer: name,
    claims: record,
    idTemplate: spiffeId,
  }));
  const bind = claimsToBind(
    { workloads: rule.workloads.map(parseSpiffeIdPattern) },
    sources.length > 0 ? sources : undefined,
  );
  // Approvers can inspect only what is signed. For another operation, they approve one use of the key.
  const isInspected = rule.operations.every((operation) => operation.startsWith('sign'));
  const quorum = {
    ...(seats.length === 1 ? seats[0] : { all: seats }),
    within: within ?? DEFAULT_WITHIN,
    ...(!isInspected && { covers: 'rule' }),
    ...(bind && { bind }),
  };
  return { quorum };
}

/** @throws CliError if the rule has other windows */
export function windowsToWrite(
  rule: WrittenRule,
  { window: windows }: AddFlags,
): Pick<WrittenRule, 'windows'> {
  if (windows === undefined) return {};
  if (rule.windows === undefined) return { windows };
  if (haveSameItems(rule.windows, windows)) return {};
  throw otherTermsError(rule, 'windows', '--window');
}

/** @throws CliError if the rule has other limits */
export function limitsToWrite(rule: WrittenRule, flags: AddFlags): Pick<WrittenRule, 'limits'> {
  if (flags.limit === undefined) return {};
  // A pool has many keys, and each would get its own budget.
  const by = rule.keys?.includes(flags.key) ? 'key' : 'workload';
  const limits = flags.limit.map((limit) => ({ ...withZone(limit, flags.window ?? rule.windows), by }));
  if (rule.limits === undefined) return { limits };
  if (haveSameItems(rule.limits, limits)) return {};
  throw otherTermsError(rule, 'limits', '--limit');
}

function withZone(limit: Limit, windows: readonly Window[] = []): Limit {
  const { max, per } = limit;
  if (limit.zone !== undefined || !isCalendarUnit(per)) return limit;
  const [zone, other] = new Set(windows.map((window) => window.zone));
  if (zone !== undefined && other === undefined) return { max, per, zone };
  throw new CliError(EXIT.usage, `a ${per} starts at midnight in a time zone, which --limit must name`, {
    advice: `for example, give --limit '${max}/${per} Europe/Berlin'`,
  });
}

function haveSameItems(some: readonly unknown[], others: readonly unknown[]): boolean {
  return isDeepStrictEqual(new Set(some), new Set(others));
}

function otherTermsError(rule: WrittenRule, term: 'quorum' | 'windows' | 'limits', option: string): CliError {
  const problem = `the rule ${rule.id} exists with other terms, so nothing was changed`;
  return new CliError(EXIT.failed, `${problem}: its \`${term}\` is ${JSON.stringify(rule[term])}`, {
    advice: `omit ${option} to keep that; or edit the rule, and run ${lastmile`policy apply FILE --reason '…'`}`,
  });
}
