/** Builds the sections, tables and citations that all reports share. */

import { activationAuthor, authorshipOf, authorText, isAnnounced } from '../../audit/entry/policy-author.ts';
import { advice, mention } from '../../common/advice.ts';
import { code, notice, paragraph } from '../document/builders.ts';
import type { Block, Inline, Section } from '../document/document.ts';
import { formatCount, formatTime } from '../document/format.ts';
import type { Change, Finding } from './log-records.ts';

type Cited = { readonly origin?: string | undefined; readonly leaf: number };

export const list = (items: readonly Inline[]): Block[] =>
  items.length > 0 ? [{ type: 'list', items }] : [];
export const cited = ({ origin, leaf }: Cited): Inline => [origin ? `${origin} ` : '', { leaf }];

export function when({ time, leaf, origin }: Partial<Cited> & { readonly time: string }): Inline {
  return [formatTime(time, 'second'), leaf === undefined ? '' : [' ', cited({ origin, leaf })]];
}

/** Returns `by NAME`, or `announced by NAME` if the author is only a claim. */
export function byline(change: Change): Inline {
  return isAnnounced(change.detail) ? actor(change) : ['by ', actor(change)];
}

export function actor(change: Change): Inline {
  const { by, byBroker, kind, operation, detail } = change;
  if (kind === 'policy' && operation === 'activate') return policyAuthor(change);
  if (kind === 'software-generation' || detail['lines'] !== undefined) return filesAuthor(change);
  if (/^log\.(restore|accept)$/.test(operation)) return "an operator on the broker's host";
  return by === 'lastmile' ? 'the broker, automatically' : [byBroker ? 'the broker, for ' : '', code(by)];
}

function policyAuthor({ by, detail, proposedBy }: Change): Inline {
  const author = activationAuthor(detail, by === 'lastmile' ? undefined : code(by));
  if (proposedBy === undefined) return author;
  return proposedBy === by ? [author, ', who proposed it'] : [author, ', proposed by ', code(proposedBy)];
}

/** Whoever reloads the files did not necessarily edit them. */
function filesAuthor({ by, operation, detail }: Change): Inline {
  const author = isAnnounced(detail)
    ? `announced by ${authorText(authorshipOf(detail))}`
    : 'an unknown author of the files';
  const isReloadedByOther = operation === 'Admin.ReloadConfiguration' && by !== detail['by'];
  return isReloadedByOther ? [author, ', reloaded by ', code(by)] : author;
}

export function findingText({ text, asRaised }: Finding): string {
  return asRaised ? `${text} (as first raised, without later repeats)` : text;
}

/** @param detector the state in Audit.ListFindings, or null if it could not be read */
export function detectorWarnings(detector: string | null): string[] {
  const text = `Anomaly detection is ${detector ?? 'in an unknown state'}, so misuse may have raised no finding.`;
  return detector === 'running' ? [] : [text];
}

export function detectorNotice(detector: string | null): Block[] {
  return detectorWarnings(detector).map((text) => notice('warning', text));
}

export function noneIn({ gaps }: { readonly gaps: readonly unknown[] }): string {
  return gaps.length > 0 ? 'None was found, but the report is incomplete.' : 'None.';
}

/** Omits the sections that have no blocks. */
export function sectionsOf(byTitle: Record<string, readonly (Block | readonly Block[])[]>): Section[] {
  return Object.entries(byTitle)
    .map(([title, parts]) => ({ ...(title && { title }), blocks: parts.flat() }))
    .filter(({ blocks }) => blocks.length > 0);
}

/** Omits the fields that are empty or zero. */
export function fields(byName: Record<string, Inline | number>): Block {
  const shown = Object.entries(byName).filter(([, value]) => value);
  return { type: 'fields', fields: shown.map(([name, value]) => [name, inline(value)]) };
}

const inline = (value: Inline | number): Inline => (typeof value === 'number' ? formatCount(value) : value);

/** Shows at most `limit` rows, and says how many it omits. Without `empty`, a table without rows is left out. */
export function table<Row>(
  rows: readonly Row[],
  columns: Readonly<Record<string, (row: Row) => Inline | number>>,
  empty = '',
  limit = 500,
): Block[] {
  if (rows.length === 0 && empty === '') return [];
  const cells = rows.slice(0, limit).map((row) => Object.values(columns).map((cell) => inline(cell(row))));
  const block: Block = { type: 'table', columns: Object.keys(columns), rows: cells, empty };
  const omitted = `${formatCount(rows.length - limit)} more are not shown. The JSON format has all.`;
  return rows.length > limit ? [block, paragraph(omitted)] : [block];
}

const NOTE = advice`A number after # is an audit entry, which ${mention('audit show')} prints and proves.`;
export const CITATION_NOTE: Section = { blocks: [paragraph(NOTE)] };
