/** Reads an entry's members as fixed types. A value of another type is omitted, so no OCSF field ever has two. */

export type Members = Readonly<Record<string, unknown>>;

export function membersOf(value: unknown): Members {
  return typeof value === 'object' && value !== null ? (value as Members) : {};
}

export function textOf(value: unknown): string | undefined {
  return typeof value === 'string' && value !== '' ? value.toWellFormed() : undefined;
}

export function integerOf(value: unknown): number | undefined {
  return typeof value === 'number' && Number.isSafeInteger(value) ? value : undefined;
}

/** Converts RFC 3339 to Unix time in milliseconds. */
export function timestampOf(value: unknown): number | undefined {
  return integerOf(Date.parse(textOf(value) ?? ''));
}

/** Returns the distinct values of one member in a list of objects, or undefined if there are none. */
export function textsOf(list: unknown, name: string): string[] | undefined {
  if (!Array.isArray(list)) return undefined;
  const texts = new Set(list.flatMap((item) => textOf(membersOf(item)[name]) ?? []));
  return texts.size === 0 ? undefined : [...texts];
}
