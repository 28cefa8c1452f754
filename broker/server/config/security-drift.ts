/** Compares two snapshots of a broker's security settings, which may come from different releases. */

import { isDeepStrictEqual } from 'node:util';
import type { Direction } from '../../common/config/security-rules.ts';
import { settingAt } from './setting-tree.ts';

/**
 * JSON by configuration key, such as `tokens[a].module`. An unset key is null, and a group or list item is true.
 * Baselines store this, so changing how a value is written shows as drift.
 */
export type SecuritySettings = Readonly<Record<string, string>>;

/** Precedes the JSON of a value that is the release's default. */
export const DEFAULT_MARK = 'default ';
/** Replaces the digest of a trust file whose active content is not known. It is not JSON. */
export const UNREADABLE = 'unreadable';

interface SettingChange {
  readonly key: string;
  /** `changed` has no known direction. `unknown` means that the values could not be compared. */
  readonly direction: Direction | 'unknown';
  /** For display, such as `false -> true`. Durations are in milliseconds, and sizes in bytes. */
  readonly detail: string;
}

/** Lists the differences by key. An added or removed group is one change. */
export function compareSettings(before: SecuritySettings, after: SecuritySettings): SettingChange[] {
  const earlier = new Map(Object.entries(before));
  const later = new Map(Object.entries(after));
  const changes: SettingChange[] = [];
  // A group sorts before its members.
  for (const key of [...new Set([...earlier.keys(), ...later.keys()])].sort()) {
    if (changes.some((group) => key.startsWith(`${group.key}.`))) continue;
    const change = compareOne(key, earlier.get(key), later.get(key));
    if (change !== undefined) changes.push({ key, ...change });
  }
  return changes;
}

function compareOne(key: string, before?: string, after?: string): Omit<SettingChange, 'key'> | undefined {
  const rule = settingAt(key)?.security;
  if (rule !== undefined && 'irrelevant' in rule) return undefined;
  const from = decode(before);
  const to = decode(after);
  if (from === undefined) return { direction: 'unknown', detail: 'the baseline has no readable value' };
  if (to === undefined) return { direction: 'unknown', detail: 'its active content cannot be read' };
  if (isDeepStrictEqual(from, to)) return undefined;
  const detail = describe(from, to);
  const isListItem = key.endsWith(']');
  if (!isListItem && (before === undefined || after === undefined)) {
    // Only one of the two releases has this setting.
    return (before ?? after)?.startsWith(DEFAULT_MARK) ? undefined : { direction: 'changed', detail };
  }
  const direction = rule === undefined ? 'changed' : rule.judge(from, to);
  return direction && { direction, detail };
}

/** Returns undefined if the text is not JSON. */
function decode(text = 'null'): unknown {
  try {
    return JSON.parse(text.startsWith(DEFAULT_MARK) ? text.slice(DEFAULT_MARK.length) : text);
  } catch {
    return undefined;
  }
}

function describe(before: unknown, after: unknown): string {
  if (before === null && after === true) return 'added';
  if (before === true && after === null) return 'removed';
  if (!Array.isArray(before) || !Array.isArray(after)) return `${shown(before)} -> ${shown(after)}`;
  const added = after.filter((item) => !before.includes(item)).map((item) => `+${shown(item)}`);
  const removed = before.filter((item) => !after.includes(item)).map((item) => `-${shown(item)}`);
  return [...added, ...removed].join(' ') || 'reordered';
}

function shown(value: unknown): string {
  if (value === null) return '(none)';
  return typeof value === 'string' ? value : JSON.stringify(value);
}
