/** Builds JWTs for typed signing. */

import type { Facts, JwtNotBefore } from '../../../policy/decision.ts';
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
/** 366 days. A longer-lived JWT is effectively a password. */
const MAX_JWT_LIFETIME_SECONDS = 366 * 24 * 60 * 60;
const MAX_DEPTH = 16;
/** Only the broker sets these, so that a caller cannot choose the validity period. Each value names the source. */
const BROKER_CLAIMS = {
  iat: 'the broker sets it to the signing time',
  exp: 'the broker sets it from lifetime_seconds',
  nbf: 'request it with not_before, and the broker sets it to the signing time',
  jti: 'the broker sets it to a random value',
} as const;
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
}

/**
 * Returns a request for a JWT (RFC 7519), valid from `now` (Unix milliseconds). Conditions see `request.jwt`, with
 * every claim as it will be signed, except that `aud` is always a list. It also has `iat`, `exp` and, if requested,
 * `nbf` (equal to `iat`) in Unix seconds, `lifetime` in seconds, and `header.typ`. @throws Failure REQUEST_INVALID
 */
export function jwtRequest(
  input: JwtInput,
  now: number,
  defaultNotBefore: JwtNotBefore = 'none',
): TypedRequest {
  const claims = parseClaims(input.claims);
  const { lifetimeSeconds } = input;
  if (lifetimeSeconds < 1 || lifetimeSeconds > MAX_JWT_LIFETIME_SECONDS) {
    throw invalid('lifetime_seconds must be 1 to 31622400 (366 days)');
  }
  const typ = input.type === '' ? 'JWT' : input.type;
  if (!TYPE.test(typ)) throw invalid('type is not a media type without `application/`, such as `at+jwt`');
  const { notBefore: asked = '' } = input;
  const notBefore = asked === '' ? defaultNotBefore : asked;
  if (notBefore !== 'now' && notBefore !== 'none') throw invalid('not_before must be now or none');
  const iat = Math.floor(now / 1000);
  const exp = iat + lifetimeSeconds;
  const hasNotBefore = notBefore === 'now';
  const times = { iat, exp, ...(hasNotBefore ? { nbf: iat } : {}) };
  const facts: Facts = frozen({
    ...factsOf(claims),
    aud: audienceOf(claims.aud),
    ...factsOf(times),
    lifetime: BigInt(lifetimeSeconds),
    header: { typ },
  });
  // Approvers see the claims exactly as signed: numbers stay numbers, and a single audience is not turned into a list.
  const forApprovers = {
    claims,
    lifetime: lifetimeSeconds,
    header: { typ },
    ...(hasNotBefore ? { notBefore } : {}),
  };
  const build = async (key: SigningKey): Promise<BuiltContent> => {
    const jti = Buffer.from(await key.random(16)).toString('base64url');
    // Keep the older name if the caller used it: its verifiers may not know the newer one (RFC 9864, section 2.2).
    const alg = input.algorithm === 'EdDSA' ? 'EdDSA' : key.algorithm;
    const signed = `${encode({ alg, typ, kid: key.kid })}.${encode({ ...claims, ...times, jti })}`;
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
    bytes: input.claims.length,
    facts,
    expiresAt: exp * 1000,
    forApprovers,
    rebuildAt: (at) => jwtRequest(input, at, defaultNotBefore),
    build,
  };
}

function parseClaims(bytes: Uint8Array): JsonObject {
  if (bytes.length === 0) throw invalid('claims are missing');
  if (bytes.length > MAX_CLAIMS_BYTES) throw invalid('claims are over 16 KiB');
  const claims = parseStrictJson(bytes, { what: 'claims', maxDepth: MAX_DEPTH, integers: true });
  if (!isJsonObject(claims)) throw invalid('claims are not a JSON object');
  for (const [name, origin] of Object.entries(BROKER_CLAIMS)) {
    if (Object.hasOwn(claims, name)) throw invalid(`claims must not have \`${name}\`: ${origin}`);
  }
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
