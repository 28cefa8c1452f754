/** Parses a trust bundle from PEM certificates or a JWK Set (SPIFFE_Trust_Domain_and_Bundle.md, section 4). */

import { createPublicKey } from 'node:crypto';
import { withJsonMistake } from '../../base/pasted.ts';
import { isRecord } from '../../base/unknown.ts';
import { IdentityError } from '../identity.ts';
import { describeSkipped, readKey, withoutEmptyMembers } from '../jwt/jwks.ts';
import { type TrustBundle, trustBundleFromPem, trustBundleOf } from '../x509/trust-bundle.ts';

/** A public JWK for verifying JWT-SVIDs. Contains only `kty`, `kid`, `use: jwt-svid` and the key parameters. */
export type JwtAuthority = Readonly<Record<string, string>> & { readonly kid: string };

export interface SpiffeBundle extends TrustBundle {
  readonly jwtAuthorities: readonly JwtAuthority[];
  readonly sequence?: bigint | undefined;
  /** `spiffe_refresh_hint`, in milliseconds. */
  readonly refreshHintMs?: number | undefined;
  /** One line for each key that is not used, with the reason. */
  readonly skippedKeys?: readonly string[];
}

type Members = Readonly<Record<string, unknown>>;

const KEY_TYPES: readonly unknown[] = ['EC', 'RSA', 'OKP'];
const MAX_JWT_AUTHORITIES = 64;
const MAX_SKIPPED_LISTED = 16;
/** Fits an 8192-bit RSA key with a long `kid`. */
const MAX_JWK_LENGTH = 2048;
/** Federated bundles are parsed on the event loop, which a megabyte of tiny values would block for nearly 1 s. */
const MAX_VALUES = 4096;

export function emptyBundle(trustDomain: string): SpiffeBundle {
  return { trustDomain, roots: [], jwtAuthorities: [] };
}

/** All bundles share one frame, so none may fill it. `trust_bundle` has a higher limit. @throws IdentityError */
export function checkSize(bundle: SpiffeBundle, isOwnFile = false): SpiffeBundle {
  const kib = isOwnFile ? 192 : 56;
  if (bundle.roots.join('').length + JSON.stringify(bundle.jwtAuthorities).length <= kib * 1024)
    return bundle;
  throw bundleError(`has more than ${kib} KiB of authorities`);
}

/**
 * Parses PEM or a JWK Set. Rejects a key with several certificates (X509-SVID.md, section 6.1), whose author would
 * wrongly assume that all are trusted. @throws IdentityError
 */
export function readBundleFile(trustDomain: string, text: string): SpiffeBundle {
  if (!text.trimStart().startsWith('{'))
    return { ...trustBundleFromPem(trustDomain, text), jwtAuthorities: [] };
  const bundle = readSpiffeBundle(trustDomain, text);
  const keys = (parse(text)['keys'] ?? []) as Members[];
  if (keys.some(({ use, x5c }) => use === 'x509-svid' && Array.isArray(x5c) && x5c.length > 1))
    throw bundleError('has several certificates in one `x5c`: give each a JWK of its own');
  return bundle;
}

/**
 * Skips keys with an unknown `kty` or `use`; a bundle with none left is valid and trusts nothing. `defaultUse` is for
 * the Workload API's JWT bundles, which are plain JWK Sets. @throws IdentityError
 */
export function readSpiffeBundle(trustDomain: string, text: string, defaultUse?: 'jwt-svid'): SpiffeBundle {
  const document = parse(text);
  // Go writes an empty list as null.
  const written = document['keys'] === null ? [] : document['keys'];
  if (!Array.isArray(written) || !written.every(isRecord)) throw bundleError('has no list of JWKs in `keys`');
  const keys = written.map((key): Members => ({ use: defaultUse, ...withoutEmptyMembers(key) }));
  const usedFor = (wanted: string) =>
    keys.filter(({ kty, use }) => use === wanted && KEY_TYPES.includes(kty));
  const forJwt = usedFor('jwt-svid');
  if (forJwt.length > MAX_JWT_AUTHORITIES) throw bundleError(`has more than ${MAX_JWT_AUTHORITIES} JWT keys`);
  const jwtAuthorities = forJwt.map(jwtAuthority);
  if (new Set(jwtAuthorities.map(({ kid }) => kid)).size < forJwt.length)
    throw bundleError('has two JWT keys with the same `kid`');
  const hint = integer(document, 'spiffe_refresh_hint');
  return {
    ...trustBundleOf(trustDomain, usedFor('x509-svid').flatMap(firstCertificate)),
    jwtAuthorities,
    sequence: integer(document, 'spiffe_sequence'),
    refreshHintMs: hint === undefined ? undefined : Number(hint) * 1000,
    skippedKeys: skippedKeys(keys),
  };
}

function skippedKeys(keys: readonly Members[]): readonly string[] {
  const lines = keys.flatMap((key, index) => {
    const why = skipReason(key);
    return why === undefined ? [] : describeSkipped(key, index, why);
  });
  const more = lines.splice(MAX_SKIPPED_LISTED).length;
  return more === 0 ? lines : [...lines, `${more} more keys are skipped`];
}

function skipReason(key: Members): string | undefined {
  const { kty, use, x5c } = key;
  if (use !== 'x509-svid' && use !== 'jwt-svid') return '`use` is not x509-svid or jwt-svid';
  if (!KEY_TYPES.includes(kty)) return '`kty` is not RSA, EC or OKP';
  if (use === 'x509-svid') return x5c === undefined ? 'it lacks `x5c`' : undefined;
  const usable = readKey(jwtAuthority(key));
  return typeof usable === 'string' ? usable : undefined;
}

/** Parses integers as `bigint`, because sequence numbers have 64 bits. */
function parse(text: string): Members {
  if (text.split(/[,[{]/, MAX_VALUES + 1).length > MAX_VALUES)
    throw bundleError(`has more than ${MAX_VALUES} JSON values`);
  let document: unknown;
  try {
    document = JSON.parse(text, (_name, value: unknown, { source = '' }: { source?: string } = {}) =>
      /^\d{1,20}$/.test(source) ? BigInt(source) : value,
    );
  } catch (cause) {
    throw bundleError(withJsonMistake('is not JSON', text), cause);
  }
  if (!isRecord(document)) throw bundleError('is not a JSON object');
  return document;
}

function integer(document: Members, name: string): bigint | undefined {
  const value = document[name] ?? undefined;
  if (value === undefined || typeof value === 'bigint') return value;
  throw bundleError(`has a \`${name}\` that is not a whole number`);
}

/** X509-SVID.md, section 6.2: a key without `x5c` is ignored, and so is every certificate but the first. */
function firstCertificate({ x5c = [] }: Members): Buffer[] {
  if (!Array.isArray(x5c) || !x5c.slice(0, 1).every((value) => typeof value === 'string'))
    throw bundleError('has an `x5c` that is not a list of certificates');
  return x5c.slice(0, 1).map((value: string) => Buffer.from(value, 'base64'));
}

function jwtAuthority(jwk: Members): JwtAuthority {
  const { kid } = jwk;
  if (typeof kid !== 'string') throw bundleError('has a JWT key without `kid`');
  if ('d' in jwk) throw bundleError('has a private key');
  let authority: JwtAuthority;
  try {
    const parameters = createPublicKey({ key: jwk, format: 'jwk' }).export({ format: 'jwk' });
    authority = { ...(parameters as Record<string, string>), kid, use: 'jwt-svid' };
  } catch (cause) {
    throw bundleError('has a JWT key that cannot be read', cause);
  }
  if (JSON.stringify(authority).length > MAX_JWK_LENGTH) throw bundleError('has a JWT key that is too large');
  return authority;
}

function bundleError(what: string, cause?: unknown): IdentityError {
  return new IdentityError('SVID_UNTRUSTED', `trust bundle ${what}`, { cause });
}
