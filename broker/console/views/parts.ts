/** Builds the tables and figures that several views share. */

import { isKeyName } from '../../../policy/names/key-name.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import { FAILURE_REASONS } from '../../audit/query/denials.ts';
import type { Field } from '../../audit/query/dimensions.ts';
import type { Filter } from '../../audit/query/filter.ts';
import { logsOf, mergedLog, originOf } from '../../audit/query/multi-log.ts';
import { firstEntries, type LogQueries } from '../../audit/query/queries.ts';
import { REJECTED, withoutRejections } from '../../audit/query/rejections.ts';
import type { RequestGroup } from '../../audit/query/request-counts.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { type Activity, countForPage } from '../../evidence/document/activity.ts';
import { paragraph } from '../../evidence/document/builders.ts';
import type { Block, Inline, Link, Stat } from '../../evidence/document/document.ts';
import { formatCount, formatTime } from '../../evidence/document/format.ts';
import { countLink, keyLink, searchLink, workloadLink } from '../../evidence/document/links.ts';
import { outcomeOf, reasonOrRule } from '../../evidence/query/entry-outcome.ts';

export const MAX_ROWS = 100;

/** Returns a table of the first rows, and says so if it omits any. */
export function table<Row>(
  rows: readonly Row[],
  empty: string,
  columns: Readonly<Record<string, (row: Row) => Inline>>,
  total: number = rows.length,
): Block[] {
  const shown = rows.slice(0, MAX_ROWS).map((row) => Object.values(columns).map((cell) => cell(row)));
  const text = `Showing ${shown.length} of ${formatCount(total)} rows. Choose a shorter period, or use Search.`;
  const block: Block = { type: 'table', columns: Object.keys(columns), rows: shown, empty };
  return total > shown.length ? [block, paragraph(text)] : [block];
}

const ENTRY_COLUMNS: Readonly<Record<string, (entry: Entry) => Inline>> = {
  Entry: citation,
  Time: ({ time }) => formatTime(time, 'second'),
  Outcome: outcomeBadge,
  Caller: ({ subject }) => workloadLink(subject),
  Operation: ({ operation }) => operation,
  Key: ({ key }) => keyLink(key),
  'Reason or rule': (entry) =>
    entry.kind === 'refusals'
      ? `${entry.reason ?? ''} ×${entry.detail?.['count']}`
      : reasonOrRule({ ...entry }),
};

export function citation(entry: Entry): Inline {
  return { leaf: entry.leaf, log: originOf(entry) };
}

export function entryTable(
  entries: readonly Entry[],
  empty: string,
  more: typeof ENTRY_COLUMNS = {},
): Block[] {
  return table(entries, empty, { ...ENTRY_COLUMNS, ...more });
}

export function outcomeBadge(entry: Entry): Link {
  const text = FAILURE_REASONS.includes(entry.reason ?? '') ? 'failed' : outcomeOf({ ...entry });
  return { text, tone: text === 'allow' ? 'good' : text === 'deny' ? 'bad' : 'warning' };
}

/** `entries` is empty if the entry is pruned, outside the role's scope, or not written yet. */
export function entryAt(log: LogQueries, leaf: number, origin?: string): ReturnType<typeof firstEntries> {
  const own = logsOf(log).find((one) => one.origin === (origin ?? ''));
  if (own === undefined)
    throw new CliError(
      origin ? EXIT.incomplete : EXIT.usage,
      origin
        ? `the log of ${origin} was not read`
        : `each broker has an entry ${leaf}: add log=ORIGIN to the address`,
    );
  return firstEntries(origin ? mergedLog([own]) : log, {}, { from: leaf, before: leaf + 1 });
}

/** Selects the entries that `activity` counted as uses. */
export function usesOf({ requests, rejected }: Activity): Filter {
  return usesAmong({ ...requests, kind: 'key-use' }, rejected);
}

/** Excludes rejected ciphertexts only if there are any, which keeps links short. */
function usesAmong(requests: Filter, rejected: number): Filter {
  const allowed = { ...requests, decision: 'allow' };
  return rejected > 0 ? withoutRejections(allowed) : allowed;
}

function rejectionsAmong(requests: Filter): Filter {
  return { ...requests, decision: 'allow', ...REJECTED };
}

export function activityStats({ uses, denials, rejected, requests }: Activity): [Stat, Stat, ...Stat[]] {
  const rejections: Stat = {
    label: 'Rejected ciphertexts',
    value: rejected,
    note: 'returned no plaintext',
    href: searchLink(rejectionsAmong(requests)),
    tone: 'warning',
  };
  return [
    { label: 'Key uses', value: uses, href: searchLink(usesAmong(requests, rejected)) },
    {
      label: 'Denials',
      value: denials,
      href: searchLink({ ...requests, decision: 'deny' }),
      tone: denials > 0 ? 'bad' : undefined,
    },
    ...(rejected > 0 ? [rejections] : []),
  ];
}

export type Usage = RequestGroup & {
  name: string;
  uses: Link;
  denials: Link;
  rejections: Link;
};

/** Counts the allowed and denied requests for each combination of `by`, largest first. */
export async function usageBy(log: LogQueries, filter: Filter, ...by: Field[]): Promise<Usage[]> {
  const { groups } = await countForPage(log, filter, by);
  return groups
    .filter(({ allowed, denied }) => allowed + denied > 0)
    .map((row) => {
      let own: Filter = { ...filter, ...Object.fromEntries(by.map((name, i) => [name, row.values[i]])) };
      // A denial records the key name as requested. No filter accepts a malformed one, so select its time instead.
      const until = new Date(Date.parse(row.lastAt) + 1).toJSON();
      if (own.key && !isKeyName(`${own.key}`)) own = { ...own, key: undefined, since: row.firstAt, until };
      const { rejected } = row;
      const allowed = row.allowed - rejected;
      return {
        ...row,
        name: row.values[0]!,
        allowed,
        uses: countLink(allowed, usesAmong(own, rejected)),
        rejections: countLink(rejected, rejectionsAmong(own)),
        denials: countLink(row.denied, { ...own, decision: 'deny' }),
      };
    });
}

export function usageBars(rows: readonly Usage[], label: (name: string) => Inline, empty: string): Block {
  const bars = rows.map(({ name, allowed, uses }) => ({
    label: label(name),
    value: allowed,
    href: uses.href!,
  }));
  return { type: 'bars', bars, empty };
}

export function usageTable(
  rows: readonly Usage[],
  of: string,
  label: (name: string) => Inline,
  empty: string,
): Block[] {
  return table(rows, empty, {
    [of]: ({ name }) => label(name),
    'Last request': ({ lastAt }) => formatTime(lastAt),
    Uses: ({ uses }) => uses,
    Denials: ({ denials }) => denials,
    ...rejectionColumn(rows),
  });
}

function rejectionColumn(rows: readonly Usage[]): Record<string, (row: Usage) => Inline> {
  return rows.some(({ rejected }) => rejected)
    ? { 'Rejected ciphertexts': ({ rejections }) => rejections }
    : {};
}

/** Returns undefined if the user's role lacks the method. */
export function ifAllowed<T>(call: Promise<T>): Promise<T | undefined> {
  return call.catch((error: unknown) => {
    if (error instanceof LastmileError && error.reason === 'POLICY_DENIED') return undefined;
    throw error;
  });
}
