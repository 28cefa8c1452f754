/** Destroys a key version's object on one token, after a self-test confirms that it is the right key. */

import { AdapterError, type PermittedAlgorithms, type TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { Failure } from '../../common/errors/failure.ts';
import { kindOf } from '../expected-attributes.ts';
import type { EncryptionCounter } from '../gcm-limits.ts';
import type { KeyVersion, TokenObject } from '../key-catalog.ts';
import { isTransientTokenError, selfTestKey } from '../key-self-test.ts';

export interface VersionObject {
  readonly version: KeyVersion;
  readonly object: TokenObject;
}

interface DestroyOptions {
  readonly origin: string;
  readonly encryptions: EncryptionCounter;
  /** Other keys expected on the token. If they are all missing too, the token's object list is unreliable. */
  readonly others: readonly VersionObject[];
  /** Audits the destroy call. Not called if the object is absent or fails its self-test. */
  readonly recorded: (destroy: () => Promise<void>) => Promise<void>;
}

/** An object reference reserved for destruction, which runs one at a time. */
const REF = 0xffff_fffd;

/**
 * Self-tests and destroys the object through one handle, because any token user can assign a CKA_ID or label, then
 * confirms that it is gone. Returns true if it existed.
 * @throws Failure CONFLICT if a different object has its CKA_ID or the token shows none of its keys; AdapterError
 */
export async function destroyObject(
  token: TokenAdapter,
  held: VersionObject,
  { origin, encryptions, others, recorded }: DestroyOptions,
): Promise<boolean> {
  const { version, object } = held;
  const wasThere = await withObject(token, held, async (permitted) => {
    const binding = { token, object: REF, permitted };
    const finding = await selfTestKey(binding, version, object, { origin, encryptions }).catch(
      (error: unknown) => {
        // Given another key's ciphertext, some modules return an error and others return the wrong plaintext.
        if (isTransientTokenError(error) || !(error instanceof AdapterError)) throw error;
        return error.message;
      },
    );
    if (finding !== undefined) {
      throw new Failure(
        'CONFLICT',
        `a different object has its CKA_ID on token ${token.name} and was not destroyed: ${finding}`,
        { because: 'object-unsuitable' },
      );
    }
    await recorded(() => token.administration.destroyBound(REF, object.publicKey));
  });
  if (wasThere && (await withObject(token, held))) {
    throw new Failure('CONFLICT', `the object is still on token ${token.name}`, { because: 'token-state' });
  }
  for (const other of others) if (await withObject(token, other)) return wasThere;
  if (others.length === 0) return wasThere;
  throw new Failure(
    'CONFLICT',
    `token ${token.name} finds none of its keys: cannot confirm that this one is destroyed`,
    { because: 'token-state' },
  );
}

/** Binds the object and runs `use`. Returns false if the object does not exist. */
async function withObject(
  { administration }: TokenAdapter,
  { version, object: { ckaId, publicKey } }: VersionObject,
  use: (permitted: PermittedAlgorithms | undefined) => Promise<void> = async () => undefined,
): Promise<boolean> {
  try {
    const query = { ckaId, kind: kindOf(version) };
    const { permitted } = await administration.bind(
      REF,
      query,
      publicKey.length === 0 ? undefined : publicKey,
    );
    try {
      await use(permitted);
      return true;
    } finally {
      administration.release(REF);
    }
  } catch (error) {
    if (error instanceof AdapterError && error.reason === 'KEY_MISSING_ON_TOKEN') return false;
    throw error;
  }
}
