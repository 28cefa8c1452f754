/** Builds the addresses of console views. */

import { isKeyName } from '../../../policy/names/key-name.ts';
import { isDimension } from '../../audit/query/dimensions.ts';
import type { Filter } from '../../audit/query/filter.ts';
import { code } from './builders.ts';
import type { Inline, Link } from './document.ts';
import { formatCount } from './format.ts';

/** Repeats a parameter for each value of a list, and omits undefined ones. */
export function viewLink(path: string, parameters: object = {}): string {
  const pairs = Object.entries(parameters).flatMap(([name, values]) =>
    values === undefined ? [] : [values].flat().map((value): [string, string] => [name, String(value)]),
  );
  return pairs.length === 0 ? path : `${path}?${new URLSearchParams(pairs)}`;
}

/** An empty parameter is an unused form field, so `''` (no value) and nested filters go into `where` as JSON. */
export function searchLink({ since, until, ...filter }: Filter): string {
  const { flat = [], nested = [] } = Object.groupBy(
    Object.entries(filter).filter(([, values]) => values !== undefined),
    ([name, values]) => {
      const list = [values].flat();
      return isDimension(name) && list.length > 0 && !list.includes('') ? 'flat' : 'nested';
    },
  );
  const where = nested.length === 0 ? undefined : JSON.stringify(Object.fromEntries(nested));
  return viewLink('/search', { ...Object.fromEntries(flat), where, since, until });
}

/** Returns the address of a section of the same page. It also completes a view's address. */
export function sectionLink(title: string): string {
  const words = title.toLowerCase().match(/[a-z\d]+/g) ?? [];
  return `#${words.join('-')}`;
}

export function countLink(count: number, filter: Filter): Link {
  return { text: formatCount(count), href: searchLink(filter) };
}

export function workloadLink(id: string): Link {
  return code(id, id.startsWith('spiffe://') ? viewLink('/workload', { id }) : undefined);
}

export function personLink(name: string): Link {
  return code(name, viewLink('/access', { person: name }));
}

export function keyLink(name = ''): Inline {
  return name && code(name, isKeyName(name) ? viewLink('/key', { name }) : undefined);
}
