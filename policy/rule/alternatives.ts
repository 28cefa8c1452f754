/** Describes and edits the `alternatives` of rules. */

import { removeYamlValues } from '../source/edit.ts';
import type { YamlPath } from '../source/source.ts';

interface Declaring {
  readonly alternatives?: readonly string[] | undefined;
}

/** Returns one note for a review, or none if the rule declares no alternative. */
export function describeAlternatives({ alternatives }: Declaring): string[] {
  return alternatives === undefined ? [] : [`${alternatives.join(' or ')} may serve instead, on other terms`];
}

/**
 * Removes ids from every `alternatives`, which must not name an absent rule.
 * @param rules as written in `text`
 * @throws YamlEditError
 */
export function withoutAlternatives(
  text: string,
  rules: readonly Declaring[],
  ids: readonly string[],
): string {
  const paths = rules.flatMap(({ alternatives = [] }, index): YamlPath[] => {
    const list = ['rules', index, 'alternatives'];
    const items = alternatives.flatMap((id, i) => (ids.includes(id) ? [[...list, i]] : []));
    return items.length > 0 && items.length === alternatives.length ? [list] : items;
  });
  return removeYamlValues(text, paths);
}
