/** Words a name that was not found, with its suggestions as links. */

import { code, joined } from '../../evidence/document/builders.ts';
import type { Inline } from '../../evidence/document/document.ts';
import { formatCount } from '../../evidence/document/format.ts';
import { absenceText, type MissingName, needsChoice } from '../../evidence/query/unknown-names.ts';

const MAX_CANDIDATES = 20;

/** @param hrefOf returns the address of the same page with another name */
export function missingNameText(missing: MissingName, hrefOf: (name: string) => string): Inline {
  const { name, nearest, candidates = [] } = missing;
  const link = (one: string): Inline => code(one, hrefOf(one));
  if (candidates.length > 0 && needsChoice({ ...missing, needsOne: true })) {
    const count = candidates.length === 1 ? 'one name' : `${formatCount(candidates.length)} names`;
    return [code(name), ` matches ${count}. Choose: `, choices(candidates, link)];
  }
  const fact = absenceText(missing);
  const offered = candidates.length > nearest.length ? candidates : nearest;
  return offered.length === 0 ? fact : [fact, ' Did you mean ', choices(offered, link), '?'];
}

function choices(names: readonly string[], link: (name: string) => Inline): Inline {
  const rest = names.length - MAX_CANDIDATES;
  return [
    joined(names.slice(0, MAX_CANDIDATES).map(link)),
    rest > 0 ? `, or one of ${formatCount(rest)} more` : '',
  ];
}
