/** The Alarms view and its panel in the Overview, which show what `lastmile status` opens with. */

import type { CommandLine } from '../../base/command-hint.ts';
import type { AlarmKind } from '../../common/alarms/kinds/kind.ts';
import { ALARM_KINDS } from '../../common/alarms/kinds/table.ts';
import { stepPurpose, stepText } from '../../common/alarms/remedy-text.ts';
import { command, notice, paragraph } from '../../evidence/document/builders.ts';
import type { Block, Document, Section, Tone } from '../../evidence/document/document.ts';
import { formatCount } from '../../evidence/document/format.ts';
import { messageText } from '../../evidence/document/message.ts';
import {
  type AlarmGroup,
  acceptedText,
  type Cause,
  causesIn,
  healthText,
  isHealthy,
} from '../../evidence/shared/alarms.ts';
import type { GetStatusResponse__Output as Status } from '../../proto/gen/lastmile/v1/GetStatusResponse.ts';
import type { RemedyStep__Output as Step } from '../../proto/gen/lastmile/v1/RemedyStep.ts';
import type { ViewRequest } from './view.ts';

const TONES: Readonly<Record<string, Tone>> = { critical: 'bad', warning: 'warning', info: 'good' };
const MIN_IN_OVERVIEW = 3;

export async function alarms({ client }: ViewRequest): Promise<Document> {
  const status = await client.admin('GetStatus', {});
  const { open = [], accepted = [] } = Object.groupBy(causesIn(status), (one) =>
    one.accepted === '' ? 'open' : 'accepted',
  );
  const sections: Section[] = [{ blocks: [verdict(status)] }, ...open.map(alarmSection)];
  if (accepted.length > 0) {
    sections.push({ title: 'Accepted risks', blocks: [{ type: 'list', items: accepted.map(acceptedText) }] });
  }
  return { title: 'Alarms', subtitle: `The present state of ${status.origin}`, gaps: [], sections };
}

export async function alarmBlocks({ client }: ViewRequest): Promise<Block[]> {
  const status = await client.admin('GetStatus', {});
  const groups = causesIn(status);
  if (groups.length === 0) return [verdict(status)];
  const needed = groups.filter(({ needsPerson }) => needsPerson);
  const shown = forOverview(needed);
  const rest = needed.length - shown.length;
  const text =
    rest > 0 ? `Show ${formatCount(rest)} more, and all remedies` : 'Show all alarms and their remedies';
  return [verdict(status), ...shown.map(summaryBlock), paragraph({ text, href: '/alarms' })];
}

/** Shows every kind of fault, so that none hides another. Repeats of a kind, and then standing risks, get the places left. */
function forOverview(worstFirst: readonly Cause[]): Cause[] {
  const kinds: Readonly<Partial<Record<string, AlarmKind>>> = ALARM_KINDS;
  const { fault = [], standing = [] } = Object.groupBy(worstFirst, ({ id, severity }) =>
    kinds[id]?.isAcceptable && severity !== 'critical' ? 'standing' : 'fault',
  );
  const firsts = [...Map.groupBy(fault, ({ id }) => id).values()].flatMap((same) => same.slice(0, 1));
  const wanted = [...new Set([...firsts, ...fault, ...standing])];
  const shown = new Set(wanted.slice(0, Math.max(firsts.length, MIN_IN_OVERVIEW)));
  return [...fault, ...standing].filter((one) => shown.has(one));
}

function verdict(status: Status): Block {
  const others =
    status.brokers.length > 1 ? ` This covers only ${status.origin}, not the other members.` : '';
  return notice(toneOf(status), `${healthText(status)}.${others}`);
}

function toneOf(status: Status): Tone {
  if (isHealthy(status)) return 'good';
  if (status.state !== 'serving') return 'bad';
  return status.alarms.some(({ severity }) => severity === 'critical') ? 'bad' : 'warning';
}

function alarmSection(cause: Cause): Section {
  const { id, count, remedy, effects } = cause;
  const title = count > 1 ? `${id} (${count} alarms)` : id;
  const blocks = [summaryBlock(cause), ...remedy.map(stepBlock), ...effects.flatMap(effectBlocks)];
  return { title: title || 'Warning', blocks };
}

function effectBlocks({ id, severity, summary, remedy }: AlarmGroup): Block[] {
  const opening = [
    'Effect, ',
    { text: severity, tone: TONES[severity] },
    ': ',
    messageText(summary),
    ` (${id})`,
  ];
  return [paragraph(opening), ...remedy.map(stepBlock)];
}

function summaryBlock({ severity, summary }: AlarmGroup): Block {
  return paragraph([{ text: severity, tone: TONES[severity] }, ' ', messageText(summary)]);
}

function stepBlock(step: Step, index: number): Block {
  if (!isCommandLine(step.command)) return paragraph(messageText(`${index + 1}. ${stepText(step)}`));
  return command(messageText(`${index + 1}. ${stepPurpose(step) || 'run'}`), step.command);
}

/** The broker composed this field, but the wire format has only strings. It is empty in other kinds of step. */
function isCommandLine(field: string): field is CommandLine {
  return field.startsWith('lastmile ');
}
