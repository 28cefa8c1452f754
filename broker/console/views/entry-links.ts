/** Reads a filter from the parameters that `searchLink` and the search form produce. */

import { z } from 'zod';
import { isDimension } from '../../audit/query/dimensions.ts';
import { conditionsOf, type Filter } from '../../audit/query/filter.ts';
import type { MergedRange } from '../../audit/query/multi-log.ts';
import { normaliseFilterValue } from '../../evidence/query/filter-values.ts';
import type { TokenNames } from '../../evidence/query/token-names.ts';
import { InputError, parsedAs } from './input-error.ts';

const value = z.union([z.string(), z.number()]);
const filterSchema: z.ZodType = z.lazy(() =>
  z
    .object({
      since: z.string(),
      until: z.string(),
      allOf: z.array(filterSchema),
      anyOf: z.array(filterSchema),
      not: filterSchema,
    })
    .partial()
    .catchall(z.union([value, z.array(value)]))
    .refine((filter) => Object.keys(filter).every((name) => isDimension(name) || OPERATORS.includes(name))),
);
const OPERATORS = ['since', 'until', 'allOf', 'anyOf', 'not'];
const CONTROLS = ['period', 'since', 'until', 'before', 'where'];

/** Returns the non-empty conditions of an address. */
export function conditionsIn(params: URLSearchParams): [name: string, value: string][] {
  return [...params].filter(([name, text]) => !CONTROLS.includes(name) && text !== '');
}

/** @throws InputError for an unknown parameter, because ignoring it would show more entries than were asked for */
export function filterIn(params: URLSearchParams): Filter {
  const filter: Record<string, string[]> = {};
  for (const [name, text] of conditionsIn(params)) {
    filter[name] = [...(filter[name] ?? []), conditionValue(name, text)];
  }
  const where = params.get('where');
  if (!where) return filter;
  try {
    const nested = filterSchema.parse(JSON.parse(where)) as Filter;
    return { ...filter, allOf: [nested] };
  } catch {
    throw new InputError('where', where, '`where` is not a valid filter', 'clear this field');
  }
}

/** Returns the value as entries record it. @throws InputError */
export function conditionValue(name: string, text: string): string {
  if (!isDimension(name)) {
    throw new InputError(name, text, `\`${name}\` is not a field of audit entries`, 'clear it');
  }
  return parsedAs(name, text, () => normaliseFilterValue(name, text));
}

/** Describes a nested filter, such as `kind = key-use and (reason = none or performed = yes)`. */
export function filterText(filter: Filter, tokens?: TokenNames): string {
  const { since, until, allOf = [], anyOf, not } = filter;
  const nested = (one: Filter): string => filterText(one, tokens);
  const shown = (dimension: string, one: string): string =>
    (dimension === 'token' && tokens?.nameOf(one)) || one || '(none)';
  return [
    ...conditionsOf(filter).map(
      ({ dimension, values }) =>
        `${dimension} = ${[...new Set(values.map((one) => shown(dimension, one)))].join(' | ')}`,
    ),
    since && `time from ${since}`,
    until && `time before ${until}`,
    ...allOf.map(nested),
    anyOf && `(${anyOf.map(nested).join(' or ')})`,
    not && `not (${nested(not)})`,
  ]
    .filter(Boolean)
    .join(' and ');
}

/** @throws InputError unless the parameter is a leaf index */
export function leafIn(params: URLSearchParams, name: string): number {
  const text = params.get(name) ?? '';
  if (/^\d{1,15}$/.test(text)) return Number(text);
  throw new InputError(name, text, `\`${name}\` must be a leaf index, not \`${text}\``);
}

/** Formats the `before` parameter: a leaf index, or `ORIGIN=LEAF` for each log of a cluster. */
export function rangeText({ before, each }: MergedRange): string {
  return `${each ? new URLSearchParams(Object.entries(each).map(([origin, one]): [string, string] => [origin, `${one.before}`])) : before}`;
}

export function rangeIn(params: URLSearchParams): MergedRange | undefined {
  const text = params.get('before');
  if (text === null) return undefined;
  if (!text.includes('=')) return { before: leafIn(params, 'before') };
  const leaves = new URLSearchParams(text);
  return {
    each: Object.fromEntries([...leaves].map(([origin]) => [origin, { before: leafIn(leaves, origin) }])),
  };
}
