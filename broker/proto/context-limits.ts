/** Defines the fields of a request context and their limits. It imports nothing, so that policy/ can use it. */

export const CONTEXT_FIELDS = ['tool', 'artefact', 'reason', 'ticket'] as const;
export type ContextField = (typeof CONTEXT_FIELDS)[number];

const MAX_BYTES: Readonly<Record<ContextField, number>> = {
  tool: 128,
  artefact: 512,
  reason: 512,
  ticket: 128,
};
/** Control characters, bidirectional controls, line and paragraph separators, and lone surrogates. */
const FORBIDDEN = /[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}\p{Cs}]/u;

/** Returns why the context is invalid, without quoting it, or undefined if it is valid. */
export function contextProblem(
  context: Partial<Record<ContextField, string | undefined>> | undefined,
): string | undefined {
  if (context === undefined) return undefined;
  for (const field of CONTEXT_FIELDS) {
    const value = context[field] ?? '';
    const max = MAX_BYTES[field];
    if (value.length * 3 > max && new TextEncoder().encode(value).length > max)
      return `context \`${field}\` is over ${max} bytes: shorten it`;
    if (FORBIDDEN.test(value))
      return `context \`${field}\` has a control or bidirectional character: use one line of plain text`;
  }
  return undefined;
}
