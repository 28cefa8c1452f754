/** Refuses a change that adds or extends an overlap in a file whose active version already has some. */

import { canonical } from '../names/canonical.ts';
import { MAX_ISSUES } from '../source/report.ts';
import { isIdOf } from '../tenant.ts';
import type { PolicyComparison } from './change.ts';
import { overlapFindingId } from './check-overlaps.ts';
import { rulesOverlap } from './lint-rules.ts';
import type { LoadedPolicy } from './load.ts';
import type { LoadedRule } from './load-rule.ts';
import { describeBypass, unfinishedSearch } from './overlap-message.ts';
import { type Bypass, OverlapSearch } from './overlap-search.ts';
import { RuleIndex } from './rule-search.ts';
import { isStrict } from './strict-rule.ts';
import { isCovered, sharedRegions } from './term-overlap.ts';

const EXTENDED = 'the active policy has this overlap too, but the change extends it';

export function refuseNewOverlaps({ before, after, changedFiles, options, report }: PolicyComparison): void {
  for (const file of changedFiles) {
    // Without such findings in the active policy, all that the loader reports are new.
    if (!hasOverlaps(before.loaded, file) || !hasOverlaps(after.loaded, file)) continue;
    const oldRules = rulesOf(before.loaded, file);
    const newRules = rulesOf(after.loaded, file);
    const old = new OverlapSearch(oldRules, options.now);
    const next = new OverlapSearch(newRules, options.now);
    const oldById = new Map(old.rules.map((rule) => [rule.id, rule]));
    const unfinished = next.search(affectedRules(oldRules, newRules, next.rules), (bypass) => {
      const strict = oldById.get(bypass.strict.id);
      const other = oldById.get(bypass.other.id);
      const known = strict && other && old.between(strict, other);
      if (known !== undefined && isWithin(bypass, known)) return false;
      const [path, message] = describeBypass(bypass);
      report.refuse(path, known === undefined ? message : `${message} (${EXTENDED})`);
      return report.issues.length >= MAX_ISSUES;
    });
    if (unfinished !== undefined) report.refuse(...unfinishedSearch(unfinished));
  }
}

function hasOverlaps({ tolerated }: LoadedPolicy, file: string): boolean {
  const wanted = overlapFindingId(file).join();
  return tolerated.some(({ id }) => id.join() === wanted);
}

function rulesOf({ rules, tenants }: LoadedPolicy, file: string): LoadedRule[] {
  return rules.filter(({ id }) => (tenants.find((tenant) => isIdOf(tenant, id))?.id ?? '') === file);
}

/** Every new overlap involves one of these: a changed rule, or a strict one that a changed deny rule may have shielded. */
function affectedRules(
  before: readonly LoadedRule[],
  after: readonly LoadedRule[],
  candidates: readonly LoadedRule[],
): LoadedRule[] {
  const textOf = (rule: LoadedRule): string => canonical({ ...rule, index: 0 });
  const oldTexts = new Set(before.map(textOf));
  const denials = new Set(after.filter(({ effect }) => effect === 'deny').map(textOf));
  const lifted = before.filter((rule) => rule.effect === 'deny' && !denials.has(textOf(rule)));
  const nearby = new RuleIndex(lifted, ['workloads', 'keys']);
  const wasShielded = (rule: LoadedRule): boolean =>
    nearby.find(rule, (deny) => deny.keys.length === 0 || rulesOverlap(deny, rule)) !== undefined;
  return candidates.filter((rule) => !oldTexts.has(textOf(rule)) || (isStrict(rule) && wasShielded(rule)));
}

/** True if `bypass` lifts no other term than `known`, for no other operation, key or workload. */
function isWithin(bypass: Bypass, known: Bypass): boolean {
  const isSameWay = known.strict.id === bypass.strict.id;
  const lacked = isSameWay ? known.lacking : known.lackingInTurn;
  const lackedInTurn = isSameWay ? known.lackingInTurn : known.lacking;
  if (!isSubset(bypass.lacking, lacked) || !isSubset(bypass.lackingInTurn, lackedInTurn)) return false;
  if (!isSubset(bypass.operations, known.operations)) return false;
  return (['keys', 'workloads'] as const).every((side) =>
    sharedRegions(bypass.strict[side], bypass.other[side], { left: 0 }).every(
      (region) => isCovered(region, known.strict[side]) && isCovered(region, known.other[side]),
    ),
  );
}

function isSubset<T>(some: readonly T[], all: readonly T[]): boolean {
  return some.every((one) => all.includes(one));
}
