/** Checks a request's context against a rule's `context`. */

import { CONTEXT_FIELDS, type ContextField } from '../../broker/base/context-limits.ts';
import type { DecisionInputs } from '../decision.ts';
import { HIDDEN } from '../names/display-text.ts';
import { matchesText } from '../names/text-pattern.ts';

/** The required fields, each with its sorted patterns. */
export type ContextTerms = { readonly [Field in ContextField]?: readonly string[] | undefined };

/** Normalizes a rule's `context`: a field that is only in `require` gets the pattern `*`. */
export function contextTermsOf(
  written: ContextTerms & { readonly require?: readonly ContextField[] | undefined },
): ContextTerms {
  const required = CONTEXT_FIELDS.filter((field) => written[field] ?? written.require?.includes(field));
  return Object.fromEntries(required.map((field) => [field, [...new Set(written[field] ?? ['*'])].sort()]));
}

/** Returns the unmet terms. They are safe to return to the caller. A value without visible text counts as missing. */
export function contextGaps(terms: ContextTerms | undefined, inputs: DecisionInputs | undefined): string[] {
  if (terms === undefined) return [];
  if (inputs === undefined) return ["the request's context is not known"];
  return CONTEXT_FIELDS.flatMap((field) => {
    const patterns = terms[field];
    const value = inputs.context?.[field] ?? '';
    if (patterns === undefined) return [];
    if (value.replace(HIDDEN, '').trim() === '') return `context \`${field}\` is missing`;
    return patterns.some((pattern) => matchesText(pattern, value))
      ? []
      : `context \`${field}\` must match ${patterns.join(' or ')}`;
  });
}

/** True only if every context that meets `narrow` also meets `wide`. */
export function isContextWithin(narrow: ContextTerms | undefined, wide: ContextTerms | undefined): boolean {
  return CONTEXT_FIELDS.every((field) => {
    const allowed = wide?.[field];
    if (allowed === undefined) return true;
    return narrow?.[field]?.every((pattern) => allowed.includes('*') || allowed.includes(pattern)) === true;
  });
}
