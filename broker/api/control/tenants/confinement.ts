/**
 * What keeps the owners of a tenant to its own names, method by method. Every call of an owner passes through here, and a method
 * that has no line here is refused. Requests are judged by their names alone, before anything is looked up: what is another's
 * and what does not exist are refused with the same words.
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

/** Methods, so that each line may say which message it reads. */
interface Confined {
  /** Why the request is not for this tenant; undefined: it is. */
  objection(request: object, tenant: Tenant, services: ConfinementServices): string | undefined;
  /** The part of the answer that is for this tenant. Left out: the answer is about what the request names. */
  shown?(answer: object, tenant: Tenant): object;
  /** One call of a tenant at a time. */
  readonly isAlone?: true;
}

/** `Audit.Tail` holds one for as long as it waits. */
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

/** Freezing again counts as lifting: it would make the platform's freeze the tenant's own. */
function foreignFreeze(request: FreezeRequest__Output, tenant: Tenant, { freezes }: ConfinementServices) {
  if (!isOwnFreeze(request, tenant)) return 'name a key, a rule or an approver of your tenant';
  const held = freezes
    .list()
    .find(({ kind, subject }) => kind === request.kind && subject === request.subject);
  // The broker freezes rules that are dormant, as the tenant's own file asks it to.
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

/** Shows of one list of an answer what is the tenant's own. */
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
  // Policies come into force one after the other: the platform's next one waits for one call of each tenant at most.
  'Admin.SetTenantPolicy': { objection: foreignTenant, isAlone: true },
  'Admin.ExplainPolicy': {
    objection: foreignKey,
    // One that matches and is not its own is the platform's, and decides about its key.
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
  /** `Admin.CreateKey`. */
  readonly method: string;
  readonly request: object;
  /** Puts the refusal on record, and throws it. */
  refuse(why: string): Promise<never>;
  /** Called in the turn in which the request was judged. */
  run(): Promise<object> | object;
}

export class Confinement {
  readonly #services: ConfinementServices;
  readonly #underWay = new Set<OwnersCall>();

  constructor(services: ConfinementServices) {
    this.#services = services;
  }

  /** @throws Failure POLICY_DENIED; BUSY while the tenant has too many calls under way; what `run` throws */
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
