/** Verifies a MAC under one key version after another. That is one use, with one reservation. */

import { sameBytes } from '../../common/crypto/same-bytes.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { KeyVersion } from '../../keys/key-catalog.ts';
import type { CompletedUse, KeyPermitted, MacWork, Reserved, Use } from '../use.ts';
import { tryOnTokens } from './attempt.ts';
import { conclude } from './conclude.ts';
import { MacDispute } from './mac-dispute.ts';
import type { TokenVerification, Verdict } from './operation.ts';
import type { StepParts } from './parts.ts';
import { reserveUse, type WorkloadUse } from './perform.ts';
import { recheck } from './recheck.ts';
import { askPeer } from './second-attempt.ts';
import { type Answer, TokenAttempt } from './token-attempt.ts';
import { VersionSearch } from './version-search.ts';

/**
 * By connection, the earlier version with which a verification has failed. It was too late to refer that request, so the
 * next one is. Callers who need only the working versions stay.
 */
const MISSED_VERSIONS = new WeakMap<object, KeyVersion>();

/** One version's MAC of the message. */
interface Try {
  readonly reserved: Reserved<KeyPermitted>;
  readonly work: MacWork;
  readonly answer: Answer<Uint8Array>;
}

/**
 * The entry names the version that matched, or else the first, and lists the attempts of all. Each comparison takes
 * constant time and covers the full length, so a truncated MAC is not valid.
 */
export async function verifyOnToken(
  parts: StepParts,
  use: Use,
  { mac, compute }: TokenVerification,
): Promise<Verdict & CompletedUse> {
  const search = new VersionSearch(parts, use);
  const first = await search.first();
  const connection = use.caller.over ?? use.caller;
  const missed = MISSED_VERSIONS.get(connection);
  const firstWork = { ...compute(first), laterVersion: missed?.name === use.key ? missed : undefined };
  const running = await reserveUse(parts, first, firstWork);
  const answer = await computeOnce(parts, running, firstWork);
  // A new policy may have replaced the decision and the reservation.
  const { reservation } = running;
  const initial = { permitted: { ...first, decision: running.permitted.decision }, reservation };
  const tries: Try[] = [{ reserved: initial, work: firstWork, answer }];
  const matches = async (reserved: Reserved<KeyPermitted>): Promise<boolean> => {
    running.turnToVersion(reserved);
    const work = compute(reserved.permitted);
    const later = await computeOnce(parts, running, work).catch((error: unknown) => {
      MISSED_VERSIONS.set(connection, reserved.permitted.version);
      throw error;
    });
    tries.push({ reserved, work, answer: later });
    return sameBytes(later.value, mac);
  };
  let matched = sameBytes(answer.value, mac) ? first : await search.findLater(reservation, matches);
  matched ??= await findMissedMatch(parts, running, tries, mac);
  if (matched === undefined) {
    if (tries.length > 1) running.turnToVersion(initial);
    // If a freeze or a new policy kept the search from other versions, the answer is that refusal and not "invalid".
    const change = recheck(parts, initial.permitted, reservation, 'used');
    if (change instanceof Failure) throw await running.failed(change);
  }
  const verdict = search.verdict(first, matched);
  const holding = verdict.valid ? undefined : noticeMismatch(parts, use);
  const detail = { valid: verdict.valid, tries: search.tries, ...holding };
  return { ...verdict, leafIndex: await conclude(parts, running, { detail }) };
}

/** @throws Failure, audited */
async function computeOnce(parts: StepParts, use: WorkloadUse, work: MacWork): Promise<Answer<Uint8Array>> {
  const answer = await tryOnTokens(parts, use, work);
  if (answer instanceof Failure) throw await use.failed(answer);
  return answer;
}

/** A faulty token cannot match by chance, but it can miss a valid MAC. So a peer repeats each try. @throws Failure, audited */
async function findMissedMatch(
  parts: StepParts,
  use: WorkloadUse,
  tries: readonly Try[],
  mac: Uint8Array,
): Promise<KeyPermitted | undefined> {
  for (const { reserved, work, answer } of tries) {
    if (tries.length > 1) use.turnToVersion(reserved);
    if (!use.allowsExtraSend()) return undefined;
    const other = await askPeer(parts, new TokenAttempt(parts, use, work, use.permitted.only), answer.token);
    if (other === undefined || sameBytes(other.value, answer.value)) continue;
    const settled = await new MacDispute(parts, use, work, [answer, other]).settle();
    if (settled instanceof Failure) throw await use.failed(settled);
    if (sameBytes(settled, mac)) return reserved.permitted;
  }
  return undefined;
}

function noticeMismatch({ refusedDecryptions }: StepParts, { key, caller, decisionInputs }: Use) {
  if (decisionInputs.version !== 0) return undefined;
  return refusedDecryptions?.noticeMismatch(key, caller.identity.spiffeId.id);
}
