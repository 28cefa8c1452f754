/** The Findings views: the detector's findings, and one finding on its workload's timeline. */

import { lastmileLine } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { AnomalyFinding__Output as Finding } from '../../../proto/gen/lastmile/v1/AnomalyFinding.ts';
import { activity } from '../../document/activity.ts';
import type { Block, Document, Inline, Link, Timeline } from '../../document/document.ts';
import { formatCount, formatTime } from '../../document/format.ts';
import { viewLink } from '../../document/links.ts';
import { freezeState } from './freezes.ts';
import * as part from './parts.ts';
import type { ViewRequest } from './view.ts';

const DAY_MS = 86_400_000;

export async function findings(request: ViewRequest): Promise<Document> {
  const { client, log, period } = request;
  const [answer, { timeline, gaps }] = await Promise.all([
    client.audit('ListFindings', { includeAcknowledged: true }),
    activity(log, {}, period),
  ]);
  const { state, learningUntil, origin, problems } = answer;
  const open = answer.findings.filter(({ acknowledged }) => !acknowledged);
  const closed = answer.findings.filter(
    ({ acknowledged, firstAt, lastAt }) => acknowledged && lastAt >= period.since && firstAt < period.until,
  );
  const learning = learningUntil && ` until ${formatTime(learningUntil)}`;
  return {
    title: 'Findings',
    subtitle: [
      `The detector of ${origin} is `,
      { text: state + learning, tone: state === 'running' ? 'good' : 'warning' },
    ],
    gaps: [...problems, ...gaps],
    sections: [
      { title: 'Open, from any period', blocks: findingTable(request, open) },
      {
        title: 'Findings on the timeline',
        blocks: [{ ...timeline, markers: markersOf([...open, ...closed]) }],
      },
      { title: 'Acknowledged, from this period', blocks: findingTable(request, closed) },
    ],
  };
}

export async function finding(request: ViewRequest): Promise<Document> {
  const id = request.params.get('id') ?? '';
  const answer = id === '' ? undefined : await request.client.audit('ListFindings', { id });
  const found = answer?.findings[0];
  if (found === undefined)
    throw new CliError(EXIT.usage, `this broker has no finding \`${id}\` that your role can see`, {
      advice: 'choose one under Findings',
    });
  const { workload, key, firstAt, lastAt, leaves } = found;
  // Show the day before the finding, because the finding is a departure from it.
  const period = {
    since: new Date(Date.parse(firstAt) - DAY_MS).toISOString(),
    until: new Date(
      Math.max(Date.parse(lastAt) + 1, Math.min(Date.now(), Date.parse(lastAt) + DAY_MS / 4)),
    ).toISOString(),
  };
  const [{ timeline, gaps }, { notices, action }, ...pages] = await Promise.all([
    activity(request.log, { workload }, period),
    freezeState(request, 'workload', workload),
    ...leaves.map((leaf) => part.entryAt(request, leaf)),
  ]);
  const cited = pages.flatMap(({ entries }) => entries.map(({ entry }) => entry));
  if (cited.length < leaves.length) gaps.push("some cited entries are pruned or outside your role's scope");
  const scope = { workload, since: period.since };
  const fields: [string, Inline][] = [
    ['Workload', { ...part.code(workload), href: viewLink('/workload', { id: workload, ...period }) }],
    ['Key', key ? part.keyLink(request, key) : 'no single key'],
    ['First seen', formatTime(firstAt, 'second')],
    [
      'Last seen',
      `${formatTime(lastAt, 'second')}${found.count > 1 ? ` (seen ${formatCount(found.count)} times)` : ''}`,
    ],
    ['Response', found.frozen ? 'froze the workload' : 'notified'],
    ['Recorded in', { leaf: found.leafIndex }],
  ];
  const actions: Block[] = [
    {
      type: 'text',
      text: { text: 'What would a compromise of this workload reach?', href: viewLink('/impact', scope) },
    },
    action,
  ];
  if (found.acknowledged)
    fields.push([
      'Acknowledged',
      `${formatTime(found.acknowledgedAt)} by ${found.acknowledgedBy}: ${found.acknowledgedReason}`,
    ]);
  else
    actions.push(
      part.commandBlock(
        request,
        'Close it as expected behaviour',
        lastmileLine`findings acknowledge ${id} --reason '…'`,
      ),
      part.commandBlock(
        request,
        'Close it as misuse',
        lastmileLine`findings acknowledge ${id} --misuse --reason '…'`,
      ),
    );
  return {
    title: `Finding ${found.id}`,
    subtitle: signalBadge(found),
    gaps,
    sections: [
      {
        blocks: [
          { type: 'notice', tone: found.acknowledged ? 'good' : 'warning', text: found.text },
          ...notices,
        ],
      },
      { title: 'Actions', half: true, blocks: actions },
      { title: 'Details', half: true, blocks: [{ type: 'fields', fields }] },
      { title: "The workload's uses and denials", blocks: [{ ...timeline, markers: markersOf([found]) }] },
      { title: 'Cited entries', blocks: part.entryTable(request, cited, 'No cited entry is readable.') },
    ],
  };
}

export function findingTable(request: ViewRequest, rows: readonly Finding[]): Block[] {
  return part.table(
    rows,
    {
      Finding: ({ id }) => ({ text: id, href: viewLink('/finding', { id }) }),
      Signal: signalBadge,
      Workload: ({ workload }) => part.workloadLink(request, workload),
      Explanation: ({ id, text }) => [`${text} `, { text: 'Entries', href: viewLink('/finding', { id }) }],
      'Last seen': ({ lastAt }) => formatTime(lastAt),
    },
    'No findings.',
  );
}

export function markersOf(rows: readonly Finding[]): NonNullable<Timeline['markers']> {
  return rows.map(({ id, signal, firstAt }) => ({
    at: Date.parse(firstAt),
    label: `${id}: ${signal}`,
    href: viewLink('/finding', { id }),
  }));
}

function signalBadge({ signal, frozen, acknowledged }: Finding): Link {
  return { text: signal, tone: acknowledged ? 'good' : frozen || signal === 'canary' ? 'bad' : 'warning' };
}
