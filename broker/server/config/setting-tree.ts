/** Arranges the schema's declarations as a tree, which reloads, `governance` and posture walk beside a document. */

import { z } from 'zod';
import { innerSchema } from '../../common/config/paths.ts';
import { ORDER, type Security } from '../../common/config/security-rules.ts';
import { declarationOf, LIVE, type Reload } from '../../common/config/setting.ts';
import { configSchema } from './schema.ts';

interface BaseNode {
  /** As the configuration reference spells it, such as `tokens[].module`. */
  readonly schemaKey: string;
  readonly reload: Reload;
  /** Undefined for a group that is always present, and for a list whose order has no meaning. */
  readonly security: Security | undefined;
}

export type SettingNode =
  | (BaseNode & { readonly kind: 'value'; readonly defaultValue: unknown })
  | (BaseNode & { readonly kind: 'group'; readonly members: ReadonlyMap<string, SettingNode> })
  | (BaseNode & { readonly kind: 'list'; readonly item: SettingNode });

/** The root of lastmile.yaml. */
export const SETTINGS: SettingNode = nodeOf('', configSchema);

function nodeOf(schemaKey: string, schema: z.ZodType, declaration = declarationOf(schema)): SettingNode {
  const base = { schemaKey, reload: declaration?.reload ?? LIVE, security: declaration?.security };
  const type = declaration?.isOneValue ? undefined : unwrapped(schema);
  if (type instanceof z.ZodObject) {
    const members = new Map<string, SettingNode>();
    for (const [name, member] of Object.entries(type.shape)) {
      members.set(name, nodeOf(memberKey(schemaKey, name), member));
    }
    return { ...base, kind: 'group', members };
  }
  if (type instanceof z.ZodArray && type.element instanceof z.ZodObject) {
    const item = nodeOf(`${schemaKey}[]`, type.element, declaration);
    return { ...base, kind: 'list', item, security: declaration?.isOrdered && ORDER };
  }
  const hasDefault = schema instanceof z.ZodDefault || schema instanceof z.ZodPrefault;
  return { ...base, kind: 'value', defaultValue: hasDefault ? schema.parse(undefined) : undefined };
}

function unwrapped(schema: z.ZodType): z.ZodType {
  const inner = innerSchema(schema);
  return inner === undefined ? schema : unwrapped(inner);
}

function memberKey(group: string, name: string): string {
  return group === '' ? name : `${group}.${name}`;
}

/** Returns the key of a group's member or a list's item, such as `tokens[a]`. */
export function childKey(parent: SettingNode, parentKey: string, name: string): string {
  return parent.kind === 'list' ? `${parentKey}[${name}]` : memberKey(parentKey, name);
}

/** Returns the node of a member or item that a valid document has. */
export function childNode(parent: SettingNode, name: string): SettingNode {
  const child = findChild(parent, name);
  if (child === undefined) throw new Error(`${memberKey(parent.schemaKey, name)} is not in the schema`);
  return child;
}

function findChild(parent: SettingNode | undefined, name: string): SettingNode | undefined {
  if (parent?.kind === 'list') return parent.item;
  return parent?.kind === 'group' ? parent.members.get(name) : undefined;
}

/** Returns the members of a group or the items of a list in a document, by name. */
export function childValues(value: unknown): ReadonlyMap<string, unknown> {
  if (!Array.isArray(value)) return new Map(Object.entries(value ?? {}));
  const items: readonly ({ name: string } | { origin: string })[] = value;
  return new Map(items.map((item) => ['name' in item ? item.name : item.origin, item]));
}

/** Finds `tokens[a].module` or `tokens[].module`. Returns undefined for a key of another release. */
export function settingAt(key: string): SettingNode | undefined {
  const names = key.replace(/\[.*?\]/g, '.[]').split('.');
  return names.reduce<SettingNode | undefined>(findChild, SETTINGS);
}
