/** Checks that a key's purpose, state and algorithms suit a request that the policy has already allowed. */

import { type Algorithm, parseAlgorithm } from '../../hsm-adapters/algorithms.ts';
import type { Decision, PolicySet } from '../../policy/decision.ts';
import type { Operation } from '../../policy/operations.ts';
import { operationsReturning, PURPOSE_OF } from '../../policy/operations.ts';
import { ciphertextRejected, Failure } from '../common/errors/failure.ts';
import type { Caller } from '../identity/caller.ts';
import { actsFor } from '../identity/caller-facts.ts';
import { checkDataKeyRewrap, needsNewDataKey } from '../keys/exposed-versions.ts';
import type { KeyCatalog, KeyVersion } from '../keys/key-catalog.ts';
import { holdFailure } from '../keys/key-hold.ts';
import { isCompromised, type KeyState, STATE_USES } from '../keys/key-state.ts';
import { isImported } from '../keys/provenance.ts';
import type { Reason } from '../proto/reasons.ts';
import { isRolledBack } from '../state/tables/key-rows.ts';
import {
  type KeyPermitted,
  type RefusalHandler,
  Refused,
  throwRefusal,
  type Use,
  type VersionedUse,
} from './use.ts';

/** Operations that only check existing output, and so still work with a version that may no longer produce any. */
const READING = operationsReturning('verdict');
const DECRYPTING = operationsReturning('plaintext');

type Step = Pick<Use, 'operation' | 'opened' | 'isSelfCertification'>;

export function allowedOperations(
  policy: PolicySet,
  { identity }: Caller,
  key: string,
): readonly Operation[] {
  return policy.usableOperations(identity.spiffeId.id, key, actsFor(identity));
}

/** True if some rule lets the caller use the key, so that the caller may know whether it exists. */
export function hasRuleFor(policy: PolicySet, caller: Caller, key: string): boolean {
  return allowedOperations(policy, caller, key).length > 0;
}

/** True if the step decrypts, in which case the ciphertext selects the key version. */
export function isDecrypting({ operation, opened }: Step): boolean {
  return DECRYPTING.has(operation) || (operation === 're-encrypt' && opened === undefined);
}

export function isRawDecryption(use: Use): boolean {
  return use.operation === 'decrypt-raw' || (use.decisionInputs.isRawMigration === true && isDecrypting(use));
}

function isReading(step: Step): boolean {
  return READING.has(step.operation) || isDecrypting(step);
}

/** True if the caller pinned a version for new output. In `re-encrypt`, the named version is the one that decrypts. */
export function isVersionPinned(use: Use): boolean {
  return use.decisionInputs.version !== 0 && use.operation !== 're-encrypt' && !isReading(use);
}

/** A prepared version may only prove possession of its key (NIST SP 800-57 part 1, section 7.1). */
function provesPossession(state: KeyState, { isSelfCertification }: Step): boolean {
  return state === 'pre-activation' && isSelfCertification === true;
}

function isInUse({ state }: KeyVersion, step: Step): boolean {
  if (provesPossession(state, step)) return true;
  const { makes, reads } = STATE_USES[state];
  return isReading(step) ? reads : makes;
}

/** A held version still decrypts, so that stored data stays readable. It does not vouch for signatures or MACs. */
function checkHold(version: KeyVersion, step: Step): Failure | undefined {
  return isDecrypting(step) ? undefined : holdFailure(version);
}

/** True if a hold keeps the version from the operation. For `re-encrypt`, checks the encrypting half. */
export function isHeldFor(version: KeyVersion, operation: Operation): boolean {
  return checkHold(version, { operation: operation === 're-encrypt' ? 'encrypt' : operation }) !== undefined;
}

/** How long a rolled-back version of a key with `rotation.needs` still signs, while agents reload their applications. */
const ROLLBACK_GRACE_MS = 300_000;

/** True if the use pins a version in its grace. Suspending the version that replaced it also ends the grace. */
export function isInGrace(
  use: Use,
  version: KeyVersion,
  catalog: Pick<KeyCatalog, 'find'>,
  policy: PolicySet,
): boolean {
  if (!isRolledBack(version)) return false;
  if (!isVersionPinned(use)) return false;
  const isRecent = Math.abs(Date.now() - Date.parse(version.stateSince)) < ROLLBACK_GRACE_MS;
  if (!isRecent) return false;
  if (policy.keyTerms(version.name)?.rotation.needs === undefined) return false;
  return catalog.find(version.name, 0) !== undefined;
}

/** True if the version's purpose and state allow the operation. For `re-encrypt`, checks the encrypting half. */
export function canPerform(version: KeyVersion, operation: Operation): boolean {
  if (operation === 'decrypt-raw' && !readsRaw(version)) return false;
  const step = { operation: operation === 're-encrypt' ? 'encrypt' : operation } as const;
  if (version.purpose !== PURPOSE_OF[operation]) return false;
  if (!isInUse(version, step)) return false;
  return !onlyDecrypts(version, step);
}

/**
 * Raw AES would let a caller rebuild Lastmile's associated data and so hide the context from rules. `decryptOnly` is not
 * enough, because a restore sets it on generated versions too.
 */
function readsRaw(version: KeyVersion): boolean {
  if (version.spec.type !== 'aes') return true;
  return version.decryptOnly && isImported(version);
}

function onlyDecrypts({ decryptOnly }: KeyVersion, step: Step): boolean {
  return decryptOnly && PURPOSE_OF[step.operation] === 'encrypt' && !isDecrypting(step);
}

/** `before` the key is used, `used` while the result is checked, or `released` when a cached result is returned. */
export type UseStage = 'before' | 'used' | 'released';

/** Returns an error if the version's state now forbids a permitted use. */
export function checkKeyState(
  permitted: VersionedUse,
  catalog: Pick<KeyCatalog, 'find' | 'versions' | 'isNextAwaited'>,
  stage: UseStage,
  policy: PolicySet,
): Failure | undefined {
  const { version } = permitted;
  if (version === undefined) return undefined;
  const now = catalog.find(version.name, version.version);
  // Version objects are immutable, so any change produces a different object.
  if (now === version && !isRolledBack(now)) return undefined;
  if (now === undefined) return versionLost(permitted, version.name, undefined, catalog, stage);
  const held = checkHold(now, permitted);
  if (held !== undefined) return held;
  if (provesPossession(now.state, permitted)) return undefined;
  if (isInGrace(permitted, now, catalog, policy)) return undefined;
  const isAllowed = stage === 'before' ? isInUse(now, permitted) : STATE_USES[now.state].reads;
  if (!isAllowed) return versionLost(permitted, version.name, now.state, catalog, stage);
  if (stage === 'released') return undefined;
  if (isCompromised(now.state) === isCompromised(version.state)) return undefined;
  // The version has just been marked compromised. Force a retry, so that the audit entry carries the mark.
  return new JustCompromised('BUSY', 'the key has just been marked as compromised');
}

/** Returns an error if the use would carry a data key that a thief may know into another ciphertext. */
export function checkKeptDataKey(
  { keepsDataKey, opened, version }: VersionedUse,
  catalog: Pick<KeyCatalog, 'versions' | 'compromised'>,
): Failure | undefined {
  const source = opened ?? version;
  if (keepsDataKey !== true || source === undefined) return undefined;
  return checkDataKeyRewrap(catalog, source);
}

/** A caller that named no version can retry and get the successor, unless its request is bound to this version. */
function versionLost(
  permitted: VersionedUse,
  key: string,
  state: KeyState | undefined,
  catalog: Pick<KeyCatalog, 'versions' | 'isNextAwaited'>,
  stage: UseStage,
): Failure {
  const isBoundToVersion = stage === 'released' || permitted.call.request?.boundVersion !== undefined;
  if (isReading(permitted) || isVersionPinned(permitted) || isBoundToVersion) {
    return unusable(state ?? 'destroyed');
  }
  return noActiveVersion(key, catalog, state);
}

class JustCompromised extends Failure {}
class ActivationPending extends Failure {}

/** True if the error asks for a retry because versions are changing, and the retry needs an active version. */
export function needsSuccessor(step: Step, failure: Failure): boolean {
  if (failure instanceof JustCompromised) return !DECRYPTING.has(step.operation);
  if (failure instanceof ActivationPending) return true;
  // After a token has run the operation, the failure is a copy that says so.
  return failure.cause instanceof Failure && needsSuccessor(step, failure.cause);
}

/** An upper bound on the time to activate an existing version. */
const ACTIVATION_MS = 10_000;

/**
 * The error for a request that names no version and cannot use the active one, which was in `state`. It is BUSY, and so
 * retryable, if a successor is active or about to be.
 */
export function noActiveVersion(
  key: string,
  catalog: Pick<KeyCatalog, 'versions' | 'isNextAwaited'>,
  state?: KeyState,
): Failure {
  if (expectsSuccessor(key, catalog))
    return new ActivationPending('BUSY', 'a new version of the key is being activated');
  return state === undefined ? noneActive() : unusable(state);
}

export function noneActive(): Failure {
  return new Failure('KEY_UNUSABLE', 'no version of the key is active', { because: 'key-state' });
}

export function expectsSuccessor(
  key: string,
  catalog: Pick<KeyCatalog, 'versions' | 'isNextAwaited'>,
): boolean {
  const versions = catalog.versions(key);
  if (catalog.isNextAwaited(key)) return true;
  if (versions.some(({ state }) => state === 'active')) return true;
  if (!versions.some(({ state }) => state === 'pre-activation')) return false;
  // A pre-active version can wait for days, so expect its activation only if some version has just changed state.
  return versions.some(({ stateSince }) => Date.now() - Date.parse(stateSince) < ACTIVATION_MS);
}

const unusable = (state: KeyState): Failure =>
  new Failure('KEY_UNUSABLE', `this version of the key is ${state}`, { because: 'key-state' });

export function keyFrozen(): Failure {
  return new Failure('KEY_UNUSABLE', 'the key is frozen: ask your security team', { because: 'frozen' });
}

/** Passes each state or purpose refusal to `onRefusal`. If that returns and no algorithm fits, returns undefined. */
export function resolveKeyAlgorithm(use: Use, version: KeyVersion, decision: Decision): Algorithm;
export function resolveKeyAlgorithm(
  use: Use,
  version: KeyVersion,
  decision: Decision,
  onRefusal: RefusalHandler,
  hasGrace: boolean,
): Algorithm | undefined;
export function resolveKeyAlgorithm(
  use: Use,
  version: KeyVersion,
  decision: Decision,
  onRefusal: RefusalHandler = throwRefusal,
  hasGrace = false,
): Algorithm | undefined {
  const { operation } = use;
  const refuse = (reason: Reason, text: string): undefined =>
    void onRefusal(new Refused(use, new Failure(reason, text), decision));
  const { state, purpose, algorithms } = version;
  if (!hasGrace && !isInUse(version, use)) onRefusal(new Refused(use, unusable(state), decision));
  const held = checkHold(version, use);
  if (held !== undefined) onRefusal(new Refused(use, held, decision));
  if (onlyDecrypts(version, use))
    refuse(
      'KEY_UNUSABLE',
      'the key only decrypts: its use count outside Lastmile is unknown; rotate it to encrypt',
    );
  if (purpose !== PURPOSE_OF[operation]) return refuse('REQUEST_INVALID', `the key is for ${purpose}`);
  if (isRawDecryption(use) && !readsRaw(version)) {
    onRefusal(new Refused(use, ciphertextRejected(), decision, {}, 'raw AES needs an adopted key version'));
  }
  // The ciphertext names its own algorithm, which is checked against the key when the ciphertext is parsed.
  if (isDecrypting(use)) return algorithms[0];
  if (use.algorithm === '' && algorithms.length > 1) {
    const choice = algorithms.join(', ');
    return refuse(
      'REQUEST_INVALID',
      `the key has more than one algorithm: set \`algorithm\` to one of ${choice}`,
    );
  }
  const jose = use.algorithm === '' ? algorithms[0] : parseAlgorithm(use.algorithm);
  return jose !== undefined && algorithms.includes(jose)
    ? jose
    : refuse('REQUEST_INVALID', `algorithm does not fit the key, which is for ${algorithms.join(', ')}`);
}

/** Derives the encrypting half of a re-encryption from the decrypting half, using the active version. @throws Refused */
export function permitReEncryption(catalog: KeyCatalog, opening: KeyPermitted): KeyPermitted {
  const { key, decision } = opening;
  const use = { ...opening, opened: opening.version };
  const version = catalog.find(key, 0);
  if (version === undefined) throw new Refused(use, noActiveVersion(key, catalog), decision);
  // Without a label, any encrypted value of 32 bytes passes for an envelope's data key.
  if (opening.keepsDataKey === true && opening.version.spec.type === 'rsa' && version.spec.type === 'aes') {
    const why = 'the key has changed from RSA to AES, and a rewrap cannot give the data key its label';
    throw new Refused(use, needsNewDataKey(key, why), decision);
  }
  return { ...use, version, jose: resolveKeyAlgorithm({ ...use, algorithm: '' }, version, decision) };
}
