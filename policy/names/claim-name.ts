/** Spells claim values for freezes and queries. Tools print measurements as `0xAB…`, and entries hold `ab…`. */

/** Returns a hex digest of at least 160 bits in lower case without `0x`, and any other value unchanged. */
export function canonicalClaimValue(value: string): string {
  return /^(?:0x)?([0-9a-f]{40,})$/i.exec(value)?.[1]?.toLowerCase() ?? value;
}

/** Returns the values to query for. The given spelling stays, because a JWT's claim is recorded as it was issued. */
export function claimSpellings(values: readonly string[]): string[] {
  return [...new Set([...values, ...values.map(canonicalClaimValue)])];
}

/** Returns the subject of a freeze of kind `claim`. */
export function claimSubject(issuer: string, name: string, value: string): string {
  return `${issuer}:${name}=${canonicalClaimValue(value)}`;
}
