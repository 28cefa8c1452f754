/** States the result of an impact assessment in a few sentences. */

import { concat } from '../../common/advice.ts';
import { type Assessment, supportedBy } from '../../incident/impact/assessment.ts';
import type { Inline } from '../document/document.ts';
import { formatCount } from '../document/format.ts';
import { containmentOf, validIn } from './containment.ts';
import { changesIn, mustBeWithdrawn } from './next-steps.ts';
import { recordClauses } from './record-harm.ts';
import type { Compromise } from './theft.ts';
import { apartSentences, scopedVerdict, stepsApart, theftSentence } from './theft-text.ts';

/** States the harm, the number of remaining steps, and whether the harm is contained. */
export function conclusionOf(compromise: Compromise, hrefs: readonly string[] = []): Inline {
  const { activity, keys, logins, suspects, unenforced } = compromise;
  const { first, other } = stepsApart(compromise);
  const steps = first.length + other.length;
  const isAffected =
    activity.length + keys.length + logins.length + unenforced.length > 0 ||
    suspects.some(({ recovery }) => recovery);
  return [
    harmOf(compromise, hrefs),
    apartSentences(compromise).map((sentence) => ` ${sentence}`),
    steps > 0 ? ` ${formatCount(steps)} ${steps === 1 ? 'step remains' : 'steps remain'}.` : '',
    isAffected ? [' ', scopedVerdict(compromise, containmentOf(compromise).containment)] : '',
  ];
}

/** States the harm that the thief did or, if the thief is not told apart, that of every affected use. */
export function harmOf(compromise: Compromise, hrefs: readonly string[] = []): Inline {
  const { theft } = compromise;
  if (theft === undefined) return figuresOf(compromise, hrefs);
  // "No key use is affected" would clear the other use too.
  if (theft.impact.uses === 0) return theftSentence(theft);
  return [theftSentence(theft), ' ', figuresOf(theft.impact, hrefs)];
}

/** @param hrefs the links of the key uses, the data keys, the valid certificates and JWTs, and the changes */
function figuresOf(assessment: Assessment, hrefs: readonly string[]): Inline {
  const { search, uses, keys, dataKeys, decrypted, encryptionContexts } = assessment;
  const isPartial = search.extent === 'incomplete';
  const clauses: readonly (readonly [count: number, one: string, many: string, rest: string])[] = [
    [uses, 'key use is', 'key uses are', isPartial ? 'affected, and there may be more' : 'affected'],
    [dataKeys.count, 'data key is', 'data keys are', 'permanently exposed'],
    [decrypted.count, 'decryption', 'decryptions', 'disclosed plaintext'],
    [validIn(assessment), 'certificate or JWT is', 'certificates or JWTs are', 'still valid'],
    [
      changesIn(assessment).reduce((total, { count }) => total + count, 0),
      'administrative change was',
      'administrative changes were',
      'attempted',
    ],
    [keys.filter(mustBeWithdrawn).length, 'key version', 'key versions', 'must be withdrawn'],
    [
      encryptionContexts.disclosed.count > 0 ? encryptionContexts.without : 0,
      'disclosure has',
      'disclosures have',
      'no encryption context, so the list of owners is incomplete',
    ],
    ...recordClauses(assessment),
  ];
  const links = [hrefs[0], hrefs[1], undefined, ...hrefs.slice(2)];
  const none = supportedBy(search, {
    complete: 'No key use through the broker is affected.',
    uncertain: concat([
      'No affected key use was found, but ',
      concat(assessment.containmentUnknown ?? [], '; '),
      '.',
    ]),
    incomplete: 'No affected key use was found, but the report is incomplete.',
  });
  const isStolen = keys.some(({ harm }) => harm === 'exposed');
  return [
    ...(isStolen ? ['Key material may be stolen, and its use outside the broker is not logged.'] : []),
    ...(uses === 0 ? [none] : []),
    ...clauses.flatMap(([count, one, many, rest], i) => {
      const words = ` ${count === 1 ? one : many} ${rest}`;
      return count > 0 ? [[{ text: formatCount(count), href: links[i] }, `${words}.`]] : [];
    }),
  ].map((sentence, i) => [i > 0 ? ' ' : '', sentence]);
}
