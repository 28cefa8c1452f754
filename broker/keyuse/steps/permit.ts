/** Evaluates the policy, and only then looks up and checks the key version. This keeps invariant 1 of `use-key.ts`. */

import { canonicalAlgorithmName } from '../../../hsm-adapters/algorithms.ts';
import type { Decision } from '../../../policy/decision.ts';
import { isReservedKeyName } from '../../../policy/names/key-name.ts';
import { NO_SUCH_KEY } from '../../../policy/replay/explain.ts';
import { ciphertextRejected, denied } from '../../common/errors/failure.ts';
import type { KeyVersion } from '../../keys/key-catalog.ts';
import {
  checkKeptDataKey,
  hasRuleFor,
  isDecrypting,
  isInGrace,
  isRawDecryption,
  keyFrozen,
  noActiveVersion,
  resolveKeyAlgorithm,
} from '../key-checks.ts';
import {
  type KeyPermitted,
  type Permitted,
  type RefusalHandler,
  Refused,
  throwRefusal,
  type Use,
} from '../use.ts';
import { decide } from './decide.ts';
import type { AnyKeyOperation } from './operation.ts';
import type { StepParts } from './parts.ts';
import { rawSigningRefusal } from './raw-signing.ts';

/** Like `permit`, for the version that the ciphertext, an earlier try or the request selects. @throws Refused */
export function admit(parts: StepParts, use: Use, operation: AnyKeyOperation): Permitted {
  if (use.operation === 'random') return { ...use, decision: decide(parts, use), version: undefined };
  const wanted = operation.version ?? use.call.request?.boundVersion ?? use.decisionInputs.version;
  const permitted = permit(parts, isRawDecryption(use) ? withOnlyAlgorithm(parts, use, wanted) : use, wanted);
  return operation.restrict?.(permitted, use) ?? permitted;
}

/**
 * Permits the use of version `wanted` (0 for the active one). Returns undefined only if `onRefusal` does not throw and
 * no usable version or algorithm is left. @throws Refused
 */
export function permit(parts: StepParts, use: Use, wanted: number): KeyPermitted;
export function permit(
  parts: StepParts,
  use: Use,
  wanted: number,
  onRefusal: RefusalHandler,
): KeyPermitted | undefined;
export function permit(
  parts: StepParts,
  use: Use,
  wanted: number,
  onRefusal: RefusalHandler = throwRefusal,
): KeyPermitted | undefined {
  const { catalog, freezes, minDecrypt, regions } = parts;
  const decision = decide(parts, withOnlyAlgorithm(parts, use, wanted), onRefusal);
  const version = findVersion(parts, use, wanted);
  if (version === undefined) {
    onRefusal(missingVersion(parts, use, wanted, decision));
    return undefined;
  }
  if (freezes.isFrozen('key', use.key)) onRefusal(new Refused(use, keyFrozen(), decision));
  const tooOld = minDecrypt.rejectionReason(version);
  if (tooOld !== undefined) onRefusal(new Refused(use, tooOld, decision));
  const unclaimed = parts.keyPools.rejectionReason(use.caller.identity.spiffeId.id, use.operation, version);
  if (unclaimed !== undefined) onRefusal(new Refused(use, unclaimed, decision));
  const hasGrace = isInGrace(use, version, catalog, parts.policy());
  const jose = resolveKeyAlgorithm(use, version, decision, onRefusal, hasGrace);
  if (jose === undefined) return undefined;
  const algorithm = isDecrypting(use) ? use.algorithm : jose;
  const permitted = { ...use, algorithm, decision, version, jose };
  const exposed = checkKeptDataKey(permitted, catalog);
  if (exposed !== undefined) onRefusal(new Refused(use, exposed, decision));
  const whyNotRaw = rawSigningRefusal(parts, permitted);
  if (whyNotRaw !== undefined) onRefusal(new Refused(use, denied(), decision, {}, whyNotRaw));
  // Signature verification uses no token, so region restrictions do not apply.
  const outOfReach = use.operation === 'verify' ? undefined : regions.rejectionReason(version, decision);
  if (outOfReach !== undefined) onRefusal(new Refused(use, outOfReach, decision));
  return permitted;
}

/** The broker's own keys, such as the log key, do not exist for workloads. */
function findVersion(
  { catalog }: StepParts,
  { key, algorithm }: Use,
  wanted: number,
): KeyVersion | undefined {
  if (isReservedKeyName(key)) return undefined;
  return catalog.find(key, wanted, canonicalAlgorithmName(algorithm));
}

function missingVersion({ catalog }: StepParts, use: Use, wanted: number, decision: Decision): Refused {
  const absent = (why: string): Refused =>
    new Refused(use, denied(), { ...decision, rule: '' }, { absent: true }, why);
  if (isReservedKeyName(use.key) || catalog.versions(use.key).length === 0) {
    return absent(NO_SUCH_KEY);
  }
  const noSuchVersion = 'the key has no such version';
  if (isDecrypting(use)) return new Refused(use, ciphertextRejected(), decision, {}, noSuchVersion);
  if (wanted === 0) return new Refused(use, noActiveVersion(use.key, catalog), decision);
  return absent(noSuchVersion);
}

/**
 * If the request names no algorithm and the key has exactly one, returns the use with that algorithm, so that the
 * policy can match on it. Reads the catalog only if the caller has a rule for the key and so may know that it exists.
 */
export function withOnlyAlgorithm(parts: StepParts, use: Use, wanted: number): Use {
  if (use.algorithm !== '') return use;
  if (isReservedKeyName(use.key)) return use;
  if (!hasRuleFor(parts.policy(), use.caller, use.key)) return use;
  const [algorithm, another] = parts.catalog.find(use.key, wanted)?.algorithms ?? [];
  if (algorithm === undefined || another !== undefined) return use;
  return { ...use, algorithm };
}
