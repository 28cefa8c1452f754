/** Builds the addresses of console views. */

import type { Period } from '../../audit/query/completeness.ts';
import type { Filter } from '../../audit/query/filter.ts';

/** Dimensions and times without nested filters, so that an address can express them. */
export type FlatFilter = Omit<Filter, 'allOf' | 'anyOf' | 'not'>;

/** Repeats a parameter for each value of a list, and omits undefined ones. */
export function viewLink(path: string, parameters: object = {}): string {
  const pairs = Object.entries(parameters).flatMap(([name, values]) =>
    values === undefined ? [] : [values].flat().map((value): [string, string] => [name, String(value)]),
  );
  return pairs.length === 0 ? path : `${path}?${new URLSearchParams(pairs)}`;
}

export function searchLink(filter: FlatFilter, period: Period = {}): string {
  return viewLink('/search', { ...filter, ...period });
}
