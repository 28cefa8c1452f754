/** Reads and compares request context: the caller's own, unverified description of a key use. */

import { CONTEXT_FIELDS, type ContextField } from '../../broker/base/context-limits.ts';

export type RequestContext = { readonly [Field in ContextField]?: string | undefined };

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

export function withoutTool(context: RequestContext | undefined): RequestContext | undefined {
  return contextOf({ ...context, tool: undefined });
}

export function isSameContext(one: RequestContext | undefined, other: RequestContext | undefined): boolean {
  return one === other || CONTEXT_FIELDS.every((field) => one?.[field] === other?.[field]);
}

/** Returns the name and value of each field that is set, in display order. */
export function contextEntries(context: RequestContext | undefined): (readonly [ContextField, string])[] {
  return CONTEXT_FIELDS.flatMap((field) => (context?.[field] ? [[field, context[field]] as const] : []));
}
