/** Finds text that a condition compares with the caller's address, but that no address contains. */

import { quoteSource } from '../source/source-issue.ts';

export const USE_NETWORKS = 'to match a network, use `networks` in the rule';

const SEARCHES: ReadonlySet<string> = new Set([
  'startsWith',
  'endsWith',
  'contains',
  'hasItem',
  'indexOf',
  'lastIndexOf',
]);
const PREFIX_LENGTH = /\/\d/;

/** Returns a warning if the string method, called on an address with `text`, finds nothing in any address. */
export function neverFoundInAddress(method: string, text: string): string | undefined {
  const why = method === 'matches' ? flawOfPattern(text) : flawOfPart(method, text);
  return why && `${method}() never finds ${quoteSource(text)} in an address, which ${why}: ${USE_NETWORKS}`;
}

/** Returns a warning if the string method is called on a network, with an address as its argument. */
export function networkSearchedAsText(method: string, text: string): string | undefined {
  if (!PREFIX_LENGTH.test(text)) return undefined;
  return `${method}() treats ${quoteSource(text)} as text, not as a network: ${USE_NETWORKS}`;
}

function flawOfPattern(pattern: string): string | undefined {
  return PREFIX_LENGTH.test(pattern) ? 'has no prefix length' : undefined;
}

function flawOfPart(method: string, text: string): string | undefined {
  if (!SEARCHES.has(method)) return undefined;
  if (PREFIX_LENGTH.test(text)) return 'has no prefix length';
  if (/[^0-9a-f:.]/.test(text)) return 'has only digits, a to f in lower case, dots and colons';
  const groups = method === 'startsWith' ? `:${text}` : text;
  return /[:.]0[0-9a-f]/.test(groups) ? 'has no leading zeros' : undefined;
}
