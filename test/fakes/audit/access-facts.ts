/** Applies the differences of `audit report` to the facts of `audit access-review --at`, as a reader's program would. */

import { expect } from 'vitest';

const identity = ({ kind, name, who }) => `${kind} ${name} ${who}`;

export function factTexts(facts): string[] {
  return facts.map((fact) => `${identity(fact)} ${JSON.stringify(fact.terms)}`).sort();
}

/** Fails if a difference does not fit the facts before it. @param changes oldest first */
export function applied(facts, changes): string[] {
  const known = new Map<string, { terms?: unknown }>(facts.map((fact) => [identity(fact), fact]));
  for (const difference of changes.flatMap(({ differences }) => differences)) {
    const old = known.get(identity(difference));
    expect(old === undefined, difference.text).toBe(difference.change === 'added');
    if (old !== undefined) expect(old.terms).toEqual(difference.before ?? difference.terms);
    if (difference.change === 'removed') known.delete(identity(difference));
    else known.set(identity(difference), difference);
  }
  return factTexts([...known.values()]);
}
