/** Extracts SPIFFE IDs and trust domains from certificate names. */

/** `spiffe://example.org/lastmile/broker` → `example.org`. */
export function trustDomainOf(spiffeId: string): string | undefined {
  return /^spiffe:\/\/([a-z0-9._-]{1,255})(?:\/[a-zA-Z0-9._-]+)*$/.exec(spiffeId)?.[1];
}

/** Parses Node's text form, which quotes values that contain separators. Returns undefined if it is malformed. */
export function uriNames(subjectAltName: string | undefined): string[] | undefined {
  if (subjectAltName === undefined) return [];
  const name = /([A-Za-z ]+):("(?:[^"\\]|\\.)*"|[^",]*)(?:, |$)/y;
  const names: string[] = [];
  while (name.lastIndex < subjectAltName.length) {
    const match = name.exec(subjectAltName);
    if (match === null) return undefined;
    if (match[1] === 'URI') names.push(match[2]!);
  }
  return names;
}
