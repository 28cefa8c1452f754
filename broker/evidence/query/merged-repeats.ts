/** Says how many refused requests an answer lacks, because the log merges their repeats into `refusals` entries. */

import { NOT_KEY_USE } from '../../audit/query/denials.ts';
import { conditionsOf, type Filter } from '../../audit/query/filter.ts';
import type { NamedLog } from '../../audit/query/multi-log.ts';
import { firstEntries, type LeafRange, MAX_LIMIT } from '../../audit/query/queries.ts';
import { mayMatchRepeats, repeatsIn, summariesFor } from '../../audit/query/request-counts.ts';
import { isDenial } from '../shared/denied-request.ts';
import type { Omission } from '../shared/omissions.ts';

const WHAT = 'repeated refusals';

/** A `refusals` entry has these dimensions of the requests that it stands for. */
const RECORDED = ['workload', 'credential', 'credentialKey', 'operation', 'key', 'decision', 'reason'];

/** For an answer that has `refusals` entries, and counts each as one. */
export function mergedRepeats(count: number): Omission[] {
  if (count <= 0) return [];
  return [{ what: WHAT, count, advice: 'they share entries, and --count-by reason counts them' }];
}

/**
 * For a filter that matches a first refusal, but not the entries with its repeats. Reads one page of those in each log.
 * @param hasRefusals true if the answer has a refused request
 */
export async function excludedRepeats(
  logs: readonly NamedLog[],
  filter: Filter,
  range: LeafRange,
  hasRefusals: boolean,
): Promise<Omission[]> {
  const { kind, ...anyKind } = filter;
  if (!mayMatchRepeats(anyKind)) return [];
  const conditions = conditionsOf(anyKind);
  const recorded = conditions.filter(({ dimension }) => RECORDED.includes(dimension));
  const isRecorded = recorded.length === conditions.length;
  if (isRecorded && mayMatchRepeats(filter)) return [];
  // The first refusal may precede the period.
  const asksForRefusals = isRecorded && (filter.decision ?? filter.reason) !== undefined;
  if (!hasRefusals && !asksForRefusals) return [];

  const wider = Object.fromEntries(recorded.map(({ dimension, values }) => [dimension, values]));
  const kept = { since: filter.since, until: filter.until, allOf: filter.allOf };
  const kinds = [kind ?? []].flat().map(String);
  const each = await Promise.all(logs.map((one) => countRepeats(one, { ...wider, ...kept }, range, kinds)));
  const count = each.reduce((sum, one) => sum + one.count, 0);
  const isExact = each.every((one) => one.isExact);
  if (isExact && count === 0) return [];
  if (!isRecorded) {
    return [{ what: `any ${WHAT}`, advice: 'they record only workload, credential, operation, key, reason' }];
  }
  const advice = 'add --kind refusals, and count them with --count-by reason';
  return [isExact ? { what: WHAT, count, advice } : { what: `any ${WHAT}`, advice }];
}

async function countRepeats({ log }: NamedLog, filter: Filter, range: LeafRange, kinds: readonly string[]) {
  const page = await firstEntries(log, summariesFor(filter), { ...range, limit: MAX_LIMIT }).catch(
    // A role may count without `Audit.Query`.
    (error: unknown) => (isDenial(error) ? undefined : Promise.reject(error)),
  );
  if (page === undefined) return { count: 0, isExact: false };
  const groups = page.entries
    .filter(({ entry }) => entry.kind === 'refusals' && mayHaveKind(entry.operation, kinds))
    .flatMap(({ entry }) => repeatsIn(entry, filter, ['operation']));
  return {
    count: groups.reduce((sum, { requests }) => sum + requests, 0),
    isExact: page.rest === undefined && groups.every(({ values: [operation = ''] }) => isKeyUse(operation)),
  };
}

/** Only its operation tells the kind of a repeat. `*` stands for several operations. */
function mayHaveKind(operation: string, kinds: readonly string[]): boolean {
  if (kinds.length === 0 || operation === '*') return true;
  return kinds.some((kind) => (kind === 'key-use') === isKeyUse(operation));
}

function isKeyUse(operation: string): boolean {
  return operation !== '*' && !NOT_KEY_USE.test(operation);
}
