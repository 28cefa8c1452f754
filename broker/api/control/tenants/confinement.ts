/**
 * Confines a tenant's owners to the tenant's own names.
 *
 * Every call by an owner passes through here, and a method without an entry in `BY_METHOD` is denied. Requests are
 * checked by name before any lookup, so another tenant's resource and a nonexistent one produce the same error.
 */

import { isKeyName } from '../../../../policy/names/key-name.ts';
import { matchesPattern, parseSpiffeIdPattern, spiffeIdSegments } from '../../../../policy/rule/pattern.ts';
import { spiffeIdOrUndefined } from '../../../../policy/rule/scope.ts';
import { isIdOf, isWithin, type Tenant } from '../../../../policy/tenant.ts';
import { CONTROL_TRAITS, type ControlMethod } from '../../../base/methods.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { KeyCatalog } from '../../../keys/key-catalog.ts';
import type { FreezeRequest__Output } from '../../../proto/gen/lastmile/v1/FreezeRequest.ts';
import type { RevokeCertificatesRequest__Output } from '../../../proto/gen/lastmile/v1/RevokeCertificatesRequest.ts';
import type { ResponseOf } from '../../../proto/message-types.ts';
import type { Freezes } from '../../../state/freezes.ts';

export interface ConfinementServices {
  readonly catalog: Pick<KeyCatalog, 'namesWithin'>;
  readonly freezes: Pick<Freezes, 'list'>;
}

/** Uses method syntax, whose parameters are bivariant, so that each entry can declare its own request type. */
interface MethodConfinement {
  /** Returns the reason to deny the request for this tenant, or undefined to allow it. */
  check(request: object, tenant: Tenant, services: ConfinementServices): string | undefined;
  /** Filters the response for this tenant. Omit it if the response covers only the names in the request. */
  filterResponse?(answer: object, tenant: Tenant): object;
  /** Allows one concurrent call of this method per tenant. */
  readonly isExclusive?: true;
}

/** Concurrent calls per tenant. A waiting `Audit.Tail` counts as one. */
const MAX_CALLS = 16;

const isOwnKey = ({ prefix }: Tenant, key: string): boolean => isKeyName(key) && isWithin(prefix, key);

function foreignKey({ key }: { readonly key: string }, tenant: Tenant): string | undefined {
  return isOwnKey(tenant, key) ? undefined : `name a key of your tenant, below ${tenant.prefix}/`;
}

function isOwnFreeze(
  { kind, subject }: { readonly kind: string; readonly subject: string },
  tenant: Tenant,
): boolean {
  return kind === 'key'
    ? isOwnKey(tenant, subject)
    : (kind === 'rule' || kind === 'approver') && isIdOf(tenant, subject);
}

/** Also applies to Freeze, which would turn the platform's freeze into one that the tenant can lift. */
function foreignFreeze(request: FreezeRequest__Output, tenant: Tenant, { freezes }: ConfinementServices) {
  if (!isOwnFreeze(request, tenant)) return 'name a key, a rule or an approver of your tenant';
  const held = freezes
    .list()
    .find(({ kind, subject }) => kind === request.kind && subject === request.subject);
  // The broker freezes dormant rules only because the tenant's own file requests it.
  if (held === undefined || (held.kind === 'rule' && held.by === 'lastmile')) return undefined;
  const by = spiffeIdOrUndefined(held.by);
  const isOwn =
    by !== undefined &&
    tenant.owners.some((owner) => matchesPattern(parseSpiffeIdPattern(owner), spiffeIdSegments(by)));
  return isOwn ? undefined : `it is frozen by ${held.by}: only an operator can lift that freeze`;
}

function foreignIssuer({ selection }: Pick<RevokeCertificatesRequest__Output, 'selection'>, tenant: Tenant) {
  return foreignKey({ key: selection?.key ?? '' }, tenant);
}

function foreignTenant(request: { readonly tenant: string }, { id }: Tenant): string | undefined {
  return request.tenant === '' || request.tenant === id ? undefined : `your tenant is ${id}`;
}

function only<Name extends string, Item>(name: Name, isOwn: (item: Item, tenant: Tenant) => boolean) {
  return (answer: Readonly<Record<Name, readonly Item[]>>, tenant: Tenant): object => ({
    ...answer,
    [name]: answer[name].filter((item) => isOwn(item, tenant)),
  });
}

const hasOwnKey = ({ key }: { readonly key: string }, tenant: Tenant): boolean => isOwnKey(tenant, key);
const none = (): undefined => undefined;

const CUSTOM: Readonly<Record<ControlMethod<{ tenant: 'custom' }>, MethodConfinement>> = {
  'Admin.ListOwners': {
    check: none,
    filterResponse: (
      answer: Readonly<Record<'tenants' | 'keys' | 'rules', { name: string }[]>>,
      tenant,
    ): ResponseOf<'Admin', 'ListOwners'> => ({
      tenants: answer.tenants.filter(({ name }) => name === tenant.id),
      keys: answer.keys.filter(({ name }) => isOwnKey(tenant, name)),
      rules: answer.rules.filter(({ name }) => isIdOf(tenant, name)),
    }),
  },
  'Admin.GetTenantPolicy': { check: foreignTenant },
  // Policy changes are serialised, so this limits the platform's wait to one call per tenant.
  'Admin.SetTenantPolicy': { check: foreignTenant, isExclusive: true },
  'Admin.ExplainPolicy': {
    check: foreignKey,
    // A matching rule that the tenant does not own is a platform rule that governs the tenant's key.
    filterResponse: only(
      'considered',
      (one: { rule: string; matched: boolean }, tenant) => one.matched || isIdOf(tenant, one.rule),
    ),
  },
  'Admin.ListKeyVersions': {
    check: none,
    filterResponse: (answer: Readonly<Record<'keys' | 'poolKeys', { key: string }[]>>, tenant) => ({
      keys: answer.keys.filter((one) => hasOwnKey(one, tenant)),
      poolKeys: answer.poolKeys.filter((one) => hasOwnKey(one, tenant)),
    }),
  },
  'Admin.CreateKey': {
    check(request: { readonly key: string }, tenant, { catalog }) {
      const isFull = catalog.namesWithin(tenant.prefix).length >= tenant.limits.keys;
      return (
        foreignKey(request, tenant) ??
        (isFull ? `your tenant has reached its limit of ${tenant.limits.keys} keys` : undefined)
      );
    },
    isExclusive: true,
  },
  'Admin.ListRotations': { check: none, filterResponse: only('rotations', hasOwnKey) },
  'Admin.ListCertificates': { check: foreignIssuer },
  'Admin.RevokeCertificates': {
    check: (request: RevokeCertificatesRequest__Output, tenant) =>
      request.serials.length + request.certificates.length > 0
        ? 'select certificates by issuer: a serial number could belong to another tenant'
        : foreignIssuer(request, tenant),
    filterResponse: only('crls', hasOwnKey),
  },
  'Admin.Freeze': { check: foreignFreeze },
  'Admin.Unfreeze': { check: foreignFreeze },
  'Admin.ListFreezes': { check: none, filterResponse: only('freezes', isOwnFreeze) },
  'Audit.GetCheckpoint': {
    check: ({ commitHeads }: { readonly commitHeads: boolean }) =>
      commitHeads ? 'only operators may commit the per-subject chain heads' : undefined,
  },
};

const BY_METHOD = new Map<string, MethodConfinement>(Object.entries(CUSTOM));
for (const [method, { tenant }] of CONTROL_TRAITS) {
  if (tenant === 'key') BY_METHOD.set(method, { check: foreignKey });
  if (tenant === 'open') BY_METHOD.set(method, { check: none });
}

interface OwnerCall {
  readonly tenant: Tenant;
  /** For example `Admin.CreateKey`. */
  readonly method: string;
  readonly request: object;
  /** Audits the denial and throws it. */
  refuse(why: string): Promise<never>;
  /** Called in the same event loop turn as the check. */
  run(): Promise<object> | object;
}

export class Confinement {
  readonly #services: ConfinementServices;
  readonly #inFlight = new Set<OwnerCall>();

  constructor(services: ConfinementServices) {
    this.#services = services;
  }

  /** @throws Failure POLICY_DENIED; BUSY if the tenant has too many calls in flight; any error from `run` */
  async serve(call: OwnerCall): Promise<object> {
    const { tenant, method, request } = call;
    const confined = BY_METHOD.get(method);
    if (confined === undefined) return call.refuse(`${method} is not available to tenant owners`);
    const rejectionReason = confined.check(request, tenant, this.#services);
    if (rejectionReason !== undefined) return call.refuse(rejectionReason);
    const own = [...this.#inFlight].filter((other) => other.tenant.id === tenant.id);
    if (own.length >= MAX_CALLS || (confined.isExclusive && own.some((other) => other.method === method))) {
      throw new Failure(
        'BUSY',
        'other calls of your tenant are in progress: try again when they have finished',
        { because: 'tenant-quota' },
      );
    }
    this.#inFlight.add(call);
    try {
      const answer = await call.run();
      return confined.filterResponse?.(answer, tenant) ?? answer;
    } finally {
      this.#inFlight.delete(call);
    }
  }
}
