/** Schedules the destruction of a retired version with the checks, approvals and audit entries of `keys destroy`. */

import type { ChangeApprovals, ChangeRequirement } from '../../../approvals/governed-change.ts';
import { auditedChange } from '../../../audit/entry/audited-change.ts';
import type { AuditLog, EntryValue } from '../../../audit/entry/entry.ts';
import { commandName } from '../../../base/command-hint.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { Blocked } from '../../../keys/blockers/blocker.ts';
import type { Destructions } from '../../../keys/destruction/destructions.ts';
import { settingsOf } from '../../../keys/key-catalog.ts';
import type { DueDestruction } from '../../../keys/retirement/retirement-schedule.ts';
import { AUTOMATIC } from '../../../keys/rotation/plan-rotation.ts';
import { type KeyApprovalServices, withApprovalOf } from './key-approval.ts';

export interface AutomaticDestructionOptions extends Pick<KeyApprovalServices, 'policy'> {
  readonly trustDomain: string;
  readonly approvals: Pick<ChangeApprovals, 'take' | 'isApproved'>;
  readonly destructions: Pick<Destructions, 'check' | 'begin'>;
  readonly audit: Pick<AuditLog, 'append'>;
  readonly clock: { readonly now: () => number };
}

const METHOD = 'Admin.DestroyKeyVersion';
/** Approvers who ignore or reject a request are not asked again sooner. */
const ASK_AGAIN_MS = 86_400_000;

export class AutomaticDestruction {
  readonly #options: AutomaticDestructionOptions;
  readonly #askedAt = new Map<string, number>();

  constructor(options: AutomaticDestructionOptions) {
    this.#options = options;
  }

  /** @throws Failure APPROVAL_REQUIRED; see also `Destructions.check` */
  async begin({
    version: { id, name: key, version },
    reason,
    signal,
    isStillDue,
  }: DueDestruction): Promise<void> {
    const { policy, trustDomain, destructions, audit } = this.#options;
    // Approvers can vote only on requests from a SPIFFE ID. This one is the same at every broker.
    const requester = `spiffe://${trustDomain}/lastmile/retirement`;
    const request = { key, version, abandoned: 0, by: AUTOMATIC, reason };
    const entry = { kind: 'method', subject: requester, operation: METHOD, key, decision: 'allow' } as const;
    const take = (requirement: ChangeRequirement) => this.#take(id, { ...requirement, why: reason });
    const approval: Record<string, EntryValue> = {};
    // Audit last, or each retry of a waiting destruction would write entries.
    await withApprovalOf(
      { policy, approvals: () => ({ take }) },
      { method: METHOD, requester, key, wanted: { version, abandon: 0 } },
      (detail) => Object.assign(approval, detail),
      async ({ recheck }) => {
        await destructions.check(request, signal);
        const detail = { version, by: AUTOMATIC, why: reason };
        await auditedChange(audit, { ...entry, policy: policy().hash, detail }, async (note) => {
          note(approval);
          recheck();
          if (!isStillDue()) {
            throw new Failure('CONFLICT', `${id} or its settings have changed meanwhile`, {
              because: 'changed-concurrently',
            });
          }
          note({ settings: settingsOf(await destructions.begin(request, recheck)) });
        });
      },
    );
    this.#askedAt.delete(id);
  }

  async #take(id: string, requirement: ChangeRequirement): ReturnType<ChangeApprovals['take']> {
    const { approvals, clock } = this.#options;
    const waiting = new Blocked(
      {
        id: 'retirement-needs-approval',
        fact: `the destruction of ${id} needs approval, which the broker requests daily`,
        advice: `: see ${commandName('approvals list')}`,
      },
      'APPROVAL_REQUIRED',
    );
    const askedAt = this.#askedAt.get(id);
    const hasAsked = askedAt !== undefined && Math.abs(clock.now() - askedAt) < ASK_AGAIN_MS;
    if (hasAsked && !(await approvals.isApproved(requirement))) throw waiting;
    try {
      return await approvals.take(requirement);
    } catch (error) {
      if (!(error instanceof Failure) || error.reason !== 'APPROVAL_REQUIRED') throw error;
      this.#askedAt.set(id, clock.now());
      throw waiting;
    }
  }
}
