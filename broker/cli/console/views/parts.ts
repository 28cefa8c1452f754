/** Builds the links, tables and commands that several views share. */

import { isKeyName } from '../../../../policy/names/key-name.ts';
import type { Entry } from '../../../audit/entry/entry-format.ts';
import { type Field, valuesOf } from '../../../audit/query/dimensions.ts';
import type { Filter } from '../../../audit/query/filter.ts';
import { allEntries, countAll, firstEntries, type Group } from '../../../audit/query/queries.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { rowsOf, withDecision } from '../../audit/query/counts.ts';
import { outcomeOf } from '../../audit/query/entry-table.ts';
import type { Activity } from '../../document/activity.ts';
import type { Block, Inline, Link, Stat } from '../../document/document.ts';
import { formatCount, formatTime } from '../../document/format.ts';
import { countLink, entriesHref } from './entry-links.ts';
import type { ViewRequest } from './view.ts';

const MAX_ROWS = 100;

export function code(text: string): Link {
  return { text, code: true };
}

export function joined(parts: readonly Inline[]): Inline {
  return parts.map((part, i) => (i === 0 ? part : [', ', part]));
}

export function workloadLink({ link }: ViewRequest, id: string): Link {
  return { ...code(id), href: id.startsWith('spiffe://') ? link('/workload', { id }) : undefined };
}

export function keyLink({ link }: ViewRequest, name = ''): Link {
  return { ...code(name), href: isKeyName(name) ? link('/key', { name }) : undefined };
}

export function commandBlock({ command }: ViewRequest, purpose: Inline, line: string): Block {
  return { type: 'command', purpose, command: command(line) };
}

/** Returns a table of the first rows, and says so if it omits any. */
export function table<Row>(
  rows: readonly Row[],
  columns: Readonly<Record<string, (row: Row) => Inline>>,
  empty: string,
  total: number = rows.length,
): Block[] {
  const shown = rows.slice(0, MAX_ROWS).map((row) => Object.values(columns).map((cell) => cell(row)));
  const text = `Showing ${shown.length} of ${formatCount(total)} rows. Choose a shorter period, or use Search.`;
  return [
    { type: 'table', columns: Object.keys(columns), rows: shown, empty },
    ...(total > shown.length ? [{ type: 'text', text } as const] : []),
  ];
}

export function entryTable(request: ViewRequest, entries: readonly Entry[], empty: string): Block[] {
  return table(
    entries,
    {
      Entry: ({ leaf }) => ({ leaf }),
      Time: ({ time }) => formatTime(time, 'second'),
      Outcome: outcomeBadge,
      Caller: ({ subject }) => workloadLink(request, subject),
      Operation: ({ operation }) => operation,
      Key: ({ key }) => (key ? keyLink(request, key) : ''),
      'Reason or rule': (entry) =>
        entry.kind === 'refusals'
          ? `${entry.reason ?? ''} ×${repeatsOf([entry])}`
          : (entry.reason ?? entry.rule ?? ''),
    },
    empty,
  );
}

export function outcomeBadge(entry: Entry): Link {
  const text = outcomeOf({ ...entry });
  return { text, tone: text === 'allow' ? 'good' : text === 'deny' ? 'bad' : 'warning' };
}

/** `entries` is empty if the entry is pruned, outside the role's scope, or not written yet. */
export function entryAt({ log }: ViewRequest, leaf: number): ReturnType<typeof firstEntries> {
  return firstEntries(log, {}, { from: leaf, before: leaf + 1 });
}

export function activityStats({ period }: ViewRequest, filter: Filter, totals: Activity): Stat[] {
  const { uses, denials, denialsLink } = totals;
  const href = entriesHref({ ...filter, kind: 'key-use', decision: 'allow', ...period });
  return [
    { label: 'Uses', value: uses, href },
    { label: 'Denials', value: denials, href: denialsLink, tone: denials > 0 ? 'bad' : undefined },
  ];
}

/** Returns the matching `refusals` entries, each of which stands for `detail.count` repeated denials. */
export async function refusalsIn({ log }: ViewRequest, filter: Filter): Promise<Entry[]> {
  const entries: Entry[] = [];
  for await (const { entry } of allEntries(log, { kind: 'refusals', allOf: [filter] })) entries.push(entry);
  return entries;
}

export function repeatsOf(refusals: readonly Entry[]): number {
  return refusals.reduce((sum, { detail }) => sum + (Number(detail?.['count']) || 0), 0);
}

export interface Usage extends Pick<Group, 'lastAt'> {
  readonly name: string;
  readonly allowed: number;
  readonly uses: Link;
  readonly denials: Link;
}

/** Counts the period's key uses and denials for each value of `by`, largest first. */
export async function usageBy(
  { log, period }: ViewRequest,
  filter: Filter,
  by: Field,
  { repeats }: Pick<Activity, 'repeats'> = { repeats: [] },
): Promise<Usage[]> {
  const selected = { ...filter, kind: 'key-use', ...period };
  const { groups } = await countAll(log, selected, withDecision([by]));
  const refusals = Map.groupBy(
    repeats.map(({ entry }) => entry),
    (entry) => valuesOf(entry, by)[0] ?? '',
  );
  return rowsOf(groups, [by]).map(({ values, allowed, denied, lastAt }) => {
    const own = { ...selected, [by]: values[0] };
    const uses = countLink(allowed, { ...own, decision: 'allow' });
    const merged = refusals.get(values[0]!) ?? [];
    const operation = [...new Set(merged.map((entry) => entry.operation))];
    const kinds = merged.length > 0 && {
      kind: undefined,
      anyOf: [{ kind: 'key-use' }, { kind: 'refusals', operation }],
    };
    const denials = countLink(denied + repeatsOf(merged), { ...own, ...kinds, decision: 'deny' });
    return { name: values[0]!, lastAt, allowed, uses, denials };
  });
}

export const USAGE_COLUMNS: Readonly<Record<string, (row: Usage) => Inline>> = {
  'Last request': ({ lastAt }) => formatTime(lastAt),
  Uses: ({ uses }) => uses,
  Denials: ({ denials }) => denials,
};

/** Returns undefined if the user's role lacks the method. */
export function ifAllowed<T>(call: Promise<T>): Promise<T | undefined> {
  return call.catch((error: unknown) => {
    if (error instanceof LastmileError && error.reason === 'POLICY_DENIED') return undefined;
    throw error;
  });
}
