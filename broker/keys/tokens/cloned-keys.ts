/** Searches a token for the versions that it never held, which a vendor's tool may have cloned to it. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { mustBeNamed } from '../../../hsm-adapters/profiles/token-profile.ts';
import { lastmile } from '../../base/command-hint.ts';
import { hasObject } from '../examine-object.ts';
import { kindOf } from '../expected-attributes.ts';
import { type KeyCatalog, type KeyVersion, originalObjects } from '../key-catalog.ts';
import { isDestroyedOrDestroying } from '../key-state.ts';
import { tokensOfVersion } from '../replicas.ts';
import type { TokenKeys } from '../token-keys.ts';

interface Sources {
  readonly catalog: KeyCatalog;
  readonly keys: TokenKeys;
}

/** See admin.proto. */
interface PossibleCopy {
  readonly key: string;
  readonly version: number;
  readonly obstacle: string;
}

/**
 * Looks up versions by CKA_ID, and uses no key: only `findCopy` proves a match. Stops at `stopAt`, a `performance.now()`.
 * A cursor is a position in the catalog, which only grows, so no version is skipped. @throws AdapterError
 */
export async function possibleCopies(
  sources: Sources,
  token: TokenAdapter,
  cursor: number,
  stopAt: number,
): Promise<{ readonly copies: readonly PossibleCopy[]; readonly cursor: number }> {
  const copies: PossibleCopy[] = [];
  for (const [done, version] of sources.catalog.all().slice(cursor).entries()) {
    if (done > 0 && performance.now() >= stopAt) return { copies, cursor: cursor + done };
    if (!(await hasUnownedObject(sources, token, version))) continue;
    const obstacle = bindingObstacle(version, token, sources.keys);
    copies.push({ key: version.name, version: version.version, obstacle });
  }
  return { copies, cursor: 0 };
}

async function hasUnownedObject(
  { catalog, keys }: Sources,
  token: TokenAdapter,
  version: KeyVersion,
): Promise<boolean> {
  for (const ckaId of new Set(originalObjects(version).map((object) => object.ckaId))) {
    // The owner can be another key, because imported keys on different tokens can share a CKA_ID.
    if (catalog.withCkaId(ckaId).some((owner) => tokensOfVersion(owner, keys).includes(token))) continue;
    if (await hasObject(token, { ckaId, kind: kindOf(version) })) return true;
  }
  return false;
}

function bindingObstacle({ name, version, state }: KeyVersion, token: TokenAdapter, keys: TokenKeys): string {
  if (isDestroyedOrDestroying(state)) return `it is ${state}, so delete the copy with the vendor's tools`;
  if (!keys.regions.admits(name, token)) {
    return "the token is outside the key's residency, so delete the copy with the vendor's tools";
  }
  if (mustBeNamed(token, keys.tokens)) {
    return `a software token beside an HSM needs ${lastmile`keys bind ${name}@${version} --token ${token.name} --reason '…'`}`;
  }
  return '';
}
