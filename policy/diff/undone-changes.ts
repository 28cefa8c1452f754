/** Tells whether a policy file was made from the active text or from an earlier one, by comparing their settings. */

import { MAX_POLICY_BYTES } from '../load/load.ts';
import { isMap } from '../load/policy-text.ts';
import { parseYamlSource } from '../source/source.ts';
import { splitPolicy } from '../tenants/parts.ts';

/** Every value of a policy or a tenant's file, by a path that layout, comments and the order of names do not affect. */
export type Settings = ReadonlyMap<string, unknown>;

interface Versions {
  readonly earlier: Settings;
  readonly active: Settings;
  readonly file: Settings;
}

/** A part that is not YAML has no settings. */
export function settingsIn(text: Uint8Array): Settings {
  const { platform, files } = splitPolicy(text);
  const settings = new Map<string, unknown>();
  for (const { tenant, bytes } of [{ tenant: '', bytes: platform }, ...files]) {
    const parsed = parseYamlSource(bytes, { maxBytes: MAX_POLICY_BYTES });
    if (parsed.ok) collect(settings, tenant, parsed.source.value);
  }
  return settings;
}

function collect(settings: Map<string, unknown>, path: string, value: unknown): void {
  if (isMap(value)) {
    for (const [name, field] of Object.entries(value)) collect(settings, `${path} ${name}`, field);
  } else if (Array.isArray(value)) {
    for (const [index, item] of value.entries()) collect(settings, `${path} ${nameOf(item, index)}`, item);
  } else {
    settings.set(path, value);
  }
}

function nameOf(item: unknown, index: number): unknown {
  if (typeof item === 'string') return item;
  return isMap(item) && typeof item['id'] === 'string' ? item['id'] : index;
}

/** Returns the paths at which two versions differ. */
export function changedPaths(earlier: Settings, later: Settings): string[] {
  const paths = new Set([...earlier.keys(), ...later.keys()]);
  return [...paths].filter((path) => !Object.is(earlier.get(path), later.get(path)));
}

/** True if the file lacks some of the change from `earlier` to `active`. It may give a part of the change a third value. */
function undoesChange({ earlier, active, file }: Versions): boolean {
  const changed = changedPaths(earlier, active);
  if (changed.length === 0) return false;
  if (changed.some((path) => file.get(path) === earlier.get(path))) return true;
  return changed.every((path) => file.get(path) !== active.get(path));
}

/** True if the file undoes the change from any of the `earlier` texts to the active one. */
export function undoesAny(file: Uint8Array, active: Uint8Array, earlier: readonly Uint8Array[]): boolean {
  const versions = { file: settingsIn(file), active: settingsIn(active) };
  return earlier.some((text) => undoesChange({ ...versions, earlier: settingsIn(text) }));
}
