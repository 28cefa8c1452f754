/** Opens the Overview with the worst news, and whether it is contained. */

import { logsOf } from '../../../audit/query/multi-log.ts';
import { countAll } from '../../../audit/query/queries.ts';
import { severityOf } from '../../../incident/anomaly/severity.ts';
import type { AnomalyFinding__Output as Finding } from '../../../proto/gen/lastmile/v1/AnomalyFinding.ts';
import { CUT_OFF } from '../../../state/cut-offs.ts';
import { code, joined, notice } from '../../document/builders.ts';
import type { Block, Inline, Tone } from '../../document/document.ts';
import { formatCount } from '../../document/format.ts';
import { countLink, keyLink, viewLink, workloadLink } from '../../document/links.ts';
import {
  containmentOfSigns,
  containmentText,
  type Sign,
} from '../../investigation/impact/finding-containment.ts';
import { emergencyUsesOf } from '../../reports/emergency-uses.ts';
import { activeFreezes } from './freezes.ts';
import type { ViewRequest } from './view.ts';

const MAX_NAMES = 5;
const COMPROMISE = 'Admin.CompromiseKeyVersion';
const UNFREEZE = 'Admin.Unfreeze';

/** @param findings includes the acknowledged ones */
export async function headline(request: ViewRequest, findings: readonly Finding[]): Promise<Block[]> {
  const { log, period } = request;
  const done = { ...period, decision: 'allow', performed: 'yes' };
  const [freezes, { groups }, emergencies] = await Promise.all([
    activeFreezes(request),
    countAll(log, { ...done, operation: [COMPROMISE, UNFREEZE] }, ['operation', 'key']),
    emergencyUsesOf(logsOf(log), period),
  ]);
  const compromised = groups.filter(({ values }) => values[0] === COMPROMISE);
  const lifted = groups.reduce((sum, { values, count }) => sum + (values[0] === UNFREEZE ? count : 0), 0);
  const isInPeriod = ({ firstAt, lastAt }: Finding) => lastAt >= period.since && firstAt < period.until;
  const confirmed = findings.filter((one) => one.misuse && isInPeriod(one));
  const suspected = findings.filter((one) => !one.acknowledged && severityOf(one) === 'alert');
  // A stolen credential stays frozen, so that is news only once.
  const { credential = [], lasting = [] } = Object.groupBy(
    freezes?.filter(({ kind }) => kind !== CUT_OFF) ?? [],
    ({ kind }) => (kind === 'credential' ? kind : 'lasting'),
  );
  const recent = credential.filter(({ since = '' }) => since >= period.since && since < period.until);
  const used = new Map(emergencies.map((one) => [`${one.key} ${one.workload}`, one]));
  return [
    ...line(
      'Marked as compromised in this period',
      compromised.map(({ values }) => keyLink(values[1]!)),
      'The broker has withdrawn those versions, but other systems may still trust them.',
    ),
    ...(await misuseBlocks(request, confirmed, suspected)),
    ...line(
      'Emergency access was used in this period',
      [...used.values()].map(({ key, workload }) => [keyLink(key), ' by ', workloadLink(workload)]),
      '',
      'warning',
    ),
    ...line(
      'Frozen now',
      lasting.map(({ kind, subject }) => [`${kind} `, code(subject)]),
    ),
    ...line(
      'Credentials frozen in this period',
      recent.map(({ subject }) => code(subject)),
      '',
      'warning',
    ),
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

/** Shows each workload once, with the verdict of its impact report. */
async function misuseBlocks(
  { log }: ViewRequest,
  confirmed: Finding[],
  suspected: Finding[],
): Promise<Block[]> {
  const verdicts = await containmentOfSigns(
    logsOf(log),
    [...confirmed, ...suspected].map(signOf),
    Date.now(),
  );
  const isAmong = (some: readonly Finding[], name: string) => some.some(({ workload }) => workload === name);
  const isFinished = ({ name, verdict }: (typeof verdicts)[number]) =>
    verdict === 'contained' && !isAmong(suspected, name);
  const worstFirst = verdicts.toSorted((one, other) => Number(isFinished(one)) - Number(isFinished(other)));
  const blocks = worstFirst.slice(0, MAX_NAMES).map((one) => {
    const { name, since } = one;
    const title = isAmong(confirmed, name) ? 'Confirmed misuse in this period' : 'Suspected misuse';
    const report = one.isDeniedCopy
      ? { text: 'Findings', href: viewLink('/findings') }
      : { text: 'Impact', href: viewLink('/impact', { workload: name, since }) };
    return notice(isFinished(one) ? 'warning' : 'bad', [
      `${title}: `,
      workloadLink(name),
      ['. ', containmentText(one), ' '],
      report,
    ]);
  });
  const others = worstFirst.slice(MAX_NAMES).map(({ name }) => workloadLink(name));
  return [...blocks, ...line('Other workloads with misuse', others)];
}

function signOf({ workload, signal, leaves, firstAt }: Finding): Sign {
  return { subject: { kind: 'workload', name: workload }, signal, leaves: leaves.map(Number), firstAt };
}

function line(title: string, names: readonly Inline[], state = '', tone: Tone = 'bad'): Block[] {
  if (names.length === 0) return [];
  const more = names.length > MAX_NAMES ? ` and ${formatCount(names.length - MAX_NAMES)} more` : '';
  return [notice(tone, [`${title}: `, joined(names.slice(0, MAX_NAMES)), `${more}. ${state}`.trimEnd()])];
}
