/** Destroys a version of a key on one token: what is proven to be that key, and nothing else. */

import { AdapterError, type PermittedAlgorithms, type TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { Failure } from '../../common/errors/failure.ts';
import { kindOf } from '../expected-attributes.ts';
import type { EncryptionCounter } from '../gcm-uses.ts';
import type { KeyVersion, TokenObject } from '../key-catalog.ts';
import { isPassing, prove } from '../key-proof.ts';

export interface Held {
  readonly version: KeyVersion;
  readonly object: TokenObject;
}

interface Circumstances {
  /** Whose challenge the proof is. */
  readonly origin: string;
  readonly encryptions: EncryptionCounter;
  /** Other keys that are on the token: where none is found either, the token has lost sight of its objects. */
  readonly others: readonly Held[];
  /** Called around the deed alone: not where there is nothing to destroy, or nothing that may be. */
  readonly recorded: (destroy: () => Promise<void>) => Promise<void>;
}

/** Bound by nobody else: one destruction at a time. */
const REF = 0xffff_fffd;

/**
 * CKA_ID and label are anybody's to give: the object under them is used once, and what was used is destroyed by its handle.
 *
 * Resolves when the key is not there, which has been looked at since.
 *
 * @returns whether it was there
 * @throws Failure CONFLICT when another object has its place, or nothing at all is seen on the token; AdapterError
 */
export async function destroyObject(
  token: TokenAdapter,
  held: Held,
  { origin, encryptions, others, recorded }: Circumstances,
): Promise<boolean> {
  const { version, object } = held;
  const wasThere = await withObject(token, held, async (permitted) => {
    const binding = { token, object: REF, permitted };
    const finding = await prove(binding, version, object, { origin, encryptions }).catch((error: unknown) => {
      // Some modules refuse what another key has encrypted, and some open it to something else.
      if (isPassing(error) || !(error instanceof AdapterError)) throw error;
      return error.message;
    });
    if (finding !== undefined)
      throw new Failure(
        'CONFLICT',
        `another object has its place on token ${token.name}, and is left there: ${finding}`,
      );
    await recorded(() => token.administration.destroyBound(REF, object.publicKey));
  });
  if (wasThere && (await withObject(token, held)))
    throw new Failure('CONFLICT', `token ${token.name} has it still`);
  for (const other of others) if (await withObject(token, other)) return wasThere;
  if (others.length === 0) return wasThere;
  throw new Failure(
    'CONFLICT',
    `token ${token.name} finds none of its keys: whether this one is gone is not known`,
  );
}

/** False: there is none. */
async function withObject(
  { administration }: TokenAdapter,
  { version, object: { ckaId, publicKey } }: Held,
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
