/** Makes a retry follow what its earlier try stored: its time, its key version and, for a certificate, its result. */

import { Failure } from '../../common/errors/failure.ts';
import type { ContentForApprovers } from '../content-for-approvers.ts';
import type { RetryState } from '../idempotency/retry-state.ts';
import type { StoredResult } from '../idempotency/stored-request.ts';
import { isDecrypting } from '../key-checks.ts';
import { needsNoEnforcement, type Permitted, Refused } from '../use.ts';
import { conclude } from './conclude.ts';
import type { AnyKeyOperation } from './operation.ts';
import type { StepParts } from './parts.ts';
import { checkSameRun, repeatableResult, ruleForRepeat } from './repeat.ts';
import { reserveWithoutToken } from './reserve.ts';

/** Only certificates and reservations are stored. A ciphertext names its version itself. */
export function mayFollowEarlierTry(permitted: Permitted): boolean {
  if (permitted.operation === 'sign-certificate') return true;
  return !needsNoEnforcement(permitted.decision) && !isDecrypting(permitted);
}

/** Returns the operation to start again with, if the earlier try had another time or version. @throws Refused */
export async function loadEarlierTry(
  retry: RetryState,
  permitted: Permitted,
  operation: AnyKeyOperation,
): Promise<AnyKeyOperation | undefined> {
  const { at } = retry;
  try {
    await retry.lookUp();
  } catch (error) {
    throw error instanceof Failure ? new Refused(permitted, error, permitted.decision) : error;
  }
  const rebuilt = retry.at === at ? undefined : await operation.rebuildAt?.(retry.at);
  if (rebuilt !== undefined) return rebuilt;
  if (retry.boundVersion === undefined) return undefined;
  return retry.boundVersion === permitted.version?.version ? undefined : operation;
}

/** Returns the result that an earlier try kept. Its entry describes the result, unless that try's entry already does. */
export async function returnStored(
  parts: StepParts,
  permitted: Permitted,
  retry: RetryState,
  { bytes, input, output, detail, claimSets = [] }: StoredResult,
  shown: (() => ContentForApprovers) | undefined,
): Promise<object> {
  const otherRun = checkSameRun(parts, permitted.decision, claimSets, permitted);
  if (otherRun !== undefined) throw new Refused(permitted, otherRun, permitted.decision);
  const rule = ruleForRepeat(permitted.decision, retry.earlier?.record?.rule ?? retry.earlier?.countedBy);
  let leafIndex = retry.earlier?.describesResult === true ? retry.earlier.leafIndex : undefined;
  // This try may come from an address whose rules need an approval that the earlier try did not have.
  if (leafIndex === undefined || rule === undefined) {
    const reserved = await reserveWithoutToken(parts, permitted, permitted, shown);
    const attempts = retry.earlier?.attempts ?? [];
    leafIndex = await conclude(parts, { ...reserved, attempts, input }, { output, detail });
  } else {
    retry.released = repeatableResult(parts, permitted, leafIndex, rule);
    await retry.released.handOut(permitted.caller, permitted.call);
  }
  return { result: bytes, version: permitted.version?.version, leafIndex };
}
