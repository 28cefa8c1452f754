/** Applies an issuer's `require`, `spiffe_id` and `record` to the claims of a JWT that it has signed. */

import { partialList } from '../../../policy/names/partial-list.ts';
import { Failure } from '../../common/errors/failure.ts';
import { invalid } from '../jwt/compact-jwt.ts';
import type { JsonObject, JsonValue } from '../jwt/strict-json.ts';
import { fillTemplate } from './id-template.ts';
import { type Issuer, PRESETS } from './issuer.ts';

/**
 * @param items by list claim, the only items to record
 * @throws Failure EVIDENCE_UNTRUSTED if `require` is not met; EVIDENCE_INVALID if a needed claim is missing
 */
export function mapClaims(claims: JsonObject, issuer: Issuer, items: Issuer['recordItems'] = {}) {
  const { nested, subject } = PRESETS[issuer.type];
  const derived = subject?.pattern.exec(scalarText(claims['sub']) ?? '')?.groups;
  if (subject !== undefined && derived === undefined)
    throw new Failure(
      'EVIDENCE_UNTRUSTED',
      `the issuer ${issuer.name} needs ${subject.description} as \`sub\``,
    );
  const claim = (name: string) => derived?.[name] ?? claimAt(claims, nested?.get(name) ?? name);
  const needed = (name: string): string => {
    const text = scalarText(claim(name));
    if (text === undefined || text === '')
      throw invalid(`the JWT needs the claim \`${name}\`, as text or a whole number`);
    return text;
  };
  for (const [name, allowed] of Object.entries(issuer.require)) {
    if ((claim(name) ?? null) === null) throw missingClaim(claims, name, issuer);
    // For a list claim such as `groups`, one matching item is enough.
    if (![claim(name)].flat().some((value) => allowed.includes(scalarText(value) ?? '')))
      throw new Failure(
        'EVIDENCE_UNTRUSTED',
        `the claim \`${name}\` does not have a value required for the issuer ${issuer.name}`,
      );
  }
  // `kubectl create token` issues JWTs without a pod, and those do not attest to any running workload.
  if (issuer.type === 'kubernetes') needed('pod_uid');
  const recorded = issuer.record.flatMap((name) => {
    const value = claim(name) ?? null;
    if (value === null) return [];
    const wanted = Object.hasOwn(items, name) ? items[name] : undefined;
    const text = wanted && Array.isArray(value) ? partialList(value, wanted) : claimText(value);
    return [[name, text] as const];
  });
  return { spiffeId: fillTemplate(issuer.spiffeId, needed), claims: Object.fromEntries(recorded) };
}

/** Above 200 groups, Entra replaces the claim with a reference (OpenID Connect Core 1.0, section 5.6.2) or a flag. */
function missingClaim(claims: JsonObject, name: string, issuer: Issuer): Failure {
  const isReferenced = claimAt(claims, `/_claim_names/${name}`) !== undefined;
  const isFlagged = name === 'groups' && claims['hasgroups'] !== undefined;
  const why =
    isReferenced || isFlagged
      ? 'the provider left it out as too long (group overage). Have it send only the groups assigned to the application, or app roles'
      : `the issuer ${issuer.name} requires it. Have the provider add it to the token; some omit an empty list`;
  return new Failure('EVIDENCE_UNTRUSTED', `the claim \`${name}\` is missing from the JWT: ${why}`);
}

export function claimText(value: JsonValue): string {
  return scalarText(value) ?? JSON.stringify(value);
}

/** A name that begins with `/` is a JSON Pointer (RFC 6901) through objects and, optionally, lists. */
export function claimAt(claims: JsonObject, name: string, throughLists = false): JsonValue | undefined {
  const steps = name.startsWith('/')
    ? name
        .split('/')
        .slice(1)
        .map((step) => step.replaceAll('~1', '/').replaceAll('~0', '~'))
    : [name];
  let value: JsonValue | undefined = claims;
  for (const step of steps) {
    if (typeof value !== 'object' || value === null) return undefined;
    if (Array.isArray(value) && !throughLists) return undefined;
    if (!Object.hasOwn(value, step)) return undefined;
    value = (value as JsonObject)[step];
  }
  return value;
}

/** Rejects numbers beyond 2^53, because rounding could map two IDs to the same value. */
function scalarText(value: unknown): string | undefined {
  return typeof value === 'string' || typeof value === 'boolean' || Number.isSafeInteger(value)
    ? String(value)
    : undefined;
}
