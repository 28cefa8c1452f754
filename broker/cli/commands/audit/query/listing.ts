/** Lists the entries of `lastmile audit query`, a batch at a time, so that an export needs little memory. */

import type { Question } from '../../../../audit/history/history.ts';
import type { Gap } from '../../../../audit/history/verdict.ts';
import { requestsIn } from '../../../../audit/query/denials.ts';
import type { Filter } from '../../../../audit/query/filter.ts';
import { mergeByTime, type NamedLog, totalOf } from '../../../../audit/query/multi-log.ts';
import {
  allPages,
  firstEntries,
  type LoggedEntry,
  type LogQueries,
  MAX_LIMIT,
  type Page,
} from '../../../../audit/query/queries.ts';
import { byRequestTime, firstRequests } from '../../../../audit/query/request-listing.ts';
import { approversOf, unreadApprovers } from '../../../../evidence/query/approvers.ts';
import { manifestCauses } from '../../../../evidence/query/manifest-causes.ts';
import { excludedRepeats, mergedRepeats } from '../../../../evidence/query/merged-repeats.ts';
import type { OpenHistory } from '../../../../evidence/query/open-log.ts';
import { lateRepeats, PeriodBounds } from '../../../../evidence/query/period-bounds.ts';
import {
  missingNames,
  namesToCheck,
  type UnknownName,
  unknownNamesJson,
} from '../../../../evidence/query/unknown-names.ts';
import type { Omission } from '../../../../evidence/shared/omissions.ts';
import { CSV_HEADER, entryRecord } from '../../../investigation/query/entry-records.ts';
import { entriesWithRows, entryTable } from '../../../investigation/query/entry-table.ts';
import { spellingHint } from '../../../investigation/query/filter-options.ts';
import { coverageText } from '../../../investigation/query/gap-output.ts';
import { unknownNamesText } from '../../../investigation/query/unknown-names-text.ts';
import { csvRecord, jsonLine } from '../../../shared/output.ts';
import {
  entriesText,
  type LinkOf,
  mergedCoverage,
  type QueryAnswer,
  type QueryFlags,
  questionOf,
  type WithOrigin,
} from './query-answer.ts';

type Row = WithOrigin<LoggedEntry> & { readonly log: LogQueries };

const MERGED_ROWS_NOTE = 'a change has two entries but one row; --format jsonl lists both\n';

export class Listing implements QueryAnswer {
  readonly omissions: Omission[] = [];
  gaps: readonly Gap[] = [];
  found = 0;
  #unknown: readonly UnknownName[] = [];
  readonly #opened: OpenHistory;
  readonly #history: OpenHistory['history'];
  readonly #filter: Filter;
  readonly #flags: QueryFlags;
  /** Set for `--person`. */
  readonly #linkOf: LinkOf | undefined;
  readonly #bounds: PeriodBounds;
  /** An export selects `refusals` entries by their own time, so that consecutive periods hold each entry once. */
  readonly #isExport: boolean;
  #endsAfterPeriod = false;
  /** True if `found` includes an entry that has no row in the table. */
  #hasMergedRows = false;
  /** The last page of each log. */
  readonly #pages: WithOrigin<Page>[] = [];

  constructor(opened: OpenHistory, filter: Filter, flags: QueryFlags, linkOf?: LinkOf) {
    this.#linkOf = linkOf;
    this.#opened = opened;
    this.#history = opened.history;
    this.#filter = filter;
    this.#flags = flags;
    this.#bounds = new PeriodBounds(filter);
    this.#isExport = flags.format === 'jsonl' || flags.format === 'ocsf';
  }

  get isScoped(): boolean {
    return this.#pages.some(({ scoped }) => scoped);
  }

  async *output(): AsyncGenerator<string> {
    // Printed with the first batch, so that a query that fails at once prints nothing.
    let header = this.#flags.format === 'csv' ? this.#csvLine(CSV_HEADER, 'origin', 'link') : '';
    for await (const rows of this.#batches()) {
      yield header + (await this.#text(rows));
      header = '';
    }
  }

  async json(): Promise<object> {
    const batches = [];
    for await (const batch of this.#batches()) batches.push(batch);
    const rows = batches.flat();
    const entries = rows.map((row) => this.#listed(row));
    return { entries, ...this.#summary().fields, gaps: this.gaps, ...unknownNamesJson(this.#unknown) };
  }

  footer(): string {
    const hint = this.found === 0 ? spellingHint(this.#filter) : '';
    const notes = (this.#hasMergedRows ? MERGED_ROWS_NOTE : '') + this.#bounds.notes();
    return this.#summary().text + notes + hint + unknownNamesText(this.#unknown);
  }

  async *#batches(): AsyncGenerator<readonly Row[]> {
    this.gaps = yield* this.#history.stream((logs) => this.#read(logs));
    this.#unknown = await missingNames(this.#opened, namesToCheck(this.#filter, this.found));
  }

  async *#read(logs: readonly NamedLog[]): AsyncGenerator<readonly Row[], Question> {
    const flags = this.#flags;
    const sources = logs.map((one, i) => this.#rowsOf(one, i));
    const rows: Row[] = [];
    let requests = 0;
    let hasRefusals = false;
    for await (const row of mergeByTime(sources, flags.oldestFirst === true)) {
      if (flags.all && rows.length === MAX_LIMIT) yield rows.splice(0);
      rows.push(row);
      this.found += 1;
      for (const { count } of requestsIn(row.entry)) requests += count;
      this.#bounds.add(row.entry);
      this.#endsAfterPeriod = this.#bounds.isLate(row.entry);
      hasRefusals ||= row.entry.decision === 'deny';
      if (this.found === flags.limit && !flags.all) break;
    }
    yield rows;
    this.omissions.push(...this.#cut());
    const range = { from: flags.fromLeaf, before: flags.before };
    const since = this.#endsAfterPeriod ? flags.since : shownSince(rows, flags);
    this.omissions.push(...(await excludedRepeats(logs, { ...this.#filter, since }, range, hasRefusals)));
    if (this.#isExport) this.omissions.push(...(await lateRepeats(logs, this.#filter, range)));
    // The other formats show the number in each `refusals` entry.
    if (flags.format === 'csv') this.omissions.push(...mergedRepeats(requests - this.found));
    return { ...questionOf(flags, this.found), since };
  }

  async *#rowsOf({ log, origin: known }: NamedLog, position: number): AsyncGenerator<Row> {
    const { all, limit, fromLeaf: from, before, oldestFirst = false } = this.#flags;
    const request = { from, before, oldestFirst };
    const firstPage = this.#isExport ? firstEntries : firstRequests;
    const pages = all
      ? allPages(this.#isExport ? log : byRequestTime(log), this.#filter, request)
      : [await firstPage(log, this.#filter, { ...request, limit, withTotal: true })];
    for await (const page of pages) {
      const origin = known || (page.origin ?? '');
      this.#pages[position] = { ...page, origin };
      for (const entry of page.entries) yield { ...entry, origin, log };
    }
  }

  #listed({ origin, leafIndex, entry }: Row) {
    return {
      ...(this.#history.isMerged && { origin }),
      leafIndex,
      ...(this.#linkOf && { link: this.#linkOf(entry) }),
      entry,
    };
  }

  /** Adds the columns that only some listings have. */
  #csvLine(record: string, origin: string, link = ''): string {
    const first = this.#history.isMerged ? `${csvRecord([origin]).trimEnd()},` : '';
    return first + (this.#linkOf === undefined ? record : record.replace(/\r\n$/, `,${link}\r\n`));
  }

  async #text(rows: readonly Row[]): Promise<string> {
    const { format } = this.#flags;
    if (rows.length === 0) return '';
    if (format === 'table') {
      const listed = rows.map((row) => this.#listed(row));
      this.#hasMergedRows ||= entriesWithRows(listed).length < listed.length;
      return entryTable(listed, await manifestCauses(rows));
    }
    const approvers = format === 'csv' ? await approversOf(rows) : undefined;
    this.omissions.push(...unreadApprovers(approvers?.values() ?? []));
    const { isMerged } = this.#history;
    const records = rows.map(({ origin, ...logged }) => {
      if (isMerged && format === 'jsonl') return jsonLine({ origin, ...logged.entry });
      const record = entryRecord(logged, format, { origin, approvers });
      return format === 'csv' ? this.#csvLine(record, origin, this.#linkOf?.(logged.entry)) : record;
    });
    return records.join('');
  }

  #totals(): Pick<Page, 'total' | 'isTotalExact'> {
    if (this.#flags.all) return { total: this.found, isTotalExact: true };
    return { total: totalOf(this.#pages), isTotalExact: this.#pages.every((page) => page.isTotalExact) };
  }

  #cut(): Omission[] {
    const { total, isTotalExact } = this.#totals();
    const count = total - this.found;
    if (count === 0 && this.#pages.every(({ rest }) => rest === undefined)) return [];
    const what = this.#flags.oldestFirst ? 'newer entries' : 'older entries';
    const all = this.#flags.json ? '--all --format jsonl' : '--all';
    const advice = `${this.#nextPage()}, or use ${all}`;
    if (isTotalExact) return [{ what, count, advice, isBeyondLimit: true }];
    return [{ what: count > 0 ? what : `any ${what}`, advice, isBeyondLimit: true }];
  }

  #nextPage(): string {
    const { oldestFirst } = this.#flags;
    if (!this.#history.isMerged) {
      const rest = this.#pages[0]?.rest;
      return oldestFirst
        ? `continue with --from-leaf ${rest?.from}`
        : `continue with --before ${rest?.before}`;
    }
    if (this.#endsAfterPeriod) return 'raise --limit';
    return oldestFirst ? 'continue with --since' : 'continue with --until';
  }

  #summary(): { readonly fields: object; readonly text: string } {
    const [page] = this.#pages;
    if (page !== undefined && !this.#history.isMerged) return pageSummary(this.found, page);
    const { total, isTotalExact } = this.#totals();
    const bound = isTotalExact ? '' : 'at least ';
    const more = this.found < total || !isTotalExact ? ` of ${bound}${total}` : '';
    const coverage = mergedCoverage(this.#pages);
    return {
      fields: { total, isTotalExact, ...coverage.fields },
      text: `${this.found}${more} in ${this.#pages.length} logs, ordered by timestamp\n${coverage.text}`,
    };
  }
}

function pageSummary(shown: number, page: Page) {
  const { entries: _entries, origin: _origin, start: _start, rest, ...numbers } = page;
  return {
    fields: { ...numbers, continueFrom: rest?.from ?? 0, continueBefore: rest?.before ?? 0 },
    text: `${shownText(shown, page)}, in a log of ${page.logSize}\n${coverageText(page)}`,
  };
}

function shownText(shown: number, { total, isTotalExact, rest }: Page): string {
  if (rest === undefined) return `${entriesText(shown)} and no more`;
  if (isTotalExact) return `${shown} of ${entriesText(total)}`;
  return `${shown} of at least ${entriesText(total)} (--count has the number)`;
}

/** Only entries that are newer than its oldest one could change a full page of the newest entries. */
function shownSince(rows: readonly Row[], { since, limit, all, oldestFirst }: QueryFlags) {
  const oldest = rows.at(-1);
  if (all || oldestFirst || rows.length < limit || oldest === undefined) return since;
  return new Date(Date.parse(oldest.entry.time) + 1).toJSON() ?? since;
}
