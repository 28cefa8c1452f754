/** What has become of each replica of a key: absence has to be told from health, and one kind of absence from another. */

import { isServing, type TokenAdapter } from '../../hsm-adapters/adapter.ts';
import { Failure } from '../common/errors/failure.ts';
import { everyObject, type KeyVersion } from './key-catalog.ts';
import { isGivenUp } from './key-state.ts';
import type { TokenKeys } from './token-keys.ts';

type ReplicaState =
  /** proven on a token that serves */
  | 'live'
  /** its token serves, and it is not proven there */
  | 'unusable'
  /** its token does not serve now */
  | 'away'
  /** no configured token has the serial */
  | 'gone'
  /** an operator has said that it is gone for good */
  | 'taken-off';

export interface Replica {
  readonly serial: string;
  /** SubjectPublicKeyInfo, DER; empty for secret keys. */
  readonly publicKey: Uint8Array;
  /** Undefined: no configured token is known by that serial. */
  readonly token: TokenAdapter | undefined;
  readonly state: ReplicaState;
  /** In words; empty for one that is live. */
  readonly why: string;
}

/** In a cluster: the other brokers, which make keys too, and may have tokens that this one lacks. See `SharedKeys`. */
export interface OtherBrokers {
  catchUp(): Promise<void>;
  adopt(version: KeyVersion): Promise<KeyVersion>;
  requireLost(name: string): Promise<void>;
  requireGone(serial: string): Promise<void>;
}

type ProvenKeys = Pick<TokenKeys, 'tokenOf' | 'bindings' | 'report'>;

/** The replicas of a version in the order of the catalog, those that were taken off last. */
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
      const why = isGivenUp(version.state)
        ? `the version is ${version.state}`
        : (keys.report(token).unusable.get(version.id) ?? 'it is not proven there yet');
      return { ...object, state: 'unusable', why };
    }),
    ...version.takenOff.map(
      ({ tokenSerial: serial, publicKey }): Replica => ({
        serial,
        publicKey,
        token: undefined,
        state: 'taken-off',
        why: 'an operator has said that the token is gone for good',
      }),
    ),
  ];
}

/** Whether no waiting brings it back: no configured token has it, or what has its place there is not the key. */
export function isLost(
  version: KeyVersion,
  keys: ProvenKeys & Pick<TokenKeys, 'isRefuted' | 'tokens'>,
): boolean {
  // Its successor is there: no token is looked at for it any more.
  if (isGivenUp(version.state)) return true;
  // One that was never logged into, under its name and label of now, may be any token.
  if (keys.tokens.some(({ knownSerial }) => knownSerial === undefined)) return false;
  return replicasOf(version, keys).every(
    ({ state, token }) =>
      state === 'gone' ||
      state === 'taken-off' ||
      (state === 'unusable' && token !== undefined && keys.isRefuted(token, version.id)),
  );
}

function whyAway({ name, state, stranger, knownSerial }: TokenAdapter): string {
  return stranger === undefined || stranger === knownSerial
    ? `token ${name} is ${state}`
    : `token ${name} is ${state}: another token stands there, with serial ${stranger}`;
}

type Tokens = Pick<TokenKeys, 'tokenOf' | 'tokens'>;

/** The configured token that has this serial, or that had it before another device took its place. */
function tokenInPlaceOf(serial: string, keys: Tokens): TokenAdapter | undefined {
  return (
    keys.tokenOf(serial) ?? keys.tokens.find(({ devices }) => devices.some((one) => one.serial === serial))
  );
}

/** The configured tokens that hold the version, or stand in the place of a device that did. */
export function placesOf(version: KeyVersion, keys: Tokens): readonly TokenAdapter[] {
  return [
    ...new Set(everyObject(version).flatMap(({ tokenSerial }) => tokenInPlaceOf(tokenSerial, keys) ?? [])),
  ];
}

/** Those of `placesOf` that are known not to have it: another device is there, or the object is missing or not the key. */
export function lostOn(
  version: KeyVersion,
  keys: Tokens & Pick<TokenKeys, 'isRefuted'>,
): readonly TokenAdapter[] {
  return placesOf(version, keys).filter(
    (token) =>
      keys.isRefuted(token, version.id) ||
      !version.objects.some(({ tokenSerial }) => tokenSerial === token.knownSerial),
  );
}

/** The names of the tokens on which the next version is made. @throws Failure CONFLICT when one of them is not configured any more */
export function holdersOf(version: KeyVersion, keys: Tokens): readonly string[] {
  const gone = version.objects.find(({ tokenSerial }) => tokenInPlaceOf(tokenSerial, keys) === undefined);
  if (gone === undefined) return placesOf(version, keys).map(({ name }) => name);
  throw new Failure(
    'CONFLICT',
    `${version.id} has a replica on a token with serial ${gone.tokenSerial}, which is not configured: take that off its keys, or name the tokens`,
  );
}
