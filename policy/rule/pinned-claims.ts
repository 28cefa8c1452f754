/** Finds the claim values that a rule's `when` lists as acceptable. */

const PIN =
  /(?<![\w.])claims(?:\.|\[["'])([\w-]+)(?:["']\])?\.(\w+)\s*(?:==\s*(["']\w+["'])|in\s*\[([^\]]*)\])/g;
/** With a negation, a conditional or a comment, a listed value may be one that the rule distrusts. */
const AMBIGUOUS = /!(?!=)|\?|\/\/|\bfalse\b|\)\s*!=/;

/** Returns each value as `SOURCE:CLAIM=VALUE`. */
export function pinnedClaims(when: string): string[] {
  if (AMBIGUOUS.test(when)) return [];
  return [...when.matchAll(PIN)].flatMap(([, source, claim, one, list]) =>
    ((one ?? list!).match(/(?<=["'])\w+(?=["'])/g) ?? []).map((value) => `${source}:${claim}=${value}`),
  );
}
