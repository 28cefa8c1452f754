/** The Findings views: the detector's findings, and one finding on its workload's timeline. */

import { valuesOf } from '../../audit/query/dimensions.ts';
import type { LogQueries } from '../../audit/query/queries.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import { suggest } from '../../common/advice.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { activity } from '../../evidence/document/activity.ts';
import { code, command, fields, joined, notice, paragraph } from '../../evidence/document/builders.ts';
import type { Block, Document, Inline, Link, Timeline } from '../../evidence/document/document.ts';
import {
  citedCaller,
  patternText,
  responseText,
  severityText,
} from '../../evidence/document/finding-text.ts';
import { formatTime } from '../../evidence/document/format.ts';
import { keyLink, viewLink, workloadLink } from '../../evidence/document/links.ts';
import { windowBefore } from '../../evidence/impact/theft-window.ts';
import { hasAllFindings } from '../../evidence/query/findings-coverage.ts';
import { severityOf } from '../../incident/anomaly/severity.ts';
import { WRONG_NETWORK } from '../../incident/anomaly/signals.ts';
import { parseFindingId } from '../../incident/findings/finding-id.ts';
import type { AnomalyFinding__Output as Finding } from '../../proto/gen/lastmile/v1/AnomalyFinding.ts';
import { findingRepeats, findingText } from './finding-links.ts';
import { freezeState } from './freezes.ts';
import { credentialLink } from './impact-links.ts';
import * as part from './parts.ts';
import type { ViewRequest } from './view.ts';

const DAY_MS = 86_400_000;
const SEVERAL_CREDENTIALS =
  'The cited entries have several credentials, and some may be genuine. Open each one under Details before you freeze it.';
const FREEZE_COPIED =
  'Freeze the credential. That also stops the original, so give the workload a new one first';
const FREEZE_CREDENTIAL = 'Freeze only the credential. Replicas with their own credentials keep working';

export async function findings({ client, log, period }: ViewRequest): Promise<Document> {
  const [answer, { timeline, gaps }] = await Promise.all([
    client.audit('ListFindings', { includeAcknowledged: true }),
    activity(log, {}, period),
  ]);
  const { state, learningUntil, origin, problems, expected = [] } = answer;
  const open = answer.findings.filter(({ acknowledged }) => !acknowledged);
  const closed = answer.findings.filter(
    ({ acknowledged, firstAt, lastAt }) => acknowledged && lastAt >= period.since && firstAt < period.until,
  );
  const markers = markersOf([...open, ...closed]);
  const learning = learningUntil && ` until ${formatTime(learningUntil)}`;
  return {
    title: 'Findings',
    subtitle: [
      `The detector of ${origin} is `,
      { text: state + learning, tone: state === 'running' ? 'good' : 'warning' },
    ],
    gaps: [...problems, ...gaps],
    sections: [
      { title: 'Open, from any period', blocks: await findingTable(log, open) },
      { title: 'Findings on the timeline', blocks: [{ ...timeline, markers }] },
      { title: 'Acknowledged or expected, from this period', blocks: await findingTable(log, closed) },
      ...(expected.length > 0
        ? [{ title: 'Expected patterns', blocks: expected.map((one) => paragraph(patternText(one))) }]
        : []),
    ],
  };
}

export async function finding(request: ViewRequest): Promise<Document> {
  const id = request.params.get('id') ?? '';
  const answer = id === '' ? undefined : await request.client.audit('ListFindings', { id });
  const found = answer?.findings[0];
  if (found === undefined && answer && !hasAllFindings(answer)) {
    throw new CliError(EXIT.incomplete, `\`${id}\` was not found, but findings may be missing`, {
      advice: 'see the reasons under Findings',
    });
  }
  if (found === undefined)
    throw new CliError(EXIT.usage, `there is no finding \`${id}\` that your role can see`, {
      advice: 'choose one under Findings',
    });
  const { workload, key, firstAt, lastAt, leaves } = found;
  const { origin } = parseFindingId(found.id);
  const last = Date.parse(lastAt);
  // Show the day before the finding, because the finding is a departure from it.
  const period = {
    since: new Date(Date.parse(firstAt) - DAY_MS).toISOString(),
    until: new Date(Math.max(last + 1, Math.min(Date.now(), last + DAY_MS / 4))).toISOString(),
  };
  const [{ timeline, gaps }, ...pages] = await Promise.all([
    activity(request.log, { workload }, period),
    ...leaves.map((leaf) => part.entryAt(request.log, leaf, origin)),
  ]);
  const cited = pages.flatMap(({ entries }) => entries.map(({ entry }) => citedCaller(entry)));
  if (cited.length < leaves.length) gaps.push("some cited entries are pruned or outside your role's scope");
  const credentials = [...new Set(cited.flatMap(({ credential }) => credential ?? []))];
  const related = credentials.map((one) => `credential ${one}`);
  const { notices, action, freezes } = await freezeState(request, 'workload', workload, related);
  const impact = (of: object): string => viewLink('/impact', { ...of, since: windowBefore(firstAt) });
  const peer = [...new Set(cited.flatMap((entry) => valuesOf(entry, 'peer')))];
  const like = found.signal === 'new-network' ? { peer } : { credential: credentials };
  const repeats = await findingRepeats(request.log, found, like);
  const text = await findingText(request.log, found);
  const details: [string, Inline][] = [
    ['Workload', code(workload, viewLink('/workload', { id: workload, ...period }))],
    [
      'Credential',
      credentials.length > 0
        ? joined(credentials.map((one) => code(one, impact({ credential: one }))))
        : 'not recorded',
    ],
    ['Address', peer.join(', ') || 'not recorded'],
    ['Key', keyLink(key) || 'no single key'],
    ['First seen', formatTime(firstAt, 'second')],
    ['Last seen', [formatTime(lastAt, 'second'), repeats]],
    ['Severity', severityText(found)],
    ['Response', responseText(found)],
    ['Recorded in', { leaf: found.leafIndex, log: origin }],
  ];
  const captions = captionsOf(found.signal);
  const actions = [
    paragraph({ text: 'If this is a theft, what did the thief do?', href: impact({ workload }) }),
    ...(credentials.length > 1 ? [paragraph(SEVERAL_CREDENTIALS)] : []),
    ...credentials
      .filter((one) => credentials.length === 1 && !freezes.some(({ subject }) => subject === one))
      .map((one) => command(captions.freeze, lastmileLine`freeze credential ${one} --reason '…'`)),
    action,
  ];
  const { acknowledged, acknowledgedAt, acknowledgedBy, acknowledgedReason } = found;
  if (acknowledged)
    details.push([
      'Acknowledged',
      `${formatTime(acknowledgedAt)} by ${acknowledgedBy}: ${acknowledgedReason}`,
    ]);
  else {
    actions.push(
      command('Close it as misuse', lastmileLine`findings acknowledge ${id} --misuse --reason '…'`),
      command(captions.close, lastmileLine`findings acknowledge ${id} --reason '…'`),
    );
  }
  return {
    title: `Finding ${found.id}`,
    subtitle: signalBadge(found),
    gaps,
    sections: [
      { blocks: [notice(found.misuse ? 'bad' : acknowledged ? 'good' : 'warning', text), ...notices] },
      { title: 'Actions', half: true, blocks: actions },
      { title: 'Details', half: true, blocks: [fields(details)] },
      { title: "The workload's uses and denials", blocks: [{ ...timeline, markers: markersOf([found]) }] },
      {
        title: 'Cited entries',
        blocks: part.entryTable(cited, 'No cited entry is readable.', {
          Address: ({ peer }) => peer ?? '',
          Credential: ({ credential }) =>
            credential ? credentialLink(credential, windowBefore(firstAt)) : '',
        }),
      },
    ],
  };
}

export async function findingTable(
  log: LogQueries,
  rows: readonly Finding[],
  empty = 'No findings.',
): Promise<Block[]> {
  const shown: (Finding & { linked: Inline })[] = [];
  const alertsFirst = rows.toSorted((a, b) => severityOf(a).localeCompare(severityOf(b)));
  for (const row of alertsFirst.slice(0, part.MAX_ROWS))
    shown.push({ ...row, linked: await findingText(log, row) });
  const blocks = part.table(shown, empty, {
    Finding: ({ id }) => ({ text: parseFindingId(id).id, href: viewLink('/finding', { id }) }),
    Signal: signalBadge,
    Severity: (one) => (one.expected ? 'expected' : severityOf(one)),
    Workload: ({ workload }) => workloadLink(workload),
    'What happened': ({ linked }) => linked,
    'Last seen': ({ lastAt }) => formatTime(lastAt),
  });
  const more = [
    `Showing ${shown.length} of ${rows.length} rows. `,
    suggest(lastmileLine`findings list --all`),
    ' lists them all.',
  ];
  return rows.length > shown.length ? [...blocks, paragraph(more)] : blocks;
}

export function markersOf(rows: readonly Finding[]): NonNullable<Timeline['markers']> {
  return rows.map(({ id, signal, firstAt }) => ({
    at: Date.parse(firstAt),
    label: `${id}: ${signal}`,
    href: viewLink('/finding', { id }),
  }));
}

function signalBadge({ signal, severity, frozen, acknowledged, misuse }: Finding): Link {
  if (misuse) return { text: `${signal} (misuse)`, tone: 'bad' };
  return {
    text: signal,
    tone: acknowledged ? 'good' : frozen || severityOf({ signal, severity }) === 'alert' ? 'bad' : 'warning',
  };
}

function captionsOf(signal: string): { readonly freeze: string; readonly close: string } {
  if (signal !== WRONG_NETWORK) return { freeze: FREEZE_CREDENTIAL, close: 'Close it as expected behaviour' };
  return { freeze: FREEZE_COPIED, close: "Close it once the workload's rules have this network" };
}
