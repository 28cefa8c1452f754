/** Builds SPIFFE IDs from templates such as `spiffe://example.org/ci/{project_id}`, one claim per segment. */

import { parseSpiffeId, SpiffeIdError } from '../../../policy/names/spiffe-id.ts';

const PLACEHOLDER = /(?<=\/)\{([^{}]+)\}(?=\/|$)/g;

export function checkIdTemplate(template: string, trustDomain: string): string | undefined {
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
 * Substitutes claims into a template. Each byte outside `A-Za-z0-9.-`, including `_`, is escaped as `_` plus two hex
 * digits, so a value cannot add a segment or collide with another. The caller parses the result, which rejects empty
 * values, `.` and `..`.
 */
export function fillTemplate(template: string, claim: (name: string) => string): string {
  return template.replace(PLACEHOLDER, (_, name: string) =>
    claim(name).replace(/[^A-Za-z0-9.-]+/gu, (text) =>
      Buffer.from(text).toString('hex').replace(/../g, '_$&'),
    ),
  );
}

/** True if two templates can produce the same ID. A plain SPIFFE ID counts as a template without placeholders. */
export function templatesOverlap(one: string, other: string): boolean {
  const segments = (template: string) => template.replace(PLACEHOLDER, '*').split('/');
  const [these, those] = [segments(one), segments(other)];
  return (
    these.length === those.length &&
    these.every((segment, i) => segment === those[i] || segment === '*' || those[i] === '*')
  );
}
