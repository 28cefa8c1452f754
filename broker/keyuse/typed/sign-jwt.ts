/** Builds JWTs for typed signing. */

import { createHash, createPublicKey, type KeyObject, X509Certificate } from 'node:crypto';
import type { Facts, JwtNotBefore } from '../../../policy/decision.ts';
import { jwkOfPublicKey } from '../../base/jwk.ts';
import { timeUnitProblem } from '../../identity/jwt/numeric-date.ts';
import {
  isJsonObject,
  type JsonObject,
  type JsonValue,
  parseStrictJson,
} from '../../identity/jwt/strict-json.ts';
import type { BuiltContent, SigningKey, TypedRequest } from '../typed-request.ts';
import { factsOf, frozen } from './facts.ts';
import { invalid } from './invalid.ts';

const MAX_CLAIMS_BYTES = 16 * 1024;
const MAX_CERTIFICATE_BYTES = 16 * 1024;
/** 366 days. A longer-lived JWT is effectively a password. */
const MAX_JWT_LIFETIME_SECONDS = 366 * 24 * 60 * 60;
const MAX_DEPTH = 16;
/** How far `iat` and `nbf` in a finished payload may be from the broker's clock. Issuers often backdate by a minute. */
const MAX_AHEAD_SECONDS = 60;
const MAX_BEHIND_SECONDS = 300;
const TO_CHOOSE = 'to choose it, send a finished `payload` under a rule with `jwt.finishedPayload`';
/** The broker adds these to `claims`, so that a caller cannot choose the validity period. Each value names the source. */
const BROKER_CLAIMS = {
  iat: `the broker sets it to the signing time; ${TO_CHOOSE}`,
  exp: `the broker sets it from lifetime_seconds; ${TO_CHOOSE}`,
  nbf: 'request it with not_before, and the broker sets it to the signing time',
  jti: `the broker sets it to a random value; ${TO_CHOOSE}`,
} as const;
const TIME_NAMES = ['iat', 'nbf', 'exp'] as const;
/** 1973. A smaller `iat`, `nbf` or `exp` is a duration. */
const MIN_UNIX_SECONDS = 1e8;
/** Fields that conditions read alongside the claims. A claim with one of these names could shadow them. */
const FACT_NAMES = ['header', 'lifetime'] as const;
/** A media type without `application/` (RFC 7515, section 4.1.9). */
const TYPE = /^[A-Za-z0-9][A-Za-z0-9!#$&^_.+-]{0,63}$/;

export interface JwtInput {
  readonly key: string;
  readonly version: number;
  readonly algorithm: string;
  readonly claims: Uint8Array;
  readonly lifetimeSeconds: number;
  /** The `typ` header. Empty means `JWT`. */
  readonly type: string;
  /** `now` adds `nbf` and `none` omits it. If empty or absent, the policy decides. */
  readonly notBefore?: string | undefined;
  /** If not empty, a finished payload that replaces `claims`, `lifetimeSeconds` and `notBefore`. */
  readonly payload?: Uint8Array | undefined;
  readonly spkiKid?: boolean | undefined;
  /** If not empty, a DER certificate of the signing key, whose thumbprints go into the header. */
  readonly certificate?: Uint8Array | undefined;
  readonly embedJwk?: boolean | undefined;
}

/** A JWT's payload, which the broker either completes or takes as it is. */
interface Payload {
  /** The claims other than `times`. */
  readonly claims: JsonObject;
  readonly times: { readonly iat?: number; readonly nbf?: number; readonly exp: number };
  readonly lifetime: number;
  /** Set if the broker adds `nbf`. */
  readonly notBefore?: 'now' | undefined;
  encoded(key: SigningKey): Promise<string>;
}

/**
 * Returns a request for a JWT (RFC 7519), valid from `now` (Unix milliseconds). Conditions see `request.jwt`, with
 * every claim as it will be signed, except that `aud` is always a list. It also has `iat`, `exp` and `nbf` in Unix
 * seconds, if the JWT has them, `lifetime` in seconds, and `header.typ`. @throws Failure REQUEST_INVALID
 */
export function jwtRequest(
  input: JwtInput,
  now: number,
  defaultNotBefore: JwtNotBefore = 'none',
): TypedRequest {
  const finished = input.payload?.length ? input.payload : undefined;
  const seconds = Math.floor(now / 1000);
  const { claims, times, lifetime, notBefore, encoded } = finished
    ? finishedPayload(finished, input, seconds)
    : completedPayload(input, seconds, defaultNotBefore);
  const typ = input.type === '' ? 'JWT' : input.type;
  if (!TYPE.test(typ)) throw invalid('type is not a media type without `application/`, such as `at+jwt`');
  const facts: Facts = frozen({
    ...factsOf(claims),
    aud: audienceOf(claims.aud),
    ...factsOf(times),
    lifetime: BigInt(lifetime),
    header: { typ },
  });
  const certificate = input.certificate?.length ? parseCertificate(input.certificate) : undefined;
  const header = { typ, ...certificate?.thumbprints, ...(input.embedJwk && { jwk: 'the signing key' }) };
  // Approvers see the claims exactly as signed: numbers stay numbers, and a single audience is not turned into a list.
  const forApprovers = { claims, lifetime, header, ...(notBefore && { notBefore }) };
  const build = async (key: SigningKey): Promise<BuiltContent> => {
    // Keep the older name if the caller used it: its verifiers may not know the newer one (RFC 9864, section 2.2).
    const alg = input.algorithm === 'EdDSA' ? 'EdDSA' : key.algorithm;
    if (certificate?.publicKey.equals(publicKeyOf(key)) === false)
      throw invalid('the certificate is for another key: pin the key version that it certifies');
    const jwk = input.embedJwk && { jwk: jwkOfPublicKey(publicKeyOf(key)) as JsonObject };
    if (input.spkiKid && key.publicKey.length === 0) throw invalid('spki_kid needs an asymmetric key');
    const kid = input.spkiKid ? createHash('sha256').update(key.publicKey).digest('base64url') : key.kid;
    const signed = `${encode({ alg, typ, kid, ...certificate?.thumbprints, ...jwk })}.${await encoded(key)}`;
    return {
      content: { kind: 'message', bytes: Buffer.from(signed, 'ascii') },
      finish: (signature) =>
        Buffer.from(`${signed}.${Buffer.from(signature).toString('base64url')}`, 'ascii'),
    };
  };
  const { key, version, algorithm } = input;
  return {
    operation: 'sign-jwt',
    key,
    version,
    algorithm,
    type: 'jwt',
    content: finished && 'payload',
    bytes: (finished ?? input.claims).length,
    facts,
    expiresAt: times.exp * 1000,
    forApprovers,
    rebuildAt: (at) => jwtRequest(input, at, defaultNotBefore),
    build,
  };
}

function publicKeyOf({ publicKey }: SigningKey): KeyObject {
  if (publicKey.length === 0) throw invalid('certificate and embed_jwk need an asymmetric key');
  return createPublicKey({ key: Buffer.from(publicKey), format: 'der', type: 'spki' });
}

/** The broker computes the thumbprints itself, so that a header can name no key but the one that signs. */
function parseCertificate(der: Uint8Array): { publicKey: KeyObject; thumbprints: JsonObject } {
  if (der.length > MAX_CERTIFICATE_BYTES) throw invalid('certificate is over 16 KiB');
  try {
    const { raw, publicKey } = new X509Certificate(der);
    const hash = (name: string): string => createHash(name).update(raw).digest('base64url');
    return { publicKey, thumbprints: { x5t: hash('sha1'), 'x5t#S256': hash('sha256') } };
  } catch (error) {
    throw invalid('certificate is not an X.509 certificate', error);
  }
}

function completedPayload(input: JwtInput, iat: number, defaultNotBefore: JwtNotBefore): Payload {
  const claims = parseClaims(input.claims);
  for (const [name, origin] of Object.entries(BROKER_CLAIMS)) {
    if (Object.hasOwn(claims, name)) throw invalid(`claims must not have \`${name}\`: ${origin}`);
  }
  const { lifetimeSeconds: lifetime } = input;
  if (lifetime < 1 || lifetime > MAX_JWT_LIFETIME_SECONDS) {
    throw invalid('lifetime_seconds must be 1 to 31622400 (366 days)');
  }
  const notBefore = input.notBefore || defaultNotBefore;
  if (notBefore !== 'now' && notBefore !== 'none') throw invalid('not_before must be now or none');
  const times = { iat, exp: iat + lifetime, ...(notBefore === 'now' ? { nbf: iat } : {}) };
  const encoded = async (key: SigningKey): Promise<string> =>
    encode({ ...claims, ...times, jti: Buffer.from(await key.random(16)).toString('base64url') });
  return { claims, times, lifetime, notBefore: notBefore === 'now' ? notBefore : undefined, encoded };
}

/** @param now Unix seconds */
function finishedPayload(bytes: Uint8Array, input: JwtInput, now: number): Payload {
  if (input.claims.length > 0 || input.lifetimeSeconds !== 0 || input.notBefore)
    throw invalid('a payload has its own claims and times: omit claims, lifetime_seconds and not_before');
  const { iat, nbf, exp: givenExp, ...claims } = parseClaims(bytes);
  const given = { iat: unixSeconds('iat', iat), nbf: unixSeconds('nbf', nbf) };
  const exp = unixSeconds('exp', givenExp);
  if (exp === undefined) throw invalid('the payload must have `exp`, in Unix seconds');
  if (exp <= now) throw invalid(`the payload expired ${now - exp} s ago by the broker's clock`);
  if (claims.jti !== undefined && typeof claims.jti !== 'string')
    throw invalid('claim `jti` is not a string');
  const starts: { iat?: number; nbf?: number } = {};
  for (const name of ['iat', 'nbf'] as const) {
    const time = given[name];
    if (time === undefined) continue;
    if (time > now + MAX_AHEAD_SECONDS || time < now - MAX_BEHIND_SECONDS) {
      const [side, limit] = time > now ? ['ahead of', MAX_AHEAD_SECONDS] : ['behind', MAX_BEHIND_SECONDS];
      throw invalid(
        `claim \`${name}\` is ${Math.abs(time - now)} s ${side} the broker's clock, and the limit is ${limit} s: check both clocks and send a new payload`,
      );
    }
    if (time >= exp) throw invalid(`claim \`exp\` must be later than \`${name}\``);
    starts[name] = time;
  }
  const lifetime = exp - (starts.iat ?? starts.nbf ?? now);
  if (lifetime > MAX_JWT_LIFETIME_SECONDS) throw invalid("the payload's lifetime is over 366 days");
  const encoded = async (): Promise<string> => Buffer.from(bytes).toString('base64url');
  return { claims, times: { ...starts, exp }, lifetime, encoded };
}

function unixSeconds(name: string, time: JsonValue | undefined): number | undefined {
  if (time === undefined) return undefined;
  if (typeof time !== 'number') {
    throw invalid(`claim \`${name}\` is not a time: write Unix seconds as a number, without quotes`);
  }
  const problem = timeUnitProblem(name, time);
  if (problem !== undefined) throw invalid(`claim ${problem}`);
  if (time < MIN_UNIX_SECONDS) {
    throw invalid(`claim \`${name}\` must be a time in Unix seconds, not a duration`);
  }
  if (!Number.isInteger(time)) {
    throw invalid(`claim \`${name}\` has a fraction: round it down to whole Unix seconds`);
  }
  return time;
}

function parseClaims(bytes: Uint8Array): JsonObject {
  if (bytes.length === 0) throw invalid('claims are missing');
  if (bytes.length > MAX_CLAIMS_BYTES) throw invalid('claims are over 16 KiB');
  const claims = parseStrictJson(bytes, {
    what: 'claims',
    maxDepth: MAX_DEPTH,
    integers: true,
    exempt: TIME_NAMES,
  });
  if (!isJsonObject(claims)) throw invalid('claims are not a JSON object');
  for (const name of FACT_NAMES) {
    if (Object.hasOwn(claims, name)) {
      throw invalid(`no claim can be called \`${name}\`: the name is reserved for policy conditions`);
    }
  }
  for (const name of ['iss', 'sub'] as const) {
    if (claims[name] !== undefined && typeof claims[name] !== 'string') {
      throw invalid(`claim \`${name}\` is not a string`);
    }
  }
  return claims;
}

/** Normalises `aud`, which is a string or a list of strings (RFC 7519, section 4.1.3). */
function audienceOf(aud: JsonValue | undefined): readonly string[] {
  if (aud === undefined) return [];
  const list: readonly JsonValue[] = Array.isArray(aud) ? aud : [aud as string];
  if (!list.every((one) => typeof one === 'string')) {
    throw invalid('claim `aud` is neither a string nor a list of strings');
  }
  if (list.length === 0) throw invalid('claim `aud` is an empty list');
  return [...list];
}

function encode(part: JsonObject): string {
  return Buffer.from(JSON.stringify(part), 'utf8').toString('base64url');
}
