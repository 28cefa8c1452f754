/** Converts typed-signing facts to the form that approvers see, and back for comparison with an audit entry. */

import { isRecord } from '../../base/unknown.ts';

/** Timestamps are left out of the approved content, so that a retry a minute later matches the same approval. */
const TIMESTAMP_FACTS: Readonly<Record<string, readonly string[]>> = {
  x509: ['notBefore', 'notAfter'],
  jwt: ['iat', 'exp', 'nbf'],
};
/** Matches the first lines of a policy change, the only typed content that is not JSON. */
const POLICY_CHANGE = /^in force: (.*)\nproposed: (.*)\n/;

/** Returns the typed-signing facts without absolute timestamps. The lifetime is kept. */
export function factsWithoutTimestamps(type: string, facts: object): Readonly<Record<string, unknown>> {
  const moments = TIMESTAMP_FACTS[type] ?? [];
  return Object.fromEntries(
    Object.entries(facts)
      .filter(([name]) => !moments.includes(name))
      .map(([name, value]) => [name, toJsonValue(value)]),
  );
}

/** Parses the facts from an approval request's text. Returns undefined if the text is not valid for `type`. */
export function factsInText(type: string, text: string): Readonly<Record<string, unknown>> | undefined {
  if (type === 'policy') {
    const [, before, after] = POLICY_CHANGE.exec(text) ?? [];
    return before === undefined || after === undefined ? undefined : { before, after };
  }
  let content: unknown;
  try {
    content = JSON.parse(text);
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
  if (!isRecord(content)) return undefined;
  switch (type) {
    case 'jwt': {
      // Approvers see the claims as signed. Policy conditions see a flat object in which `aud` is always a list.
      // `notBefore` stands for `nbf`, which is a timestamp and is not compared.
      const { claims, notBefore: _notBefore, ...rest } = content;
      return isRecord(claims) ? { ...claims, aud: listOf(claims['aud']), ...rest } : undefined;
    }
    case 'dsse': {
      const { payload: _payload, ...facts } = content;
      return facts;
    }
    default:
      return content;
  }
}

function listOf(audience: unknown): unknown {
  if (audience === undefined) return [];
  return Array.isArray(audience) ? audience : [audience];
}

/** A bigint outside the safe range becomes `{ integer }`, so that it cannot be confused with a string. */
function toJsonValue(value: unknown): unknown {
  if (typeof value === 'bigint')
    return Number.isSafeInteger(Number(value)) ? Number(value) : { integer: value.toString() };
  if (value instanceof Date) return value.toISOString();
  if (Array.isArray(value)) return value.map(toJsonValue);
  if (isRecord(value))
    return Object.fromEntries(Object.entries(value).map(([name, member]) => [name, toJsonValue(member)]));
  return value;
}
