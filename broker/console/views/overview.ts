/** The Overview: activity in the period, and the current alarms, findings, tokens and rotations. */

import { logsOf } from '../../audit/query/multi-log.ts';
import type { LogQueries } from '../../audit/query/queries.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import { activity } from '../../evidence/document/activity.ts';
import { command, notice, paragraph } from '../../evidence/document/builders.ts';
import type { Block, Document, Inline, Stat, Tone } from '../../evidence/document/document.ts';
import { formatCount, formatPeriod, formatTime } from '../../evidence/document/format.ts';
import { keyLink, searchLink, workloadLink } from '../../evidence/document/links.ts';
import { messageText } from '../../evidence/document/message.ts';
import { confirmedFindings } from '../../evidence/impact/logged-findings.ts';
import { hasAllFindings } from '../../evidence/query/findings-coverage.ts';
import { stallOf } from '../../evidence/reports/rotation-on-time.ts';
import { usedUpLimits, usedUpText } from '../../evidence/reports/used-up-limits.ts';
import { someOf } from '../../evidence/shared/lists.ts';
import { tokenProblems } from '../../evidence/shared/token-problems.ts';
import { formatFindingId } from '../../incident/findings/finding-id.ts';
import type { ListFindingsResponse__Output } from '../../proto/gen/lastmile/v1/ListFindingsResponse.ts';
import type { Rotation__Output } from '../../proto/gen/lastmile/v1/Rotation.ts';
import { accessNews } from './access-news.ts';
import { alarmBlocks } from './alarms.ts';
import { findingTable, markersOf } from './findings.ts';
import { headline } from './headline.ts';
import type { Finding } from './misuse.ts';
import * as part from './parts.ts';
import { panel, type ViewRequest } from './view.ts';

const PERCENT = new Intl.NumberFormat('en-US', { style: 'percent', maximumSignificantDigits: 2 });
const TOKEN_TONES: Readonly<Record<string, Tone>> = { ready: 'good', down: 'bad', blocked: 'bad' };
const TOP = 5;
const MAX_FINDINGS = 3;

export async function overview(request: ViewRequest): Promise<Document> {
  const { client, log, period } = request;
  let detector: ListFindingsResponse__Output | undefined;
  let history: readonly Finding[] = [];
  const totals = await activity(log, {}, period);
  const allowed = part.usesOf(totals);
  const [workloads, keys, findings, tokens, rotations, alarms, news, limits] = await Promise.all([
    part.usageBy(log, allowed, 'workload'),
    part.usageBy(log, { ...allowed, allOf: [...(allowed.allOf ?? []), { not: { key: '' } }] }, 'key'),
    panel(async () => {
      const all = await client.audit('ListFindings', { includeAcknowledged: true });
      detector = { ...all, findings: all.findings.filter(({ acknowledged }) => !acknowledged) };
      // If the response was cut short, acknowledged findings must not displace open ones.
      if (all.problems.length > 0) detector.findings = (await client.audit('ListFindings', {})).findings;
      history = [...detector.findings, ...all.findings.filter(({ acknowledged }) => acknowledged)];
      return await findingBlocks(request, detector);
    }),
    panel(() => tokenBlocks(request)),
    panel(() => rotationBlocks(request)),
    panel(() => alarmBlocks(request)),
    panel(() => accessNews(request)),
    limitBlocks(request),
  ]);
  const isWhole = detector?.problems.length === 0 && detector.state !== 'off';
  const worst = await panel(async () =>
    headline(request, isWhole ? history : await withConfirmed(log, history)),
  );
  const { banners = [], remarks = [] } = Object.groupBy(worst, ({ type }) =>
    type === 'notice' ? 'banners' : 'remarks',
  );
  const share = PERCENT.format(totals.denials / Math.max(1, totals.uses + totals.denials + totals.rejected));
  const [uses, denials, ...rejections] = part.activityStats(totals);
  const stats: Stat[] = [
    { ...uses, note: 'allowed and performed' },
    { ...denials, note: `${share} of requests`, tone: undefined },
    ...rejections,
    { label: 'Active workloads', value: workloads.length, note: 'used a key', href: '/workload' },
    { label: 'Active keys', value: keys.length, note: 'were used', href: '/key' },
    { label: 'Open findings', href: '/findings', ...findingStat(detector) },
  ];
  const markers = markersOf(detector?.findings ?? []);
  const busiest = (rows: part.Usage[], label: (name: string) => Inline): Block =>
    part.usageBars(rows.slice(0, TOP), label, 'No key was used in this period.');
  return {
    title: 'Overview',
    subtitle: formatPeriod(period),
    gaps: [...totals.gaps, ...(detector?.problems ?? [])],
    sections: [
      { blocks: [...banners, ...limits.notices, ...news, { type: 'stats', stats }, ...remarks] },
      { title: 'Alarms', blocks: [...alarms, ...limits.caveats] },
      { title: 'Uses and denials', blocks: [{ ...totals.timeline, markers, markerName: 'Open findings' }] },
      { title: 'Open findings', blocks: findings },
      { title: 'Busiest workloads', half: true, blocks: [busiest(workloads, workloadLink)] },
      { title: 'Busiest keys', half: true, blocks: [busiest(keys, keyLink)] },
      { title: 'Token health', half: true, blocks: tokens },
      { title: 'Rotations under way', half: true, blocks: rotations },
    ],
  };
}

/** The detector's list may be cut short or unreadable, and the log has every finding that was acknowledged as misuse. */
async function withConfirmed(log: LogQueries, listed: readonly Finding[]): Promise<Finding[]> {
  const logged = (await confirmedFindings(logsOf(log))).map((one) => ({
    ...one,
    id: formatFindingId(one.id, one.source.origin || undefined),
  }));
  const known = new Set(listed.map(({ id }) => id));
  return [...listed, ...logged.filter(({ id }) => !known.has(id))];
}

/** A lifetime budget may be meant to be used up, and has an alarm if it is watched. */
async function limitBlocks({ client }: ViewRequest): Promise<{ notices: Block[]; caveats: Block[] }> {
  const { limits, unknown } = await usedUpLimits(client);
  const refusing = limits.filter(({ resetsAt }) => resetsAt !== '');
  // One limit that many callers have used up must not hide another.
  const byLimit = [...Map.groupBy(refusing, ({ limit }) => limit).values()];
  const notices = byLimit.slice(0, TOP).flatMap(([first, ...others]) => {
    const more = others.length > 0 ? `, and for ${formatCount(others.length)} more` : '';
    return first === undefined ? [] : notice('warning', ['The limit ', usedUpText(first), `${more}.`]);
  });
  const rest = byLimit.slice(TOP).map(([first]) => first?.limit ?? '');
  if (rest.length > 0) notices.push(notice('warning', `More limits are used up: ${someOf(rest, TOP)}.`));
  return { notices, caveats: unknown === '' ? [] : [paragraph(`Other limits may be used up: ${unknown}.`)] };
}

/** Zero looks good only if the detector is running and its answer is complete. */
function findingStat(detector: ListFindingsResponse__Output | undefined): Omit<Stat, 'label'> {
  if (detector === undefined) return { value: '–', note: 'not available' };
  const { findings, state, scoped } = detector;
  const note = `detection is ${state}`;
  if (findings.length > 0) return { value: findings.length, note, tone: 'bad' };
  const isClear = state === 'running' && !scoped && hasAllFindings(detector);
  return { value: state === 'off' ? '–' : 0, note, tone: isClear ? 'good' : undefined };
}

async function findingBlocks({ log }: ViewRequest, detector: ListFindingsResponse__Output): Promise<Block[]> {
  const { findings, state, learningUntil } = detector;
  const learning = learningUntil && ` The detector is learning until ${formatTime(learningUntil)}.`;
  const empty = state === 'off' ? 'Anomaly detection is off.' : `No open findings.${learning}`;
  const blocks = await findingTable(log, findings.slice(0, MAX_FINDINGS), empty);
  const all = { text: `Show all ${formatCount(findings.length)} open findings`, href: '/findings' };
  if (findings.length > MAX_FINDINGS) blocks.push(paragraph(all));
  if (findings[0] !== undefined)
    blocks.push(command('Review the newest finding', lastmileLine`findings show ${findings[0].id}`));
  return blocks;
}

async function tokenBlocks({ client, period }: ViewRequest): Promise<Block[]> {
  const { tokens } = await client.admin('ListTokens', {});
  const blocks = part.table(tokens, 'No token is configured.', {
    Token: ({ name, serial, knownSerial }) => {
      const token = knownSerial || serial;
      return { text: name, href: token ? searchLink({ token, ...period }) : undefined };
    },
    State: ({ state }) => ({ text: state, tone: TOKEN_TONES[state] ?? 'warning' }),
    Model: ({ model }) => model,
  });
  const problems = tokens.flatMap((token) => tokenProblems(token, TOP).problems);
  blocks.push(...problems.slice(0, TOP).map((text) => notice('warning', messageText(text))));
  if (problems.length > 0 || tokens.some(({ state }) => state !== 'ready'))
    blocks.push(command('List every token problem', lastmileLine`tokens list`));
  return blocks;
}

async function rotationBlocks({ client }: ViewRequest): Promise<Block[]> {
  const rotations = (await client.admin('ListRotations', {})).rotations.filter(({ step }) => step !== '');
  const blocks = part.table(rotations, 'No rotation is under way.', {
    Key: ({ key }) => keyLink(key),
    'Next step': ({ step }) => step,
    Due: dueCell,
  });
  for (const { key } of rotations.filter(({ paused }) => paused).slice(0, TOP))
    blocks.push(
      command(`Resume the rotation of ${key}`, lastmileLine`keys rotation resume ${key} --reason '…'`),
    );
  return blocks;
}

function dueCell(rotation: Rotation__Output): Inline {
  const stall = stallOf(rotation);
  if (stall === 'paused') return { text: stall, tone: 'warning' };
  if (stall === 'blocked') return [{ text: stall, tone: 'bad' }, ' ', messageText(rotation.problem)];
  return rotation.awaited || formatTime(rotation.dueAt);
}
