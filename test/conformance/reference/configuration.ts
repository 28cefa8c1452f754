/** Generates the JSON schemas and the configuration reference from the zod schemas. */

import { z } from 'zod';
import { configSchema } from '../../../broker/server/config/schema.ts';
import { settingAt } from '../../../broker/server/config/setting-tree.ts';
import { policySchema } from '../../../policy/schema/schema.ts';
import { code, table } from './markdown.ts';
import { Repeats } from './repeats.ts';

interface SchemaNode {
  readonly type?: string | readonly string[];
  readonly description?: string;
  readonly default?: unknown;
  readonly const?: unknown;
  readonly enum?: readonly unknown[];
  readonly properties?: Readonly<Record<string, SchemaNode>>;
  readonly required?: readonly string[];
  readonly items?: SchemaNode;
  readonly anyOf?: readonly SchemaNode[];
}

interface Key {
  readonly name: string;
  readonly path: string;
  readonly value: string;
  readonly fallback: string;
  readonly meaning: string;
  readonly children: readonly Key[];
}

/** From this many characters, a list of values is given once. */
const LONG_VALUE = 100;

export const CONFIG_SCHEMA = jsonSchema(configSchema, 'lastmile.yaml');
export const POLICY_SCHEMA = jsonSchema(policySchema, 'Lastmile policy');

function jsonSchema(schema: z.ZodType, title: string): SchemaNode {
  const { $schema, ...rest } = z.toJSONSchema(schema, { io: 'input' });
  return { $schema, title, ...withoutSafeIntegerBounds(rest) } as SchemaNode;
}

// zod caps every integer at MAX_SAFE_INTEGER, which is noise in a schema for editors.
function withoutSafeIntegerBounds(node: unknown): object {
  const plain: unknown = JSON.parse(
    JSON.stringify(node, (name, value: unknown) =>
      name === 'maximum' && value === Number.MAX_SAFE_INTEGER ? undefined : value,
    ),
  );
  return typeof plain === 'object' && plain !== null ? plain : {};
}

export function configurationPage(): string {
  return `# Configuration reference

This page lists every key of \`lastmile.yaml\` and of the policy. Both files are single YAML 1.2 documents without anchors, aliases or tags.
Unknown keys are errors. For completion in an editor, start the file with
\`# yaml-language-server: $schema=…/deploy/lastmile.schema.json\` (or \`policy.schema.json\`).

## lastmile.yaml

Relative paths start at the file's directory. Write durations as \`500ms\`, \`10s\`, \`15m\`, \`2h\` or \`1d\`, and sizes as \`512B\`,
\`64KiB\`, \`1MiB\` or \`2GiB\`. A file with a secret must be readable only by its owner, who must be root or the broker's user.

Keys marked *live* can be [reloaded](../guides/configuration-management.md). A running broker rejects a file that changes any other key, and
names that key. A key marked *restart* without a reason has the last reason above it.

Keys marked *governed* are live, and decide who can authenticate, or accept a risk. If the policy has \`governance\`, adding or changing one needs a restart, and an upgrade does not count as one.
A reload can still remove an accepted risk, an administrator, a renewing workload, a trust domain or a source of evidence, and turn off \`self_signed\` or \`jwt_svid\`. It cannot remove \`people_ca\`.
\`workload_api\` is governed only while it supplies a bundle. The content of the files that these keys name is not governed.

${keyTable(CONFIG_SCHEMA, howItChanges)}
### Drift

[Posture](../guides/reports.md#check-the-posture) fails if a key becomes weaker, or changes in no known direction. A key that an upgrade adds at its default is no drift.
Trust files compare by the digest of their active content. Fetched bundles, JWK Sets from a URL, collateral and CRLs compare by source.
A baseline has only digests of URL paths, queries and command arguments. Of \`environment\`, it covers the names, and the values that name a file.
Posture ignores ports, the content of secret files and programs, and these keys and groups:

${ignoredKeys()}
## Policy

The [policy reference](policy.md) explains how rules are evaluated.
An item of ${describedLists()} can have a free-text \`description\`.

${keyTable(POLICY_SCHEMA)}`;
}

const isDescription = ({ name, meaning }: Key) =>
  name === 'description' && meaning === 'A free-text description.';

function describedLists(): string {
  const describedIn = ({ path, children }: Key): string[] => [
    ...(children.some(isDescription) ? [code(path.replace(/\[\]$/, ''))] : []),
    ...children.flatMap(describedIn),
  ];
  return new Intl.ListFormat('en-GB', { type: 'disjunction' }).format(
    keysOf(POLICY_SCHEMA, '').flatMap(describedIn),
  );
}

function ignoredKeys(): string {
  const ignored = keysOf(CONFIG_SCHEMA, '').flatMap(ignoredIn);
  const groups = [...Map.groupBy(ignored, ({ reason }) => reason)];
  return table(
    ['Reason', 'Keys'],
    groups.map(([reason, keys]) => [reason, keys.map(({ path }) => code(path)).join(', ')]),
  );
}

const parentOf = (key: string): string => key.split('.').slice(0, -1).join('.');

/** Posture ignores everything below an ignored group, so only the group is listed. */
function ignoredIn({ path, children }: Key): { path: string; reason: string }[] {
  const rule = settingAt(path)?.security;
  if (rule !== undefined && 'irrelevant' in rule) return [{ path, reason: rule.irrelevant }];
  return children.flatMap(ignoredIn);
}

function howItChanges(key: string): string {
  const node = settingAt(key);
  // A field of a mapping that is declared as one value.
  if (node === undefined) return howItChanges(parentOf(key));
  // A group that is always present.
  if (node.security === undefined) return '';
  if (node.reload.kind === 'restart') return `restart: ${node.reload.reason}`;
  return node.reload.kind === 'governed' ? 'governed' : 'live';
}

function keyTable(schema: SchemaNode, changes?: (key: string) => string): string {
  const head = ['Name', 'Value', 'Default', ...(changes === undefined ? [] : ['Change']), 'Meaning'];
  const restOf = (key: Key): string =>
    [key.value, key.fallback, changes?.(key.path), key.meaning, ...key.children.map(textOf)].join(' ');
  const textOf = (key: Key): string => `${key.name} ${restOf(key)}`;
  // Unrelated groups share one or two keys, such as `id` and `owner`.
  const repeats = new Repeats(3);
  const firstWithValue = new Map<string, string>();
  const valueCell = ({ path, value }: Key): string => {
    const first = value.length < LONG_VALUE ? path : firstWithValue.getOrInsert(value, path);
    return first === path ? value : `as ${code(first)}`;
  };
  let lastReason = '';
  const changeOf = (change: string): string => {
    if (!change.startsWith('restart')) return change;
    if (change === lastReason) return 'restart';
    lastReason = change;
    return change;
  };
  /** @param alike the later keys of the group that differ only in their names */
  const rowsOf = ([key, ...alike]: readonly Key[]): string[][] => {
    const children = key.children.filter((child) => !isDescription(child));
    const { own, shared } = repeats.split(key.path, children, textOf);
    const references = shared.map(
      ([other, keys]) => `Keys as in ${code(other)}: ${keys.map(({ name }) => code(name)).join(', ')}.`,
    );
    const row = [
      [key.path, ...alike.map(({ name }) => name)].map(code).join(', '),
      valueCell(key),
      key.fallback,
      ...(changes ? [changeOf(changes(key.path))] : []),
      [key.meaning, ...references].join(' '),
    ];
    return [row, ...[...Map.groupBy(own, restOf).values()].flatMap(rowsOf)];
  };
  return table(
    head,
    keysOf(schema, '').flatMap((key) => rowsOf([key])),
  );
}

function keysOf(schema: SchemaNode, prefix: string): Key[] {
  return Object.entries(schema.properties ?? {}).map(([name, node]) => {
    const items = node.items?.anyOf?.find(({ properties }) => properties !== undefined) ?? node.items;
    const inner = items ?? node;
    const path = `${prefix}${name}${items?.properties === undefined ? '' : '[]'}`;
    const fallback = node.default === undefined || isMapping(node) ? '' : code(JSON.stringify(node.default));
    return {
      name,
      path,
      value: kind(node),
      fallback: schema.required?.includes(name) === true ? 'required' : fallback,
      meaning: node.description ?? inner.description ?? '',
      children: keysOf(inner, `${path}.`),
    };
  });
}

const isMapping = ({ type }: SchemaNode): boolean => [type].flat().includes('object');

function kind(node: SchemaNode): string {
  if (node.const !== undefined) return `\`${String(node.const)}\``;
  if (node.enum !== undefined) return node.enum.map((value) => `\`${String(value)}\``).join(', ');
  if (node.anyOf !== undefined) return node.anyOf.map(kind).join(', or ');
  if (node.type === 'array')
    return `list of ${node.items?.properties === undefined ? kind(node.items ?? {}) : 'groups'}`;
  if (isMapping(node)) return node.properties === undefined ? 'names and values' : 'group';
  if (node.type === 'boolean') return 'boolean';
  if (node.type === 'number') return 'number';
  return node.type === 'string' ? 'text' : 'whole number';
}
