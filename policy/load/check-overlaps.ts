/** Refuses a file in which one allow rule may serve the requests of another without its quorum, limits, guards or windows. */

import type { Report } from '../source/report.ts';
import type { YamlPath } from '../source/source.ts';
import type { TenantOf } from './check-alternatives.ts';
import type { LoadedRule } from './load-rule.ts';
import { describeBypass, unfinishedSearch } from './overlap-message.ts';
import { OverlapSearch } from './overlap-search.ts';
import { isStrict } from './strict-rule.ts';

const MAX_FINDINGS_PER_FILE = 5000;

/**
 * A stored policy can have millions of overlaps, so their list may be cut short, and all of one file share an id.
 * `refuseNewOverlaps` tells the new ones from the old.
 * @param file the tenant's id, or the empty string for the platform
 */
export function overlapFindingId(file: string): string[] {
  return ['overlap', `file ${file}`];
}

export function checkOverlaps(
  rules: readonly LoadedRule[],
  tenantOf: TenantOf,
  now: number | undefined,
  report: Report,
): void {
  for (const [tenant, ofFile] of Map.groupBy(rules, ({ id }) => tenantOf(id))) {
    const refuse = (path: YamlPath, message: string): void =>
      report.refuseIfNew(overlapFindingId(tenant?.id ?? ''), path, message);
    const search = new OverlapSearch(ofFile, now);
    let count = 0;
    const unfinished = search.search(search.rules.filter(isStrict), (bypass) => {
      refuse(...describeBypass(bypass));
      return ++count === MAX_FINDINGS_PER_FILE;
    });
    if (unfinished !== undefined) refuse(...unfinishedSearch(unfinished));
  }
}
