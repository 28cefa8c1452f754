/** Verifies an input under one key version after another. That is one use, with one reservation. */

import { Failure } from '../../common/errors/failure.ts';
import { type CompletedUse, type KeyPermitted, Refused, type Reserved, type Use } from '../use.ts';
import { attemptOnTokens } from './attempt.ts';
import { conclude, recordConsumer } from './conclude.ts';
import type { PublicVerification, TokenVerification, Verdict } from './operation.ts';
import type { StepParts } from './parts.ts';
import { reserveUse } from './perform.ts';
import { recheck } from './recheck.ts';
import { repeatableResult } from './repeat.ts';
import { reserveWithoutToken } from './reserve.ts';
import { VersionSearch } from './version-search.ts';

/** The entry names the version that matched, or else the first, and lists the attempts of all. */
export async function verifyOnToken(
  parts: StepParts,
  use: Use,
  { compare }: TokenVerification,
): Promise<Verdict & CompletedUse> {
  const search = new VersionSearch(parts, use);
  const first = search.first();
  const work = compare(first);
  const reserved = await reserveUse(parts, first, work);
  const isFirstValid = await attemptOnTokens(parts, reserved, work);
  const { permitted, reservation } = reserved;
  const matches = (next: Reserved<KeyPermitted>): Promise<boolean> => {
    reserved.turnToVersion(next);
    return attemptOnTokens(parts, reserved, compare(next.permitted));
  };
  const matched = isFirstValid ? first : await search.findLater(reservation, matches);
  const { tries } = search;
  if (matched === undefined) {
    if (tries > 1) reserved.turnToVersion({ permitted, reservation });
    // If a freeze or a new policy kept the search from other versions, the answer is that refusal and not "invalid".
    const change = recheck(parts, permitted, reservation, 'used');
    if (change instanceof Failure) throw await reserved.failed(change);
  }
  const verdict = search.verdict(first, matched);
  const holding = verdict.valid ? undefined : noticeMismatch(parts, use);
  const leafIndex = await conclude(parts, reserved, { detail: { valid: verdict.valid, tries, ...holding } });
  return { ...verdict, leafIndex };
}

function noticeMismatch({ refusedDecryptions }: StepParts, { key, caller, decisionInputs }: Use) {
  if (decisionInputs.version !== 0) return undefined;
  return refusedDecryptions?.noticeMismatch(key, caller.identity.spiffeId.id);
}

export async function verifyInBroker(
  parts: StepParts,
  use: Use,
  { assertFits, isValid }: PublicVerification,
): Promise<Verdict> {
  const { caller, call, key } = use;
  const search = new VersionSearch(parts, use, assertFits);
  const reserved = await reserveWithoutToken(parts, search.first(), use);
  const { permitted: first, reservation } = reserved;
  // This use has no audit entry, so its charges are recorded here.
  await reservation.settle('yes');
  parts.enforcer.counted(reservation, { identity: caller.identity, key });
  const matches = async (next: Reserved<KeyPermitted>): Promise<boolean> => {
    assertStillPermitted(parts, next);
    if (!(await isValid(next.permitted))) return false;
    // The verifier has a queue.
    assertStillPermitted(parts, next);
    return true;
  };
  const matched = (await matches(reserved)) ? first : await search.findLater(reservation, matches);
  if (matched === undefined) assertStillPermitted(parts, reserved);
  const decisive = matched ?? first;
  recordConsumer(parts, decisive);
  if (call.request !== undefined) call.request.released = repeatableResult(parts, decisive, undefined);
  return search.verdict(first, matched);
}

function assertStillPermitted(parts: StepParts, { permitted, reservation }: Reserved): void {
  const change = recheck(parts, permitted, reservation);
  if (change instanceof Failure) throw new Refused(permitted, change, permitted.decision);
}
