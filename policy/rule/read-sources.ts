/** Finds the evidence sources whose claims a rule's expressions read. */

/** Matches `claims`, then `.NAME` or `["NAME"]` if present. `in claims` alone tests for a source and reads no claim. */
const ACCESS =
  /(?<!\w\.)\bclaims\b(?:\.(\w+)\b(?!\s*\()|\[["']([\w-]+)["']\]|(?<=\bin\s+claims)(?=\s*(?:$|[)&|?]))()|)/g;

export interface ReadSources {
  readonly named: ReadonlySet<string>;
  /** True if an expression computes a source's name or loops over `claims`, and so may read any source. */
  readonly mayReadAny: boolean;
}

export function readSources(expressions: readonly string[]): ReadSources {
  const names = expressions
    .flatMap((text) => [...text.matchAll(ACCESS)])
    .map(([, field, index, none]) => field ?? index ?? none);
  return { named: new Set(names.flatMap((name) => name || [])), mayReadAny: names.includes(undefined) };
}
