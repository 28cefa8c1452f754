/** A tenant, and which names are its own: the one definition that loading, deciding and administration go by. */

/** Plain data: it crosses threads. */
export interface Tenant {
  readonly id: string;
  /** A key name, without a slash at its end. */
  readonly prefix: string;
  /** Well-formed patterns of SPIFFE IDs, all three. */
  readonly owners: readonly string[];
  readonly workloads: readonly string[];
  readonly approvers: readonly string[];
  /** At each broker. `rate`: in a second. */
  readonly limits: { readonly sessions: number; readonly rate: number; readonly keys: number };
}

/** Who answers for what. An owner is the id of a tenant, or what `owner` says; empty: nobody does. */
export interface Ownership {
  readonly tenants: readonly Tenant[];
  tenantOfKey(key: string): Tenant | undefined;
  ownerOfKey(key: string): string;
  /** Allow and deny rules, in the order of the file. */
  rules(): readonly { readonly id: string; readonly owner: string }[];
}

/** Of a key's name, or of the text of a pattern: a prefix has no wildcards, so then of every name that it matches. */
export function isWithin(prefix: string, key: string): boolean {
  return key.startsWith(prefix) && (key.length === prefix.length || key[prefix.length] === '/');
}

/** Of the id of a rule, an approver, a group or anything else of a policy. */
export function isIdOf(tenant: Pick<Tenant, 'id'>, id: string): boolean {
  return id.startsWith(`${tenant.id}.`);
}

/** The role of its owners, as decisions and entries name it. */
export function ownersRole(tenant: Pick<Tenant, 'id'>): string {
  return `${tenant.id}.owners`;
}

/** A profile names its issuer by a certificate, which anybody can copy: that of a tenant means nothing for others' keys. */
export function isProfileFor({ keyPrefix }: { readonly keyPrefix?: string }, key: string): boolean {
  return keyPrefix === undefined || isWithin(keyPrefix, key);
}
