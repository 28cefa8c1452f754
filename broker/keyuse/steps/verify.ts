/** Verifies a signature in the broker, under one key version after another. That is one use, with one reservation. */

import { Failure } from '../../common/errors/failure.ts';
import { type KeyPermitted, Refused, type Reserved, type Use } from '../use.ts';
import { recordConsumer } from './conclude.ts';
import type { PublicVerification, Verdict } from './operation.ts';
import type { StepParts } from './parts.ts';
import { recheck } from './recheck.ts';
import { repeatableResult } from './repeat.ts';
import { reserveWithoutToken } from './reserve.ts';
import { VersionSearch } from './version-search.ts';

export async function verifyInBroker(
  parts: StepParts,
  use: Use,
  verification: PublicVerification,
): Promise<Verdict> {
  const { caller, call, key } = use;
  const search = new VersionSearch(parts, use, verification);
  const reserved = await reserveWithoutToken(parts, await search.first(), use);
  const { permitted: first, reservation } = reserved;
  // This use has no audit entry, so its charges are recorded here.
  await reservation.settle('yes');
  parts.enforcer.counted(reservation, { identity: caller.identity, key });
  const matches = async (next: Reserved<KeyPermitted>): Promise<boolean> => {
    assertStillPermitted(parts, next);
    if (!(await verification.isValid(next.permitted))) return false;
    // The verifier has a queue.
    assertStillPermitted(parts, next);
    return true;
  };
  const matched = (await matches(reserved)) ? first : await search.findLater(reservation, matches);
  if (matched === undefined) assertStillPermitted(parts, reserved);
  const decisive = matched ?? first;
  recordConsumer(parts, decisive);
  if (call.request !== undefined) {
    call.request.released = repeatableResult(parts, decisive, undefined, reservation.rule);
  }
  return search.verdict(first, matched);
}

function assertStillPermitted(parts: StepParts, { permitted, reservation }: Reserved): void {
  const change = recheck(parts, permitted, reservation);
  if (change instanceof Failure) throw new Refused(permitted, change, permitted.decision);
}
