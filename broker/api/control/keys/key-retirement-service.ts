/** Implements the Admin RPC that retires a key's old versions, one page per call. */

import { Failure } from '../../../common/errors/failure.ts';
import { problemText } from '../../../keys/blockers/blocker.ts';
import { type KeyCatalog, type KeyVersion, settingsOf } from '../../../keys/key-catalog.ts';
import { isDestroyedOrDestroying } from '../../../keys/key-state.ts';
import {
  destructionObstacle,
  RETIREMENT_BATCH,
  type Retirement,
} from '../../../keys/retirement/retirement.ts';
import type { VersionRetirement } from '../../../proto/gen/lastmile/v1/VersionRetirement.ts';
import { isRetired } from '../../../state/tables/key-rows.ts';
import { type OperatorMethods, requireReason } from '../operator-methods.ts';

export interface RetirementServices {
  readonly catalog: Pick<KeyCatalog, 'find' | 'versions'>;
  readonly retirement: Retirement;
}

export function serveKeyRetirement(
  { serve, auditRead, change }: OperatorMethods,
  { catalog, retirement }: RetirementServices,
): void {
  /** False for the versions in use or about to be, and for those with nothing left to do. */
  function isOld({ name, version, state }: KeyVersion): boolean {
    if (state === 'active') return version !== catalog.find(name, 0)?.version;
    return state !== 'pre-activation' && state !== 'destroy-scheduled' && !isDestroyedOrDestroying(state);
  }

  serve('Admin', 'RetireKeyVersions', async (request, permission) => {
    const { key, olderThanSeconds, afterVersion, dryRun, reason } = request;
    if (!dryRun) requireReason(reason);
    if (olderThanSeconds === 0) throw new Failure('REQUEST_INVALID', 'older_than_seconds must be at least 1');
    if (catalog.versions(key).length === 0) throw new Failure('REQUEST_INVALID', 'there is no such key');
    await auditRead(permission, { key, olderThanSeconds, dryRun });

    const old = catalog.versions(key).filter((one) => one.version > afterVersion && isOld(one));
    const page = old.slice(0, RETIREMENT_BATCH);
    const reasons = await reasonsToLeave(retirement, page, olderThanSeconds * 1000);

    const versions: VersionRetirement[] = [];
    for (const [one, leftBecause = ''] of reasons) {
      const { version } = one;
      const wasRetired = isRetired(one);
      if (leftBecause === '' && !wasRetired && !dryRun) {
        await change(
          permission,
          { version, olderThanSeconds, why: reason },
          async (note) => note({ settings: settingsOf(await retirement.retire(one)) }),
          { key },
        );
      }
      versions.push({ version, wasRetired, leftBecause, keepBecause: destructionObstacle(one) ?? '' });
    }
    return { versions, more: old.length > page.length };
  });
}

/** Returns, for each version, why it is not retired now, or undefined if it is. */
async function reasonsToLeave(
  retirement: Retirement,
  versions: readonly KeyVersion[],
  olderThanMs: number,
): Promise<ReadonlyMap<KeyVersion, string | undefined>> {
  const reasons = new Map<KeyVersion, string | undefined>();
  for (const one of versions) {
    reasons.set(
      one,
      retirement.obstacle(one) ?? (problemText(await retirement.awaitedLog(one)) || undefined),
    );
  }
  const candidates = versions.filter((one) => reasons.get(one) === undefined);
  for (const [one, since] of await retirement.unneededSince(candidates)) {
    reasons.set(one, retirement.waitReason(since + olderThanMs));
  }
  return reasons;
}
