/** Whether a key is for what is asked of it: its purpose, its state and its algorithms. Policy has allowed the use by then. */

import { type Algorithm, parseAlgorithm } from '../../hsm-adapters/algorithms.ts';
import type { Decision } from '../../policy/decision.ts';
import type { Operation } from '../../policy/operations.ts';
import { operationsReturning, PURPOSE_OF } from '../../policy/operations.ts';
import { Failure } from '../common/errors/failure.ts';
import type { KeyCatalog, KeyVersion } from '../keys/key-catalog.ts';
import { isCompromised, type KeyState, STATE_USES } from '../keys/key-state.ts';
import type { Reason } from '../proto/reasons.ts';
import { type Objecting, type Permitted, Refused, type Use } from './use.ts';

/** What was made is still read with a key that makes nothing new. */
const READING = operationsReturning('verdict');

type Step = Pick<Use, 'operation' | 'opened'>;

/** Whether a ciphertext says which version is used. */
export function isOpening({ operation, opened }: Step): boolean {
  return operation === 'decrypt' || (operation === 're-encrypt' && opened === undefined);
}

function isReading(step: Step): boolean {
  return READING.has(step.operation) || isOpening(step);
}

/** Whether the caller wants this version and no other for something new. Where that is sealed anew, it has named the one that was opened. */
export function isNamed(use: Use): boolean {
  return use.circumstances.version !== 0 && use.operation !== 're-encrypt' && !isReading(use);
}

/** Whether the state of a version lets it be used for this. */
function isInUse({ state }: KeyVersion, step: Step): boolean {
  const { makes, reads } = STATE_USES[state];
  return isReading(step) ? reads : makes;
}

/** Whether purpose and state of a version let it do an operation. For a re-encryption: the half that seals. */
export function isAbleTo(version: KeyVersion, operation: Operation): boolean {
  const step = { operation: operation === 're-encrypt' ? 'encrypt' : operation } as const;
  return version.purpose === PURPOSE_OF[operation] && isInUse(version, step) && !onlyDecrypts(version, step);
}

function onlyDecrypts({ decryptOnly }: KeyVersion, step: Step): boolean {
  return decryptOnly && PURPOSE_OF[step.operation] === 'encrypt' && !isOpening(step);
}

/**
 * What an operator has done to the version since its use was permitted. Whoever named none gets the one that has its place, when
 * they ask again; but a request that is for its first version stays with it.
 *
 * @param stage `used`: the key has run, and what came out is only looked at; `released`: the result is only handed out again
 */
export function stateObjection(
  permitted: Permitted,
  catalog: Pick<KeyCatalog, 'find' | 'versions' | 'isNextAwaited'>,
  stage: 'before' | 'used' | 'released',
): Failure | undefined {
  const { call, version } = permitted;
  if (version === undefined) return undefined;
  const now = catalog.find(version.name, version.version);
  // Versions never change: what has changed is another object.
  if (now === version) return undefined;
  if (now !== undefined && (stage === 'before' ? isInUse(now, permitted) : STATE_USES[now.state].reads))
    // What it opens from now on is marked as that of a key that somebody else may have.
    return stage === 'released' || isCompromised(now.state) === isCompromised(version.state)
      ? undefined
      : new Failure('BUSY', GIVEN_UP);
  const isAnother = stage === 'released' || call.request?.boundVersion !== undefined;
  return !isReading(permitted) && !isNamed(permitted) && !isAnother
    ? noneInUse(version.name, catalog, now?.state)
    : unusable(now?.state ?? 'destroyed');
}

const GIVEN_UP = 'the key was given up a moment ago';
const TAKING_OVER = 'another version of the key is taking the place of the one before';

/** Whether the caller is told to ask again because versions are changing, and will need an active one when it does. */
export function needsSuccessor({ operation }: Step, { message }: Failure): boolean {
  return message === TAKING_OVER || (message === GIVEN_UP && operation !== 'decrypt');
}

/** Longer than it takes to put a version into use that is there. */
const TAKING_OVER_MS = 10_000;

/**
 * For who names no version and cannot have the one in use. Another is in use, or about to be: it is there for who asks again.
 *
 * @param state of the one that was in use, where there was one
 */
export function noneInUse(
  key: string,
  catalog: Pick<KeyCatalog, 'versions' | 'isNextAwaited'>,
  state?: KeyState,
): Failure {
  const versions = catalog.versions(key);
  const isReplaced =
    catalog.isNextAwaited(key) ||
    versions.some((version) => version.state === 'active') ||
    // One that is prepared may wait for days; one whose place has just become free does not.
    (versions.some((version) => version.state === 'pre-activation') &&
      versions.some(({ stateSince }) => Date.now() - Date.parse(stateSince) < TAKING_OVER_MS));
  if (isReplaced) return new Failure('BUSY', TAKING_OVER);
  return state === undefined
    ? new Failure('KEY_UNUSABLE', 'no version of the key is active')
    : unusable(state);
}

const unusable = (state: KeyState): Failure =>
  new Failure('KEY_UNUSABLE', `this version of the key is ${state}`);

/** The algorithm of this use. Undefined where `object` goes on and none fits. @throws what `object` throws */
export function fittingAlgorithm(
  use: Use,
  version: KeyVersion,
  decision: Decision,
  object: Objecting,
): Algorithm | undefined {
  const { operation } = use;
  const refuse = (reason: Reason, text: string): undefined =>
    void object(new Refused(use, new Failure(reason, text), decision));
  const { state, purpose, algorithms } = version;
  if (!isInUse(version, use)) object(new Refused(use, unusable(state), decision));
  if (onlyDecrypts(version, use))
    refuse('KEY_UNUSABLE', 'the key only decrypts: how often it was used elsewhere is unknown');
  if (purpose !== PURPOSE_OF[operation]) return refuse('REQUEST_INVALID', `the key is for ${purpose}`);
  // A ciphertext names its algorithm itself, and whether that is one of the key's is looked at when it is read.
  if (isOpening(use)) return algorithms[0];
  const only = algorithms.length === 1 ? algorithms[0] : undefined;
  const jose = use.algorithm === '' ? only : parseAlgorithm(use.algorithm);
  return jose !== undefined && algorithms.includes(jose)
    ? jose
    : refuse('REQUEST_INVALID', `algorithm does not fit the key, which is for ${algorithms.join(', ')}`);
}
