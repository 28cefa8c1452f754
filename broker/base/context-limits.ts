/** Defines the fields of a request context and their limits. */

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

export type EncryptionContext = Readonly<Record<string, string>>;

/** Returns undefined for an empty context, which is the same as none. */
export function nonEmptyContext(pairs: EncryptionContext | undefined): EncryptionContext | undefined {
  return Object.keys(pairs ?? {}).length === 0 ? undefined : pairs;
}

/** Returns why an encryption context is invalid, without quoting it, or undefined if it is valid. */
export function encryptionContextProblem(context: EncryptionContext | undefined): string | undefined {
  if (context === undefined) return undefined;
  const pairs = Object.entries(context);
  if (pairs.length > 8) return 'the encryption context has more than 8 pairs';
  if (new TextEncoder().encode(JSON.stringify(context)).length > 1024)
    return 'the encryption context is over 1 KiB as JSON: shorten it';
  if (pairs.flat().includes('')) return 'the encryption context has an empty name or value';
  if (pairs.some(([name]) => name.includes('=') || name === '__proto__'))
    return 'a name in the encryption context cannot contain `=` or be `__proto__`';
  // All invalid UTF-8 decodes to U+FFFD, so different contexts would become equal.
  if (pairs.flat().some((text) => FORBIDDEN.test(text) || text.includes('\ufffd')))
    return 'the encryption context has a control, bidirectional or invalid character: use plain UTF-8 text';
  return undefined;
}
