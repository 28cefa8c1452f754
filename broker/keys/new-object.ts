/** Chooses the CKA_ID and label of a new key version. */

import { AdapterError, type NewObject, type TokenAdapter } from '../../hsm-adapters/adapter.ts';
import { isShortId, newIdentifiers } from '../../hsm-adapters/profiles/identifiers.ts';
import { profileOf, roleRestriction } from '../../hsm-adapters/profiles/token-profile.ts';
import { Failure } from '../common/errors/failure.ts';
import type { KeyCatalog } from './key-catalog.ts';
import type { NewKeyRequest } from './new-key-request.ts';

const MAX_DRAWS = 4096;
const MAX_COLLISIONS = 8;

/**
 * Runs `create` with a CKA_ID that no version has had, because audit entries and reconciliation name objects by it. Draws
 * again if a foreign object has that CKA_ID, so `create` must clean up before it rejects.
 */
export async function withNewObject<T>(
  { name, number, spec, purpose }: NewKeyRequest & { readonly number: number },
  tokens: readonly TokenAdapter[],
  catalog: KeyCatalog,
  create: (object: NewObject) => Promise<T>,
): Promise<T> {
  requireCreatingRole(tokens);
  const profiles = tokens.flatMap((token) => profileOf(token) ?? []);
  for (let draws = 0, collisions = 0; draws < MAX_DRAWS; draws++) {
    const { ckaId, label } = newIdentifiers(`${name}#${number}`, profiles);
    if (isShortId(ckaId) && catalog.withCkaId(ckaId).length > 0) continue;
    try {
      return await create({ ckaId, label, spec, purpose });
    } catch (error) {
      if (!isShortId(ckaId) || !mayBeCollision(error) || ++collisions === MAX_COLLISIONS) throw error;
    }
  }
  throw new Failure(
    'OPERATION_UNSUPPORTED',
    "no unused CKA_ID is left: raise `id_bytes` in the token's overrides",
    { because: 'setting-conflict' },
  );
}

/** @throws Failure OPERATION_UNSUPPORTED if this broker's login on one of the tokens cannot create keys */
export function requireCreatingRole(tokens: readonly TokenAdapter[]): void {
  const [restriction] = tokens.flatMap((token) => roleRestriction(token) ?? []);
  if (restriction !== undefined) {
    throw new Failure('OPERATION_UNSUPPORTED', restriction, { because: 'token-unsupported' });
  }
}

/** A YubiHSM 2 also refuses the ID of an object that no search finds, such as one in another domain. */
function mayBeCollision(error: unknown): boolean {
  const cause = error instanceof Failure ? error.cause : error;
  return cause instanceof AdapterError && (cause.ckr === 'CKR_ATTRIBUTE_VALUE_INVALID' || cause.isIdTaken);
}

/** Returns the label that must match before an unfinished object is destroyed, unless its CKA_ID is proof enough. */
export function ownershipLabel({ ckaId, label }: Pick<NewObject, 'ckaId' | 'label'>): string | undefined {
  return isShortId(ckaId) ? label : undefined;
}
