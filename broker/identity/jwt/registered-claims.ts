/** Validates a JWT's lifetime, audience, holder and actors: RFC 7519 (4.1), RFC 7800, RFC 8693 (4.1, 4.4). */

import { Failure } from '../../common/errors/failure.ts';
import { invalid, quoted } from './compact-jwt.ts';
import { timeUnitProblem } from './numeric-date.ts';
import { isJsonObject, type JsonObject, type JsonValue } from './strict-json.ts';

/** How far the issuer's clock may run ahead. `exp` gets no leeway, because a token's binding ends at `exp`. */
const MAX_SKEW_MS = 30_000;
const MAX_ACTORS = 4;

/** Times are in milliseconds; `issuedAt` is 0 without `iat`. @throws Failure EVIDENCE_INVALID, EVIDENCE_EXPIRED */
export function checkTimes(claims: JsonObject, now: number, maxLifetimeMs: number) {
  const [expiresAt, notBefore = 0, issuedAt] = ['exp', 'nbf', 'iat'].map((name) => {
    const seconds = claims[name];
    if (seconds === undefined) return undefined;
    if (typeof seconds !== 'number' || seconds < 0)
      throw invalid(`\`${name}\` must be seconds since the epoch`);
    const problem = timeUnitProblem(name, seconds);
    if (problem !== undefined) throw invalid(problem);
    return Math.floor(seconds * 1000);
  });
  if (expiresAt === undefined) throw invalid('the JWT has no `exp`');
  if (now >= expiresAt) throw new Failure('EVIDENCE_EXPIRED', 'the JWT has expired');
  const start = Math.max(notBefore, issuedAt ?? 0);
  if (start > now + MAX_SKEW_MS)
    throw new Failure(
      'EVIDENCE_EXPIRED',
      `\`nbf\` or \`iat\` is ${Math.ceil((start - now) / 1000)} s ahead of the broker's clock; at most 30 s are allowed`,
    );
  if (expiresAt - (issuedAt ?? now) > maxLifetimeMs)
    throw invalid(`\`exp\` is too far: the JWT may be valid for ${maxLifetimeMs / 1000} s at most`);
  return { expiresAt, issuedAt: issuedAt ?? 0 };
}

/**
 * Checks the audience and key binding. Only one audience is allowed, because any other recipient could replay the JWT
 * here. An issuer binds a JWT to a key with `AUDIENCE#JKT` or `cnf`.
 * @param extraAudiences the issuer's `extra_audiences`, allowed in addition to `audience` but never instead of it
 * @throws Failure EVIDENCE_WRONG_AUDIENCE, EVIDENCE_WRONG_HOLDER, EVIDENCE_INVALID
 */
export function checkHolder(
  { aud, cnf }: JsonObject,
  audience: string,
  { jkt, certificateSha256 }: { readonly jkt: string; readonly certificateSha256: string },
  extraAudiences: readonly unknown[] = [],
): { readonly isBearer: boolean } {
  const audiences: readonly unknown[] = Array.isArray(aud) ? aud : [aud];
  const only = audiences.find((one) => typeof one === 'string' && one.split('#', 1)[0] === audience);
  if (only === undefined) throw wrongAudience(`\`aud\` must name ${audience}, but is ${quoted(aud ?? null)}`);
  const other = audiences.find((one) => one !== only && !extraAudiences.includes(one));
  if (other !== undefined)
    throw wrongAudience(
      `\`aud\` also names ${quoted(other)}, and may have only ${audience} and an OIDC issuer's \`extra_audiences\``,
    );
  if (only !== audience && only !== `${audience}#${jkt}`)
    throw wrongHolder('`aud` names another key after `#`');
  if (cnf === undefined) return { isBearer: only === audience };
  const held = new Map([
    ['jkt', jkt],
    ['x5t#S256', Buffer.from(certificateSha256, 'hex').toString('base64url')],
  ]);
  const named = isJsonObject(cnf) ? Object.entries(cnf) : [];
  if (named.length === 0 || named.some(([name]) => !held.has(name)))
    throw invalid('`cnf` may name a key by `jkt` or `x5t#S256` only');
  if (named.some(([name, value]) => held.get(name) !== value))
    throw wrongHolder('`cnf` names another key or certificate');
  return { isBearer: false };
}

/**
 * Checks that `may_act` and the outermost `act` of a subject's token have the caller's SPIFFE ID as their `sub`.
 * @returns the prior actors, latest first
 * @throws Failure EVIDENCE_WRONG_HOLDER, EVIDENCE_INVALID
 */
export function checkActors(claims: JsonObject, actor: string | undefined): readonly string[] {
  const party = (value: JsonValue) => {
    if (!isJsonObject(value) || typeof value['sub'] !== 'string' || value['sub'] === '')
      throw invalid('`act` and `may_act` must be objects with a `sub`');
    return { sub: value['sub'], act: value['act'] };
  };
  const actors: string[] = [];
  for (let { act } = claims; act !== undefined; act = party(act).act) actors.push(party(act).sub);
  if (actors.length > MAX_ACTORS) throw invalid(`\`act\` is nested deeper than ${MAX_ACTORS}`);
  for (const name of ['may_act', 'act']) {
    if (claims[name] !== undefined && party(claims[name]).sub !== actor)
      throw wrongHolder(`\`${name}\` of the subject's token does not name the caller's SPIFFE ID`);
  }
  return actors.slice(1);
}

function wrongAudience(message: string): Failure {
  return new Failure('EVIDENCE_WRONG_AUDIENCE', message);
}

function wrongHolder(message: string): Failure {
  return new Failure('EVIDENCE_WRONG_HOLDER', message);
}
