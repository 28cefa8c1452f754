/** Builds the posture report, as data and as a document. */

import { notice } from '../../document/builders.ts';
import type { Document } from '../../document/document.ts';
import { formatTime } from '../../document/format.ts';
import { sectionsOf, table } from '../blocks.ts';
import { type Baseline, compare } from './baseline.ts';
import { CHECKS, type PostureRow, runChecks } from './checks.ts';
import type { PostureFacts } from './facts.ts';

export function postureReport(facts: PostureFacts, baseline: Baseline | undefined) {
  const rows = runChecks(facts);
  const unknown = new Set(rows.filter(({ result }) => result === 'unknown').map(({ check }) => check));
  const gaps = new Set([
    ...facts.gaps,
    ...((unknown.has('unused-rule') && facts.history?.gaps) || []),
    ...((unknown.has('rotation-overdue') && facts.overdue?.gaps) || []),
    ...(unknown.has('open-finding') ? facts.brokers.flatMap(({ detector }) => detector?.problems ?? []) : []),
    ...(unknown.size > 0 ? [`these checks have unknown results: ${[...unknown].join(', ')}`] : []),
  ]);
  return {
    origins: facts.brokers.map(({ origin }) => origin),
    generatedAt: new Date(facts.now).toISOString(),
    gaps: [...gaps],
    checks: Object.keys(CHECKS),
    rows,
    changes: baseline === undefined ? null : compare(rows, baseline),
  };
}

export function postureDocument({
  origins,
  generatedAt,
  gaps,
  rows,
  changes,
}: ReturnType<typeof postureReport>): Document {
  const listed = (some: readonly PostureRow[] = []) => [
    table(some, { Check: (row) => row.check, Subject: (row) => row.subject, Detail: (row) => row.detail }),
  ];
  const { fail = [], unknown } = Object.groupBy(rows, ({ result }) => result);
  const { length } = changes?.newFailures ?? fail;
  const lead = `${changes ? 'New failures since the baseline' : 'Failures'}: ${gaps.length > 0 ? 'at least ' : ''}${length}.`;
  return {
    title: 'Posture report',
    subtitle: `${origins.join(', ')}, ${formatTime(generatedAt)}`,
    gaps,
    sections: sectionsOf({
      '': [notice(length > 0 ? 'bad' : gaps.length > 0 ? 'warning' : 'good', lead)],
      [changes ? 'New failures' : 'Failures']: listed(changes?.newFailures ?? fail),
      Fixed: listed(changes?.fixed),
      'Failures of checks that are newer than the baseline': listed(changes?.newChecks),
      'Known failures': listed(changes?.knownFailures),
      Unknown: listed(unknown),
    }),
  };
}
