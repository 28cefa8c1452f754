/** The public halves of a key: one, or several where it could not be replicated and is another key on each of its tokens. */

import { everyObject, type KeyCatalog, type KeyVersion, type TokenObject } from './key-catalog.ts';

export interface SeveralKeys {
  /** `name#version`. */
  readonly id: string;
  /** SubjectPublicKeyInfo, DER. */
  readonly publicKeys: readonly Uint8Array[];
}

/** A key that could not be replicated is another on each token, all of them published. */
export function distinctPublicKeys(version: KeyVersion): readonly Uint8Array[] {
  return distinct(everyObject(version));
}

/** The keys that are another on each of their tokens. */
export function severalKeysIn(catalog: Pick<KeyCatalog, 'all'>): readonly SeveralKeys[] {
  return catalog.all().flatMap((version) => {
    const publicKeys = distinctPublicKeys(version);
    return publicKeys.length < 2 ? [] : [{ id: version.id, publicKeys }];
  });
}

/** Their public keys, each once; nothing of secret keys. */
export function distinct(objects: readonly Pick<TokenObject, 'publicKey'>[]): readonly Uint8Array[] {
  const found = new Map<string, Uint8Array>();
  for (const { publicKey } of objects) {
    if (publicKey.length > 0) found.set(Buffer.from(publicKey).toString('latin1'), publicKey);
  }
  return [...found.values()];
}

/** Whether a token has the private half of this public key (SubjectPublicKeyInfo, DER), in any version of any key. */
export function isOnToken(catalog: Pick<KeyCatalog, 'all'>, publicKey: Uint8Array): boolean {
  const wanted = Buffer.from(publicKey);
  return catalog
    .all()
    .some((version) => everyObject(version).some((object) => wanted.equals(object.publicKey)));
}
