/** Defines a tenant and the names that it owns. Loading, decisions and administration all use these definitions. */

/** A tenant's declaration, as plain data that can cross threads. */
export interface Tenant {
  readonly id: string;
  /** A key name, without a trailing slash. */
  readonly prefix: string;
  /** `owners`, `workloads` and `approvers` are well-formed SPIFFE ID patterns. */
  readonly owners: readonly string[];
  readonly workloads: readonly string[];
  readonly approvers: readonly string[];
  /** Quotas on each broker. `rate` is per second. */
  readonly limits: { readonly sessions: number; readonly rate: number; readonly keys: number };
}

/** An owner is the `owner` field or else the tenant id, and is empty if there is neither. */
export interface Ownership {
  readonly tenants: readonly Tenant[];
  tenantOfKey(key: string): Tenant | undefined;
  ownerOfKey(key: string): string;
  /** Returns all allow and deny rules, in file order. */
  rules(): readonly { readonly id: string; readonly owner: string }[];
}

/** True if the key name is at or under the prefix. For a pattern's text, true means that every matching name is. */
export function isWithin(prefix: string, key: string): boolean {
  return key.startsWith(prefix) && (key.length === prefix.length || key[prefix.length] === '/');
}

/** True if the id of a rule, approver, group or other policy item belongs to the tenant. */
export function isIdOf(tenant: Pick<Tenant, 'id'>, id: string): boolean {
  return id.startsWith(`${tenant.id}.`);
}

/** Returns the id of the owners' implicit role, as it appears in decisions and audit entries. */
export function ownersRole(tenant: Pick<Tenant, 'id'>): string {
  return `${tenant.id}.owners`;
}

/** A tenant's profile is limited to its own keys, because any tenant could copy another issuer's certificate. */
export function isProfileFor({ keyPrefix }: { readonly keyPrefix?: string }, key: string): boolean {
  return keyPrefix === undefined || isWithin(keyPrefix, key);
}
