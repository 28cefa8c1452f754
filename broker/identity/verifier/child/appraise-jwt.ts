/** Appraises a JWT-SVID or OIDC JWT. Until the signature is verified, claims only select keys and attribute a refusal. */

import { compactVerify, errors, type JWK } from 'jose';
import { parseSpiffeId, type SpiffeId, SpiffeIdError } from '../../../../policy/names/spiffe-id.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { type CompactJwt, checkHeader, invalid, readJwt } from '../../jwt/compact-jwt.ts';
import { checkActors, checkHolder, checkTimes } from '../../jwt/registered-claims.ts';
import type { JsonObject } from '../../jwt/strict-json.ts';
import type { Issuer } from '../../oidc/issuer.ts';
import { mapClaims } from '../../oidc/mapped-claims.ts';
import {
  type Authority,
  fitsRecord,
  type Holder,
  MAX_JWT_SVID_LIFETIME_MS,
  MAX_RECORDED_BYTES,
  type VerifiedJwt,
  type VerifierRequest,
  type VerifierResponse,
} from '../protocol.ts';

/** Limits an unauthenticated peer's work: a JWT without `kid` is tried against every key matching its `alg`. */
const MAX_KEYS_TRIED = 8;

/** Returns validation failures as responses. Rejects only on an internal error. */
export async function appraiseJwt(
  query: VerifierRequest,
  authorities: readonly Authority[],
): Promise<VerifierResponse> {
  try {
    return await appraise(query, authorities);
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    return { reason: error.reason, message: error.message };
  }
}

async function appraise(
  query: VerifierRequest,
  authorities: readonly Authority[],
): Promise<VerifierResponse> {
  const { kind, role, now } = query;
  const jwt = readJwt(query.content, kind);
  const { claims } = jwt;
  const { sub, iss, act } = claims;
  if (typeof sub !== 'string' || sub === '') throw invalid('the JWT has no `sub`');
  const trustDomain = kind === 'jwt-svid' ? workloadId(sub, '`sub`').trustDomain : undefined;
  const authority = authorities.find(({ name, issuer }) =>
    issuer === undefined
      ? name === trustDomain && role === 'workload'
      : kind === 'oidc' && issuer.issuer === iss && issuer.vouchesFor === `${role}s`,
  );
  if (authority === undefined)
    throw untrusted(
      `${kind === 'oidc' ? 'JWTs with this `iss`' : 'JWT-SVIDs of this trust domain'} are not accepted for ${role}s`,
    );
  const { name, issuer, audience } = authority;
  checkHeader(jwt, kind, issuer?.extraHeaders);
  const keys = authority.keys.filter(
    ({ kid, algorithms }) => kid === (jwt.kid ?? kid) && algorithms.includes(jwt.alg),
  );
  if (keys.length > MAX_KEYS_TRIED) throw invalid(`the JWT needs a \`kid\`: ${name} has many keys`);
  const signer = await signerOf(jwt, keys);
  // This applies even if the `kid` is known, because some issuers replace a key without changing its `kid`.
  if (signer === undefined) {
    return { unknownKeyOf: name, claimedId: claimedId(sub, claims, query, authority) };
  }
  const times = checkTimes(claims, now, issuer?.maxLifetimeMs ?? MAX_JWT_SVID_LIFETIME_MS);
  const holder = checkHolder(claims, audience, query, issuer?.extraAudiences);
  // The holder of such a JWT is the actor, who could otherwise impersonate `sub`.
  if (role === 'workload' && act !== undefined)
    throw new Failure('EVIDENCE_WRONG_HOLDER', "a JWT with `act` is a subject's token, not the caller's own");
  const priorActors = role === 'subject' ? checkActors(claims, query.actor) : [];
  const verified = { signer, sub, ...times, ...holder, priorActors };
  if (issuer === undefined) return { ...verified, spiffeId: sub, claims: {} };
  return withClaims(verified, claims, issuer);
}

/** Returns the caller's ID if only the signature keeps the JWT from being accepted. */
function claimedId(
  sub: string,
  claims: JsonObject,
  query: VerifierRequest,
  { issuer, audience }: Authority,
): string | undefined {
  if (query.role !== 'workload') return undefined;
  try {
    checkTimes(claims, query.now, issuer?.maxLifetimeMs ?? MAX_JWT_SVID_LIFETIME_MS);
    checkHolder(claims, audience, query, issuer?.extraAudiences);
    return workloadId(issuer === undefined ? sub : mapClaims(claims, issuer).spiffeId, 'the ID').id;
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    return undefined;
  }
}

function withClaims(
  verified: Omit<VerifiedJwt, 'spiffeId' | 'claims'>,
  claims: JsonObject,
  issuer: Issuer,
): VerifierResponse {
  try {
    // A list stays whole if it fits, so that every condition can read it.
    let result = { ...verified, ...mapClaims(claims, issuer) };
    if (!fitsRecord(result)) result = { ...verified, ...mapClaims(claims, issuer, issuer.recordItems) };
    if (!fitsRecord(result)) {
      throw invalid(
        `the claims to be recorded have more than ${MAX_RECORDED_BYTES} bytes: name only the list items that matter in \`record_items\` of the issuer ${issuer.name}, or send fewer`,
      );
    }
    workloadId(result.spiffeId, 'the ID mapped from the claims');
    return result;
  } catch (error) {
    // Anyone can get tokens from a preset's public issuer, and could fill the log with their names.
    if (!(error instanceof Failure) || issuer.type !== 'oidc') throw error;
    return { reason: error.reason, message: error.message, holder: holderOf(verified.sub, claims, issuer) };
  }
}

function holderOf(sub: string, claims: JsonObject, { name, record }: Issuer): Holder {
  const printable = (text: string): string => text.slice(0, 256).replace(/\p{C}/gu, '?');
  const user = ['email', 'preferred_username', 'name']
    .filter((claim) => record.includes(claim))
    .map((claim) => claims[claim])
    .find((value): value is string => typeof value === 'string' && value !== '');
  return { issuer: name, sub: printable(sub), user: user && printable(user) };
}

async function signerOf({ text, alg }: CompactJwt, keys: Authority['keys']): Promise<string | undefined> {
  for (const { jwk, signer } of keys) {
    try {
      await compactVerify(text, jwk as JWK, { algorithms: [alg] });
      return signer;
    } catch (error) {
      if (!(error instanceof errors.JWSSignatureVerificationFailed)) throw error;
    }
  }
  return undefined;
}

function workloadId(text: string, what: string): SpiffeId {
  try {
    const id = parseSpiffeId(text);
    if (id.segments.length === 0) throw new SpiffeIdError('it has no path');
    return id;
  } catch (error) {
    if (!(error instanceof SpiffeIdError)) throw error;
    throw invalid(`${what} is not the SPIFFE ID of a workload: ${error.message}`, error);
  }
}

function untrusted(message: string): Failure {
  return new Failure('EVIDENCE_UNTRUSTED', message);
}
