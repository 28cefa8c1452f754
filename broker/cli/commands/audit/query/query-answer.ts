/** Defines the options of `lastmile audit query`, and what its listings and its counts have in common. */

import { InvalidArgumentError } from 'commander';
import type { Entry } from '../../../../audit/entry/entry-format.ts';
import type { Question } from '../../../../audit/history/history.ts';
import type { Gap } from '../../../../audit/history/verdict.ts';
import { unqueriedOrigins } from '../../../../audit/query/multi-log.ts';
import { type Coverage, DEFAULT_LIMIT } from '../../../../audit/query/queries.ts';
import type { Omission } from '../../../../evidence/shared/omissions.ts';
import { count, positiveInteger } from '../../../input/arguments.ts';
import { timeOrAgo } from '../../../input/time.ts';
import { ENTRY_FORMAT } from '../../../investigation/query/entry-records.ts';
import { dimensionList, FILTER_OPTIONS } from '../../../investigation/query/filter-options.ts';
import { coverageText, omittedLogsText } from '../../../investigation/query/gap-output.ts';
import { ALSO, type HistoryFlags, selectsOneBroker } from '../../../investigation/query/open-history.ts';
import type { Output } from '../../../runner/printing.ts';
import type { FlagsOf } from '../../../shared/options.ts';
import { printable } from '../../../shared/output.ts';

export const QUERY_OPTIONS = {
  '--person <name>': {
    help: "what one person did under all their names, including votes; give an approver's id, a SPIFFE ID or a login ID; needs a role without a scope",
    parse: onePerson,
  },
  '--since <time>': {
    help: 'start of the period: RFC 3339, or a time ago such as 15m, 2h or 7d',
    parse: timeOrAgo,
  },
  '--until <time>': { help: 'end of the period, exclusive; same formats as --since', parse: timeOrAgo },
  '--limit <n>': {
    help: 'maximum number of entries to show; CSV, JSON Lines and OCSF have all unless this is given',
    parse: positiveInteger,
    default: DEFAULT_LIMIT,
  },
  '--all': {
    help: 'show all matching entries',
    conflicts: ['limit'],
  },
  '--before <leaf>': { help: 'show only entries before this leaf index', parse: positiveInteger },
  '--from-leaf <leaf>': { help: 'show only entries from this leaf index onwards', parse: count },
  '--oldest-first': 'show the oldest entries first',
  '--count': 'print the exact count instead of the entries',
  '--count-by <names>': {
    help: 'group counts by a comma-separated list of filter names, day, hour, encryption:NAME or claim:ISSUER:NAME',
    parse: dimensionList,
  },
  '--users':
    'show the users of a key: count only key uses that ran, by workload and key unless --count-by is given',
  '--format <name>': ENTRY_FORMAT,
  ...ALSO,
  ...FILTER_OPTIONS,
} as const;

function onePerson(text: string, earlier?: string): string {
  if (earlier !== undefined) throw new InvalidArgumentError('Give one person.');
  // An unset shell variable must not select everybody.
  if (text.trim() === '') throw new InvalidArgumentError('Give a name.');
  return text;
}

/** Says why an entry is the person's. */
export type LinkOf = (entry: Entry) => string;

export type QueryFlags = FlagsOf<typeof QUERY_OPTIONS> & HistoryFlags;

/** A listing is read while it is printed, so its properties are final only after that. */
export interface QueryAnswer {
  /** In the format of `--format`. */
  output(): Output;
  brief?(): string;
  json(): object | Promise<object>;
  footer(isBrief: boolean): string;
  readonly omissions: readonly Omission[];
  readonly gaps: readonly Gap[];
  /** The number of entries that were listed or counted. */
  readonly found: number;
  /** True if the reader's role has a scope. */
  readonly isScoped: boolean;
}

export type WithOrigin<T> = T & { readonly origin: string };

export function mergedCoverage(answers: readonly WithOrigin<Coverage>[]) {
  const logs = answers.map(({ origin, logSize, prunedBefore, scoped }) => ({
    origin,
    logSize,
    prunedBefore,
    scoped,
  }));
  const origins = logs.map(({ origin }) => origin);
  const otherOrigins = unqueriedOrigins(origins, answers);
  const each = logs.map((one) => coverageText(one).replace(/^(?=.)/gm, () => `${printable(one.origin)}: `));
  return { fields: { logs, otherOrigins }, text: each.join('') + omittedLogsText(otherOrigins) };
}

/** "No entries" needs all brokers, unless an address or a leaf index selects one. */
export function questionOf(flags: QueryFlags, found: number): Question {
  const { since, until, fromLeaf, before } = flags;
  const isOneLog = selectsOneBroker(flags) || (fromLeaf ?? before) !== undefined;
  if (isOneLog) return { about: 'selected-logs', since, until, fromLeaf };
  return { about: found > 0 ? 'matches' : 'visible-entries', since, until };
}

export function entriesText(count: number): string {
  return `${count} ${count === 1 ? 'entry' : 'entries'}`;
}
