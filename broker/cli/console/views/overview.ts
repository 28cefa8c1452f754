/** The Overview: activity in the period, and the current findings, tokens and rotations. */

import { type Counts, countAll } from '../../../audit/query/queries.ts';
import { lastmileLine } from '../../../common/command-hint.ts';
import type { ListFindingsResponse__Output } from '../../../proto/gen/lastmile/v1/ListFindingsResponse.ts';
import { activity } from '../../document/activity.ts';
import type { Block, Document, Inline, Stat } from '../../document/document.ts';
import { formatCount, formatTime } from '../../document/format.ts';
import { searchLink } from '../../document/links.ts';
import { panel, type ViewRequest } from './view.ts';

const USES = { kind: 'key-use', decision: 'allow' };
const PERCENT = new Intl.NumberFormat('en-US', { style: 'percent', maximumSignificantDigits: 2 });
const TOP = 5;
const MAX_FINDINGS = 3;

export async function overview(request: ViewRequest): Promise<Document> {
  const { client, log, period, link } = request;
  let detector: ListFindingsResponse__Output | undefined;
  const [{ uses, denials, denialsLink, timeline, gaps }, workloads, keys, findings, tokens, rotations] =
    await Promise.all([
      activity(log, {}, period),
      countAll(log, { ...USES, ...period }, ['workload']),
      countAll(log, { ...USES, ...period, not: { key: '' } }, ['key']),
      panel(async () => {
        detector = await client.audit('ListFindings', {});
        return findingBlocks(request, detector);
      }),
      panel(() => tokenBlocks(request)),
      panel(() => rotationBlocks(request)),
    ]);
  const share = PERCENT.format(denials / Math.max(1, uses + denials));
  const usesLink = searchLink(USES, period);
  const stats: Stat[] = [
    { label: 'Key uses', value: uses, note: 'allowed by the policy', href: usesLink },
    {
      label: 'Denials',
      value: denials,
      note: `${share} of requests`,
      href: denialsLink,
    },
    {
      label: 'Active workloads',
      value: workloads.groups.length,
      note: 'used a key',
      href: link('/workload'),
    },
    { label: 'Active keys', value: keys.groups.length, note: 'were used', href: link('/key') },
    { label: 'Open findings', href: link('/findings'), ...findingStat(detector) },
  ];
  const markers = (detector?.findings ?? []).map(({ id, signal, firstAt }) => ({
    at: Date.parse(firstAt),
    label: `Open finding ${id}: ${signal}`,
    href: link('/finding', { id }),
  }));
  return {
    title: 'Overview',
    subtitle: `${formatTime(period.since)} to ${formatTime(period.until)}`,
    gaps: [...gaps, ...(detector?.problems ?? [])],
    sections: [
      { blocks: [{ type: 'stats', stats }] },
      { title: 'Uses and denials', blocks: [{ ...timeline, markers, markerName: 'Open findings' }] },
      { title: 'Open findings', blocks: findings },
      { title: 'Busiest workloads', half: true, blocks: [busiest(request, 'workload', workloads)] },
      { title: 'Busiest keys', half: true, blocks: [busiest(request, 'key', keys)] },
      { title: 'Token health', half: true, blocks: tokens },
      { title: 'Rotations under way', half: true, blocks: rotations },
    ],
  };
}

function busiest({ link, period }: ViewRequest, dimension: 'workload' | 'key', { groups }: Counts): Block {
  const bars = groups.slice(0, TOP).map(({ values: [name = ''], count }) => ({
    label: {
      text: name,
      code: true,
      href: link(`/${dimension}`, dimension === 'key' ? { name } : { id: name }),
    },
    value: count,
    href: searchLink({ ...USES, [dimension]: name }, period),
  }));
  return { type: 'bars', bars, empty: 'No key was used in this period.' };
}

/** Zero looks good only if the detector is running and its answer is complete. */
function findingStat(detector: ListFindingsResponse__Output | undefined): Omit<Stat, 'label'> {
  if (detector === undefined) return { value: '–', note: 'not available' };
  const { findings, state, problems, scoped, otherOrigins } = detector;
  const note = `detection is ${state}`;
  if (findings.length > 0) return { value: findings.length, note, tone: 'bad' };
  const isClear = state === 'running' && !scoped && problems.length + otherOrigins.length === 0;
  return { value: state === 'off' ? '–' : 0, note, tone: isClear ? 'good' : undefined };
}

function findingBlocks({ link, command }: ViewRequest, detector: ListFindingsResponse__Output): Block[] {
  const { findings, state, learningUntil } = detector;
  const rows = findings
    .slice(0, MAX_FINDINGS)
    .map(({ id, signal, workload, text, lastAt, frozen }): Inline[] => [
      { text: id, href: link('/finding', { id }) },
      { text: signal, tone: frozen || signal === 'canary' ? 'bad' : 'warning' },
      { text: workload, code: true, href: link('/workload', { id: workload }) },
      text,
      formatTime(lastAt),
    ]);
  const learning =
    learningUntil === '' ? '' : ` The detector is learning until ${formatTime(learningUntil)}.`;
  const empty = state === 'off' ? 'Anomaly detection is off.' : `No open findings.${learning}`;
  const blocks: Block[] = [
    { type: 'table', columns: ['Finding', 'Signal', 'Workload', 'What happened', 'Last seen'], rows, empty },
  ];
  if (findings.length > MAX_FINDINGS)
    blocks.push({
      type: 'text',
      text: { text: `Show all ${formatCount(findings.length)} open findings`, href: link('/findings') },
    });
  if (findings[0] !== undefined)
    blocks.push({
      type: 'command',
      purpose: 'Review the newest finding',
      command: command(lastmileLine`findings show ${findings[0].id}`),
    });
  return blocks;
}

async function tokenBlocks({ client, period, command }: ViewRequest): Promise<Block[]> {
  const { tokens } = await client.admin('ListTokens', {});
  const rows = tokens.map(({ name, state, model, serial, knownSerial }): Inline[] => {
    const href = searchLink({ token: knownSerial || serial }, period);
    const tone = state === 'ready' ? 'good' : ['down', 'blocked'].includes(state) ? 'bad' : 'warning';
    return [{ text: name, href: knownSerial || serial ? href : undefined }, { text: state, tone }, model];
  });
  const problems = tokens.flatMap(({ name, advice, unusableKeys }) =>
    [advice, ...unusableKeys.map((key) => `cannot use ${key}`)]
      .filter((text) => text !== '')
      .map((text): Block => ({ type: 'notice', tone: 'warning', text: `${name}: ${text}` })),
  );
  const blocks: Block[] = [
    { type: 'table', columns: ['Token', 'State', 'Model'], rows, empty: 'No token is configured.' },
    ...problems.slice(0, TOP),
  ];
  if (problems.length > 0 || tokens.some(({ state }) => state !== 'ready'))
    blocks.push({
      type: 'command',
      purpose: 'List every token problem',
      command: command(lastmileLine`tokens list`),
    });
  return blocks;
}

async function rotationBlocks({ client, link, command }: ViewRequest): Promise<Block[]> {
  const rotations = (await client.admin('ListRotations', {})).rotations.filter(({ step }) => step !== '');
  const rows = rotations.map(({ key, step, dueAt, paused, problem, awaited }): Inline[] => [
    { text: key, code: true, href: link('/key', { name: key }) },
    step,
    paused
      ? { text: 'paused', tone: 'warning' }
      : problem === ''
        ? awaited || formatTime(dueAt)
        : [{ text: 'blocked', tone: 'bad' }, ` ${problem}`],
  ]);
  const resume = rotations.filter(({ paused }) => paused).slice(0, TOP);
  return [
    { type: 'table', columns: ['Key', 'Next step', 'Due'], rows, empty: 'No rotation is under way.' },
    ...resume.map(
      ({ key }): Block => ({
        type: 'command',
        purpose: `Resume the rotation of ${key}`,
        command: command(lastmileLine`keys rotation resume ${key} --reason '…'`),
      }),
    ),
  ];
}
