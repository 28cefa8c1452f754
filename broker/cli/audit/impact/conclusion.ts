/** States the result of an impact assessment in a few sentences. */

import type { ImpactReport } from '../../../incident/impact/report.ts';
import type { Inline } from '../../document/document.ts';
import { formatCount } from '../../document/format.ts';
import { changesIn, mustBeWithdrawn, nextSteps } from './next-steps.ts';

/** @param hrefs the links of the key uses, the data keys, the valid certificates and JWTs, and the changes */
export function conclusionOf(reports: readonly ImpactReport[], hrefs: readonly string[] = []): Inline {
  const sum = (of: (report: ImpactReport) => number): number =>
    reports.reduce((total, report) => total + of(report), 0);
  const isPartial = reports.some(({ gaps }) => gaps.length > 0);
  const uses = sum((report) => report.uses);
  const toWithdraw = reports.flatMap(({ keys }) => keys).filter(mustBeWithdrawn);
  const clauses: readonly (readonly [count: number, one: string, many: string, rest: string])[] = [
    [uses, 'key use is', 'key uses are', isPartial ? 'affected, and there may be more' : 'affected'],
    [sum(({ dataKeys }) => dataKeys.count), 'data key is', 'data keys are', 'permanently exposed'],
    [
      sum(
        ({ certificates, sshCertificates, jwts }) => certificates.count + sshCertificates.count + jwts.count,
      ),
      'certificate or JWT is',
      'certificates or JWTs are',
      'still valid',
    ],
    [
      sum((report) => changesIn(report).reduce((total, { count }) => total + count, 0)),
      'administrative change was',
      'administrative changes were',
      'attempted',
    ],
    [
      new Set(toWithdraw.map(({ key, version }) => `${key}@${version}`)).size,
      'key version',
      'key versions',
      'must be withdrawn',
    ],
    [nextSteps(reports).length, 'step remains', 'steps remain', ''],
  ];
  const none = isPartial
    ? 'No affected key use was found, but the report is incomplete.'
    : 'No key use through the broker is affected.';
  return [
    ...(uses === 0 ? [none] : []),
    ...clauses.flatMap(([count, one, many, rest], i) => {
      const words = ` ${count === 1 ? one : many} ${rest}`.trimEnd();
      return count > 0 ? [[{ text: formatCount(count), href: hrefs[i] }, `${words}.`]] : [];
    }),
  ].map((sentence, i) => [i > 0 ? ' ' : '', sentence]);
}
