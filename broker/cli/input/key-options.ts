/** Defines the options that select a key's version and algorithm. */

import type { FlagsOf } from '../shared/options.ts';
import { optionalVersion, positiveInteger } from './arguments.ts';

export const ALGORITHM = {
  '--algorithm <name>': 'JOSE algorithm name; required if the key has several',
} as const;

export const KEY_VERSION = {
  '--key-version <n>': { help: 'key version to use (default: the active version)', parse: positiveInteger },
} as const;

/** Returns the request's fields for these options. */
export function selectedKey(
  key: string,
  { keyVersion, algorithm }: FlagsOf<typeof ALGORITHM & typeof KEY_VERSION>,
): { key: string; version?: number; algorithm?: string } {
  return { key, ...optionalVersion(keyVersion), ...(algorithm === undefined ? {} : { algorithm }) };
}
