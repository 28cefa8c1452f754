/** Resolves the key that a Transit path names. */

import { UsageError } from '../core/settings.ts';

export type Aliases = ReadonlyMap<string, string>;

/** @throws UsageError */
export function parseAliases(texts: readonly string[]): Aliases {
  const aliases = new Map<string, string>();
  for (const text of texts) {
    const [, name = '', key] = /^(\w(?:[\w.-]*\w)?)=(\S+)$/.exec(text) ?? [];
    if (key === undefined)
      throw new UsageError(`--alias ${text}: write NAME=KEY, such as release=release/images`);
    if (aliases.has(name)) throw new UsageError(`--alias: \`${name}\` is given twice`);
    aliases.set(name, key);
  }
  return aliases;
}

export function keyInPath(path: string, aliases: Aliases): string {
  // OpenTofu escapes a slash twice. No key name has a percent sign.
  const name = path.replace(/\/$/, '').replace(/%(25)?2f/gi, '/');
  return aliases.get(name) ?? name;
}
