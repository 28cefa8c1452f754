/**
 * Confines a tenant's owners to the tenant's own names.
 *
 * Every call by an owner passes through here, and a method without an entry in `CONFINED` is denied. Requests are
 * checked by name before any lookup, so another tenant's resource and a nonexistent one produce the same error.
 */

import { isKeyName } from '../../../../policy/names/key-name.ts';
import { matchesPattern, parseSpiffeIdPattern, spiffeIdSegments } from '../../../../policy/rule/pattern.ts';
import { spiffeIdOrUndefined } from '../../../../policy/rule/scope.ts';
import { isIdOf, isWithin, type Tenant } from '../../../../policy/tenant.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { KeyCatalog } from '../../../keys/key-catalog.ts';
import type { FreezeRequest__Output } from '../../../proto/gen/lastmile/v1/FreezeRequest.ts';
import type { RevokeCertificatesRequest__Output } from '../../../proto/gen/lastmile/v1/RevokeCertificatesRequest.ts';
import { CONTROL_TRAITS, type ControlMethod } from '../../../proto/methods.ts';
import type { Freezes } from '../../../state/freezes.ts';

export interface ConfinementServices {
  readonly catalog: Pick<KeyCatalog, 'names'>;
  readonly freezes: Pick<Freezes, 'list'>;
}

/** Uses method syntax, whose parameters are bivariant, so that each entry can declare its own request type. */
interface Confined {
  /** Returns the reason to deny the request for this tenant, or undefined to allow it. */
  objection(request: object, tenant: Tenant, services: ConfinementServices): string | undefined;
  /** Filters the response for this tenant. Omit it if the response covers only the names in the request. */
  shown?(answer: object, tenant: Tenant): object;
  /** Allows one concurrent call of this method per tenant. */
  readonly isAlone?: true;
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

/**
 * Also applies to Freeze, because freezing again would turn the platform's freeze into one that the tenant can lift.
 */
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
  return isOwn ? undefined : `it is frozen by ${held.by}, and stays so until an operator lifts that`;
}

function foreignIssuer({ selection }: Pick<RevokeCertificatesRequest__Output, 'selection'>, tenant: Tenant) {
  return foreignKey({ key: selection?.key ?? '' }, tenant);
}

function foreignTenant(request: { readonly tenant: string }, { id }: Tenant): string | undefined {
  return request.tenant === '' || request.tenant === id ? undefined : `your tenant is ${id}`;
}

/** Returns a response filter that keeps only the tenant's items in the list `name`. */
function only<Name extends string, Item>(name: Name, isOwn: (item: Item, tenant: Tenant) => boolean) {
  return (answer: Readonly<Record<Name, readonly Item[]>>, tenant: Tenant): object => ({
    ...answer,
    [name]: answer[name].filter((item) => isOwn(item, tenant)),
  });
}

const hasOwnKey = ({ key }: { readonly key: string }, tenant: Tenant): boolean => isOwnKey(tenant, key);
const none = (): undefined => undefined;

const CUSTOM: Readonly<Record<ControlMethod<{ tenant: 'custom' }>, Confined>> = {
  'Admin.ListOwners': {
    objection: none,
    shown: (answer: Readonly<Record<'tenants' | 'keys' | 'rules', { name: string }[]>>, tenant) => ({
      tenants: answer.tenants.filter(({ name }) => name === tenant.id),
      keys: answer.keys.filter(({ name }) => isOwnKey(tenant, name)),
      rules: answer.rules.filter(({ name }) => isIdOf(tenant, name)),
    }),
  },
  'Admin.GetTenantPolicy': { objection: foreignTenant },
  // Policy changes are serialised, so this limits the platform's wait to one call per tenant.
  'Admin.SetTenantPolicy': { objection: foreignTenant, isAlone: true },
  'Admin.ExplainPolicy': {
    objection: foreignKey,
    // A matching rule that the tenant does not own is a platform rule that governs the tenant's key.
    shown: only(
      'considered',
      (one: { rule: string; matched: boolean }, tenant) => one.matched || isIdOf(tenant, one.rule),
    ),
  },
  'Admin.ListKeyVersions': { objection: none, shown: only('keys', hasOwnKey) },
  'Admin.CreateKey': {
    objection(request: { readonly key: string }, tenant, { catalog }) {
      const isFull = catalog.names().filter((key) => isOwnKey(tenant, key)).length >= tenant.limits.keys;
      return (
        foreignKey(request, tenant) ?? (isFull ? `your tenant has its ${tenant.limits.keys} keys` : undefined)
      );
    },
    isAlone: true,
  },
  'Admin.ListRotations': { objection: none, shown: only('rotations', hasOwnKey) },
  'Admin.ListCertificates': { objection: foreignIssuer },
  'Admin.RevokeCertificates': {
    objection: (request: RevokeCertificatesRequest__Output, tenant) =>
      request.serials.length + request.certificates.length > 0
        ? 'select certificates by their issuer: a serial may be of anybody'
        : foreignIssuer(request, tenant),
    shown: only('crls', hasOwnKey),
  },
  'Admin.Freeze': { objection: foreignFreeze },
  'Admin.Unfreeze': { objection: foreignFreeze },
  'Admin.ListFreezes': { objection: none, shown: only('freezes', isOwnFreeze) },
  'Audit.GetCheckpoint': {
    objection: ({ commitHeads }: { readonly commitHeads: boolean }) =>
      commitHeads ? 'the heads of all subjects are committed by operators' : undefined,
  },
};

const BY_METHOD = new Map<string, Confined>(Object.entries(CUSTOM));
for (const [method, { tenant }] of CONTROL_TRAITS) {
  if (tenant === 'key') BY_METHOD.set(method, { objection: foreignKey });
  if (tenant === 'open') BY_METHOD.set(method, { objection: none });
}

interface OwnersCall {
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
  readonly #underWay = new Set<OwnersCall>();

  constructor(services: ConfinementServices) {
    this.#services = services;
  }

  /** @throws Failure POLICY_DENIED; BUSY if the tenant has too many calls in flight; any error from `run` */
  async serve(call: OwnersCall): Promise<object> {
    const { tenant, method, request } = call;
    const confined = BY_METHOD.get(method);
    if (confined === undefined) return call.refuse(`${method} is not for the owners of a tenant`);
    const objection = confined.objection(request, tenant, this.#services);
    if (objection !== undefined) return call.refuse(objection);
    const own = [...this.#underWay].filter((other) => other.tenant.id === tenant.id);
    if (own.length >= MAX_CALLS || (confined.isAlone && own.some((other) => other.method === method)))
      throw new Failure('BUSY', 'other calls of your tenant are under way: try again when they have ended');
    this.#underWay.add(call);
    try {
      const answer = await call.run();
      return confined.shown?.(answer, tenant) ?? answer;
    } finally {
      this.#underWay.delete(call);
    }
  }
}
