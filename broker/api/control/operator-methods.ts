/** Provides the authorisation and auditing shared by all Admin and Audit RPCs. */

import { randomUUID } from 'node:crypto';
import type { MethodDecision, PolicySet } from '../../../policy/decision.ts';
import { ADMINISTRATOR_METHODS, POLICY_CHOOSING_METHOD } from '../../../policy/schema/vocabulary.ts';
import { type AddAuditDetail, auditedChange } from '../../audit/entry/audited-change.ts';
import { AuditError, type AuditLog, type EntryDraft, type EntryValue } from '../../audit/entry/entry.ts';
import { isDiskFull } from '../../common/errors/disk-full.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import { auditedAttestation } from '../../identity/origin.ts';
import type { Call } from '../../keyuse/idempotency/call.ts';
import type { MethodOf, OnlyFieldsOf, RequestOf, ResponseOf } from '../../proto/message-types.ts';
import type { RestrictionWrites } from '../../state/restriction-writes.ts';
import type { Handler } from '../wire/handler.ts';
import { methodCodec } from '../wire/messages.ts';
import type { KeyUse } from '../workload/key-use.ts';
import { limitFreeText } from './free-text.ts';
import { roleAdditions } from './role-additions.ts';
import { Confinement, type ConfinementServices } from './tenants/confinement.ts';

export interface OperatorMethodsServices extends ConfinementServices {
  readonly policy: () => PolicySet;
  readonly keyUse: Pick<KeyUse, 'callerValidator' | 'dryRun' | 'ownSigning' | 'pools'>;
  readonly audit: Pick<AuditLog, 'origin' | 'failure' | 'append' | 'appendRefusal'>;
  readonly generation: () => number;
  readonly writes: RestrictionWrites;
  /** Returns true while a restriction of this broker is pending replication. */
  readonly hasUnsent: () => boolean;
  readonly flushRefusals?: () => Promise<unknown>;
}

export interface Permission {
  readonly decision: MethodDecision;
  readonly caller: Caller;
  readonly method: string;
  /** Repeats the checks of the caller and its role after a wait. @throws Failure */
  readonly recheck: () => void;
}

type Detail = { readonly [name: string]: EntryValue | undefined };

interface ChangeOptions {
  readonly key?: string;
  readonly kind?: 'freeze' | 'unfreeze' | 'token';
  /** A restrictive change is applied even while the audit log is unwritable, and is audited afterwards. */
  readonly isRestrictive?: boolean;
}

export interface OperatorMethods {
  /** Registers a method. Callers that the policy denies receive only the denial. */
  serve<S extends 'Admin' | 'Audit', M extends MethodOf<S>, Response extends ResponseOf<S, M> & object>(
    service: S,
    name: M,
    run: ((request: RequestOf<S, M>, permission: Permission, call: Call) => Promise<Response> | Response) &
      OnlyFieldsOf<ResponseOf<S, M>, Response>,
  ): void;
  /**
   * Runs a change between two audit entries: an intent entry before it starts, and an outcome entry before the caller
   * gets a response. The outcome refers to the intent in `begun` and includes the details that `run` noted. A freeze
   * has only the outcome entry, because it must take effect even if the audit log cannot be written.
   */
  change<T>(
    permission: Permission,
    detail: Detail,
    run: (note: AddAuditDetail, begun: number) => T | Promise<T>,
    more?: ChangeOptions,
  ): Promise<{ readonly value: T; readonly leafIndex: number }>;
  /** Audits a read and resolves to the entry's leaf index. Await it before returning any data. */
  auditRead(permission: Permission, detail: Detail): Promise<number>;
  /** Writes the refusals that are only counted in memory. Call it before `auditRead`, so that the answer has them. */
  flushRefusals(): Promise<unknown>;
  position(leafIndex: number): { readonly origin: string; readonly leafIndex: number };
}

/** Denies by default: only the policy's `roles` grant access. Fills `handlers` and owns no resources. */
export function operatorMethods(
  services: OperatorMethodsServices,
  handlers: Map<string, Handler>,
): OperatorMethods {
  const confinement = new Confinement(services);

  async function permit(caller: Caller, call: Call, method: string): Promise<Permission> {
    await services.keyUse.callerValidator.identify(caller, call, method);
    const decision = services.policy().decideMethod({ spiffeId: caller.identity.spiffeId.id, method });
    const permission: Permission = { decision, caller, method, recheck: () => recheck(permission) };
    const why = checkRole(permission);
    return why === undefined ? permission : refuse(permission, why);
  }

  /** Returns the reason for a denial, or undefined. */
  function checkRole(permission: Permission): string | undefined {
    const { decision, caller } = permission;
    // The loader rejects such a role, but the active policy may be older than `people_ca`.
    const query = { spiffeId: caller.identity.spiffeId.id, method: POLICY_CHOOSING_METHOD };
    if (
      'isFromPeopleCa' in caller.identity.credential &&
      services.policy().decideMethod(query).effect !== 'deny'
    ) {
      return `a login cannot hold a role with ${query.method}, which is as powerful as an administrator`;
    }
    return decision.effect === 'deny' ? denialReason(permission) : undefined;
  }

  function recheck(permission: Permission): void {
    const { caller, method } = permission;
    const failure = services.keyUse.callerValidator.rejectionReason(caller);
    if (failure !== undefined) throw failure;
    const decision = services.policy().decideMethod({ spiffeId: operatorOf(permission), method });
    const why = checkRole({ ...permission, decision });
    if (why !== undefined) throw new Failure('POLICY_DENIED', why);
    if (decision.tenant?.id !== permission.decision.tenant?.id) {
      throw new Failure('POLICY_DENIED', 'the policy no longer allows this');
    }
  }

  async function refuse(permission: Permission, why: string): Promise<never> {
    await services.audit.appendRefusal({
      ...entryOf(permission),
      decision: 'deny',
      reason: 'POLICY_DENIED',
      performed: 'no',
    });
    throw new Failure('POLICY_DENIED', why, {
      metadata: roleAdditions(permission.decision, permission.method),
    });
  }

  function entryOf({ decision, caller, method }: Permission) {
    return {
      kind: 'method' as const,
      subject: caller.identity.spiffeId.id,
      credential: caller.identity.credential.sha256,
      credentialKey: caller.identity.credential.keySha256,
      authorities: caller.identity.credential.authorityKeys,
      peer: caller.peer,
      attested: auditedAttestation(caller.identity.credential),
      operation: method,
      decision: 'allow' as const,
      rule: decision.rule,
      policy: decision.policyHash,
      generation: services.generation(),
    };
  }

  async function change<T>(
    permission: Permission,
    detail: Detail,
    run: (note: AddAuditDetail, begun: number) => T | Promise<T>,
    { isRestrictive = false, ...more }: ChangeOptions = {},
  ): Promise<{ readonly value: T; readonly leafIndex: number }> {
    const draft = { ...entryOf(permission), ...more, detail };
    try {
      if (more.kind !== 'freeze' && services.audit.failure !== undefined) throw services.audit.failure;
      return await auditedChange(services.audit, draft, async (note, begun) => {
        const value = await run(note, begun);
        if (isRestrictive && services.hasUnsent()) note({ sent: 'no' });
        return value;
      });
    } catch (error) {
      // An AuditError means that the first entry failed, and so `run` was not called.
      if (!isRestrictive || !(error instanceof AuditError) || error.reason !== 'AUDIT_UNAVAILABLE')
        throw error;
      return await restrictUnlogged(draft, run, error);
    }
  }

  /** Makes a restrictive change while the audit log is unavailable, and queues its entries. Always throws. */
  async function restrictUnlogged(
    draft: EntryDraft,
    run: (note: AddAuditDetail, begun: number) => unknown,
    cause: AuditError,
  ): Promise<never> {
    let detail = { ...draft.detail, appliedAt: new Date().toISOString() };
    let unstored: Failure | undefined;
    try {
      await run((more) => {
        detail = { ...detail, ...more };
      }, 0);
    } catch (error) {
      if (!(error instanceof Failure) || error.performed === 'no') throw error;
      unstored = error;
    }
    services.writes.scheduleRetry(`entry ${randomUUID()}`, () =>
      auditedChange(services.audit, { ...draft, detail }, (note) => note(unstored?.metadata ?? {})),
    );
    throw new Failure(
      'AUDIT_UNAVAILABLE',
      `${unstored?.message ?? 'the change is in effect'}; it is not logged yet, because the audit log cannot be written${isDiskFull(cause) ? ' (its disk is full)' : ''}. Do not restart the broker before it is`,
      { performed: unstored?.performed ?? 'yes', metadata: { ...unstored?.metadata }, cause },
    );
  }

  async function auditRead(permission: Permission, detail: Detail): Promise<number> {
    return (await services.audit.append({ ...entryOf(permission), performed: 'yes', detail })).leafIndex;
  }

  const serve: OperatorMethods['serve'] = (service, name, run) => {
    const { decode, encodeUnchecked } = methodCodec(service, name);
    handlers.set(`/lastmile.v1.${service}/${name}`, async (caller, call, payload) => {
      const permission = await permit(caller, call, `${service}.${name}`);
      const asked = decode(payload);
      limitFreeText(asked as object);
      const { tenant } = permission.decision;
      if (tenant === undefined) return encodeUnchecked(await run(asked, permission, call));
      return encodeUnchecked(
        await confinement.serve({
          tenant,
          method: permission.method,
          request: asked,
          refuse: (why) => refuse(permission, why),
          run: () => run(asked, permission, call),
        }),
      );
    });
  };

  const position = (leafIndex: number) => ({ origin: services.audit.origin, leafIndex });

  const flushRefusals = async () => await services.flushRefusals?.();

  return { serve, change, auditRead, flushRefusals, position };
}

/** Distinguishes a caller with no role from one whose role lacks the method. Reveals nothing about other callers. */
function denialReason({ decision, caller, method }: Permission): string {
  const who = caller.identity.spiffeId.id;
  if (decision.isMember === true && ADMINISTRATOR_METHODS.includes(method)) {
    return `no role of ${who} allows ${method}, which is only for the \`administrators\` in lastmile.yaml`;
  }
  return decision.isMember === true
    ? `no role of ${who} allows ${method}`
    : `${method} is for operators and auditors, and ${who} has no role in the policy`;
}

export function requireReason(reason: string): void {
  if (reason.trim() === '')
    throw new Failure('REQUEST_INVALID', 'a reason is required: it is recorded in the audit log');
}

export function operatorOf({ caller }: Permission): string {
  return caller.identity.spiffeId.id;
}
