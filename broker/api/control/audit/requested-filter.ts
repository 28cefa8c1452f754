/** Parses audit filters. Rejects one that cannot match, because an empty result suggests that nothing happened. */

import { hash } from 'node:crypto';
import type { EntryValue } from '../../../audit/entry/entry.ts';
import { DIMENSIONS, type Dimension, isDimension } from '../../../audit/query/dimensions.ts';
import type { Filter } from '../../../audit/query/filter.ts';
import { checkDimensionValue } from '../../../audit/query/values.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { EntryFilter__Output } from '../../../proto/gen/lastmile/v1/EntryFilter.ts';
import { normalizeTimestamp } from '../filter-values.ts';
import { truncateForAudit } from '../free-text.ts';

/** Each filter and condition costs one pass over a block, and all passes block the event loop. */
const MAX_PARTS = 512;
/** Each pattern is tested against every name in a block, so it counts as a part. */
const isPattern = (value: string): boolean => value.includes('*');
const MAX_VALUES = 50_000;
const MAX_RECORDED_CHARACTERS = 2048;

export function requestedDimension(name: string): Dimension {
  if (isDimension(name)) return name;
  throw new Failure(
    'REQUEST_INVALID',
    `${truncateForAudit(name)} is not a dimension: use one of ${DIMENSIONS.join(', ')}, encryption:NAME or claim:ISSUER:NAME`,
  );
}

export function requestedFilter(message: EntryFilter__Output | null | undefined): Filter {
  let [parts, valueCount] = [0, 0];
  function read({ conditions, allOf, anyOf, noneOf, ...times }: EntryFilter__Output): Filter {
    parts += 1 + conditions.length;
    for (const { values } of conditions) {
      valueCount += values.length;
      parts += values.filter(isPattern).length;
    }
    if (parts > MAX_PARTS || valueCount > MAX_VALUES)
      throw new Failure(
        'REQUEST_INVALID',
        `a filter has at most ${MAX_PARTS} parts and ${MAX_VALUES} values`,
      );
    const named = new Map(conditions.map(({ dimension, values }) => [requestedDimension(dimension), values]));
    if (named.size < conditions.length)
      throw new Failure(
        'REQUEST_INVALID',
        'a filter may name each dimension only once: use all_of or any_of to combine conditions',
      );
    for (const [dimension, values] of named) {
      const rejectionReason = values.map((value) => checkDimensionValue(dimension, value)).find(Boolean);
      if (rejectionReason !== undefined) throw new Failure('REQUEST_INVALID', rejectionReason);
    }
    const [since, until] = [times.since, times.until].map((text) =>
      text ? normalizeTimestamp(text) : undefined,
    );
    if (since !== undefined && until !== undefined && since >= until)
      throw new Failure('REQUEST_INVALID', 'since must be before until');
    return {
      ...Object.fromEntries(named),
      since,
      until,
      allOf: allOf.length === 0 ? undefined : allOf.map(read),
      anyOf: anyOf.length === 0 ? undefined : anyOf.map(read),
      not: noneOf.length === 0 ? undefined : { anyOf: noneOf.map(read) },
    };
  }
  return message ? read(message) : {};
}

/** For the query's audit entry. A long filter is truncated and recorded with its SHA-256 in hex. */
export function recordedFilter(filter: Filter): Readonly<Record<string, EntryValue>> {
  const text = JSON.stringify(filter);
  if (text.length <= MAX_RECORDED_CHARACTERS) return { filter: text };
  return {
    filter: `${text.slice(0, MAX_RECORDED_CHARACTERS).toWellFormed()}…`,
    filterSha256: hash('sha256', text),
  };
}
