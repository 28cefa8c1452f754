/** Diffs two versions of lastmile.yaml key by key, and says which changes need a restart. */

import { isDeepStrictEqual } from 'node:util';
import { childKey, childNode, childValues, SETTINGS, type SettingNode } from './setting-tree.ts';

interface Settings {
  /** Normalised with defaults and units, so that `60s` equals `1m`. */
  readonly parsed: unknown;
  readonly written: unknown;
}

/** Mirrors `ConfigurationChange` in admin.proto. */
export interface ConfigChange {
  /** The key path, with list items identified by name: `tokens[a].sessions`. */
  readonly key: string;
  /** A description for display, such as `4 -> 8`, `added` or `removed`. */
  readonly change: string;
  /** The reason for the restart, or empty if the key is reloadable. */
  readonly needsRestart: string;
}

/** Lists the changed keys. Ignores comments and the order of keys, tokens and destinations. */
export function changesBetween(before: Settings, after: Settings): readonly ConfigChange[] {
  return changesAt(SETTINGS, '', before, after);
}

function changesAt(node: SettingNode, key: string, before: Settings, after: Settings): ConfigChange[] {
  if (isDeepStrictEqual(before.parsed, after.parsed)) return [];
  const needsRestart = node.reload.kind === 'restart' ? node.reload.reason : '';
  const one = (change: string) => [{ key, change, needsRestart }];
  if (node.kind === 'value') {
    const isRedacted = isSecret(node, before) || isSecret(node, after);
    return one(isRedacted ? 'changed' : describe(before, after));
  }
  if (before.parsed === undefined) return one('added');
  if (after.parsed === undefined) return one('removed');
  const names = new Set([...childValues(before.parsed).keys(), ...childValues(after.parsed).keys()]);
  return [...names].flatMap((name) =>
    changesAt(childNode(node, name), childKey(node, key, name), child(before, name), child(after, name)),
  );
}

function child({ parsed, written }: Settings, name: string): Settings {
  return { parsed: childValues(parsed).get(name), written: childValues(written).get(name) };
}

function isSecret({ security }: SettingNode, { parsed }: Settings): boolean {
  return parsed !== undefined && security?.isSecret?.(parsed as never) === true;
}

function describe(before: Settings, after: Settings): string {
  if (Array.isArray(before.parsed) && Array.isArray(after.parsed)) {
    const only = (mark: string, these: unknown[], others: unknown[]) =>
      these.filter((item) => !others.includes(item)).map((item) => `${mark}${item}`);
    return (
      [...only('+', after.parsed, before.parsed), ...only('-', before.parsed, after.parsed)].join(' ') ||
      'reordered'
    );
  }
  const shown = ({ parsed, written }: Settings) =>
    typeof written === 'object'
      ? JSON.stringify(written)
      : String(written ?? (parsed === undefined ? '(none)' : '(default)'));
  return `${shown(before)} -> ${shown(after)}`;
}
