/** Binds a copy of a key version that a vendor's restore or cloning tool put on a token. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { Failure } from '../../common/errors/failure.ts';
import { type KeyCatalog, type KeyVersion, originalObjects, type TokenObject } from '../key-catalog.ts';
import { isDestroyedOrDestroying } from '../key-state.ts';
import { isLoggedIn, type TokenKeys } from '../token-keys.ts';

/** An object on the token with `serial` that is verified to be the same key as `original`. */
interface Copy {
  readonly version: KeyVersion;
  readonly original: TokenObject;
  readonly serial: string;
}

/**
 * Runs the checks of a login and changes nothing. @throws Failure KEY_UNUSABLE if the object fails or is missing
 * (`metadata.found` is `nothing`); CONFLICT if the version is destroyed; TOKEN_UNREACHABLE
 */
export async function findCopy(keys: TokenKeys, token: TokenAdapter, version: KeyVersion): Promise<Copy> {
  const { name, state, knownSerial: serial, advice = 'try again when it serves' } = token;
  if (isDestroyedOrDestroying(version.state)) {
    throw new Failure('CONFLICT', `${version.id} is ${version.state}, permanently`, { because: 'key-state' });
  }
  if (!isLoggedIn(token) || serial === undefined)
    throw new Failure('TOKEN_UNREACHABLE', `token ${name} is ${state}: ${advice}`);
  if (keys.tokenOf(serial) !== token) {
    throw new Failure('CONFLICT', `token ${name} has the serial of another token`, {
      because: 'token-state',
    });
  }
  const isHere = ({ tokenSerial }: TokenObject): boolean => tokenSerial === serial;
  if (version.takenOff.some(isHere))
    throw new Failure(
      'KEY_UNUSABLE',
      `serial ${serial} was permanently removed from the replicas of ${version.id}`,
    );
  // A version that cannot be replicated has a different key on each token, and the copy may match any of them.
  const originals = version.objects.some(isHere) ? version.objects.filter(isHere) : originalObjects(version);
  const findings = new Set<string>();
  for (const original of originals) {
    const examined = await keys.examine(token, version, original);
    if (examined.finding === undefined) return { version, original, serial };
    if (examined.isTransient) throw new Failure('TOKEN_UNREACHABLE', `token ${name}: ${examined.finding}`);
    if (examined.isMissing) {
      throw new Failure(
        'KEY_UNUSABLE',
        `token ${name} has no object with the CKA_ID of ${version.id}, ${original.ckaId}`,
        {
          because: 'object-unsuitable',
          metadata: { found: 'nothing' },
        },
      );
    }
    findings.add(examined.finding);
  }
  throw new Failure(
    'KEY_UNUSABLE',
    `the object of ${version.id} on token ${name} is not bound: ${[...findings].join('; ')}`,
    { because: 'object-unsuitable' },
  );
}

/** Durable and idempotent. @throws Failure CONFLICT if the version is being destroyed or another key owns the object */
export async function bindCopy(
  { catalog, keys }: { readonly catalog: KeyCatalog; readonly keys: TokenKeys },
  { version, original, serial }: Copy,
): Promise<KeyVersion> {
  if (original.tokenSerial !== serial) await catalog.addReplica(version, original, serial);
  const now = catalog.find(version.name, version.version)!;
  const object = now.objects.find(({ tokenSerial }) => tokenSerial === serial);
  if (object === undefined || isDestroyedOrDestroying(now.state)) {
    throw new Failure(
      'CONFLICT',
      `${now.id} is being destroyed, or its object on that token belongs to another key`,
      { because: 'key-state' },
    );
  }
  // If the token has gone offline since, its next login runs the self-test.
  await keys.selfTestNow(now, object);
  return now;
}
