/** Templates that make a SPIFFE ID of claims: `spiffe://example.org/ci/{project_id}`. A claim fills one whole segment. */

import { parseSpiffeId, SpiffeIdError } from '../../../policy/names/spiffe-id.ts';

const PLACEHOLDER = /(?<=\/)\{([^{}]+)\}(?=\/|$)/g;

/** What is wrong with a template, or undefined. */
export function templateObjection(template: string, trustDomain: string): string | undefined {
  const prefix = `spiffe://${trustDomain}/`;
  if (!template.startsWith(prefix) || template.startsWith(`${prefix}{`))
    return `must begin with ${prefix} and a fixed segment, so that the issuer cannot name every workload`;
  try {
    parseSpiffeId(fillTemplate(template, () => 'x'));
    return undefined;
  } catch (error) {
    if (!(error instanceof SpiffeIdError)) throw error;
    return `must be a SPIFFE ID in which each {claim} is a whole segment: ${error.message}`;
  }
}

/**
 * Bytes outside `A-Za-z0-9.-` become `_` and two hex digits, `_` too: no value adds a segment, and no two values give one ID.
 * The caller parses the result, which refuses empty values, `.` and `..`.
 */
export function fillTemplate(template: string, claim: (name: string) => string): string {
  return template.replace(PLACEHOLDER, (_, name: string) =>
    claim(name).replace(/[^A-Za-z0-9.-]+/gu, (text) =>
      Buffer.from(text).toString('hex').replace(/../g, '_$&'),
    ),
  );
}

/** Whether two templates can give the same ID. A SPIFFE ID is a template without claims. */
export function canMeet(one: string, other: string): boolean {
  const segments = (template: string) => template.replace(PLACEHOLDER, '*').split('/');
  const [these, those] = [segments(one), segments(other)];
  return (
    these.length === those.length &&
    these.every((segment, i) => segment === those[i] || segment === '*' || those[i] === '*')
  );
}
