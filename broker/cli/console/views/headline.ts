/** Opens the Overview with the worst news, and whether it is contained. */

import { countAll } from '../../../audit/query/queries.ts';
import { severityOf } from '../../../incident/anomaly/severity.ts';
import type { AnomalyFinding__Output as Finding } from '../../../proto/gen/lastmile/v1/AnomalyFinding.ts';
import { code, joined, notice } from '../../document/builders.ts';
import type { Block, Inline } from '../../document/document.ts';
import { formatCount } from '../../document/format.ts';
import { countLink, keyLink, workloadLink } from '../../document/links.ts';
import { activeFreezes } from './freezes.ts';
import type { ViewRequest } from './view.ts';

const MAX_NAMES = 5;
const COMPROMISE = 'Admin.CompromiseKeyVersion';
const UNFREEZE = 'Admin.Unfreeze';

/** @param findings includes the acknowledged ones */
export async function headline(request: ViewRequest, findings: readonly Finding[]): Promise<Block[]> {
  const { log, period } = request;
  const done = { ...period, decision: 'allow', performed: 'yes' };
  const [freezes, { groups, scoped }] = await Promise.all([
    activeFreezes(request),
    countAll(log, { ...done, operation: [COMPROMISE, UNFREEZE] }, ['operation', 'key']),
  ]);
  const containment = (workload: string): string => {
    if (freezes?.some(({ kind, subject }) => kind === 'workload' && subject === workload))
      return 'Further use is contained by a freeze. Earlier results may still be trusted.';
    if (freezes === undefined || scoped) return 'Your role cannot tell whether a freeze contains this.';
    return freezes.length > 0
      ? 'Not contained, unless a freeze below covers it.'
      : 'Not contained by a freeze.';
  };
  const about = (title: string, some: readonly Finding[]): Block[] =>
    [...Map.groupBy(new Set(some.map(({ workload }) => workload)), containment)].flatMap(
      ([state, workloads]) =>
        line(
          title,
          workloads.map((name) => workloadLink(name)),
          state,
        ),
    );
  const compromised = groups.filter(({ values }) => values[0] === COMPROMISE);
  const lifted = groups.reduce((sum, { values, count }) => sum + (values[0] === UNFREEZE ? count : 0), 0);
  const isInPeriod = ({ firstAt, lastAt }: Finding) => lastAt >= period.since && firstAt < period.until;
  return [
    ...line(
      'Marked as compromised in this period',
      compromised.map(({ values }) => keyLink(values[1]!)),
      'The broker has withdrawn those versions, but other systems may still trust them.',
    ),
    ...about(
      'Confirmed misuse in this period',
      findings.filter((one) => one.misuse && isInPeriod(one)),
    ),
    ...about(
      'Suspected misuse',
      findings.filter((one) => !one.acknowledged && severityOf(one) === 'alert'),
    ),
    ...line('Frozen now', freezes?.map(({ kind, subject }) => [`${kind} `, code(subject)]) ?? []),
    ...(freezes === undefined ? [notice('warning', 'Your role cannot read the active freezes.')] : []),
    ...(lifted > 0
      ? [
          notice('warning', [
            'Freezes lifted in this period: ',
            countLink(lifted, { ...done, operation: UNFREEZE }),
          ]),
        ]
      : []),
  ];
}

function line(title: string, names: readonly Inline[], state = ''): Block[] {
  if (names.length === 0) return [];
  const more = names.length > MAX_NAMES ? ` and ${formatCount(names.length - MAX_NAMES)} more` : '';
  return [notice('bad', [`${title}: `, joined(names.slice(0, MAX_NAMES)), `${more}. ${state}`.trimEnd()])];
}
