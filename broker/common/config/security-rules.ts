/** The choices for a setting's `security`: which change weakens the broker, or why no change does. */

import { hash } from 'node:crypto';
import { isLoopback, type ListenAddress } from './values.ts';

export type Direction = 'weaker' | 'stronger' | 'changed';

export interface SecurityRule {
  /** Judges two different values. Null stands for an unset key. Returns undefined if they are equivalent. */
  readonly judge: (before: unknown, after: unknown) => Direction | undefined;
  /** Returns the part of a configured value that is reported. It must remove secrets. */
  readonly report?: (value: never) => unknown;
  /** The effective value of an unset key, if the schema has no default for it. */
  readonly unset?: unknown;
  /** The digest of the file's active content is reported instead of its path. */
  readonly isTrustFile?: true;
}

export type Security = (SecurityRule | { readonly irrelevant: string }) & {
  /** Whether a value may contain a credential. A diff then shows neither the old nor the new value. */
  readonly isSecret?: (value: never) => boolean;
};

export const irrelevant = (reason: string): Security => ({ irrelevant: reason });
const weakerIf = (isWeaker: boolean): Direction => (isWeaker ? 'weaker' : 'stronger');
const digest = (value: unknown): string => hash('sha256', JSON.stringify(value)).slice(0, 32);
const sorted = (items: readonly unknown[]): string[] => [...new Set(items.map(String))].sort();
const hasExtra = (these: unknown[], others: unknown[]) => these.some((item) => !others.includes(item));

const reversed = (rule: SecurityRule): SecurityRule => ({ ...rule, judge: (a, b) => rule.judge(b, a) });

/** Any change is drift, in no known direction. */
export const ANY: SecurityRule = { judge: () => 'changed' };
/** Like `ANY`, for a list whose order has no meaning. */
export const ANY_MEMBER: SecurityRule = { ...ANY, report: sorted };
export const TRUST_FILE: SecurityRule = { ...ANY, isTrustFile: true };

export const ADDING_WEAKENS: SecurityRule = {
  judge(before, after) {
    if (before === null) return 'weaker';
    return after === null ? 'stronger' : 'changed';
  },
};
export const REMOVING_WEAKENS = reversed(ADDING_WEAKENS);
/** For a recipient of notifications or metrics: a new one may be a leak. */
export const RECIPIENT: SecurityRule = { judge: (_before, after) => (after === null ? 'weaker' : 'changed') };

export const HIGHER_WEAKENS: SecurityRule = {
  judge: (before, after) =>
    typeof before === 'number' && typeof after === 'number' ? weakerIf(after > before) : 'changed',
};
export const LOWER_WEAKENS = reversed(HIGHER_WEAKENS);

export const MORE_WEAKENS: SecurityRule = {
  report: sorted,
  unset: [],
  judge: (before, after) =>
    Array.isArray(before) && Array.isArray(after) ? weakerIf(hasExtra(after, before)) : 'changed',
};
export const FEWER_WEAKENS = reversed(MORE_WEAKENS);

export function strongestFirst(...values: readonly unknown[]): SecurityRule {
  const rank = (value: unknown) => (values.includes(value) ? values.indexOf(value) : undefined);
  return { judge: (before, after) => HIGHER_WEAKENS.judge(rank(before), rank(after)) };
}
export const ON_WEAKENS: SecurityRule = { ...strongestFirst(false, true), unset: false };
export const OFF_WEAKENS = strongestFirst(true, false);

/** For a list whose first matching item applies. Added and removed items have their own rule. */
export const ORDER: SecurityRule = {
  judge(before, after) {
    if (!Array.isArray(before) || !Array.isArray(after)) return 'changed';
    const kept = before.filter((name) => after.includes(name));
    const reordered = after.filter((name) => before.includes(name));
    return kept.every((name, i) => name === reordered[i]) ? undefined : 'changed';
  },
};

export const REQUIRED_CLAIMS: SecurityRule = {
  report: (claims: Record<string, readonly string[]>) =>
    Object.fromEntries(Object.entries(claims).map(([name, values]) => [name, sorted(values)])),
  judge(before, after) {
    const required = new Map(Object.entries(after ?? {}));
    for (const [name, values] of Object.entries(before ?? {})) {
      const allowed = required.get(name);
      if (!Array.isArray(allowed) || !Array.isArray(values)) return 'weaker';
      if (hasExtra(allowed, values)) return 'weaker';
    }
    return 'stronger';
  },
};

/** The interface decides who can connect. The port does not. */
export const INTERFACE: SecurityRule = {
  report: ({ host }: ListenAddress) => (isLoopback(host) ? 'loopback' : host),
  judge(before, after) {
    if (before === null || after === null) return 'changed';
    if (before === 'loopback') return 'weaker';
    return after === 'loopback' ? 'stronger' : 'changed';
  },
};

/** A path or query can select another party's keys, but can also hold a token, so only its digest is reported. */
export const PUBLIC_ENDPOINT: SecurityRule = {
  ...ANY,
  report(text: string) {
    const url = URL.parse(text);
    if (url === null || url.host === '') return digest(text);
    return `${url.protocol}//${url.host} ${digest(url.pathname + url.search)}`;
  },
};
/** For any URL that is not public by nature, as an issuer's is. */
export const ENDPOINT: Security = { ...PUBLIC_ENDPOINT, isSecret: () => true };
export const COMMAND: Security = {
  ...ANY,
  isSecret: () => true,
  report: ([program, ...parameters]: readonly string[]) => `${program} ${digest(parameters)}`,
};

const FILE_NAME = /^\.{0,2}\/|\.(conf|cfg|ini|json|toml|ya?ml|so)$/;
/** A value that names no file may be a PIN, which could be guessed from its digest. */
export const ENVIRONMENT: Security = {
  ...ANY,
  isSecret: () => true,
  report: (variables: Record<string, string>) =>
    sorted(
      Object.entries(variables).map(([name, value]) =>
        FILE_NAME.test(value) ? `${name} ${digest(value)}` : name,
      ),
    ),
};

export const ITEM_NAME = irrelevant(
  'it identifies the item, so a new name counts as a removed and an added item',
);
export const OWN_CREDENTIAL = irrelevant('the broker presents it to others, and renewing it is routine');
export const CAPACITY = irrelevant('it affects speed and availability, but no decision or record');
