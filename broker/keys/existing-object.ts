/** Finds a token object for import, optionally restricts its attributes, and checks that no other key owns it. */

import { createPublicKey } from 'node:crypto';
import { AdapterError, type ObjectAttributes, type TokenAdapter } from '../../hsm-adapters/adapter.ts';
import type { KeyPurpose } from '../../hsm-adapters/algorithms.ts';
import type { EntryValue } from '../audit/entry/entry.ts';
import { commandName } from '../common/command-hint.ts';
import { sameBytes } from '../common/crypto/same-bytes.ts';
import { Failure } from '../common/errors/failure.ts';
import { canBeNarrowed, kindOf } from './expected-attributes.ts';
import { everyObject, type KeyCatalog } from './key-catalog.ts';
import type { NewKeyRequest } from './new-key-request.ts';

export interface ExistingOptions {
  /** Permanently removes the usages that the key's purpose does not need. The object must be modifiable. */
  readonly narrow?: boolean | undefined;
  /** Reports the object and any changes to it immediately, so that a failed import is audited with them too. */
  readonly onFound?: ((detail: { readonly [name: string]: EntryValue }) => void) | undefined;
}

/** Returns the object's attributes, after narrowing it if requested. @throws Failure, AdapterError */
export async function findExisting(
  catalog: KeyCatalog,
  token: TokenAdapter,
  request: NewKeyRequest,
  { ckaId, label }: { readonly ckaId?: string | undefined; readonly label?: string | undefined },
  given: Uint8Array | undefined,
  { narrow = false, onFound }: ExistingOptions,
): Promise<ObjectAttributes> {
  const query = { ckaId, label, kind: kindOf(request) } as const;
  const read = async (): Promise<ObjectAttributes> => {
    const ref = 0xffff_ffff;
    const found = await token.administration.bind(ref, query, given);
    token.administration.release(ref);
    return found;
  };
  let attributes = await read();
  if (narrow) {
    // Narrowing is irreversible, so first reject an object that another key owns or that has a different purpose.
    refuseOwned(catalog, token, attributes);
    const needed = request.purpose === 'encrypt' ? 'decrypt' : 'sign';
    if (!attributes.usages.includes(needed))
      throw new Failure(
        'KEY_UNUSABLE',
        `the object cannot ${needed}: narrowing would leave it with no usages`,
      );
    const changed = await token.administration.narrow(query, request.purpose).catch(rethrowWithHint);
    onFound?.({ narrowed: [...changed] });
    attributes = await read();
  }
  onFound?.({
    object: {
      token: token.info?.serial ?? '',
      ckaId: attributes.ckaId,
      label: attributes.label.slice(0, 128),
      type: attributes.spec.type,
      publicKeyFrom: attributes.publicKeyFrom,
    },
  });
  if (given !== undefined && !sameBytes(given, attributes.publicKey))
    throw new Failure(
      'KEY_UNUSABLE',
      `the given public key does not match the object: ${PUBLIC_KEY_SOURCES[attributes.publicKeyFrom]} has a different one`,
    );
  return attributes;
}

/** A second name for an object would bypass the first key's rules, or expose the reserved log key. */
export function refuseOwned(
  catalog: KeyCatalog,
  token: TokenAdapter,
  { ckaId, publicKey }: ObjectAttributes,
): void {
  if (ckaId === '')
    throw new Failure('KEY_UNUSABLE', 'the object has no CKA_ID: give it one, so that it can be found again');
  for (const version of catalog.all()) {
    const isOwner = everyObject(version).some(
      (object) =>
        (object.tokenSerial === token.info!.serial && object.ckaId === ckaId) ||
        (publicKey.length > 0 && Buffer.compare(object.publicKey, publicKey) === 0),
    );
    if (isOwner) throw new Failure('REQUEST_INVALID', `that object already belongs to ${version.id}`);
  }
}

/** Converts PEM to SubjectPublicKeyInfo DER. The self-test later checks that it matches the wrapped key. */
export function publicKeyOf(pem: string): Uint8Array {
  try {
    // `createPublicKey` also accepts private keys, which must never appear in a request.
    if (!/^-----BEGIN (?:RSA )?PUBLIC KEY-----/.test(pem.trimStart())) throw new Error('not a public key');
    return new Uint8Array(createPublicKey(pem).export({ type: 'spki', format: 'der' }));
  } catch (cause) {
    throw new Failure('REQUEST_INVALID', 'public_key_pem is not a PEM public key', { cause });
  }
}

const PUBLIC_KEY_SOURCES: Readonly<Record<ObjectAttributes['publicKeyFrom'], string>> = {
  itself: 'the private key object',
  object: 'the public key object beside it',
  certificate: 'the certificate beside it',
  given: 'the request',
  none: 'the object',
};

const CANNOT_NARROW_HINT = `use the vendor's tools to make a copy with fewer flags, or create a new key with ${commandName('keys create')}`;

function rethrowWithHint(error: unknown): never {
  if (!(error instanceof AdapterError) || error.reason !== 'KEY_UNUSABLE') throw error;
  throw new Failure('KEY_UNUSABLE', `${error.message}: ${CANNOT_NARROW_HINT}`, {
    performed: error.performed,
    cause: error,
  });
}

export function narrowingHint(provenance: string, attributes: ObjectAttributes, purpose: KeyPurpose): string {
  if (provenance !== 'bound' || !canBeNarrowed(attributes, purpose)) return '';
  return attributes.modifiable
    ? '; `--narrow` removes that permanently'
    : `; the object cannot be modified: ${CANNOT_NARROW_HINT}`;
}
