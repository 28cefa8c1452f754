/**
 * Declares the keys of lastmile.yaml. Reloads, `governance`, posture and the configuration reference all read these
 * declarations, and a key without a complete one does not compile.
 */

import { z } from 'zod';
import type { Security } from './security-rules.ts';

/** What a running broker does with a change. */
export type Reload =
  | { readonly kind: 'live' }
  | { readonly kind: 'restart'; readonly reason: string }
  | {
      readonly kind: 'governed';
      /** With `entries`, each entry of a mapping can be removed by itself. */
      readonly as: 'written' | 'entries' | 'bundle-source' | 'people-ca' | 'renewal' | 'administrators';
    };

/** A reload applies the change. Its consumer must read `ConfigReloader.current`, or follow it. */
export const LIVE: Reload = { kind: 'live' };

/** A reload rejects the change with this reason. */
export const restart = (reason: string): Reload => ({ kind: 'restart', reason });

/**
 * For a key that decides who can authenticate, or accepts a risk. It is live, but under `governance`, a reload or an
 * upgrade can only remove it or turn it off, so that must be its strictest state.
 * A governed group or list item is compared as a whole.
 */
export const GOVERNED: Reload = { kind: 'governed', as: 'written' };

interface Declaration {
  /** The text for the configuration reference and the JSON Schema. */
  readonly description: string;
  readonly reload: Reload;
  /** For a group or a list of groups, this and `reload` apply to adding or removing a group. */
  readonly security: Security;
  /** For a list of groups: the first matching item applies, so a new order is drift. */
  readonly isOrdered?: true;
  /** For a mapping that holds no secret: it is compared and reported whole, and its fields have no declarations. */
  readonly isOneValue?: true;
}

declare const DECLARED: unique symbol;
type Declared = { readonly [DECLARED]: true };
type Group = { readonly shape: Members };
type GroupWithDefaults = { readonly def: { readonly type: 'prefault'; readonly innerType: Group } };
/** A group that is always present needs no declaration of its own, because only its members can change. */
type Members = { readonly [name: string]: Declared | Group | GroupWithDefaults };

/** Removes `optional()`, defaults and lists. */
type Content<Schema> = Schema extends { unwrap(): infer Inner } ? Content<Inner> : Schema;
/** Keeps a plain `z.strictObject` from hiding undeclared keys inside a declared one. */
type Complete<Schema> =
  Content<Schema> extends Group | { readonly def: object; readonly shape?: never }
    ? Declaration
    : Declaration & { readonly isOneValue: true };

/** A copy of a schema, such as the result of `refine`, inherits its entry. */
const declarations = z.registry<Declaration>();

/** Declares one key. `schema` includes its default or `optional()`. */
export function setting<Schema extends z.ZodType>(schema: Schema, declaration: NoInfer<Complete<Schema>>) {
  // `describe` returns a copy, so keys can share a schema.
  const described: z.ZodType = schema.describe(declaration.description);
  declarations.add(described, declaration);
  return described as Schema & Declared;
}

/** A mapping of declared keys. As the item of a list, it needs a `name` or an `origin`, which identifies it. */
export function group<Shape extends Members & z.core.$ZodShape>(members: Shape) {
  return z.strictObject(members);
}

/** Returns undefined for a group that is always present. */
export function declarationOf(schema: z.ZodType): Declaration | undefined {
  return declarations.get(schema);
}
