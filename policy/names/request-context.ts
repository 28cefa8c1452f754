/** Defines and validates request context: the caller's own, unverified description of a key use. */

export const CONTEXT_FIELDS = ['tool', 'artefact', 'reason', 'ticket'] as const;
export type ContextField = (typeof CONTEXT_FIELDS)[number];
export type RequestContext = { readonly [Field in ContextField]?: string | undefined };

const MAX_BYTES: Readonly<Record<ContextField, number>> = {
  tool: 128,
  artefact: 512,
  reason: 512,
  ticket: 128,
};
/** Control characters, bidirectional controls, line and paragraph separators, and lone surrogates. */
const FORBIDDEN = /[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}\p{Cs}]/u;

/** Returns the non-empty text fields of `source`, or undefined if it has none. Does not validate them. */
export function contextOf(source: unknown): RequestContext | undefined {
  if (typeof source !== 'object' || source === null) return undefined;
  let context: Partial<Record<ContextField, string>> | undefined;
  for (const field of CONTEXT_FIELDS) {
    const value: unknown = (source as RequestContext)[field];
    if (typeof value !== 'string' || value === '') continue;
    context ??= {};
    context[field] = value;
  }
  return context;
}

/** Returns why the context is invalid, without quoting it, or undefined if it is valid. */
export function contextProblem(context: RequestContext | undefined): string | undefined {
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

export function isSameContext(one: RequestContext | undefined, other: RequestContext | undefined): boolean {
  return one === other || CONTEXT_FIELDS.every((field) => one?.[field] === other?.[field]);
}

/** Returns the name and value of each field that is set, in display order. */
export function contextEntries(context: RequestContext | undefined): (readonly [ContextField, string])[] {
  return CONTEXT_FIELDS.flatMap((field) => (context?.[field] ? [[field, context[field]] as const] : []));
}
