/** Refuses a wildcard that publishes keys for raw signing, because a verifier trusts every key in a JWK Set. */

import { TYPED_OPERATIONS } from '../operations.ts';
import { type Pattern, patternCovers, patternsOverlap } from '../rule/pattern.ts';
import type { Report } from '../source/report.ts';
import type { LoadedKeyTerms } from './load-keys.ts';
import type { LoadedRule } from './load-rule.ts';

export function checkPublishedKeys(
  entries: readonly LoadedKeyTerms[],
  rules: readonly LoadedRule[],
  report: Report,
): void {
  const allowing = rules.filter(({ effect }) => effect === 'allow');
  const signing = allowing.filter(({ operations }) => operations.includes('sign'));
  const typed = allowing
    .filter(({ operations }) => TYPED_OPERATIONS.some((operation) => operations.includes(operation)))
    .flatMap(({ keys }) => keys);
  // A key that a typed signing rule names signs no raw bytes.
  const isTyped = (pattern: Pattern): boolean => typed.some((wide) => patternCovers(wide, pattern));
  for (const [i, { id, keys, publication }] of entries.entries()) {
    if (publication === undefined) continue;
    const wildcards = keys.filter((pattern) => !pattern.exact && !isTyped(pattern));
    const isPublishedByWildcard = (pattern: Pattern): boolean =>
      wildcards.some((wildcard) => patternsOverlap(wildcard, pattern)) &&
      !keys.some(({ exact, text }) => exact && text === pattern.text);
    for (const rule of signing) {
      const raw = rule.keys.find((pattern) => isPublishedByWildcard(pattern) && !isTyped(pattern));
      if (raw === undefined) continue;
      report.refuseIfNew(
        ['published-raw-keys', rule.id, '.publish', id],
        ['keys', i, 'keys'],
        `the rule \`${rule.id}\` signs raw bytes with \`${raw.text}\`, which \`${id}\` publishes by a wildcard, so its workloads can forge any JWT of \`${publication.as}\`: list the keys to publish by name`,
      );
    }
  }
}
