/** Reports the health of each replica of a key version, distinguishing temporary outages from permanent loss. */

import { isServing, type TokenAdapter } from '../../hsm-adapters/adapter.ts';
import { mustBeNamed } from '../../hsm-adapters/profiles/token-profile.ts';
import { lastmile } from '../base/command-hint.ts';
import { Failure } from '../common/errors/failure.ts';
import { isRolledBack } from '../state/tables/key-rows.ts';
import { Blocked } from './blockers/blocker.ts';
import { everyObject, type KeyVersion } from './key-catalog.ts';
import { isDestroyedOrDestroying, stateNeedsToken, unsuspendedState } from './key-state.ts';
import type { ObjectClaims } from './object-claims.ts';
import type { TokenKeys } from './token-keys.ts';

type ReplicaState =
  /** Verified on a serving token. */
  | 'live'
  /** Its token is serving, and will test the key on demand. It is neither lost nor verified. */
  | 'untested'
  /** Its token is serving, but the key failed its self-test there. */
  | 'unusable'
  /** Its token is not serving. */
  | 'away'
  /** No configured token has the serial. */
  | 'gone'
  /** An operator removed the replica permanently. */
  | 'taken-off';

export interface Replica {
  readonly serial: string;
  /** SubjectPublicKeyInfo DER, or empty for a secret key. */
  readonly publicKey: Uint8Array;
  readonly token: TokenAdapter | undefined;
  readonly state: ReplicaState;
  readonly why: string;
}

/** The cluster's other brokers, which also create keys and may have tokens that this one lacks. See `SharedKeys`. */
export interface OtherBrokers {
  readonly claims: Pick<ObjectClaims, 'claimForImport' | 'purposeOf'>;
  catchUp(): Promise<void>;
  requireNoneAbsent(): void;
  adopt(version: KeyVersion, follows?: number, recheck?: () => void): Promise<KeyVersion>;
  requireLost(name: string): Promise<void>;
  requireGone(serial: string): Promise<void>;
  /** Counts those that have the token, according to their heartbeats. */
  peersWith(serial: string): number;
}

type ProvenKeys = Pick<TokenKeys, 'tokenOf' | 'bindings' | 'report' | 'isUntested'>;

/** Returns a version's replicas in catalog order, with removed ones last. */
export function replicasOf(version: KeyVersion, keys: ProvenKeys): readonly Replica[] {
  const bindings = keys.bindings(version.id);
  return [
    ...version.objects.map(({ tokenSerial: serial, publicKey }): Replica => {
      const token = keys.tokenOf(serial);
      const object = { serial, publicKey, token };
      if (token === undefined)
        return { ...object, state: 'gone', why: 'no configured token has this serial' };
      if (!isServing(token)) return { ...object, state: 'away', why: whyAway(token) };
      if (bindings.some((binding) => binding.token === token)) return { ...object, state: 'live', why: '' };
      if (keys.isUntested(token, version))
        return { ...object, state: 'untested', why: 'its self-test runs before its first use' };
      const why = isDestroyedOrDestroying(version.state)
        ? `the version is ${version.state}`
        : (keys.report(token).unusable.get(version.id) ?? 'it has not passed its self-test there yet');
      return { ...object, state: 'unusable', why };
    }),
    ...version.takenOff.map(
      ({ tokenSerial: serial, publicKey }): Replica => ({
        serial,
        publicKey,
        token: undefined,
        state: 'taken-off',
        why: 'an operator removed this replica permanently',
      }),
    ),
  ];
}

/** True if nothing is known to keep the replica from serving a request now. */
export function mayServe({ state }: Replica): boolean {
  return state === 'live' || state === 'untested';
}

/** Drains, token removals, warnings and alerts all ignore a version for which this is false. */
export function needsToken(version: KeyVersion): boolean {
  const state = unsuspendedState(version);
  return isRolledBack({ ...version, state }) || stateNeedsToken(state, version.purpose);
}

/** True if the version is permanently lost: no configured token has it, or the object there is a different key. */
export function isLost(
  version: KeyVersion,
  keys: ProvenKeys & Pick<TokenKeys, 'isRefuted' | 'tokens'>,
): boolean {
  // Tokens are no longer searched for a destroyed version.
  if (isDestroyedOrDestroying(version.state)) return true;
  // A token never logged in to under its current name and label has an unknown serial, so it might hold the key.
  if (keys.tokens.some(({ knownSerial }) => knownSerial === undefined)) return false;
  return replicasOf(version, keys).every(
    ({ state, token }) =>
      state === 'gone' ||
      state === 'taken-off' ||
      (state === 'unusable' && token !== undefined && keys.isRefuted(token, version.id)),
  );
}

function whyAway({ name, state, unrecognisedSerial, knownSerial }: TokenAdapter): string {
  return unrecognisedSerial === undefined || unrecognisedSerial === knownSerial
    ? `token ${name} is ${state}`
    : `token ${name} is ${state}: an unrecognised token is in its place, with serial ${unrecognisedSerial}`;
}

type Tokens = Pick<TokenKeys, 'tokenOf' | 'tokens'>;

/** Returns the configured token that has this serial, or had it before its device was replaced. */
function tokenInPlaceOf(serial: string, keys: Tokens): TokenAdapter | undefined {
  return (
    keys.tokenOf(serial) ?? keys.tokens.find(({ devices }) => devices.some((one) => one.serial === serial))
  );
}

/** Returns the configured tokens that hold the version, or that replaced a device that held it. */
export function tokensOfVersion(version: KeyVersion, keys: Tokens): readonly TokenAdapter[] {
  return [
    ...new Set(everyObject(version).flatMap(({ tokenSerial }) => tokenInPlaceOf(tokenSerial, keys) ?? [])),
  ];
}

/** Returns the tokens known to lack the version: the device was replaced, or the object is missing or wrong. */
export function tokensMissingVersion(
  version: KeyVersion,
  keys: Tokens & Pick<TokenKeys, 'isRefuted'>,
): readonly TokenAdapter[] {
  return tokensOfVersion(version, keys).filter(
    (token) =>
      keys.isRefuted(token, version.id) ||
      !version.objects.some(({ tokenSerial }) => tokenSerial === token.knownSerial),
  );
}

/**
 * Names the tokens for the next version. Beside an HSM, a software token is kept only for a key that is on no HSM, and
 * only if that very device has the version. @throws Failure CONFLICT if a token is no longer configured, or none is left
 */
export function holdersOf(version: KeyVersion, keys: Tokens): readonly string[] {
  const gone = version.objects.find(({ tokenSerial }) => tokenInPlaceOf(tokenSerial, keys) === undefined);
  if (gone !== undefined) {
    throw new Blocked({
      id: 'key-change-token-missing',
      serial: gone.tokenSerial,
      fact: `${version.id} has a replica on a token with serial ${gone.tokenSerial}, which is not configured`,
      advice: ": remove that token's replicas, or name the tokens",
    });
  }
  const holders = tokensOfVersion(version, keys);
  let kept = holders.filter((token) => !mustBeNamed(token, keys.tokens));
  if (kept.length === 0)
    kept = holders.filter(({ knownSerial }) =>
      version.objects.some(({ tokenSerial }) => tokenSerial === knownSerial),
    );
  if (kept.length > 0 || holders.length === 0) return kept.map(({ name }) => name);
  throw new Failure(
    'CONFLICT',
    `a software token has replaced the device that held ${version.id}, and gets the key only if you name it: choose the tokens with ${lastmile`keys prepare ${version.name} --token TOKEN --reason '…'`}`,
    { because: 'token-state' },
  );
}
