/** Finds a token object for import, optionally restricts its attributes, and checks that no other key owns it. */

import { createPublicKey, type KeyObject } from 'node:crypto';
import { AdapterError, type ObjectAttributes, type TokenAdapter } from '../../hsm-adapters/adapter.ts';
import { CURVE_FACTS, CURVES, type KeyPurpose, ML_DSA_FACTS } from '../../hsm-adapters/algorithms.ts';
import { profileOf } from '../../hsm-adapters/profiles/token-profile.ts';
import { excessUsages, unneededUsages } from '../../hsm-adapters/usages.ts';
import type { EntryValue } from '../audit/entry/entry.ts';
import { commandName } from '../base/command-hint.ts';
import { sameBytes } from '../common/crypto/same-bytes.ts';
import { Failure } from '../common/errors/failure.ts';
import { kindOf, narrowingChanges } from './expected-attributes.ts';
import { everyObject, type KeyCatalog } from './key-catalog.ts';
import type { NewKeyRequest } from './new-key-request.ts';

export interface ExistingOptions {
  /** Permanently removes the usages that the key's purpose does not need. The object must be modifiable. */
  readonly narrow?: boolean | undefined;
  /** Accepts usages that the key's purpose does not need, and leaves the object unchanged. */
  readonly asIs?: boolean | undefined;
  /** Reports the object and any changes to it immediately, so that a failed import is audited with them too. */
  readonly onFound?: ((detail: { readonly [name: string]: EntryValue }) => void) | undefined;
}

/**
 * Returns the object's attributes, after narrowing it if requested. Narrowing is irreversible, so `beforeNarrowing` must
 * throw if the import would then be refused. @throws Failure, AdapterError
 */
export async function findExisting(
  token: TokenAdapter,
  request: NewKeyRequest,
  { ckaId, label }: { readonly ckaId?: string | undefined; readonly label?: string | undefined },
  given: Uint8Array | undefined,
  { narrow = false, onFound }: ExistingOptions,
  beforeNarrowing?: (found: ObjectAttributes) => void,
): Promise<ObjectAttributes> {
  const query = { ckaId, label, kind: kindOf(request) } as const;
  const read = (): Promise<ObjectAttributes> => readAttributes(token, query, given);
  let attributes = await read();
  if (narrow) {
    requireGivenKey(given, attributes);
    beforeNarrowing?.(attributes);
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
  requireGivenKey(given, attributes);
  return attributes;
}

/** Calls must not overlap, because they share one object reference. @throws AdapterError */
export async function readAttributes(
  token: TokenAdapter,
  query: Parameters<TokenAdapter['administration']['bind']>[1],
  given?: Uint8Array,
): Promise<ObjectAttributes> {
  const ref = 0xffff_ffff;
  const found = await token.administration.bind(ref, query, given);
  token.administration.release(ref);
  return found;
}

function requireGivenKey(given: Uint8Array | undefined, attributes: ObjectAttributes): void {
  if (given !== undefined && !sameBytes(given, attributes.publicKey)) {
    throw new Failure(
      'KEY_UNUSABLE',
      `the given public key does not match the object: ${PUBLIC_KEY_SOURCES[attributes.publicKeyFrom]} has a different one`,
      { because: 'object-unsuitable' },
    );
  }
}

/** Returns the attributes that the object would have after narrowing. Never calls the token. @throws Failure */
export function afterNarrowing(
  catalog: KeyCatalog,
  token: TokenAdapter,
  attributes: ObjectAttributes,
  purpose: KeyPurpose,
): ObjectAttributes {
  refuseOwned(catalog, token, attributes);
  const needed = purpose === 'encrypt' ? 'decrypt' : 'sign';
  if (!attributes.usages.includes(needed)) {
    throw new Failure(
      'KEY_UNUSABLE',
      `the object cannot ${needed}: narrowing would leave it with no usages`,
      { because: 'object-unsuitable' },
    );
  }
  const changes = narrowingChanges(attributes, purpose);
  const usages = attributes.usages.filter((usage) => !changes.includes(usage));
  return { ...attributes, usages, sensitive: true, extractable: false };
}

/** Returns what narrowing would change. @throws Failure if the token is likely to refuse that */
export function predictNarrowing(
  token: TokenAdapter,
  attributes: ObjectAttributes,
  purpose: KeyPurpose,
): readonly string[] {
  const changes = narrowingChanges(attributes, purpose);
  const profile = profileOf(token);
  if (profile?.crossedUsages === true) {
    throw new Failure('OPERATION_UNSUPPORTED', `${profile.name} does not keep separate usage flags`, {
      because: 'token-unsupported',
    });
  }
  // An omitted CKA_MODIFIABLE reads as false, whatever its value.
  if (attributes.modifiable || profile?.omits.includes('CKA_MODIFIABLE') === true) {
    return [...new Set([...unneededUsages(attributes, purpose), ...changes])];
  }
  if (changes.length > 0) {
    throw new Failure(
      'KEY_UNUSABLE',
      `it needs changes to ${changes.join(', ')}${narrowingHint('bound', attributes, purpose)}`,
      { because: 'object-unsuitable' },
    );
  }
  return unneededUsages(attributes, purpose).filter((usage) => attributes.publicUsages?.includes(usage));
}

/**
 * True for an RSA decryption key that also transports keys. Wrapped keys are ordinary RSA-OAEP ciphertexts, so the
 * broker would decrypt them for workloads. AES-GCM ciphertexts are bound to Lastmile's header, which prevents that.
 */
export function exposesWrappedKeys(attributes: ObjectAttributes, purpose: KeyPurpose): boolean {
  if (attributes.spec.type !== 'rsa' || purpose !== 'encrypt') return false;
  return excessUsages(attributes, purpose).some((usage) => usage === 'wrap' || usage === 'unwrap');
}

/** Throws if the object belongs to a key that was imported as is. Its flags may allow unwrapping, but its purpose does not. */
export function refuseAsUnwrappingKey(catalog: KeyCatalog, token: TokenAdapter, ckaId: string): void {
  const owner = catalog
    .withCkaId(ckaId.toLowerCase())
    .find(
      ({ extraUsages, objects }) =>
        extraUsages !== undefined &&
        objects.some((one) => one.tokenSerial === token.info!.serial && one.ckaId === ckaId.toLowerCase()),
    );
  if (owner !== undefined)
    throw new Failure(
      'REQUEST_INVALID',
      `the unwrapping key is ${owner.id}, whose only purpose is ${owner.purpose}: wrap the key under another one`,
    );
}

/** A second name for an object would bypass the first key's rules, or expose the reserved log key. */
export function refuseOwned(
  catalog: KeyCatalog,
  token: TokenAdapter,
  { ckaId, publicKey, spec }: ObjectAttributes,
): void {
  if (ckaId === '') {
    throw new Failure(
      'KEY_UNUSABLE',
      'the object has no CKA_ID: give it one, so that it can be found again',
      { because: 'object-unsuitable' },
    );
  }
  for (const version of [...catalog.withCkaId(ckaId), ...catalog.withPublicKey(publicKey)]) {
    const isOwner = everyObject(version).some(
      (object) =>
        (object.tokenSerial === token.info!.serial && object.ckaId === ckaId) ||
        (publicKey.length > 0 && Buffer.compare(object.publicKey, publicKey) === 0),
    );
    if (!isOwner) continue;
    // Some devices number each type of object separately, but the catalog identifies a key by its CKA_ID alone.
    throw new Failure(
      'REQUEST_INVALID',
      version.spec.type === spec.type
        ? `that object already belongs to ${version.id}`
        : `the object shares CKA_ID ${ckaId} with ${version.id}, a key of another type: give it an unused one, for example with \`pkcs11-tool --set-id\``,
    );
  }
}

/** Converts PEM to SubjectPublicKeyInfo DER. The self-test later checks that it matches the wrapped key. */
export function publicKeyOf(pem: string): Uint8Array {
  const key = parsePublicKey(pem);
  checkKeyType(key);
  return new Uint8Array(canonical(key).export({ type: 'spki', format: 'der' }));
}

/** `refuseOwned` compares bytes, and an EC key can also be written with a compressed point or explicit parameters. */
function canonical(key: KeyObject): KeyObject {
  if (key.asymmetricKeyType !== 'ec') return key;
  return createPublicKey({ key: key.export({ format: 'jwk' }), format: 'jwk' });
}

function parsePublicKey(pem: string): KeyObject {
  try {
    // `createPublicKey` also accepts private keys, which must never appear in a request.
    if (!/^-----BEGIN (?:RSA )?PUBLIC KEY-----/.test(pem.trimStart())) throw new Error('not a public key');
    return createPublicKey(pem);
  } catch (cause) {
    throw new Failure('REQUEST_INVALID', 'public_key_pem is not a PEM public key', { cause });
  }
}

/** OpenSSL's names of the key types and curves that some algorithm uses. */
const KEY_TYPES: readonly string[] = [
  'rsa',
  'ed25519',
  ...[...Object.values(CURVE_FACTS), ...Object.values(ML_DSA_FACTS)].map(({ opensslName }) => opensslName),
];

function checkKeyType(key: KeyObject): void {
  const type = key.asymmetricKeyDetails?.namedCurve ?? key.asymmetricKeyType ?? 'unknown';
  if (KEY_TYPES.includes(type)) return;
  if (type === 'rsa-pss') {
    throw new Failure(
      'REQUEST_INVALID',
      'the public key has the type RSA-PSS, and a token holds only plain RSA keys, also for PS256: convert the key as in docs/guides/import-keys.md#1-convert-the-key',
    );
  }
  throw new Failure(
    'REQUEST_INVALID',
    `the public key has the unsupported type ${type}: import an RSA, ${CURVES.join(', ')}, Ed25519 or ML-DSA key`,
  );
}

/** Returns undefined for a key that has no modulus. */
export function modulusBitsOf(spki: Uint8Array): number | undefined {
  const key = createPublicKey({ key: Buffer.from(spki), type: 'spki', format: 'der' });
  return key.asymmetricKeyDetails?.modulusLength;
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
    because: 'object-unsuitable',
    performed: error.performed,
    cause: error,
  });
}

export function narrowingHint(provenance: string, attributes: ObjectAttributes, purpose: KeyPurpose): string {
  const changes = narrowingChanges(attributes, purpose);
  if (provenance !== 'bound' || changes.length === 0) return '';
  const isAdoptable =
    changes.length === excessUsages(attributes, purpose).length && !exposesWrappedKeys(attributes, purpose);
  const asIs = isAdoptable ? `; ${commandName('keys import --as-is')} imports it unchanged` : '';
  return attributes.modifiable
    ? `; ${commandName('keys import --narrow')} removes that permanently${asIs}`
    : `${asIs}; the object cannot be modified: ${CANNOT_NARROW_HINT}`;
}
