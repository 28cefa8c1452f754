/** Binds the copy of a key version that a vendor's restore or cloning has put on a token. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { Failure } from '../../common/errors/failure.ts';
import { type KeyCatalog, type KeyVersion, originalObjects, type TokenObject } from '../key-catalog.ts';
import { isGivenUp } from '../key-state.ts';
import { isLoggedIn, type TokenKeys } from '../token-keys.ts';

/** An object on the token with `serial` that is proven to be the same key as `original`. */
interface Copy {
  readonly version: KeyVersion;
  readonly original: TokenObject;
  readonly serial: string;
}

/**
 * Looks under the version's CKA_ID, and holds what is there to the same checks and the same proof as after a login. Changes nothing.
 *
 * @throws Failure KEY_UNUSABLE when it is not there (`metadata.found` is `nothing`) or does not pass; CONFLICT when the version is
 *   destroyed; TOKEN_UNREACHABLE when that could not be found out
 */
export async function findCopy(keys: TokenKeys, token: TokenAdapter, version: KeyVersion): Promise<Copy> {
  const { name, state, knownSerial: serial, advice = 'try again when it serves' } = token;
  if (isGivenUp(version.state)) throw new Failure('CONFLICT', `${version.id} is ${version.state}, for good`);
  if (!isLoggedIn(token) || serial === undefined)
    throw new Failure('TOKEN_UNREACHABLE', `token ${name} is ${state}: ${advice}`);
  if (keys.tokenOf(serial) !== token)
    throw new Failure('CONFLICT', `token ${name} has the serial of another token`);
  const isHere = ({ tokenSerial }: TokenObject): boolean => tokenSerial === serial;
  if (version.takenOff.some(isHere))
    throw new Failure('KEY_UNUSABLE', `serial ${serial} was taken off ${version.id} for good`);
  // A key that could not be replicated is another on each token, and the copy may be of any of them.
  const originals = version.objects.some(isHere) ? version.objects.filter(isHere) : originalObjects(version);
  const findings = new Set<string>();
  for (const original of originals) {
    const examined = await keys.examine(token, version, original);
    if (examined.finding === undefined) return { version, original, serial };
    if (examined.isTrouble) throw new Failure('TOKEN_UNREACHABLE', `token ${name}: ${examined.finding}`);
    if (examined.isMissing)
      throw new Failure(
        'KEY_UNUSABLE',
        `token ${name} has no object with the CKA_ID of ${version.id}, ${original.ckaId}`,
        {
          metadata: { found: 'nothing' },
        },
      );
    findings.add(examined.finding);
  }
  throw new Failure(
    'KEY_UNUSABLE',
    `the object of ${version.id} on token ${name} is not bound: ${[...findings].join('; ')}`,
  );
}

/**
 * Puts the copy into the catalog, durably, and into use. May be repeated.
 *
 * @throws Failure CONFLICT when the version is being destroyed by now, or the object is another key's
 */
export async function bindCopy(
  { catalog, keys }: { readonly catalog: KeyCatalog; readonly keys: TokenKeys },
  { version, original, serial }: Copy,
): Promise<KeyVersion> {
  if (original.tokenSerial !== serial) await catalog.addReplica(version, original, serial);
  const now = catalog.find(version.name, version.version)!;
  const object = now.objects.find(({ tokenSerial }) => tokenSerial === serial);
  if (object === undefined || isGivenUp(now.state))
    throw new Failure(
      'CONFLICT',
      `${now.id} is being destroyed, or its object on that token belongs to another key`,
    );
  // Where the token has gone away since, its next login proves it.
  await keys.proveNow(now, object);
  return now;
}
